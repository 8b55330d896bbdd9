//! Loads and recovers a log at startup (Kafka's `LogLoader`).
//!
//! 1. `.deleted`, `.cleaned` and `.tmp` files are removed. Complete `.swap` segments replace those that they cover.
//! 2. The remaining `.log` files are the segments. A `.log` without an index is checked against its name, because it
//!    may have been copied or renamed. An index without a `.log` is removed, unless it is that of a lost segment.
//! 3. After a clean shutdown, the last segment is read from its last index entry on. It must end with a complete batch
//!    at the recovery point; otherwise it is recovered as after a crash.
//! 4. After an unclean shutdown, every batch after the recovery snapshot is validated; without a usable one, every batch from the
//!    last flushed record's segment on. The log is truncated at the first batch that is invalid or has a lower leader epoch than an earlier one, and later segments are dropped.
//!    So are segments that do not start where the previous one ends, unless the cleaner may have left the gap. The
//!    batches after the recovery point are written again: after a failed sync, the page cache has them but no later
//!    sync would write them.
//! 5. The leader epoch cache and the producer state are rebuilt to match.
//!
//! What happens at damage depends on the log's [`Situation`]. In an unreplicated log, damage below the recovery point, which no
//! crash explains, is logged and left in place if batches follow it. The same applies to changed bytes in a sealed segment above
//! the recovery point, unless a power failure could have caused them. At other damage the log is cut, and the rest is saved in
//! `.kept` files, with its intact batches. An unreplicated log that then ends below the offset that it
//! [had reached](crate::log_end) continues there, so that no offset is reused. A replica is truncated at any damage and fetches
//! the rest again, but saves the intact batches, which the other replicas may have lost.

mod files;
mod losses;
mod preview;
mod replay;
mod resume;
mod transactions;

use std::cell::OnceCell;
use std::ops::Range;

pub(crate) use files::remove_indexes;
use files::{Files, list_files};
use klamm_config::Tiering;
use klamm_types::{LeaderEpoch, Offset, Uuid};
pub(crate) use losses::{KnownLosses, LostStart, is_loss};
use replay::find_first_epochs;
pub(crate) use replay::{close_stale_transactions, replay_producers, visit_batches};
use resume::FoundSnapshot;
use transactions::StateReplay;

pub use self::preview::{RecoveryPreview, preview_recovery};
use super::checkpoint::{PARTITION_METADATA_FILE, parse_partition_metadata};
use super::deletions::DeletionQueue;
use super::disk::read_small;
use super::error::StorageError;
use super::gaps::State;
use super::kept::rename_to_kept;
use super::leader_epochs::LeaderEpochs;
use super::log_end::Checkpointed;
use super::log_files::{LogLocation, Suffix};
use super::mirror_checkpoint::MirrorCheckpoint;
use super::options::LogOptions;
use super::outcomes::TransactionOutcomes;
use super::producer_state::ProducerStateManager;
use super::recovery_snapshot::RecoverySnapshot;
use super::scan::LOOKUP_WINDOW;
use super::segment::{RecoveryRules, Segment};
use super::situation::Situation;
use super::time_ranges::discard_stale;
use super::transaction_index::AbortedTransaction;

/// The checkpointed state of a log that is being opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OpenHints {
    /// The directory has a clean shutdown file.
    pub clean: bool,
    /// From `recovery-point-offset-checkpoint`, else 0.
    pub recovery_point: Offset,
    /// From `log-start-offset-checkpoint`.
    pub log_start_offset: Option<Offset>,
    /// From `replication-offset-checkpoint`.
    pub high_watermark: Option<Offset>,
    /// From `cleaner-offset-checkpoint`.
    pub cleaner_point: Option<Offset>,
    /// From `partition.metadata`, if the caller has already read it.
    pub topic_id: Option<Uuid>,
    /// Recovery may begin at the log's recovery snapshot. Otherwise that is removed.
    pub trusts_recovery_snapshot: bool,
}

/// What recovery did.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Recovered {
    /// Segments whose batches were validated.
    pub segments_checked: usize,
    pub bytes_checked: u64,
    /// The checks began at the recovery snapshot.
    pub is_from_snapshot: bool,
    /// Bytes truncated after the last valid batch.
    pub bytes_truncated: u64,
    /// Segments dropped because they followed the truncation point.
    pub segments_dropped: usize,
    /// The folder had no segment, and got an empty one.
    pub had_no_segment: bool,
    /// Why the log was truncated.
    pub error: Option<String>,
}

pub(super) struct LoadedLog {
    pub(super) topic_id: Option<Uuid>,
    pub(super) segments: Vec<Segment>,
    pub(super) log_start_offset: Offset,
    pub(super) log_end_offset: Offset,
    /// The log end offset before recovery has filled any lost offsets.
    pub(super) cut_offset: Offset,
    pub(super) flushed_offset: Offset,
    pub(super) producers: ProducerStateManager,
    pub(super) epochs: LeaderEpochs,
    pub(super) unsynced_snapshots: Vec<Offset>,
    /// Segments whose indexes were rebuilt.
    pub(super) unsynced_indexes: Vec<Offset>,
    /// The base offset and the position of the recovery snapshot.
    pub(super) recovery_snapshot: Option<(Offset, u64)>,
    pub(super) recovered: Recovered,
    pub(super) mirror: Option<MirrorCheckpoint>,
    pub(super) losses: KnownLosses,
    pub(super) gap_checkpoint: Option<Offset>,
    /// The end of the last gap between segments that recovery has accepted, or 0.
    pub(super) last_gap_end: Offset,
    /// The entries that the last recovered segment's transaction index had beyond its last batch.
    lost_aborts: Vec<AbortedTransaction>,
    /// The offset after the batch at which the last recovered segment was truncated, if known.
    torn_end: Option<Offset>,
}

impl LoadedLog {
    /// A log of which no batch has been read yet, and which so far ends where it starts.
    fn unread(
        location: &LogLocation,
        files: &Files,
        segments: Vec<Segment>,
        epochs: LeaderEpochs,
        log_start_offset: Offset,
    ) -> Result<Self, StorageError> {
        Ok(Self {
            topic_id: None,
            segments,
            log_start_offset,
            log_end_offset: log_start_offset,
            cut_offset: log_start_offset,
            flushed_offset: log_start_offset,
            producers: ProducerStateManager::new(files.snapshots.clone()),
            epochs,
            unsynced_snapshots: Vec::new(),
            unsynced_indexes: Vec::new(),
            recovery_snapshot: None,
            recovered: Recovered::default(),
            mirror: files.has_mirror.then(|| MirrorCheckpoint::load(location)).transpose()?,
            losses: KnownLosses::default(),
            gap_checkpoint: files.gap_checkpoint,
            last_gap_end: Offset::ZERO,
            lost_aborts: Vec::new(),
            torn_end: None,
        })
    }

    /// Whether a segment was sealed but not synced before the last shutdown.
    pub(super) fn has_unsynced_sealed_segment(&self) -> bool {
        self.segments.iter().rev().skip(1).any(|it| self.unsynced_indexes.contains(&it.base))
    }

    /// Whether loading may have created a file that must be durable. An empty segment may be one.
    pub(super) fn may_have_new_files(&self) -> bool {
        self.recovered != Recovered::default()
            || !self.unsynced_snapshots.is_empty()
            || self.segments.last().is_none_or(|active| active.size == 0)
    }
}

pub(super) fn load(
    location: &LogLocation,
    deletions: &DeletionQueue,
    options: &LogOptions,
    hints: &OpenHints,
    unsynced_from: Offset,
    now_ms: i64,
) -> Result<LoadedLog, StorageError> {
    let (files, mut segments) = list_files(location)?;
    if !hints.clean && location.disk.has_recorded_failure() {
        files::rewrite_first_files(location)?;
    }
    let topic_id = match hints.topic_id {
        None if files.has_metadata => read_topic_id(location)?,
        known => known,
    };
    let (epochs, is_readable) =
        if files.has_epochs { LeaderEpochs::load(location)? } else { (LeaderEpochs::default(), true) };
    let log_start_offset = start_of(&segments, &epochs, options, hints);
    let had_no_segment = segments.is_empty();
    if had_no_segment {
        segments.push(Segment::create(location, log_start_offset, 0, None, now_ms)?);
    }
    // After a clean shutdown, every log with a batch has a leader epoch.
    let are_lost = epochs.entries().is_empty() && hints.clean && hints.recovery_point > log_start_offset;
    let epochs_are_whole = is_readable && !are_lost;
    let mut loaded = LoadedLog::unread(location, &files, segments, epochs.clone(), log_start_offset)?;
    loaded.topic_id = topic_id;
    loaded.recovered.had_no_segment = had_no_segment;
    loaded.producers.set_forget_offset(loaded.mirror.map_or(Offset::UNKNOWN, |it| it.producers_from));
    // Leader epochs and aborted transactions can be rebuilt from the batches.
    let without_aborts = files::first_without_aborts(location, &files, &loaded.segments)?;
    let rebuild_from = if epochs_are_whole { without_aborts } else { Some(Offset::ZERO) };
    let snapshot = FoundSnapshot::read(location, &files, &loaded, hints, rebuild_from.is_some());
    let synced_to = snapshot.usable.as_ref().map_or(Offset::ZERO, |it| it.next_offset);
    let hints = &OpenHints { recovery_point: hints.recovery_point.max(synced_to), ..*hints };
    let unsynced_from = unsynced_from.max(synced_to);
    let outcomes = OnceCell::new();
    let situation = options.situation(&location.dir);
    let reached = reached_offset(location, situation, hints);
    let loader = LogLoader {
        location,
        deletions,
        options,
        situation,
        hints,
        reached,
        unsynced_from,
        has_synced_markers: files.has_synced_markers,
        snapshot,
        now_ms,
        outcomes,
    };
    loader.load_segments(&mut loaded, &files, rebuild_from)?;
    loader.snapshot.report_lost_end(location, loaded.log_end_offset);
    losses::sort_out_orphans(&loader, &mut loaded, &files)?;
    files::rebuild_missing_indexes(location, &files, &loaded.segments);
    update_epochs(location, &mut loaded, epochs_are_whole.then_some(&epochs))?;
    if let Some(active) = loaded.segments.last_mut() {
        active.set_jitter_ms(options.random_jitter_ms());
    }
    Ok(loaded)
}

/// Removes the epochs before the log's start, and writes the checkpoint unless it is `stored` like that.
fn update_epochs(
    location: &LogLocation,
    loaded: &mut LoadedLog,
    stored: Option<&LeaderEpochs>,
) -> Result<(), StorageError> {
    let lost_start = loaded.losses.start.as_ref().map(|lost| lost.offset);
    loaded.epochs.truncate_from_start(lost_start.unwrap_or(loaded.log_start_offset));
    if stored != Some(&loaded.epochs) {
        loaded.epochs.store(location)?;
    }
    Ok(())
}

fn reached_offset(location: &LogLocation, situation: Situation, hints: &OpenHints) -> Offset {
    let checkpointed = Checkpointed {
        directory: if hints.clean { State::Clean } else { State::Unclean },
        recovery_point: Some(hints.recovery_point).filter(|point| *point > Offset::ZERO),
        high_watermark: hints.high_watermark,
    };
    checkpointed.reached_offset(situation, &location.disk, &location.dir)
}

/// If the start of a tiered log is in doubt, it is too low: a higher one would delete records in the tier (KAFKA-15351), whose
/// manifest corrects it. The leader epochs prove nothing, because recovery and Apache Kafka rebuild them from the local segments.
fn start_of(segments: &[Segment], epochs: &LeaderEpochs, options: &LogOptions, hints: &OpenHints) -> Offset {
    let checkpointed = hints.log_start_offset.unwrap_or_default();
    if options.tiering == Tiering::On {
        return checkpointed;
    }
    // Without segments, an earlier start would make deleted records count as lost, and a repair would bring them back.
    let by_epochs =
        epochs.entries().first().map(|(_, start)| *start).filter(|start| *start < hints.recovery_point);
    segments.first().map(|first| first.base).or(by_epochs).unwrap_or_default().max(checkpointed)
}

struct LogLoader<'a> {
    location: &'a LogLocation,
    deletions: &'a DeletionQueue,
    options: &'a LogOptions,
    situation: Situation,
    hints: &'a OpenHints,
    /// The log has lost records if it ends before this offset.
    reached: Offset,
    /// The batches from this offset on may be only in the page cache.
    unsynced_from: Offset,
    /// The process that crashed has ended a transaction only once its markers were synced.
    has_synced_markers: bool,
    snapshot: FoundSnapshot,
    now_ms: i64,
    /// Read when a transaction is open at a loss.
    outcomes: OnceCell<TransactionOutcomes>,
}

impl LogLoader<'_> {
    fn load_segments(
        &self,
        loaded: &mut LoadedLog,
        files: &Files,
        rebuild_from: Option<Offset>,
    ) -> Result<(), StorageError> {
        loaded.losses.start = losses::lost_start(self, loaded, files);
        losses::log_missing_segments(self, loaded, files);
        let Some(end) =
            self.end_after_clean_stop(&loaded.segments, files)?.filter(|_| rebuild_from.is_none())
        else {
            return self.recover_log(loaded, files, rebuild_from);
        };
        loaded.recovery_snapshot = self.snapshot.keep_below(self.location, end)?;
        self.load_clean(loaded, end)?;
        losses::log_missing_end(self, loaded, files, false);
        Ok(())
    }

    /// The log end offset after a clean shutdown; `None` after an unclean one, or if the last segment has changed
    /// since.
    fn end_after_clean_stop(
        &self,
        segments: &[Segment],
        files: &Files,
    ) -> Result<Option<Offset>, StorageError> {
        let Some(active) = segments.last().filter(|_| self.hints.clean) else { return Ok(None) };
        let point = self.hints.recovery_point;
        if active.size == 0 {
            return Ok(Some(active.base).filter(|end| *end >= self.reached));
        }
        let Some(last) = active.last_batch(self.location)? else { return Ok(None) };
        let end = last.last_offset.next();
        if end < self.reached || (end > point && files.snapshots.contains(&point)) {
            return Ok(None);
        }
        // Startup opens every log, so a large batch is read only if its file was modified after the shutdown.
        let snapshot = self.location.file(end, Suffix::Snapshot);
        let is_checked = last.size <= LOOKUP_WINDOW as u64 || {
            let stopped = self.location.disk.stat(&snapshot).map_err(StorageError::io("stat", &snapshot))?;
            stopped.is_none_or(|stopped| stopped.modified_ms < active.modified_ms())
        };
        Ok((!is_checked || active.is_intact(self.location, &last)?).then_some(end))
    }

    /// Everything below this offset was durable, so no crash explains damage there.
    fn synced_to(&self) -> Offset {
        if self.hints.clean { Offset(i64::MAX) } else { self.hints.recovery_point }
    }

    /// Whether the log continues after a gap that no checkpoint explains.
    fn keeps_unexplained_gaps(&self, loaded: &LoadedLog) -> bool {
        // A future log copies the rest again from the current one.
        if !self.options.compact || self.situation.is_future() {
            return false;
        }
        // The only replica cannot fetch the rest again. Without a gap checkpoint, another program may have left the gap.
        !self.situation.is_replicated() || loaded.gap_checkpoint.is_none()
    }

    /// After a clean shutdown, trusts the segments and loads the producer state from its snapshot.
    fn load_clean(&self, loaded: &mut LoadedLog, end: Offset) -> Result<(), StorageError> {
        self.load_producers(loaded, loaded.log_start_offset, end)?;
        loaded.log_end_offset = end;
        loaded.cut_offset = end;
        loaded.flushed_offset = end;
        loaded.producers.end_loading();
        self.prune_snapshots(loaded)?;
        loaded.epochs.truncate_from_end(end.next());
        find_first_epochs(self.location, loaded)?;
        self.reset_if_end_below_start(loaded)
    }

    /// After an unclean shutdown, validates the segments from the recovery point, or from `rebuild_from` if lower, and
    /// truncates the log at the first invalid batch.
    fn recover_log(
        &self,
        loaded: &mut LoadedLog,
        files: &Files,
        rebuild_from: Option<Offset>,
    ) -> Result<(), StorageError> {
        losses::remove_misnamed_segments(self, loaded)?;
        let from = self.recheck_from(loaded).min(rebuild_from.unwrap_or(Offset(i64::MAX)));
        let first = loaded.segments.partition_point(|segment| segment.base <= from).saturating_sub(1);
        let base = loaded.segments[first].base;
        let mut snapshot = self.snapshot.usable.as_ref().filter(|it| it.base == base);
        let trusted_to = snapshot.map_or(base, |it| it.next_offset);
        loaded.recovery_snapshot = self.snapshot.keep_below(self.location, trusted_to)?;
        // The later snapshots show which transactions continue after a loss, so they are removed last.
        let later: Vec<Offset> = files.snapshots.range(base.next()..).copied().collect();
        later.iter().for_each(|offset| _ = loaded.producers.release_snapshot(*offset));
        self.load_producers(loaded, loaded.log_start_offset.min(base), base)?;
        close_stale_transactions(
            self.location,
            &loaded.segments,
            loaded.log_start_offset,
            &mut loaded.producers,
        )?;
        let last = loaded.segments.len() - 1;
        let mut newest = LeaderEpoch::UNKNOWN;
        for slot in first..=last {
            let discontinuity = if slot > first { self.discontinuity(loaded, slot) } else { None };
            let (error, kept) = match discontinuity {
                Some(error) => (Some(error), slot),
                None => {
                    if slot > first {
                        self.skip_gap(loaded, slot - 1, loaded.segments[slot].base)?;
                    }
                    (self.recover_segment(loaded, slot, snapshot.take(), &mut newest)?, slot + 1)
                }
            };
            if let Some(error) = error {
                let dir = self.location.dir.display();
                let end = loaded.log_end_offset;
                tracing::warn!(directory = %dir, %end, error, "the log was truncated after its last valid batch");
                loaded.recovered.error = Some(error);
                loaded.recovered.segments_dropped = last + 1 - kept;
                transactions::examine(self, &loaded.producers)?;
                self.save_segments(&loaded.segments[kept..])?;
                self.drop_segments(loaded, kept)?;
                self.reopen_last(loaded);
                break;
            }
            if slot < last {
                loaded.segments[slot].seal(self.location)?;
            }
        }
        if let Some(active) = loaded.segments.last().filter(|it| files.time_ranges.contains(&it.base)) {
            discard_stale(self.location, active);
        }
        loaded.cut_offset = loaded.log_end_offset;
        losses::complete_end(self, loaded, files)?;
        for offset in later.into_iter().filter(|offset| !loaded.producers.snapshots().contains(offset)) {
            self.remove_snapshot(offset)?;
        }
        loaded.flushed_offset = self.hints.recovery_point.min(loaded.log_end_offset);
        loaded.producers.end_loading();
        self.prune_snapshots(loaded)?;
        // Retain an epoch that starts at the log end offset and has no records yet.
        loaded.epochs.truncate_from_end(loaded.log_end_offset.next());
        find_first_epochs(self.location, loaded)?;
        self.reset_if_end_below_start(loaded)
    }

    /// A partition's segment that ends at the recovery point may have been sealed after that was checkpointed. Its indexes are
    /// then unsynced.
    fn recheck_from(&self, loaded: &LoadedLog) -> Offset {
        let point = self.hints.recovery_point;
        if self.situation.is_partition() && !self.hints.clean && point > loaded.log_start_offset {
            point.previous()
        } else {
            point
        }
    }

    /// Continues at `next_base` after the recovered segment in `slot`. If offsets are missing in between, so may be
    /// markers, and the segment's transaction index keeps what it knew of them.
    fn skip_gap(&self, loaded: &mut LoadedLog, slot: usize, next_base: Offset) -> Result<(), StorageError> {
        let gap = loaded.log_end_offset..next_base;
        if !gap.is_empty() {
            loaded.last_gap_end = gap.end;
        }
        let is_at_end = slot + 1 == loaded.segments.len() && !gap.is_empty();
        let is_lost = is_at_end || self.is_loss(&gap);
        for aborted in loaded.lost_aborts.drain(..).filter(|aborted| gap.contains(&aborted.last_offset)) {
            // A cleaner removes a marker once its transaction has no records.
            let has_records = loaded.producers.open_transactions().any(|(_, id)| id == aborted.producer_id);
            if is_lost || has_records {
                loaded.segments[slot].append_aborted_transaction(self.location, aborted)?;
            }
        }
        if is_lost {
            transactions::close_interrupted(self, &mut loaded.producers, gap.start)?;
        }
        Ok(())
    }

    fn is_loss(&self, gap: &Range<Offset>) -> bool {
        is_loss(self.location, self.options, self.hints.cleaner_point, gap)
    }

    /// Why a segment cannot follow the previous one. Above the recovery point, a crash may have lost the end of the
    /// previous segment, or restored a deleted one.
    fn discontinuity(&self, loaded: &LoadedLog, slot: usize) -> Option<String> {
        let base = loaded.segments[slot].base;
        let end = loaded.log_end_offset;
        // An unreplicated log continues past a flushed segment that overlaps the previous one.
        let is_tolerated = base < self.synced_to() && !self.situation.is_replicated();
        if base < end && !is_tolerated {
            return Some(format!(
                "the segment at {base} begins before {end}, the end of the previous segment"
            ));
        }
        let cleaned_to = self.hints.cleaner_point.max(loaded.gap_checkpoint).unwrap_or_default();
        let known_to = self.synced_to().max(cleaned_to);
        // A segment starts at the previous log end offset, unless the distance exceeds what an index can store. Offsets
        // removed by DeleteRecords are expected to be missing, even if an earlier segment was restored.
        let due_from = end.max(known_to).max(loaded.log_start_offset);
        let is_hole = base > due_from && base - end <= i64::from(i32::MAX);
        (is_hole && !self.keeps_unexplained_gaps(loaded))
            .then(|| format!("the records from {end} to the segment at {base} are missing"))
    }

    /// Makes the last segment active again, since it may have been sealed before its successors were dropped.
    fn reopen_last(&self, loaded: &mut LoadedLog) {
        if let Some(active) = loaded.segments.last_mut() {
            active.unseal();
        }
    }

    fn recover_segment(
        &self,
        loaded: &mut LoadedLog,
        slot: usize,
        snapshot: Option<&RecoverySnapshot>,
        newest: &mut LeaderEpoch,
    ) -> Result<Option<String>, StorageError> {
        let LoadedLog {
            segments, producers, epochs, unsynced_snapshots, unsynced_indexes, recovered, ..
        } = loaded;
        let rules = RecoveryRules {
            synced_to: self.synced_to(),
            end: segments.get(slot + 1).map(|next| next.base),
            clean_end: self.hints.clean.then_some(self.hints.recovery_point),
            is_replicated: self.situation.is_replicated(),
            saves_intact_batches: self.situation.is_partition(),
            saves_cut_bytes: self.options.saves_cut_bytes,
            tolerates_gaps: self.situation.may_have_no_other_replica(),
            unsynced_from: self.unsynced_from,
        };
        let base = segments[slot].base;
        recovered.bytes_checked += segments[slot].size - snapshot.map_or(0, |it| it.lengths.log);
        producers.set_end_offset(base.max(producers.end_offset()));
        producers.repeat_eviction(self.location);
        unsynced_snapshots.extend(producers.take_snapshot(self.location)?);
        unsynced_indexes.push(base);
        if let Some(snapshot) = snapshot {
            recovered.is_from_snapshot = true;
            producers.resume(self.location, snapshot.next_offset, &snapshot.producers)?;
            if rules.end.is_some() {
                // The segment may have been compacted since.
                close_stale_transactions(self.location, segments, loaded.log_start_offset, producers)?;
            }
        }
        let mut replay = StateReplay { loader: self, rules, producers, epochs, newest };
        let found = segments[slot].recover(self.location, &rules, snapshot, &mut replay)?;
        recovered.segments_checked += 1;
        recovered.bytes_truncated += found.bytes_truncated;
        loaded.log_end_offset = found.next_offset;
        loaded.lost_aborts = found.lost_aborts;
        loaded.torn_end = found.torn_end;
        Ok(found.error)
    }

    fn load_producers(&self, loaded: &mut LoadedLog, start: Offset, end: Offset) -> Result<(), StorageError> {
        let expiration_ms = self.options.producer_id_expiration_ms;
        loaded.producers.reload(self.location, start, end, self.now_ms, expiration_ms)?;
        let from = loaded.producers.end_offset();
        if from >= end {
            return Ok(());
        }
        let slot = loaded.segments.partition_point(|segment| segment.base <= from).saturating_sub(1);
        replay_producers(self.location, &loaded.segments[slot..], start, end, &mut loaded.producers)
    }

    /// Retains the snapshots at segment boundaries and the latest one, and takes one at the log end offset.
    fn prune_snapshots(&self, loaded: &mut LoadedLog) -> Result<(), StorageError> {
        let LoadedLog { segments, producers, unsynced_snapshots, log_end_offset, .. } = loaded;
        let is_base = |offset: &Offset| segments.binary_search_by_key(offset, |one| one.base).is_ok();
        let newest = producers.snapshots().last().copied();
        let is_stray =
            |offset: &Offset| offset > log_end_offset || (!is_base(offset) && Some(*offset) != newest);
        let strays: Vec<Offset> = producers.snapshots().iter().copied().filter(is_stray).collect();
        for offset in strays {
            producers.release_snapshot(offset);
            self.remove_snapshot(offset)?;
        }
        unsynced_snapshots.extend(producers.take_snapshot(self.location)?);
        unsynced_snapshots.retain(|offset| producers.snapshots().contains(offset));
        Ok(())
    }

    fn remove_snapshot(&self, offset: Offset) -> Result<(), StorageError> {
        let path = self.location.file(offset, Suffix::Snapshot);
        self.location.disk.remove_file(&path).map_err(StorageError::io("remove", &path))
    }

    /// A crash may truncate the log below the start offset that DeleteRecords set. The log then restarts, empty, at
    /// that offset.
    fn reset_if_end_below_start(&self, loaded: &mut LoadedLog) -> Result<(), StorageError> {
        let start = loaded.log_start_offset;
        if loaded.log_end_offset >= start {
            return Ok(());
        }
        loaded.recovered.segments_dropped += loaded.segments.len();
        self.drop_segments(loaded, 0)?;
        loaded.segments.push(Segment::create(self.location, start, 0, None, self.now_ms)?);
        loaded.unsynced_snapshots.clear();
        loaded.log_end_offset = start;
        loaded.flushed_offset = start;
        loaded.producers.reset(self.location, start)
    }

    /// Saves segments as `.kept` files before they are dropped, except those of a quorum's metadata log.
    fn save_segments(&self, segments: &[Segment]) -> Result<(), StorageError> {
        if self.situation.is_replicated() && !self.situation.is_partition() {
            return Ok(());
        }
        for segment in segments.iter().filter(|segment| segment.size > 0) {
            self.save_segment(segment, "it comes after the end of the recovered log")?;
        }
        Ok(())
    }

    fn save_segment(&self, segment: &Segment, why: &str) -> Result<(), StorageError> {
        let path = self.location.file(segment.base, Suffix::Log);
        let kept = rename_to_kept(&*self.location.disk, &path).map_err(StorageError::io("rename", &path))?;
        let kept = kept.as_ref().unwrap_or(&path).display();
        tracing::error!(
            "{}: {why}. It is renamed to {kept}, where 'klamm dump-segment' reads its records from offset {} on",
            path.display(),
            segment.base
        );
        Ok(())
    }

    /// Removes the segments from `slot` on.
    fn drop_segments(&self, loaded: &mut LoadedLog, slot: usize) -> Result<(), StorageError> {
        let due_ms = self.now_ms.saturating_add(self.options.file_delete_delay_ms);
        for segment in loaded.segments.drain(slot..) {
            self.deletions.add_segment(self.location, segment.base, due_ms)?;
        }
        Ok(())
    }
}

fn read_topic_id(location: &LogLocation) -> Result<Option<Uuid>, StorageError> {
    let path = location.named(PARTITION_METADATA_FILE);
    let bytes = read_small(&*location.disk, &path).map_err(StorageError::io("read", &path))?;
    let bytes = bytes.unwrap_or_default();
    match parse_partition_metadata(&bytes) {
        Ok(topic_id) => Ok(Some(topic_id)),
        Err(error) => {
            // A power failure leaves it empty in a log that has never had a record.
            if !bytes.is_empty() {
                tracing::warn!(path = %path.display(), %error, "partition.metadata is malformed and ignored");
            }
            let removed = location.disk.remove_file(&path);
            removed.map_err(StorageError::io("remove", &path))?;
            Ok(None)
        }
    }
}
