//! The listeners that a node binds, and the endpoints that it advertises.

use std::sync::Arc;

use klamm_config::{AdvertisedListener, BrokerConfig, ListenAddress};
use klamm_metadata::BrokerEndpoint;
use klamm_net::Service;
use klamm_net::listener::{Listener, SocketServer};
use klamm_net::quotas::{ConnectionLimits, ConnectionQuotas};
use klamm_security::quotas::AddressRates;
use klamm_server::{Certificates, ControllerRuntime, connection_limits};
use klamm_types::Clock;
use tracing::info;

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

/// The controller listeners, and the runtime that serves them.
pub(super) struct ControllerListeners {
    /// Their names, and their addresses with the real ports.
    addresses: Vec<(String, ListenAddress)>,
    /// Empty once a gate has taken them.
    bound: Vec<Listener>,
    pub(super) runtime: ControllerRuntime,
}

impl ControllerListeners {
    /// `None` on a standalone or broker-only node.
    pub(super) fn bind(
        config: &BrokerConfig,
        certificates: &Certificates,
    ) -> Result<Option<Self>, StartError> {
        let Some(quorum) = &config.quorum else {
            for controller in config.controller_listeners() {
                info!(address = %controller.address, "a standalone node opens no controller listener");
            }
            return Ok(None);
        };
        if !quorum.is_controller {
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
            SocketServer::new(service, limits, quotas, connection_limits::budget(config), Arc::clone(clock));
        let _inside = self.runtime.enter();
        self.bound.drain(..).for_each(|listener| gate.open(listener));
        gate
    }
}

/// The advertised controller endpoint. A standalone node does not listen there, but records it for a broker that takes
/// the directory over.
pub(super) fn controller_endpoint(config: &BrokerConfig) -> Option<BrokerEndpoint> {
    let advertised = config.advertised_listeners.iter().find(|advertised| advertised.controller)?;
    Some(endpoint(advertised, None))
}

/// The advertised client endpoints, with the bound port in place of port 0.
pub(super) fn endpoints(config: &BrokerConfig, listeners: &[Listener]) -> Vec<BrokerEndpoint> {
    let clients = config.advertised_listeners.iter().filter(|advertised| !advertised.controller);
    clients
        .map(|advertised| {
            let bound = listeners.iter().find(|listener| listener.name() == advertised.name);
            endpoint(advertised, bound.map(Listener::address))
        })
        .collect()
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
