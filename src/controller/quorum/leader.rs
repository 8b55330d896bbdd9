//! The quorum leader: replica progress, the high watermark, check-quorum, and delayed fetches.

use std::collections::BTreeMap;

use klamm_protocol::messages::kraft_version_record::KRaftVersionRecord;
use klamm_protocol::messages::leader_change_message::{LeaderChangeMessage, Voter as LeaderVoter};
use klamm_protocol::{ErrorCode, Message, encode_to_bytes};
use klamm_record::{BatchBuilder, Compression, ControlType};
use klamm_types::Offset;

use super::Quorum;
use super::log::{LogFailure, QuorumLog};
use super::message::{BeginEpoch, Fetched, Leadership, Request, Response};
use super::role::{DelayedFetch, LeaderState, ReplicaProgress, Role, agreed};
use super::voters::{ReplicaKey, Voter, VoterSet};

/// An observer is forgotten after this long without a fetch.
const OBSERVER_SESSION_MS: i64 = 300_000;

/// A leader resigns if no majority fetches within 1.5 fetch timeouts (KAFKA-15489).
const CHECK_QUORUM_HALVES: i64 = 3;

impl<L: QuorumLog> Quorum<L> {
    /// Starts the epoch with a LeaderChange record, which must be committed before the high watermark advances.
    pub(super) fn become_leader(&mut self, now_ms: i64, granting: &[i32]) -> Result<(), LogFailure> {
        let epoch_start = self.log.end_offset();
        self.state.leader_id = Some(self.local.id);
        self.store()?;
        self.heard_quorum_ms = now_ms;
        let begin = self.first_batch(now_ms, granting)?;
        self.change_role(Role::Leader(Box::new(LeaderState {
            epoch_start,
            began_ms: now_ms,
            replicas: BTreeMap::new(),
            notified_ms: BTreeMap::new(),
            quorum_deadline_ms: now_ms + self.check_quorum_ms(),
            heard: std::collections::BTreeSet::new(),
            delayed: Vec::new(),
            change: None,
            described: BTreeMap::new(),
            notify_due_ms: now_ms,
        })));
        self.append_and_flush(now_ms, &begin)?;
        self.tick_leader(now_ms)
    }

    fn check_quorum_ms(&self) -> i64 {
        self.settings.fetch_timeout_ms * CHECK_QUORUM_HALVES / 2
    }

    /// LeaderChange, followed by `kraft.version` and the voters if those are not in the log yet.
    fn first_batch(&mut self, now_ms: i64, granting: &[i32]) -> Result<Vec<u8>, LogFailure> {
        // Kafka 4.3 defines a version with directory ids, but neither writes nor reads it.
        let voter = |voter_id: i32| LeaderVoter { voter_id, ..LeaderVoter::default() };
        let change = LeaderChangeMessage {
            leader_id: self.local.id,
            voters: self.membership.voters().iter().map(|known| voter(known.key.id)).collect(),
            granting_voters: granting.iter().map(|id| voter(*id)).collect(),
            ..LeaderChangeMessage::default()
        };
        let mut batch = BatchBuilder::new(Compression::NONE).control();
        batch.append_control(now_ms, ControlType::LeaderChange, &encoded(&change, 0)?);
        if let Some(voters) = self.initial_voters() {
            append_dynamic_voters(&mut batch, now_ms, &voters)?;
        } else if let Some(voters) = self.voters_with_own_endpoints() {
            batch.append_control(now_ms, ControlType::KRaftVoters, &encoded(&voters.to_record(), 0)?);
        }
        batch.build().map(|bytes| bytes.to_vec()).map_err(|error| LogFailure(error.to_string()))
    }

    /// The corrected voters, if the log has other endpoints for this node. A leader cannot send UpdateRaftVoter.
    fn voters_with_own_endpoints(&self) -> Option<VoterSet> {
        let voters = self.membership.voters();
        let known = voters.get(self.local.id).filter(|known| known.key == self.local)?;
        let is_outdated = self.endpoints.iter().any(|endpoint| !known.endpoints.contains(endpoint));
        (is_outdated && self.membership.kraft_version() > 0).then(|| voters.with(self.own_voter()))
    }

    /// The voters of a new cluster, with the directory ids they reported, or those of the bootstrap snapshot.
    fn initial_voters(&self) -> Option<VoterSet> {
        let voters = self.membership.voters();
        match self.membership.voters_offset() {
            Some(offset) => (offset < Offset::ZERO).then(|| voters.clone()),
            None => {
                let meet = |voter: &Voter| {
                    let key = if voter.key.id == self.local.id {
                        Some(self.local)
                    } else {
                        self.met.get(&voter.key.id).copied()
                    };
                    key.filter(|key| !key.directory_id.is_zero()).map(|key| Voter { key, ..voter.clone() })
                };
                let is_new = self.forms_dynamic_quorum && self.log.end_offset() == Offset::ZERO;
                is_new.then(|| voters.iter().map(meet).collect())?
            }
        }
    }

    /// Appends and flushes, then updates the high watermark and completes delayed fetches.
    pub(super) fn append_and_flush(&mut self, now_ms: i64, batches: &[u8]) -> Result<(), LogFailure> {
        let from = self.log.end_offset();
        self.log.append_as_leader(batches, self.state.epoch)?;
        self.log.flush()?;
        self.membership.read_control_records(from, batches);
        self.update_high_watermark(now_ms)?;
        self.wake_fetches(now_ms, false)
    }

    pub(super) fn tick_leader(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        let alone = self.is_only_voter();
        let Role::Leader(leader_state) = &mut self.role else { return Ok(()) };
        if alone {
            leader_state.quorum_deadline_ms = i64::MAX;
            self.heard_quorum_ms = now_ms;
        } else if leader_state.quorum_deadline_ms == i64::MAX {
            leader_state.quorum_deadline_ms =
                now_ms + self.settings.fetch_timeout_ms * CHECK_QUORUM_HALVES / 2;
        }
        if leader_state.quorum_deadline_ms <= now_ms {
            self.become_resigned(now_ms);
            return self.tick_resigned(now_ms);
        }
        let voters = self.membership.voters();
        leader_state.replicas.retain(|key, progress| {
            voters.contains(key) || now_ms - progress.last_fetch_ms < OBSERVER_SESSION_MS
        });
        self.wake_fetches(now_ms, false)?;
        self.tick_change(now_ms)?;
        self.send_begin_epoch(now_ms);
        Ok(())
    }

    /// Sends BeginQuorumEpoch to the voters that have not fetched recently.
    fn send_begin_epoch(&mut self, now_ms: i64) {
        let every_ms = (self.settings.fetch_timeout_ms / 2).max(1);
        let local = self.local;
        let epoch = self.state.epoch;
        let mut notify_due_ms = i64::MAX;
        for (voter, endpoint) in self.other_voters() {
            let ready = self.calls.is_ready(voter.id, now_ms);
            let Role::Leader(leader_state) = &mut self.role else { return };
            let fetched_ms = leader_state.progress(&voter).map(|progress| progress.last_fetch_ms);
            let notified_ms = leader_state.notified_ms.get(&voter.id).copied();
            let heard_ms = fetched_ms.max(notified_ms);
            let due_ms = heard_ms.map_or(now_ms, |heard_ms| heard_ms + every_ms);
            if due_ms > now_ms {
                notify_due_ms = notify_due_ms.min(due_ms);
            } else if ready {
                leader_state.notified_ms.insert(voter.id, now_ms);
                notify_due_ms = notify_due_ms.min(now_ms + every_ms);
                let begin = BeginEpoch {
                    leader_id: local.id,
                    epoch,
                    voter,
                    leader_endpoints: self.endpoints.clone(),
                };
                self.send(now_ms, voter.id, endpoint, Request::BeginEpoch(begin));
            }
        }
        if let Role::Leader(leader_state) = &mut self.role {
            leader_state.notify_due_ms = notify_due_ms;
        }
    }

    pub(super) fn handle_begin_epoch_response(
        &mut self,
        now_ms: i64,
        target: i32,
        error: ErrorCode,
        leadership: &Leadership,
    ) -> Result<(), LogFailure> {
        self.learn(now_ms, leadership)?;
        if error != ErrorCode::None {
            self.calls.back_off(target, now_ms + self.settings.retry_backoff_ms);
        }
        Ok(())
    }

    /// Records a replica's log end offset.
    pub(super) fn note_progress(
        &mut self,
        now_ms: i64,
        replica: ReplicaKey,
        offset: Offset,
    ) -> Result<(), LogFailure> {
        let end_offset = self.log.end_offset();
        let check_quorum_ms = self.check_quorum_ms();
        let voters = self.membership.voters();
        let is_voter = voters.contains(&replica);
        let leads_as_voter = voters.contains(&self.local);
        let majority = voters.majority();
        let Role::Leader(leader_state) = &mut self.role else { return Ok(()) };
        let progress = leader_state.replicas.entry(replica).or_insert(ReplicaProgress {
            key: replica,
            offset,
            last_fetch_ms: now_ms,
            last_caught_up_ms: -1,
        });
        // The offset may decrease: the replica may have lost the tail of its log.
        progress.offset = offset;
        progress.last_fetch_ms = now_ms;
        if offset >= end_offset {
            progress.last_caught_up_ms = now_ms;
        }
        if is_voter {
            leader_state.heard.insert(replica.id);
            if leader_state.heard.len() + usize::from(leads_as_voter) >= majority {
                leader_state.heard.clear();
                leader_state.quorum_deadline_ms = now_ms + check_quorum_ms;
                self.heard_quorum_ms = now_ms;
            }
        }
        self.update_high_watermark(now_ms)
    }

    /// Advances the high watermark to the offset that a majority has, once that is past the start of this epoch.
    /// Records of earlier epochs are committed with the first record of this one (Raft §5.4.2).
    pub(super) fn update_high_watermark(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        let Role::Leader(leader_state) = &self.role else { return Ok(()) };
        let voters = self.membership.voters();
        let copy = |voter: &Voter| {
            if voter.key.matches(&self.local) {
                self.log.end_offset()
            } else {
                leader_state.progress(&voter.key).map_or(Offset::UNKNOWN, |progress| progress.offset)
            }
        };
        let Some(offset) = agreed(voters.iter().map(copy).collect(), voters.majority()) else {
            return Ok(());
        };
        if offset <= leader_state.epoch_start || self.high_watermark.is_some_and(|known| known >= offset) {
            return Ok(());
        }
        self.raise_high_watermark(offset);
        self.wake_fetches(now_ms, false)?;
        self.change_committed(now_ms)
    }

    /// Completes the delayed fetches that have new data or have timed out.
    pub(super) fn wake_fetches(&mut self, now_ms: i64, all: bool) -> Result<(), LogFailure> {
        let end_offset = self.log.end_offset();
        let high_watermark = self.high_watermark;
        let Role::Leader(leader_state) = &mut self.role else { return Ok(()) };
        let is_due = |delayed: &DelayedFetch| {
            all || delayed.deadline_ms <= now_ms
                || delayed.fetch.offset < end_offset
                || high_watermark.is_some_and(|offset| delayed.fetch.high_watermark < offset)
        };
        if !leader_state.delayed.iter().any(is_due) {
            return Ok(());
        }
        let (due, waiting) = std::mem::take(&mut leader_state.delayed).into_iter().partition(is_due);
        leader_state.delayed = waiting;
        let due: Vec<DelayedFetch> = due;
        for DelayedFetch { token, fetch, .. } in due {
            let fetched = self.content_for(&fetch)?;
            self.respond(token, Response::Fetch(fetched));
        }
        Ok(())
    }

    /// Fails the delayed fetches and the pending voter change with NOT_LEADER_OR_FOLLOWER.
    pub(super) fn close_leader_state(&mut self, leader_state: LeaderState) {
        let leadership = self.leadership();
        for delayed in leader_state.delayed {
            let fetched = Fetched::rejecting(ErrorCode::NotLeaderOrFollower, leadership.clone());
            self.respond(delayed.token, Response::Fetch(fetched));
        }
        if let Some(change) = leader_state.change {
            self.abort_change(&change, ErrorCode::NotLeaderOrFollower, "The leader has resigned.");
        }
    }

    /// The progress of all replicas, including the leader: voters first, then observers. Empty unless this node leads.
    pub fn replicas(&self, now_ms: i64) -> Vec<ReplicaProgress> {
        let Role::Leader(leader_state) = &self.role else { return Vec::new() };
        let voters = self.membership.voters();
        let of_voter = |voter: &Voter| {
            if voter.key.matches(&self.local) {
                let offset = self.log.end_offset();
                return ReplicaProgress {
                    key: self.local,
                    offset,
                    last_fetch_ms: now_ms,
                    last_caught_up_ms: now_ms,
                };
            }
            let unknown = ReplicaProgress {
                key: voter.key,
                offset: Offset::UNKNOWN,
                last_fetch_ms: -1,
                last_caught_up_ms: -1,
            };
            leader_state.progress(&voter.key).copied().unwrap_or(unknown)
        };
        let observers =
            leader_state.replicas.values().filter(|progress| !voters.contains(&progress.key)).copied();
        voters.iter().map(of_voter).chain(observers).collect()
    }
}

/// Adds the control records that set `kraft.version` to 1 and store the voters.
pub(super) fn append_dynamic_voters(
    batch: &mut BatchBuilder,
    now_ms: i64,
    voters: &VoterSet,
) -> Result<(), LogFailure> {
    let kraft = KRaftVersionRecord { kraft_version: 1, ..KRaftVersionRecord::default() };
    batch.append_control(now_ms, ControlType::KRaftVersion, &encoded(&kraft, 0)?);
    batch.append_control(now_ms, ControlType::KRaftVoters, &encoded(&voters.to_record(), 0)?);
    Ok(())
}

pub(super) fn encoded<M: Message>(message: &M, version: i16) -> Result<bytes::Bytes, LogFailure> {
    encode_to_bytes(message, version).map_err(|error| LogFailure(error.to_string()))
}
