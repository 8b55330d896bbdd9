//! The gap detector: decides whether offsets that no batch covers were lost, or removed by compaction. The offline
//! readers, recovery, fetches and the cleaner find gaps as they read, and all of them ask it.
//!
//! | The gap is | It is a loss if |
//! |---|---|
//! | Where a segment has left its time index behind | Always |
//! | Before the empty batch that recovery writes after a lost end | The log was not compacted that far |
//! | Inside a segment | The log was never compacted |
//! | Between segments | The log was never compacted, or not that far, or the gap is above the gap checkpoint |
//!
//! The cleaner's checkpoint says how far a log was compacted, but a follower, a backup and a mirror also have the gaps
//! of their source, and a copied partition directory has no checkpoint. So the batches count too: a gap in a segment,
//! a batch with fewer records than offsets, and a delete horizon are signs of compaction. An erased batch is none.

use std::collections::BTreeSet;
use std::ops::Range;

use klamm_record::{BatchHeader, BatchRef, DecompressionLimits, NO_TIMESTAMP, Scratch};
use klamm_types::Offset;

use crate::damage::DamageKind;
use crate::disk::ReadFile;
use crate::error::StorageError;
use crate::log_files::{CLEANED_SUFFIX, SWAP_SUFFIX, Suffix, parse_gap_checkpoint};
use crate::mirror_checkpoint::MIRROR_FILE;
use crate::scan::{LOOKUP_WINDOW, ScanError, Scanner};
use crate::situation::{CleanupPolicy, Situation};
use crate::source::{SegmentFile, SegmentSource, bases_in};

/// The state of a log directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The last broker shut down cleanly, so everything must be consistent.
    Clean,
    /// There is no clean shutdown file; the next startup recovers the logs.
    Unclean,
    /// A broker holds the lock, so files may change while they are read.
    Running,
    /// A copy of some partition directories, without a broker's own files. What a copy of a live directory contains is
    /// normal.
    Copy,
}

impl State {
    /// The name in the summary.
    pub fn name(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Unclean => "not marked clean",
            Self::Running => "in use",
            Self::Copy => "a copy",
        }
    }
}

/// What a log's directory and the cluster metadata tell about its compaction.
#[derive(Debug, Clone, Copy)]
pub struct CompactionState {
    pub situation: Situation,
    /// The log's entry in the cleaner's checkpoint. It remains if the policy changes.
    pub cleaner_point: Option<Offset>,
    pub directory: State,
}

impl CompactionState {
    /// Whether the log is or was compacted.
    pub fn is_compacted(&self) -> bool {
        self.situation.policy() == CleanupPolicy::Compact || self.cleaner_point.is_some()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapVerdict {
    /// Compaction or retention explains the gap, and any gap inside a segment below `until`.
    Explained { until: Offset },
    /// `kind` is `Missing` or `Possible`. `segment` is the file that should have had the first offset.
    Lost { kind: DamageKind, segment: Offset, cause: GapCause },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GapCause {
    /// The segment's time index has entries, but its log is gone.
    MissingSegment,
    /// The segment's time index has entries, but its log is empty.
    EmptySegment,
    /// Only the offsets show the loss.
    Unknown,
}

/// Judges gaps by the files that a log has when the detector is created.
#[derive(Debug)]
pub struct GapDetector<'a> {
    source: &'a dyn SegmentSource,
    state: CompactionState,
    logs: BTreeSet<Offset>,
    time_indexes: BTreeSet<Offset>,
    is_being_cleaned: bool,
    is_mirror: bool,
    gap_checkpoint: Option<Offset>,
    /// The end of the last segment in which enough signs of compaction were found.
    compacted_until: Offset,
}

const EXPLAINED: GapVerdict = GapVerdict::Explained { until: Offset::ZERO };
const ALL_EXPLAINED: GapVerdict = GapVerdict::Explained { until: Offset(i64::MAX) };

impl<'a> GapDetector<'a> {
    pub fn new(source: &'a dyn SegmentSource, state: CompactionState) -> Result<Self, StorageError> {
        let names = source.file_names()?;
        Ok(Self {
            source,
            state,
            logs: bases_in(&names, Suffix::Log),
            time_indexes: bases_in(&names, Suffix::TimeIndex),
            is_being_cleaned: is_being_cleaned(&names),
            is_mirror: names.iter().any(|name| name == MIRROR_FILE),
            gap_checkpoint: names.iter().filter_map(|name| parse_gap_checkpoint(name)).max(),
            compacted_until: Offset::ZERO,
        })
    }

    /// Judges a gap between two batches, or between a batch and the base offset of a segment.
    pub fn judge(&mut self, gap: &Range<Offset>) -> Result<GapVerdict, StorageError> {
        // Retention has overtaken the reader.
        let Some(&segment) = self.logs.range(..=gap.start).next_back() else { return Ok(EXPLAINED) };
        if self.is_above_gap_checkpoint(gap) {
            let lost = GapVerdict::Lost { kind: DamageKind::Missing, segment, cause: GapCause::Unknown };
            return Ok(self.lost_segment(segment, gap)?.unwrap_or(lost));
        }
        let is_never_cleaned =
            self.state.situation.policy() == CleanupPolicy::Delete && !self.state.is_compacted();
        if self.is_being_cleaned && !(is_never_cleaned && self.state.directory == State::Clean) {
            return Ok(self.lost_segment(segment, gap)?.unwrap_or(ALL_EXPLAINED));
        }
        let is_inside = self.logs.range(gap.start.next()..).next().is_none_or(|next| *next > gap.end);
        let lost = |kind| GapVerdict::Lost { kind, segment, cause: GapCause::Unknown };
        if is_inside && self.state.is_compacted() {
            return Ok(ALL_EXPLAINED);
        }
        if !is_inside && let Some(verdict) = self.lost_segment(segment, gap)? {
            return Ok(verdict);
        }
        if self.state.is_compacted() && !self.is_beyond_cleaner_point(gap) {
            return Ok(EXPLAINED);
        }
        if self.state.is_compacted() && !self.is_copy() && self.starts_with_filler(gap.end)? {
            return Ok(lost(DamageKind::Missing));
        }
        let Some(required) = self.signs_required(is_inside) else { return Ok(lost(DamageKind::Missing)) };
        if gap.start < self.compacted_until {
            return Ok(GapVerdict::Explained { until: self.compacted_until });
        }
        let (signs, until) = self.count_signs(segment, required)?;
        if signs >= required {
            self.compacted_until = until;
            return Ok(GapVerdict::Explained { until });
        }
        // The cleaner's checkpoint is written after its segments.
        let may_be_outdated =
            self.state.is_compacted() && matches!(self.state.directory, State::Unclean | State::Running);
        // A stray has lost its topic and its cleaner point, which may have explained the gap.
        let situation = self.state.situation;
        let is_undecided =
            situation.is_stray() || (situation.policy() == CleanupPolicy::Unknown && signs > 0);
        Ok(lost(if may_be_outdated || is_undecided { DamageKind::Possible } else { DamageKind::Missing }))
    }

    /// Whether a replica's gap checkpoint rules this gap out. A running cleaner may raise the checkpoint at any time.
    fn is_above_gap_checkpoint(&self, gap: &Range<Offset>) -> bool {
        let Some(checkpoint) = self.gap_checkpoint else { return false };
        if matches!(self.state.directory, State::Running | State::Copy) || self.is_copy() {
            return false;
        }
        let explained_to = checkpoint.max(self.state.cleaner_point.unwrap_or_default()).max(gap.start);
        let Some(&base) = self.logs.range(explained_to.next()..).next() else { return false };
        // A segment begins further on if its index could not store the distance.
        base <= gap.end && base - gap.start <= i64::from(i32::MAX)
    }

    /// A segment in the gap whose time index shows that it had records.
    fn lost_segment(&self, before: Offset, gap: &Range<Offset>) -> Result<Option<GapVerdict>, StorageError> {
        let candidates = self.time_indexes.range(before..gap.end);
        for &segment in candidates.filter(|base| **base == before || gap.contains(base)) {
            let cause = match self.source.open(segment, Suffix::Log)? {
                None => GapCause::MissingSegment,
                Some(file) if file.len().is_ok_and(|length| length == 0) => GapCause::EmptySegment,
                Some(_) => continue,
            };
            if !has_time_entries(self.source, segment) {
                continue;
            }
            // The cleaner removes a segment's files one by one. If it was killed, the listing hides those that it has left.
            let names = self.source.file_names()?;
            let may_change = self.state.directory == State::Running && is_being_cleaned(&names);
            if !may_change && bases_in(&names, Suffix::TimeIndex).contains(&segment) {
                return Ok(Some(GapVerdict::Lost { kind: DamageKind::Missing, segment, cause }));
            }
        }
        Ok(None)
    }

    /// The cleaner point limits the gaps only of a single node: a follower replicates its leader's.
    fn is_beyond_cleaner_point(&self, gap: &Range<Offset>) -> bool {
        let CompactionState { situation, cleaner_point, directory } = self.state;
        situation.has_only_own_gaps()
            && directory != State::Copy
            && cleaner_point.is_none_or(|point| point < gap.end)
    }

    /// A backup sets the cleaner point of a compacted log to 0.
    fn is_copy(&self) -> bool {
        self.is_mirror || self.state.cleaner_point == Some(Offset::ZERO)
    }

    /// Whether the segment at `base` starts with the empty batch that recovery writes after the lost end of a log.
    fn starts_with_filler(&self, base: Offset) -> Result<bool, StorageError> {
        let Some(file) = self.source.open(base, Suffix::Log)? else { return Ok(false) };
        let mut scanner = Scanner::reading(&*file, 0, file.len().unwrap_or(0), LOOKUP_WINDOW);
        Ok(matches!(scanner.next(), Ok(Some(batch)) if batch.header.as_ref().is_some_and(is_filler)))
    }

    /// How many signs of compaction explain a gap that the cleaner's checkpoint does not; `None` if no number does. One
    /// odd batch is not enough to overrule what the directory says.
    fn signs_required(&self, is_inside: bool) -> Option<usize> {
        let CompactionState { situation, directory, .. } = self.state;
        let is_checkpoint_complete =
            situation.has_only_own_gaps() && directory == State::Clean && !self.is_copy();
        match situation.policy() {
            _ if self.state.is_compacted() => Some(if is_checkpoint_complete { 2 } else { 1 }),
            CleanupPolicy::Delete if is_checkpoint_complete => None,
            // A gap inside a segment is a sign itself.
            CleanupPolicy::Unknown if !is_inside => Some(1),
            _ => Some(2),
        }
    }

    /// Counts the signs of compaction from the segment `first` on, up to `enough`. Also returns the end of the segment
    /// in which it stopped.
    fn count_signs(&self, first: Offset, enough: usize) -> Result<(usize, Offset), StorageError> {
        let segments = self.source.segments()?;
        let mut signs = 0;
        for (slot, segment) in segments.iter().enumerate().filter(|(_, segment)| segment.base >= first) {
            let next = segments.get(slot + 1).map(|next| next.base);
            // A loss leaves empty segments too, so they count only in a log that is known to be compacted.
            signs += usize::from(segment.bytes == 0 && next.is_some() && self.state.is_compacted());
            signs += match self.source.open(segment.base, Suffix::Log)? {
                Some(file) => signs_in(&*file, segment, enough),
                // The cleaner has just merged it into another.
                None => enough,
            };
            if signs >= enough {
                return Ok((signs, next.unwrap_or(Offset(i64::MAX))));
            }
        }
        Ok((signs, first))
    }
}

/// Counts the signs of compaction in the intact start of a segment, up to `enough`.
fn signs_in(file: &dyn ReadFile, segment: &SegmentFile, enough: usize) -> usize {
    let mut scanner = Scanner::reading(file, 0, segment.bytes, LOOKUP_WINDOW);
    let mut signs = 0;
    let mut next = segment.base;
    let mut is_first = true;
    while signs < enough {
        let Ok(Some(batch)) = scanner.next() else { break };
        let expected = std::mem::replace(&mut next, batch.last_offset.next());
        let Some(header) = batch.header else { continue };
        if is_first && !header.is_control() && header.record_count > 0 {
            is_first = false;
            // The cleaner drops records without a key.
            if scanner.bytes(&batch).is_ok_and(|bytes| starts_without_key(&BatchRef { header, bytes })) {
                return 0;
            }
        }
        let follows_gap = batch.base_offset > expected;
        // A gap that the next batch does not confirm is a corrupt base offset.
        if follows_gap
            && scanner.next_base_offset().is_ok_and(|after| after.is_some_and(|after| after < next))
        {
            break;
        }
        let shows =
            shows_compaction(&header) && !matches!(scanner.check_crc(&batch), Err(ScanError::Broken { .. }));
        signs += usize::from(follows_gap) + usize::from(shows);
    }
    signs
}

fn starts_without_key(batch: &BatchRef<'_>) -> bool {
    let mut scratch = Scratch::new();
    let Ok(mut records) = batch.records(&DecompressionLimits::default(), &mut scratch) else { return false };
    matches!(records.next(), Some(Ok(record)) if record.key.is_none())
}

/// Whether a cleaner has removed records of this batch, or between `previous_end` and it.
pub fn lacks_records(header: &BatchHeader, previous_end: Offset) -> bool {
    header.base_offset > previous_end || !(header.is_full() || header.is_erased() || is_filler(header))
}

/// Whether a cleaner wrote this batch.
pub fn shows_compaction(header: &BatchHeader) -> bool {
    lacks_records(header, header.base_offset) || header.delete_horizon_ms().is_some()
}

/// Whether this is an empty batch from a repair or from recovery. Unlike the cleaner's, those have no timestamp.
pub fn is_filler(header: &BatchHeader) -> bool {
    !header.has_or_had_records() && header.max_timestamp_ms == NO_TIMESTAMP
}

/// Whether a segment's time index shows that it had records. Preallocated space is zeros.
pub fn has_time_entries(source: &dyn SegmentSource, base: Offset) -> bool {
    let mut timestamp = [0; 8];
    let Ok(Some(file)) = source.open(base, Suffix::TimeIndex) else { return false };
    file.read_at(&mut timestamp, 0).is_ok() && i64::from_be_bytes(timestamp) > 0
}

/// Whether a cleaner is at work among these files, or was interrupted.
pub fn is_being_cleaned(names: &[String]) -> bool {
    names.iter().any(|name| name.ends_with(CLEANED_SUFFIX) || name.ends_with(SWAP_SUFFIX))
}

/// The offsets that are missing before the first segment. Retention and DeleteRecords advance the first leader epoch
/// and the checkpoint with the log start offset, so if both are lower, something else has removed segments.
pub fn missing_at_start(
    first_base: Offset,
    first_epoch_start: Option<Offset>,
    checkpointed_start: Option<Offset>,
) -> Option<Range<Offset>> {
    first_epoch_start.max(checkpointed_start).map(|start| start..first_base).filter(|lost| !lost.is_empty())
}
