//! DescribeCluster (60), versions 0 to 2: the cluster id, the brokers and the controller.

use klamm_metadata::{Authorization, Image};
use klamm_net::Reply;
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::describe_cluster_response::{DescribeClusterBroker, DescribeClusterResponse};
use klamm_protocol::{DecodeError, ErrorCode, Str, programs};
use klamm_security::authorization::acl::CLUSTER_NAME;
use klamm_security::authorization::{Operation, ResourceType};

use crate::core::Core;
use crate::request::call::{Call, text};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EndpointType {
    Brokers = 1,
    Controllers = 2,
}

impl EndpointType {
    fn of(number: i8) -> Option<Self> {
        [Self::Brokers, Self::Controllers].into_iter().find(|known| *known as i8 == number)
    }

    /// The error message if a listener of this type gets a request for the other.
    fn mismatch(self) -> &'static str {
        match self {
            Self::Brokers => {
                "this is a broker listener: send requests for controller endpoints to a controller listener"
            }
            Self::Controllers => {
                "this is a controller listener: send requests for broker endpoints to a broker listener"
            }
        }
    }
}

pub fn describe(core: &Core, call: &Call) -> Result<Reply, DecodeError> {
    describe_served(call, EndpointType::Brokers, |response, request| fill(response, core, call, request))
}

/// Handles DescribeCluster on a listener of type `served`; `fill` adds the endpoints.
pub(crate) fn describe_served(
    call: &Call,
    served: EndpointType,
    fill: impl FnOnce(&mut DescribeClusterResponse, &DescribeClusterRequest),
) -> Result<Reply, DecodeError> {
    let request: DescribeClusterRequest = call.decode()?;
    let mut response = DescribeClusterResponse {
        endpoint_type: request.endpoint_type,
        ..DescribeClusterResponse::default()
    };
    match EndpointType::of(request.endpoint_type) {
        Some(requested) if requested == served => {
            fill(&mut response, &request);
            if request.include_cluster_authorized_operations {
                response.cluster_authorized_operations = cluster_operations(&call.authorization);
            }
        }
        Some(_) => {
            response.error_code = ErrorCode::MismatchedEndpointType.code();
            response.error_message = text(served.mismatch());
        }
        None => {
            response.error_code = ErrorCode::UnsupportedEndpointType.code();
            response.error_message = text("the endpoint type must be 1 (brokers) or 2 (controllers)");
        }
    }
    Ok(call.reply(&response))
}

/// The client's authorized operations on the cluster, if it may describe the cluster.
pub(crate) fn cluster_operations(authorization: &Authorization) -> i32 {
    match authorization.cluster(Operation::Describe) {
        Ok(()) => authorization.operations(ResourceType::Cluster, CLUSTER_NAME),
        Err(_) => 0,
    }
}

fn fill(response: &mut DescribeClusterResponse, core: &Core, call: &Call, request: &DescribeClusterRequest) {
    let image = core.image();
    response.cluster_id = Str::from(core.cluster_id.as_str());
    response.controller_id = controller_id(core, &image);
    let requested =
        image.brokers().values().filter(|broker| request.include_fenced_brokers || !broker.fenced);
    let described = requested.filter_map(|broker| {
        let endpoint = call.endpoint_of(broker)?;
        Some(DescribeClusterBroker {
            broker_id: broker.id,
            host: Str::from(endpoint.host.as_str()),
            port: i32::from(endpoint.port),
            rack: broker.rack.as_deref().map(Str::from),
            is_fenced: broker.fenced,
            ..DescribeClusterBroker::default()
        })
    });
    response.brokers = described.collect();
    response.unknown_tags =
        programs::other_nodes_tags(&request.unknown_tags, || core.controller.nodes_of_other_programs());
}

/// The broker that clients should treat as the controller. Any unfenced broker will do, because it forwards.
pub(crate) fn controller_id(core: &Core, image: &Image) -> i32 {
    let mut serving = image.brokers().values().filter(|broker| !broker.fenced).map(|broker| broker.id);
    if serving.clone().any(|id| id == core.id.0) { core.id.0 } else { serving.next().unwrap_or(-1) }
}
