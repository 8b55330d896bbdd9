//! Appending as a partition's leader: who may, who is told, and what the acknowledgement waits for.

use std::borrow::Cow;

use klamm_storage::Appended;
use klamm_types::LeaderEpoch;

use super::{Accepted, Acks, Durability, Partition, PartitionError};
use crate::role::{Locked, PartitionState, Role};
use crate::writer::Writer;

/// A leader's consent to an append.
#[derive(Clone, Copy)]
struct Admission {
    leader_epoch: LeaderEpoch,
    is_alone: bool,
    acks: Acks,
}

impl Partition {
    /// Appends one walked batch as leader; its offsets and epoch are written on the way. When this returns it is in
    /// the page cache, and visible unless the log is flushed first or other replicas must have it.
    pub fn append_by(
        &self,
        writer: Writer,
        batch: &[u8],
        acks: Acks,
        current_leader_epoch: i32,
        now_ms: i64,
    ) -> Result<Accepted, PartitionError> {
        let mut locked = self.lock_in_epoch(current_leader_epoch)?;
        let admission = self.admit(&locked, acks)?;
        let appended = writer.append(&mut locked.log, batch, admission.leader_epoch, now_ms)?;
        self.notify_append(locked, admission, writer, appended.size);
        Ok(self.accepted(admission, &appended))
    }

    /// [`Partition::append`] of several batches with one write. `None` where they have to come one by one: nothing was
    /// appended then.
    pub fn append_joined(
        &self,
        batches: &[Cow<'_, [u8]>],
        acks: Acks,
        now_ms: i64,
    ) -> Result<Option<Vec<Accepted>>, PartitionError> {
        self.check_online()?;
        let mut locked = self.lock();
        let admission = self.admit(&locked, acks)?;
        let Some(each) = locked.log.append_joined(batches, admission.leader_epoch, now_ms)? else {
            return Ok(None);
        };
        self.notify_append(
            locked,
            admission,
            Writer::Producer,
            each.iter().map(|appended| appended.size).sum(),
        );
        Ok(Some(each.iter().map(|appended| self.accepted(admission, appended)).collect()))
    }

    fn admit(&self, locked: &PartitionState, acks: Acks) -> Result<Admission, PartitionError> {
        let Role::Leader(leader) = &locked.role else { return Err(PartitionError::NotLeader) };
        let is_alone = leader.is_alone();
        if !is_alone && acks == Acks::All && leader.is_under_min_isr(&self.isr_params()) {
            let (in_sync, min) = (leader.isr().len(), self.config.load().min_insync_replicas);
            return Err(PartitionError::TooFewInSync { in_sync, min });
        }
        Ok(Admission { leader_epoch: leader.epoch(), is_alone, acks })
    }

    /// Releases the lock, and tells who waits for the `size` bytes that were appended.
    fn notify_append(&self, mut locked: Locked<'_>, admission: Admission, writer: Writer, size: usize) {
        let is_visible = self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        drop(locked);
        if !admission.is_alone {
            self.replication.notify_bytes(size);
            self.complete_delayed_operations(is_visible, high_watermark);
        } else if is_visible {
            // With a marker all of its transaction becomes stable, however small it is.
            self.waiters.notify_bytes(if writer.ends_transactions() { usize::MAX } else { size });
        }
    }

    /// Counts a batch, and says what its writer is told.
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
