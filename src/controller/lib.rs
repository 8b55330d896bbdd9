//! The KRaft controller: it decides on topics, configurations, registrations and producer ids, and commits every
//! decision to the log `__cluster_metadata` before it responds.
//!
//! Decisions are pure functions of a request and an [`Image`] (`topics`, `topic_changes`, `configs`,
//! `producer_ids`, `brokers`, `placement`). `quorum` is the Raft state machine, and `member` is the thread that runs
//! both on the log. A standalone node is a quorum of one: each of its starts is a new leader epoch and broker epoch,
//! unless a command continues after another.
//!
//! Guarantees: a change is on disk and in [`Controller::image`] before it is acknowledged; a request's records are
//! atomic; a directory of another quorum or cluster, or in a newer format, is rejected without being modified.

mod acls;
mod alter_partition;
mod any_request;
mod brokers;
mod client_quotas;
mod configs;
mod cordons;
mod decision;
mod default_replicas;
mod elect_leaders;
mod elections;
pub mod envelope;
mod error;
mod features;
mod forward;
mod heartbeats;
mod history;
mod incarnation;
mod job;
mod leaderless;
mod log_comparison;
mod log_dirs;
mod member;
mod metadata_log;
mod metrics;
mod mirror;
mod mutations;
mod operation;
mod own_keys;
mod partition_change;
mod placement;
mod preflight;
mod producer_ids;
mod programs;
pub mod quorum;
mod quorum_state;
mod reassignments;
mod registrations;
mod replay;
mod scram;
mod sessions;
mod snapshots;
mod term;
#[cfg(test)]
mod tests;
mod thread;
mod tiering;
mod tokens;
mod topic_changes;
mod topics;
mod trial;
mod unclean_recovery;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;

pub use brokers::supported as supported_features;
pub use brokers::{broker_features, registered_features};
use decision::{Context, Decision, RequiredAcl};
use envelope::Client;
pub use error::ControllerError;
use forward::Channel;
pub use history::RemovedTopics;
pub use incarnation::mark as mark_incarnation;
use job::Pending;
use klamm_config::BrokerConfig;
use klamm_metadata::snapshot::SnapshotId;
use klamm_metadata::{BrokerEndpoint, Image, Promises, ReplicaDirectory};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use klamm_protocol::messages::allocate_producer_ids_response::AllocateProducerIdsResponse;
use klamm_protocol::messages::alter_client_quotas_request::AlterClientQuotasRequest;
use klamm_protocol::messages::alter_client_quotas_response::AlterClientQuotasResponse;
use klamm_protocol::messages::alter_configs_request::AlterConfigsRequest;
use klamm_protocol::messages::alter_configs_response::AlterConfigsResponse;
use klamm_protocol::messages::alter_mirror_topic_request::AlterMirrorTopicRequest;
use klamm_protocol::messages::alter_mirror_topic_response::AlterMirrorTopicResponse;
use klamm_protocol::messages::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use klamm_protocol::messages::alter_partition_reassignments_response::AlterPartitionReassignmentsResponse;
use klamm_protocol::messages::alter_partition_request::AlterPartitionRequest;
use klamm_protocol::messages::alter_partition_response::AlterPartitionResponse;
use klamm_protocol::messages::alter_user_scram_credentials_request::AlterUserScramCredentialsRequest;
use klamm_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResponse;
use klamm_protocol::messages::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use klamm_protocol::messages::assign_replicas_to_dirs_response::AssignReplicasToDirsResponse;
use klamm_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use klamm_protocol::messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use klamm_protocol::messages::broker_registration_request::BrokerRegistrationRequest;
use klamm_protocol::messages::broker_registration_response::BrokerRegistrationResponse;
use klamm_protocol::messages::controller_registration_request::ControllerRegistrationRequest;
use klamm_protocol::messages::controller_registration_response::ControllerRegistrationResponse;
use klamm_protocol::messages::create_acls_request::CreateAclsRequest;
use klamm_protocol::messages::create_acls_response::CreateAclsResponse;
use klamm_protocol::messages::create_delegation_token_request::CreateDelegationTokenRequest;
use klamm_protocol::messages::create_delegation_token_response::CreateDelegationTokenResponse;
use klamm_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use klamm_protocol::messages::create_partitions_response::CreatePartitionsResponse;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::create_topics_response::CreateTopicsResponse;
use klamm_protocol::messages::delete_acls_request::DeleteAclsRequest;
use klamm_protocol::messages::delete_acls_response::DeleteAclsResponse;
use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use klamm_protocol::messages::delete_topics_response::DeleteTopicsResponse;
use klamm_protocol::messages::describe_log_ends_request::DescribeLogEndsRequest;
use klamm_protocol::messages::describe_log_ends_response::DescribeLogEndsResponse;
use klamm_protocol::messages::describe_mirror_topics_request::DescribeMirrorTopicsRequest;
use klamm_protocol::messages::describe_mirror_topics_response::DescribeMirrorTopicsResponse;
use klamm_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use klamm_protocol::messages::elect_leaders_response::ElectLeadersResponse;
use klamm_protocol::messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use klamm_protocol::messages::expire_delegation_token_response::ExpireDelegationTokenResponse;
use klamm_protocol::messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use klamm_protocol::messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use klamm_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use klamm_protocol::messages::list_partition_reassignments_response::ListPartitionReassignmentsResponse;
use klamm_protocol::messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use klamm_protocol::messages::renew_delegation_token_response::RenewDelegationTokenResponse;
use klamm_protocol::messages::report_log_ends_request::ReportLogEndsRequest;
use klamm_protocol::messages::report_log_ends_response::ReportLogEndsResponse;
use klamm_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use klamm_protocol::messages::unregister_broker_response::UnregisterBrokerResponse;
use klamm_protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use klamm_protocol::messages::unregister_controller_response::UnregisterControllerResponse;
use klamm_protocol::messages::update_features_request::UpdateFeaturesRequest;
use klamm_protocol::messages::update_features_response::UpdateFeaturesResponse;
use klamm_security::TokenKey;
use klamm_security::authorization::Operation;
use klamm_storage::LogDirContext;
use klamm_types::{Clock, Uuid, duration_of_ms};
pub use member::{MemberOptions, describe_cluster};
pub use metrics::ControllerMetrics;
pub use mirror::COPIED_PRODUCER_ID_MAX;
pub use operation::{ControllerOperation, Decided, Reply};
use parking_lot::Mutex;
pub use placement::LOST_DIRECTORY;
pub use preflight::{FoundMetadata, NodeIdentity};
pub use term::{Term, TermContext};
use thread::{Command, ControllerThread, Shared};
pub use thread::{Leader, QuorumDescription};
use tokio::sync::{oneshot, watch};
pub use unclean_recovery::log_ends_request;

/// The most assignments in one AssignReplicasToDirs request, as in Kafka.
const ASSIGNMENTS_MAX: usize = 2_250;

#[derive(Clone)]
pub struct ControllerOptions {
    /// The directory's disk and deletion queue. The caller holds the directory lock.
    pub home: LogDirContext,
    /// The log directory that holds, or will hold, `__cluster_metadata-0`.
    pub metadata_dir: PathBuf,
    /// Its id in `meta.properties`.
    pub metadata_dir_id: Uuid,
    /// The ids of all online log directories.
    pub log_dir_ids: Vec<Uuid>,
    /// The cluster's id in `meta.properties`.
    pub cluster_id: String,
    pub node_id: i32,
    /// False on a standalone node.
    pub has_several_voters: bool,
    pub clock: Arc<dyn Clock>,
    /// The broker's static configuration.
    pub config: Arc<BrokerConfig>,
    /// The advertised listeners, with resolved hosts and ports.
    pub endpoints: Vec<BrokerEndpoint>,
    /// The endpoint advertised to voters. A standalone node without a controller listener uses
    /// `CONTROLLER://localhost:9093`, as in Kafka's sample `server.properties`, so that Kafka can take over the
    /// directory.
    pub controller_endpoint: Option<BrokerEndpoint>,
    /// The broker epoch in `.kafka_cleanshutdown`, if all directories were shut down cleanly.
    pub clean_broker_epoch: Option<i64>,
}

impl ControllerOptions {
    /// The identity that the metadata must match.
    #[must_use]
    pub fn identity(&self) -> NodeIdentity {
        NodeIdentity {
            disk: Arc::clone(&self.home.disk),
            metadata_dir: self.metadata_dir.clone(),
            metadata_dir_id: self.metadata_dir_id,
            cluster_id: self.cluster_id.clone(),
            node_id: self.node_id,
            has_several_voters: self.has_several_voters,
        }
    }
}

/// The controller thread's command channel; `None` after shutdown.
type CommandSlot = Mutex<Option<Sender<Command>>>;

/// A handle to the controller. Clones share the same controller.
#[derive(Clone, Debug)]
pub struct Controller {
    shared: Arc<Shared>,
    commands: Arc<CommandSlot>,
    /// Declared after `commands`, so that the channel is dropped before the thread is joined.
    _thread: Arc<ControllerThread>,
    node_id: i32,
    cluster_id: Arc<str>,
    config: Arc<BrokerConfig>,
    /// False on a standalone node without a controller listener.
    has_peers: bool,
    /// Whether requests are forwarded if another node is the active controller.
    forwards: bool,
    /// Set if the request came in an Envelope; true once it has failed with NOT_CONTROLLER.
    envelope: Option<Arc<AtomicBool>>,
    /// The client that requests are authorized as; `None` for internal requests.
    client: Option<Arc<Client>>,
    channel: Arc<Channel>,
}

impl Controller {
    /// Reads a directory's metadata without modifying it. Fails if it belongs to another quorum, is corrupt, or uses a
    /// format or feature that this version does not support.
    pub fn examine(identity: &NodeIdentity) -> Result<FoundMetadata, ControllerError> {
        identity.examine()
    }

    /// [`Controller::examine`] and [`Controller::start_on`] in one, for a standalone node.
    pub fn start(options: ControllerOptions) -> Result<Self, ControllerError> {
        Self::start_on(&Self::examine(&options.identity())?, options, None, Promises::default())
    }

    /// Whether this node belongs to a cluster, and so is not standalone. A standalone node is a quorum of one whose
    /// controller registers its own broker.
    pub fn is_member(&self) -> bool {
        *self.shared.is_member.borrow()
    }

    /// Resolves once [`Controller::is_member`] holds: for a standalone node, when another node joins it. The output is
    /// `false` if the controller was dropped before that.
    pub fn membership(&self) -> impl Future<Output = bool> + use<> {
        let mut changes = self.shared.is_member.subscribe();
        async move { changes.wait_for(|is_member| *is_member).await.is_ok() }
    }

    /// The committed metadata.
    pub fn image(&self) -> Arc<Image> {
        self.shared.image.load_full()
    }

    /// The `kraft.version`: 0 with static voters, 1 with voters stored in the log.
    pub fn kraft_version(&self) -> i16 {
        self.shared.kraft_version.load(Ordering::Relaxed)
    }

    /// The controller's counters for metrics.
    pub fn tally(&self) -> &ControllerMetrics {
        &self.shared.tally
    }

    /// Subscribes to committed images. A slow receiver sees only the newest.
    pub fn changes(&self) -> watch::Receiver<Arc<Image>> {
        self.shared.changes.subscribe()
    }

    /// Subscribes to the newest snapshot, which changes once a new one is on disk and retention has been applied.
    pub fn snapshots(&self) -> watch::Receiver<Option<SnapshotId>> {
        self.shared.snapshot.subscribe()
    }

    /// Starts a snapshot if one is due and applies retention. Called periodically.
    pub fn maintain(&self) {
        self.send(Command::Maintain);
    }

    /// The epoch of this process's broker registration; -1 before it has one. The image has a later epoch if another
    /// process has registered with the same id.
    pub fn broker_epoch(&self) -> i64 {
        self.shared.broker_epoch.load(Ordering::Relaxed)
    }

    /// The broker's configuration with the dynamic values of the current image.
    pub fn broker_config(&self) -> Arc<BrokerConfig> {
        self.image().broker_config(&self.config, self.node_id).into()
    }

    /// Creates topics; each succeeds or fails independently.
    pub async fn create_topics(&self, request: CreateTopicsRequest) -> CreateTopicsResponse {
        self.submit_topic_keys(request, topics::create).await
    }

    /// Deletes topics by name or id; each succeeds or fails independently.
    pub async fn delete_topics(&self, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
        self.submit(request, RequiredAcl::PerResource, topic_changes::delete).await
    }

    /// Adds partitions; each topic succeeds or fails independently.
    pub async fn create_partitions(&self, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
        self.submit(request, RequiredAcl::PerResource, topic_changes::create_partitions).await
    }

    /// Replaces all configs of each resource.
    pub async fn alter_configs(&self, request: AlterConfigsRequest) -> AlterConfigsResponse {
        self.submit_topic_keys(request, configs::alter).await
    }

    /// Changes individual configs of each resource.
    pub async fn incremental_alter_configs(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> IncrementalAlterConfigsResponse {
        self.submit_topic_keys(request, configs::alter_incrementally).await
    }

    pub async fn create_acls(&self, request: CreateAclsRequest) -> CreateAclsResponse {
        self.submit(request, RequiredAcl::PerResource, acls::create).await
    }

    pub async fn delete_acls(&self, request: DeleteAclsRequest) -> DeleteAclsResponse {
        self.submit(request, RequiredAcl::PerResource, acls::delete).await
    }

    pub async fn alter_user_scram_credentials(
        &self,
        request: AlterUserScramCredentialsRequest,
    ) -> AlterUserScramCredentialsResponse {
        self.submit(request, RequiredAcl::PerResource, scram::alter).await
    }

    pub async fn create_delegation_token(
        &self,
        request: CreateDelegationTokenRequest,
    ) -> CreateDelegationTokenResponse {
        self.submit_token_request(request, tokens::create).await
    }

    pub async fn renew_delegation_token(
        &self,
        request: RenewDelegationTokenRequest,
    ) -> RenewDelegationTokenResponse {
        self.submit_token_request(request, tokens::renew).await
    }

    /// Expires a delegation token, immediately or after a period.
    pub async fn expire_delegation_token(
        &self,
        request: ExpireDelegationTokenRequest,
    ) -> ExpireDelegationTokenResponse {
        self.submit_token_request(request, tokens::expire).await
    }

    /// Periodically removes expired delegation tokens while this node is the active controller. Returns immediately if
    /// tokens are disabled.
    pub async fn remove_expired_tokens(self) {
        let settings = &self.config.tokens;
        // A node may never run for a whole interval.
        let mut pause_ms = settings.expiry_check_interval_ms.min(self.config.log_tasks.initial_delay_ms);
        while settings.secret_key.is_some() {
            let clock = Arc::clone(self.channel.clock());
            clock.wait(duration_of_ms(pause_ms)).await;
            pause_ms = settings.expiry_check_interval_ms;
            let job = move |context: &mut Context<'_>| tokens::remove_expired(context, clock.now_ms());
            self.send(Command::Decide(Box::new(Pending::detached(job))));
        }
    }

    /// The key that signs delegation tokens; `None` if tokens are disabled.
    pub fn token_key(&self) -> Option<TokenKey> {
        self.config.tokens.secret_key.as_ref().map(|key| TokenKey::new(key.reveal()))
    }

    pub async fn alter_client_quotas(&self, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
        self.submit(request, RequiredAcl::PerResource, client_quotas::alter).await
    }

    /// Creates a copy, or changes its state.
    pub async fn alter_mirror_topic(&self, request: AlterMirrorTopicRequest) -> AlterMirrorTopicResponse {
        let voters = self.voter_ids();
        let decide = move |context: &mut Context<'_>, request: &_| mirror::alter(context, request, &voters);
        self.submit(request, RequiredAcl::Cluster(Operation::ClusterAction), decide).await
    }

    /// Answered by the active controller, so that it reflects every earlier change.
    pub async fn describe_mirror_topics(
        &self,
        request: DescribeMirrorTopicsRequest,
    ) -> DescribeMirrorTopicsResponse {
        let voters = self.voter_ids();
        let decide =
            move |context: &mut Context<'_>, request: &_| mirror::describe(context, request, &voters);
        self.submit(request, RequiredAcl::PerResource, decide).await
    }

    /// Allocates a block of unused producer ids.
    pub async fn allocate_producer_ids(
        &self,
        request: AllocateProducerIdsRequest,
    ) -> AllocateProducerIdsResponse {
        self.submit(request, RequiredAcl::Cluster(Operation::ClusterAction), producer_ids::allocate).await
    }

    /// Registers a broker, initially fenced.
    pub async fn register_broker(&self, request: BrokerRegistrationRequest) -> BrokerRegistrationResponse {
        self.submit(request, RequiredAcl::Cluster(Operation::ClusterAction), registrations::register_broker)
            .await
    }

    /// Registers the broker of this process, and sets [`Controller::broker_epoch`].
    pub async fn register_own_broker(
        &self,
        request: BrokerRegistrationRequest,
    ) -> BrokerRegistrationResponse {
        let response = self.register_broker(request).await;
        if response.error_code == ErrorCode::None.code() {
            self.shared.broker_epoch.store(response.broker_epoch, Ordering::Relaxed);
        }
        response
    }

    pub async fn register_controller(
        &self,
        request: ControllerRegistrationRequest,
    ) -> ControllerRegistrationResponse {
        self.submit(
            request,
            RequiredAcl::Cluster(Operation::ClusterAction),
            registrations::register_controller,
        )
        .await
    }

    pub async fn unregister_broker(&self, request: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
        self.submit(request, RequiredAcl::Cluster(Operation::Alter), registrations::unregister_broker).await
    }

    pub async fn unregister_controller(
        &self,
        request: UnregisterControllerRequest,
    ) -> UnregisterControllerResponse {
        self.submit(request, RequiredAcl::Cluster(Operation::Alter), registrations::unregister_controller)
            .await
    }

    /// Renews a broker's session and handles its requests to be fenced or to shut down.
    pub async fn heartbeat(&self, request: BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        self.submit(request, RequiredAcl::Cluster(Operation::ClusterAction), heartbeats::heartbeat).await
    }

    /// Fences a broker immediately: its connection was reset and its port refuses connections.
    pub fn connection_lost(&self, broker: i32) {
        let (reply, _) = oneshot::channel();
        let job = move |context: &mut Context<'_>| heartbeats::connection_lost(context, broker);
        self.send(Command::Decide(Box::new(Pending::new(job, reply))));
    }

    /// Changes ISRs at the request of the partition leader.
    pub async fn alter_partition(&self, request: AlterPartitionRequest) -> AlterPartitionResponse {
        self.submit(request, RequiredAcl::Cluster(Operation::ClusterAction), alter_partition::alter_partition)
            .await
    }

    pub async fn elect_leaders(&self, request: ElectLeadersRequest) -> ElectLeadersResponse {
        let timeout_ms = if request.election_type == elect_leaders::UNCLEAN { request.timeout_ms } else { 0 };
        let needs = RequiredAcl::Cluster(Operation::Alter);
        self.submit_after_reports(request, timeout_ms, needs, elect_leaders::elect_leaders).await
    }

    /// Takes the ends of a broker's logs that have no leader.
    pub async fn report_log_ends(&self, request: ReportLogEndsRequest) -> ReportLogEndsResponse {
        self.submit(
            request,
            RequiredAcl::Cluster(Operation::ClusterAction),
            unclean_recovery::report_log_ends,
        )
        .await
    }

    /// Describes the replicas of the partitions without a leader, and what an unclean election would do.
    pub async fn describe_log_ends(&self, request: DescribeLogEndsRequest) -> DescribeLogEndsResponse {
        let timeout_ms = request.timeout_ms;
        let needs = RequiredAcl::Cluster(Operation::Describe);
        self.submit_after_reports(request, timeout_ms, needs, elect_leaders::describe_log_ends).await
    }

    /// Starts, replaces or cancels partition reassignments.
    pub async fn alter_partition_reassignments(
        &self,
        request: AlterPartitionReassignmentsRequest,
    ) -> AlterPartitionReassignmentsResponse {
        self.submit(request, RequiredAcl::Cluster(Operation::Alter), reassignments::alter).await
    }

    pub async fn list_partition_reassignments(
        &self,
        request: ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        self.submit(request, RequiredAcl::Cluster(Operation::Describe), reassignments::list).await
    }

    pub async fn update_features(&self, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
        self.submit(request, RequiredAcl::Cluster(Operation::Alter), features::update).await
    }

    /// Records which log directory holds each replica of a broker.
    pub async fn assign_replicas_to_dirs(
        &self,
        request: AssignReplicasToDirsRequest,
    ) -> AssignReplicasToDirsResponse {
        self.submit(request, RequiredAcl::Cluster(Operation::ClusterAction), log_dirs::assign).await
    }

    /// Records which log directory holds each replica of this broker, and returns the assignments that were rejected.
    /// Fails if the metadata log has failed or is closed, or if no controller responds.
    pub async fn assign_directories(
        &self,
        replicas: Vec<ReplicaDirectory>,
    ) -> Result<Vec<(ReplicaDirectory, ErrorCode)>, ErrorCode> {
        let mut rejected = Vec::new();
        // The records of one request must fit in one batch.
        for replicas in replicas.chunks(ASSIGNMENTS_MAX) {
            let request = log_dirs::request(self.node_id, self.broker_epoch(), replicas);
            let response = self.assign_replicas_to_dirs(request).await;
            match ErrorCode::from_wire(response.error_code) {
                ErrorCode::None => rejected.extend(log_dirs::rejected(&response)),
                code => return Err(code),
            }
        }
        Ok(rejected)
    }

    /// Reports the cordoned directories of a standalone node, which sends no heartbeats. Later requests see them.
    pub fn note_cordoned_directories(&self, cordoned: Vec<Uuid>) {
        if self.is_member() || cordons::outdated(&self.image(), self.node_id, &cordoned).is_none() {
            return;
        }
        let job = move |context: &mut Context<'_>| Decision {
            records: cordons::record(context, context.node_id, &cordoned).unwrap_or_default(),
            response: (),
        };
        self.send(Command::Decide(Box::new(Pending::detached(job))));
    }

    /// Reports failed log directories of this broker without waiting for the commit.
    pub fn note_failed_directories(&self, failed: BTreeSet<Uuid>) {
        let (reply, _) = oneshot::channel();
        let job = Pending::new(move |context: &mut Context<'_>| log_dirs::fail(context, &failed), reply);
        self.send(Command::Decide(Box::new(job)));
    }

    /// Closes the metadata log. Later requests are rejected.
    pub async fn shutdown(&self) -> Result<(), ControllerError> {
        let Some(commands) = self.commands.lock().take() else { return Ok(()) };
        let (reply, closed) = oneshot::channel();
        if commands.send(Command::Shutdown(reply)).is_err() {
            return Ok(());
        }
        closed.await.unwrap_or(Ok(()))
    }

    fn send(&self, command: Command) {
        if let Some(commands) = &*self.commands.lock() {
            let _ = commands.send(command);
        }
    }
}
