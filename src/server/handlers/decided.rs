//! Requests for the active controller, such as CreateTopics, on broker and controller listeners. The response is sent
//! once this node has applied the change, so that the client's next request sees it.

use std::future::Future;
use std::sync::Arc;

use klamm_controller::Controller;
use klamm_net::Reply;
use klamm_protocol::messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use klamm_protocol::messages::alter_client_quotas_request::AlterClientQuotasRequest;
use klamm_protocol::messages::alter_configs_request::AlterConfigsRequest;
use klamm_protocol::messages::alter_mirror_topic_request::AlterMirrorTopicRequest;
use klamm_protocol::messages::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use klamm_protocol::messages::alter_partition_request::AlterPartitionRequest;
use klamm_protocol::messages::alter_user_scram_credentials_request::AlterUserScramCredentialsRequest;
use klamm_protocol::messages::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use klamm_protocol::messages::broker_registration_request::BrokerRegistrationRequest;
use klamm_protocol::messages::controller_registration_request::ControllerRegistrationRequest;
use klamm_protocol::messages::create_acls_request::CreateAclsRequest;
use klamm_protocol::messages::create_partitions_request::CreatePartitionsRequest;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::delete_acls_request::DeleteAclsRequest;
use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use klamm_protocol::messages::describe_log_ends_request::DescribeLogEndsRequest;
use klamm_protocol::messages::describe_mirror_topics_request::DescribeMirrorTopicsRequest;
use klamm_protocol::messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use klamm_protocol::messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use klamm_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use klamm_protocol::messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use klamm_protocol::messages::report_log_ends_request::ReportLogEndsRequest;
use klamm_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use klamm_protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use klamm_protocol::messages::update_features_request::UpdateFeaturesRequest;
use klamm_protocol::{DecodeError, Request};
use klamm_security::authorization::Authorizer;

use crate::request::call::Call;
use crate::request::session::Session;

/// The state behind a listener that can reach the controller.
pub(crate) trait ControllerAccess: Send + Sync + 'static {
    fn controller(&self) -> &Controller;

    /// `None` if ACLs are not enforced.
    fn authorizer(&self) -> Option<&Arc<Authorizer>>;

    /// Resolves when this node has applied the current metadata image.
    fn metadata_applied(&self) -> impl Future<Output = ()> + Send;
}

/// A request that the active controller handles.
pub(crate) trait ControllerRequest: Request<Response: Send> + Send + 'static {
    /// Sends it to the controller. `version` is that of the client's request.
    fn submit(self, controller: &Controller, version: i16) -> impl Future<Output = Self::Response> + Send;
}

macro_rules! decided {
    ($($request:ty => $method:ident,)*) => {$(
        impl ControllerRequest for $request {
            async fn submit(self, controller: &Controller, _: i16) -> Self::Response {
                controller.$method(self).await
            }
        }
    )*};
}

decided! {
    CreateTopicsRequest => create_topics,
    CreateAclsRequest => create_acls,
    DeleteAclsRequest => delete_acls,
    DeleteTopicsRequest => delete_topics,
    AlterClientQuotasRequest => alter_client_quotas,
    AlterConfigsRequest => alter_configs,
    CreatePartitionsRequest => create_partitions,
    IncrementalAlterConfigsRequest => incremental_alter_configs,
    AlterPartitionReassignmentsRequest => alter_partition_reassignments,
    ListPartitionReassignmentsRequest => list_partition_reassignments,
    AlterPartitionRequest => alter_partition,
    AlterUserScramCredentialsRequest => alter_user_scram_credentials,
    RenewDelegationTokenRequest => renew_delegation_token,
    ExpireDelegationTokenRequest => expire_delegation_token,
    UpdateFeaturesRequest => update_features,
    BrokerRegistrationRequest => register_broker,
    UnregisterBrokerRequest => unregister_broker,
    AllocateProducerIdsRequest => allocate_producer_ids,
    ControllerRegistrationRequest => register_controller,
    AssignReplicasToDirsRequest => assign_replicas_to_dirs,
    UnregisterControllerRequest => unregister_controller,
    AlterMirrorTopicRequest => alter_mirror_topic,
    DescribeMirrorTopicsRequest => describe_mirror_topics,
    ReportLogEndsRequest => report_log_ends,
    DescribeLogEndsRequest => describe_log_ends,
}

/// The handler of every [`ControllerRequest`] request.
pub(crate) fn decide<R: ControllerRequest, S: ControllerAccess>(
    service: &Arc<S>,
    _: &mut Session,
    call: Call,
) -> Result<Reply, DecodeError> {
    let request: R = call.decode()?;
    Ok(respond(service, call, Some(request), |_| {}))
}

/// Sends `request` to the controller, lets `finish` amend the response, and responds. Without a request, `finish`
/// starts from an empty response.
pub(crate) fn respond<R: ControllerRequest, S: ControllerAccess>(
    service: &Arc<S>,
    mut call: Call,
    request: Option<R>,
    finish: impl FnOnce(&mut R::Response) + Send + 'static,
) -> Reply {
    let controller = call.controller(service.controller());
    call.forget_frame();
    let service = Arc::clone(service);
    Reply::Later(Box::pin(async move {
        let mut response = match request {
            Some(request) => request.submit(&controller, call.version).await,
            None => R::Response::default(),
        };
        finish(&mut response);
        service.metadata_applied().await;
        call.respond(&response)
    }))
}
