//! The one table of APIs that are served: a row each, with the right that it needs and its handler. What has no row is not
//! advertised.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_controller::Controller;
use klamm_coordinator::share::state::StateApi;
use klamm_net::frames::Frames;
use klamm_net::{Peer, Reply, Served, Service, Stranger};
use klamm_protocol::ApiKey;
use klamm_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use klamm_protocol::messages::alter_client_quotas_request::AlterClientQuotasRequest;
use klamm_protocol::messages::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use klamm_protocol::messages::alter_replica_log_dirs_request::AlterReplicaLogDirsRequest;
use klamm_protocol::messages::alter_user_scram_credentials_request::AlterUserScramCredentialsRequest;
use klamm_protocol::messages::create_acls_request::CreateAclsRequest;
use klamm_protocol::messages::create_delegation_token_request::CreateDelegationTokenRequest;
use klamm_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::delete_acls_request::DeleteAclsRequest;
use klamm_protocol::messages::delete_share_group_state_request::DeleteShareGroupStateRequest;
use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use klamm_protocol::messages::describe_acls_request::DescribeAclsRequest;
use klamm_protocol::messages::describe_client_quotas_request::DescribeClientQuotasRequest;
use klamm_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use klamm_protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use klamm_protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use klamm_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use klamm_protocol::messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use klamm_protocol::messages::initialize_share_group_state_request::InitializeShareGroupStateRequest;
use klamm_protocol::messages::list_config_resources_request::ListConfigResourcesRequest;
use klamm_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use klamm_protocol::messages::read_share_group_state_request::ReadShareGroupStateRequest;
use klamm_protocol::messages::read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest;
use klamm_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use klamm_protocol::messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use klamm_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use klamm_protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use klamm_protocol::messages::update_features_request::UpdateFeaturesRequest;
use klamm_protocol::messages::write_share_group_state_request::WriteShareGroupStateRequest;
use klamm_security::rights::{Authorizer, Operation};

use super::api_table::{ApiTable, Row, anyone, decided, named, needs};
use super::handlers::decided::AsksController;
use super::handlers::{
    acls, api_versions, client_quotas, cluster, configs, delete_records, describe_topics, fetch,
    find_coordinator, groups, leader_epochs, list_offsets, log_dirs, markers, metadata, produce, producers,
    sasl, share_records, share_states, telemetry, tokens, transactions, users,
};
use super::node::Node;
use super::quorum;
use super::refusals::Refusable;
use super::session::Session;

/// What a broker serves.
pub(crate) static APIS: ApiTable<Node> = ApiTable::new(&[
    named(ApiKey::Produce, produce::handle),
    named(ApiKey::Fetch, fetch::handle),
    named(ApiKey::ListOffsets, |node, _, call| list_offsets::handle(node, &call)),
    named(ApiKey::Metadata, |node, _, call| metadata::handle(node, call)),
    named(ApiKey::OffsetCommit, |node, _, call| groups::commit(node, call)),
    named(ApiKey::OffsetFetch, |node, _, call| groups::fetch(node, call)),
    named(ApiKey::FindCoordinator, |node, _, call| find_coordinator::find(node, call)),
    named(ApiKey::JoinGroup, |node, _, call| groups::join(node, call)),
    named(ApiKey::Heartbeat, |node, _, call| groups::heartbeat(node, call)),
    named(ApiKey::LeaveGroup, |node, _, call| groups::leave(node, call)),
    named(ApiKey::SyncGroup, |node, _, call| groups::sync(node, call)),
    named(ApiKey::DescribeGroups, |node, _, call| groups::describe(node, call)),
    named(ApiKey::ListGroups, |node, _, call| groups::list(node, call)),
    anyone(ApiKey::SaslHandshake, |_, _, call| sasl::handshake(&call)),
    anyone(ApiKey::ApiVersions, |node, session, call| api_versions::handle(node, session, &call)),
    decided::<CreateTopicsRequest, _>(),
    decided::<DeleteTopicsRequest, _>(),
    named(ApiKey::DeleteRecords, |node, _, call| delete_records::handle(node, call)),
    named(ApiKey::InitProducerId, |node, _, call| transactions::init_producer_id(node, call)),
    named(ApiKey::OffsetForLeaderEpoch, |node, _, call| leader_epochs::handle(node, &call)),
    named(ApiKey::AddPartitionsToTxn, |node, _, call| transactions::add_partitions(node, call)),
    named(ApiKey::AddOffsetsToTxn, |node, _, call| transactions::add_offsets(node, call)),
    named(ApiKey::EndTxn, |node, _, call| transactions::end(node, call)),
    named(ApiKey::WriteTxnMarkers, |node, _, call| markers::write(node, call)),
    named(ApiKey::TxnOffsetCommit, |node, _, call| groups::commit_in_transaction(node, call)),
    needs::<DescribeAclsRequest, _>(Operation::Describe, |node, _, call| acls::describe(&**node, &call)),
    decided::<CreateAclsRequest, _>(),
    decided::<DeleteAclsRequest, _>(),
    named(ApiKey::DescribeConfigs, |node, _, call| configs::describe(node, &call)),
    named(ApiKey::AlterConfigs, |node, _, call| configs::alter(node, call)),
    needs::<AlterReplicaLogDirsRequest, _>(Operation::Alter, |node, _, call| log_dirs::alter(node, call)),
    needs::<DescribeLogDirsRequest, _>(Operation::Describe, |node, _, call| log_dirs::describe(node, &call)),
    anyone(ApiKey::SaslAuthenticate, |_, _, call| sasl::authenticate(&call)),
    decided::<CreatePartitionsRequest, _>(),
    decided::<CreateDelegationTokenRequest, _>(),
    decided::<RenewDelegationTokenRequest, _>(),
    decided::<ExpireDelegationTokenRequest, _>(),
    named(ApiKey::DescribeDelegationToken, |node, _, call| tokens::describe(node, &call)),
    named(ApiKey::DeleteGroups, |node, _, call| groups::delete(node, call)),
    decided::<ElectLeadersRequest, _>(),
    named(ApiKey::IncrementalAlterConfigs, |node, _, call| configs::alter_incrementally(node, call)),
    decided::<AlterPartitionReassignmentsRequest, _>(),
    decided::<ListPartitionReassignmentsRequest, _>(),
    named(ApiKey::OffsetDelete, |node, _, call| groups::delete_offsets(node, call)),
    needs::<DescribeClientQuotasRequest, _>(Operation::DescribeConfigs, |node, _, call| {
        client_quotas::describe(node, &call)
    }),
    decided::<AlterClientQuotasRequest, _>(),
    needs::<DescribeUserScramCredentialsRequest, _>(Operation::Describe, |node, _, call| {
        users::describe(&node.image(), &call)
    }),
    decided::<AlterUserScramCredentialsRequest, _>(),
    needs::<DescribeQuorumRequest, _>(Operation::Describe, |node, _, call| {
        quorum::describe(&call.controller(&node.controller), call)
    }),
    decided::<UpdateFeaturesRequest, _>(),
    anyone(ApiKey::DescribeCluster, |node, _, call| cluster::describe(node, &call)),
    named(ApiKey::DescribeProducers, |node, _, call| producers::describe(node, &call)),
    decided::<UnregisterBrokerRequest, _>(),
    named(ApiKey::DescribeTransactions, |node, _, call| transactions::describe(node, call)),
    named(ApiKey::ListTransactions, |node, _, call| transactions::list(node, call)),
    named(ApiKey::ConsumerGroupHeartbeat, |node, _, call| groups::heartbeat_consumer(node, call)),
    named(ApiKey::ConsumerGroupDescribe, |node, _, call| groups::describe_consumer(node, call)),
    anyone(ApiKey::GetTelemetrySubscriptions, |node, session, call| {
        telemetry::subscriptions(node, session, &call)
    }),
    anyone(ApiKey::PushTelemetry, |node, session, call| telemetry::push(node, session, &call)),
    needs::<ListConfigResourcesRequest, _>(Operation::DescribeConfigs, |node, _, call| {
        configs::list_resources(node, &call)
    }),
    named(ApiKey::DescribeTopicPartitions, |node, _, call| describe_topics::handle(node, &call)),
    named(ApiKey::ShareGroupHeartbeat, |node, _, call| groups::share::heartbeat(node, call)),
    named(ApiKey::ShareGroupDescribe, |node, _, call| groups::share::describe(node, call)),
    named(ApiKey::ShareFetch, share_records::fetch),
    named(ApiKey::ShareAcknowledge, |node, _, call| share_records::acknowledge(node, call)),
    needs::<AddRaftVoterRequest, _>(Operation::Alter, |node, _, call| {
        quorum::add(&call.controller(&node.controller), &node.cluster_id, call)
    }),
    needs::<RemoveRaftVoterRequest, _>(Operation::Alter, |node, _, call| {
        quorum::remove(&call.controller(&node.controller), &node.cluster_id, call)
    }),
    share_state::<InitializeShareGroupStateRequest>(),
    share_state::<ReadShareGroupStateRequest>(),
    share_state::<WriteShareGroupStateRequest>(),
    share_state::<DeleteShareGroupStateRequest>(),
    share_state::<ReadShareGroupStateSummaryRequest>(),
    named(ApiKey::DescribeShareGroupOffsets, |node, _, call| groups::share_offsets::describe(node, call)),
    named(ApiKey::AlterShareGroupOffsets, |node, _, call| groups::share::alter_offsets(node, call)),
    named(ApiKey::DeleteShareGroupOffsets, |node, _, call| groups::share::delete_offsets(node, call)),
    decided::<UnregisterControllerRequest, _>(),
]);

/// An API of the share coordinator, which only brokers may ask.
const fn share_state<A: StateApi + Refusable>() -> Row<Node> {
    needs::<A, _>(Operation::ClusterAction, |node, _, call| share_states::handle::<A>(node, call))
}

impl Service for Node {
    type Session = Session;

    fn open(&self, peer: &Peer) -> Session {
        Session::new(peer.clone(), self.logins.begin(peer)).held_to(&self.quotas).counted_in(&self.census)
    }

    fn stranger(&self, session: &Session) -> Option<Stranger> {
        session.stranger()
    }

    fn call_run(self: &Arc<Self>, session: &mut Session, frames: Frames<'_>) -> Option<Vec<Served>> {
        let serve = || produce::run::serve(self, session, frames);
        match &self.request_times {
            None => serve(),
            Some(times) => times.measure_run(ApiKey::Produce, serve),
        }
    }

    fn call(self: &Arc<Self>, session: &mut Session, frame: Bytes) -> Reply {
        match &self.request_times {
            None => APIS.answer(self, session, frame),
            Some(times) => times.measure(frame, |frame| APIS.answer(self, session, frame)),
        }
    }

    fn hang_up(&self, session: &mut Session) {
        session.shares = None;
    }

    fn limits_time(&self) -> bool {
        self.quotas.limits_time()
    }

    fn spent(&self, session: &Session, time: Duration) {
        if let Some(account) = &session.account {
            account.spend(time);
        }
    }
}

impl AsksController for Node {
    fn controller(&self) -> &Controller {
        &self.controller
    }

    fn authorizer(&self) -> Option<&Arc<Authorizer>> {
        self.authorizer.as_ref()
    }

    async fn carried_out(&self) {
        self.partitions_made().await;
    }
}
