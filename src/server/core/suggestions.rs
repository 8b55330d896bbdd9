//! Where the commands that a node's log suggests are sent.

use klamm_metadata::Image;
use klamm_net::outgoing::Address;
use klamm_types::TargetFlags;

/// `-b` with the address of this node, or of any broker if it is only a controller. Commands cannot change a cluster by `-d`.
pub fn bootstrap_flag(image: &Image, node_id: i32) -> TargetFlags {
    let broker = image.broker(node_id).or_else(|| image.brokers().values().find(|broker| !broker.fenced));
    let endpoint = broker.and_then(|broker| broker.endpoints.first());
    match endpoint.and_then(|endpoint| Address::from_metadata(&endpoint.host, endpoint.port.into())) {
        Some(address) => TargetFlags::default().with("-b", address.to_string()),
        None => TargetFlags::default(),
    }
}
