//! The leader's view of its followers, from which it advances the high watermark and shrinks or expands the ISR. There
//! is no I/O here: offsets, time and broker states are parameters.
//!
//! ```text
//! committed ISR      the last ISR that the controller committed
//! maximal ISR        the committed ISR plus proposed additions; the high watermark waits for all of them
//! ```
//!
//! The high watermark waits for a replica until the controller has committed its removal, and from the moment that its
//! addition is proposed. No record is therefore committed too early, whatever the controller decides (KIP-497). While
//! the ISR is below `min.insync.replicas`, the high watermark does not advance (KIP-966), so the last replicas to leave
//! the ISR have every committed record.

use klamm_metadata::{FULL_DIRECTORY, PartitionRegistration};
use klamm_protocol::ErrorCode;
use klamm_types::{LeaderEpoch, Offset};

/// A snapshot of the leader's log offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOffsets {
    pub start: Offset,
    pub end: Offset,
    /// The leader's own limit for the high watermark: the log end offset, or the flushed offset.
    pub held: Offset,
    pub high_watermark: Offset,
}

/// A broker's registration in the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerStatus {
    /// Increases with each restart.
    pub epoch: i64,
    /// Neither fenced nor in controlled shutdown.
    pub is_active: bool,
}

/// Looks up a broker; `None` if it is not registered.
pub type BrokerStatuses<'a> = &'a dyn Fn(i32) -> Option<BrokerStatus>;

/// What a fetch request reports about the follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaFetch {
    pub replica: i32,
    /// The follower's broker epoch, or -1.
    pub broker_epoch: i64,
    /// The follower has all records below this offset.
    pub fetch_offset: Offset,
    /// -1 if unknown.
    pub log_start_offset: Offset,
}

/// The time and the settings for an ISR decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IsrParams {
    /// From a monotonic clock.
    pub now_ms: i64,
    /// `replica.lag.time.max.ms`
    pub lag_max_ms: i64,
    /// `min.insync.replicas`
    pub min_isr: usize,
}

/// Why a follower's fetch is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FollowerFetchError {
    /// The broker is not a replica of the partition, as far as the leader knows.
    NoReplica,
    /// The broker has restarted since it sent the fetch.
    StaleBrokerEpoch,
}

/// An ISR change for an AlterPartition request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the proposal is based on.
    pub partition_epoch: i32,
    /// The replicas with their broker epochs, or -1 if unknown.
    pub isr: Vec<(i32, i64)>,
}

/// The ISR in a successful AlterPartition response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedIsr {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    pub isr: Vec<i32>,
}

/// What to do after an AlterPartition response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AlterPartitionOutcome {
    Done,
    /// Send the proposal again.
    Retry,
    /// Keep the proposal pending until a metadata update resolves it.
    AwaitMetadata,
}

#[derive(Debug, Clone)]
struct FollowerState {
    id: i32,
    /// The offsets that it reported in this leader epoch; -1 before its first fetch.
    end: Offset,
    start: Offset,
    /// When it was last caught up.
    caught_up_ms: Option<i64>,
    /// The time of its last fetch, and the leader's log end offset then. A follower that reaches that offset was caught
    /// up as of that time.
    fetched_ms: i64,
    fetched_leader_end: Offset,
    /// The broker epoch in its last fetch.
    broker_epoch: Option<i64>,
}

impl FollowerState {
    fn new(id: i32, caught_up_ms: Option<i64>) -> Self {
        Self {
            id,
            end: Offset::UNKNOWN,
            start: Offset::UNKNOWN,
            caught_up_ms,
            fetched_ms: 0,
            fetched_leader_end: Offset::UNKNOWN,
            broker_epoch: None,
        }
    }

    fn is_caught_up(&self, leader_end: Offset, isr_params: &IsrParams) -> bool {
        let is_recent = |at: i64| isr_params.now_ms.saturating_sub(at) <= isr_params.lag_max_ms;
        self.end == leader_end || self.caught_up_ms.is_some_and(is_recent)
    }

    /// Whether it may join the ISR: its broker is active, and has the epoch that it fetched with (KIP-903).
    fn is_eligible(&self, broker_statuses: BrokerStatuses<'_>) -> bool {
        let Some(broker_status) = broker_statuses(self.id) else { return false };
        let is_same = self.broker_epoch.is_some_and(|epoch| epoch == -1 || epoch == broker_status.epoch);
        broker_status.is_active && is_same
    }
}

/// A proposed ISR that the controller has not committed yet.
#[derive(Debug, Clone)]
struct Pending {
    isr: Vec<i32>,
    /// The replica to add, and the broker epoch in which it caught up. After a restart it may have lost its data.
    added_replica: Option<(i32, Option<i64>)>,
}

#[derive(Debug, Clone)]
pub struct Leader {
    node: i32,
    epoch: LeaderEpoch,
    partition_epoch: i32,
    /// The log end offset when this leader epoch started.
    epoch_start: Offset,
    isr: Vec<i32>,
    pending: Option<Pending>,
    followers: Vec<FollowerState>,
    replication_factor: usize,
}

impl Leader {
    /// Makes `node` the leader, with `epoch_start` as its log end offset.
    pub fn new(node: i32, registration: &PartitionRegistration, epoch_start: Offset, now_ms: i64) -> Self {
        let mut leader = Self {
            node,
            epoch: registration.epoch(),
            partition_epoch: registration.partition_epoch,
            epoch_start,
            isr: Vec::new(),
            pending: None,
            followers: Vec::new(),
            replication_factor: 0,
        };
        leader.update_assignment_and_isr(registration, now_ms);
        leader
    }

    /// Applies a newer partition epoch within the same leader epoch. An older one is ignored.
    pub fn follow(&mut self, registration: &PartitionRegistration, now_ms: i64) {
        if registration.partition_epoch > self.partition_epoch {
            self.partition_epoch = registration.partition_epoch;
            self.pending = None;
            self.update_assignment_and_isr(registration, now_ms);
        }
    }

    fn update_assignment_and_isr(&mut self, registration: &PartitionRegistration, now_ms: i64) {
        self.isr.clone_from(&registration.isr);
        self.replication_factor = registration.replication_factor();
        let others = registration.replicas.iter().filter(|id| **id != self.node);
        self.followers = others
            .map(|id| {
                let known = self.followers.iter().find(|follower| follower.id == *id);
                let in_sync = registration.isr.contains(id).then_some(now_ms);
                // A replica that has left for lack of space is not about to join, so the high watermark must not wait for it.
                let is_full = in_sync.is_none() && registration.directory_of(*id) == FULL_DIRECTORY;
                known.filter(|_| !is_full).cloned().unwrap_or_else(|| FollowerState::new(*id, in_sync))
            })
            .collect();
        self.check();
    }

    /// Call after the ISR, the proposal or the replicas have changed. Only in debug builds, because the controller
    /// supplies them.
    fn check(&self) {
        let is_replica = |id: &i32| *id == self.node || self.followers.iter().any(|it| it.id == *id);
        let is_valid = |isr: &[i32]| {
            let is_unique = isr.iter().enumerate().all(|(at, id)| !isr[..at].contains(id));
            is_unique && isr.contains(&self.node) && isr.iter().all(is_replica)
        };
        debug_assert!(is_valid(&self.isr), "the ISR must be the leader and other replicas: {self:?}");
        let Some(Pending { isr, added_replica }) = &self.pending else { return };
        debug_assert!(is_valid(isr), "a proposal must be the leader and other replicas: {self:?}");
        debug_assert!(
            match added_replica {
                Some((id, _)) => isr.split_last() == Some((id, &self.isr[..])),
                None => isr.len() < self.isr.len() && isr.iter().all(|id| self.isr.contains(id)),
            },
            "a proposal either adds one replica or removes some: {self:?}"
        );
    }

    /// Whether each follower in the maximal ISR has reported all records below `offset`.
    fn is_replicated(&self, offset: Offset) -> bool {
        let mut awaited = self.isr.iter().chain(self.pending.iter().flat_map(|pending| &pending.isr));
        awaited.all(|id| *id == self.node || self.followers.iter().any(|it| it.id == *id && it.end >= offset))
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub fn partition_epoch(&self) -> i32 {
        self.partition_epoch
    }

    /// The log end offset when this leader epoch started.
    pub fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// Whether the partition has no other replica.
    pub fn is_alone(&self) -> bool {
        self.followers.is_empty()
    }

    /// The committed ISR.
    pub fn isr(&self) -> &[i32] {
        &self.isr
    }

    /// Without the replicas that a reassignment is adding.
    pub fn replication_factor(&self) -> usize {
        self.replication_factor
    }

    /// `min.insync.replicas`, capped at the replication factor.
    fn min_isr(&self, isr_params: &IsrParams) -> usize {
        isr_params.min_isr.min(self.followers.len() + 1)
    }

    /// Whether acks=all must be rejected with NOT_ENOUGH_REPLICAS.
    pub fn is_under_min_isr(&self, isr_params: &IsrParams) -> bool {
        self.isr.len() < self.min_isr(isr_params)
    }

    /// Whether the maximal ISR is large enough to acknowledge committed records.
    pub fn may_acknowledge(&self, isr_params: &IsrParams) -> bool {
        let joining =
            self.pending.iter().flat_map(|pending| &pending.isr).filter(|id| !self.isr.contains(id)).count();
        self.isr.len() + joining >= self.min_isr(isr_params)
    }

    /// Records that a follower has everything below its fetch offset. A rejected fetch changes nothing.
    pub fn update_follower_fetch_state(
        &mut self,
        fetch: &ReplicaFetch,
        offsets: &LogOffsets,
        now_ms: i64,
        broker_statuses: BrokerStatuses<'_>,
    ) -> Result<(), FollowerFetchError> {
        let follower = self.followers.iter_mut().find(|follower| follower.id == fetch.replica);
        let follower = follower.ok_or(FollowerFetchError::NoReplica)?;
        if fetch.broker_epoch != -1
            && broker_statuses(follower.id).is_some_and(|it| it.epoch > fetch.broker_epoch)
        {
            return Err(FollowerFetchError::StaleBrokerEpoch);
        }
        let caught_up_ms = if fetch.fetch_offset >= offsets.end {
            Some(now_ms)
        } else if fetch.fetch_offset >= follower.fetched_leader_end && follower.fetched_leader_end.0 >= 0 {
            Some(follower.fetched_ms)
        } else {
            None
        };
        follower.caught_up_ms = follower.caught_up_ms.max(caught_up_ms);
        follower.end = fetch.fetch_offset;
        follower.start = fetch.log_start_offset;
        follower.fetched_ms = now_ms;
        follower.fetched_leader_end = follower.fetched_leader_end.max(offsets.end);
        follower.broker_epoch = Some(fetch.broker_epoch);
        Ok(())
    }

    /// Computes the high watermark, which never decreases.
    pub fn high_watermark(
        &self,
        offsets: &LogOffsets,
        isr_params: &IsrParams,
        broker_statuses: BrokerStatuses<'_>,
    ) -> Offset {
        if self.is_under_min_isr(isr_params) {
            return offsets.high_watermark;
        }
        let mut lowest = offsets.held;
        for follower in self.followers.iter().filter(|follower| follower.end < offsets.held) {
            // Also wait for a caught-up replica that is about to join the ISR. Otherwise it might never reach the high
            // watermark.
            let is_awaited = self.is_in_maximal_isr(follower.id)
                || (follower.is_caught_up(offsets.end, isr_params) && follower.is_eligible(broker_statuses));
            if is_awaited {
                lowest = lowest.min(follower.end);
            }
        }
        debug_assert!(
            lowest <= offsets.high_watermark || (lowest <= offsets.end && self.is_replicated(lowest)),
            "an in-sync replica lacks records below {lowest}: {self:?}"
        );
        lowest.max(offsets.high_watermark)
    }

    fn is_in_maximal_isr(&self, id: i32) -> bool {
        self.isr.contains(&id) || self.pending.as_ref().is_some_and(|pending| pending.isr.contains(&id))
    }

    /// The lowest log start offset of all live replicas, for DeleteRecords; `None` if one has not reported it.
    pub fn low_watermark(&self, offsets: &LogOffsets, broker_statuses: BrokerStatuses<'_>) -> Option<Offset> {
        let alive = self.followers.iter().filter(|it| broker_statuses(it.id).is_some_and(|it| it.is_active));
        let lowest = alive.fold(offsets.start, |lowest, follower| lowest.min(follower.start));
        (lowest.0 >= 0).then_some(lowest)
    }

    /// The followers that can serve a consumer at `fetch_offset`: in the ISR, and with that offset in their log.
    pub fn readable_replicas(&self, fetch_offset: Offset) -> impl Iterator<Item = (i32, Offset, i64)> + '_ {
        self.followers
            .iter()
            .filter(move |it| {
                self.isr.contains(&it.id)
                    && it.end >= fetch_offset
                    && it.start <= fetch_offset
                    && it.start.0 >= 0
            })
            .map(|it| (it.id, it.end, it.caught_up_ms.unwrap_or(i64::MIN)))
    }

    /// Proposes to expand the ISR by a follower that has caught up, unless a proposal is pending. Returns whether it
    /// did.
    pub fn maybe_expand_isr(
        &mut self,
        replica: i32,
        offsets: &LogOffsets,
        broker_statuses: BrokerStatuses<'_>,
    ) -> bool {
        if self.pending.is_some() || self.isr.contains(&replica) {
            return false;
        }
        let Some(follower) = self.followers.iter().find(|follower| follower.id == replica) else {
            return false;
        };
        let has_all = follower.end >= offsets.high_watermark && follower.end >= self.epoch_start;
        if !has_all || !follower.is_eligible(broker_statuses) {
            return false;
        }
        let added_replica = Some((replica, follower.broker_epoch));
        let isr = self.isr.iter().copied().chain([replica]).collect();
        self.pending = Some(Pending { isr, added_replica });
        self.check();
        true
    }

    /// Proposes to shrink the ISR by the replicas that have lagged for more than `replica.lag.time.max.ms`. Returns
    /// whether it did.
    pub fn maybe_shrink_isr(&mut self, offsets: &LogOffsets, isr_params: &IsrParams) -> bool {
        if self.pending.is_some() {
            return false;
        }
        let lags = |id: &i32| {
            let follower = self.followers.iter().find(|follower| follower.id == *id);
            follower.is_some_and(|follower| !follower.is_caught_up(offsets.end, isr_params))
        };
        let isr: Vec<i32> = self.isr.iter().copied().filter(|id| !lags(id)).collect();
        let is_smaller = isr.len() < self.isr.len();
        if is_smaller {
            self.pending = Some(Pending { isr, added_replica: None });
            self.check();
        }
        is_smaller
    }

    /// The pending ISR change, if any.
    pub fn proposal(&self, broker_statuses: BrokerStatuses<'_>) -> Option<IsrProposal> {
        let pending = self.pending.as_ref()?;
        let epoch_of = |id: i32| {
            if id == self.node {
                return broker_statuses(id).map_or(-1, |broker_status| broker_status.epoch);
            }
            let fetched = || self.followers.iter().find(|follower| follower.id == id)?.broker_epoch;
            let added_replica = pending.added_replica.filter(|(added_replica, _)| *added_replica == id);
            added_replica.map_or_else(fetched, |(_, broker_epoch)| broker_epoch).unwrap_or(-1)
        };
        Some(IsrProposal {
            leader_epoch: self.epoch,
            partition_epoch: self.partition_epoch,
            isr: pending.isr.iter().map(|id| (*id, epoch_of(*id))).collect(),
        })
    }

    /// Applies the committed ISR. A response to an older proposal is ignored.
    pub fn on_isr_committed(&mut self, granted: CommittedIsr) -> AlterPartitionOutcome {
        if granted.leader_epoch != self.epoch || granted.partition_epoch < self.partition_epoch {
            return AlterPartitionOutcome::AwaitMetadata;
        }
        self.partition_epoch = granted.partition_epoch;
        self.isr = granted.isr;
        self.pending = None;
        self.check();
        AlterPartitionOutcome::Done
    }

    /// Handles the rejection of a proposal based on `partition_epoch`.
    pub fn on_isr_rejected(&mut self, partition_epoch: i32, code: ErrorCode) -> AlterPartitionOutcome {
        if partition_epoch != self.partition_epoch || self.pending.is_none() {
            return AlterPartitionOutcome::Done;
        }
        match code {
            // The controller has newer information about a broker. The next fetch may propose again.
            ErrorCode::IneligibleReplica | ErrorCode::OperationNotAttempted => {
                self.pending = None;
                AlterPartitionOutcome::Done
            }
            // The partition state has changed. Until the metadata update arrives, keep waiting for the maximal ISR.
            ErrorCode::FencedLeaderEpoch
            | ErrorCode::InvalidUpdateVersion
            | ErrorCode::NewLeaderElected
            | ErrorCode::InvalidRequest
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId => AlterPartitionOutcome::AwaitMetadata,
            _ => AlterPartitionOutcome::Retry,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERMS: IsrParams = IsrParams { now_ms: 0, lag_max_ms: 10_000, min_isr: 2 };

    fn registration(isr: &[i32], partition_epoch: i32) -> PartitionRegistration {
        PartitionRegistration {
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            leader: 1,
            leader_epoch: 4,
            partition_epoch,
            ..PartitionRegistration::default()
        }
    }

    fn offsets(end: i64, high_watermark: i64) -> LogOffsets {
        let end = Offset(end);
        let high_watermark = Offset(high_watermark);
        LogOffsets { start: Offset(0), end, held: end, high_watermark }
    }

    fn fetch(replica: i32, broker_epoch: i64, at: i64) -> ReplicaFetch {
        let fetch_offset = Offset(at);
        let log_start_offset = Offset(0);
        ReplicaFetch { replica, broker_epoch, fetch_offset, log_start_offset }
    }

    /// Each broker's epoch is 100 plus its id.
    fn alive(id: i32) -> Option<BrokerStatus> {
        Some(BrokerStatus { epoch: 100 + i64::from(id), is_active: true })
    }

    fn isr_params(now_ms: i64) -> IsrParams {
        IsrParams { now_ms, ..TERMS }
    }

    #[test]
    fn the_high_watermark_is_the_lowest_log_end_offset_in_the_isr() {
        let mut leader = Leader::new(1, &registration(&[1, 2, 3], 0), Offset(5), 0);
        let at = offsets(9, 5);
        assert_eq!(leader.high_watermark(&at, &TERMS, &alive), Offset(5), "nobody has said anything yet");
        leader.update_follower_fetch_state(&fetch(2, 102, 9), &at, 0, &alive).unwrap();
        assert_eq!(leader.high_watermark(&at, &TERMS, &alive), Offset(5));
        leader.update_follower_fetch_state(&fetch(3, 103, 7), &at, 0, &alive).unwrap();
        assert_eq!(leader.high_watermark(&at, &TERMS, &alive), Offset(7));
        let unflushed = LogOffsets { held: Offset(6), ..at };
        assert_eq!(leader.high_watermark(&unflushed, &TERMS, &alive), Offset(6));
        assert_eq!(
            leader.update_follower_fetch_state(&fetch(4, 104, 9), &at, 0, &alive),
            Err(FollowerFetchError::NoReplica)
        );
    }

    #[test]
    fn kip_966_nothing_is_committed_below_min_isr() {
        let mut leader = Leader::new(1, &registration(&[1], 0), Offset(5), 0);
        let at = offsets(9, 5);
        assert!(leader.is_under_min_isr(&TERMS) && !leader.may_acknowledge(&TERMS));
        assert_eq!(leader.high_watermark(&at, &TERMS, &alive), Offset(5));
        let alone = IsrParams { min_isr: 1, ..isr_params(60_000) };
        assert_eq!(leader.high_watermark(&at, &alone, &alive), Offset(9));
        leader.update_follower_fetch_state(&fetch(2, 102, 9), &at, 0, &alive).unwrap();
        assert!(leader.maybe_expand_isr(2, &at, &alive) && leader.may_acknowledge(&TERMS));
        assert_eq!(
            leader.high_watermark(&at, &TERMS, &alive),
            Offset(5),
            "it is not in sync before it is decided"
        );
        leader.follow(&registration(&[1, 2], 1), 0);
        assert_eq!(leader.high_watermark(&at, &TERMS, &alive), Offset(9));
        let mut lone = registration(&[1], 0);
        lone.replicas = vec![1];
        assert!(
            !Leader::new(1, &lone, Offset(0), 0).is_under_min_isr(&TERMS),
            "there is no second one to wait for"
        );
    }

    #[test]
    fn the_isr_expands_when_a_replica_catches_up_and_shrinks_when_it_lags() {
        let mut leader = Leader::new(1, &registration(&[1, 2], 0), Offset(5), 0);
        let at = offsets(9, 6);
        leader.update_follower_fetch_state(&fetch(3, 103, 4), &at, 0, &alive).unwrap();
        assert!(!leader.maybe_expand_isr(3, &at, &alive), "below the start of the epoch");
        leader.update_follower_fetch_state(&fetch(3, 103, 6), &at, 0, &alive).unwrap();
        assert!(leader.maybe_expand_isr(3, &at, &alive));
        assert!(!leader.maybe_shrink_isr(&at, &isr_params(99_000)), "one thing at a time");
        let proposal = leader.proposal(&alive).unwrap();
        assert_eq!(proposal.isr, [(1, 101), (2, -1), (3, 103)]);
        leader.update_follower_fetch_state(&fetch(2, 102, 9), &at, 0, &alive).unwrap();
        assert_eq!(leader.high_watermark(&at, &TERMS, &alive), Offset(6), "it is waited for already");
        let granted = CommittedIsr { leader_epoch: LeaderEpoch(4), partition_epoch: 1, isr: vec![1, 2, 3] };
        assert_eq!(leader.on_isr_committed(granted), AlterPartitionOutcome::Done);
        leader.update_follower_fetch_state(&fetch(2, 102, 9), &at, 11_000, &alive).unwrap();
        assert!(leader.maybe_shrink_isr(&at, &isr_params(11_001)));
        assert_eq!(leader.proposal(&alive).unwrap().isr, [(1, 101), (2, 102)]);
        assert_eq!(leader.high_watermark(&at, &isr_params(11_001), &alive), Offset(6), "until it is decided");
        assert_eq!(leader.on_isr_rejected(1, ErrorCode::RequestTimedOut), AlterPartitionOutcome::Retry);
        leader.follow(&registration(&[1, 2], 2), 11_001);
        assert_eq!(leader.proposal(&alive), None);
        assert_eq!(leader.high_watermark(&at, &isr_params(11_001), &alive), Offset(9));
    }

    #[test]
    fn a_follower_that_reaches_the_end_offset_of_its_previous_fetch_stays_in_sync() {
        let mut leader = Leader::new(1, &registration(&[1, 2], 0), Offset(0), 0);
        for step in 0..10 {
            let at = offsets(step * 10 + 10, 0);
            leader.update_follower_fetch_state(&fetch(2, 102, step * 10), &at, step * 5_000, &alive).unwrap();
        }
        assert!(!leader.maybe_shrink_isr(&offsets(100, 0), &isr_params(45_000)));
    }

    #[test]
    fn kafka_14139_a_stale_broker_epoch_is_rejected_and_cannot_join_the_isr() {
        let mut leader = Leader::new(1, &registration(&[1, 2], 0), Offset(5), 0);
        let at = offsets(9, 6);
        let rejected = leader.update_follower_fetch_state(&fetch(3, 99, 9), &at, 0, &alive);
        assert_eq!(rejected, Err(FollowerFetchError::StaleBrokerEpoch));
        // The fetch arrived before the metadata about the restart.
        leader.update_follower_fetch_state(&fetch(3, 103, 9), &at, 0, &alive).unwrap();
        let restarted = |id| Some(BrokerStatus { epoch: 200 + i64::from(id), is_active: true });
        assert!(!leader.maybe_expand_isr(3, &at, &restarted));
        let fenced = |id| alive(id).map(|broker_status| BrokerStatus { is_active: false, ..broker_status });
        assert!(!leader.maybe_expand_isr(3, &at, &fenced));
        assert!(leader.maybe_expand_isr(3, &at, &alive));
        assert_eq!(
            leader.proposal(&restarted).unwrap().isr[2],
            (3, 103),
            "the controller is told who caught up"
        );
        assert_eq!(leader.on_isr_rejected(0, ErrorCode::IneligibleReplica), AlterPartitionOutcome::Done);
        assert_eq!(leader.proposal(&alive), None);
    }

    #[test]
    fn kip_903_the_broker_epoch_that_caught_up_is_proposed_not_a_later_one() {
        let mut leader = Leader::new(1, &registration(&[1, 2], 0), Offset(5), 0);
        let at = offsets(9, 6);
        leader.update_follower_fetch_state(&fetch(3, 103, 6), &at, 0, &alive).unwrap();
        assert!(leader.maybe_expand_isr(3, &at, &alive));
        let started_again = |id: i32| Some(BrokerStatus { epoch: 200 + i64::from(id), is_active: true });
        leader.update_follower_fetch_state(&fetch(3, 203, 0), &at, 0, &started_again).unwrap();
        let proposal = leader.proposal(&started_again).unwrap();
        assert_eq!(proposal.isr.last(), Some(&(3, 103)), "which the controller refuses");
        assert_eq!(leader.on_isr_rejected(0, ErrorCode::IneligibleReplica), AlterPartitionOutcome::Done);
        assert!(!leader.maybe_expand_isr(3, &at, &started_again), "it has nothing yet");
    }

    #[test]
    fn a_response_to_an_old_proposal_changes_nothing() {
        let mut leader = Leader::new(1, &registration(&[1, 2, 3], 7), Offset(5), 0);
        let old = |leader_epoch, partition_epoch| CommittedIsr {
            leader_epoch: LeaderEpoch(leader_epoch),
            partition_epoch,
            isr: vec![1],
        };
        assert_eq!(leader.on_isr_committed(old(3, 9)), AlterPartitionOutcome::AwaitMetadata);
        assert_eq!(leader.on_isr_committed(old(4, 6)), AlterPartitionOutcome::AwaitMetadata);
        assert_eq!(leader.isr(), [1, 2, 3]);
        leader.follow(&registration(&[1], 6), 0);
        assert_eq!(leader.isr(), [1, 2, 3]);
    }
}
