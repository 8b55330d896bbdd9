//! The settings for transaction verification (KIP-890), in which a partition leader checks a producer's first write
//! with the transaction coordinator.

use super::error::ConfigError;
use super::layers::BrokerLayers;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerificationConfig {
    /// `transaction.partition.verification.enable`, for producers that send AddPartitionsToTxn themselves. Producers
    /// that add partitions implicitly are always verified.
    pub is_enabled: bool,
    /// `add.partitions.to.txn.retry.backoff.ms`
    pub retry_backoff_ms: i64,
    /// `add.partitions.to.txn.retry.backoff.max.ms`: no further attempt after this time.
    pub retry_backoff_max_ms: i64,
}

impl VerificationConfig {
    pub(super) fn resolve(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        Ok(Self {
            is_enabled: layers.boolean("transaction.partition.verification.enable")?,
            retry_backoff_ms: layers.integer("add.partitions.to.txn.retry.backoff.ms")?,
            retry_backoff_max_ms: layers.integer("add.partitions.to.txn.retry.backoff.max.ms")?,
        })
    }
}
