//! Derives connection limits from the broker configuration.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, SecurityProtocol};
use klamm_net::Limits;
use klamm_net::memory::Pools;
use klamm_net::quotas::{ConnectionLimit, ConnectionLimits, ConnectionQuotas};
use thiserror::Error;
use tracing::warn;

/// Effectively infinite, but safe to add to another time.
const NEVER_MS: u64 = i64::MAX as u64;

#[derive(Debug, Error)]
#[error("max.connections.per.ip.overrides: the host {host:?} does not resolve: {error}")]
pub struct InvalidOverride {
    host: String,
    error: io::Error,
}

/// The limits on the number and creation rate of connections. Blocks while host names are resolved.
pub fn of(config: &BrokerConfig) -> Result<ConnectionLimits, InvalidOverride> {
    let (overrides, mut unresolved) = overrides(config);
    unresolved.pop().map_or_else(|| Ok(with_overrides(config, overrides)), Err)
}

/// Replaces the limits of `before`. Host names are resolved only if the overrides change, and one that does not resolve
/// affects no other limit.
pub(crate) fn follow(quotas: &ConnectionQuotas, before: &BrokerConfig, config: &BrokerConfig) {
    let is_same = before.max_connections_per_ip_overrides == config.max_connections_per_ip_overrides;
    let (overrides, unresolved) = if is_same { (quotas.overrides(), Vec::new()) } else { overrides(config) };
    for error in unresolved {
        warn!("{error}; its entry is ignored until the setting changes or the broker restarts");
    }
    quotas.set_limits(with_overrides(config, overrides));
}

fn with_overrides(config: &BrokerConfig, overrides: HashMap<IpAddr, u32>) -> ConnectionLimits {
    let limit = |limit: &klamm_config::ConnectionLimit| ConnectionLimit {
        max: limit.max,
        rate: limit.rate.map(f64::from),
    };
    let listeners = &config.connections.listeners;
    ConnectionLimits {
        all: limit(&config.connections.all),
        listeners: listeners.iter().map(|(name, own)| (name.clone(), limit(own))).collect(),
        protected: between_brokers(config),
        per_ip_max: u32::try_from(config.max_connections_per_ip).unwrap_or(u32::MAX),
        overrides,
        window: config.quota_windows.clients,
    }
}

/// The limits of a single connection.
pub fn of_each(config: &BrokerConfig) -> Limits {
    let defaults = Limits::default();
    Limits {
        request_bytes_max: config.socket_request_max_bytes as usize,
        idle_max: Duration::from_millis(u64::try_from(config.connections_max_idle_ms).unwrap_or(NEVER_MS)),
        send_buffer_bytes: config.socket_send_buffer_bytes.map(|bytes| bytes as usize),
        receive_buffer_bytes: config.socket_receive_buffer_bytes.map(|bytes| bytes as usize),
        ..defaults
    }
}

/// The memory for the requests and responses of all client listeners, or of all controller listeners.
pub fn pools(config: &BrokerConfig) -> Arc<Pools> {
    Pools::new(config.memory, config.queued_max_request_bytes.map_or(usize::MAX / 2, |bytes| bytes as usize))
}

/// The inter-broker listener, if clients have a separate one.
fn between_brokers(config: &BrokerConfig) -> Option<String> {
    if config.quorum.is_none() || config.client_listeners().count() < 2 {
        return None;
    }
    let plain = |listener: &&klamm_config::AdvertisedListener| {
        !listener.controller && listener.protocol == SecurityProtocol::Plaintext
    };
    let named = config.replication.inter_broker_listener.clone();
    named.or_else(|| config.advertised_listeners.iter().find(plain).map(|listener| listener.name.clone()))
}

/// A name stands for each of its addresses that has no entry of its own.
fn overrides(config: &BrokerConfig) -> (HashMap<IpAddr, u32>, Vec<InvalidOverride>) {
    let mut overrides = HashMap::new();
    let mut unresolved = Vec::new();
    for (host, max) in &config.max_connections_per_ip_overrides {
        let max = u32::try_from(*max).unwrap_or(u32::MAX);
        if let Ok(ip) = host.parse::<IpAddr>() {
            overrides.insert(ip.to_canonical(), max);
            continue;
        }
        match (host.as_str(), 0).to_socket_addrs() {
            Ok(addresses) => addresses.for_each(|address| {
                overrides.entry(address.ip().to_canonical()).or_insert(max);
            }),
            Err(error) => unresolved.push(InvalidOverride { host: host.clone(), error }),
        }
    }
    (overrides, unresolved)
}

#[cfg(test)]
mod tests {
    use klamm_config::Layers;

    use super::*;

    #[test]
    fn the_listener_between_brokers_is_protected_where_clients_have_another() {
        let listeners = "CLIENTS://:9092,BROKERS://:9093,CONTROLLER://:9094";
        let protected = |settings: &[(&str, &str)]| {
            let map = "CLIENTS:SASL_PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT";
            let all = [("listener.security.protocol.map", map), ("controller.listener.names", "CONTROLLER")];
            let settings = all.iter().chain(settings);
            let file = settings.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            let (config, _) = BrokerConfig::load(Layers { file, ..Layers::default() }).unwrap();
            of(&config).unwrap().protected
        };
        let several = [("node.id", "1"), ("controller.quorum.voters", "1@localhost:9094,2@localhost:9095")];
        let with = |listeners| [("listeners", listeners), several[0], several[1]];
        assert_eq!(protected(&with(listeners)).as_deref(), Some("BROKERS"));
        assert_eq!(protected(&with("BROKERS://:9093,CONTROLLER://:9094")), None);
        assert_eq!(protected(&[("listeners", listeners)]), None, "alone it has no other brokers");
    }
}
