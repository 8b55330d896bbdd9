//! A topic's effective configuration as typed values: its overrides, then the broker's settings, then the defaults.

use std::collections::BTreeMap;

use thiserror::Error;

use super::defaults::{Defaults, MIN_INSYNC_REPLICAS, MinInSync};
use super::error::ConfigError;
use super::key::{Scope, Value};
use super::layers::BrokerLayers;
use super::share::{DEAD_LETTERS_ENABLE, DELAY_ENABLE};
use super::table;
use super::throttled::ThrottledReplicas;
use super::tier::{AgeOrSize, Tiering, TopicTier, Values};

pub const CLEANUP_POLICY: &str = "cleanup.policy";

/// With neither flag, segments are retained forever.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanupPolicy {
    /// Segments are deleted by age and size.
    pub delete: bool,
    /// The last record of each key is retained.
    pub compact: bool,
}

impl CleanupPolicy {
    /// `value` is one that a broker has accepted.
    pub fn parse(value: &str) -> Self {
        Self { delete: value.contains("delete"), compact: value.contains("compact") }
    }
}

/// The broker key that says whether a record is synced before it is acknowledged. Its default is 1 only in klamm.
pub const FLUSH_MESSAGES: &str = "log.flush.interval.messages";

/// The topic keys that decide which records are deleted.
pub const RETENTION_KEYS: [&str; 3] = [CLEANUP_POLICY, "retention.ms", "retention.bytes"];

/// Whether `value` deletes records that `other` keeps. `key` is one of [`RETENTION_KEYS`].
pub fn deletes_more(key: &str, value: &str, other: &str) -> bool {
    if key == CLEANUP_POLICY {
        let [policy, other] = [value, other].map(CleanupPolicy::parse);
        return (policy.delete && !other.delete) || (policy.compact && !other.compact);
    }
    let [limit, other] = [value, other].map(|limit| limit.parse::<u64>().unwrap_or(u64::MAX));
    limit < other
}

/// The codec batches are stored in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompressionSetting {
    /// As the producer sent them.
    Producer,
    Uncompressed,
    /// gzip, at a level from 1 to 9, or -1 for its default.
    Gzip(i32),
    Snappy,
    /// lz4, at a level from 1 to 17.
    Lz4(i32),
    /// zstd, at a level from -131072 to 22.
    Zstd(i32),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MessageTimestampType {
    CreateTime,
    LogAppendTime,
}

/// Keys that determine which records are deleted and when, including the segment boundaries.
const DELETING: &[&str] = &[
    CLEANUP_POLICY,
    "internal.segment.bytes",
    "local.retention.bytes",
    "local.retention.ms",
    "message.timestamp.type",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
];

/// Keys that affect only compaction.
const COMPACTING: &[&str] =
    &["delete.retention.ms", "max.compaction.lag.ms", "min.cleanable.dirty.ratio", "min.compaction.lag.ms"];

/// Keys that determine which records a compaction keeps. The others only determine when it runs.
pub(super) const KEEPING_IN_COMPACTION: [&str; 2] = ["delete.retention.ms", "min.compaction.lag.ms"];

/// The message suffix that says what klamm suspends while this broker setting is invalid.
pub fn consequence_for_topics(error: &ConfigError) -> &'static str {
    let is_synonym_of = |keys: &[&str]| {
        let has_synonym = |key: &&str| broker_keys(key).iter().any(|(name, _)| Some(*name) == error.key());
        keys.iter().any(has_synonym)
    };
    if is_synonym_of(DELETING) {
        "; klamm deletes no records of topics that do not override this setting"
    } else if is_synonym_of(COMPACTING) {
        "; klamm does not compact topics that do not override this setting"
    } else {
        ""
    }
}

/// A topic override that this version cannot parse.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{error}; the setting is ignored{consequence}")]
pub struct IgnoredSetting {
    pub error: ConfigError,
    /// What klamm suspends until the setting is fixed, because it may have been meant to retain records.
    pub consequence: &'static str,
}

/// Every setting of a topic that something here reads. Times are milliseconds; `i64::MAX` is "never".
#[derive(Clone, PartialEq, Debug)]
pub struct TopicConfig {
    pub cleanup_policy: CleanupPolicy,
    /// `compression.type` with its level.
    pub compression_type: CompressionSetting,
    /// `klamm.delivery.delay.enable`
    pub delays_delivery: bool,
    pub delete_retention_ms: i64,
    pub file_delete_delay_ms: i64,
    pub flush_messages: i64,
    pub flush_ms: i64,
    /// `follower.replication.throttled.replicas`
    pub follower_throttled: ThrottledReplicas,
    pub index_interval_bytes: u32,
    /// `leader.replication.throttled.replicas`
    pub leader_throttled: ThrottledReplicas,
    pub max_compaction_lag_ms: i64,
    pub max_message_bytes: u32,
    pub max_decompressed_message_bytes: u32,
    pub message_timestamp_type: MessageTimestampType,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_after_max_ms: i64,
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: i64,
    pub min_insync_replicas: MinInSync,
    pub preallocate: bool,
    /// `retention.bytes`; `None` is no limit.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`; `None` is no limit.
    pub retention_ms: Option<i64>,
    /// `confluent.key.schema.validation` and `confluent.value.schema.validation`.
    pub schema_validation: [bool; 2],
    pub segment_bytes: u32,
    pub segment_index_bytes: u32,
    pub segment_jitter_ms: i64,
    pub segment_ms: i64,
    /// `errors.deadletterqueue.group.enable`
    pub takes_dead_letters: bool,
    pub tier: TopicTier,
    pub unclean_leader_election_enable: bool,
}

impl TopicConfig {
    pub(super) fn resolve_layers(layers: &BrokerLayers, overrides: &BTreeMap<String, String>) -> Self {
        let view = View { layers, overrides };
        let policy = view.cleanup_policy();
        let retention =
            AgeOrSize { ms: view.retention_ms(), bytes: u64::try_from(view.integer("retention.bytes")).ok() };
        let tier = Values(|name: &str| view.value(name)).resolve(retention);
        // The broker's default policy may have changed since the topic was tiered.
        let compact = policy.compact && tier.tiering != Tiering::On;
        let read = Self {
            cleanup_policy: CleanupPolicy { compact, ..policy },
            compression_type: view.compression(),
            delays_delivery: view.value(DELAY_ENABLE) == Value::Boolean(true),
            delete_retention_ms: view.integer("delete.retention.ms"),
            file_delete_delay_ms: view.integer("file.delete.delay.ms"),
            flush_messages: view.flush_messages(),
            flush_ms: view.flush_ms(),
            follower_throttled: ThrottledReplicas::of(&view.list("follower.replication.throttled.replicas")),
            index_interval_bytes: view.size("index.interval.bytes"),
            leader_throttled: ThrottledReplicas::of(&view.list("leader.replication.throttled.replicas")),
            max_compaction_lag_ms: view.integer("max.compaction.lag.ms"),
            max_message_bytes: view.size("max.message.bytes"),
            max_decompressed_message_bytes: view.size("max.decompressed.message.bytes"),
            message_timestamp_type: match view.value("message.timestamp.type") {
                Value::Text(word) if word == "LogAppendTime" => MessageTimestampType::LogAppendTime,
                _ => MessageTimestampType::CreateTime,
            },
            message_timestamp_before_max_ms: view.integer("message.timestamp.before.max.ms"),
            message_timestamp_after_max_ms: view.integer("message.timestamp.after.max.ms"),
            min_cleanable_dirty_ratio: match view.value("min.cleanable.dirty.ratio") {
                Value::Double(ratio) => ratio,
                _ => 0.5,
            },
            min_compaction_lag_ms: view.integer("min.compaction.lag.ms"),
            min_insync_replicas: view.min_in_sync(),
            preallocate: view.value("preallocate") == Value::Boolean(true),
            retention_bytes: retention.bytes,
            retention_ms: retention.ms,
            schema_validation: ["confluent.key.schema.validation", "confluent.value.schema.validation"]
                .map(|name| view.value(name) == Value::Boolean(true)),
            segment_bytes: view.segment_bytes(),
            segment_index_bytes: view.size("segment.index.bytes"),
            segment_jitter_ms: view.integer("segment.jitter.ms"),
            segment_ms: view.integer("segment.ms"),
            takes_dead_letters: view.value(DEAD_LETTERS_ENABLE) == Value::Boolean(true),
            tier,
            unclean_leader_election_enable: view.value("unclean.leader.election.enable")
                == Value::Boolean(true),
        };
        if DELETING.iter().any(|name| view.is_invalid(name)) || view.is_unknown(CLEANUP_POLICY) {
            read.deleting_nothing()
        } else if COMPACTING.iter().any(|name| view.is_invalid(name))
            || KEEPING_IN_COMPACTION.iter().any(|name| view.is_unknown(name))
        {
            Self { min_compaction_lag_ms: i64::MAX, ..read }
        } else {
            read
        }
    }

    /// Disables retention and compaction.
    fn deleting_nothing(self) -> Self {
        Self { retention_ms: None, retention_bytes: None, min_compaction_lag_ms: i64::MAX, ..self }
    }

    /// The invalid overrides, with their consequences.
    pub fn ignored_settings(overrides: &BTreeMap<String, String>) -> impl Iterator<Item = IgnoredSetting> {
        let error = |(name, text): (&String, &String)| table::find(Scope::Topic, name)?.parse(text).err();
        overrides.iter().filter_map(error).map(|error| IgnoredSetting {
            consequence: match error.key() {
                Some(name) if DELETING.contains(&name) => ", and klamm deletes no records of the topic",
                Some(name) if COMPACTING.contains(&name) => ", and klamm does not compact the topic",
                _ => "",
            },
            error,
        })
    }
}

impl Default for TopicConfig {
    /// Kafka's defaults, for a topic without settings on a broker without settings.
    fn default() -> Self {
        Self::resolve_layers(&BrokerLayers::default(), &BTreeMap::new())
    }
}

/// The broker keys that supply a topic key's default, each with the factor to the topic key's unit. The first that is
/// set applies; the last has the default.
pub(super) fn broker_keys(topic_key: &str) -> Vec<(&'static str, i64)> {
    match topic_key {
        "retention.ms" => {
            vec![
                ("log.retention.ms", 1),
                ("log.retention.minutes", 60_000),
                ("log.retention.hours", 3_600_000),
            ]
        }
        "segment.ms" => vec![("log.roll.ms", 1), ("log.roll.hours", 3_600_000)],
        "segment.jitter.ms" => vec![("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", 3_600_000)],
        "flush.ms" => vec![("log.flush.interval.ms", 1), ("log.flush.scheduler.interval.ms", 1)],
        other => {
            let row = table::find(Scope::Topic, other).and_then(|key| key.synonym);
            row.map(|synonym| (synonym, 1)).into_iter().collect()
        }
    }
}

/// One topic's values, looked up key by key.
pub(super) struct View<'a> {
    pub layers: &'a BrokerLayers,
    pub overrides: &'a BTreeMap<String, String>,
}

impl View<'_> {
    /// The first valid value by precedence.
    pub(super) fn value(&self, name: &str) -> Value {
        let key = table::find(Scope::Topic, name);
        let own = || key?.parse(self.overrides.get(name)?).ok();
        own()
            .or_else(|| self.broker_value(name))
            .or_else(|| key?.default_value())
            .unwrap_or(Value::Text(String::new()))
    }

    fn broker_value(&self, name: &str) -> Option<Value> {
        let (unit, value) = broker_keys(name)
            .into_iter()
            .find_map(|(synonym, unit)| Some((unit, self.layers.value(synonym).ok()??)))?;
        Some(match value {
            // Any negative time means unlimited, whatever its unit.
            Value::Integer(number) if unit != 1 && number < 0 => Value::Integer(-1),
            Value::Integer(number) => Value::Integer(number.saturating_mul(unit)),
            value => value,
        })
    }

    /// Whether the topic or the broker sets the key.
    pub(super) fn is_set(&self, name: &str) -> bool {
        self.overrides.contains_key(name)
            || broker_keys(name).into_iter().any(|(synonym, _)| self.layers.set(synonym).is_some())
    }

    /// Whether the value may come from a `server.properties` that this broker has not seen.
    pub(super) fn is_unknown(&self, name: &str) -> bool {
        self.layers.lacks_defaults && !self.is_set(name)
    }

    pub(super) fn cleanup_policy(&self) -> CleanupPolicy {
        CleanupPolicy::parse(&self.list(CLEANUP_POLICY).join(","))
    }

    pub(super) fn min_in_sync(&self) -> MinInSync {
        if self.layers.defaults() == Defaults::Klamm && !self.is_set(MIN_INSYNC_REPLICAS) {
            return MinInSync::ByReplicas;
        }
        MinInSync::Fixed(usize::try_from(self.integer(MIN_INSYNC_REPLICAS)).unwrap_or(1))
    }

    /// A command does not wait for each batch, unless the user asks for that.
    fn flush_messages(&self) -> i64 {
        if self.layers.is_command && !self.is_set("flush.messages") {
            return i64::MAX;
        }
        self.integer("flush.messages")
    }

    fn flush_ms(&self) -> i64 {
        /// With the time until the next check, a command syncs each record within a second.
        const OF_COMMAND: i64 = 250;
        let flush_ms = self.integer("flush.ms");
        if self.layers.is_command { flush_ms.min(OF_COMMAND) } else { flush_ms }
    }

    pub(super) fn retention_ms(&self) -> Option<i64> {
        let applies = !self.layers.is_command || self.is_set("retention.ms");
        Some(self.integer("retention.ms")).filter(|ms| applies && *ms >= 0)
    }

    /// Whether the value with the highest precedence is invalid.
    fn is_invalid(&self, name: &str) -> bool {
        if let Some(text) = self.overrides.get(name) {
            return table::find(Scope::Topic, name).is_some_and(|key| key.parse(text).is_err());
        }
        let mut synonyms = broker_keys(name)
            .into_iter()
            .map(|(synonym, _)| (self.layers.is_invalid(synonym), self.layers.set(synonym).is_some()));
        synonyms.find(|(is_invalid, is_set)| *is_invalid || *is_set).is_some_and(|(is_invalid, _)| is_invalid)
    }

    pub(super) fn integer(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Integer(number) => number,
            _ => 0,
        }
    }

    fn size(&self, name: &str) -> u32 {
        u32::try_from(self.integer(name).max(0)).unwrap_or(u32::MAX)
    }

    pub(super) fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Value::List(items) => items,
            _ => Vec::new(),
        }
    }

    /// `internal.segment.bytes` lets tests, Kafka's and klamm's, go below the minimum segment size.
    fn segment_bytes(&self) -> u32 {
        if self.overrides.contains_key("internal.segment.bytes") {
            self.size("internal.segment.bytes")
        } else {
            self.size("segment.bytes")
        }
    }

    fn compression(&self) -> CompressionSetting {
        let level = |name: &str| i32::try_from(self.integer(name)).unwrap_or_default();
        match self.value("compression.type").to_string().as_str() {
            "uncompressed" => CompressionSetting::Uncompressed,
            "gzip" => CompressionSetting::Gzip(level("compression.gzip.level")),
            "snappy" => CompressionSetting::Snappy,
            "lz4" => CompressionSetting::Lz4(level("compression.lz4.level")),
            "zstd" => CompressionSetting::Zstd(level("compression.zstd.level")),
            _ => CompressionSetting::Producer,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::Layers;
    use super::*;
    use crate::BrokerConfig;

    fn broker(settings: &[(&str, &str)]) -> BrokerConfig {
        let flags = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        BrokerConfig::load(Layers { flags, ..Layers::default() }).unwrap().0
    }

    #[test]
    fn an_invalid_compaction_setting_does_not_affect_retention() {
        let own = |name: &str| BTreeMap::from([(name.to_owned(), "0.5x".to_owned())]);
        let broker = broker(&[]);
        let config = TopicConfig::resolve(&broker, &own("min.cleanable.dirty.ratio"));
        assert_eq!(config.retention_ms, broker.topic_defaults.retention_ms);
        assert_eq!(config.min_compaction_lag_ms, i64::MAX, "nothing is compacted");
        assert_eq!(TopicConfig::resolve(&broker, &own("segment.ms")).retention_ms, None);
    }

    fn topic(broker: &BrokerConfig, settings: &[(&str, &str)]) -> Result<TopicConfig, String> {
        let overrides =
            settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        TopicConfig::check(broker, &overrides)
            .map(|()| TopicConfig::resolve(broker, &overrides))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn defaults_are_kafkas() {
        let config = TopicConfig::default();
        assert_eq!(config, topic(&broker(&[]), &[]).unwrap());
        assert_eq!(config.retention_ms, Some(604_800_000));
        assert_eq!(config.retention_bytes, None);
        assert_eq!(config.segment_bytes, 1 << 30);
        assert_eq!(config.segment_ms, 604_800_000);
        assert_eq!(config.flush_ms, i64::MAX);
        assert_eq!(config.cleanup_policy, CleanupPolicy { delete: true, compact: false });
        assert_eq!(config.compression_type, CompressionSetting::Producer);
        assert_eq!(config.message_timestamp_after_max_ms, 3_600_000);
    }

    #[test]
    fn finer_units_beat_coarser_ones_and_the_topic_beats_all() {
        let hours = [("log.retention.hours", "2")];
        assert_eq!(topic(&broker(&hours), &[]).unwrap().retention_ms, Some(7_200_000));
        let minutes = [("log.retention.hours", "2"), ("log.retention.minutes", "3")];
        assert_eq!(topic(&broker(&minutes), &[]).unwrap().retention_ms, Some(180_000));
        let all = [("log.retention.minutes", "3"), ("log.retention.ms", "5"), ("log.roll.hours", "1")];
        assert_eq!(topic(&broker(&all), &[]).unwrap().retention_ms, Some(5));
        assert_eq!(topic(&broker(&all), &[]).unwrap().segment_ms, 3_600_000);
        assert_eq!(topic(&broker(&all), &[("retention.ms", "-1")]).unwrap().retention_ms, None);
        assert_eq!(topic(&broker(&[("log.retention.hours", "-1")]), &[]).unwrap().retention_ms, None);
        let flush = [("log.flush.scheduler.interval.ms", "7")];
        assert_eq!(topic(&broker(&flush), &[]).unwrap().flush_ms, 7);
        let zstd = [("compression.type", "zstd"), ("compression.zstd.level", "9")];
        assert_eq!(topic(&broker(&zstd), &[]).unwrap().compression_type, CompressionSetting::Zstd(9));
    }

    #[test]
    fn unsupported_and_unknown_settings_are_rejected() {
        let broker = broker(&[]);
        for (name, value, word) in
            [("retentoin.ms", "1", "\"retention.ms\""), ("segment.bytes", "1000", "at least 1048576")]
        {
            let error = topic(&broker, &[(name, value)]).unwrap_err();
            assert!(error.contains(word), "{name}: {error}");
        }
        assert!(topic(&broker, &[("remote.storage.enable", "false")]).is_ok());
        for policy in ["", "compact", "compact,delete"] {
            assert!(topic(&broker, &[("cleanup.policy", policy)]).is_ok(), "{policy}");
        }
        assert!(topic(&broker, &[("min.compaction.lag.ms", "9"), ("max.compaction.lag.ms", "8")]).is_err());
    }

    fn resolved(broker: &BrokerConfig, settings: &[(&str, &str)]) -> TopicConfig {
        let own = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        TopicConfig::resolve(broker, &own)
    }

    #[test]
    fn an_invalid_value_does_not_affect_other_settings() {
        let broker = broker(&[("compression.type", "zstd"), ("compression.zstd.level", "7")]);
        let good = [("retention.ms", "-1"), ("max.message.bytes", "5")];
        let config = resolved(&broker, &[good[0], good[1], ("compression.type", "brotli")]);
        assert_eq!(config, resolved(&broker, &good));
        assert_eq!(config.compression_type, CompressionSetting::Zstd(7), "the broker's holds");
    }

    #[test]
    fn an_invalid_retention_value_disables_deletion() {
        let limits = [("retention.bytes", "1"), ("retention.ms", "1")];
        for (name, value) in [
            ("retention.ms", "P7D"),
            ("retention.bytes", "1GiB"),
            ("local.retention.ms", "x"),
            ("cleanup.policy", "archive"),
            ("segment.bytes", "5"),
            ("message.timestamp.type", "BrokerTime"),
        ] {
            let mut settings = BTreeMap::from(limits);
            settings.insert(name, value);
            let config = resolved(&broker(&[]), &settings.into_iter().collect::<Vec<_>>());
            assert_eq!((config.retention_ms, config.retention_bytes), (None, None), "{name}");
            assert_eq!(config.min_compaction_lag_ms, i64::MAX, "{name}");
        }
    }

    #[test]
    fn an_invalid_broker_value_disables_deletion_for_topics_that_inherit_it() {
        let set = |name: &str, value: &str| BTreeMap::from([(name.to_owned(), value.to_owned())]);
        let started = broker(&[("log.retention.hours", "1")]);
        let broker = started.with_dynamic(&set("log.retention.ms", "for ever"), &BTreeMap::new());
        assert_eq!(resolved(&broker, &[]).retention_ms, None);
        assert_eq!(resolved(&broker, &[("retention.ms", "5")]).retention_ms, Some(5));
        let coarse = started.with_dynamic(&set("log.cleanup.policy", "x"), &BTreeMap::new());
        assert_eq!(resolved(&coarse, &[]).retention_ms, None);
        assert_eq!(resolved(&coarse, &[("cleanup.policy", "delete")]).retention_ms, Some(3_600_000));
    }
}
