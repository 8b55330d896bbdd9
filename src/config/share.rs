//! The settings of share groups, and the overrides that a group may have.

use std::collections::BTreeMap;

use super::bounded::{Bounded, BoundedTimeouts, MemberTimeouts, override_value};
use super::error::ConfigError;
use super::key::Value;
use super::layers::BrokerLayers;
use super::offset_reset::ShareOffsetReset;

/// The topic key that enables delayed delivery to share groups.
pub const DELAY_ENABLE: &str = "klamm.delivery.delay.enable";
/// The topic key that allows its use as a dead-letter topic.
pub const DEAD_LETTERS_ENABLE: &str = "errors.deadletterqueue.group.enable";
/// The group key that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareSettings {
    /// `group.share.max.size`
    pub max_size: usize,
    /// `group.share.max.share.sessions`
    pub sessions_max: usize,
    /// `group.share.initialize.retry.interval.ms`
    pub initialize_retry_interval_ms: i64,
    /// `errors.deadletterqueue.topic.name.prefix`
    pub dead_letter_prefix: String,
    /// `errors.deadletterqueue.auto.create.topics.enable`
    pub creates_dead_letter_topics: bool,
    pub coordinator: ShareCoordinatorSettings,
    times: BoundedTimeouts,
    delivery_count_limit: Bounded,
    record_locks_max: Bounded,
    lock_duration: Bounded,
}

/// The keys that begin with `share.coordinator.`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareCoordinatorSettings {
    /// `snapshot.update.records.per.snapshot`
    pub updates_per_snapshot: usize,
    /// `cold.partition.snapshot.interval.ms`
    pub cold_snapshot_interval_ms: i64,
    /// `state.topic.prune.interval.ms`
    pub prune_interval_ms: i64,
    pub write_timeout_ms: i64,
    pub topic_partitions: i32,
    pub topic_replication_factor: Option<i16>,
    pub topic_min_isr: Option<i32>,
    pub topic_segment_bytes: i32,
    /// `state.topic.compression.codec`, Kafka's number.
    pub topic_codec: i8,
}

/// The effective delivery settings of one share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeliverySettings {
    /// `share.delivery.count.limit`
    pub delivery_count_limit: i16,
    /// `share.partition.max.record.locks`
    pub record_locks_max: i32,
    /// `share.record.lock.duration.ms`
    pub lock_duration_ms: i32,
    /// `share.renew.acknowledge.enable`
    pub allows_renewal: bool,
    /// `share.isolation.level`
    pub reads_committed: bool,
    /// `share.auto.offset.reset`
    pub offset_reset: ShareOffsetReset,
    /// `errors.deadletterqueue.topic.name`
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`
    pub copies_dead_letters: bool,
}

impl ShareSettings {
    pub(super) fn build(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        let bounded = |key| Bounded::build(layers, key);
        Ok(Self {
            max_size: layers.size("group.share.max.size")?,
            sessions_max: layers.size("group.share.max.share.sessions")?,
            initialize_retry_interval_ms: layers.integer("group.share.initialize.retry.interval.ms")?,
            dead_letter_prefix: layers.text("errors.deadletterqueue.topic.name.prefix")?.unwrap_or_default(),
            creates_dead_letter_topics: layers.boolean("errors.deadletterqueue.auto.create.topics.enable")?,
            coordinator: ShareCoordinatorSettings::build(layers)?,
            times: BoundedTimeouts {
                session_timeout: bounded("share.session.timeout.ms")?,
                heartbeat_interval: bounded("share.heartbeat.interval.ms")?,
                assignment_interval: bounded("share.assignment.interval.ms")?,
            },
            delivery_count_limit: bounded("share.delivery.count.limit")?,
            record_locks_max: bounded("share.partition.max.record.locks")?,
            lock_duration: bounded("share.record.lock.duration.ms")?,
        })
    }

    pub(super) fn check_group(&self, overrides: &BTreeMap<String, String>) -> Result<(), ConfigError> {
        self.times.check(overrides)?;
        let numbers = [self.delivery_count_limit, self.record_locks_max, self.lock_duration];
        numbers.iter().try_for_each(|number| number.check(overrides))?;
        match self.delivery(overrides).dead_letter_topic {
            Some(topic) if topic.starts_with("__") => Err(ConfigError::InvalidValue {
                name: DEAD_LETTER_TOPIC.to_owned(),
                value: topic,
                why: "names that begin with __ are reserved for internal topics".to_owned(),
            }),
            _ => Ok(()),
        }
    }

    pub fn member_timeouts(&self, overrides: &BTreeMap<String, String>) -> MemberTimeouts {
        self.times.of(overrides)
    }

    pub fn delivery(&self, overrides: &BTreeMap<String, String>) -> DeliverySettings {
        let text = |key| override_value(overrides, key).map(|value| value.to_string());
        let is = |key, requested| override_value(overrides, key) == Some(Value::Boolean(requested));
        let offset_reset = text("share.auto.offset.reset").and_then(|text| ShareOffsetReset::parse(&text));
        DeliverySettings {
            delivery_count_limit: i16::try_from(self.delivery_count_limit.of(overrides)).unwrap_or(i16::MAX),
            record_locks_max: self.record_locks_max.of(overrides),
            lock_duration_ms: self.lock_duration.of(overrides),
            allows_renewal: !is("share.renew.acknowledge.enable", false),
            reads_committed: text("share.isolation.level").is_some_and(|level| level == "read_committed"),
            offset_reset: offset_reset.unwrap_or(ShareOffsetReset::Latest),
            dead_letter_topic: text(DEAD_LETTER_TOPIC).filter(|name| !name.is_empty()),
            copies_dead_letters: is("errors.deadletterqueue.copy.record.enable", true),
        }
    }
}

impl ShareCoordinatorSettings {
    fn build(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        let factor = layers.optional_integer("share.coordinator.state.topic.replication.factor")?;
        let min_isr = layers.optional_integer("share.coordinator.state.topic.min.isr")?;
        let codec = layers.integer("share.coordinator.state.topic.compression.codec")?;
        Ok(Self {
            updates_per_snapshot: layers.size("share.coordinator.snapshot.update.records.per.snapshot")?,
            cold_snapshot_interval_ms: layers
                .integer("share.coordinator.cold.partition.snapshot.interval.ms")?,
            prune_interval_ms: layers.integer("share.coordinator.state.topic.prune.interval.ms")?,
            write_timeout_ms: layers.integer("share.coordinator.write.timeout.ms")?,
            topic_partitions: layers.int("share.coordinator.state.topic.num.partitions")?,
            topic_replication_factor: factor.and_then(|factor| i16::try_from(factor).ok()),
            topic_min_isr: min_isr.and_then(|min_isr| i32::try_from(min_isr).ok()),
            topic_segment_bytes: layers.int("share.coordinator.state.topic.segment.bytes")?,
            topic_codec: i8::try_from(codec).unwrap_or(0),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GroupSettings;

    #[test]
    fn a_share_group_sets_its_limits_within_the_brokers() {
        let settings = GroupSettings::default();
        let overrides =
            |value: &str| BTreeMap::from([("share.delivery.count.limit".to_owned(), value.to_owned())]);
        assert_eq!(settings.share.delivery(&overrides("3")).delivery_count_limit, 3);
        assert_eq!(settings.share.delivery(&overrides("11")).delivery_count_limit, 10);
        let rejection = settings.check_group(&overrides("11")).unwrap_err().to_string();
        assert!(rejection.contains("group.share.max.delivery.count.limit, 10"), "{rejection}");
    }
}
