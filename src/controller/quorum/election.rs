//! Quorum leader election: pre-votes, votes, and the transitions between roles.

use klamm_protocol::ErrorCode;
use klamm_types::{LeaderEpoch, Offset};

use super::log::{ElectionState, LogFailure, QuorumLog};
use super::message::{BeginEpoch, EndEpoch, EpochEnd, Leadership, Request, Response, Vote};
use super::role::{FollowerState, Role, Votes};
use super::voters::{Endpoint, ReplicaKey};
use super::{CallFailure, Quorum};

/// How often a node that may not vote yet polls the other voters.
const DISCOVERY_BACKOFF_MS: i64 = 100;

impl<L: QuorumLog> Quorum<L> {
    pub(super) fn handle_vote_request(&mut self, now_ms: i64, vote: &Vote) -> Result<Response, LogFailure> {
        if vote.epoch < self.state.epoch {
            self.meet(now_ms, vote)?;
            return Ok(self.vote_response(ErrorCode::FencedLeaderEpoch, false));
        }
        if !vote.voter.matches(&self.local) && vote.voter.id >= 0 {
            return Ok(self.vote_response(ErrorCode::InvalidVoterKey, false));
        }
        if self.is_unknown_voter(vote.candidate.id, vote.epoch) {
            return Ok(self.vote_response(ErrorCode::None, false));
        }
        if vote.epoch > self.state.epoch {
            self.become_unattached(now_ms, vote.epoch)?;
        }
        self.meet(now_ms, vote)?;
        let granted = self.may_vote && self.would_grant(vote);
        if granted && !vote.pre_vote && self.state.voted.is_none() {
            self.state.voted = Some(vote.candidate);
            self.store()?;
            // After granting a vote, give the candidate a full timeout before competing with it.
            let election_deadline_ms = now_ms + self.random_election_timeout();
            self.change_role(Role::Unattached { election_deadline_ms });
        }
        Ok(self.vote_response(ErrorCode::None, granted))
    }

    /// Whether a non-voter claims a higher epoch while this node has a live leader. A voter that was added without this
    /// node's knowledge is accepted once the leader is lost.
    fn is_unknown_voter(&self, id: i32, epoch: LeaderEpoch) -> bool {
        self.hears_leader() && epoch > self.state.epoch && self.membership.voters().get(id).is_none()
    }

    fn vote_response(&self, error: ErrorCode, granted: bool) -> Response {
        Response::Vote { error, leadership: self.leadership(), granted }
    }

    fn would_grant(&self, vote: &Vote) -> bool {
        let is_current = vote.last >= self.last();
        if vote.pre_vote {
            return match &self.role {
                // A follower with a live leader rejects pre-votes.
                Role::Follower(following) => is_current && !following.has_fetched,
                Role::Leader(_) => false,
                _ => is_current,
            };
        }
        match self.state.voted {
            Some(voted) => voted.matches(&vote.candidate),
            None => {
                let waits = matches!(self.role, Role::Unattached { .. } | Role::Prospective { .. });
                waits && self.state.leader_id.is_none() && is_current
            }
        }
    }

    /// The last epoch and end offset of this node's log.
    pub(super) fn last(&self) -> EpochEnd {
        EpochEnd { epoch: self.log.last_epoch(), end_offset: self.log.end_offset() }
    }

    /// Records a voter with an empty log while this node's log is also empty. If all voters have empty logs, the
    /// cluster is new and this node may vote.
    fn meet(&mut self, now_ms: i64, vote: &Vote) -> Result<(), LogFailure> {
        let empty = EpochEnd { epoch: LeaderEpoch(0), end_offset: Offset::ZERO };
        let is_new = self.may_form_cluster && vote.last == empty && self.last() == empty;
        if !is_new || !self.membership.voters().contains(&vote.candidate) {
            return Ok(());
        }
        self.met.insert(vote.candidate.id, vote.candidate);
        if !self.may_vote && self.other_voter_ids().all(|id| self.met.contains_key(&id)) {
            self.log.allow_vote()?;
            self.may_vote = true;
            if let Role::Unattached { election_deadline_ms } = &mut self.role {
                // Jitter, so that nodes started together do not all become candidates at once.
                *election_deadline_ms = now_ms + self.random.below(self.settings.election_timeout_ms / 2);
            }
        }
        Ok(())
    }

    pub(super) fn handle_vote_response(
        &mut self,
        now_ms: i64,
        target: i32,
        vote: &Vote,
        error: ErrorCode,
        leadership: &Leadership,
        granted: bool,
    ) -> Result<(), LogFailure> {
        self.learn(now_ms, leadership)?;
        if vote.epoch != self.state.epoch {
            return Ok(());
        }
        if let Role::Unattached { .. } = self.role {
            // A node that may not vote yet polls again later.
            self.calls.back_off(target, now_ms + DISCOVERY_BACKOFF_MS);
            return Ok(());
        }
        let votes = match &mut self.role {
            Role::Prospective { votes, .. } if vote.pre_vote => votes,
            Role::Candidate { votes, .. } if !vote.pre_vote => votes,
            _ => return Ok(()),
        };
        if error == ErrorCode::None {
            votes.record(target, granted);
            return self.count(now_ms);
        }
        self.calls.back_off(target, now_ms + self.settings.retry_backoff_ms);
        Ok(())
    }

    /// A voter of Kafka 3 has no pre-vote. Only a real election can show whether it would vote for this node, so it
    /// counts as granting.
    pub(super) fn handle_unsupported_pre_vote(&mut self, now_ms: i64, target: i32) -> Result<(), LogFailure> {
        if let Role::Prospective { votes, .. } = &mut self.role {
            votes.record(target, true);
            return self.count(now_ms);
        }
        // A node that may not vote yet learns of the leader from the responses to its pre-votes, or else to a fetch.
        if let Some(endpoint) = self.voter_endpoint(target) {
            self.send(now_ms, target, endpoint, Request::Fetch(self.next_fetch(0)));
        }
        Ok(())
    }

    /// Changes the role if the election is won or lost.
    fn count(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        let voters = self.membership.voters();
        let majority = voters.majority();
        let all = voters.len();
        let count = |ids: &std::collections::BTreeSet<i32>| {
            ids.iter().filter(|id| voters.get(**id).is_some()).count()
        };
        match &mut self.role {
            Role::Prospective { votes, .. } => {
                if count(&votes.granted) >= majority {
                    return self.become_candidate(now_ms);
                }
                if count(&votes.rejected) > all - majority {
                    return self.abandon_pre_vote(now_ms);
                }
            }
            Role::Candidate { votes, backoff_until_ms, .. } => {
                if count(&votes.granted) >= majority {
                    let granting: Vec<i32> = votes.granted.iter().copied().collect();
                    return self.become_leader(now_ms, &granting);
                }
                if count(&votes.rejected) > all - majority && backoff_until_ms.is_none() {
                    let backoff_ms = 1 + self.random.below(self.settings.election_backoff_ms_max);
                    *backoff_until_ms = Some(now_ms + backoff_ms);
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn handle_begin_epoch_request(
        &mut self,
        now_ms: i64,
        begin: &BeginEpoch,
    ) -> Result<Response, LogFailure> {
        let error = if begin.epoch < self.state.epoch {
            ErrorCode::FencedLeaderEpoch
        } else if begin.voter.id >= 0 && !begin.voter.matches(&self.local) {
            ErrorCode::InvalidVoterKey
        } else if self.is_unknown_voter(begin.leader_id, begin.epoch) {
            ErrorCode::InconsistentVoterSet
        } else {
            let endpoint = self.reachable(&begin.leader_endpoints);
            let leadership = Leadership { leader_id: Some(begin.leader_id), epoch: begin.epoch, endpoint };
            self.learn(now_ms, &leadership)?;
            ErrorCode::None
        };
        Ok(Response::BeginEpoch { error, leadership: self.leadership() })
    }

    /// Schedules an election. The preferred successor, which has the longest log, starts first.
    pub(super) fn handle_end_epoch_request(
        &mut self,
        now_ms: i64,
        end: &EndEpoch,
    ) -> Result<Response, LogFailure> {
        if end.epoch < self.state.epoch {
            let leadership = self.leadership();
            return Ok(Response::EndEpoch { error: ErrorCode::FencedLeaderEpoch, leadership });
        }
        if self.is_unknown_voter(end.leader_id, end.epoch) {
            let leadership = self.leadership();
            return Ok(Response::EndEpoch { error: ErrorCode::InconsistentVoterSet, leadership });
        }
        let endpoint = self.reachable(&end.leader_endpoints);
        self.learn(now_ms, &Leadership { leader_id: Some(end.leader_id), epoch: end.epoch, endpoint })?;
        let position = end.preferred.iter().position(|preferred| preferred.matches(&self.local));
        let wait_ms = match position {
            Some(0) => 0,
            Some(position) => {
                let step_ms = self.settings.retry_backoff_ms << position.min(10);
                step_ms.min(self.settings.election_backoff_ms_max) + self.random.below(step_ms)
            }
            None => self.settings.election_backoff_ms_max,
        };
        if let Role::Follower(following) = &mut self.role
            && following.leader_id == end.leader_id
        {
            following.fetch_deadline_ms = following.fetch_deadline_ms.min(now_ms + wait_ms);
            // The leader has resigned, so pre-votes may be granted.
            following.has_fetched = false;
        }
        Ok(Response::EndEpoch { error: ErrorCode::None, leadership: self.leadership() })
    }

    /// Updates the epoch and leader from another node's message.
    pub(super) fn learn(&mut self, now_ms: i64, leadership: &Leadership) -> Result<(), LogFailure> {
        if leadership.epoch < self.state.epoch {
            return Ok(());
        }
        let leader = leadership.leader_id.filter(|id| *id >= 0 && *id != self.local.id);
        let endpoint = leader.and_then(|id| leadership.endpoint.clone().or_else(|| self.voter_endpoint(id)));
        if let (Some(leader), Some(endpoint)) = (leader, endpoint) {
            let is_known = match &self.role {
                Role::Follower(_) | Role::Leader(_) | Role::Resigned { .. } => true,
                // This node lost contact with that leader, so another node's report must not cancel the pre-vote.
                Role::Prospective { lost, .. } => lost.is_some() && self.state.leader_id == Some(leader),
                _ => false,
            };
            if leadership.epoch > self.state.epoch || !is_known {
                return self.become_follower(now_ms, leadership.epoch, leader, endpoint);
            }
        } else if leadership.epoch > self.state.epoch {
            return self.become_unattached(now_ms, leadership.epoch);
        }
        Ok(())
    }

    pub(super) fn handle_call_failure(&mut self, now_ms: i64, target: i32, failure: CallFailure) {
        self.handle_new_voter_failure(target, failure);
        if let Role::Follower(following) = &mut self.role
            && following.leader_id == target
            && failure == CallFailure::Rejected
        {
            // The leader's process is gone, so skip the fetch timeout. If that is wrong, voters that still reach the
            // leader reject the pre-vote and no harm is done.
            let soon_ms = now_ms + self.random.below(self.settings.election_timeout_ms / 4);
            following.fetch_deadline_ms = following.fetch_deadline_ms.min(soon_ms);
            following.has_fetched = false;
        }
    }

    pub(super) fn tick_unattached(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        let Role::Unattached { election_deadline_ms } = self.role else { return Ok(()) };
        if self.may_stand() {
            if election_deadline_ms <= now_ms || self.is_only_voter() {
                return self.become_prospective(now_ms, None);
            }
            return Ok(());
        }
        if election_deadline_ms <= now_ms {
            self.role = Role::Unattached { election_deadline_ms: now_ms + self.settings.election_timeout_ms };
        }
        if !self.may_vote
            && self.may_form_cluster
            && self.membership.voters().contains(&self.local)
            && self.last().end_offset == Offset::ZERO
        {
            if election_deadline_ms <= now_ms && self.is_only_voter() {
                // There are no other voters to wait for, and an existing leader would have announced itself by now.
                self.log.allow_vote()?;
                self.may_vote = true;
                return self.become_prospective(now_ms, None);
            }
            self.request_votes(now_ms, true, &Votes::default());
            return Ok(());
        }
        self.discover_leader(now_ms);
        Ok(())
    }

    pub(super) fn tick_votes(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        match &mut self.role {
            Role::Prospective { votes, election_deadline_ms, .. } => {
                if *election_deadline_ms <= now_ms {
                    return self.abandon_pre_vote(now_ms);
                }
                let votes = std::mem::take(votes);
                self.request_votes(now_ms, true, &votes);
                if let Role::Prospective { votes: position, .. } = &mut self.role {
                    *position = votes;
                }
                self.count(now_ms)
            }
            Role::Candidate { votes, election_deadline_ms, backoff_until_ms } => {
                if backoff_until_ms.unwrap_or(*election_deadline_ms) <= now_ms {
                    return self.become_prospective(now_ms, None);
                }
                let votes = std::mem::take(votes);
                self.request_votes(now_ms, false, &votes);
                if let Role::Candidate { votes: position, .. } = &mut self.role {
                    *position = votes;
                }
                self.count(now_ms)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn tick_resigned(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        let Role::Resigned { election_deadline_ms, preferred, unacknowledged } = &self.role else {
            return Ok(());
        };
        if self.is_only_voter() {
            return self.become_prospective(now_ms, None);
        }
        if *election_deadline_ms <= now_ms {
            return self.become_unattached(now_ms, LeaderEpoch(self.state.epoch.0.saturating_add(1)));
        }
        let end = EndEpoch {
            leader_id: self.local.id,
            epoch: self.state.epoch,
            preferred: preferred.clone(),
            leader_endpoints: self.endpoints.clone(),
        };
        let unacknowledged = unacknowledged.clone();
        for (key, endpoint) in
            self.other_voters().into_iter().filter(|(key, _)| unacknowledged.contains(&key.id))
        {
            self.send(now_ms, key.id, endpoint, Request::EndEpoch(end.clone()));
        }
        // The next leader announces itself only to voters.
        if !self.may_stand() {
            self.discover_leader(now_ms);
        }
        Ok(())
    }

    fn request_votes(&mut self, now_ms: i64, pre_vote: bool, votes: &Votes) {
        for (voter, endpoint) in self.other_voters() {
            if votes.is_open(voter.id) {
                let candidate = self.local;
                let epoch = self.state.epoch;
                let last = self.last();
                let vote = Vote { candidate, voter, epoch, last, pre_vote };
                self.send(now_ms, voter.id, endpoint, Request::Vote(vote));
            }
        }
    }

    /// Moves to `epoch` without a known leader. The epoch must not be below the current one.
    pub(super) fn become_unattached(&mut self, now_ms: i64, epoch: LeaderEpoch) -> Result<(), LogFailure> {
        // Keep a pending deadline, so that repeated epoch bumps cannot postpone this node's election forever.
        let election_deadline_ms = match &self.role {
            Role::Unattached { election_deadline_ms }
            | Role::Prospective { election_deadline_ms, .. }
            | Role::Candidate { election_deadline_ms, .. }
                if *election_deadline_ms > now_ms =>
            {
                *election_deadline_ms
            }
            _ => now_ms + self.random_election_timeout(),
        };
        if epoch > self.state.epoch {
            self.state = ElectionState { epoch, leader_id: None, voted: None };
            self.store()?;
        }
        self.change_role(Role::Unattached { election_deadline_ms });
        Ok(())
    }

    fn become_prospective(&mut self, now_ms: i64, lost: Option<Endpoint>) -> Result<(), LogFailure> {
        let election_deadline_ms = now_ms + self.random_election_timeout();
        self.change_role(Role::Prospective { votes: Votes::of(self.local.id), election_deadline_ms, lost });
        self.tick_votes(now_ms)
    }

    /// The pre-vote was lost or timed out: returns to the previous leader, or to Unattached.
    fn abandon_pre_vote(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        let lost = match &mut self.role {
            Role::Prospective { lost, .. } => lost.take(),
            _ => None,
        };
        match (self.state.leader_id, lost) {
            (Some(leader), Some(endpoint)) => {
                self.become_follower(now_ms, self.state.epoch, leader, endpoint)
            }
            _ => {
                let election_deadline_ms =
                    now_ms + self.random.below(self.settings.election_backoff_ms_max) + 1;
                self.change_role(Role::Unattached { election_deadline_ms });
                Ok(())
            }
        }
    }

    /// Handles a follower's fetch timeout.
    pub(super) fn lose_leader(&mut self, now_ms: i64, endpoint: Endpoint) -> Result<(), LogFailure> {
        if self.may_stand() {
            return self.become_prospective(now_ms, Some(endpoint));
        }
        let election_deadline_ms = now_ms + self.random_election_timeout();
        self.change_role(Role::Unattached { election_deadline_ms });
        Ok(())
    }

    fn become_candidate(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        let epoch = LeaderEpoch(self.state.epoch.0.saturating_add(1));
        if self.is_only_voter() {
            // Its own vote decides, so the election state is stored only once, with this node as the leader.
            self.state = ElectionState { epoch, leader_id: None, voted: None };
            return self.become_leader(now_ms, &[self.local.id]);
        }
        self.state = ElectionState { epoch, leader_id: None, voted: Some(self.local) };
        self.store()?;
        let election_deadline_ms = now_ms + self.random_election_timeout();
        let votes = Votes::of(self.local.id);
        self.change_role(Role::Candidate { votes, election_deadline_ms, backoff_until_ms: None });
        self.tick_votes(now_ms)
    }

    pub(super) fn become_follower(
        &mut self,
        now_ms: i64,
        epoch: LeaderEpoch,
        leader_id: i32,
        endpoint: Endpoint,
    ) -> Result<(), LogFailure> {
        let voted = self.state.voted.filter(|_| epoch == self.state.epoch);
        let state = ElectionState { epoch, leader_id: Some(leader_id), voted };
        if state != self.state {
            self.state = state;
            self.store()?;
        }
        self.change_role(Role::Follower(FollowerState {
            leader_id,
            endpoint,
            fetch_deadline_ms: now_ms + self.settings.fetch_timeout_ms,
            has_fetched: false,
            download: None,
            update_due_ms: now_ms,
            has_updated_leader: false,
        }));
        Ok(())
    }

    /// Resigns, listing the other voters by log end offset as the preferred successors.
    pub(super) fn become_resigned(&mut self, now_ms: i64) {
        let preferred: Vec<ReplicaKey> = match &self.role {
            Role::Leader(leader_state) => {
                leader_state.voters_by_progress(self.membership.voters(), &self.local)
            }
            _ => Vec::new(),
        };
        let unacknowledged = self.other_voter_ids().collect();
        let election_deadline_ms = now_ms + self.random_election_timeout();
        self.change_role(Role::Resigned { election_deadline_ms, preferred, unacknowledged });
    }

    /// Discards the previous role's in-flight requests and, on a leader, fails the requests that wait for it.
    pub(super) fn change_role(&mut self, role: Role) {
        self.calls.forget();
        if let Role::Leader(leader_state) = std::mem::replace(&mut self.role, role) {
            self.close_leader_state(*leader_state);
        }
    }
}
