//! Compares a journal's entries with their segment, and decides which of them it gets.
//!
//! Apache Kafka and earlier releases ignore the journal, and may have continued the log after the crash. Each of these proves it,
//! and then the segment gets nothing:
//!
//! - A producer snapshot or a segment begins among the offsets of an entry. A recovery or a truncation leaves such a snapshot,
//!   and klamm syncs the batch after each of its own directly.
//! - The segment has another intact batch in the place of an entry's.
//! - The segment lacks a batch below the recovery point or the cleaner's checkpoint, which no crash takes.
//! - The segment lacks the preceding batch, but its batches go further, or end at a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_record::{BATCH_HEADER_SIZE, BatchHeader};
use klamm_types::{Offset, TopicPartition};

use super::contents::{Contents, JournalDamage, Piece};
use super::entry::{BatchId, SegmentName};
use crate::PartitionDir;
use crate::checkpoint::{
    CLEAN_SHUTDOWN_FILE, CLEANER_OFFSET_FILE, PARTITION_METADATA_FILE, RECOVERY_POINT_FILE, parse_offsets,
    parse_partition_metadata,
};
use crate::damage::describe_offsets;
use crate::disk::{Access, Disk, DiskFile, read_small};
use crate::log_files::{Suffix, parse_file_name};
use crate::scan::{LOOKUP_WINDOW, SCAN_WINDOW, ScanError, ScannedBatch, Scanner};

/// The journal of a log directory, with what its entries are compared to.
#[derive(Debug)]
pub(super) struct Redo {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    pub(super) contents: Contents,
    /// The higher of the recovery point and the cleaner's checkpoint.
    synced_offsets: BTreeMap<TopicPartition, Offset>,
    /// The partitions with a folder under another name than their current one, such as one that is being deleted.
    renamed: BTreeSet<TopicPartition>,
    /// A stop that has left the journal was another program's.
    was_stopped_cleanly: bool,
}

/// The entries of one segment, by what becomes of them.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The file shows these, perhaps only from the page cache.
    pub(super) present: Vec<Piece>,
    pub(super) missing: Vec<Piece>,
    /// The segment has lost what precedes them, or the other program has ended the log before them or reused their offsets.
    pub(super) unplaced: Vec<Piece>,
    /// Another program has continued the log, so the segment gets nothing.
    pub(super) is_superseded: bool,
}

impl Plan {
    fn superseded() -> Self {
        Self { is_superseded: true, ..Self::default() }
    }

    pub(super) fn damage(&self, segment: &Path) -> Option<JournalDamage> {
        let first = &self.unplaced.first().filter(|_| !self.is_superseded)?.placement;
        let offsets = first.offsets.start..self.unplaced.last()?.placement.offsets.end;
        let why = format!(
            "the segment is missing or lacks the batch before this position, and {} only in the journal",
            describe_offsets(&offsets)
        );
        Some(JournalDamage { file: segment.to_owned(), position: first.position, why })
    }
}

impl Redo {
    pub(super) fn new(disk: &Arc<dyn Disk>, directory: &Path, contents: Contents) -> io::Result<Self> {
        let mut synced_offsets: BTreeMap<TopicPartition, Offset> = BTreeMap::new();
        for name in [RECOVERY_POINT_FILE, CLEANER_OFFSET_FILE] {
            let bytes = read_small(&**disk, &directory.join(name))?.unwrap_or_default();
            // A malformed checkpoint proves nothing, and its other readers report it.
            for (partition, offset) in parse_offsets(&bytes).unwrap_or_default() {
                let synced = synced_offsets.entry(partition).or_default();
                *synced = offset.max(*synced);
            }
        }
        // The parent of a relative path with one name is empty.
        let listed = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
        let entries = disk.list(listed)?;
        let mut renamed = BTreeSet::new();
        for entry in entries.iter().filter(|entry| entry.is_dir) {
            if let Some(folder) = PartitionDir::parse(&directory.join(&entry.name))
                && entry.name != folder.partition.to_string()
            {
                renamed.insert(folder.partition);
            }
        }
        Ok(Self {
            disk: Arc::clone(disk),
            directory: directory.to_owned(),
            contents,
            synced_offsets,
            renamed,
            was_stopped_cleanly: entries.iter().any(|entry| entry.name == CLEAN_SHUTDOWN_FILE),
        })
    }

    /// `None` if the segment needs no entry: it has none, was deleted, is another topic's, or was synced.
    pub(super) fn plan(&self, segment: &SegmentName) -> io::Result<Option<Plan>> {
        let Some(all) = self.contents.segments.get(segment) else { return Ok(None) };
        let path = segment.path_in(&self.directory);
        let folder = self.directory.join(segment.partition.to_string());
        let metadata = read_small(&*self.disk, &folder.join(PARTITION_METADATA_FILE))?;
        let topic_id = metadata.and_then(|bytes| parse_partition_metadata(&bytes).ok());
        let synced_offset = self.synced_offsets.get(&segment.partition).copied().unwrap_or_default();
        let own = all.iter().filter(|piece| topic_id.is_none_or(|id| id == piece.placement.topic_id));
        let unsynced = own.clone().filter(|piece| piece.placement.offsets.end > synced_offset);
        let is_synced = unsynced.clone().next().is_none();
        let file = match self.disk.open(&path, Access::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let is_lost = !is_synced && !self.is_deleted(&segment.partition, &folder)?;
                return Ok(is_lost.then(|| Plan { unplaced: unsynced.cloned().collect(), ..Plan::default() }));
            }
            opened => opened?,
        };
        let target = Target { file, synced_offset, boundaries: self.boundaries_in(&folder)? };
        for (index, piece) in own.clone().enumerate() {
            // A replica that is synced beyond a boundary may have fetched the same records again.
            let has_ended = !is_synced && target.has_boundary_in(piece);
            if has_ended || target.has_synced_other_records(piece, &self.contents)? {
                let unplaced = own.skip(index).cloned().collect();
                return Ok(Some(Plan { unplaced, ..Plan::superseded() }));
            }
        }
        if is_synced {
            return Ok(None);
        }
        target.plan(unsynced, &self.contents).map(Some)
    }

    /// Whether a broker has removed a segment of `partition` that is not in `folder`. Otherwise it is lost, or was moved by hand.
    fn is_deleted(&self, partition: &TopicPartition, folder: &Path) -> io::Result<bool> {
        if self.was_stopped_cleanly || self.renamed.contains(partition) {
            return Ok(true);
        }
        match self.disk.list(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            files => Ok(files?.iter().any(|file| file.name.contains(".log"))),
        }
    }

    fn boundaries_in(&self, folder: &Path) -> io::Result<BTreeSet<Offset>> {
        let mut offsets = BTreeSet::new();
        for entry in self.disk.list(folder)? {
            if let Some((offset, Suffix::Log | Suffix::Snapshot)) = parse_file_name(&entry.name) {
                offsets.insert(offset);
            }
        }
        Ok(offsets)
    }
}

struct Target {
    file: Arc<dyn DiskFile>,
    synced_offset: Offset,
    /// The offsets of the log's segments and producer snapshots.
    boundaries: BTreeSet<Offset>,
}

impl Target {
    fn plan<'a>(&self, pieces: impl Iterator<Item = &'a Piece>, contents: &Contents) -> io::Result<Plan> {
        let mut plan = Plan::default();
        let mut placed_to = None;
        for piece in pieces {
            let position = piece.placement.position;
            let bytes = contents.bytes_of(piece)?;
            let mut found = vec![0; bytes.len()];
            if self.file.read_at(&mut found, position)? == bytes.len() && found == bytes {
                plan.present.push(piece.clone());
            } else if placed_to == Some(position) || self.has_preceding_batch(piece)? {
                if self.has_replaced(position, &bytes, &found)? {
                    return Ok(Plan::superseded());
                }
                plan.missing.push(piece.clone());
            } else {
                if plan.unplaced.is_empty() && self.is_rewritten(piece)? {
                    return Ok(Plan::superseded());
                }
                plan.unplaced.push(piece.clone());
                continue;
            }
            placed_to = Some(piece.end());
        }
        Ok(plan)
    }

    fn has_boundary_in(&self, piece: &Piece) -> bool {
        self.boundaries.range(piece.placement.offsets.clone()).next().is_some()
    }

    /// Whether other records have got offsets of `piece`, and were synced. An erasure or a compaction also changes a batch, but
    /// keeps its offsets, and never gives it a later time.
    fn has_synced_other_records(&self, piece: &Piece, contents: &Contents) -> io::Result<bool> {
        if piece.placement.offsets.start >= self.synced_offset {
            return Ok(false);
        }
        let bytes = contents.bytes_of(piece)?;
        let mut position = piece.placement.position;
        for (batch, _) in ScannedBatch::all_in(&bytes) {
            let mut header = [0; BATCH_HEADER_SIZE];
            self.file.read_at(&mut header, position)?;
            let Ok(there) = BatchHeader::parse(&header) else { return Ok(false) };
            if there.base_offset != batch.base_offset {
                return Ok(false);
            }
            if there.last_offset() != batch.last_offset || there.max_timestamp_ms > batch.max_timestamp_ms {
                return self.is_intact(position);
            }
            position += batch.size;
        }
        Ok(false)
    }

    fn has_preceding_batch(&self, piece: &Piece) -> io::Result<bool> {
        let expected = piece.placement.preceding;
        let Some(position) = piece.placement.position.checked_sub(expected.size.into()) else {
            return Ok(false);
        };
        let mut header = [0; BATCH_HEADER_SIZE];
        self.file.read_at(&mut header, position)?;
        let is_same = BatchHeader::parse(&header).is_ok_and(|header| BatchId::of(&header) == expected);
        Ok(is_same && self.file.len()? >= piece.placement.position)
    }

    /// Whether no crash explains why the file has `found` and not `bytes` at `position`. Zeros stand for what it lacks.
    fn has_replaced(&self, mut position: u64, bytes: &[u8], mut found: &[u8]) -> io::Result<bool> {
        for (batch, expected) in ScannedBatch::all_in(bytes) {
            let there = found.split_off(..expected.len()).unwrap_or_default();
            if there != expected {
                // No checksum covers the first bytes of a batch, so a torn one can be intact.
                let is_torn = there.iter().zip(expected).all(|(found, byte)| found == byte || *found == 0);
                return Ok(batch.base_offset < self.synced_offset || (!is_torn && self.is_intact(position)?));
            }
            position += batch.size;
        }
        Ok(false)
    }

    fn is_intact(&self, position: u64) -> io::Result<bool> {
        let mut scanner = Scanner::reading(&*self.file, position, self.file.len()?, LOOKUP_WINDOW);
        let checked = match scanner.next() {
            Ok(Some(batch)) => scanner.check_crc(&batch),
            Ok(None) => return Ok(false),
            Err(error) => Err(error),
        };
        match checked {
            Ok(()) => Ok(true),
            Err(ScanError::Broken { .. }) => Ok(false),
            Err(ScanError::Io(error)) => Err(error),
        }
    }

    /// Whether an erasure, a compaction or a truncation has taken what precedes `piece`, and not damage.
    fn is_rewritten(&self, piece: &Piece) -> io::Result<bool> {
        let mut scanner = Scanner::reading(&*self.file, 0, self.file.len()?, SCAN_WINDOW);
        let mut end = Offset::UNKNOWN;
        loop {
            match scanner.next() {
                Ok(Some(batch)) if batch.header.is_some() => end = batch.last_offset.next(),
                Ok(_) | Err(ScanError::Broken { .. }) => break,
                Err(ScanError::Io(error)) => return Err(error),
            }
        }
        let start = piece.placement.offsets.start;
        Ok(end > start || start < self.synced_offset || self.boundaries.contains(&end))
    }
}
