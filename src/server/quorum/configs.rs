//! Configuration on the controller listener, for tools that use `--bootstrap-controller` (KIP-919). DescribeConfigs (32)
//! has the same response as on a broker, and a change of this node's own settings is validated as there.

use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_net::Reply;
use klamm_protocol::DecodeError;

use super::ControllerService;
use crate::access::certificates::Certificates;
use crate::handlers::configs::{Configured, Described, changes_tls, describe_of};
use crate::request::call::Call;

/// DescribeConfigs, versions 1 to 4.
pub(super) fn describe(service: &Arc<ControllerService>, call: &Call) -> Result<Reply, DecodeError> {
    let image = service.controller.image();
    let config = image.broker_config(&service.config, service.node_id);
    describe_of(&Described { node_id: service.node_id, image: &image, config: &config }, call)
}

impl Configured for ControllerService {
    fn validates(&self, name: &str) -> Result<bool, String> {
        Ok(name.parse() == Ok(self.node_id))
    }

    /// Compares the change with what the current settings load.
    fn reject(&self, next: &BrokerConfig, keys: &[&str]) -> Option<String> {
        if !changes_tls(keys) {
            return None;
        }
        let image = self.controller.image();
        let current = image.broker_config(&self.config, self.node_id);
        let certificates = Certificates::load(&current).or_else(|_| Certificates::load(&self.config)).ok()?;
        certificates.follow(&current, &image);
        certificates.reject(next, keys)
    }
}
