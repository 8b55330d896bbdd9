//! The segment, snapshot and retention settings of the metadata log.

use super::error::ConfigError;
use super::layers::BrokerLayers;

/// Each command that writes adds about a kilobyte, and every later one replays what follows the last snapshot.
const COMMAND_SEGMENT_BYTES: u32 = 64 << 10;

#[derive(Clone, PartialEq, Debug)]
pub struct MetadataLogConfig {
    /// `metadata.log.segment.bytes`
    pub segment_bytes: u32,
    /// `metadata.log.segment.ms`
    pub segment_ms: i64,
    /// `metadata.log.max.record.bytes.between.snapshots`
    pub max_bytes_between_snapshots: u64,
    /// `metadata.log.max.snapshot.interval.ms`; 0 disables time-based snapshots.
    pub max_snapshot_interval_ms: i64,
    /// `metadata.max.retention.bytes`; negative means no limit.
    pub max_retention_bytes: i64,
    /// `metadata.max.retention.ms`; negative means no limit.
    pub max_retention_ms: i64,
    /// `metadata.max.idle.interval.ms`; 0 disables no-op records.
    pub max_idle_interval_ms: i64,
}

impl MetadataLogConfig {
    pub(super) fn resolve(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        let config = Self {
            segment_bytes: layers.size("metadata.log.segment.bytes")?,
            segment_ms: layers.integer("metadata.log.segment.ms")?,
            max_bytes_between_snapshots: layers.size("metadata.log.max.record.bytes.between.snapshots")?,
            max_snapshot_interval_ms: layers.integer("metadata.log.max.snapshot.interval.ms")?,
            max_retention_bytes: layers.integer("metadata.max.retention.bytes")?,
            max_retention_ms: layers.integer("metadata.max.retention.ms")?,
            max_idle_interval_ms: layers.integer("metadata.max.idle.interval.ms")?,
        };
        if !(layers.is_command && layers.is_of_commands) {
            return Ok(config);
        }
        Ok(Self {
            segment_bytes: COMMAND_SEGMENT_BYTES,
            max_bytes_between_snapshots: COMMAND_SEGMENT_BYTES.into(),
            max_retention_bytes: 4 * i64::from(COMMAND_SEGMENT_BYTES),
            ..config
        })
    }
}
