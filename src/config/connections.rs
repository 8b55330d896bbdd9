//! How many connections a broker takes, and how many in a second.

use std::collections::BTreeMap;

use super::error::ConfigError;
use super::layers::BrokerLayers;
use super::listeners::Listener;

const MAX: &str = "max.connections";
const RATE: &str = "max.connection.creation.rate";

/// The keys that a listener may have for itself while their values for all listeners act as well.
pub(super) const ALSO_PER_LISTENER: &[&str] = &[MAX, RATE];

/// What holds for one listener, or for all of them together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectionLimit {
    /// `max.connections`
    pub max: usize,
    /// `max.connection.creation.rate`, where it is any limit.
    pub rate: Option<u32>,
}

/// The limits of connections, whatever their address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionLimits {
    pub all: ConnectionLimit,
    /// By the listener's name. One without values of its own has those of all.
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
