//! Resolves a partition that has a log in two log directories, or an unfinished copy on a full disk.
//!
//! The other log is deleted only if the served one contains all of its batches, byte for byte. Otherwise it is renamed
//! to `…-stray`, which is never deleted automatically.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use klamm_types::{Offset, Order as _, TopicPartition, Uuid};
use tracing::{error, warn};

use crate::checkpoint::{LEADER_EPOCH_FILE, PARTITION_METADATA_FILE, parse_epochs, parse_partition_metadata};
use crate::directory::{LogDirectory, PlannedLog};
use crate::disk::{Access, Disk, DiskFile, DiskSpace, read_small};
use crate::error::StorageError;
use crate::log::dir_name_for_delete;
use crate::log_files::{Suffix, parse_file_name};
use crate::partition_dir::DirKind;
use crate::scan::{LOOKUP_WINDOW, ScanError, Scanner};

/// Returns `preferred`, unless `other` is the same log with more records. `topic_id` is the partition's current topic
/// id.
pub(super) fn resolve(
    preferred: PlannedLog,
    other: PlannedLog,
    topic_id: Option<Uuid>,
    unique: Uuid,
    now_ms: i64,
) -> Result<PlannedLog, StorageError> {
    let ids = (preferred.topic_id()?, other.topic_id()?);
    let first = Segments::of(preferred.directory(), preferred.dir())?;
    let second = Segments::of(other.directory(), other.dir())?;
    let (keeps_preferred, is_redundant) = match ids {
        // One of them is left from a deleted topic of the same name.
        (Some(one), Some(another)) if one != another && Some(another) == topic_id => {
            (false, first.is_empty())
        }
        (Some(one), Some(another)) if one != another => (true, second.is_empty()),
        _ if first.contains(&second) => (true, true),
        // A log that starts later was trimmed, and its deleted records must not reappear.
        _ if first.start() <= second.start() && second.contains(&first) => (false, true),
        _ => (true, false),
    };
    let (kept, spare) = if keeps_preferred { (preferred, other) } else { (other, preferred) };
    let partition = kept.partition();
    let served = kept.dir().display();
    if is_redundant {
        warn!(%partition, "{} is deleted: {served} has all of its records", spare.dir().display());
        spare.rename_for_delete(unique, now_ms)?;
    } else {
        let stray = spare.rename_as_stray(unique)?;
        error!(
            %partition,
            "the partition had two logs. {served} is served; the other has records that it lacks, and was renamed to \
            {}. Read them with 'klamm dump-segment', and remove that directory when they are no longer needed",
            stray.display()
        );
    }
    Ok(kept)
}

/// Removes the future logs of a `full` directory whose batches are all in the current log, in one of `directories`.
pub(super) fn remove_unfinished_moves(
    full: &LogDirectory,
    directories: &[Arc<LogDirectory>],
    new_id: &mut dyn FnMut() -> Uuid,
) -> Result<(), StorageError> {
    let disk = &*full.context().disk;
    for (dir, found) in full.folders()?.into_iter().filter(|(_, found)| found.kind == DirKind::Future) {
        let partition = &found.partition;
        let future = Segments::of(full, &dir)?;
        if future.is_empty() {
            continue;
        }
        let Some(current) = directories.iter().find_map(|directory| future.original_in(directory, partition))
        else {
            warn!(
                %partition,
                "the disk is full, but the unfinished copy {} may have records that no other log has. If the log \
                directory fails for lack of space, move that copy to another disk, where 'klamm dump-segment' reads it",
                dir.display()
            );
            continue;
        };
        current.sync().map_err(StorageError::io("sync", &current.dir))?;
        warn!(%partition, "the disk is full, so the move to {} is canceled", full.path().display());
        future
            .shorten_while(|| full.space().is_ok_and(DiskSpace::is_full))
            .map_err(StorageError::io("shorten", &dir))?;
        // Half of the copy must not pass for a future log after a crash.
        let deleted = full.path().join(dir_name_for_delete(partition, new_id()));
        disk.rename(&dir, &deleted).map_err(StorageError::io("rename", &dir))?;
        full.sync_entries()?;
        disk.remove_dir(&deleted).map_err(StorageError::io("remove", &deleted))?;
    }
    Ok(())
}

/// The `.log` files of a partition, in order.
struct Segments<'a> {
    disk: &'a dyn Disk,
    dir: PathBuf,
    files: Vec<(Offset, PathBuf)>,
}

impl<'a> Segments<'a> {
    fn of(directory: &'a LogDirectory, dir: &Path) -> Result<Self, StorageError> {
        let disk = &*directory.context().disk;
        let entries = disk.list(dir).map_err(StorageError::io("list", dir))?;
        let segment = |name: &str| match parse_file_name(name)? {
            (base, Suffix::Log) => Some((base, dir.join(name))),
            _ => None,
        };
        let mut files: Vec<_> = entries.iter().filter_map(|entry| segment(&entry.name)).collect();
        files.order();
        Ok(Self { disk, dir: dir.to_owned(), files })
    }

    fn start(&self) -> Offset {
        self.files.first().map_or(Offset::ZERO, |(base, _)| *base)
    }

    fn is_empty(&self) -> bool {
        matches!(self.batches().next(), Ok(None))
    }

    fn topic_id(&self) -> Option<Uuid> {
        let bytes = read_small(self.disk, &self.dir.join(PARTITION_METADATA_FILE)).ok()??;
        parse_partition_metadata(&bytes).ok()
    }

    /// Retention moves the start of the first leader epoch, and the loss of a segment does not.
    fn retained_from(&self) -> Option<Offset> {
        let bytes = read_small(self.disk, &self.dir.join(LEADER_EPOCH_FILE)).ok()??;
        let (_, start) = *parse_epochs(&bytes).ok()?.first()?;
        Some(start.min(self.start()))
    }

    /// The current log in `directory`, if it has all that this future log has copied, or has trimmed or compacted that since.
    fn original_in<'b>(
        &self,
        directory: &'b LogDirectory,
        partition: &TopicPartition,
    ) -> Option<Segments<'b>> {
        let current = Segments::of(directory, &directory.path().join(partition.to_string())).ok()?;
        let hints = directory.hints(partition);
        let from =
            current.retained_from().max(hints.log_start_offset).max(hints.cleaner_point).unwrap_or_default();
        // The write that has filled the disk is torn.
        let copied = Batches { may_be_torn: true, ..self.batches() };
        (current.topic_id()? == self.topic_id()? && current.contains_from(copied, from)).then_some(current)
    }

    fn sync(&self) -> io::Result<()> {
        for (_, path) in &self.files {
            self.disk.open(path, Access::Read)?.sync()?;
        }
        self.disk.sync_dir(&self.dir)
    }

    /// A full XFS refuses even a rename. A future log that lacks its last segments is still valid.
    fn shorten_while(&self, is_full: impl Fn() -> bool) -> io::Result<()> {
        for (_, path) in self.files.iter().rev().take_while(|_| is_full()) {
            self.disk.open(path, Access::Write)?.set_len(0)?;
            self.disk.remove_file(path)?;
            self.disk.sync_dir(&self.dir)?;
        }
        Ok(())
    }

    /// Whether this log has every batch of `other`; `false` if either is unreadable.
    fn contains(&self, other: &Self) -> bool {
        self.contains_from(other.batches(), Offset::ZERO)
    }

    fn contains_from(&self, mut expected: Batches<'_>, from: Offset) -> bool {
        let mut own = self.batches();
        loop {
            let (offset, batch) = match expected.next() {
                Ok(Some((offset, _))) if offset < from => continue,
                Ok(Some(next)) => next,
                Ok(None) => return true,
                Err(ReadFailed) => return false,
            };
            loop {
                match own.next() {
                    Ok(Some((earlier, _))) if earlier < offset => {}
                    Ok(Some((_, found))) if found == batch => break,
                    _ => return false,
                }
            }
        }
    }

    fn batches(&self) -> Batches<'_> {
        Batches { disk: self.disk, files: self.files.iter(), segment: None, position: 0, may_be_torn: false }
    }
}

/// An I/O error, or bytes that are not a batch.
struct ReadFailed;

/// The batches of a log, across its segments.
struct Batches<'a> {
    disk: &'a dyn Disk,
    files: std::slice::Iter<'a, (Offset, PathBuf)>,
    /// The current segment and its length.
    segment: Option<(Arc<dyn DiskFile>, u64)>,
    position: u64,
    /// A segment may end inside a batch.
    may_be_torn: bool,
}

impl Batches<'_> {
    /// The next batch with its base offset.
    fn next(&mut self) -> Result<Option<(Offset, Bytes)>, ReadFailed> {
        loop {
            if let Some((file, length)) = &self.segment {
                let mut scanner = Scanner::reading(&**file, self.position, *length, LOOKUP_WINDOW);
                let next = match scanner.next() {
                    Err(ScanError::Broken { is_truncated: true, .. }) if self.may_be_torn => None,
                    next => next.map_err(|_| ReadFailed)?,
                };
                if let Some(batch) = next {
                    scanner.bytes(&batch).map_err(|_| ReadFailed)?;
                    self.position = batch.end();
                    return Ok(Some((batch.base_offset, scanner.into_bytes(batch.position..batch.end()))));
                }
            }
            let Some((_, path)) = self.files.next() else { return Ok(None) };
            let file = self.disk.open(path, Access::Read).map_err(|_| ReadFailed)?;
            let length = file.len().map_err(|_| ReadFailed)?;
            self.segment = Some((file, length));
            self.position = 0;
        }
    }
}
