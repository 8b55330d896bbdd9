//! Derives connection limits from the broker configuration.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use klamm_config::{BrokerConfig, SecurityProtocol};
use klamm_net::Limits;
use klamm_net::budget::Budget;
use klamm_net::quotas::{ConnectionLimit, ConnectionLimits};
use thiserror::Error;

/// Effectively infinite, but safe to add to another time.
const NEVER_MS: u64 = i64::MAX as u64;

#[derive(Debug, Error)]
#[error("max.connections.per.ip.overrides: {0:?} is not an IP address")]
pub struct InvalidOverride(pub String);

/// The limits on the number and creation rate of connections.
pub fn of(config: &BrokerConfig) -> Result<ConnectionLimits, InvalidOverride> {
    let limit = |limit: &klamm_config::ConnectionLimit| ConnectionLimit {
        max: limit.max,
        rate: limit.rate.map(f64::from),
    };
    let listeners = &config.connections.listeners;
    Ok(ConnectionLimits {
        all: limit(&config.connections.all),
        listeners: listeners.iter().map(|(name, own)| (name.clone(), limit(own))).collect(),
        protected: between_brokers(config),
        per_ip_max: u32::try_from(config.max_connections_per_ip).unwrap_or(u32::MAX),
        overrides: overrides(config)?,
        window: config.quota_windows.clients,
    })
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
pub fn budget(config: &BrokerConfig) -> Budget {
    Budget::new(config.queued_max_request_bytes.map_or(usize::MAX / 2, |bytes| bytes as usize))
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

fn overrides(config: &BrokerConfig) -> Result<HashMap<IpAddr, u32>, InvalidOverride> {
    let parsed = config.max_connections_per_ip_overrides.iter().map(|(address, max)| {
        let ip: IpAddr = address.parse().map_err(|_| InvalidOverride(address.clone()))?;
        Ok((ip.to_canonical(), u32::try_from(*max).unwrap_or(u32::MAX)))
    });
    parsed.collect()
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
