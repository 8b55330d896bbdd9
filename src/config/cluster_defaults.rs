//! Decides whether a node has Kafka's defaults for retention and replicas, or klamm's.
//!
//! ```text
//! the cluster was created by 0.8.0 or later      klamm's, which its metadata says
//! an older one, on a node with a file            Kafka's
//! an older one, on a node without a file         klamm's, and nothing is stored
//! an older one, in a command                     what the last `serve` has recorded
//! ```

use std::collections::BTreeMap;

use klamm_types::Collect as _;

use super::broker::BrokerConfig;
use super::defaults::{ClusterFacts, Defaults, MIN_INSYNC_REPLICAS, MinInSync, REPLICATION_FACTOR};
use super::internal_topics::InternalTopic;
use super::key::Value;
use super::layers::{BrokerLayers, ConfigSource};

/// A `min.insync.replicas` of 1 that a user has set, where "1" would not count. Kafka reads both as the same number.
pub(super) const EXPLICIT_ONE: &str = "01";

impl BrokerLayers {
    pub(super) fn defaults(&self) -> Defaults {
        if self.facts.is_new || (self.is_served && !self.has_file) {
            Defaults::Klamm
        } else {
            Defaults::Kafka
        }
    }

    /// The default of a key, if it depends on the number of brokers.
    pub(super) fn default_by_brokers(&self, name: &str) -> Option<Value> {
        if self.defaults() == Defaults::Kafka {
            return None;
        }
        let replicas = self.facts.brokers.max(1);
        let count = match name {
            REPLICATION_FACTOR => replicas,
            MIN_INSYNC_REPLICAS => MinInSync::ByReplicas.of(replicas),
            _ => return None,
        };
        Some(Value::Integer(count as i64))
    }

    /// Whether the layer only repeats Kafka's default, where klamm's applies. The controllers of Kafka and of klamm up to 0.7.0
    /// store `min.insync.replicas=1` in every new cluster, although nobody has set it.
    pub(super) fn repeats_kafkas_default(&self, name: &str, source: ConfigSource) -> bool {
        name == MIN_INSYNC_REPLICAS
            && source == ConfigSource::DynamicDefaultBrokerConfig
            && self.has_klamms_defaults_in_older_cluster()
            && self.cluster.get(name).is_some_and(|value| value == "1")
    }

    fn has_klamms_defaults_in_older_cluster(&self) -> bool {
        !self.facts.is_new && self.defaults() == Defaults::Klamm
    }
}

impl BrokerConfig {
    pub fn defaults(&self) -> Defaults {
        self.layers().defaults()
    }

    pub fn is_in_new_cluster(&self) -> bool {
        self.layers().facts.is_new
    }

    /// What is stored if a user sets the cluster's `min.insync.replicas` to `value`.
    pub fn explicit_min_isr<'a>(&self, value: &'a str) -> &'a str {
        if value == "1" && self.layers().has_klamms_defaults_in_older_cluster() {
            EXPLICIT_ONE
        } else {
            value
        }
    }

    /// This configuration for a node that `serve` runs.
    #[must_use]
    pub fn for_serve(self) -> Self {
        self.rebuilt(BrokerLayers { is_served: true, ..self.layers().clone() }).unwrap_or(self)
    }

    /// Like [`Self::with_dynamic`], and with the defaults that apply in the cluster. A later call replaces those too.
    #[must_use]
    pub fn in_cluster(
        &self,
        facts: ClusterFacts,
        cluster: &BTreeMap<String, String>,
        broker: &BTreeMap<String, String>,
    ) -> Self {
        let mut layers = BrokerLayers { facts, ..self.layers().clone() };
        for key in std::mem::take(&mut layers.kept_for_cluster) {
            layers.fixed.remove(key);
            layers.kept_by_default.remove(key);
        }
        if facts.keeps_records || layers.defaults() == Defaults::Klamm {
            layers.kept_for_cluster = layers.disable_builtin_retention();
        }
        self.with_dynamic_over(layers, cluster, broker)
    }

    /// The keys of retentions that nobody has set, and whose seven days do not apply in this cluster.
    pub fn keys_kept_for_cluster(&self) -> impl Iterator<Item = &'static str> {
        let layers = self.layers();
        let is_static =
            |key: &&str| layers.set(key).is_some_and(|it| it.1 == ConfigSource::StaticBrokerConfig);
        layers.kept_for_cluster.iter().copied().filter(is_static)
    }

    /// The value of a key about replicas, if this node's file or flags set it.
    pub fn static_count(&self, name: &str) -> Option<i16> {
        let count: i64 = self.layers().fixed.get(name)?.trim().parse().ok()?;
        i16::try_from(count.clamp(0, i16::MAX.into())).ok()
    }

    /// The static settings that override klamm's defaults for replicas. The controller must know those of every broker.
    pub fn replica_settings(&self) -> BTreeMap<&'static str, i16> {
        let of_internal = InternalTopic::ALL.into_iter().filter_map(InternalTopic::replication_key);
        let keys = of_internal.chain([MIN_INSYNC_REPLICAS, REPLICATION_FACTOR]);
        keys.filter_map(|key| Some((key, self.static_count(key)?))).collect_map()
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::Layers;
    use super::*;

    const WEEK: Option<i64> = Some(604_800_000);
    const OLDER: ClusterFacts = ClusterFacts { is_new: false, keeps_records: false, brokers: 3 };
    const NEW: ClusterFacts = ClusterFacts { is_new: true, ..OLDER };

    fn pairs<T: FromIterator<(String, String)>>(text: &str) -> T {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// The retention, the replication factor, and how many of three replicas `acks=all` needs.
    fn in_effect(facts: ClusterFacts, file: &str, flags: &str, dynamic: &str) -> (Option<i64>, i16, usize) {
        let layers = Layers { file: pairs(file), flags: pairs(flags), ..Layers::default() };
        let served = BrokerConfig::load(layers).unwrap().0.for_serve();
        let config = served.in_cluster(facts, &pairs(dynamic), &BTreeMap::new());
        let topic = &config.topic_defaults;
        (topic.retention_ms, config.default_replication_factor, topic.min_insync_replicas.of(3))
    }

    #[test]
    fn only_an_older_cluster_with_a_file_has_kafkas_defaults() {
        let stored = "min.insync.replicas=1";
        assert_eq!(in_effect(NEW, "num.partitions=2", "", ""), (None, 3, 2));
        assert_eq!(in_effect(OLDER, "", "", stored), (None, 3, 2));
        assert_eq!(in_effect(OLDER, "num.partitions=2", "", stored), (WEEK, 1, 1));
        let keeping = ClusterFacts { keeps_records: true, ..OLDER };
        assert_eq!(in_effect(keeping, "num.partitions=2", "", stored), (None, 1, 1));
    }

    #[test]
    fn a_setting_wins_over_klamms_defaults() {
        let set = "log.retention.hours=168 default.replication.factor=1 min.insync.replicas=1";
        assert_eq!(in_effect(NEW, set, "", ""), (WEEK, 1, 1));
        assert_eq!(in_effect(OLDER, "", set, "min.insync.replicas=1"), (WEEK, 1, 1));
        assert_eq!(in_effect(NEW, "", "", "log.retention.ms=7 min.insync.replicas=1"), (Some(7), 3, 1));
        assert_eq!(in_effect(OLDER, "", "", "min.insync.replicas=3"), (None, 3, 3));
        assert_eq!(in_effect(OLDER, "", "", &format!("min.insync.replicas={EXPLICIT_ONE}")), (None, 3, 1));
    }
}
