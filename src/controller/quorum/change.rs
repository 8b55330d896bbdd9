//! Voter set changes (KIP-853): adding a caught-up voter, removing one by id and directory id, and updating endpoints.
//! Consecutive sets differ by at most one voter, so their majorities always overlap.

use klamm_protocol::ErrorCode;
use klamm_record::{BatchBuilder, Compression, ControlType};
use klamm_types::Offset;

use super::leader::encoded;
use super::log::{LogFailure, QuorumLog};
use super::message::{Request, Response, UpdateVoter};
use super::role::{Change, Kind, Role, Stage};
use super::voters::{Endpoint, ReplicaKey, Voter, VoterSet};
use super::{CallFailure, Quorum};

/// The versions of `kraft.version` that this node supports.
pub(super) const KRAFT_VERSIONS: (i16, i16) = (0, 1);

/// After this many fetch timeouts without a fetch, a voter may be replaced by another directory of the same node.
const SILENT_FETCH_TIMEOUTS: i64 = 5;

/// A requested change of the voter set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VoterChangeRequest {
    /// AddRaftVoter (80).
    Add {
        voter: Voter,
        /// How long the leader tries before it fails the request.
        timeout_ms: i64,
        /// Whether to respond after the commit rather than after the leader's append.
        ack_when_committed: bool,
    },
    /// RemoveRaftVoter (81).
    Remove { key: ReplicaKey },
}

/// The error for a rejected change.
type Rejected = (ErrorCode, String);

/// The error message for a new voter whose controller listener does not respond.
fn unreachable_voter(voter: &Voter, listener: &str, failure: CallFailure) -> String {
    let id = voter.key.id;
    let endpoint = Endpoint::named(&voter.endpoints, listener).or(voter.endpoints.first());
    let address = endpoint.map(|it| format!("{}:{}", it.host, it.port)).unwrap_or_default();
    let what = match failure {
        CallFailure::Rejected => "nothing listens",
        CallFailure::WrongNode => "another node is responding",
        CallFailure::Lost | CallFailure::Unsupported => "no controller is responding",
    };
    format!(
        "Node {id} was not added: {what} at {address}. Check the address, or restart the node with a controller \
        listener there: add {id}@{address} to its --quorum, or set process.roles=broker,controller and listeners."
    )
}

impl<L: QuorumLog> Quorum<L> {
    /// Handles AddRaftVoter or RemoveRaftVoter. The response is output with `token`.
    pub fn change_voters(
        &mut self,
        now_ms: i64,
        token: u64,
        request: VoterChangeRequest,
    ) -> Result<(), LogFailure> {
        let checked = self.check_change().and_then(|()| self.check_request(now_ms, &request));
        if let Err((error, message)) = checked {
            self.respond(token, Response::VoterChange { error, message: Some(message) });
            return Ok(());
        }
        match request {
            VoterChangeRequest::Add { voter, timeout_ms, ack_when_committed } => {
                let deadline_ms = now_ms.saturating_add(timeout_ms.max(1));
                let stage = Stage::CheckingVersions { voter, ack_when_committed };
                self.set_change(Change { token: Some(token), kind: Kind::Change, stage, deadline_ms });
            }
            VoterChangeRequest::Remove { key } => {
                let voters = self.membership.voters().without(key.id);
                self.write_voters(now_ms, Some(token), Kind::Change, &voters, i64::MAX)?;
            }
        }
        self.tick(now_ms)
    }

    /// The preconditions of every change.
    fn check_change(&self) -> Result<(), Rejected> {
        let Role::Leader(leader_state) = &self.role else {
            return Err((ErrorCode::NotLeaderOrFollower, "This node is not the quorum leader.".to_owned()));
        };
        if self.membership.kraft_version() < 1 {
            let message = "The voters are static (kraft.version 0): controller.quorum.voters defines them. Upgrade \
                           kraft.version to 1 first.";
            return Err((ErrorCode::UnsupportedVersion, message.to_owned()));
        }
        let committed = self.high_watermark.filter(|known| *known > leader_state.epoch_start);
        let is_settled = committed
            .is_some_and(|known| self.membership.voters_offset().is_none_or(|offset| offset < known));
        if leader_state.change.is_some() || !is_settled {
            let message =
                "Another voter change, or the leader's first record, is not committed yet. Try again.";
            return Err((ErrorCode::RequestTimedOut, message.to_owned()));
        }
        Ok(())
    }

    fn check_request(&self, now_ms: i64, request: &VoterChangeRequest) -> Result<(), Rejected> {
        let voters = self.membership.voters();
        match request {
            VoterChangeRequest::Add { voter, .. } => {
                let id = voter.key.id;
                if voters.get(id).is_some() {
                    return Err((ErrorCode::DuplicateVoter, format!("Node {id} is already a voter.")));
                }
                if voter.key.directory_id.is_zero() || voter.endpoints.is_empty() {
                    let message = format!("Node {id} needs a directory id and a listener to become a voter.");
                    return Err((ErrorCode::InvalidRequest, message));
                }
                if !self.is_caught_up(now_ms, &voter.key) {
                    let message = format!(
                        "Node {id} with directory {} has not caught up with the metadata log: start it as an \
                        observer first.",
                        voter.key.directory_id
                    );
                    return Err((ErrorCode::RequestTimedOut, message));
                }
                Ok(())
            }
            VoterChangeRequest::Remove { key } => {
                if voters.get(key.id).is_none_or(|voter| voter.key != *key) {
                    let message =
                        format!("Node {} with directory {} is not a voter.", key.id, key.directory_id);
                    return Err((ErrorCode::VoterNotFound, message));
                }
                if voters.len() == 1 {
                    let message = format!("Node {} is the only voter.", key.id);
                    return Err((ErrorCode::InvalidRequest, message));
                }
                self.check_remaining_voters(now_ms, &voters.without(key.id))
            }
        }
    }

    /// The remaining voters must have a caught-up majority.
    fn check_remaining_voters(&self, now_ms: i64, rest: &VoterSet) -> Result<(), Rejected> {
        let has_log =
            |voter: &&Voter| voter.key.matches(&self.local) || self.is_caught_up(now_ms, &voter.key);
        let count = rest.iter().filter(has_log).count();
        let majority = rest.majority();
        if count >= majority {
            return Ok(());
        }
        let message = format!(
            "Only {count} of the remaining voters have caught up, and a majority is {majority}: start the others \
            first."
        );
        Err((ErrorCode::RequestTimedOut, message))
    }

    fn is_caught_up(&self, now_ms: i64, key: &ReplicaKey) -> bool {
        let Role::Leader(leader_state) = &self.role else { return false };
        // A replica that has been silent for longer may have lost its directory.
        let silent_ms_max = 2 * self.settings.fetch_timeout_ms;
        leader_state.replicas.get(key).is_some_and(|progress| {
            progress.last_caught_up_ms >= 0 && now_ms - progress.last_fetch_ms < silent_ms_max
        })
    }

    fn set_change(&mut self, change: Change) {
        if let Role::Leader(leader_state) = &mut self.role {
            leader_state.change = Some(change);
        }
    }

    /// Appends the new voter set. It takes effect immediately, including for the commit of its own record.
    fn write_voters(
        &mut self,
        now_ms: i64,
        token: Option<u64>,
        kind: Kind,
        voters: &VoterSet,
        deadline_ms: i64,
    ) -> Result<(), LogFailure> {
        assert!(kind == Kind::Update || self.membership.voters().overlaps(voters), "one voter at a time");
        let mut batch = BatchBuilder::new(Compression::NONE).control();
        batch.append_control(now_ms, ControlType::KRaftVoters, &encoded(&voters.to_record(), 0)?);
        let bytes = batch.build().map_err(|error| LogFailure(error.to_string()))?;
        let end_offset = self.log.end_offset().next();
        self.set_change(Change { token, kind, stage: Stage::Committing { end_offset }, deadline_ms });
        self.append_and_flush(now_ms, &bytes)
    }

    pub(super) fn tick_change(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        let Role::Leader(leader_state) = &mut self.role else { return Ok(()) };
        let Some(change) = &leader_state.change else { return Ok(()) };
        if change.deadline_ms <= now_ms {
            let Some(change) = leader_state.change.take() else { return Ok(()) };
            let message = match &change.stage {
                Stage::CheckingVersions { voter, .. } => {
                    unreachable_voter(voter, &self.listener, CallFailure::Lost)
                }
                Stage::Committing { .. } => "The change was not committed in time.".to_owned(),
            };
            self.abort_change(&change, ErrorCode::RequestTimedOut, &message);
            return Ok(());
        }
        let Stage::CheckingVersions { voter, .. } = &change.stage else { return Ok(()) };
        let id = voter.key.id;
        let endpoints = voter.endpoints.clone();
        if let Some(endpoint) = self.reachable(&endpoints) {
            self.send(now_ms, id, endpoint, Request::ApiVersions);
        }
        Ok(())
    }

    /// If `target` is the voter being added, fails the change immediately, as Kafka does.
    pub(super) fn handle_new_voter_failure(&mut self, target: i32, failure: CallFailure) {
        let Role::Leader(leader_state) = &mut self.role else { return };
        let message = match &leader_state.change {
            Some(Change { kind: Kind::Change, stage: Stage::CheckingVersions { voter, .. }, .. })
                if voter.key.id == target =>
            {
                unreachable_voter(voter, &self.listener, failure)
            }
            _ => return,
        };
        if let Some(change) = leader_state.change.take() {
            self.abort_change(&change, ErrorCode::RequestTimedOut, &message);
        }
    }

    /// Adds the new voter if it supports the quorum's `kraft.version`.
    pub(super) fn handle_api_versions_response(
        &mut self,
        now_ms: i64,
        target: i32,
        error: ErrorCode,
        kraft_versions: (i16, i16),
    ) -> Result<(), LogFailure> {
        let Role::Leader(leader_state) = &mut self.role else { return Ok(()) };
        let is_requested = matches!(
            &leader_state.change,
            Some(Change { stage: Stage::CheckingVersions { voter, .. }, .. }) if voter.key.id == target
        );
        if !is_requested || error != ErrorCode::None {
            self.calls.back_off(target, now_ms + self.settings.retry_backoff_ms);
            return Ok(());
        }
        let Some(change) = leader_state.change.take() else { return Ok(()) };
        let still_there = matches!(&change.stage, Stage::CheckingVersions { voter, .. } if self.is_caught_up(now_ms, &voter.key));
        if !still_there {
            let message = format!("Node {target} no longer fetches from this leader.");
            self.abort_change(&change, ErrorCode::RequestTimedOut, &message);
            return Ok(());
        }
        let needed = self.membership.kraft_version();
        if kraft_versions.0 > needed || kraft_versions.1 < needed {
            let message = format!("Node {target} does not support kraft.version {needed}.");
            self.abort_change(&change, ErrorCode::InvalidRequest, &message);
            return Ok(());
        }
        let Stage::CheckingVersions { voter, ack_when_committed } = change.stage else { return Ok(()) };
        let voters = self.membership.voters().with(Voter { kraft_versions, ..voter });
        let token = change.token.filter(|_| ack_when_committed);
        self.write_voters(now_ms, token, change.kind, &voters, change.deadline_ms)?;
        if let (false, Some(token)) = (ack_when_committed, change.token) {
            self.respond(token, Response::VoterChange { error: ErrorCode::None, message: None });
        }
        Ok(())
    }

    /// Completes the pending change if the high watermark has passed it.
    pub(super) fn change_committed(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        let high_watermark = self.high_watermark.unwrap_or(Offset::UNKNOWN);
        let leads_on = self.membership.voters().contains(&self.local);
        let settled = self.membership.voters_offset().is_none_or(|offset| offset < high_watermark);
        let Role::Leader(leader_state) = &mut self.role else { return Ok(()) };
        let is_done = matches!(
            &leader_state.change,
            Some(Change { stage: Stage::Committing { end_offset }, .. }) if *end_offset <= high_watermark
        );
        if is_done && let Some(change) = leader_state.change.take() {
            self.respond_to_change(&change, ErrorCode::None, None);
        }
        if !leads_on && settled {
            // The leader's own removal is committed.
            self.become_resigned(now_ms);
        }
        Ok(())
    }

    pub(super) fn handle_update_voter_request(
        &mut self,
        now_ms: i64,
        token: u64,
        update: UpdateVoter,
    ) -> Result<(), LogFailure> {
        if let Some(error) = self.not_leading_in(update.epoch) {
            let leadership = self.leadership();
            self.respond(token, Response::UpdateVoter { error, leadership });
            return Ok(());
        }
        let error = match self.check_change() {
            _ if self.membership.kraft_version() < 1 => self.note_static_voter(update.voter),
            Err((error, _)) => error,
            Ok(()) if update.voter.endpoints.is_empty() => ErrorCode::InvalidRequest,
            Ok(()) => match self.membership.voters().get(update.voter.key.id) {
                Some(known) if *known == update.voter => ErrorCode::None,
                Some(known) if known.key == update.voter.key => {
                    let voters = self.membership.voters().with(update.voter);
                    return self.write_voters(now_ms, Some(token), Kind::Update, &voters, i64::MAX);
                }
                Some(_) | None if !self.may_replace_voter(now_ms, &update.voter.key) => {
                    ErrorCode::VoterNotFound
                }
                Some(known) => {
                    let voters = self.membership.voters().without(known.key.id);
                    return self.write_voters(now_ms, Some(token), Kind::Update, &voters, i64::MAX);
                }
                None => {
                    let deadline_ms = now_ms + self.settings.request_timeout_ms;
                    let stage = Stage::CheckingVersions { voter: update.voter, ack_when_committed: true };
                    self.set_change(Change { token: Some(token), kind: Kind::Update, stage, deadline_ms });
                    return Ok(());
                }
            },
        };
        let leadership = self.leadership();
        self.respond(token, Response::UpdateVoter { error, leadership });
        Ok(())
    }

    /// Whether the non-voter `key` may become its node's voter: its directory has never voted, and the node's old
    /// directory has long been silent. One UpdateRaftVoter request removes the old voter and the next adds the new one,
    /// so that consecutive sets differ by one.
    fn may_replace_voter(&self, now_ms: i64, key: &ReplicaKey) -> bool {
        let Role::Leader(leader_state) = &self.role else { return false };
        let is_new = !key.directory_id.is_zero() && !self.membership.has_known(key);
        let is_free = self.membership.voters().get(key.id).is_none_or(|known| {
            let heard_ms =
                leader_state.progress(&known.key).map_or(leader_state.began_ms, |it| it.last_fetch_ms);
            now_ms - heard_ms >= SILENT_FETCH_TIMEOUTS * self.settings.fetch_timeout_ms
                && self.check_remaining_voters(now_ms, &self.membership.voters().without(key.id)).is_ok()
        });
        is_new && is_free && self.is_caught_up(now_ms, key)
    }

    pub(super) fn abort_change(&mut self, change: &Change, error: ErrorCode, message: &str) {
        self.respond_to_change(change, error, Some(message.to_owned()));
    }

    fn respond_to_change(&mut self, change: &Change, error: ErrorCode, message: Option<String>) {
        let Some(token) = change.token else { return };
        let response = match change.kind {
            Kind::Change => Response::VoterChange { error, message },
            Kind::Update => Response::UpdateVoter { error, leadership: self.leadership() },
        };
        self.respond(token, response);
    }
}
