//! DescribeConfigs (32) at the controller's listener, for tools that connect to a controller
//! (`--bootstrap-controller`, KIP-919). The answer is that of a broker, from the image and this node's own
//! settings.

use std::sync::Arc;

use klamm_net::Reply;
use klamm_protocol::DecodeError;

use super::ControllerService;
use crate::handlers::configs::{Described, describe_of};
use crate::request::call::Call;

/// DescribeConfigs, versions 1 to 4.
pub(super) fn describe(service: &Arc<ControllerService>, call: &Call) -> Result<Reply, DecodeError> {
    let image = service.controller.image();
    let config = image.broker_config(&service.config, service.node_id);
    describe_of(&Described { node_id: service.node_id, image: &image, config: &config }, call)
}
