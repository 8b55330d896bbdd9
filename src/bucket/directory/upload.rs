//! Uploads what has changed in the files of one folder, as objects that no manifest names yet.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use klamm_storage::disk::{ReadFile as _, read_range};

use super::file::OpenFile;
use super::{BucketDirectory, Folder};
use crate::cache::Block;
use crate::manifest::{self, File, Files, INLINE_BYTES_MAX, Object};
use crate::store::{InFlight, OBJECT_BYTES};

const IN_FLIGHT_BYTES_MAX: usize = 48 << 20;
/// When a segment ends with this many small objects, some of them are merged.
const SMALL_OBJECTS_MAX: usize = 16;
/// Opening a log reads its last batch, and the batches since the last index entry.
const LAST_BLOCK_BYTES_MIN: usize = 16 << 10;
/// The offset and the length that a batch begins with.
const BATCH_PREFIX_BYTES: usize = 12;

/// The uploads for one manifest.
pub(super) struct Uploads<'d> {
    directory: &'d BucketDirectory,
    number: u64,
    in_flight: InFlight,
}

impl<'d> Uploads<'d> {
    pub(super) fn new(directory: &'d BucketDirectory, number: u64) -> Self {
        Self { directory, number, in_flight: InFlight::new(&directory.store, IN_FLIGHT_BYTES_MAX) }
    }

    /// Returns the files as they are once [`Self::finish`] has succeeded.
    pub(super) fn folder(&mut self, folder: &Arc<Folder>) -> io::Result<Files> {
        let nodes = self.directory.with_files(folder, |files| files.clone())?;
        let mut files = Files::new();
        for (name, node) in nodes {
            let content = node.lock().clone();
            let open = self.directory.open_node(folder, &name, node)?;
            let file = match content.entry() {
                file if !content.is_changed => file,
                File { modified_ms, objects, .. } if name.ends_with(".log") => {
                    File { modified_ms, objects: self.segment(&open, objects)?, ..File::default() }
                }
                File { modified_ms, .. } => self.other_file(&open, modified_ms)?,
            };
            files.insert(name, file);
        }
        Ok(files)
    }

    /// Most files that a run writes again, such as checkpoints, are as before.
    fn other_file(&mut self, file: &OpenFile, modified_ms: i64) -> io::Result<File> {
        let bytes = Bytes::from(read_range(file, 0, file.len()? as usize)?);
        let before = file.folder.published.lock().get(&file.name).cloned();
        let is_same = |before: &File| match before.objects.as_slice() {
            [] => before.base64 == bytes,
            [only] => {
                only.resembles(&bytes) && self.directory.cache.read_whole(only).is_ok_and(|it| it == bytes)
            }
            _ => false,
        };
        Ok(match before.filter(is_same) {
            Some(before) => before,
            None if bytes.len() <= INLINE_BYTES_MAX => {
                File { modified_ms, base64: bytes, objects: Vec::new() }
            }
            None => {
                let objects = vec![self.object(&file.folder.key, &file.name, bytes, 0)?];
                File { modified_ms, objects, ..File::default() }
            }
        })
    }

    /// Uploads what follows the `objects` that a segment begins with, in objects of whole batches.
    fn segment(&mut self, file: &OpenFile, mut objects: Vec<Arc<Object>>) -> io::Result<Vec<Arc<Object>>> {
        let len = file.len()?;
        let mut sizes: Vec<u64> = objects.iter().map(|object| object.len()).collect();
        sizes.push(len - sizes.iter().sum::<u64>());
        objects.truncate(kept_of(&sizes));
        let mut position: u64 = objects.iter().map(|object| object.len()).sum();
        while position < len {
            let (bytes, last_batch) = read_batches(file, position, len)?;
            let offset = bytes.first_chunk().map_or(0, |offset| i64::from_be_bytes(*offset));
            let last_block = last_batch.min(bytes.len().saturating_sub(LAST_BLOCK_BYTES_MIN));
            position += bytes.len() as u64;
            objects.push(self.object(
                &file.folder.key,
                &format!("{offset:020}.log"),
                bytes.into(),
                last_block,
            )?);
        }
        Ok(objects)
    }

    pub(super) fn object(
        &mut self,
        folder: &str,
        name: &str,
        bytes: Bytes,
        last_block: usize,
    ) -> io::Result<Arc<Object>> {
        let object = Arc::new(Object::of(manifest::new_key(folder, name, self.number), &bytes, last_block));
        // The next write to a log reads the end of its indexes again.
        if let Some(block) = Block::all_of(&object).next_back().filter(|_| !name.ends_with(".log")) {
            let range = block.range();
            self.directory.cache.add(block, Bytes::copy_from_slice(&bytes[range.start as usize..]));
        }
        self.in_flight.put(object.key.clone(), bytes)?;
        Ok(object)
    }

    pub(super) fn finish(self) -> io::Result<()> {
        Ok(self.in_flight.finish()?)
    }
}

/// How many of a segment's objects stay, given their sizes and that of its new bytes. The others are uploaded again with the
/// new bytes. An object is merged only into one of at least twice its size, so that happens a few times at most.
fn kept_of(sizes: &[u64]) -> usize {
    let count = sizes.len() - 1;
    let small = sizes[..count].iter().rev().take_while(|size| **size < OBJECT_BYTES as u64 / 2).count();
    if small < SMALL_OBJECTS_MAX {
        return count;
    }
    (count - small..count).find(|&first| sizes[first] <= sizes[first + 1..].iter().sum()).unwrap_or(count)
}

/// The batches from `position` on that fit into an object, or the first alone, with the position of the last among them.
fn read_batches(file: &OpenFile, position: u64, len: u64) -> io::Result<(Vec<u8>, usize)> {
    let left = usize::try_from(len - position).unwrap_or(usize::MAX);
    let mut bytes = read_range(file, position, left.min(OBJECT_BYTES))?;
    let (mut last, mut end) = (0, 0);
    while let Some(length) = bytes.get(end + 8..).and_then(|rest| rest.first_chunk()) {
        let next = end + BATCH_PREFIX_BYTES + u32::from_be_bytes(*length) as usize;
        if next > bytes.len() && end == 0 {
            return Ok((read_range(file, position, next.min(left))?, 0));
        } else if next > bytes.len() {
            break;
        }
        (last, end) = (end, next);
    }
    bytes.truncate(if end == 0 { bytes.len() } else { end });
    Ok((bytes, last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_small_runs_leave_few_objects_and_upload_each_byte_a_few_times() {
        const RUNS: u64 = 10_000;
        let mut sizes = Vec::new();
        let mut uploaded = 0;
        for _ in 0..RUNS {
            sizes.push(100);
            let merged: u64 = sizes.split_off(kept_of(&sizes)).iter().sum();
            sizes.push(merged);
            uploaded += merged;
            assert!(sizes.len() <= SMALL_OBJECTS_MAX + 1, "{sizes:?}");
        }
        assert!(uploaded < 10 * 100 * RUNS, "{uploaded}");
    }
}
