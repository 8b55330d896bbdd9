//! Guesses what will be read next, because a request takes tens of milliseconds: more of a log that is read in order, and
//! the next partitions when they are opened one after another.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::content::Content;
use super::{BucketDirectory, Folder, Node};
use crate::cache::{AHEAD_BYTES_MAX, Block, Found};
use crate::manifest::BLOCK_BYTES;

const NEIGHBORS: usize = 16;
/// More than the cache ever fetches ahead for one log.
const BLOCKS_MAX: usize = 64;
/// Until a reader has shown that it goes on.
const FIRST_BYTES: u64 = 4 * BLOCK_BYTES;

/// The blocks of a file, from the piece with this index on.
fn blocks_of(content: &Content, piece: usize) -> impl Iterator<Item = Block> + '_ {
    content.pieces.iter().skip(piece).filter_map(|piece| piece.object()).flat_map(Block::all_of)
}

/// The last blocks of the last segment and its indexes, which opening a log reads.
fn ends_of(files: &BTreeMap<String, Node>) -> Vec<Block> {
    let Some(base) = files.keys().rev().find_map(|name| name.strip_suffix("log")) else { return Vec::new() };
    let nodes = files.range(base.to_owned()..).take_while(|(name, _)| name.starts_with(base));
    nodes.filter_map(|(_, node)| Block::all_of(node.lock().pieces.last()?.object()?).next_back()).collect()
}

impl BucketDirectory {
    /// Called while `block`, which is at `position` in a file, is being fetched or is about to be used.
    pub(super) fn read_ahead(&self, folder: &Folder, name: &str, position: u64, block: &Block, found: Found) {
        if found == Found::ReadBefore {
            return;
        }
        let (before, mut after) = self.blocks_around(folder, name, position, block);
        // A writer reads a segment's first batch only for its timestamp.
        let is_start =
            self.staging.is_none() && before.is_none() && name.ends_with(".log") && !after.is_empty();
        let is_in_order = is_start || before.is_some_and(|before| self.cache.is_ready(&before));
        folder.is_read_whole.fetch_or(is_start, Ordering::Relaxed);
        if folder.is_read_whole.load(Ordering::Relaxed) && name.ends_with(".log") && after.len() < BLOCKS_MAX
        {
            let count = after.len();
            self.add_next_logs(folder, &mut after);
            if after.len() > count {
                return self.cache.fetch_ahead(after.into_iter(), AHEAD_BYTES_MAX * 3 / 4);
            }
        }
        match found {
            _ if after.is_empty() && found == Found::Nothing => self.look_at_neighbors(folder),
            Found::FetchedAhead => self.cache.fetch_ahead(after.into_iter(), self.cache.share()),
            _ if is_in_order => {
                self.cache.fetch_ahead(after.into_iter(), self.cache.share().min(FIRST_BYTES));
            }
            _ => {}
        }
    }

    /// Adds the blocks of the next partitions, if the one before `folder` was read from its start too.
    fn add_next_logs(&self, folder: &Folder, blocks: &mut Vec<Block>) {
        for neighbor in self.neighbors(folder, |before| before.is_read_whole.load(Ordering::Relaxed)) {
            for (_, node) in neighbor.files.lock().iter().flatten().filter(|(name, _)| name.ends_with(".log"))
            {
                blocks.extend(blocks_of(&node.lock(), 0).take(BLOCKS_MAX.saturating_sub(blocks.len())));
            }
        }
    }

    /// The block before `block` in its file, and those after it, which go on in the next segments.
    fn blocks_around(
        &self,
        folder: &Folder,
        name: &str,
        position: u64,
        block: &Block,
    ) -> (Option<Block>, Vec<Block>) {
        let files = folder.files.lock();
        let Some((files, node)) = files.as_ref().and_then(|files| Some((files, files.get(name)?))) else {
            return (None, Vec::new());
        };
        let content = node.lock();
        let piece = content.piece_at(position);
        let before = match block.index.checked_sub(1) {
            Some(index) => Some(Block { index, ..block.clone() }),
            None => {
                piece.checked_sub(1).and_then(|it| Block::all_of(content.pieces[it].object()?).next_back())
            }
        };
        let mut after: Vec<Block> =
            blocks_of(&content, piece).skip(block.index + 1).take(BLOCKS_MAX).collect();
        drop(content);
        let later = files.range::<str, _>((Bound::Excluded(name), Bound::Unbounded));
        let mut segments = later.filter(|(later, _)| name.ends_with(".log") && later.ends_with(".log"));
        while after.len() < BLOCKS_MAX
            && let Some((_, node)) = segments.next()
        {
            after.extend(blocks_of(&node.lock(), 0).take(BLOCKS_MAX));
        }
        (before, after)
    }

    /// If the subdirectory before `folder` has been used, fetches the lists of those after it, or else the ends of their logs.
    pub(super) fn look_at_neighbors(&self, folder: &Folder) {
        let mut blocks = Vec::new();
        for neighbor in self.neighbors(folder, |before| before.files.lock().is_some()) {
            let list = neighbor.list.lock().clone();
            let list: Vec<Block> = list.iter().flat_map(Block::all_of).collect();
            let is_loaded = neighbor.files.lock().is_some();
            // An error is met again by whoever needs the files.
            if is_loaded
                || (!list.is_empty()
                    && list.iter().all(|it| self.cache.is_ready(it))
                    && self.load(&neighbor).is_ok())
            {
                blocks.extend(neighbor.files.lock().iter().flat_map(ends_of));
            } else {
                blocks.extend(list);
            }
        }
        self.cache.fetch_ahead(blocks.into_iter(), u64::MAX);
    }

    /// The subdirectories after `folder`, if its use `follows` that of the one before it. A writer opens all logs, and a reader
    /// may stop at the end of its topic.
    fn neighbors(&self, folder: &Folder, follows: impl Fn(&Folder) -> bool) -> Vec<Arc<Folder>> {
        let all = self.subdirectories.lock();
        let Some((name, _)) = all.iter().find(|(_, it)| std::ptr::eq(Arc::as_ptr(it), folder)) else {
            return Vec::new();
        };
        let is_wanted = |other: &super::Name| self.staging.is_some() || other.topic == name.topic;
        let before = all.range(..name).next_back();
        if !before.is_some_and(|(other, it)| is_wanted(other) && follows(it)) {
            return Vec::new();
        }
        let after = all.range(name..).skip(1).take_while(|(other, _)| is_wanted(other));
        after.take(NEIGHBORS).map(|(_, it)| Arc::clone(it)).collect()
    }
}
