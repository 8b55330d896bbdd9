//! Starts the controller as a member of a cluster's quorum, or standalone as a quorum of one.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use klamm_metadata::{BrokerEndpoint, Promises, configured_features};
use klamm_net::outgoing::ConnectionOptions;
use klamm_types::{Uuid, duration_of_ms, random};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::super::brokers::{NodeIdentity, feature_records};
use super::super::error::ControllerError;
use super::super::forward::Channel;
use super::super::metadata_log::MetadataDir;
use super::super::metrics::Uncommitted;
use super::super::preflight::FoundMetadata;
use super::super::quorum::{
    Endpoint, Quorum, QuorumOptions, QuorumSettings, ReplicaKey, Request, Response, Voter, VoterChangeRequest,
};
use super::super::quorum_state::QuorumState;
use super::super::thread::{Command, ControllerThread, Leader, MemberCommand, QuorumDescription, Shared};
use super::super::{CommandSlot, Controller, ControllerOptions, incarnation};
use super::log::{Opened, ReplicaLog};
use super::{Member, peers};
use crate::quorum::VoterState;

/// Additional options for a node of a cluster, or a standalone node that others may join.
#[derive(Clone, Debug)]
pub struct MemberOptions {
    /// The ids and endpoints in `controller.quorum.voters`.
    pub voters: Vec<(i32, Endpoint)>,
    /// The endpoints for discovering the leader (`controller.quorum.bootstrap.servers`).
    pub bootstrap: Vec<Endpoint>,
    /// This node's controller listeners; empty on a broker-only node.
    pub endpoints: Vec<Endpoint>,
    /// The first of `controller.listener.names`.
    pub listener: String,
    /// The metadata has no other broker or voter, so the node starts standalone.
    pub is_alone: bool,
    pub settings: QuorumSettings,
    /// The options for connecting to other controllers.
    pub calls: ConnectionOptions,
    /// The node has partition data, so its cluster already exists even if its metadata log is empty.
    pub has_records: bool,
}

/// The configured controller endpoint, or the one in Kafka's sample `server.properties`.
fn controller_endpoint(options: &ControllerOptions) -> BrokerEndpoint {
    options.controller_endpoint.clone().unwrap_or_else(|| BrokerEndpoint {
        name: "CONTROLLER".to_owned(),
        host: "localhost".to_owned(),
        port: 9093,
        security_protocol: 0,
    })
}

fn own_voter(options: &ControllerOptions, cluster: Option<&MemberOptions>) -> Voter {
    let BrokerEndpoint { name, host, port, .. } = controller_endpoint(options);
    Voter {
        key: ReplicaKey::new(options.node_id, options.metadata_dir_id),
        endpoints: cluster.map_or_else(|| vec![Endpoint { name, host, port }], |it| it.endpoints.clone()),
        kraft_versions: (0, 1),
    }
}

fn open_log(
    found: &FoundMetadata,
    options: &ControllerOptions,
    cluster: Option<&MemberOptions>,
) -> Result<Opened, ControllerError> {
    let home = MetadataDir {
        is_clean: options.clean_broker_epoch.is_some(),
        home: &options.home,
        identity: &options.identity(),
        config: &options.config,
        now_ms: options.clock.now_ms(),
    };
    let clock = Arc::clone(&options.clock);
    let Some(cluster) = cluster.filter(|cluster| !cluster.is_alone) else {
        let BrokerEndpoint { name, host, port, .. } = controller_endpoint(options);
        return ReplicaLog::open_standalone(&home, found, Endpoint { name, host, port }, clock);
    };
    let configured = cluster.voters.iter().map(|(id, endpoint)| Voter {
        key: ReplicaKey::new(*id, Uuid::ZERO),
        endpoints: vec![endpoint.clone()],
        kraft_versions: (0, 1),
    });
    ReplicaLog::open(&home, found, configured.collect(), clock)
}

fn spawn_peers(
    options: &ControllerOptions,
    cluster: &MemberOptions,
    shared: &Shared,
    commands: &Weak<CommandSlot>,
) -> Result<(peers::Peers, JoinHandle<()>), ControllerError> {
    peers::spawn(
        options.cluster_id.as_str().into(),
        options.node_id,
        duration_of_ms(cluster.settings.request_timeout_ms),
        Arc::clone(&options.clock),
        ConnectionOptions { traffic: Some(Arc::clone(&shared.tally.channel)), ..cluster.calls.clone() },
        Weak::clone(commands),
    )
}

/// What a standalone node registers.
pub(super) fn own_identity(
    options: &ControllerOptions,
    incarnation_id: Uuid,
    promises: Promises,
) -> NodeIdentity {
    NodeIdentity {
        node_id: options.node_id,
        incarnation_id,
        controller_endpoint: controller_endpoint(options),
        endpoints: options.endpoints.clone(),
        rack: options.config.rack.clone(),
        configured: configured_features(&options.config),
        promises,
        log_dirs: options.log_dir_ids.clone(),
        clean_broker_epoch: options.clean_broker_epoch,
    }
}

impl Member {
    /// `shared` is what the handles have, if they exist already. A standalone node flushes nothing until it has unfenced its broker.
    pub(super) fn open(
        found: &FoundMetadata,
        options: &ControllerOptions,
        cluster: Option<&MemberOptions>,
        commands: &Weak<CommandSlot>,
        shared: Option<Arc<Shared>>,
    ) -> Result<Self, ControllerError> {
        let Opened { mut log, local, membership, may_vote, wants_dynamic_voters, image } =
            open_log(found, options, cluster)?;
        let shared = shared.unwrap_or_else(|| Shared::new(image, log.newest(), membership.kraft_version()));
        *shared.voter_ids.lock() = membership.voter_ids();
        let is_member = cluster.is_some_and(|cluster| !cluster.is_alone);
        shared.is_member.send_replace(is_member);
        log.defers_flush = !is_member;
        let quorum = QuorumOptions {
            listener: cluster.map(|cluster| cluster.listener.clone()).unwrap_or_default(),
            local,
            endpoints: cluster.map(|cluster| cluster.endpoints.clone()).unwrap_or_default(),
            bootstrap: cluster.map(|cluster| cluster.bootstrap.clone()).unwrap_or_default(),
            membership,
            state: found.state.as_ref().map(QuorumState::election).unwrap_or_default(),
            may_vote,
            settings: cluster.map(|cluster| cluster.settings).unwrap_or_default(),
            seed: random::seed(),
        };
        let now_ms = options.clock.now_ms();
        let epoch_ms = now_ms.saturating_sub(options.clock.elapsed_ms());
        let mut quorum =
            Quorum::open(log, quorum, now_ms).map_err(|failure| ControllerError::System(failure.0))?;
        if !wants_dynamic_voters {
            quorum.keep_static_voters();
        }
        if cluster.is_some_and(|cluster| cluster.has_records) {
            quorum.forbid_new_cluster();
        }
        let peers = cluster.map(|cluster| spawn_peers(options, cluster, &shared, commands));
        let image = shared.image.load_full();
        Ok(Self {
            quorum,
            shared,
            config: image.broker_config(&options.config, options.node_id).into(),
            image,
            active: None,
            uncommitted: Uncommitted::default(),
            bootstrap: found.bootstrap.clone().unwrap_or_else(|| feature_records().collect()),
            static_config: Arc::clone(&options.config),
            node_id: options.node_id,
            cluster_id: options.cluster_id.as_str().into(),
            clock: Arc::clone(&options.clock),
            epoch_ms,
            own_voter: own_voter(options, cluster),
            last_append_ms: 0,
            peers: peers.transpose()?,
            replies: HashMap::new(),
            next_token: 0,
            commands: Weak::clone(commands),
            last_snapshot_ms: now_ms,
            writing: None,
            continued: None,
        })
    }
}

impl Controller {
    /// Formats the directory if nothing was found, joins the quorum and starts the controller thread.
    ///
    /// A node of a `cluster` returns immediately, with the image of its newest snapshot until the quorum reports what
    /// is committed. Without one, or alone in it, the node is standalone: when this returns it leads a new epoch, and its broker is
    /// registered with `promises`, and unfenced.
    pub fn start_on(
        found: &FoundMetadata,
        options: ControllerOptions,
        cluster: Option<MemberOptions>,
        promises: Promises,
    ) -> Result<Self, ControllerError> {
        let commands = Arc::new(Mutex::new(None));
        let mut member = Member::open(found, &options, cluster.as_ref(), &Arc::downgrade(&commands), None)?;
        if member.is_standalone() {
            let incarnation_id = incarnation::mark(random::id(), found.is_adopted(options.node_id));
            member.register_own_broker(own_identity(&options, incarnation_id, promises))?;
        }
        let shared = Arc::clone(&member.shared);
        Self::spawn(shared, commands, options, cluster, move |receiver| member.run(None, receiver))
    }

    /// Starts the controller thread, and puts its channel into `commands`.
    pub(super) fn spawn(
        shared: Arc<Shared>,
        commands: Arc<CommandSlot>,
        options: ControllerOptions,
        cluster: Option<MemberOptions>,
        run: impl FnOnce(&mpsc::Receiver<Command>) + Send + 'static,
    ) -> Result<Self, ControllerError> {
        let (sender, receiver) = mpsc::channel();
        *commands.lock() = Some(sender);
        let has_peers = cluster.is_some();
        let calls = cluster.map(|cluster| cluster.calls).unwrap_or_default();
        Ok(Self {
            shared,
            commands,
            _thread: Arc::new(ControllerThread::spawn(move || run(&receiver))?),
            node_id: options.node_id,
            cluster_id: options.cluster_id.as_str().into(),
            config: options.config,
            has_peers,
            forwards: true,
            envelope: None,
            client: None,
            channel: Channel::new(options.node_id, options.clock, calls),
        })
    }

    /// Subscribes to the quorum leader.
    pub fn leader(&self) -> tokio::sync::watch::Receiver<Leader> {
        self.shared.leader.subscribe()
    }

    pub fn voter_state(&self) -> tokio::sync::watch::Receiver<VoterState> {
        self.shared.voter_state.subscribe()
    }

    /// Whether this node leads, or its leader answers. [`Self::leader`] also names a leader that was lost.
    pub fn hears_leader(&self) -> tokio::sync::watch::Receiver<bool> {
        self.shared.hears_leader.subscribe()
    }

    /// When this node last heard the quorum's leader or, as the leader, a majority, by [`klamm_types::Clock::elapsed`]. Unlike
    /// the states above, it shows a controller thread that hangs.
    pub fn heard_quorum_at(&self) -> Duration {
        duration_of_ms(self.shared.heard_quorum_ms.load(Ordering::Relaxed))
    }

    /// Handles another node's request, which arrived on `listener`. `None` if this node accepts no other nodes, or has
    /// left the quorum.
    pub async fn quorum_request(&self, request: Request, listener: Arc<str>) -> Option<Response> {
        self.cluster_request(|reply| MemberCommand::Request { request, listener, reply }).await
    }

    /// Changes the set of voters, if this node leads. `None` as for [`Controller::quorum_request`].
    pub async fn change_voters(&self, request: VoterChangeRequest) -> Option<Response> {
        self.cluster_request(|reply| MemberCommand::ChangeVoters { request, reply }).await
    }

    async fn cluster_request(
        &self,
        command: impl FnOnce(oneshot::Sender<Response>) -> MemberCommand,
    ) -> Option<Response> {
        if !self.has_peers {
            return None;
        }
        let (reply, response) = oneshot::channel();
        self.send(Command::Member(command(reply)));
        response.await.ok()
    }

    /// The state of the quorum as far as this node knows it. `None` after shutdown.
    pub async fn describe_quorum(&self) -> Option<QuorumDescription> {
        let (reply, response) = oneshot::channel();
        self.send(Command::Member(MemberCommand::Describe(reply)));
        response.await.ok()
    }
}
