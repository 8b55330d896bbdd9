//! A topic's overrides on a broker: resolving and validating them.

use std::collections::{BTreeMap, BTreeSet};

use klamm_types::Collect as _;

use super::broker::BrokerConfig;
use super::error::ConfigError;
use super::key::Scope;
use super::nearest::suggest;
use super::table;
use super::tier::Values;
use super::topic::{CLEANUP_POLICY, KEEPING_IN_COMPACTION, TopicConfig, View};

/// The default of `retention.ms`: seven days.
const KAFKA_RETENTION_MS: i64 = 604_800_000;

impl TopicConfig {
    /// Resolves a topic's overrides. Unknown keys are ignored, because the directory may come from another version. An
    /// invalid value falls back to the next layer, but if it may have been meant to retain records, none are deleted.
    pub fn resolve(broker: &BrokerConfig, overrides: &BTreeMap<String, String>) -> Self {
        Self::resolve_layers(broker.layers(), overrides)
    }

    /// Like [`Self::resolve`], but no default of `broker` deletes more than Kafka's. It may have changed since the mirror last
    /// compared it with the source's.
    pub fn of_mirror(broker: &BrokerConfig, overrides: &BTreeMap<String, String>) -> Self {
        let mut settings = broker.topic_defaults.kafka_defaults_that_keep_more();
        // A mirror by an earlier version lacks the source's default policy, which may be this broker's too.
        if !broker.topic_defaults.cleanup_policy.delete && !overrides.contains_key(CLEANUP_POLICY) {
            settings.insert("retention.ms".to_owned(), "-1".to_owned());
        }
        settings.extend(overrides.clone());
        Self::resolve(broker, &settings)
    }

    /// Kafka's defaults for the retention and cleanup policy, where this configuration deletes records that they keep.
    pub fn kafka_defaults_that_keep_more(&self) -> BTreeMap<String, String> {
        let policy = self.cleanup_policy.compact.then(|| (CLEANUP_POLICY, "delete".to_owned()));
        let by_size = self.retention_bytes.map(|_| ("retention.bytes", "-1".to_owned()));
        let is_shorter = self.retention_ms.is_some_and(|ms| ms < KAFKA_RETENTION_MS);
        let by_age = is_shorter.then(|| ("retention.ms", KAFKA_RETENTION_MS.to_string()));
        [policy, by_size, by_age]
            .into_iter()
            .flatten()
            .map(|(key, value)| (key.to_owned(), value))
            .collect_map()
    }

    /// The keys whose unknown defaults keep `broker` from applying the topic's retention or compaction.
    pub fn unknown_defaults(
        broker: &BrokerConfig,
        overrides: &BTreeMap<String, String>,
    ) -> Vec<&'static str> {
        let view = View { layers: broker.layers(), overrides };
        let mut needed = Vec::new();
        if view.retention_ms().is_some() || view.integer("retention.bytes") >= 0 {
            needed.push(CLEANUP_POLICY);
        }
        if view.cleanup_policy().compact {
            needed.extend(KEEPING_IN_COMPACTION);
        }
        needed.retain(|name| view.is_unknown(name));
        needed
    }

    /// Validates a topic's overrides: every key is known and supported, every value is valid, and they are consistent.
    /// Returns the first error, for INVALID_CONFIG.
    pub fn check(broker: &BrokerConfig, overrides: &BTreeMap<String, String>) -> Result<(), ConfigError> {
        Self::check_change(broker, overrides, &overrides.keys().map(String::as_str).collect_set())
    }

    /// As `check`, for the `changed` keys only: existing overrides may come from another version and must not block
    /// other changes.
    pub fn check_change(
        broker: &BrokerConfig,
        overrides: &BTreeMap<String, String>,
        changed: &BTreeSet<&str>,
    ) -> Result<(), ConfigError> {
        for (name, text) in overrides.iter().filter(|(name, _)| changed.contains(name.as_str())) {
            let key = table::find(Scope::Topic, name).ok_or_else(|| unknown(name))?;
            key.check_supported(text)?;
        }
        let view = View { layers: broker.layers(), overrides };
        let lags = ["min.compaction.lag.ms", "max.compaction.lag.ms"];
        let [min, max] = lags.map(|name| view.integer(name));
        if min > max && lags.iter().any(|name| changed.contains(name)) {
            return Err(ConfigError::Conflict(format!(
                "min.compaction.lag.ms ({min}) is larger than max.compaction.lag.ms ({max})"
            )));
        }
        let is_compacted = view.cleanup_policy().compact;
        Values(|name: &str| view.value(name)).check(changed, is_compacted)
    }
}

fn unknown(name: &str) -> ConfigError {
    let nearest = suggest(name, table::keys(Scope::Topic).map(|key| key.name)).map(str::to_owned);
    ConfigError::UnknownKey { name: name.to_owned(), nearest }
}
