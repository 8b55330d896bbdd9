//! The future log: a copy of a partition's log in another log directory, named `…-future`, which replaces the current
//! log once it has caught up.
//!
//! It is written like a follower's log. When both have the same log end offset, [`Log::adopt_state`] copies the state
//! that is not in the batches, and [`Log::become_current`] renames it. That rename is the commit point.
//!
//! A follower that fetches its whole log again fills a second log in the same way, beside the current one: see [`Log::replace`].

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_types::{LeaderEpoch, Offset, TopicPartition, Uuid};

use super::lifecycle::{capped_dir_name, dir_name_for_stray};
use super::{Log, MirrorCheckpoint, RemotePart};
use crate::copy_space::{Demand, Reserve};
use crate::error::{AppendError, ReadError, StorageError};
use crate::kept;

/// Higher than every epoch in a log.
const ANY_EPOCH: LeaderEpoch = LeaderEpoch(i32::MAX);

/// `<topic>-<partition>.<32 hexadecimal digits>-future`; `None` if that is too long. The topic name cannot be
/// shortened, because startup parses it from the name.
pub fn dir_name_for_future(partition: &TopicPartition, unique: Uuid) -> Option<String> {
    let name = capped_dir_name(partition, unique, "-future");
    name.starts_with(&partition.to_string()).then_some(name)
}

/// Complete batches of the current log, to append to the future log.
#[derive(Debug)]
pub struct CopyChunk {
    bytes: bytes::Bytes,
    /// The base offset of the first batch, or the current log's end offset.
    from: Offset,
    /// The current log's start offset.
    start: Offset,
    /// The current log's end offset.
    end: Offset,
    /// The size of the current log from this chunk on.
    remaining_bytes: u64,
    mirror: MirrorCheckpoint,
    /// Set if the chunk is the first local one of a tiered log.
    remote: Option<RemotePart>,
}

impl Log {
    /// Reads about `max_bytes`, and at least one batch, for a future log that ends at `from`.
    pub fn copy_chunk(&self, from: Offset, max_bytes: usize) -> Result<CopyChunk, StorageError> {
        let start = self.local_log_start_offset;
        let end = self.log_end_offset;
        let mirror = self.mirror_checkpoint();
        // The current log may have been trimmed or truncated since, and the future log follows it.
        let remote = if from < start { self.remote_part()? } else { None };
        let from = from.max(start).min(end);
        let slice = match self.read(from, end, max_bytes, true) {
            Ok(slice) => slice,
            Err(ReadError::Storage(error)) => return Err(error),
            Err(error @ (ReadError::OutOfRange { .. } | ReadError::NotLocal { .. })) => {
                return Err(StorageError::corrupt(&self.location.dir, error.to_string()));
            }
        };
        if slice.region.is_empty() {
            let bytes = bytes::Bytes::new();
            return Ok(CopyChunk { bytes, from: end, start, end, remaining_bytes: 0, mirror, remote });
        }
        let bytes = slice.region.read().map_err(StorageError::io("read a segment of", &self.location.dir))?;
        let remaining_bytes = self.bytes_from(from)?;
        let from = slice.first_batch_offset.unwrap_or(from);
        Ok(CopyChunk { bytes, from, start, end, remaining_bytes, mirror, remote })
    }

    /// Returns the bytes appended and the remaining lag in offsets. A corrupt batch is an error and is not copied. It fails too if
    /// the rest of the current log does not fit.
    pub fn append_copy_chunk(
        &mut self,
        copy_chunk: &CopyChunk,
        now_ms: i64,
    ) -> Result<(usize, i64), StorageError> {
        if copy_chunk.mirror.cut != self.mirror_checkpoint().cut {
            // The current log was cut, perhaps below what is here. The chunk was read for the old end offset.
            self.apply_cut(copy_chunk.mirror.cut, Offset::ZERO, now_ms)?;
            return Ok((0, copy_chunk.end.0.max(1)));
        }
        if copy_chunk.remaining_bytes > 0 {
            let rest = Demand::of(copy_chunk.remaining_bytes, Reserve::Untouched);
            self.make_room(Demand { written_bytes: self.size_bytes(), ..rest })?;
        }
        self.set_mirror_checkpoint(copy_chunk.mirror)?;
        // Gaps between batches are normal. If records were deleted before they were copied, restart at the new offset.
        let is_cut_off = self.log_end_offset < copy_chunk.start;
        // Compaction may have removed the first batches. The log still starts before them, unless no batch is left.
        let first =
            if copy_chunk.bytes.is_empty() { copy_chunk.from } else { copy_chunk.from.min(copy_chunk.start) };
        let is_unwritten = self.size_bytes() == 0 && self.log_end_offset < first;
        if let Some(remote) = &copy_chunk.remote {
            self.restart_after(remote, now_ms)?;
        } else if is_cut_off || is_unwritten {
            self.truncate_fully_and_start_at(first, now_ms)?;
        } else if self.log_end_offset > copy_chunk.end {
            self.truncate_to(copy_chunk.end, now_ms)?;
        }
        let total_bytes = self.size_bytes() + copy_chunk.remaining_bytes;
        let appended = match self.append_as_follower(&copy_chunk.bytes, ANY_EPOCH, now_ms) {
            Ok(appended) => appended,
            Err(AppendError::Storage(error)) => return Err(error.of_copy(total_bytes)),
            Err(error) => return Err(StorageError::corrupt(&self.location.dir, error.to_string())),
        };
        Ok((appended.size, (copy_chunk.end - self.log_end_offset).max(0)))
    }

    /// Copies the state that the batches do not carry: producers whose batches were deleted, epochs without records,
    /// the log start offset, the high watermark, the cleaner point and the `.kept` files. A log is not cleaned while it moves.
    pub fn adopt_state(&mut self, current: &Self) -> Result<(), StorageError> {
        assert!(
            self.log_end_offset == current.log_end_offset,
            "a future log is complete before it takes over"
        );
        self.high_watermark = self.high_watermark.max(current.high_watermark);
        self.advance_log_start(current.log_start_offset);
        self.cleaner_point = current.cleaner_point;
        self.copy_mode = current.copy_mode;
        self.producers.adopt(&current.producers);
        self.epochs.clone_from(&current.epochs);
        self.has_unstored_epochs = true;
        self.has_unwritten_epoch = current.has_unwritten_epoch;
        self.follow_gap_checkpoint(current)?;
        kept::copy_all(&*current.location.disk, current.dir(), &*self.location.disk, self.dir())
            .map_err(StorageError::io("copy the .kept files of", current.dir()))?;
        self.assert_invariants();
        self.flush().map_err(|error| error.of_copy(self.size_bytes()))
    }

    /// When the last batch was appended, at the latest: a producer may have given it a later timestamp. `None` if the log is
    /// empty.
    pub fn last_append_ms(&self) -> Result<Option<i64>, StorageError> {
        let Some(last) = self.segments.iter().rfind(|segment| segment.size > 0) else { return Ok(None) };
        Ok(Some(last.largest_or_modified_ms(&self.location)?.min(last.modified_ms())))
    }

    /// Prepares an empty log for the leader's batches, with which it is to replace `current`.
    pub fn begin_replacing(
        &mut self,
        current: &Self,
        start: Offset,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        if start > Offset::ZERO {
            self.truncate_fully_and_start_at(start, now_ms)?;
        }
        self.copy_mode = current.copy_mode;
        self.follow_gap_checkpoint(current)?;
        self.set_mirror_checkpoint(current.mirror_checkpoint())
    }

    /// Takes the name and the `.kept` files of `current`, in the same log directory. That becomes a stray partition first, so that a crash in
    /// between deletes neither.
    pub fn replace(&mut self, current: &mut Self, unique: Uuid) -> Result<(), StorageError> {
        // This writes the last index entries. If they are refused, the sync fails, and `current` keeps its name.
        self.close_files();
        self.location.disk.sync_dir(self.dir()).map_err(StorageError::io("sync", self.dir()))?;
        current.rename_dir(&dir_name_for_stray(&current.partition, unique))?;
        current.generation.advance();
        self.options = current.options;
        self.checkpoints = Arc::clone(&current.checkpoints);
        self.become_current()?;
        kept::move_all(&*self.location.disk, current.dir(), self.dir())
            .map_err(StorageError::io("move the .kept files of", current.dir()))
    }

    /// Durably renames the directory to the partition's name. After an error, it may have either name.
    pub fn become_current(&mut self) -> Result<PathBuf, StorageError> {
        let dir = self.rename_dir(&self.partition.to_string())?;
        let directory = dir.parent().unwrap_or(Path::new(""));
        self.location.disk.sync_dir(directory).map_err(StorageError::io("sync", directory))?;
        self.is_dir_synced = true;
        Ok(dir)
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::TopicName;

    use super::*;

    #[test]
    fn a_future_directory_is_named_after_its_partition_or_not_at_all() {
        let unique = Uuid([0xab; 16]);
        let named = |topic: &str| {
            dir_name_for_future(&TopicPartition::new(TopicName::new(topic).unwrap(), 3), unique)
        };
        assert_eq!(named("t"), Some(format!("t-3.{}-future", "ab".repeat(16))));
        assert_eq!(named(&"x".repeat(213)).map(|name| name.len()), Some(255));
        assert_eq!(named(&"x".repeat(214)), None);
    }
}
