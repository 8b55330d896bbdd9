//! The APIs of a broker listener, like Kafka's `KafkaApis`: one row per API, with its authorization and its handler.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_controller::Controller;
use klamm_coordinator::share::state::StateApi;
use klamm_net::frames::Frames;
use klamm_net::memory::RequestKind;
use klamm_net::{Peer, Reply, Served, Service, Unauthenticated};
use klamm_protocol::ApiKey;
use klamm_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use klamm_protocol::messages::alter_client_quotas_request::AlterClientQuotasRequest;
use klamm_protocol::messages::alter_mirror_topic_request::AlterMirrorTopicRequest;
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
use klamm_protocol::messages::describe_log_ends_request::DescribeLogEndsRequest;
use klamm_protocol::messages::describe_mirror_topics_request::DescribeMirrorTopicsRequest;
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
use klamm_security::authorization::{Authorizer, Operation};

use crate::access::client_quotas::Account;
use crate::api_table::{ApiTable, Row, anyone, decided, may_be_broker, named, needs};
use crate::broker::Broker;
use crate::handlers::decided::ControllerAccess;
use crate::handlers::{
    acls, api_versions, client_quotas, cluster, configs, delete_records, describe_topic_partitions, fetch,
    find_coordinator, groups, list_offsets, log_dirs, long_lists, metadata, mirror, offset_for_leader_epoch,
    produce, producers, sasl, share_records, share_states, telemetry, tokens, transactions, users,
    write_txn_markers,
};
use crate::quorum;
use crate::request::kinds::kind_of;
use crate::request::rejections::Rejectable;
use crate::request::session::Session;

pub(crate) static APIS: ApiTable<Broker> = ApiTable::new(&[
    named(ApiKey::Produce, produce::handle),
    named(ApiKey::Fetch, fetch::handle),
    named(ApiKey::ListOffsets, |broker, _, call| list_offsets::handle(&broker.core, &broker.turns, call)),
    named(ApiKey::Metadata, |broker, _, call| metadata::handle(&broker.core, call)),
    named(ApiKey::OffsetCommit, |broker, _, call| groups::offset_commit(&broker.groups, call)),
    named(ApiKey::OffsetFetch, |broker, _, call| {
        long_lists::describe(broker, call, |broker, call| groups::offset_fetch(&broker.groups, call))
    }),
    named(ApiKey::FindCoordinator, |broker, _, call| find_coordinator::handle(broker, call)),
    named(ApiKey::JoinGroup, |broker, _, call| groups::join_group(&broker.groups, call)),
    named(ApiKey::Heartbeat, |broker, _, call| groups::heartbeat(&broker.groups, call)),
    named(ApiKey::LeaveGroup, |broker, _, call| groups::leave_group(&broker.groups, call)),
    named(ApiKey::SyncGroup, |broker, _, call| groups::sync_group(&broker.groups, call)),
    named(ApiKey::DescribeGroups, |broker, _, call| {
        long_lists::describe(broker, call, |broker, call| groups::describe_groups(&broker.groups, call))
    }),
    named(ApiKey::ListGroups, |broker, _, call| {
        long_lists::list(broker, call, |broker, call| groups::list_groups(&broker.groups, call))
    }),
    anyone(ApiKey::SaslHandshake, |_, _, call| sasl::handshake(&call)),
    anyone(ApiKey::ApiVersions, |broker, session, call| {
        api_versions::handle(APIS.served(), &broker.core, session, &call)
    }),
    decided::<CreateTopicsRequest, _>(),
    decided::<DeleteTopicsRequest, _>(),
    named(ApiKey::DeleteRecords, |broker, _, call| delete_records::handle(&broker.core, call)),
    named(ApiKey::InitProducerId, |broker, _, call| transactions::init_producer_id(broker, call)),
    named(ApiKey::OffsetForLeaderEpoch, |broker, _, call| {
        offset_for_leader_epoch::handle(&broker.core, &call)
    }),
    named(ApiKey::AddPartitionsToTxn, |broker, _, call| transactions::add_partitions_to_txn(broker, call)),
    named(ApiKey::AddOffsetsToTxn, |broker, _, call| transactions::add_offsets_to_txn(broker, call)),
    named(ApiKey::EndTxn, |broker, _, call| transactions::end_txn(broker, call)),
    named(ApiKey::WriteTxnMarkers, |broker, _, call| {
        write_txn_markers::write(&broker.core, &broker.groups, call)
    }),
    named(ApiKey::TxnOffsetCommit, |broker, _, call| groups::txn_offset_commit(broker, call)),
    needs::<DescribeAclsRequest, _>(Operation::Describe, |broker, _, call| acls::describe(&**broker, &call)),
    decided::<CreateAclsRequest, _>(),
    decided::<DeleteAclsRequest, _>(),
    named(ApiKey::DescribeConfigs, |broker, _, call| {
        long_lists::describe(broker, call, |broker, call| configs::describe_configs(&broker.core, &call))
    }),
    named(ApiKey::AlterConfigs, |broker, _, call| configs::alter_configs(broker, call)),
    needs::<AlterReplicaLogDirsRequest, _>(Operation::Alter, |broker, _, call| {
        log_dirs::alter_replica_log_dirs(&broker.core, &broker.mover, call)
    }),
    needs::<DescribeLogDirsRequest, _>(Operation::Describe, |broker, _, call| {
        log_dirs::describe_log_dirs(&broker.core, &call)
    }),
    anyone(ApiKey::SaslAuthenticate, |_, _, call| sasl::authenticate(&call)),
    decided::<CreatePartitionsRequest, _>(),
    decided::<CreateDelegationTokenRequest, _>(),
    decided::<RenewDelegationTokenRequest, _>(),
    decided::<ExpireDelegationTokenRequest, _>(),
    named(ApiKey::DescribeDelegationToken, |broker, _, call| {
        tokens::describe(&broker.core.controller, &call)
    }),
    named(ApiKey::DeleteGroups, |broker, _, call| groups::delete_groups(&broker.groups, call)),
    decided::<ElectLeadersRequest, _>(),
    named(ApiKey::IncrementalAlterConfigs, |broker, _, call| {
        configs::incremental_alter_configs(broker, call)
    }),
    decided::<AlterPartitionReassignmentsRequest, _>(),
    decided::<ListPartitionReassignmentsRequest, _>(),
    named(ApiKey::OffsetDelete, |broker, _, call| groups::offset_delete(&broker.groups, call)),
    needs::<DescribeClientQuotasRequest, _>(Operation::DescribeConfigs, |broker, _, call| {
        client_quotas::describe(&broker.core, &call)
    }),
    decided::<AlterClientQuotasRequest, _>(),
    needs::<DescribeUserScramCredentialsRequest, _>(Operation::Describe, |broker, _, call| {
        users::describe(&broker.core.image(), &call)
    }),
    decided::<AlterUserScramCredentialsRequest, _>(),
    needs::<DescribeQuorumRequest, _>(Operation::Describe, |broker, _, call| {
        quorum::describe(&call.controller(&broker.core.controller), call)
    }),
    decided::<UpdateFeaturesRequest, _>(),
    anyone(ApiKey::DescribeCluster, |broker, _, call| cluster::describe(&broker.core, &call)),
    named(ApiKey::DescribeProducers, |broker, _, call| producers::describe(&broker.core, &call)),
    decided::<UnregisterBrokerRequest, _>(),
    named(ApiKey::DescribeTransactions, |broker, _, call| {
        long_lists::describe(broker, call, transactions::describe_transactions)
    }),
    named(ApiKey::ListTransactions, |broker, _, call| {
        long_lists::list(broker, call, transactions::list_transactions)
    }),
    named(ApiKey::ConsumerGroupHeartbeat, |broker, _, call| {
        groups::consumer_group_heartbeat(&broker.groups, call)
    }),
    named(ApiKey::ConsumerGroupDescribe, |broker, _, call| {
        long_lists::describe(broker, call, |broker, call| {
            groups::consumer_group_describe(&broker.groups, call)
        })
    }),
    anyone(ApiKey::GetTelemetrySubscriptions, |broker, session, call| {
        telemetry::subscriptions(&broker.core, &broker.telemetry, session, &call)
    }),
    anyone(ApiKey::PushTelemetry, |broker, session, call| {
        telemetry::push(&broker.core, &broker.telemetry, session, &call)
    }),
    needs::<ListConfigResourcesRequest, _>(Operation::DescribeConfigs, |broker, _, call| {
        configs::list_config_resources(&broker.core, &call)
    }),
    named(ApiKey::DescribeTopicPartitions, |broker, _, call| {
        describe_topic_partitions::handle(&broker.core, &call)
    }),
    named(ApiKey::ShareGroupHeartbeat, |broker, _, call| {
        groups::share::share_group_heartbeat(&broker.groups, call)
    }),
    named(ApiKey::ShareGroupDescribe, |broker, _, call| {
        long_lists::describe(broker, call, |broker, call| {
            groups::share::share_group_describe(&broker.groups, call)
        })
    }),
    named(ApiKey::ShareFetch, |broker, session, call| share_records::fetch(&broker.shares, session, call)),
    named(ApiKey::ShareAcknowledge, |broker, _, call| share_records::acknowledge(&broker.shares, call)),
    needs::<AddRaftVoterRequest, _>(Operation::Alter, |broker, _, call| {
        quorum::add(&call.controller(&broker.core.controller), &broker.core.cluster_id, call)
    }),
    needs::<RemoveRaftVoterRequest, _>(Operation::Alter, |broker, _, call| {
        quorum::remove(&call.controller(&broker.core.controller), &broker.core.cluster_id, call)
    }),
    share_state::<InitializeShareGroupStateRequest>(),
    share_state::<ReadShareGroupStateRequest>(),
    share_state::<WriteShareGroupStateRequest>(),
    share_state::<DeleteShareGroupStateRequest>(),
    share_state::<ReadShareGroupStateSummaryRequest>(),
    named(ApiKey::StreamsGroupHeartbeat, |broker, _, call| {
        groups::streams::heartbeat(&broker.groups, &broker.streams_topics, call)
    }),
    named(ApiKey::StreamsGroupDescribe, |broker, _, call| {
        long_lists::describe(broker, call, |broker, call| groups::streams::describe(&broker.groups, call))
    }),
    named(ApiKey::DescribeShareGroupOffsets, |broker, _, call| groups::share_offsets::describe(broker, call)),
    named(ApiKey::AlterShareGroupOffsets, |broker, _, call| {
        groups::share::alter_share_group_offsets(&broker.groups, call)
    }),
    named(ApiKey::DeleteShareGroupOffsets, |broker, _, call| {
        groups::share::delete_share_group_offsets(&broker.groups, call)
    }),
    named(ApiKey::StreamsGroupTopologyDescriptionUpdate, |broker, _, call| {
        groups::streams::update_description(&broker.core, &call)
    }),
    decided::<UnregisterControllerRequest, _>(),
    decided::<AlterMirrorTopicRequest, _>(),
    decided::<DescribeMirrorTopicsRequest, _>(),
    named(ApiKey::WriteMirrorRecords, |broker, _, call| mirror::write(&broker.core, call)),
    decided::<DescribeLogEndsRequest, _>(),
]);

/// A share coordinator API, which only brokers may call.
const fn share_state<A: StateApi + Rejectable>() -> Row<Broker> {
    needs::<A, _>(Operation::ClusterAction, |broker, _, call| {
        share_states::handle::<A>(&broker.share_states, call)
    })
}

impl Service for Broker {
    type Session = Session;

    fn open(&self, peer: &Peer) -> Session {
        Session::new(peer.clone(), &self.authenticator)
            .with_quotas(&self.quotas)
            .counted_in(&self.connection_counts)
    }

    fn unauthenticated(&self, session: &Session) -> Option<Unauthenticated> {
        session.unauthenticated()
    }

    fn kind(&self, session: &Session, head: &[u8]) -> RequestKind {
        kind_of(head, |key| may_be_broker(self, session, key))
    }

    fn call_run(self: &Arc<Self>, session: &mut Session, frames: Frames) -> Option<Vec<Served>> {
        let serve = || produce::run::serve(self, session, frames);
        match &self.request_times {
            None => serve(),
            Some(times) => times.measure_run(ApiKey::Produce, serve),
        }
    }

    fn call(self: &Arc<Self>, session: &mut Session, frame: Bytes) -> Reply {
        match &self.request_times {
            None => APIS.dispatch(self, session, frame),
            Some(times) => times.measure(frame, |frame| APIS.dispatch(self, session, frame)),
        }
    }

    fn hang_up(&self, session: &mut Session) {
        session.shares = None;
    }

    fn take_pause(&self, session: &mut Session) -> Option<Duration> {
        session.account.as_mut()?.take_pause()
    }

    fn limits_time(&self, session: &Session) -> bool {
        session.account.as_ref().is_some_and(Account::limits_time)
    }

    fn spent(&self, session: &Session, time: Duration) {
        if let Some(account) = &session.account {
            account.spend(time);
        }
    }
}

impl ControllerAccess for Broker {
    fn controller(&self) -> &Controller {
        &self.core.controller
    }

    fn authorizer(&self) -> Option<&Arc<Authorizer>> {
        self.authorizer.as_ref()
    }

    async fn metadata_applied(&self) {
        self.core.metadata_applied().await;
    }
}
