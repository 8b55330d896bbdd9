//! Sends requests to the controller, refreshing metadata and retrying while it moves or is down.

use std::sync::atomic::{AtomicBool, Ordering};

use klamm_protocol::messages::{
    add_raft_voter_response::AddRaftVoterResponse, alter_client_quotas_response::AlterClientQuotasResponse,
    alter_partition_reassignments_response::AlterPartitionReassignmentsResponse,
    alter_user_scram_credentials_response::AlterUserScramCredentialsResponse,
    create_acls_response::CreateAclsResponse, create_partitions_response::CreatePartitionsResponse,
    create_topics_response::CreateTopicsResponse, delete_acls_response::DeleteAclsResponse,
    delete_topics_response::DeleteTopicsResponse, describe_log_ends_response::DescribeLogEndsResponse,
    elect_leaders_response::ElectLeadersResponse,
    incremental_alter_configs_response::IncrementalAlterConfigsResponse,
    list_partition_reassignments_response::ListPartitionReassignmentsResponse,
    remove_raft_voter_response::RemoveRaftVoterResponse,
    unregister_broker_response::UnregisterBrokerResponse, update_features_response::UpdateFeaturesResponse,
};
use klamm_protocol::{ErrorCode, Request};

use crate::cluster::{Channel, Cluster};
use crate::error::{BrokerError, ClientError};
use crate::metadata::Topics;

/// A response to a request that the controller handles.
pub trait ControllerResponse {
    /// The top-level error code, or that of the first item: NOT_CONTROLLER applies to all items.
    fn code(&self) -> i16;
}

/// Implements the trait from one row for each response type.
macro_rules! controller_responses {
    ($($response:ident: $code:expr,)*) => {
        $(impl ControllerResponse for $response {
            fn code(&self) -> i16 {
                let code: fn(&Self) -> i16 = $code;
                code(self)
            }
        })*
    };
}

controller_responses! {
    AddRaftVoterResponse: |response| response.error_code,
    AlterClientQuotasResponse: |response| response.entries.first().map_or(0, |one| one.error_code),
    AlterPartitionReassignmentsResponse: |response| response.error_code,
    AlterUserScramCredentialsResponse: |response| response.results.first().map_or(0, |one| one.error_code),
    CreateAclsResponse: |response| response.results.first().map_or(0, |one| one.error_code),
    CreatePartitionsResponse: |response| response.results.first().map_or(0, |one| one.error_code),
    CreateTopicsResponse: |response| response.topics.first().map_or(0, |one| one.error_code),
    DeleteAclsResponse: |response| response.filter_results.first().map_or(0, |one| one.error_code),
    DeleteTopicsResponse: |response| response.responses.first().map_or(0, |one| one.error_code),
    DescribeLogEndsResponse: |response| response.error_code,
    ElectLeadersResponse: |response| response.error_code,
    IncrementalAlterConfigsResponse: |response| response.responses.first().map_or(0, |one| one.error_code),
    ListPartitionReassignmentsResponse: |response| response.error_code,
    RemoveRaftVoterResponse: |response| response.error_code,
    UnregisterBrokerResponse: |response| response.error_code,
    UpdateFeaturesResponse: |response| response.error_code,
}

impl Cluster {
    /// Sends `request` to the current controller, or to a broker that forwards it, retrying for up to
    /// [`crate::ClientOptions::api_timeout`]. As in Kafka's clients, a request whose response was lost is resent.
    pub async fn controller<R>(&self, request: &R) -> Result<R::Response, ClientError>
    where
        R: Request + Clone,
        R::Response: ControllerResponse,
    {
        self.controller_versioned(|_| request.clone()).await
    }

    /// Like [`Cluster::controller`], for a request that depends on the API version.
    pub(crate) async fn controller_versioned<R>(
        &self,
        request: impl Fn(i16) -> R,
    ) -> Result<R::Response, ClientError>
    where
        R: Request,
        R::Response: ControllerResponse,
    {
        let has_failed = AtomicBool::new(false);
        self.retrying(|| async {
            if has_failed.swap(true, Ordering::Relaxed) {
                self.metadata(Topics::None).await?;
            }
            let elsewhere = || BrokerError {
                code: ErrorCode::NotController,
                about: "the controller".to_owned(),
                message: None,
            };
            let connection = match self.latest().controller {
                Some(controller) => match self.connection(controller, Channel::Requests).await {
                    Err(ClientError::NoSuchBroker(_)) => return Err(elsewhere().into()),
                    connection => connection?,
                },
                None => self.any_connection().await?,
            };
            let version = connection.version_of::<R>(i16::MAX)?;
            let response = self.call(&connection, &request(version), version).await?;
            match ErrorCode::from_wire(response.code()) {
                ErrorCode::NotController => Err(elsewhere().into()),
                _ => Ok(response),
            }
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;

    use klamm_protocol::ApiKey;
    use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
    use klamm_protocol::messages::create_topics_response::CreatableTopicResult;
    use klamm_protocol::messages::metadata_response::{MetadataResponse, MetadataResponseBroker};

    use super::*;
    use crate::fake::{Fake, MockRequest, MockResponse};
    use crate::{ClientOptions, Cluster};

    /// The first request gets no response, the second gets NOT_CONTROLLER, and the metadata names a controller that is
    /// gone; then the request succeeds.
    #[tokio::test]
    async fn a_controller_that_died_or_moved_is_looked_up_and_retried() {
        let metadata_requests = Arc::<AtomicUsize>::default();
        let requested_topics = Arc::<AtomicUsize>::default();
        let looks = Arc::clone(&metadata_requests);
        let creates = Arc::clone(&requested_topics);
        let bootstrap = Fake::bootstrap(move |request: MockRequest| match request.key() {
            ApiKey::ApiVersions => request.respond_api_versions(),
            ApiKey::Metadata => {
                let controller_id = if looks.fetch_add(1, Ordering::SeqCst) == 2 { 9 } else { 1 };
                let brokers = vec![MetadataResponseBroker { node_id: 1, ..Default::default() }];
                request.respond(&MetadataResponse { brokers, controller_id, ..Default::default() })
            }
            _ => {
                let error_code = match creates.fetch_add(1, Ordering::SeqCst) {
                    0 => return MockResponse::Close,
                    1 => ErrorCode::NotController.code(),
                    _ => 0,
                };
                let topic = CreatableTopicResult { name: "t".into(), error_code, ..Default::default() };
                request.respond(&CreateTopicsResponse { topics: vec![topic], ..Default::default() })
            }
        });
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let response = cluster.controller(&CreateTopicsRequest::default()).await.unwrap();
        assert_eq!((response.code(), requested_topics.load(Ordering::SeqCst)), (0, 3));
        assert!(metadata_requests.load(Ordering::SeqCst) >= 4);
    }
}
