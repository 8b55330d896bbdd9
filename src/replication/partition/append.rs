//! Appends as the partition's leader: checks the role and the minimum ISR, wakes delayed operations, and determines
//! what the acknowledgement waits for.

use std::borrow::Cow;

use klamm_storage::{AppendError, Appended};
use klamm_types::LeaderEpoch;

use super::role::{Locked, PartitionState, Role};
use super::writer::Writer;
use super::{Accepted, Acks, Durability, Partition, PartitionError};

/// The result of the leader's checks before an append.
#[derive(Clone, Copy)]
pub(super) struct Admission {
    leader_epoch: LeaderEpoch,
    is_alone: bool,
    acks: Acks,
}

impl Partition {
    /// Appends one validated batch as leader, and assigns its offsets and epoch. On return it is in the page cache. It
    /// is also visible, unless it must first be flushed or replicated.
    pub fn append_by(
        &self,
        writer: Writer,
        batch: &[u8],
        acks: Acks,
        current_leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Accepted, PartitionError> {
        self.append_validated(writer, batch, i64::MIN, acks, current_leader_epoch, now_ms)
    }

    /// Like [`Self::append_by`], for a batch that is known to have no record before `min_timestamp_ms`.
    pub fn append_validated(
        &self,
        writer: Writer,
        batch: &[u8],
        min_timestamp_ms: i64,
        acks: Acks,
        current_leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Accepted, PartitionError> {
        let mut locked = self.lock_in_epoch(current_leader_epoch)?;
        if writer.ends_transactions()
            && let Some(accepted) = Self::skip_marker(&locked, batch)
        {
            return Ok(accepted);
        }
        let outcome = self.admit(&locked, acks).and_then(|admission| {
            if writer.is_client()
                && self.has_too_many_producers(&locked)
                && locked.log.has_new_producer(batch)
            {
                return Err(PartitionError::TooManyProducers);
            }
            let appended = writer.append(&mut locked.log, batch, admission.leader_epoch, now_ms)?;
            Ok((admission, appended))
        });
        if writer.is_client() && outcome.as_ref().is_err_and(is_retried) {
            locked.log.expect_retry(batch, now_ms);
        }
        let (admission, appended) = outcome?;
        locked.log.index_appended(&[batch], &[min_timestamp_ms], &[appended], admission.leader_epoch);
        self.notify_append(locked, admission, writer, appended.size);
        Ok(self.accepted(admission, &appended))
    }

    /// Appends several batches with one write. Returns `None`, and appends nothing, if they must be appended or
    /// rejected individually.
    pub fn append_joined(
        &self,
        batches: &[Cow<'_, [u8]>],
        min_timestamps_ms: &[i64],
        acks: Acks,
        now_ms: i64,
    ) -> Result<Option<Vec<Accepted>>, PartitionError> {
        self.check_online()?;
        let mut locked = self.lock();
        let Ok(admission) = self.admit(&locked, acks) else { return Ok(None) };
        if self.has_too_many_producers(&locked) {
            return Ok(None);
        }
        let Some(each) = locked.log.append_joined(batches, admission.leader_epoch, now_ms)? else {
            return Ok(None);
        };
        locked.log.index_appended(batches, min_timestamps_ms, &each, admission.leader_epoch);
        self.notify_append(
            locked,
            admission,
            Writer::Producer,
            each.iter().map(|appended| appended.size).sum(),
        );
        Ok(Some(each.iter().map(|appended| self.accepted(admission, appended)).collect()))
    }

    fn has_too_many_producers(&self, locked: &PartitionState) -> bool {
        locked.log.producer_count() >= self.context().state_limits().producers_max()
    }

    fn admit(&self, locked: &PartitionState, acks: Acks) -> Result<Admission, PartitionError> {
        // A follower may not know yet that the topic was promoted.
        if matches!(locked.role, Role::Leader(_)) {
            self.check_writable(locked)?;
        }
        self.admit_replicated(locked, acks)
    }

    pub(super) fn admit_replicated(
        &self,
        locked: &PartitionState,
        acks: Acks,
    ) -> Result<Admission, PartitionError> {
        let Role::Leader(leader) = &locked.role else { return Err(PartitionError::NotLeader) };
        let is_alone = leader.is_alone();
        if !is_alone && acks == Acks::All && leader.is_under_min_isr(&self.isr_params(leader)) {
            let in_sync = leader.isr().len();
            let min = self.isr_params(leader).min_isr;
            return Err(PartitionError::NotEnoughReplicas { in_sync, min });
        }
        Ok(Admission { leader_epoch: leader.epoch(), is_alone, acks })
    }

    /// Advances the high watermark, releases the lock, and wakes the requests that wait for the `size` appended bytes.
    pub(super) fn notify_append(
        &self,
        mut locked: Locked<'_>,
        admission: Admission,
        writer: Writer,
        size: usize,
    ) {
        let is_visible = self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        drop(locked);
        if !admission.is_alone {
            self.replication.notify_bytes(size);
            self.complete_delayed_operations(is_visible, high_watermark);
        } else if is_visible {
            // A marker is small, but makes its whole transaction visible.
            self.waiters.notify_bytes(if writer.ends_transactions() { usize::MAX } else { size });
        }
    }

    /// Updates the traffic counts, and builds the result for the producer.
    fn accepted(&self, admission: Admission, appended: &Appended) -> Accepted {
        self.traffic.produced(appended);
        Accepted {
            base_offset: appended.base_offset,
            log_append_time_ms: appended.log_append_time_ms,
            log_start_offset: appended.log_start_offset,
            durability: Durability {
                leader_epoch: admission.leader_epoch,
                end_offset: appended.last_offset.next(),
                must_flush: appended.must_flush_to.is_some(),
                must_commit: !admission.is_alone && admission.acks == Acks::All,
            },
        }
    }
}

/// Whether a producer sends the same batch again after this error.
fn is_retried(error: &PartitionError) -> bool {
    matches!(
        error,
        PartitionError::NotLeader
            | PartitionError::NotEnoughReplicas { .. }
            | PartitionError::TooManyProducers
            | PartitionError::Append(AppendError::DiskFull)
    )
}
