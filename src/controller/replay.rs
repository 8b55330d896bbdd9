//! Replays a directory's metadata without modifying it: the newest snapshot, then the log after it.

use std::path::{Path, PathBuf};

use klamm_metadata::snapshot::{SnapshotId, SnapshotName};
use klamm_metadata::{Image, MetadataRecord, Replay, ReplayError, records_of_file};
use klamm_protocol::messages::voters_record::VotersRecord;
use klamm_record::{Batch, BatchError, BatchHeader};
use klamm_storage::Disk;
use klamm_storage::disk::{Access, read_small};
use klamm_storage::log_files::{Suffix, file_name, parse_file_name};
use klamm_storage::scan::{LOOKUP_WINDOW, Scanner};
use klamm_types::{Offset, Order as _};

use super::error::ControllerError;

const WINDOW: usize = 256 << 10;

/// The result of a replay.
#[derive(Clone, Debug)]
pub(super) struct Replayed {
    pub image: Image,
    /// The bootstrap records, for a log that is still empty.
    pub formatted_with: Vec<MetadataRecord>,
    /// The voters of a dynamic quorum, and the file that lists them.
    pub voters: Option<(PathBuf, VotersRecord)>,
    pub last_timestamp_ms: i64,
    /// The offset after the last valid batch.
    pub end_offset: Offset,
    /// The base offsets of the log's segments.
    pub segments: Vec<Offset>,
    /// The offsets of the producer snapshots, which are written at the log end on a roll and on a clean shutdown.
    pub producer_snapshots: Vec<Offset>,
    pub snapshot: Option<SnapshotId>,
    /// The size of the batches after the snapshot.
    pub bytes_since_snapshot: u64,
}

impl Replayed {
    /// A clean shutdown leaves a producer snapshot at the end of the log.
    pub(super) fn is_closed_cleanly(&self) -> bool {
        self.producer_snapshots.last() == Some(&self.end_offset)
    }
}

/// Replays `__cluster_metadata-0`. A missing directory is treated as empty.
pub(super) fn replay(disk: &dyn Disk, dir: &Path) -> Result<Replayed, ControllerError> {
    let names = names_in(disk, dir)?;
    let offsets_of = |requested: Suffix| {
        let files = names.iter().filter_map(|name| parse_file_name(name));
        let mut offsets: Vec<Offset> =
            files.filter_map(|(offset, suffix)| (suffix == requested).then_some(offset)).collect();
        offsets.order();
        offsets
    };
    let segments = offsets_of(Suffix::Log);
    let whole = names.iter().filter_map(|name| match SnapshotName::parse(name)? {
        SnapshotName::Whole(id) => Some(id),
        SnapshotName::Part(_) | SnapshotName::Deleted(_) => None,
    });
    let snapshot = whole.max();
    let producer_snapshots = offsets_of(Suffix::Snapshot);
    let mut reader =
        Reader { closed_at: producer_snapshots.last().copied().unwrap_or_default(), ..Reader::default() };
    if let Some(id) = snapshot {
        reader.read_snapshot(disk, dir, id)?;
    }
    let start = reader.replay.end_offset();
    if let Some(first) = segments.first().filter(|first| **first > start) {
        let file = dir.join(file_name(*first, Suffix::Log));
        let why = format!("the log begins at offset {first}, and no snapshot has the records before it");
        return Err(ControllerError::Damaged { file, why });
    }
    let first = segments.partition_point(|base| *base <= start).saturating_sub(1);
    for base in segments.get(first..).unwrap_or_default() {
        if !reader.read_segment(disk, dir, *base)? {
            break;
        }
    }
    let Reader { mut replay, voters, bytes, .. } = reader;
    Ok(Replayed {
        formatted_with: replay.take_bootstrap_records(),
        voters,
        last_timestamp_ms: replay.last_timestamp_ms(),
        end_offset: replay.end_offset(),
        image: replay.finish(),
        segments,
        producer_snapshots,
        snapshot,
        bytes_since_snapshot: bytes,
    })
}

/// The file names in a directory; empty if it is missing.
pub(super) fn names_in(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, ControllerError> {
    if disk.stat(dir).map_err(io(dir))?.is_none() {
        return Ok(Vec::new());
    }
    Ok(disk.list(dir).map_err(io(dir))?.into_iter().map(|entry| entry.name).collect())
}

/// The records of `bootstrap.checkpoint`; `None` if it does not exist.
pub(super) fn read_bootstrap(
    disk: &dyn Disk,
    file: &Path,
) -> Result<Option<Vec<MetadataRecord>>, ControllerError> {
    let Some(bytes) = read_small(disk, file).map_err(io(file))? else { return Ok(None) };
    records_of_file(bytes.into()).map(Some).map_err(|error| unreadable(file, &error))
}

#[derive(Default)]
struct Reader {
    replay: Replay,
    voters: Option<(PathBuf, VotersRecord)>,
    /// The size of the applied batches.
    bytes: u64,
    /// The end of the log at its last roll or clean shutdown.
    closed_at: Offset,
}

impl Reader {
    fn read_snapshot(&mut self, disk: &dyn Disk, dir: &Path, id: SnapshotId) -> Result<(), ControllerError> {
        let file = dir.join(id.file_name());
        let bytes = read_small(disk, &file).map_err(io(&file))?.unwrap_or_default();
        self.replay.load_snapshot(id, bytes.into()).map_err(|error| unreadable(&file, &error))?;
        self.note_voters(&file);
        Ok(())
    }

    /// Replays one segment. Returns `false` if it ends in an invalid or partial batch, which recovery truncates.
    fn read_segment(&mut self, disk: &dyn Disk, dir: &Path, base: Offset) -> Result<bool, ControllerError> {
        let path = dir.join(file_name(base, Suffix::Log));
        let file = disk.open(&path, Access::Read).map_err(io(&path))?;
        let len = file.len().map_err(io(&path))?;
        let mut position = 0;
        let mut expected = base;
        let mut window = WINDOW;
        while position < len {
            let read_len = usize::try_from(len - position).unwrap_or(usize::MAX).min(window);
            let mut bytes = vec![0; read_len];
            let filled = file.read_at(&mut bytes, position).map_err(io(&path))?;
            bytes.truncate(filled);
            let mut rest = bytes::Bytes::from(bytes);
            let before = position;
            loop {
                match Batch::first(&rest) {
                    Ok(mut batch) => {
                        position += batch.bytes.len() as u64;
                        if batch.header.base_offset < expected && expected >= self.closed_at {
                            let after =
                                Scanner::reading(&*file, position, len, LOOKUP_WINDOW).next_base_offset();
                            restore_base_offset(&mut batch, expected, after.map_err(io(&path))?);
                        }
                        if batch.as_ref().check_crc().is_err() || batch.header.base_offset < base {
                            return Ok(false);
                        }
                        rest = rest.slice(batch.bytes.len()..);
                        expected = batch.header.next_offset();
                        self.take(&path, &batch)?;
                    }
                    Err(BatchError::Truncated { .. }) if position + (rest.len() as u64) < len => break,
                    Err(BatchError::Truncated { .. }) => return Ok(rest.is_empty()),
                    Err(_) => return Ok(false),
                }
            }
            // Grow the window if it is too small for the next batch.
            window = if position == before { window.saturating_mul(2) } else { WINDOW };
        }
        Ok(true)
    }

    fn take(&mut self, file: &Path, batch: &Batch) -> Result<(), ControllerError> {
        if self.replay.take(batch).map_err(|error| unreadable(file, &error))? {
            self.bytes += batch.bytes.len() as u64;
            self.note_voters(file);
        }
        Ok(())
    }

    /// Remembers which file listed the current voters.
    fn note_voters(&mut self, file: &Path) {
        let known = self.voters.as_ref().map(|(_, voters)| voters);
        if self.replay.voters() != known {
            self.voters = self.replay.voters().map(|voters| (file.to_owned(), voters.clone()));
        }
    }
}

/// A power failure can lose just the sector with the base offset, which the CRC does not cover. Recovery restores it if the
/// base offset of the batch `after` it agrees, so the image must have the batch too.
fn restore_base_offset(batch: &mut Batch, expected: Offset, after: Option<Offset>) {
    let restored = BatchHeader { base_offset: expected, ..batch.header };
    if after == Some(restored.next_offset()) {
        batch.header = restored;
    }
}

fn unreadable(file: &Path, error: &ReplayError) -> ControllerError {
    let file = file.to_owned();
    let what = error.to_string();
    if error.is_newer_format() {
        ControllerError::NewerFormat { file, what }
    } else {
        ControllerError::Damaged { file, why: what }
    }
}

pub(super) fn io(file: &Path) -> impl FnOnce(std::io::Error) -> ControllerError {
    let file = file.to_owned();
    move |source| ControllerError::Io { file, source }
}
