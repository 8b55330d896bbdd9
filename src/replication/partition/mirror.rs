//! A partition that is a copy: applies its cuts and its promotion, and takes verbatim writes as the leader.
//!
//! The mirror state changes only together with the leader epoch. A replica therefore applies it before it fetches or
//! serves anything in that epoch, even if it was down when the state changed.

use klamm_metadata::{Mirror, PartitionRegistration};
use klamm_protocol::mirror::MirrorState;
use klamm_record::BatchHeader;
use klamm_storage::{CopyMode, Log, MirrorCheckpoint, StorageError};
use klamm_types::{LeaderEpoch, Offset, ProducerId};
use klamm_workers::wait_for_disk;

use super::role::{Locked, PartitionState, Role};
use super::writer::Writer;
use super::{Accepted, Acks, Durability, Partition, PartitionError};

/// Batches of the source, already checked.
#[derive(Debug, Clone, Copy)]
pub struct VerbatimBatches<'a> {
    /// Must be the log end offset.
    pub from: Offset,
    pub bytes: &'a [u8],
    pub highest_epoch: LeaderEpoch,
    /// The source's log start offset, or -1.
    pub source_start: Offset,
}

/// The leader's log of a copy.
#[derive(Debug, Clone)]
pub struct MirrorLog {
    /// Satisfied when the whole log is committed.
    pub durability: Durability,
    pub start: Offset,
    /// The end of the copied batches, and the epoch of the last one.
    pub mirrored_end: Offset,
    pub mirrored_epoch: LeaderEpoch,
    /// Set only by a promotion.
    pub highest_producer_id: Option<ProducerId>,
    /// Producers and first offsets.
    pub open: Vec<(ProducerId, Offset)>,
    pub aborted: Vec<(ProducerId, Offset)>,
}

impl PartitionState {
    pub(crate) fn mirror_state(&self) -> MirrorState {
        self.mirror.as_ref().map_or(MirrorState::Ordinary, Mirror::state)
    }
}

impl Partition {
    /// Applies the mirror state of a new leader epoch. No flush may be in progress.
    pub(super) fn follow_mirror(&self, locked: &mut PartitionState, registration: &PartitionRegistration) {
        let is_first = matches!(&locked.role, Role::Follower(it) if it.epoch == LeaderEpoch::UNKNOWN);
        // A topic that is failed back has no checkpoint before its first cut.
        let last_cut = |mirror: &Option<Mirror>| Some(mirror.as_ref()?.cuts.last()?.id);
        let has_new_cut = !is_first && last_cut(&locked.mirror) != last_cut(&registration.mirror);
        locked.mirror.clone_from(&registration.mirror);
        let Some(mirror) = &registration.mirror else { return };
        let is_leader = registration.leader_id() == self.context.node();
        let log = &mut locked.log;
        let now_ms = self.context.clock().now_ms();
        let may_have_lost_checkpoint = !has_new_cut && lacks_checkpoint(log);
        // Whether its records are to be cut depends on who is elected.
        let applied = if may_have_lost_checkpoint && registration.leader < 0 {
            Ok(())
        } else {
            apply_cuts(log, mirror, registration.epoch(), may_have_lost_checkpoint && is_leader, now_ms)
                .and_then(|()| apply_promotion(log, mirror, is_leader, now_ms))
        };
        log.set_copy_mode(match mirror.state() {
            MirrorState::Mirror => CopyMode::Mirror,
            MirrorState::Restore => CopyMode::Restore,
            _ => CopyMode::None,
        });
        if let Err(error) = applied {
            tracing::error!(partition = %self.id, "cannot apply the mirror state; the replica is offline: {error}");
            self.state.store(super::OFFLINE, std::sync::atomic::Ordering::Release);
        }
    }

    pub(super) fn check_writable(&self, locked: &PartitionState) -> Result<(), PartitionError> {
        match locked.mirror_state() {
            state if state.is_read_only() => {
                Err(PartitionError::ReadOnly { topic: self.id.topic.clone(), state })
            }
            _ => Ok(()),
        }
    }

    /// A transaction may include a read-only partition without having records there. Its marker is acknowledged and not
    /// written, so that the transaction can end.
    pub(super) fn skip_marker(locked: &PartitionState, marker: &[u8]) -> Option<Accepted> {
        let Role::Leader(leader) = &locked.role else { return None };
        let producer_id =
            BatchHeader::parse(marker).ok().filter(|_| locked.mirror_state().is_read_only())?.producer_id;
        let leader_epoch = leader.epoch();
        let end_offset = locked.log.log_end_offset();
        locked.log.open_transactions().iter().all(|(id, _)| *id != producer_id).then(|| Accepted {
            base_offset: end_offset,
            log_append_time_ms: None,
            log_start_offset: locked.log.log_start_offset(),
            durability: Durability { leader_epoch, end_offset, must_flush: false, must_commit: false },
        })
    }

    /// Fails unless this is the leader of a topic that takes verbatim writes.
    pub fn check_copying(&self) -> Result<(), PartitionError> {
        self.lock_copy(MirrorState::is_copying).map(drop)
    }

    /// Appends the source's batches unchanged, if there are any.
    pub fn append_verbatim(
        &self,
        batches: Option<&VerbatimBatches<'_>>,
        now_ms: i64,
    ) -> Result<MirrorLog, PartitionError> {
        let mut locked = self.lock_copy(MirrorState::is_copying)?;
        let current = self.leader_epoch();
        let end = locked.log.log_end_offset();
        let Some(batches) = batches else { return Ok(self.mirror_log(&locked)) };
        if batches.from != end {
            return Err(PartitionError::NotAtLogEnd { requested: batches.from, end });
        }
        // Followers drop a batch above their leader's epoch.
        if batches.highest_epoch > current {
            return Err(PartitionError::UnknownLeaderEpoch { requested: batches.highest_epoch.0, current });
        }
        let admission = self.admit_replicated(&locked, Acks::All)?;
        let start = locked.log.log_start_offset();
        let appended = locked.log.append_verbatim(batches.bytes, current, batches.source_start, now_ms)?;
        let mut log = self.mirror_log(&locked);
        log.durability.must_flush = appended.must_flush_to.is_some();
        // The batches may include markers.
        self.notify_append(locked, admission, Writer::Marker { transaction_version: 0 }, appended.size);
        self.traffic.produced(&appended);
        if log.start != start {
            self.notify_all();
            wait_for_disk(|| self.flush())?;
        }
        Ok(log)
    }

    /// Advances the log start offset of a copy, at most to the high watermark. Returns whether it moved.
    pub fn follow_source_start(&self, offset: Offset) -> Result<bool, PartitionError> {
        let mut locked = self.lock_copy(MirrorState::is_copying)?;
        let start = locked.log.log_start_offset();
        let offset = offset.min(locked.log.high_watermark());
        Ok(locked.log.delete_records_before(offset)? > start)
    }

    /// The leader's step of a promotion. After the promotion, it only reports what was aborted.
    pub fn abort_copied_transactions(&self, now_ms: i64) -> Result<MirrorLog, PartitionError> {
        let mut locked =
            self.lock_copy(|state| matches!(state, MirrorState::Stopping | MirrorState::Promoted))?;
        let promoted =
            locked.mirror.as_ref().and_then(|mirror| mirror.promotion().map(|it| (it.offset, it.end_offset)));
        if let Some((from, to)) = promoted {
            let mut log = self.mirror_log(&locked);
            log.durability.must_commit = false;
            return Ok(MirrorLog { aborted: aborted_between(&locked.log, Offset(from), Offset(to))?, ..log });
        }
        let admission = self.admit_replicated(&locked, Acks::Leader)?;
        let has_markers = !locked.log.abort_open_transactions(self.leader_epoch(), now_ms)?.is_empty();
        let mut log = self.mirror_log(&locked);
        log.aborted = aborted_between(&locked.log, log.mirrored_end, log.durability.end_offset)?;
        log.highest_producer_id = locked.log.active_producers().map(|producer| producer.producer_id).max();
        // The metadata will name this offset, so a power failure must not lower it.
        log.durability.must_flush = true;
        self.notify_append(
            locked,
            admission,
            Writer::Marker { transaction_version: 0 },
            usize::from(has_markers),
        );
        self.request_flush(klamm_storage::FlushKind::Whole);
        Ok(log)
    }

    fn lock_copy(&self, is_due: fn(MirrorState) -> bool) -> Result<Locked<'_>, PartitionError> {
        self.check_online()?;
        let locked = self.lock();
        match (&locked.role, locked.mirror_state()) {
            (Role::Follower(_), _) => Err(PartitionError::NotLeader),
            (Role::Leader(_), state) if is_due(state) => Ok(locked),
            (Role::Leader(_), state) => {
                Err(PartitionError::MirrorState { topic: self.id.topic.clone(), state })
            }
        }
    }

    fn mirror_log(&self, locked: &PartitionState) -> MirrorLog {
        let log = &locked.log;
        let end_offset = log.log_end_offset();
        let stop_epoch = locked.mirror.as_ref().map(|mirror| mirror.stop_epoch).filter(|epoch| *epoch >= 0);
        let epochs = log.leader_epochs().entries();
        let (copied, own) = epochs
            .split_at(epochs.partition_point(|(epoch, _)| stop_epoch.is_none_or(|stop| epoch.0 < stop)));
        let is_replicated = matches!(&locked.role, Role::Leader(leader) if !leader.is_alone());
        MirrorLog {
            durability: Durability {
                leader_epoch: self.leader_epoch(),
                end_offset,
                must_flush: false,
                must_commit: is_replicated && log.high_watermark() < end_offset,
            },
            start: log.log_start_offset(),
            mirrored_end: own.first().map_or(end_offset, |(_, start)| *start),
            mirrored_epoch: copied.last().map_or(LeaderEpoch::UNKNOWN, |(epoch, _)| *epoch),
            highest_producer_id: None,
            open: log.open_transactions(),
            aborted: Vec::new(),
        }
    }
}

/// The transactions whose abort markers are in this range.
fn aborted_between(log: &Log, from: Offset, to: Offset) -> Result<Vec<(ProducerId, Offset)>, StorageError> {
    if from >= to {
        return Ok(Vec::new());
    }
    let aborted =
        log.aborted_transactions(from, to)?.into_iter().filter(|it| (from..to).contains(&it.last_offset));
    Ok(aborted.map(|aborted| (aborted.producer_id, aborted.first_offset)).collect())
}

/// Such a log has lost the file, or is left from a deleted topic with the same ID.
fn lacks_checkpoint(log: &Log) -> bool {
    log.mirror_checkpoint() == MirrorCheckpoint::NONE && log.log_start_offset() < log.log_end_offset()
}

/// Leader epochs cannot show that a replica has missed a cut, because the source may have used the same epoch number.
fn apply_cuts(
    log: &mut Log,
    mirror: &Mirror,
    epoch: LeaderEpoch,
    keeps_records: bool,
    now_ms: i64,
) -> Result<(), StorageError> {
    let known = log.mirror_checkpoint();
    let missed = || mirror.cuts.iter().filter(|cut| cut.id > known.cut);
    let Some((id, offset)) = missed().map(|cut| cut.id).max().zip(missed().map(|cut| cut.offset).min())
    else {
        return Ok(());
    };
    if known == MirrorCheckpoint::NONE && has_reached_promotion(log, mirror, epoch) {
        return log.apply_cut(id, log.log_end_offset(), now_ms);
    }
    // A leader was in sync, and so has missed no cut. A follower gets the leader's records again.
    if keeps_records {
        tracing::warn!(partition = %log.partition(), "the copy has lost its mirror checkpoint, and keeps its records");
        return log.apply_cut(id, log.log_end_offset(), now_ms);
    }
    if Offset(offset) < log.log_end_offset() {
        tracing::info!(partition = %log.partition(), offset, end = %log.log_end_offset(), "cutting the copy");
    }
    log.apply_cut(id, Offset(offset), now_ms)
}

/// A replica that Kafka created after the promotion has no checkpoint, but has missed no cut.
fn has_reached_promotion(log: &Log, mirror: &Mirror, epoch: LeaderEpoch) -> bool {
    let latest = log.leader_epochs().latest().map(|latest| latest.0);
    mirror.promotion().is_some_and(|promotion| {
        let ends_there = log.log_end_offset().0 == promotion.offset;
        latest.is_some_and(|latest| (promotion.leader_epoch..=epoch.0).contains(&latest))
            || (ends_there && latest.is_none_or(|latest| latest == promotion.mirrored_epoch))
    })
}

fn apply_promotion(log: &mut Log, mirror: &Mirror, is_leader: bool, now_ms: i64) -> Result<(), StorageError> {
    let Some(promotion) = mirror.promotion() else {
        return log.forget_producers_at(LeaderEpoch::UNKNOWN, Offset::UNKNOWN);
    };
    let epoch = LeaderEpoch(promotion.leader_epoch);
    let offset = Offset(promotion.end_offset);
    if log.mirror_checkpoint().promotion_epoch != epoch {
        // Batches that were never committed, and that may have no epoch to tell so.
        if log.leader_epochs().latest().is_none_or(|latest| latest < epoch) {
            log.truncate_to(Offset(promotion.offset), now_ms)?;
        }
        log.forget_producers_at(epoch, offset)?;
    }
    // After an unclean election, the new records begin earlier.
    if is_leader && log.log_end_offset() < log.mirror_checkpoint().producers_from {
        log.forget_producers_at(epoch, log.log_end_offset())?;
    }
    Ok(())
}
