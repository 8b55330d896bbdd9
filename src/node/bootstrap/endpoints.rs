//! The addresses that a node writes into the properties files for clients.

use klamm_client::files::ClientEndpoints;
use klamm_config::SecurityProtocol;
use klamm_metadata::BrokerEndpoint;

use crate::running::RunningNode;
use crate::start::endpoint_address;

impl RunningNode {
    /// The name and the addresses of the listener that has TLS and SASL as requested. `None` if there is no such listener.
    pub fn client_endpoints(&self, has_tls: bool, has_login: bool) -> Option<(String, ClientEndpoints)> {
        let protocol = SecurityProtocol::with(has_tls, has_login);
        let core = self.broker()?.core();
        let image = core.image();
        let id = core.id.0;
        let endpoints = image.broker(id)?.endpoints.iter();
        let fitting = endpoints.filter(|endpoint| endpoint.security_protocol == protocol.id());
        // Prefer TCP: not all clients support Unix sockets.
        let config = core.config();
        let location =
            |name: &str| config.advertised_listeners.iter().position(|listener| listener.name == name);
        let own = fitting.min_by_key(|endpoint| (endpoint.port == 0, location(&endpoint.name)))?;
        // The metadata of a standalone node may still list the brokers of a former cluster.
        let is_alone = !core.controller.is_member();
        // Sorted by id, so that all nodes write the same list.
        let brokers = image.brokers().values().filter(|broker| !is_alone || broker.id == id);
        let mut addresses: Vec<String> = Vec::new();
        for broker in brokers {
            let is_alike = |endpoint: &&BrokerEndpoint| {
                endpoint.name == own.name && endpoint.security_protocol == own.security_protocol
            };
            let address = broker.endpoints.iter().find(is_alike).map(endpoint_address);
            addresses.extend(address.filter(|address| !addresses.contains(address)));
        }
        Some((own.name.clone(), ClientEndpoints { bootstrap: addresses.join(","), protocol }))
    }
}
