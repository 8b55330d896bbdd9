//! Limits on the number of connections and on the connection creation rate.

use std::collections::BTreeMap;

use super::error::ConfigError;
use super::layers::BrokerLayers;
use super::listeners::Listener;

const MAX: &str = "max.connections";
const RATE: &str = "max.connection.creation.rate";
const PER_IP: &str = "max.connections.per.ip";
pub const PER_IP_OVERRIDES: &str = "max.connections.per.ip.overrides";

/// The limits of one listener, or of the whole broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectionLimit {
    /// `max.connections`
    pub max: usize,
    /// `max.connection.creation.rate`; `None` is no limit.
    pub rate: Option<u32>,
}

/// The limits that do not depend on the client's address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionLimits {
    pub all: ConnectionLimit,
    /// By listener name. A listener without overrides has the broker-wide values.
    pub listeners: BTreeMap<String, ConnectionLimit>,
}

impl ConnectionLimits {
    pub(super) fn resolve(layers: &BrokerLayers, listeners: &[Listener]) -> Result<Self, ConfigError> {
        let limit = |key: &dyn Fn(&str) -> String| -> Result<ConnectionLimit, ConfigError> {
            let rate: u32 = layers.size(&key(RATE))?;
            let rate = Some(rate).filter(|rate| *rate < i32::MAX.unsigned_abs());
            Ok(ConnectionLimit { max: layers.size(&key(MAX))?, rate })
        };
        let own = |listener: &Listener| {
            let limit = limit(&|name| layers.key_and_text_for_listener(&listener.name, name).0)?;
            Ok((listener.name.clone(), limit))
        };
        Ok(Self {
            all: limit(&|name| name.to_owned())?,
            listeners: listeners.iter().map(own).collect::<Result<_, ConfigError>>()?,
        })
    }
}

/// `max.connections.per.ip` and its overrides by host.
pub(super) fn per_ip_limits(layers: &BrokerLayers) -> Result<(usize, BTreeMap<String, usize>), ConfigError> {
    let overrides = overrides(&layers.text(PER_IP_OVERRIDES)?.unwrap_or_default())?;
    let per_ip: usize = layers.size(PER_IP)?;
    if per_ip == 0 && overrides.is_empty() {
        return Err(ConfigError::InvalidValue {
            name: PER_IP.to_owned(),
            value: "0".to_owned(),
            why: format!("no client could connect; 0 is allowed only with {PER_IP_OVERRIDES}"),
        });
    }
    Ok((per_ip, overrides))
}

/// Checks a new value of [`PER_IP_OVERRIDES`]. A stored one may have hosts that this rejects, and its other entries apply.
pub fn check_per_ip_overrides(text: &str) -> Result<(), ConfigError> {
    let is_host = |host: &&String| host.chars().all(|it| it.is_ascii_alphanumeric() || "-._:%".contains(it));
    match overrides(text)?.keys().find(|host| !is_host(host)) {
        Some(host) => {
            Err(invalid_overrides(text, format!("{host:?} is neither a host name nor an IP address")))
        }
        None => Ok(()),
    }
}

fn overrides(text: &str) -> Result<BTreeMap<String, usize>, ConfigError> {
    let pair = |entry: &str| {
        let (host, count) = entry.rsplit_once(':')?;
        // As in Kafka, a negative count admits nobody.
        let count = count.trim().parse::<i128>().ok()?.max(0);
        Some((host.trim().to_owned(), usize::try_from(count).ok()?))
    };
    let malformed =
        |entry: &str| invalid_overrides(text, format!("{entry:?} is malformed: expected HOST:COUNT"));
    let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    entries.map(|entry| pair(entry).ok_or_else(|| malformed(entry))).collect()
}

fn invalid_overrides(text: &str, why: String) -> ConfigError {
    ConfigError::InvalidValue { name: PER_IP_OVERRIDES.to_owned(), value: text.to_owned(), why }
}
