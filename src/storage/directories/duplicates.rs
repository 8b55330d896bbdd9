//! Resolves a partition that has a log in two log directories.
//!
//! The other log is deleted only if the served one contains all of its batches, byte for byte. Otherwise it is renamed
//! to `…-stray`, which is never deleted automatically.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use klamm_types::{Offset, Order as _, Uuid};
use tracing::{error, warn};

use crate::directory::PlannedLog;
use crate::disk::{Access, Disk, DiskFile};
use crate::error::StorageError;
use crate::log_files::{Suffix, parse_file_name};
use crate::scan::{LOOKUP_WINDOW, Scanner};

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
    let first = Segments::of(&preferred)?;
    let second = Segments::of(&other)?;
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

/// The `.log` files of a partition, in order.
struct Segments<'a> {
    disk: &'a dyn Disk,
    files: Vec<(Offset, PathBuf)>,
}

impl<'a> Segments<'a> {
    fn of(log: &'a PlannedLog) -> Result<Self, StorageError> {
        let disk = &*log.directory().context().disk;
        let dir = log.dir();
        let entries = disk.list(dir).map_err(StorageError::io("list", dir))?;
        let segment = |name: &str| match parse_file_name(name)? {
            (base, Suffix::Log) => Some((base, dir.join(name))),
            _ => None,
        };
        let mut files: Vec<_> = entries.iter().filter_map(|entry| segment(&entry.name)).collect();
        files.order();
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
        let mut own = self.batches();
        let mut expected = other.batches();
        loop {
            let (offset, batch) = match expected.next() {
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
        Batches { disk: self.disk, files: self.files.iter(), segment: None, position: 0 }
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
}

impl Batches<'_> {
    /// The next batch with its base offset.
    fn next(&mut self) -> Result<Option<(Offset, Bytes)>, ReadFailed> {
        loop {
            if let Some((file, length)) = &self.segment {
                let mut scanner = Scanner::reading(&**file, self.position, *length, LOOKUP_WINDOW);
                if let Some(batch) = scanner.next().map_err(|_| ReadFailed)? {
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
