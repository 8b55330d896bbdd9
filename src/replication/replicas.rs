//! A partition that this broker leads, as its followers and the controller see it: their fetches, who is in sync,
//! and what is proposed of it.

use std::future::Future;
use std::pin::Pin;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_partition_request::AlterPartitionRequest;
use klamm_protocol::messages::alter_partition_response::AlterPartitionResponse;
use klamm_storage::Log;
use klamm_types::Offset;

use super::leader::{After, FollowerFetchError, Granted, LogOffsets, Proposal, ReplicaFetch};
use super::partition::read::read_log;
use super::partition::{Durability, Partition, PartitionError, ReadOutcome, ReadSpec};
use super::role::{PartitionState, Role, offsets_of};

/// Whoever decides on ISRs: the active controller, here or elsewhere.
pub trait AlterPartitions: Send + Sync {
    /// Decides on the request; an answer comes always, with an error where nobody could be asked.
    fn alter_partition(
        &self,
        request: AlterPartitionRequest,
    ) -> Pin<Box<dyn Future<Output = AlterPartitionResponse> + Send + '_>>;
}

/// A follower that may serve a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadableReplica {
    pub node: i32,
    /// Where its log ended when it fetched last.
    pub log_end_offset: Offset,
    /// When it had everything, on a clock that does not go back.
    pub caught_up_ms: i64,
}

impl Partition {
    /// Reads for a follower, up to the end of the log. With `count`, its fetch counts as what it says: that it has
    /// everything below its offset. `true` beside the outcome where the controller is to be asked for a new ISR.
    pub fn read_for_replica(
        &self,
        spec: &ReadSpec,
        fetch: &ReplicaFetch,
        count: bool,
    ) -> Result<(ReadOutcome, bool), PartitionError> {
        let (mut locked, start) = self.lock_to_read(spec, Log::log_end_offset)?;
        let PartitionState { log, role: Role::Leader(leader) } = &mut *locked else {
            return Err(PartitionError::NotLeader);
        };
        let outcome = read_log(log, spec, start, log.log_end_offset());
        log.spare_files();
        let mut outcome = outcome?;
        if !count || outcome.diverging.is_some() {
            return Ok((outcome, false));
        }
        let context = self.surroundings();
        let (now_ms, broker_states) = (context.now_ms(), |id| context.broker_state(id));
        leader.note_fetch(fetch, &offsets_of(log), now_ms, &broker_states).map_err(
            |refused| match refused {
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
        let proposes = leader.propose_expansion(fetch.replica, &offsets_of(log), &broker_states);
        let is_visible = self.maybe_increment_high_watermark(&mut locked);
        outcome.high_watermark = locked.log.high_watermark();
        outcome.last_stable_offset = locked.log.last_stable_offset();
        drop(locked);
        self.complete_delayed_operations(is_visible, outcome.high_watermark);
        self.notify_low_watermark();
        Ok((outcome, proposes))
    }

    /// Whether a part of the log that was appended here is as safe as it has to be.
    ///
    /// # Errors
    /// It cannot be said here any more: the log failed, or another leader was elected since.
    pub fn is_durable(&self, wanted: &Durability) -> Result<bool, PartitionError> {
        self.check_online()?;
        let locked = self.lock();
        match &locked.role {
            Role::Leader(leader) if leader.epoch() == wanted.leader_epoch => {}
            _ => return Err(PartitionError::NotLeader),
        }
        let is_flushed = !wanted.must_flush || locked.log.flushed_offset() >= wanted.end_offset;
        let is_committed = !wanted.must_commit || locked.log.high_watermark() >= wanted.end_offset;
        Ok(is_flushed && is_committed)
    }

    /// acks=all is acknowledged only while enough replicas are in sync, even if it was committed before.
    pub fn check_in_sync(&self) -> Result<(), PartitionError> {
        match &self.lock().role {
            Role::Leader(leader) if leader.may_acknowledge(&self.isr_params()) => Ok(()),
            Role::Leader(_) => Err(PartitionError::TooFewAfterAppend),
            Role::Follower(_) => Err(PartitionError::NotLeader),
        }
    }

    /// Looks for followers that lag; `true` where the controller is to be asked for an ISR without them.
    pub fn shrink_isr(&self) -> bool {
        let mut locked = self.lock();
        let offsets = locked.offsets();
        let Role::Leader(leader) = &mut locked.role else { return false };
        if leader.is_alone() || self.check_online().is_err() {
            return false;
        }
        let proposes = leader.propose_shrink(&offsets, &self.isr_params());
        // What only time changes may have changed, too: who is waited for although not in sync.
        let is_visible = self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        drop(locked);
        self.complete_delayed_operations(is_visible, high_watermark);
        proposes
    }

    /// What the controller is to be asked, where there is something.
    #[must_use]
    pub fn proposal(&self) -> Option<Proposal> {
        let locked = self.lock();
        let Role::Leader(leader) = &locked.role else { return None };
        self.check_online().ok()?;
        leader.proposal(&|id| self.surroundings().broker_state(id))
    }

    /// Takes over what the controller has made of `proposal`.
    pub fn answered(&self, proposal: &Proposal, answer: Result<Granted, ErrorCode>) -> After {
        let mut locked = self.lock();
        let in_sync_before = locked.in_sync();
        let Role::Leader(leader) = &mut locked.role else { return After::Settled };
        if leader.epoch() != proposal.leader_epoch {
            return After::Settled;
        }
        let after = match answer {
            Ok(granted) => leader.granted(granted),
            Err(code) => leader.refused(proposal.partition_epoch, code),
        };
        self.surroundings().isr_changes().note(in_sync_before, locked.in_sync());
        let is_visible = self.maybe_increment_high_watermark(&mut locked);
        let high_watermark = locked.log.high_watermark();
        drop(locked);
        self.complete_delayed_operations(is_visible, high_watermark);
        // Acknowledgements also depend on how many are in sync.
        self.notify_committing();
        after
    }

    /// The log of the leader, for questions that only the leader answers.
    pub fn with_led_log<T>(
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

    /// Whether a replica is in sync, as far as its leader knows.
    #[must_use]
    pub fn is_in_sync(&self, replica: i32) -> bool {
        match &self.lock().role {
            Role::Leader(leader) => leader.isr().contains(&replica),
            Role::Follower(_) => false,
        }
    }

    /// Whether this broker leads.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        matches!(self.lock().role, Role::Leader(_))
    }

    /// Where the log ended when this broker took office: below it the high watermark may not be known yet.
    #[must_use]
    pub fn epoch_start(&self) -> Option<Offset> {
        match &self.lock().role {
            Role::Leader(leader) => Some(leader.epoch_start()),
            Role::Follower(_) => None,
        }
    }

    /// The followers that may serve a consumer at `fetch_offset`, and the leader's own end.
    #[must_use]
    pub fn readable_replicas(&self, fetch_offset: Offset) -> (Vec<ReadableReplica>, Offset) {
        let locked = self.lock();
        let end = locked.log.log_end_offset();
        let Role::Leader(leader) = &locked.role else { return (Vec::new(), end) };
        let replicas = leader.readable_replicas(fetch_offset);
        let replicas = replicas.map(|(node, log_end_offset, caught_up_ms)| ReadableReplica {
            node,
            log_end_offset,
            caught_up_ms,
        });
        (replicas.collect(), end)
    }

    /// The lowest log start of all living replicas; `None` where one of them has not said.
    pub fn low_watermark(&self) -> Result<Option<Offset>, PartitionError> {
        self.check_online()?;
        let locked = self.lock();
        let offsets: LogOffsets = locked.offsets();
        let Role::Leader(leader) = &locked.role else { return Err(PartitionError::NotLeader) };
        if leader.is_alone() {
            return Ok(Some(offsets.start));
        }
        Ok(leader.low_watermark(&offsets, &|id| self.surroundings().broker_state(id)))
    }
}
