//! DescribeCluster (60) on the controller listener: lists the controllers, for tools that use `--bootstrap-controller`
//! (KIP-919).

use std::sync::Arc;

use klamm_net::Reply;
use klamm_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use klamm_protocol::messages::register_controller_record::RegisterControllerRecord;
use klamm_protocol::{DecodeError, Str};

use super::ControllerService;
use crate::handlers::cluster::{EndpointType, describe_served};
use crate::request::call::Call;

/// DescribeCluster, versions 0 to 2. Version 0 can describe brokers only.
pub(super) fn describe(service: &Arc<ControllerService>, call: &Call) -> Result<Reply, DecodeError> {
    describe_served(call, EndpointType::Controllers, |response, _| {
        let image = service.controller.image();
        response.cluster_id = Str::from(service.cluster_id.as_str());
        response.controller_id = service.controller.leader().borrow().id.unwrap_or(-1);
        let described = image.controllers().values().filter_map(|controller| endpoint_of(controller, call));
        response.brokers = described.collect();
    })
}

/// The controller's endpoint on the listener that the request came in on, or else its first.
fn endpoint_of(controller: &RegisterControllerRecord, call: &Call) -> Option<DescribeClusterBroker> {
    let same_name = controller.end_points.iter().find(|endpoint| *endpoint.name == *call.peer.listener);
    let endpoint = same_name.or_else(|| controller.end_points.first())?;
    Some(DescribeClusterBroker {
        broker_id: controller.controller_id,
        host: endpoint.host.clone(),
        port: i32::from(endpoint.port),
        ..DescribeClusterBroker::default()
    })
}
