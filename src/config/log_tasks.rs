//! The schedule of a broker's periodic log tasks: retention, flushing, checkpoints and producer id expiration.

use super::error::ConfigError;
use super::layers::BrokerLayers;

#[derive(Clone, PartialEq, Debug)]
pub struct LogTaskIntervals {
    /// `log.initial.task.delay.ms`
    pub initial_delay_ms: i64,
    /// `log.retention.check.interval.ms`
    pub retention_check_ms: i64,
    /// `log.flush.scheduler.interval.ms`
    pub flush_check_ms: i64,
    /// `log.flush.offset.checkpoint.interval.ms`
    pub recovery_point_checkpoint_ms: i64,
    /// `log.flush.start.offset.checkpoint.interval.ms`
    pub start_offset_checkpoint_ms: i64,
    /// `replica.high.watermark.checkpoint.interval.ms`
    pub high_watermark_checkpoint_ms: i64,
    /// `producer.id.expiration.check.interval.ms`
    pub producer_id_expiration_check_ms: i64,
}

impl LogTaskIntervals {
    pub(super) fn resolve(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        Ok(Self {
            initial_delay_ms: layers.integer("log.initial.task.delay.ms")?,
            retention_check_ms: layers.integer("log.retention.check.interval.ms")?,
            flush_check_ms: layers.integer("log.flush.scheduler.interval.ms")?,
            recovery_point_checkpoint_ms: layers.integer("log.flush.offset.checkpoint.interval.ms")?,
            start_offset_checkpoint_ms: layers.integer("log.flush.start.offset.checkpoint.interval.ms")?,
            high_watermark_checkpoint_ms: layers.integer("replica.high.watermark.checkpoint.interval.ms")?,
            producer_id_expiration_check_ms: layers.integer("producer.id.expiration.check.interval.ms")?,
        })
    }
}
