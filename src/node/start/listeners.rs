//! The listeners that a node binds, and the endpoints that it advertises.

use std::sync::Arc;

use klamm_config::{AdvertisedListener, BrokerConfig, ListenAddress, SecurityProtocol};
use klamm_metadata::BrokerEndpoint;
use klamm_net::Service;
use klamm_net::listener::{Listener, SocketServer};
use klamm_net::quotas::{ConnectionLimits, ConnectionQuotas};
use klamm_security::quotas::AddressRates;
use klamm_server::{Certificates, ControllerRuntime, connection_limits};
use klamm_types::{Clock, Order as _};
use tracing::warn;

use crate::error::StartError;

/// The minimum listen backlog. Thousands of clients reconnect together after a start, and one that finds the backlog
/// full retries only a second later.
const BACKLOG_MIN: i32 = 4_096;

pub(super) fn bind_clients(
    config: &BrokerConfig,
    certificates: &Certificates,
) -> Result<Vec<Listener>, StartError> {
    config.client_listeners().map(|it| bind(config, certificates, &it.name, &it.address)).collect()
}

fn bind(
    config: &BrokerConfig,
    certificates: &Certificates,
    name: &str,
    address: &ListenAddress,
) -> Result<Listener, StartError> {
    let backlog = i32::try_from(config.socket_listen_backlog_size).unwrap_or(i32::MAX).max(BACKLOG_MIN);
    Ok(Listener::bind(name, address, backlog)?.with_tls(certificates.of_listener(name)))
}

/// The configuration that the node runs with, its certificates and its controller listeners.
type ControllerSide = (BrokerConfig, Arc<Certificates>, Option<ControllerListeners>);

/// Binds the controller listeners if the node `listens`. One that is configured as the only voter needs them only for
/// other nodes to join, so it can start without.
pub(super) fn bind_controllers(
    config: BrokerConfig,
    listens: bool,
    clock: &Arc<dyn Clock>,
) -> Result<ControllerSide, StartError> {
    let bind = |config: BrokerConfig| -> Result<ControllerSide, StartError> {
        let certificates = Arc::new(Certificates::load(&config)?);
        let controllers = if listens { ControllerListeners::bind(&config, &certificates)? } else { None };
        Ok((config, certificates, controllers))
    };
    if listens && config.quorum.is_none() && config.controller_listeners().next().is_some() {
        let accepting = config.accepting_nodes().map_err(|error| error.to_string()).and_then(|config| {
            let side = bind(config).map_err(|error| error.to_string())?;
            side.1.calls(&side.0, clock).map_err(|error| error.to_string())?;
            Ok(side)
        });
        match accepting {
            Ok(side) => return Ok(side),
            Err(why) => warn_closed(&why),
        }
    }
    bind(config)
}

pub(super) fn warn_closed(why: &str) {
    warn!("the controller listener stays closed, so no other node can join this one: {why}");
}

/// The controller listeners, and the runtime that serves them.
pub(super) struct ControllerListeners {
    /// Their names, and their addresses with the real ports.
    addresses: Vec<(String, ListenAddress)>,
    /// Empty once a gate has taken them.
    bound: Vec<Listener>,
    pub(super) runtime: ControllerRuntime,
}

impl ControllerListeners {
    /// `None` on a node that accepts no others, or is only a broker.
    fn bind(config: &BrokerConfig, certificates: &Certificates) -> Result<Option<Self>, StartError> {
        if !config.quorum.as_ref().is_some_and(|quorum| quorum.is_controller) {
            return Ok(None);
        }
        let mut listeners = Self {
            addresses: config
                .controller_listeners()
                .map(|it| (it.name.clone(), it.address.clone()))
                .collect(),
            bound: Vec::new(),
            runtime: ControllerRuntime::new().map_err(|error| StartError::Internal(error.to_string()))?,
        };
        listeners.rebind(config, certificates)?;
        Ok(Some(listeners))
    }

    /// Binds the same addresses again, after the gate that had them was closed.
    pub(super) fn rebind(
        &mut self,
        config: &BrokerConfig,
        certificates: &Certificates,
    ) -> Result<(), StartError> {
        let _inside = self.runtime.enter();
        for (name, address) in &mut self.addresses {
            let listener = bind(config, certificates, name, address)?;
            address.clone_from(listener.address());
            self.bound.push(listener);
        }
        Ok(())
    }

    pub(super) fn addresses(&self) -> Vec<ListenAddress> {
        self.addresses.iter().map(|(_, address)| address.clone()).collect()
    }

    /// Serves them with `service` until the gate is closed.
    pub(super) fn serve<S: Service>(
        &mut self,
        service: Arc<S>,
        config: &BrokerConfig,
        clock: &Arc<dyn Clock>,
    ) -> SocketServer<S> {
        let limits = connection_limits::of_each(config);
        let quotas =
            ConnectionQuotas::new(Arc::clone(clock), ConnectionLimits::none(), AddressRates::default());
        let gate =
            SocketServer::new(service, limits, quotas, connection_limits::pools(config), Arc::clone(clock));
        let _inside = self.runtime.enter();
        self.bound.drain(..).for_each(|listener| gate.open(listener));
        gate
    }
}

/// The advertised controller endpoints, first that of the listener on which nodes connect to controllers. A standalone
/// node that does not listen there records it for a broker that takes the directory over.
pub(super) fn controller_endpoints(config: &BrokerConfig) -> Vec<BrokerEndpoint> {
    let voters = config.quorum.iter().flat_map(|quorum| &quorum.voters);
    let listed = voters.filter(|(id, _)| Some(*id) == config.node_id).map(|(_, address)| address).next();
    let own = config.advertised_listeners.iter().filter(|advertised| advertised.controller);
    let own = own.map(|advertised| match (&advertised.address, listed) {
        // The other nodes already reach it under this name, which this machine's host name does not guarantee.
        (ListenAddress::Tcp { host, port }, Some(listed)) if host.is_empty() && *port == listed.port => {
            BrokerEndpoint { host: listed.host.clone(), ..endpoint(advertised, None) }
        }
        _ => endpoint(advertised, None),
    });
    let mut endpoints: Vec<BrokerEndpoint> = own.collect();
    endpoints.order_by_key(|endpoint| Some(&endpoint.name) != config.controller_listener.as_ref());
    endpoints
}

/// The advertised client endpoints, with the bound port in place of port 0. In a cluster the inter-broker listener comes
/// first, as in Apache Kafka: it is the one that other nodes are sure to reach.
pub(super) fn endpoints(config: &BrokerConfig, listeners: &[Listener]) -> Vec<BrokerEndpoint> {
    let clients = config.advertised_listeners.iter().filter(|advertised| !advertised.controller);
    let mut endpoints: Vec<BrokerEndpoint> = clients
        .map(|advertised| {
            let bound = listeners.iter().find(|listener| listener.name() == advertised.name);
            endpoint(advertised, bound.map(Listener::address))
        })
        .collect();
    let is_inter_broker = |endpoint: &BrokerEndpoint| match &config.replication.inter_broker_listener {
        Some(name) => endpoint.name == *name,
        None => endpoint.security_protocol == SecurityProtocol::Plaintext.id() && endpoint.port != 0,
    };
    if let Some(position) = endpoints.iter().position(is_inter_broker).filter(|_| config.quorum.is_some()) {
        endpoints[..=position].rotate_right(1);
    }
    endpoints
}

fn endpoint(advertised: &AdvertisedListener, bound: Option<&ListenAddress>) -> BrokerEndpoint {
    let (host, port) = match (&advertised.address, bound) {
        (ListenAddress::Tcp { host, port: 0 }, Some(ListenAddress::Tcp { port, .. })) => {
            (host.clone(), *port)
        }
        (ListenAddress::Tcp { host, port }, _) => (host.clone(), *port),
        (ListenAddress::Unix(path), _) => (path.display().to_string(), 0),
    };
    let host = if host.is_empty() { host_name() } else { host };
    BrokerEndpoint { name: advertised.name.clone(), host, port, security_protocol: advertised.protocol.id() }
}

/// A registered endpoint as `-b` and `bootstrap.servers` take it. Port 0 marks a Unix socket.
pub(crate) fn endpoint_address(endpoint: &BrokerEndpoint) -> String {
    let host = endpoint.host.clone();
    match endpoint.port {
        0 => ListenAddress::Unix(host.into()).to_string(),
        port => ListenAddress::Tcp { host, port }.to_string(),
    }
}

pub(crate) fn host_name() -> String {
    let name = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    name.unwrap_or_else(|| "localhost".to_owned())
}
