//! The transaction coordinator's settings.

use super::error::ConfigError;
use super::layers::BrokerLayers;

/// Times are milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransactionSettings {
    /// `transaction.max.timeout.ms`
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`
    pub id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`
    pub id_expiration_interval_ms: i64,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
    pub abort_interval_ms: i64,
    /// `transaction.two.phase.commit.enable`
    pub two_phase_commit: bool,
    /// `transaction.state.log.num.partitions`
    pub topic_partitions: i32,
    /// `transaction.state.log.replication.factor`, if set.
    pub topic_replication_factor: Option<i16>,
    /// `transaction.state.log.min.isr`, if set.
    pub topic_min_isr: Option<i32>,
    /// `transaction.state.log.segment.bytes`
    pub topic_segment_bytes: i32,
}

impl TransactionSettings {
    pub(super) fn build(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        let factor = layers.optional_integer("transaction.state.log.replication.factor")?;
        let min_isr = layers.optional_integer("transaction.state.log.min.isr")?;
        Ok(Self {
            max_timeout_ms: layers.int("transaction.max.timeout.ms")?,
            id_expiration_ms: layers.integer("transactional.id.expiration.ms")?,
            id_expiration_interval_ms: layers
                .integer("transaction.remove.expired.transaction.cleanup.interval.ms")?,
            abort_interval_ms: layers
                .integer("transaction.abort.timed.out.transaction.cleanup.interval.ms")?,
            two_phase_commit: layers.boolean("transaction.two.phase.commit.enable")?,
            topic_partitions: layers.int("transaction.state.log.num.partitions")?,
            topic_replication_factor: factor.and_then(|factor| i16::try_from(factor).ok()),
            topic_min_isr: min_isr.and_then(|min_isr| i32::try_from(min_isr).ok()),
            topic_segment_bytes: layers.int("transaction.state.log.segment.bytes")?,
        })
    }
}
