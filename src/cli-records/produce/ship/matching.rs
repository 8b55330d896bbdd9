//! Decides which stored position belongs to which file.
//!
//! Each position goes to at most one file, and only to one that has its content. Among those, in this order:
//!
//! 1. The same inode, under any name: rotation by rename.
//! 2. A file of its family with the same modification time, and then any of its family: compression, `copytruncate`.
//! 3. A new file of another family, another file in its directory, or a file that is still open.
//!
//! A file without a position is new, unless it is a copy of lines that another file has or had.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_types::plural;

use super::content::Found;
use super::listing::{Listed, Listing, entries};
use super::position::{Family, Position, Stamp};
use super::store::Stored;

/// A file that comes back within this time is not sent again.
const MISSING_KEPT_MS: i64 = 7 * 24 * 3_600_000;
const MISSING_KEPT_MAX: usize = 8;

/// The files of a family with their positions, the oldest first.
#[derive(Default)]
pub(super) struct Matched {
    pub(super) files: Vec<(Found, Position)>,
    /// The positions of files that cannot be found.
    pub(super) missing: Vec<Position>,
    /// Those of them that were there at the last look.
    pub(super) gone: Vec<Position>,
    pub(super) warnings: Vec<String>,
    /// Whether a file has appeared, vanished or been replaced.
    pub(super) has_rotated: bool,
}

/// A family while it is being matched.
struct Draft<'a> {
    root: &'a Path,
    listed: &'a Listed,
    /// One for each listed file.
    positions: Vec<Option<Position>>,
    /// The stored positions that have no file yet, the oldest first.
    unused: Vec<&'a Position>,
    /// Files that are not in the listing, with their positions.
    others: Vec<(Found, Position)>,
    has_rotated: bool,
    error: Option<anyhow::Error>,
}

pub(super) struct Matcher<'a> {
    pub(super) stored: &'a Stored,
    /// Open files, by inode.
    pub(super) held: &'a HashMap<u64, Arc<File>>,
    pub(super) now_ms: i64,
}

impl<'a> Matcher<'a> {
    pub(super) fn run(&self, listing: &'a Listing) -> BTreeMap<PathBuf, anyhow::Result<Matched>> {
        let mut drafts = self.by_inode(listing);
        for draft in &mut drafts {
            draft.attempt(Draft::by_content);
        }
        for index in 0..drafts.len() {
            let mut unused = std::mem::take(&mut drafts[index].unused);
            let name = drafts[index].root.file_name().unwrap_or_default();
            let was_current =
                |position: &Position| position.missing_since_ms.is_none() && *name == *position.name;
            unused.retain(|position| {
                let mut others = drafts.iter_mut().enumerate().filter(|(other, _)| *other != index);
                !(was_current(position) && others.any(|(_, draft)| draft.take_moved(position)))
            });
            drafts[index].unused = unused;
        }
        let listed: HashSet<u64> =
            listing.values().flat_map(|it| &it.files).map(|it| it.stamp.inode).collect();
        let finish = |mut draft: Draft<'a>| {
            draft.attempt(|draft| draft.by_search(&listed, self.held));
            (draft.root.to_owned(), draft.error.take().map_or_else(|| self.finish(draft), Err))
        };
        drafts.into_iter().map(finish).collect()
    }

    /// Another family or host may have sent more of a file, so the furthest position counts.
    fn by_inode(&self, listing: &'a Listing) -> Vec<Draft<'a>> {
        let mut known = HashMap::<u64, Vec<&Position>>::new();
        let foreign = self.stored.foreign_files().filter(|position| position.stamp.created_ns.is_some());
        for position in self.stored.families.values().flat_map(|family| &family.files).chain(foreign) {
            known.entry(position.stamp.inode).or_default().push(position);
        }
        let mut used = HashSet::new();
        let mut drafts = Vec::new();
        for (root, listed) in listing {
            let mut draft = Draft::new(root, listed, &self.stored.families);
            draft.attempt(|draft| {
                for (file, place) in listed.files.iter().zip(&mut draft.positions) {
                    let mut furthest = None::<&Position>;
                    for &position in known.get(&file.stamp.inode).into_iter().flatten() {
                        let stamp = position.stamp;
                        if stamp == file.stamp || (stamp.is_same_file(file.stamp) && file.has(position)?) {
                            used.insert(std::ptr::from_ref(position));
                            let both = furthest.into_iter().chain([position]);
                            furthest = both.max_by_key(|it| (!it.is_skipped(), it.sent_bytes));
                        }
                    }
                    *place = furthest.map(|position| file.adopt(position)).transpose()?;
                }
                Ok(())
            });
            drafts.push(draft);
        }
        for draft in &mut drafts {
            draft.unused.retain(|position| !used.contains(&std::ptr::from_ref(*position)));
            let is_new = |position: &&Position| position.missing_since_ms.is_none();
            draft.has_rotated = draft.unused.iter().any(is_new) || draft.positions.contains(&None);
        }
        drafts
    }

    fn finish(&self, draft: Draft<'_>) -> anyhow::Result<Matched> {
        let Draft { listed, positions, unused, others, has_rotated, .. } = draft;
        let mut matched = Matched { files: others, has_rotated, ..Matched::default() };
        let is_first_run =
            listed.stored.is_empty() && !listed.patterns.iter().any(|it| self.stored.has_pattern(it));
        let current = listed.files.last().filter(|file| !file.is_rotated);
        let known = listed.files.iter().zip(&positions).filter_map(|(file, it)| Some((file, it.as_ref()?)));
        let known = known.chain(matched.files.iter().map(|(file, position)| (file, position)));
        let siblings: Vec<(Found, Position)> =
            known.filter(|_| has_rotated).map(|(file, position)| (file.clone(), position.clone())).collect();
        let mut skipped = Vec::new();
        for (file, position) in listed.files.iter().zip(positions) {
            let position = match position {
                Some(position) if file.is_named => unskip(file, position, &mut matched.warnings)?,
                Some(position) => position,
                None if !file.is_rotated => file.start()?,
                // Its position follows once the current file is truncated.
                None if current.map_or(Ok(false), |current| is_copy(file, current))? => continue,
                None if is_first_run && !file.is_named => {
                    skipped.push(file);
                    file.end().map(|end| Position { skipped_bytes: Some(end.sent_bytes), ..end })?
                }
                None if is_sent_before(file, &unused)? => file.end()?,
                None => end_of_duplicate(file, &siblings)?.map_or_else(|| file.start(), Ok)?,
            };
            matched.files.push((file.clone(), position));
        }
        if let Some(newest) = skipped.last() {
            matched.warnings.push(format!(
                "this first run leaves out {}, up to {}; a pattern that names rotated files sends them too, as in \
                 'app.log*'",
                plural(skipped.len(), "rotated file"),
                newest.path.display()
            ));
        }
        matched.gone =
            unused.iter().filter(|it| it.missing_since_ms.is_none()).map(|it| (*it).clone()).collect();
        for position in unused.iter().skip(unused.len().saturating_sub(MISSING_KEPT_MAX)) {
            let since_ms = position.missing_since_ms.unwrap_or(self.now_ms);
            if self.now_ms - since_ms < MISSING_KEPT_MS {
                matched.missing.push(Position { missing_since_ms: Some(since_ms), ..(*position).clone() });
            }
        }
        Ok(matched)
    }
}

impl<'a> Draft<'a> {
    fn new(root: &'a Path, listed: &'a Listed, families: &'a BTreeMap<PathBuf, Family>) -> Self {
        let stored = listed.stored.iter().rev().filter_map(|path| families.get(path));
        Self {
            root,
            listed,
            positions: vec![None; listed.files.len()],
            unused: stored.flat_map(|family| &family.files).collect(),
            others: Vec::new(),
            has_rotated: false,
            error: listed.error.clone().map(anyhow::Error::msg),
        }
    }

    /// A family with an error is left as it is, and the others go on.
    fn attempt(&mut self, step: impl FnOnce(&mut Self) -> anyhow::Result<()>) {
        if self.error.is_none() {
            self.error = step(self).err();
        }
    }

    /// Gives `position` to the oldest file without one that `is_eligible` by its index, and has the content.
    fn assign(
        &mut self,
        position: &Position,
        is_eligible: impl Fn(usize, &Found) -> bool,
    ) -> anyhow::Result<Option<usize>> {
        for (index, (file, place)) in self.listed.files.iter().zip(&mut self.positions).enumerate() {
            if place.is_none() && is_eligible(index, file) && file.has(position)? {
                *place = Some(file.adopt(position)?);
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    fn by_content(&mut self) -> anyhow::Result<()> {
        let name = self.root.file_name().unwrap_or_default();
        let mut assigned = vec![None; self.unused.len()];
        for needs_same_time in [true, false] {
            for index in (0..assigned.len()).rev() {
                if assigned[index].is_some() {
                    continue;
                }
                let position = self.unused[index];
                // A short position must not pass a newer one, or equal lines in a later file would count as sent.
                let newer = assigned[index..].iter().flatten().min().copied().unwrap_or(usize::MAX);
                let was_rotated = *name != *position.name;
                let is_eligible = |index: usize, file: &Found| {
                    let has_same_time = file.stamp.modified_second() == position.stamp.modified_second();
                    let is_in_order = position.missing_since_ms.is_none() && index < newer;
                    let is_plausible = (file.is_rotated || !was_rotated) && (has_same_time || is_in_order);
                    // Without content, only the time identifies a file.
                    let has_content = position.known_bytes > 0;
                    (has_same_time || (!needs_same_time && has_content))
                        && (is_plausible || !position.is_short())
                };
                assigned[index] = self.assign(position, is_eligible)?;
            }
        }
        let mut assigned = assigned.into_iter();
        self.unused.retain(|_| assigned.next().flatten().is_none());
        Ok(())
    }

    /// Takes the position of another family's file that has moved here.
    fn take_moved(&mut self, position: &Position) -> bool {
        let mut is_taken = false;
        self.attempt(|draft| draft.assign(position, |_, _| true).map(|index| is_taken = index.is_some()));
        is_taken
    }

    /// Looks for files that have got a name that rotation does not give.
    fn by_search(&mut self, listed: &HashSet<u64>, held: &HashMap<u64, Arc<File>>) -> anyhow::Result<()> {
        let (Some(directory), Some(name)) = (self.root.parent(), self.root.file_name()) else {
            return Ok(());
        };
        for position in std::mem::take(&mut self.unused) {
            let at = |path: PathBuf| {
                let stamp = Stamp::of(&fs::metadata(&path).ok().filter(fs::Metadata::is_file)?);
                let is_related = path.file_name()?.as_encoded_bytes().starts_with(name.as_encoded_bytes());
                let is_taken =
                    listed.contains(&stamp.inode) || self.others.iter().any(|(it, _)| it.path == path);
                (!is_taken && (is_related || stamp.is_same_file(position.stamp)))
                    .then(|| Found::new(path, stamp, true))
            };
            let open = held.get(&position.stamp.inode).filter(|_| !listed.contains(&position.stamp.inode));
            let open = open.and_then(|file| {
                let mut found =
                    Found::new(directory.join(&position.name), Stamp::of(&file.metadata().ok()?), true);
                found.held = Some(Arc::clone(file));
                Some(found)
            });
            let is_sought = position.missing_since_ms.is_none() && position.known_bytes > 0;
            let mut found = None;
            if is_sought {
                found = first_with(at(directory.join(&position.name)), position)?;
            }
            if is_sought && found.is_none() {
                found = first_with(entries(directory)?.into_iter().filter_map(at).chain(open), position)?;
            }
            match found {
                Some(file) => self.others.push((file.clone(), file.adopt(position)?)),
                None => self.unused.push(position),
            }
        }
        Ok(())
    }
}

fn first_with(files: impl IntoIterator<Item = Found>, position: &Position) -> anyhow::Result<Option<Found>> {
    for file in files {
        if file.stamp == position.stamp || file.has(position)? {
            return Ok(Some(file));
        }
    }
    Ok(None)
}

/// Whether `copytruncate` is between its two steps: `file` was copied from `current`, which still has those lines.
fn is_copy(file: &Found, current: &Found) -> anyhow::Result<bool> {
    let head = file.head()?;
    if head.is_empty()
        || !current.head()?.starts_with(head)
        || file.stamp.created_ns < current.stamp.created_ns
    {
        return Ok(false);
    }
    let end = file.end()?;
    let is_written_again =
        end.sent_bytes == current.stamp.size && current.stamp.modified_ns > file.stamp.modified_ns;
    Ok(!(is_written_again && end.is_short()) && current.has(&end)?)
}

/// Whether all of `file` was sent from a file that is gone: a copy that was made before the last lines were added to
/// that, or the same file in a compression that cannot be read.
fn is_sent_before(file: &Found, unused: &[&Position]) -> anyhow::Result<bool> {
    let head = file.head()?;
    for position in unused {
        let Position { stamp, fingerprint, sent_bytes, .. } = position;
        let is_sent = if head.is_empty() {
            file.stamp.has_time_of(*stamp) && position.unsent_bytes() == 0
        } else {
            // A later file that only begins alike was written after the last line of that one.
            fingerprint.begins_like(head)
                && file.stamp.modified_ns <= stamp.modified_ns
                && file.tail_at(*sent_bytes)?.is_some_and(|tail| tail.end < *sent_bytes)
        };
        if is_sent {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The end of `file`, if another file of its family has all of it: after `gunzip --keep`, or as a copy that was made before
/// the last lines were added.
fn end_of_duplicate(file: &Found, siblings: &[(Found, Position)]) -> anyhow::Result<Option<Position>> {
    let head = file.head()?;
    let mut alike =
        siblings.iter().filter(|(_, it)| !it.is_short() && it.fingerprint.has_head(head)).peekable();
    let Some(end) = alike.peek().map(|_| file.end()).transpose()? else { return Ok(None) };
    for (sibling, position) in alike {
        // A later file that only begins alike was written after the last line of that one.
        let may_be_copy =
            end.sent_bytes == position.sent_bytes || file.stamp.modified_ns <= sibling.stamp.modified_ns;
        if may_be_copy && end.sent_bytes > 0 && sibling.has(&end)? {
            return Ok(Some(end));
        }
    }
    Ok(None)
}

/// The position in a file that an argument names, which the first run may have left out.
fn unskip(file: &Found, position: Position, warnings: &mut Vec<String>) -> anyhow::Result<Position> {
    if position.is_skipped() {
        return file.start();
    }
    warnings.extend(position.skipped_bytes.map(|bytes| {
        format!(
            "{}: the first run left out its first {bytes} bytes, and later lines have been sent; 'head -c {bytes}' \
             prints the rest for 'klamm produce'",
            file.path.display()
        )
    }));
    Ok(Position { skipped_bytes: None, ..position })
}
