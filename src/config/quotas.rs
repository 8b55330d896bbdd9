//! The sampling windows of quotas.

use klamm_types::RateWindow;

use super::error::ConfigError;
use super::layers::BrokerLayers;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaWindows {
    /// `quota.window.num` and `quota.window.size.seconds`
    pub clients: RateWindow,
    /// `controller.quota.window.num` and `controller.quota.window.size.seconds`
    pub controller: RateWindow,
    /// `replication.quota.window.num` and `replication.quota.window.size.seconds`
    pub replication: RateWindow,
}

impl QuotaWindows {
    pub(super) fn resolve(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        let window = |prefix: &str| -> Result<RateWindow, ConfigError> {
            let seconds = layers.integer(&format!("{prefix}quota.window.size.seconds"))?;
            let samples = layers.integer(&format!("{prefix}quota.window.num"))?;
            Ok(RateWindow { samples, sample_ms: seconds.saturating_mul(1_000) })
        };
        Ok(Self {
            clients: window("")?,
            controller: window("controller.")?,
            replication: window("replication.")?,
        })
    }
}
