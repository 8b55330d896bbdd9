//! The leader side of a partition: serves follower fetches, and shrinks and expands the ISR through AlterPartition.

use std::future::Future;
use std::pin::Pin;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_partition_request::AlterPartitionRequest;
use klamm_protocol::messages::alter_partition_response::AlterPartitionResponse;
use klamm_storage::{Log, ReadError};
use klamm_types::Offset;

use super::leader::{
    AlterPartitionOutcome, CommittedIsr, FollowerFetchError, IsrProposal, LogOffsets, ReplicaFetch,
};
use super::partition::read::read_log;
use super::partition::role::{PartitionState, Role, offsets_of};
use super::partition::{Durability, Partition, PartitionError, ReadOutcome, ReadSpec};

/// Sends AlterPartition requests to the active controller, local or remote.
pub trait AlterPartitions: Send + Sync {
    /// Always returns a response, with an error code if no controller is reachable.
    fn alter_partition(
        &self,
        request: AlterPartitionRequest,
    ) -> Pin<Box<dyn Future<Output = AlterPartitionResponse> + Send + '_>>;
}

/// A follower that can serve a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadableReplica {
    pub node: i32,
    /// As of its last fetch.
    pub log_end_offset: Offset,
    /// When it was last caught up, on a monotonic clock.
    pub caught_up_ms: i64,
}

impl Partition {
    /// Reads for a follower, up to the log end offset. With `count`, also records that the follower has everything
    /// below its fetch offset. The flag in the result is `true` if an ISR expansion must be sent to the controller.
    pub fn read_for_replica(
        &self,
        spec: &ReadSpec,
        fetch: &ReplicaFetch,
        count: bool,
    ) -> Result<(ReadOutcome, bool), PartitionError> {
        let (mut locked, start) = self.lock_to_read(spec, Log::log_end_offset)?;
        let PartitionState { log, role: Role::Leader(leader), .. } = &mut *locked else {
            return Err(PartitionError::NotLeader);
        };
        let mut outcome = read_log(log, spec, start, log.log_end_offset())?;
        // The follower deletes the records below this offset, and may have the last copy of those that this log has lost.
        outcome.log_start_offset = log.start_before_losses();
        if outcome.is_remote {
            return Err(
                ReadError::NotLocal { requested: spec.from, start: log.local_log_start_offset() }.into()
            );
        }
        if !count || outcome.diverging.is_some() {
            return Ok((outcome, false));
        }
        let context = self.context();
        let now_ms = context.now_ms();
        let broker_statuses = |id| context.broker_status(id);
        leader.update_follower_fetch_state(fetch, &offsets_of(log), now_ms, &broker_statuses).map_err(
            |rejected| match rejected {
                FollowerFetchError::NoReplica if spec.current_leader_epoch >= 0 => {
                    PartitionError::UnknownLeaderEpoch {
                        requested: spec.current_leader_epoch,
                        current: leader.epoch(),
                    }
                }
                FollowerFetchError::NoReplica | FollowerFetchError::StaleBrokerEpoch => {
                    PartitionError::NotLeader
                }
            },
        )?;
        let proposes = leader.maybe_expand_isr(fetch.replica, &offsets_of(log), &broker_statuses);
        let is_visible = self.maybe_increment_high_watermark(&mut locked);
        outcome.high_watermark = locked.log.high_watermark();
        outcome.last_stable_offset = locked.log.last_stable_offset();
        drop(locked);
        self.complete_delayed_operations(is_visible, outcome.high_watermark);
        self.notify_low_watermark();
        Ok((outcome, proposes))
    }

    /// Whether an append may be acknowledged. Fails if the log is offline, or the leader has changed since.
    pub fn is_durable(&self, requested: &Durability) -> Result<bool, PartitionError> {
        self.check_online()?;
        let locked = self.lock();
        match &locked.role {
            Role::Leader(leader) if leader.epoch() == requested.leader_epoch => {}
            _ => return Err(PartitionError::NotLeader),
        }
        let is_flushed = !requested.must_flush || locked.log.durable_offset() >= requested.end_offset;
        let is_committed = !requested.must_commit || locked.log.high_watermark() >= requested.end_offset;
        Ok(is_flushed && is_committed)
    }

    /// acks=all is acknowledged only while the ISR is large enough, even if the records are committed.
    pub fn check_in_sync(&self) -> Result<(), PartitionError> {
        match &self.lock().role {
            Role::Leader(leader) if leader.may_acknowledge(&self.isr_params(leader)) => Ok(()),
            Role::Leader(_) => Err(PartitionError::NotEnoughReplicasAfterAppend),
            Role::Follower(_) => Err(PartitionError::NotLeader),
        }
    }

    /// Checks for lagging followers. Returns `true` if an ISR shrink must be sent to the controller.
    pub fn shrink_isr(&self) -> bool {
        let Some(mut locked) = self.lock_unless_busy() else { return false };
        let offsets = locked.offsets();
        let Role::Leader(leader) = &mut locked.role else { return false };
        if leader.is_alone() || self.check_online().is_err() {
            return false;
        }
        let proposes = leader.maybe_shrink_isr(&offsets, &self.isr_params(leader));
        // A follower outside the ISR may no longer count as caught up, which lets the high watermark advance.
        let is_visible = self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        drop(locked);
        self.complete_delayed_operations(is_visible, high_watermark);
        proposes
    }

    /// The pending ISR change, if any.
    pub fn proposal(&self) -> Option<IsrProposal> {
        let locked = self.lock();
        let Role::Leader(leader) = &locked.role else { return None };
        self.check_online().ok()?;
        leader.proposal(&|id| self.context().broker_status(id))
    }

    pub fn handle_alter_partition_result(
        &self,
        proposal: &IsrProposal,
        response: Result<CommittedIsr, ErrorCode>,
    ) -> AlterPartitionOutcome {
        let mut locked = self.lock();
        let in_sync_before = locked.in_sync();
        let Role::Leader(leader) = &mut locked.role else { return AlterPartitionOutcome::Done };
        if leader.epoch() != proposal.leader_epoch {
            return AlterPartitionOutcome::Done;
        }
        let after = match response {
            Ok(granted) => leader.on_isr_committed(granted),
            Err(code) => leader.on_isr_rejected(proposal.partition_epoch, code),
        };
        self.context().isr_changes().note(in_sync_before, locked.in_sync());
        let is_visible = self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        drop(locked);
        self.complete_delayed_operations(is_visible, high_watermark);
        // Acknowledgements also depend on the size of the ISR.
        self.notify_committing();
        after
    }

    /// Like [`Partition::with_log`], but fails unless this broker is the leader.
    pub fn with_leader_log<T>(
        &self,
        current_leader_epoch: i32,
        query: impl FnOnce(&mut Log) -> Result<T, PartitionError>,
    ) -> Result<T, PartitionError> {
        let mut locked = self.lock_in_epoch(current_leader_epoch)?;
        match locked.role {
            Role::Leader(_) => query(&mut locked.log),
            Role::Follower(_) => Err(PartitionError::NotLeader),
        }
    }

    /// Whether a replica is in the ISR. Always `false` on a follower, and while the partition is busy.
    pub fn is_in_sync(&self, replica: i32) -> bool {
        let Some(locked) = self.lock_unless_busy() else { return false };
        match &locked.role {
            Role::Leader(leader) => leader.isr().contains(&replica),
            Role::Follower(_) => false,
        }
    }

    pub fn is_leader(&self) -> bool {
        matches!(self.lock().role, Role::Leader(_))
    }

    /// The start offset of this leader's epoch. Until the high watermark reaches it, the high watermark may be stale.
    pub fn epoch_start(&self) -> Option<Offset> {
        match &self.lock().role {
            Role::Leader(leader) => Some(leader.epoch_start()),
            Role::Follower(_) => None,
        }
    }

    /// The followers that can serve a consumer at `fetch_offset`. There are none while the partition is busy, because the
    /// fetch has other partitions to serve.
    pub fn readable_replicas(&self, fetch_offset: Offset) -> Vec<ReadableReplica> {
        let Some(locked) = self.lock_unless_busy() else { return Vec::new() };
        let Role::Leader(leader) = &locked.role else { return Vec::new() };
        let replicas = leader.readable_replicas(fetch_offset);
        let replicas = replicas.map(|(node, log_end_offset, caught_up_ms)| ReadableReplica {
            node,
            log_end_offset,
            caught_up_ms,
        });
        replicas.collect()
    }

    /// The lowest log start offset of all live replicas; `None` if one has not reported it.
    pub fn low_watermark(&self) -> Result<Option<Offset>, PartitionError> {
        self.check_online()?;
        let locked = self.lock();
        let offsets: LogOffsets = locked.offsets();
        let Role::Leader(leader) = &locked.role else { return Err(PartitionError::NotLeader) };
        if leader.is_alone() {
            return Ok(Some(offsets.start));
        }
        Ok(leader.low_watermark(&offsets, &|id| self.context().broker_status(id)))
    }
}
