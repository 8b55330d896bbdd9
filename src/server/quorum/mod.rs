//! The APIs of the controller listener: the quorum's Raft requests, and requests for the active controller. An inactive
//! controller returns NOT_CONTROLLER or NOT_LEADER_OR_FOLLOWER and never forwards.

mod configs;
mod controllers;
mod envelope;
mod heartbeat;
pub(crate) mod listener;
mod peers;
mod voters;

use std::sync::Arc;

use bytes::Bytes;
use klamm_config::BrokerConfig;
use klamm_controller::Controller;
use klamm_metadata::authorization::authorizer_of;
use klamm_net::memory::RequestKind;
use klamm_net::{Peer, Reply, Service, Unauthenticated};
use klamm_protocol::ApiKey;
use klamm_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use klamm_protocol::messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use klamm_protocol::messages::alter_client_quotas_request::AlterClientQuotasRequest;
use klamm_protocol::messages::alter_mirror_topic_request::AlterMirrorTopicRequest;
use klamm_protocol::messages::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use klamm_protocol::messages::alter_partition_request::AlterPartitionRequest;
use klamm_protocol::messages::alter_user_scram_credentials_request::AlterUserScramCredentialsRequest;
use klamm_protocol::messages::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use klamm_protocol::messages::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use klamm_protocol::messages::broker_registration_request::BrokerRegistrationRequest;
use klamm_protocol::messages::controller_registration_request::ControllerRegistrationRequest;
use klamm_protocol::messages::create_acls_request::CreateAclsRequest;
use klamm_protocol::messages::create_delegation_token_request::CreateDelegationTokenRequest;
use klamm_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::delete_acls_request::DeleteAclsRequest;
use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use klamm_protocol::messages::describe_acls_request::DescribeAclsRequest;
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::describe_log_ends_request::DescribeLogEndsRequest;
use klamm_protocol::messages::describe_mirror_topics_request::DescribeMirrorTopicsRequest;
use klamm_protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use klamm_protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use klamm_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use klamm_protocol::messages::end_quorum_epoch_request::EndQuorumEpochRequest;
use klamm_protocol::messages::envelope_request::EnvelopeRequest;
use klamm_protocol::messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::fetch_snapshot_request::FetchSnapshotRequest;
use klamm_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use klamm_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use klamm_protocol::messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use klamm_protocol::messages::report_log_ends_request::ReportLogEndsRequest;
use klamm_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use klamm_protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use klamm_protocol::messages::update_features_request::UpdateFeaturesRequest;
use klamm_protocol::messages::update_raft_voter_request::UpdateRaftVoterRequest;
use klamm_security::authorization::{Authorizer, Operation};
pub(super) use voters::{add, describe, remove};

use crate::access::authentication::Authenticator;
use crate::api_table::{ApiTable, anyone, decided, may_be_broker, named, needs};
use crate::handlers::configs::{alter_configs, incremental_alter_configs};
use crate::handlers::decided::ControllerAccess;
use crate::handlers::{acls, api_versions, sasl, tokens, users};
use crate::request::kinds::kind_of;
use crate::request::session::Session;

/// The state behind the controller listener.
#[derive(Clone)]
pub struct ControllerService {
    controller: Controller,
    cluster_id: String,
    node_id: i32,
    /// The static configuration.
    config: Arc<BrokerConfig>,
    authenticator: Arc<Authenticator>,
    /// `None` if ACLs are not enforced.
    authorizer: Option<Arc<Authorizer>>,
}

static APIS: ApiTable<ControllerService> = ApiTable::new(&[
    needs::<FetchRequest, _>(Operation::ClusterAction, peers::fetch),
    anyone(ApiKey::SaslHandshake, |_, _, call| sasl::handshake(&call)),
    anyone(ApiKey::ApiVersions, |service, session, call| {
        let own = (service.cluster_id.as_str(), service.node_id);
        api_versions::of_controller(APIS.served(), &service.controller, own, session, &call)
    }),
    decided::<CreateTopicsRequest, _>(),
    decided::<DeleteTopicsRequest, _>(),
    needs::<DescribeAclsRequest, _>(Operation::Describe, |service, _, call| {
        acls::describe(&**service, &call)
    }),
    decided::<CreateAclsRequest, _>(),
    decided::<DeleteAclsRequest, _>(),
    named(ApiKey::DescribeConfigs, |service, _, call| configs::describe(service, &call)),
    named(ApiKey::AlterConfigs, |service, _, call| alter_configs(service, call)),
    anyone(ApiKey::SaslAuthenticate, |_, _, call| sasl::authenticate(&call)),
    decided::<CreatePartitionsRequest, _>(),
    decided::<CreateDelegationTokenRequest, _>(),
    decided::<RenewDelegationTokenRequest, _>(),
    decided::<ExpireDelegationTokenRequest, _>(),
    named(ApiKey::DescribeDelegationToken, |service, _, call| tokens::describe(&service.controller, &call)),
    decided::<ElectLeadersRequest, _>(),
    named(ApiKey::IncrementalAlterConfigs, |service, _, call| incremental_alter_configs(service, call)),
    decided::<AlterPartitionReassignmentsRequest, _>(),
    decided::<ListPartitionReassignmentsRequest, _>(),
    decided::<AlterClientQuotasRequest, _>(),
    needs::<DescribeUserScramCredentialsRequest, _>(Operation::Describe, |service, _, call| {
        users::describe(&service.controller.image(), &call)
    }),
    decided::<AlterUserScramCredentialsRequest, _>(),
    named(ApiKey::Vote, peers::vote),
    needs::<BeginQuorumEpochRequest, _>(Operation::ClusterAction, peers::begin_epoch),
    needs::<EndQuorumEpochRequest, _>(Operation::ClusterAction, peers::end_epoch),
    needs::<DescribeQuorumRequest, _>(Operation::Describe, |service, _, call| {
        describe(&service.controller, call)
    }),
    decided::<AlterPartitionRequest, _>(),
    decided::<UpdateFeaturesRequest, _>(),
    needs::<EnvelopeRequest, _>(Operation::ClusterAction, envelope::handle),
    needs::<FetchSnapshotRequest, _>(Operation::ClusterAction, peers::fetch_snapshot),
    needs::<DescribeClusterRequest, _>(Operation::Alter, |service, _, call| {
        controllers::describe(service, &call)
    }),
    decided::<BrokerRegistrationRequest, _>(),
    named(ApiKey::BrokerHeartbeat, |service, session, call| {
        heartbeat::broker_heartbeat(&call.controller(&service.controller), session, call)
    }),
    decided::<UnregisterBrokerRequest, _>(),
    decided::<AllocateProducerIdsRequest, _>(),
    decided::<ControllerRegistrationRequest, _>(),
    decided::<AssignReplicasToDirsRequest, _>(),
    needs::<AddRaftVoterRequest, _>(Operation::Alter, |service, _, call| {
        add(&service.controller, &service.cluster_id, call)
    }),
    needs::<RemoveRaftVoterRequest, _>(Operation::Alter, |service, _, call| {
        remove(&service.controller, &service.cluster_id, call)
    }),
    needs::<UpdateRaftVoterRequest, _>(Operation::ClusterAction, peers::update_voter),
    decided::<UnregisterControllerRequest, _>(),
    decided::<AlterMirrorTopicRequest, _>(),
    decided::<DescribeMirrorTopicsRequest, _>(),
    decided::<ReportLogEndsRequest, _>(),
    decided::<DescribeLogEndsRequest, _>(),
]);

impl ControllerService {
    pub fn new(
        controller: &Controller,
        cluster_id: &str,
        node_id: i32,
        config: &Arc<BrokerConfig>,
        authenticator: &Arc<Authenticator>,
    ) -> Arc<Self> {
        Arc::new(Self {
            controller: controller.without_forwarding(),
            cluster_id: cluster_id.to_owned(),
            node_id,
            config: Arc::clone(config),
            authenticator: Arc::clone(authenticator),
            authorizer: config.authorizer.as_ref().map(authorizer_of),
        })
    }
}

impl Service for ControllerService {
    type Session = Session;

    fn open(&self, peer: &Peer) -> Session {
        Session::new(peer.clone(), &self.authenticator)
    }

    fn unauthenticated(&self, session: &Session) -> Option<Unauthenticated> {
        session.unauthenticated()
    }

    fn kind(&self, session: &Session, head: &[u8]) -> RequestKind {
        kind_of(head, |key| may_be_broker(self, session, key))
    }

    fn call(self: &Arc<Self>, session: &mut Session, frame: Bytes) -> Reply {
        APIS.dispatch(self, session, frame)
    }
}

impl ControllerAccess for ControllerService {
    fn controller(&self) -> &Controller {
        &self.controller
    }

    fn authorizer(&self) -> Option<&Arc<Authorizer>> {
        self.authorizer.as_ref()
    }

    /// A controller does not wait for brokers to apply a change.
    async fn metadata_applied(&self) {}
}
