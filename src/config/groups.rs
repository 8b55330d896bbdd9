//! The group coordinator's settings, and the overrides that a group may have.

use std::collections::BTreeMap;

use super::bounded::{Bounded, BoundedTimeouts, MemberTimeouts};
use super::error::ConfigError;
use super::layers::BrokerLayers;
use super::share::ShareSettings;
use super::streams::StreamsSettings;

pub(super) const CONSUMER_ASSIGNORS: &str = "group.consumer.assignors";

/// Which conversions between the classic and the consumer protocol are allowed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MigrationPolicy {
    /// A classic group may be upgraded to a consumer group.
    pub upgrade: bool,
    /// A consumer group may be downgraded to a classic group.
    pub downgrade: bool,
}

/// Times are milliseconds.
#[derive(Clone, PartialEq, Debug)]
pub struct GroupSettings {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`
    pub max_size: usize,
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    pub offsets_retention_check_interval_ms: i64,
    pub offsets_commit_timeout_ms: i64,
    /// `offsets.topic.num.partitions`
    pub offsets_topic_partitions: i32,
    pub offsets_topic_segment_bytes: i32,
    /// `offsets.topic.compression.codec`, Kafka's number.
    pub offsets_topic_codec: i8,
    /// `group.coordinator.rebalance.protocols`
    pub rebalance_protocols: Vec<String>,
    /// `group.consumer.assignors`, the default first.
    pub consumer_assignors: Vec<String>,
    /// `group.consumer.max.size`
    pub consumer_max_size: usize,
    /// `group.consumer.migration.policy`
    pub consumer_migration: MigrationPolicy,
    /// `group.consumer.regex.refresh.interval.ms`
    pub consumer_regex_refresh_interval_ms: i64,
    pub share: ShareSettings,
    pub streams: StreamsSettings,
    consumer_times: BoundedTimeouts,
}

impl GroupSettings {
    pub(super) fn build(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        Ok(Self {
            min_session_timeout_ms: layers.int("group.min.session.timeout.ms")?,
            max_session_timeout_ms: layers.int("group.max.session.timeout.ms")?,
            initial_rebalance_delay_ms: layers.int("group.initial.rebalance.delay.ms")?,
            max_size: layers.size("group.max.size")?,
            offset_metadata_max_bytes: layers.size("offset.metadata.max.bytes")?,
            offsets_retention_ms: offsets_retention_minutes(layers)?.saturating_mul(60_000),
            offsets_retention_check_interval_ms: layers.integer("offsets.retention.check.interval.ms")?,
            offsets_commit_timeout_ms: layers.integer("offsets.commit.timeout.ms")?,
            offsets_topic_partitions: layers.int("offsets.topic.num.partitions")?,
            offsets_topic_segment_bytes: layers.int("offsets.topic.segment.bytes")?,
            offsets_topic_codec: i8::try_from(layers.integer("offsets.topic.compression.codec")?)
                .unwrap_or(0),
            rebalance_protocols: layers.list("group.coordinator.rebalance.protocols")?,
            consumer_assignors: layers
                .list(CONSUMER_ASSIGNORS)?
                .iter()
                .map(|name| assignor_name(name).unwrap_or(name).to_owned())
                .collect(),
            consumer_max_size: layers.size("group.consumer.max.size")?,
            consumer_migration: migration(
                &layers.text("group.consumer.migration.policy")?.unwrap_or_default(),
            ),
            consumer_regex_refresh_interval_ms: layers.integer("group.consumer.regex.refresh.interval.ms")?,
            share: ShareSettings::build(layers)?,
            streams: StreamsSettings::build(layers)?,
            consumer_times: BoundedTimeouts {
                session_timeout: Bounded::build(layers, "consumer.session.timeout.ms")?,
                heartbeat_interval: Bounded::build(layers, "consumer.heartbeat.interval.ms")?,
                assignment_interval: Bounded::build(layers, "consumer.assignment.interval.ms")?,
            },
        })
    }

    /// Validates a group's overrides: they must be within the broker's bounds, and the session timeout must exceed the
    /// heartbeat interval.
    pub fn check_group(&self, overrides: &BTreeMap<String, String>) -> Result<(), ConfigError> {
        self.consumer_times.check(overrides)?;
        self.share.check_group(overrides)?;
        self.streams.check_group(overrides)
    }

    /// The effective timeouts of a consumer group with these overrides, clamped to the current bounds.
    pub fn consumer_group(&self, overrides: &BTreeMap<String, String>) -> MemberTimeouts {
        self.consumer_times.of(overrides)
    }
}

/// The name of a built-in assignor, which may be given by its class.
pub(super) fn assignor_name(given: &str) -> Option<&'static str> {
    match given.strip_prefix("org.apache.kafka.coordinator.group.assignor.").unwrap_or(given) {
        "uniform" | "UniformAssignor" => Some("uniform"),
        "range" | "RangeAssignor" => Some("range"),
        _ => None,
    }
}

fn migration(policy: &str) -> MigrationPolicy {
    let is = |word: &str| policy.eq_ignore_ascii_case(word);
    MigrationPolicy {
        upgrade: is("UPGRADE") || is("BIDIRECTIONAL"),
        downgrade: is("DOWNGRADE") || is("BIDIRECTIONAL"),
    }
}

/// A command applies only a retention that was set.
fn offsets_retention_minutes(layers: &BrokerLayers) -> Result<i64, ConfigError> {
    const KEY: &str = "offsets.retention.minutes";
    if layers.is_command && layers.set(KEY).is_none() {
        return Ok(i32::MAX.into());
    }
    layers.integer(KEY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_groups_own_settings_stay_within_the_brokers_bounds() {
        let settings = GroupSettings::default();
        assert_eq!(
            settings.consumer_group(&BTreeMap::new()),
            MemberTimeouts {
                session_timeout_ms: 45_000,
                heartbeat_interval_ms: 5000,
                assignment_interval_ms: 1000
            }
        );
        let overrides = |name: &str, value: &str| {
            settings.consumer_group(&BTreeMap::from([(name.to_owned(), value.to_owned())]))
        };
        assert_eq!(overrides("consumer.session.timeout.ms", "50000").session_timeout_ms, 50_000);
        assert_eq!(overrides("consumer.session.timeout.ms", "1").session_timeout_ms, 45_000);
        assert_eq!(overrides("consumer.heartbeat.interval.ms", "99999").heartbeat_interval_ms, 15_000);
        let check = |name: &str, value: &str| {
            settings.check_group(&BTreeMap::from([(name.to_owned(), value.to_owned())]))
        };
        assert!(check("consumer.session.timeout.ms", "50000").is_ok());
        let low = check("consumer.session.timeout.ms", "1000").unwrap_err().to_string();
        assert!(low.contains("group.consumer.min.session.timeout.ms"), "{low}");
        let high = check("consumer.heartbeat.interval.ms", "99999").unwrap_err().to_string();
        assert!(high.contains("group.consumer.max.heartbeat.interval.ms"), "{high}");
    }
}
