//! The KRaft quorum (KIP-595) as a pure state machine. Its inputs are messages and the time ([`Quorum::request`],
//! [`Quorum::response`], [`Quorum::tick`]), its outputs are messages to send ([`Quorum::take_outputs`]), and it stores
//! data through [`QuorumLog`].
//!
//! It implements pre-vote (KIP-996), check-quorum (KAFKA-15489), diverging epochs, snapshots (KIP-630) and dynamic
//! voters (KIP-853). Unlike in Kafka, a voter with a new directory may not vote until it has seen that all voters have
//! empty logs, or has fetched up to a leader's high watermark. This keeps a wiped voter from electing a leader that
//! lacks committed records (KAFKA-14077).
//!
//! Guarantees: each epoch has at most one leader; records below the high watermark are never truncated; the state that
//! a message depends on is durable before the message is output.

mod change;
mod election;
mod fetch;
mod follower;
mod leader;
mod log;
mod message;
mod role;
mod upgrade;
mod voters;
pub mod wire;

pub use change::VoterChangeRequest;
use klamm_protocol::ErrorCode;
use klamm_types::{LeaderEpoch, Offset};
pub use log::{AppendRejected, ElectionState, LogFailure, QuorumLog, SnapshotPart};
pub use message::{
    AddVoter, BeginEpoch, Content, EndEpoch, EpochEnd, Fetch, FetchSnapshot, Fetched, Leadership, Request,
    Response, SnapshotId, UpdateVoter, Vote,
};
pub use role::ReplicaProgress;
use role::{Calls, Role, SeededRandom};
pub use voters::{Endpoint, Membership, ReplicaKey, Voter, VoterSet};

/// The quorum's timeouts and limits.
#[derive(Clone, Copy, Debug)]
pub struct QuorumSettings {
    /// `controller.quorum.election.timeout.ms`: a voter without a leader starts an election after one to two times
    /// this.
    pub election_timeout_ms: i64,
    /// `controller.quorum.fetch.timeout.ms`: a follower considers the leader lost after this long without a response.
    pub fetch_timeout_ms: i64,
    /// `controller.quorum.election.backoff.max.ms`
    pub election_backoff_ms_max: i64,
    /// `controller.quorum.request.timeout.ms`
    pub request_timeout_ms: i64,
    /// `controller.quorum.retry.backoff.ms`
    pub retry_backoff_ms: i64,
    /// How long the leader may delay a fetch.
    pub fetch_wait_ms_max: i64,
    /// `controller.quorum.fetch.max.bytes`
    pub fetch_bytes_max: usize,
    /// `controller.quorum.fetch.snapshot.max.bytes`
    pub fetch_snapshot_bytes_max: usize,
    /// `controller.quorum.auto.join.enable`: a controller adds itself as a voter once it has caught up.
    pub joins: bool,
}

impl Default for QuorumSettings {
    fn default() -> Self {
        Self {
            election_timeout_ms: 1_000,
            fetch_timeout_ms: 2_000,
            election_backoff_ms_max: 1_000,
            request_timeout_ms: 2_000,
            retry_backoff_ms: 20,
            fetch_wait_ms_max: 500,
            fetch_bytes_max: 8 << 20,
            fetch_snapshot_bytes_max: 8 << 20,
            joins: false,
        }
    }
}

#[derive(Clone, Debug)]
pub struct QuorumOptions {
    /// This node and its metadata directory.
    pub local: ReplicaKey,
    /// This node's controller listeners; empty on a broker-only node.
    pub endpoints: Vec<Endpoint>,
    /// The name of the listener on which it connects to controllers: the first of `controller.listener.names`.
    pub listener: String,
    /// Where an observer that knows no voters looks for the leader (`controller.quorum.bootstrap.servers`).
    pub bootstrap: Vec<Endpoint>,
    /// The voters from the configuration, the snapshot and the log.
    pub membership: Membership,
    /// The state read from disk.
    pub state: ElectionState,
    /// Whether this node may vote already.
    pub may_vote: bool,
    pub settings: QuorumSettings,
    /// Seeds the jitter of timeouts.
    pub seed: u64,
}

/// Why a request got no response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallFailure {
    /// The connection was refused: the host is up, but the process is gone.
    Rejected,
    /// A network error or a timeout.
    Lost,
    /// The address leads to another node or cluster.
    WrongNode,
    /// The peer supports no version of the API that can carry the request.
    Unsupported,
}

/// An action for the owner of the state machine.
#[derive(Clone, PartialEq, Debug)]
pub enum Output {
    /// Send a request, and pass its response or failure to [`Quorum::response`].
    Send {
        /// Identifies the request.
        call: u64,
        /// The node id; negative if only the endpoint is known.
        target: i32,
        endpoint: Endpoint,
        request: Request,
    },
    /// Respond to the request that arrived with this token.
    Respond {
        token: u64,
        /// The response to send.
        response: Response,
    },
}

/// A node's role, without its state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RoleName {
    /// Knows no leader.
    Unattached,
    /// Running a pre-vote.
    Prospective,
    /// Running an election.
    Candidate,
    Follower,
    Leader,
    /// Was the leader of this epoch.
    Resigned,
}

/// What a node contributes to the quorum. The loss of a leader does not change it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum VoterState {
    /// Its log may lack committed records.
    #[default]
    CatchingUp,
    /// It has no controller listener, and is not meant to vote.
    BrokerOnly,
    /// A controller whose directory is not among the committed voters.
    Observer,
    /// An observer that asks for the place of its node's earlier directory.
    Replacing,
    Voter,
}

/// One node of the quorum.
#[derive(Debug)]
pub struct Quorum<L> {
    log: L,
    local: ReplicaKey,
    endpoints: Vec<Endpoint>,
    listener: String,
    bootstrap: Vec<Endpoint>,
    membership: Membership,
    state: ElectionState,
    settings: QuorumSettings,
    may_vote: bool,
    /// Whether it takes part in forming a new cluster while its log is empty.
    may_form_cluster: bool,
    /// Whether a cluster that it forms stores its voters in the log.
    forms_dynamic_quorum: bool,
    /// This node is configured as a voter, but another of its directories holds that place or was just removed from it.
    reclaims_voter_id: bool,
    /// The voters seen with an empty log while this node could not vote.
    met: std::collections::BTreeMap<i32, ReplicaKey>,
    role: Role,
    high_watermark: Option<Offset>,
    /// Whether the log had all committed records when this process last fetched or led.
    is_caught_up: bool,
    /// See [`Self::heard_quorum_ms`].
    heard_quorum_ms: i64,
    random: SeededRandom,
    calls: Calls,
    /// A further limit on the size of a fetch, which is low after a slow response.
    link_bytes_max: usize,
    outputs: Vec<Output>,
}

impl<L: QuorumLog> Quorum<L> {
    /// Resumes from the stored state. The only voter becomes leader immediately; a former leader waits for its old
    /// epoch to end.
    pub fn open(log: L, options: QuorumOptions, now_ms: i64) -> Result<Self, LogFailure> {
        let mut quorum = Self {
            log,
            local: options.local,
            endpoints: options.endpoints,
            listener: options.listener,
            bootstrap: options.bootstrap,
            membership: options.membership,
            state: options.state,
            settings: options.settings,
            may_vote: options.may_vote,
            may_form_cluster: true,
            forms_dynamic_quorum: true,
            reclaims_voter_id: false,
            met: std::collections::BTreeMap::new(),
            role: Role::Unattached { election_deadline_ms: 0 },
            high_watermark: None,
            is_caught_up: false,
            heard_quorum_ms: now_ms,
            random: SeededRandom(fastrand::Rng::with_seed(options.seed)),
            calls: Calls::default(),
            link_bytes_max: usize::MAX,
            outputs: Vec::new(),
        };
        // The log may contain an epoch that is newer than the stored election state.
        if quorum.log.last_epoch() > quorum.state.epoch {
            quorum.state = ElectionState { epoch: quorum.log.last_epoch(), leader_id: None, voted: None };
            quorum.store()?;
        }
        if let Some(snapshot) = quorum.log.latest_snapshot() {
            quorum.raise_high_watermark(snapshot.end_offset);
        }
        let election_deadline_ms = now_ms + quorum.random_election_timeout();
        quorum.role = if quorum.state.leader_id == Some(quorum.local.id) {
            let unacknowledged = quorum.other_voter_ids().collect();
            Role::Resigned { election_deadline_ms, preferred: Vec::new(), unacknowledged }
        } else {
            Role::Unattached { election_deadline_ms }
        };
        quorum.tick(now_ms)?;
        Ok(quorum)
    }

    /// Handles another node's request. The response is output with `token`, immediately or later.
    pub fn request(&mut self, now_ms: i64, token: u64, request: Request) -> Result<(), LogFailure> {
        match request {
            Request::Vote(vote) => {
                let response = self.handle_vote_request(now_ms, &vote)?;
                self.respond(token, response);
            }
            Request::BeginEpoch(begin) => {
                let response = self.handle_begin_epoch_request(now_ms, &begin)?;
                self.respond(token, response);
            }
            Request::EndEpoch(end) => {
                let response = self.handle_end_epoch_request(now_ms, &end)?;
                self.respond(token, response);
            }
            Request::Fetch(fetch) => self.handle_fetch_request(now_ms, token, fetch)?,
            Request::FetchSnapshot(fetch) => {
                let response = self.handle_fetch_snapshot_request(now_ms, &fetch)?;
                self.respond(token, response);
            }
            Request::UpdateVoter(update) => self.handle_update_voter_request(now_ms, token, update)?,
            Request::AddVoter(AddVoter { voter, timeout_ms }) => {
                let add = VoterChangeRequest::Add { voter, timeout_ms, ack_when_committed: false };
                self.change_voters(now_ms, token, add)?;
            }
            Request::ApiVersions => self.respond(
                token,
                Response::ApiVersions { error: ErrorCode::None, kraft_versions: change::KRAFT_VERSIONS },
            ),
        }
        self.tick(now_ms)
    }

    /// Has a node with an empty log wait for the leader of its cluster. If all voters have lost their metadata, they
    /// must not form an empty cluster, in which no partition would belong to a topic.
    pub fn forbid_new_cluster(&mut self) {
        self.may_form_cluster = false;
    }

    /// Has a cluster that this node forms start at `kraft.version` 0, as Kafka's tool has formatted it.
    pub fn keep_static_voters(&mut self) {
        self.forms_dynamic_quorum = false;
    }

    /// Handles the response to, or the failure of, a request of this node.
    pub fn response(
        &mut self,
        now_ms: i64,
        call: u64,
        result: Result<Response, CallFailure>,
    ) -> Result<(), LogFailure> {
        // The request has expired, or was sent in a previous role.
        let Some((target, open)) = self.calls.end(call) else { return Ok(()) };
        match result {
            Err(CallFailure::Unsupported)
                if matches!(open.request, Request::Vote(Vote { pre_vote: true, .. })) =>
            {
                self.handle_unsupported_pre_vote(now_ms, target)?;
            }
            Err(CallFailure::Unsupported) if matches!(open.request, Request::UpdateVoter(_)) => {
                self.handle_update_voter_response(ErrorCode::UnsupportedVersion);
            }
            Err(failure) => {
                let until_ms = now_ms + self.settings.retry_backoff_ms;
                self.calls.back_off(target, until_ms);
                self.handle_call_failure(now_ms, target, failure);
            }
            Ok(response) => {
                if !open.is_slow {
                    self.link_bytes_max = self.link_bytes_max.saturating_mul(2);
                }
                self.handle_response(now_ms, target, open.request, response)?;
            }
        }
        self.tick(now_ms)
    }

    fn handle_response(
        &mut self,
        now_ms: i64,
        target: i32,
        request: Request,
        response: Response,
    ) -> Result<(), LogFailure> {
        match (request, response) {
            (Request::Vote(vote), Response::Vote { error, leadership, granted }) => {
                self.handle_vote_response(now_ms, target, &vote, error, &leadership, granted)
            }
            (Request::BeginEpoch(_), Response::BeginEpoch { error, leadership }) => {
                self.handle_begin_epoch_response(now_ms, target, error, &leadership)
            }
            (Request::EndEpoch(_), Response::EndEpoch { leadership, .. }) => {
                if let Role::Resigned { unacknowledged, .. } = &mut self.role {
                    unacknowledged.remove(&target);
                }
                self.learn(now_ms, &leadership)
            }
            (Request::Fetch(_), Response::Fetch(fetched)) => self.fetched(now_ms, target, fetched),
            (
                Request::FetchSnapshot(requested),
                Response::FetchSnapshot { error, leadership, size, position, bytes, .. },
            ) => {
                let part = follower::Part { error, size, position, bytes };
                self.handle_fetch_snapshot_response(now_ms, target, &requested, &leadership, &part)
            }
            (Request::UpdateVoter(_), Response::UpdateVoter { error, leadership }) => {
                self.handle_update_voter_response(error);
                self.learn(now_ms, &leadership)
            }
            (Request::ApiVersions, Response::ApiVersions { error, kraft_versions }) => {
                self.handle_api_versions_response(now_ms, target, error, kraft_versions)
            }
            // Ignore a response of the wrong type.
            _ => Ok(()),
        }
    }

    /// Runs the timers that are due.
    pub fn tick(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        self.calls.expire(now_ms, self.settings.retry_backoff_ms);
        match &self.role {
            Role::Unattached { .. } => self.tick_unattached(now_ms),
            Role::Prospective { .. } | Role::Candidate { .. } => self.tick_votes(now_ms),
            Role::Follower(_) => self.tick_follower(now_ms),
            Role::Leader(_) => self.tick_leader(now_ms),
            Role::Resigned { .. } => self.tick_resigned(now_ms),
        }
    }

    /// When [`Quorum::tick`] must be called next.
    pub fn deadline_ms(&self, now_ms: i64) -> i64 {
        let role = match &self.role {
            Role::Unattached { election_deadline_ms }
            | Role::Prospective { election_deadline_ms, .. }
            | Role::Resigned { election_deadline_ms, .. } => *election_deadline_ms,
            Role::Candidate { election_deadline_ms, backoff_until_ms, .. } => {
                backoff_until_ms.unwrap_or(*election_deadline_ms)
            }
            Role::Follower(following) => following.fetch_deadline_ms,
            Role::Leader(leader_state) => leader_state.deadline_ms(now_ms),
        };
        self.calls.deadline_ms(now_ms).map_or(role, |calls| calls.min(role))
    }

    /// Drains the pending outputs, which must be handled in order.
    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    /// Appends complete batches, which are committed once the high watermark passes them. Returns the new log end
    /// offset, or `None` if this node is not the leader of `epoch`.
    pub fn append(
        &mut self,
        now_ms: i64,
        epoch: LeaderEpoch,
        batches: &[u8],
    ) -> Result<Option<Offset>, LogFailure> {
        if !matches!(self.role, Role::Leader(_)) || epoch != self.state.epoch {
            return Ok(None);
        }
        self.append_and_flush(now_ms, batches)?;
        self.tick(now_ms)?;
        Ok(Some(self.log.end_offset()))
    }

    /// Resigns and notifies the other voters. Does nothing unless this node leads.
    pub fn resign(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        if matches!(self.role, Role::Leader(_)) {
            self.become_resigned(now_ms);
            self.tick(now_ms)?;
        }
        Ok(())
    }

    pub fn log(&self) -> &L {
        &self.log
    }

    /// The log, for snapshots and retention only.
    pub fn log_mut(&mut self) -> &mut L {
        &mut self.log
    }

    pub fn role(&self) -> RoleName {
        match &self.role {
            Role::Unattached { .. } => RoleName::Unattached,
            Role::Prospective { .. } => RoleName::Prospective,
            Role::Candidate { .. } => RoleName::Candidate,
            Role::Follower(_) => RoleName::Follower,
            Role::Leader(_) => RoleName::Leader,
            Role::Resigned { .. } => RoleName::Resigned,
        }
    }

    /// The highest known epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.state.epoch
    }

    /// The leader of the current epoch.
    pub fn leader_id(&self) -> Option<i32> {
        self.state.leader_id
    }

    /// Whether this node leads, or its leader answers. [`Self::leader_id`] also names a leader that was lost.
    pub fn hears_leader(&self) -> bool {
        match &self.role {
            Role::Leader(_) => true,
            Role::Follower(following) => following.has_fetched,
            _ => false,
        }
    }

    /// When this node last heard the leader or, as the leader, a majority. It starts as the time of [`Self::open`].
    pub fn heard_quorum_ms(&self) -> i64 {
        self.heard_quorum_ms
    }

    /// The node that this one voted for in the current epoch.
    pub fn voted_for(&self) -> Option<i32> {
        let elected = self.state.leader_id.filter(|id| *id == self.local.id);
        self.state.voted.map(|voted| voted.id).or(elected)
    }

    /// The offset before which all records are committed; `None` until it is known.
    pub fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    /// The first offset of this node's epoch, if it leads. A leader makes no decisions until the high watermark has
    /// passed it.
    pub fn epoch_start(&self) -> Option<Offset> {
        match &self.role {
            Role::Leader(leader_state) => Some(leader_state.epoch_start),
            _ => None,
        }
    }

    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    pub fn is_only_voter(&self) -> bool {
        self.membership.voters().is_only(&self.local)
    }

    /// Whether this node may become a candidate: it is a voter, or its removal may be uncommitted. In the latter case
    /// it may have the longest log, so that no other node can win (Ongaro's Raft thesis, §4.2.2).
    pub fn may_stand(&self) -> bool {
        let is_leaving = || {
            let Some(offset) = self.membership.voters_offset() else { return false };
            let is_agreed = self.high_watermark.is_some_and(|known| offset < known);
            !is_agreed
                && self.membership.voters_before(offset).is_some_and(|voters| voters.contains(&self.local))
        };
        self.may_vote && (self.membership.voters().contains(&self.local) || is_leaving())
    }

    pub fn voter_state(&self) -> VoterState {
        let Some(high_watermark) = self.high_watermark.filter(|_| self.is_caught_up) else {
            return VoterState::CatchingUp;
        };
        // Static voters are not in the log.
        let is_committed =
            self.membership.voters_before(high_watermark).is_none_or(|voters| voters.contains(&self.local));
        if self.may_vote && is_committed && self.membership.voters().contains(&self.local) {
            VoterState::Voter
        } else if self.endpoints.is_empty() {
            VoterState::BrokerOnly
        } else if self.reclaims_voter_id {
            VoterState::Replacing
        } else {
            VoterState::Observer
        }
    }

    fn respond(&mut self, token: u64, response: Response) {
        self.outputs.push(Output::Respond { token, response });
    }

    /// Sends a request unless one to that node is in flight or its backoff has not expired.
    fn send(&mut self, now_ms: i64, target: i32, endpoint: Endpoint, request: Request) {
        if self.calls.is_ready(target, now_ms) {
            let deadline_ms = now_ms + self.settings.request_timeout_ms;
            let call = self.calls.begin(target, request.clone(), deadline_ms);
            self.outputs.push(Output::Send { call, target, endpoint, request });
        }
    }

    fn store(&mut self) -> Result<(), LogFailure> {
        self.log.store(&self.state, &self.membership)
    }

    fn random_election_timeout(&mut self) -> i64 {
        self.settings.election_timeout_ms + self.random.below(self.settings.election_timeout_ms)
    }

    fn other_voter_ids(&self) -> impl Iterator<Item = i32> + '_ {
        self.membership.voters().iter().map(|voter| voter.key.id).filter(|id| *id != self.local.id)
    }

    /// The other voters and their endpoints.
    fn other_voters(&self) -> Vec<(ReplicaKey, Endpoint)> {
        let others = self.membership.voters().iter().filter(|voter| voter.key.id != self.local.id);
        others.filter_map(|voter| Some((voter.key, self.reachable(&voter.endpoints)?))).collect()
    }

    /// The current leader and epoch as known to this node.
    pub fn leadership(&self) -> Leadership {
        let endpoint = match (&self.role, self.state.leader_id) {
            (Role::Follower(following), _) => Some(following.endpoint.clone()),
            (_, Some(leader)) if leader == self.local.id => self.reachable(&self.endpoints),
            (_, Some(leader)) => self.voter_endpoint(leader),
            (_, None) => None,
        };
        // Do not direct requests to a leader that has resigned.
        let leader_id = self.state.leader_id.filter(|_| !matches!(self.role, Role::Resigned { .. }));
        Leadership { leader_id, epoch: self.state.epoch, endpoint }
    }

    fn voter_endpoint(&self, id: i32) -> Option<Endpoint> {
        self.membership.voters().get(id).and_then(|voter| self.reachable(&voter.endpoints))
    }

    /// The endpoint to connect to among a node's `endpoints`. The listener's name determines the security protocol.
    fn reachable(&self, endpoints: &[Endpoint]) -> Option<Endpoint> {
        Endpoint::named(endpoints, &self.listener).or(endpoints.first()).cloned()
    }

    /// Makes `response` name the leader's endpoint on `listener`, on which the request arrived.
    pub fn address_for(&self, listener: &str, response: &mut Response) {
        let Some(leadership) = response.leadership_mut() else { return };
        let endpoints = match leadership.leader_id {
            Some(id) if id == self.local.id => Some(&self.endpoints),
            Some(id) if !listener.eq_ignore_ascii_case(&self.listener) => {
                self.membership.voters().get(id).map(|voter| &voter.endpoints)
            }
            _ => None,
        };
        if let Some(endpoint) = endpoints.and_then(|endpoints| Endpoint::named(endpoints, listener)) {
            leadership.endpoint = Some(endpoint.clone());
        }
    }

    /// This node as it describes itself to the leader.
    fn own_voter(&self) -> Voter {
        Voter { key: self.local, endpoints: self.endpoints.clone(), kraft_versions: change::KRAFT_VERSIONS }
    }

    fn raise_high_watermark(&mut self, offset: Offset) {
        self.is_caught_up |= matches!(self.role, Role::Leader(_));
        let offset = offset.min(self.log.end_offset());
        if self.high_watermark.is_none_or(|known| known < offset) {
            self.high_watermark = Some(offset);
            self.log.advance_high_watermark(offset);
        }
    }
}
