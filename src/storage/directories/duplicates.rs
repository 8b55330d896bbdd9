//! Resolves a partition that has a log in two log directories.
//!
//! The other log is deleted only if the served one contains all of its batches, byte for byte. Otherwise it is renamed
//! to `…-stray`, which is never deleted automatically.

use std::path::PathBuf;

use klamm_types::{Offset, Uuid};
use tracing::{error, warn};

use crate::directory::PlannedLog;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::inspect::BatchScan;
use crate::log_files::{Suffix, parse_file_name};

/// Returns `preferred`, unless `other` is the same log with more records. `topic_id` is the partition's current topic
/// id.
pub(super) fn resolve(
    (preferred, other): (PlannedLog, PlannedLog),
    topic_id: Option<Uuid>,
    unique: Uuid,
    now_ms: i64,
) -> Result<PlannedLog, StorageError> {
    let ids = (preferred.topic_id()?, other.topic_id()?);
    let (first, second) = (Segments::of(&preferred)?, Segments::of(&other)?);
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
    let (partition, served) = (kept.partition(), kept.dir().display());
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

/// The `.log` files of a partition, in order.
struct Segments<'a> {
    disk: &'a dyn Disk,
    files: Vec<(Offset, PathBuf)>,
}

impl<'a> Segments<'a> {
    fn of(log: &'a PlannedLog) -> Result<Self, StorageError> {
        let (disk, dir) = (&*log.directory().context().disk, log.dir());
        let entries = disk.list(dir).map_err(StorageError::io("list", dir))?;
        let segment = |name: &str| match parse_file_name(name)? {
            (base, Suffix::Log) => Some((base, dir.join(name))),
            _ => None,
        };
        let mut files: Vec<_> = entries.iter().filter_map(|entry| segment(&entry.name)).collect();
        files.sort_unstable();
        Ok(Self { disk, files })
    }

    fn start(&self) -> Offset {
        self.files.first().map_or(Offset::ZERO, |(base, _)| *base)
    }

    fn is_empty(&self) -> bool {
        matches!(self.batches().next(), Ok(None))
    }

    /// Whether this log has every batch of `other`; `false` if either is unreadable.
    fn contains(&self, other: &Self) -> bool {
        let (mut own, mut wanted) = (self.batches(), other.batches());
        loop {
            let (offset, batch) = match wanted.next() {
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
        Batches { disk: self.disk, files: self.files.iter(), scan: None, batch: Vec::new() }
    }
}

/// An I/O error, or bytes that are not a batch.
struct ReadFailed;

/// The batches of a log, across its segments.
struct Batches<'a> {
    disk: &'a dyn Disk,
    files: std::slice::Iter<'a, (Offset, PathBuf)>,
    scan: Option<BatchScan>,
    batch: Vec<u8>,
}

impl Batches<'_> {
    /// The next batch with its base offset.
    fn next(&mut self) -> Result<Option<(Offset, &[u8])>, ReadFailed> {
        loop {
            if let Some(scan) = &mut self.scan {
                if let Some(batch) = scan.next().map_err(|_| ReadFailed)? {
                    let offset = batch.frame().map_err(|_| ReadFailed)?.base_offset;
                    batch.bytes.clone_into(&mut self.batch);
                    return Ok(Some((offset, &self.batch)));
                }
                if scan.bytes_left() > 0 {
                    return Err(ReadFailed);
                }
            }
            let Some((_, file)) = self.files.next() else { return Ok(None) };
            self.scan = Some(BatchScan::open(self.disk, file, 0, u64::MAX).map_err(|_| ReadFailed)?);
        }
    }
}
