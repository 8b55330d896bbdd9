//! Determines the outcomes of a log's transactions from its segments, which may be damaged.
//!
//! It relies on the markers in the log, because copied segments often lack their transaction indexes. If damage may
//! have destroyed a marker, the producer's next marker may belong to a later transaction and proves nothing.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::Path;
use std::sync::Arc;

use klamm_record::{BatchHeader, Scratch};
use klamm_storage::disk::{Disk, DiskFile};
use klamm_types::{Offset, ProducerId};

use super::{LogWalk, RawBatch, Runs, Step, TransactionIndexFile};
use crate::verify::{Compaction, read_marker};

/// The size of a marker batch: the header, and one record with a 4-byte key and a 6-byte value.
const MARKER_BYTES: usize = 78;

/// What became of a transactional batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionOutcome {
    Committed,
    Aborted,
    /// No marker follows.
    Open,
    /// Its marker may have been lost.
    Unknown,
}

#[derive(Debug, Default)]
pub struct TransactionOutcomes {
    /// Marker offsets in log order; true for an abort.
    markers: HashMap<ProducerId, Vec<(Offset, bool)>>,
    /// Aborted ranges from the transaction indexes.
    aborted: HashMap<ProducerId, Runs>,
    /// The offsets at which data that may have contained a marker was lost.
    losses: BTreeSet<Offset>,
    /// Like `losses`, where the indexes show that no abort marker was lost.
    indexed_losses: BTreeSet<Offset>,
    /// Gaps between segments. They are losses unless the log is compacted.
    gaps: Vec<Offset>,
    shows_compaction: bool,
    /// The offset after the last intact batch.
    end: Option<Offset>,
}

impl TransactionOutcomes {
    /// Scans the log's next segment. `base` is its base offset, if the file has its original name.
    pub fn add(
        &mut self,
        disk: &dyn Disk,
        path: &Path,
        base: Option<Offset>,
        file: io::Result<Arc<dyn DiskFile>>,
    ) {
        let has_indexes = base.is_some_and(|base| self.add_index(disk, path, base));
        // An unreadable file is reported when its records are read.
        if file.and_then(|file| self.add_markers(file, base, has_indexes)).is_err() {
            self.losses.extend(self.end);
        }
    }

    /// Call after the last segment. `is_compacted` is called only if there is a gap between two segments.
    pub fn finish(&mut self, is_compacted: impl FnOnce() -> bool) {
        if !self.gaps.is_empty() && !self.shows_compaction && !is_compacted() {
            self.losses.extend(&self.gaps);
        }
        // No checksum covers a base offset.
        self.markers.values_mut().for_each(|markers| markers.sort());
    }

    /// The offset after the last intact batch.
    #[must_use]
    pub fn end(&self) -> Option<Offset> {
        self.end
    }

    #[must_use]
    pub fn of(&self, header: &BatchHeader) -> TransactionOutcome {
        let (producer, base) = (header.producer_id, header.base_offset);
        if self.aborted.get(&producer).is_some_and(|runs| runs.contains(&(base..base.next()))) {
            return TransactionOutcome::Aborted;
        }
        let markers = self.markers.get(&producer).map_or(&[][..], Vec::as_slice);
        let marker = markers.get(markers.partition_point(|(offset, _)| *offset < base));
        let is_before = |losses: &BTreeSet<Offset>, end: Offset| {
            losses.range(base.next()..).next().is_some_and(|loss| *loss <= end)
        };
        match marker.copied() {
            Some((offset, _)) if is_before(&self.losses, offset) => TransactionOutcome::Unknown,
            Some((offset, true)) if is_before(&self.indexed_losses, offset) => TransactionOutcome::Unknown,
            Some((_, true)) => TransactionOutcome::Aborted,
            Some((_, false)) => TransactionOutcome::Committed,
            None if is_before(&self.losses, Offset(i64::MAX)) => TransactionOutcome::Unknown,
            None => TransactionOutcome::Open,
        }
    }

    /// Reads a segment's transaction index. Returns true if all its aborted transactions are then known. A segment
    /// without aborts has no such index, so the presence of the offset index distinguishes it from a copy without
    /// indexes.
    fn add_index(&mut self, disk: &dyn Disk, path: &Path, base: Offset) -> bool {
        match TransactionIndexFile::read(disk, &path.with_extension("txnindex"), base) {
            Ok(index) if index.is_damaged => false,
            Ok(index) => {
                for entry in &index.entries {
                    self.aborted
                        .entry(entry.producer_id)
                        .or_default()
                        .add(entry.first_offset..entry.last_offset);
                }
                true
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                matches!(disk.stat(&path.with_extension("index")), Ok(Some(_)))
            }
            Err(_) => false,
        }
    }

    fn add_markers(
        &mut self,
        file: Arc<dyn DiskFile>,
        base: Option<Offset>,
        has_indexes: bool,
    ) -> io::Result<()> {
        let mut walk = LogWalk::new(&*file, 0, u64::MAX)?;
        if let Some(base) = base {
            walk = walk.within(base, None);
        }
        let (mut scratch, mut is_first, mut follows_marker) = (Scratch::new(), true, false);
        while let Some(step) = walk.next()? {
            let raw = match step {
                Step::Entry { raw, is_intact: true } => raw,
                Step::Entry { raw, .. } if !may_be_marker(&raw) => continue,
                _ if has_indexes && !resembles_abort_marker(&step) => {
                    self.indexed_losses.extend(self.end);
                    continue;
                }
                _ => {
                    self.losses.extend(self.end);
                    continue;
                }
            };
            let Ok(batch) = raw.batch() else { continue };
            let header = &batch.header;
            let is_first = std::mem::take(&mut is_first);
            self.gaps.extend(self.end.filter(|end| is_first && *end < header.base_offset));
            // A marker with a corrupt base offset no longer separates two transactions.
            let is_at_marker =
                std::mem::replace(&mut follows_marker, header.is_control()) || header.is_control();
            if let Some(end) = self.end.filter(|end| is_at_marker && !is_first && header.base_offset < *end) {
                self.losses.extend([header.base_offset, end]);
            }
            self.shows_compaction |= Compaction::shows_in(header);
            self.end = Some(header.next_offset());
            if header.is_control()
                && let Some(is_abort) = read_marker(&batch, &mut scratch)
            {
                self.markers.entry(header.producer_id).or_default().push((header.base_offset, is_abort));
            }
        }
        Ok(())
    }
}

/// Any field of a corrupt batch may be wrong, so either its size or its control flag is enough.
fn may_be_marker(raw: &RawBatch<'_>) -> bool {
    raw.bytes.len() == MARKER_BYTES || raw.batch().ok().is_none_or(|batch| batch.header.is_control())
}

/// Such a corrupt batch counts as a loss even if the segment has indexes: its transaction index may be lost too.
fn resembles_abort_marker(step: &Step<'_>) -> bool {
    matches!(step, Step::Entry { raw, .. } if raw.batch().is_ok_and(|batch| batch.is_abort_marker()))
}
