//! Determines the outcomes of a log's transactions by scanning ahead of the dump.
//!
//! It relies on the markers in the log, because copied segments often lack their transaction indexes. If damage may
//! have destroyed a marker, the producer's next marker may belong to a later transaction and proves nothing.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::PathBuf;

use klamm_record::{BatchHeader, Scratch};
use klamm_storage::disk::Disk;
use klamm_storage::inspect::{Content, LogWalk, RawBatch, Step, TransactionIndexFile};
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::verify::{Compaction, read_marker};
use klamm_types::{Offset, ProducerId};

use crate::dump_segment::lines::Target;
use crate::dump_segment::runs::Runs;
use crate::dump_segment::targets::first_intact;

/// The size of a marker batch: the header, and one record with a 4-byte key and a 6-byte value.
const MARKER_BYTES: usize = 78;

/// What became of a transactional batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed,
    Aborted,
    /// No marker follows.
    Open,
    /// Its marker may have been lost.
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// The logs that were read.
    paths: BTreeSet<PathBuf>,
    /// Marker offsets in log order; true for an abort.
    markers: HashMap<ProducerId, Vec<(Offset, bool)>>,
    /// Aborted ranges from the transaction indexes.
    aborted: HashMap<ProducerId, Runs>,
    /// The offsets at which data that may have contained a marker was lost.
    losses: BTreeSet<Offset>,
    /// Gaps between segments. They are losses unless the log is compacted.
    gaps: Vec<Offset>,
    shows_compaction: bool,
    /// The offset after the last intact batch.
    end: Option<Offset>,
}

impl Outcomes {
    /// Scans `log`, the `later` segments in its directory, and those `following` files that continue it. `is_compacted`
    /// is called only if there is a gap between two of them.
    pub(super) fn read(
        disk: &dyn Disk,
        log: &Target,
        later: impl Iterator<Item = Offset>,
        following: &[Target],
        is_compacted: impl FnOnce() -> bool,
    ) -> Self {
        let mut outcomes = Self::default();
        outcomes.add(disk, log);
        for base in later {
            let path = log.path.with_file_name(file_name(base, Suffix::Log));
            outcomes.add(disk, &Target::new(path, Content::Log(base), None));
        }
        for next in following.iter().filter(|next| next.content.holds_batches()) {
            if outcomes.paths.contains(&next.path) {
                continue;
            }
            if !outcomes.is_continued_by(disk, log, next) {
                break;
            }
            outcomes.add(disk, next);
        }
        if !outcomes.gaps.is_empty() && !outcomes.shows_compaction && !is_compacted() {
            outcomes.losses.extend(&outcomes.gaps);
        }
        outcomes
    }

    /// Whether `log` was scanned.
    pub(super) fn covers(&self, log: &Target) -> bool {
        self.paths.contains(&log.path)
    }

    pub(super) fn of(&self, header: &BatchHeader) -> Outcome {
        let (producer, base) = (header.producer_id, header.base_offset);
        if self.aborted.get(&producer).is_some_and(|runs| runs.contains(&(base..base.next()))) {
            return Outcome::Aborted;
        }
        let markers = self.markers.get(&producer).map_or(&[][..], Vec::as_slice);
        let marker = markers.get(markers.partition_point(|(offset, _)| *offset < base));
        match (marker, self.losses.range(base.next()..).next()) {
            (Some((offset, _)), Some(loss)) if loss <= offset => Outcome::Unknown,
            (Some((_, true)), _) => Outcome::Aborted,
            (Some((_, false)), _) => Outcome::Committed,
            (None, Some(_)) => Outcome::Unknown,
            (None, None) => Outcome::Open,
        }
    }

    /// Renamed files may belong to different partitions, whose markers are unrelated.
    fn is_continued_by(&self, disk: &dyn Disk, log: &Target, next: &Target) -> bool {
        let has_base = |target: &Target| {
            target.path.file_name().and_then(|name| Content::of_renamed(name.to_str()?)).is_some()
        };
        let first = next.open(disk).and_then(|file| first_intact(&file, u64::MAX)).ok().flatten();
        let are_siblings = log.folder() == next.folder() && has_base(log) && has_base(next);
        first == self.end || (are_siblings && (first > self.end || first.is_none()))
    }

    fn add(&mut self, disk: &dyn Disk, log: &Target) {
        self.paths.insert(log.path.clone());
        let has_indexes = log.segment().is_some_and(|base| self.add_index(disk, log, base));
        // An unreadable file is reported when it is dumped.
        if self.add_markers(disk, log, has_indexes).is_err() {
            self.losses.extend(self.end);
        }
    }

    /// Reads a segment's transaction index. Returns true if all its aborted transactions are then known. A segment
    /// without aborts has no such index, so the presence of the offset index distinguishes it from a copy without
    /// indexes.
    fn add_index(&mut self, disk: &dyn Disk, log: &Target, base: Offset) -> bool {
        match TransactionIndexFile::read(disk, &log.path.with_extension("txnindex"), base) {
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
                matches!(disk.stat(&log.path.with_extension("index")), Ok(Some(_)))
            }
            Err(_) => false,
        }
    }

    fn add_markers(&mut self, disk: &dyn Disk, log: &Target, has_indexes: bool) -> io::Result<()> {
        let mut walk = LogWalk::new(log.open(disk)?, 0, u64::MAX)?;
        if let Some(base) = log.segment() {
            walk = walk.within(base, None);
        }
        let (mut scratch, mut is_first) = (Scratch::new(), true);
        while let Some(step) = walk.next()? {
            let raw = match step {
                Step::Entry { raw, is_intact: true } => raw,
                Step::Entry { raw, .. } if !may_be_marker(&raw) => continue,
                _ => {
                    self.losses.extend(self.end.filter(|_| !has_indexes));
                    continue;
                }
            };
            let Ok(batch) = raw.batch() else { continue };
            let header = &batch.header;
            let is_first = std::mem::take(&mut is_first);
            self.gaps.extend(self.end.filter(|end| is_first && *end < header.base_offset));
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
