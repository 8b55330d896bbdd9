//! Limits on the number of connections and on the connection creation rate.

use std::collections::BTreeMap;

use super::error::ConfigError;
use super::layers::BrokerLayers;
use super::listeners::Listener;

const MAX: &str = "max.connections";
const RATE: &str = "max.connection.creation.rate";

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
