//! The delegation token settings.

use super::error::ConfigError;
use super::layers::BrokerLayers;
use super::password::Password;

/// Times are milliseconds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenConfig {
    /// `delegation.token.secret.key`; `None` disables tokens.
    pub secret_key: Option<Password>,
    /// `delegation.token.max.lifetime.ms`
    pub lifetime_ms_max: i64,
    /// `delegation.token.expiry.time.ms`
    pub expiry_time_ms: i64,
    /// `delegation.token.expiry.check.interval.ms`
    pub expiry_check_interval_ms: i64,
}

impl TokenConfig {
    pub(super) fn resolve(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        let secret_key = layers.text("delegation.token.secret.key")?;
        Ok(Self {
            secret_key: secret_key.filter(|key| !key.is_empty()).map(Password::new),
            lifetime_ms_max: layers.integer("delegation.token.max.lifetime.ms")?,
            expiry_time_ms: layers.integer("delegation.token.expiry.time.ms")?,
            expiry_check_interval_ms: layers.integer("delegation.token.expiry.check.interval.ms")?,
        })
    }
}
