//! DescribeConfigs (32) on the controller listener, for tools that use `--bootstrap-controller` (KIP-919). The response
//! is the same as a broker's.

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
