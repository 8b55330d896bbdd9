//! The contents of DescribeConfigs responses: every key with its value, source and synonyms. Passwords are never
//! included.

use std::collections::{BTreeMap, BTreeSet};

use klamm_types::Collect as _;

use super::broker::BrokerConfig;
use super::cluster_defaults::EXPLICIT_ONE;
use super::defaults::{MIN_INSYNC_REPLICAS, MinInSync};
use super::key::{ConfigKey, Kind, Scope};
use super::layers::{ConfigSource, listener_key};
use super::streams::{ASSIGNOR_NAME, STREAMS_ASSIGNOR};
use super::table;
use super::tier::SYSTEM_ENABLE;
use super::topic::{View, broker_keys};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedConfig {
    pub name: String,
    /// `None` if unset, and for every sensitive key.
    pub value: Option<String>,
    pub source: ConfigSource,
    pub is_sensitive: bool,
    /// It cannot be changed while the broker runs.
    pub read_only: bool,
    /// Every layer that sets it, the effective one first.
    pub synonyms: Vec<Synonym>,
    pub kind: Kind,
    pub documentation: String,
}

/// One layer's value of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Synonym {
    pub name: String,
    /// The value there; `None` for sensitive keys.
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// The key with which a broker advertises its schema registry.
pub const REGISTRY_URL: &str = "confluent.schema.registry.url";

/// Listed only if set, like internal keys and extensions: reassignment throttles, and the authorizer's own keys.
const SHOWN_ONLY_IF_SET: &[&str] = &[
    "allow.everyone.if.no.acl.found",
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "super.users",
];

impl BrokerConfig {
    /// Every documented key of this broker.
    pub fn describe(&self) -> Vec<DescribedConfig> {
        let is_shown = |key: &&ConfigKey| is_always_shown(key) || self.layers().set(key.name).is_some();
        let of_all = table::keys(Scope::Broker).filter(is_shown).map(|key| self.describe_key(key));
        of_all.chain(self.describe_listeners()).collect()
    }

    /// The dynamic defaults for all brokers.
    pub fn describe_cluster_default(&self) -> Vec<DescribedConfig> {
        let cluster = ConfigSource::DynamicDefaultBrokerConfig;
        let only_cluster = |key: &'static ConfigKey| {
            let mut described = self.describe_key(key);
            described.synonyms.retain(|synonym| synonym.source == cluster);
            described.source = cluster;
            described.value = self.layers().cluster.get(key.name).cloned().filter(|_| !key.is_sensitive());
            if key.name == MIN_INSYNC_REPLICAS && described.value.as_deref() == Some(EXPLICIT_ONE) {
                described.value = Some("1".to_owned());
            }
            described
        };
        let set = |key: &&ConfigKey| self.layers().cluster.contains_key(key.name);
        table::keys(Scope::Broker).filter(set).map(only_cluster).collect()
    }

    /// Every documented key of a topic with these overrides, whose partitions have at least so many `replicas`.
    pub fn describe_topic(
        &self,
        overrides: &BTreeMap<String, String>,
        replicas: usize,
    ) -> Vec<DescribedConfig> {
        let view = View { layers: self.layers(), overrides };
        let describe = |key: &'static ConfigKey| {
            if key.name == MIN_INSYNC_REPLICAS && view.min_in_sync() == MinInSync::ByReplicas {
                let value = Some(MinInSync::ByReplicas.of(replicas).to_string());
                let default = Synonym {
                    name: key.name.to_owned(),
                    value: value.clone(),
                    source: ConfigSource::DefaultConfig,
                };
                return described(key, value, vec![default], false);
            }
            // An invalid value is shown verbatim, so that the operator can find it.
            let unread = overrides.get(key.name).filter(|text| key.parse(text).is_err()).cloned();
            let value = Some(unread.unwrap_or_else(|| view.value(key.name).to_string()));
            let names: Vec<&str> = broker_keys(key.name).into_iter().map(|(name, _)| name).collect();
            let mut synonyms = match key.synonym {
                Some(first) => self.synonyms(first, &names, false),
                None => Vec::new(),
            };
            if overrides.contains_key(key.name) {
                let own = Synonym {
                    name: key.name.to_owned(),
                    value: value.clone(),
                    source: ConfigSource::DynamicTopicConfig,
                };
                synonyms.insert(0, own);
            }
            described(key, value, synonyms, false)
        };
        let is_shown = |key: &&ConfigKey| is_always_shown(key) || overrides.contains_key(key.name);
        table::keys(Scope::Topic).filter(is_shown).map(describe).collect()
    }

    /// Every key of a group with these overrides. The default is the broker's `group.` key of the same name.
    pub fn describe_group(&self, overrides: &BTreeMap<String, String>) -> Vec<DescribedConfig> {
        let describe = |key: &'static ConfigKey| {
            let of_broker = match key.name {
                ASSIGNOR_NAME => "group.streams.assignors".to_owned(),
                name => format!("group.{name}"),
            };
            let below = match table::find(Scope::Broker, &of_broker) {
                Some(_) => self.synonyms(&of_broker, &[&of_broker], false),
                None => default_of(key),
            };
            let mut described = describe_over(key, ConfigSource::DynamicGroupConfig, overrides, below);
            if key.name == ASSIGNOR_NAME {
                described.value = Some(STREAMS_ASSIGNOR.to_owned());
            }
            described
        };
        let is_shown = |key: &&ConfigKey| is_always_shown(key) || overrides.contains_key(key.name);
        table::keys(Scope::Group).filter(is_shown).map(describe).collect()
    }

    /// The per-listener overrides.
    fn describe_listeners(&self) -> impl Iterator<Item = DescribedConfig> {
        let layers = self.layers();
        let names: BTreeSet<&String> =
            layers.fixed.keys().chain(layers.cluster.keys()).chain(layers.broker.keys()).collect_set();
        names.into_iter().filter_map(|name| {
            let key = listener_key(name)?;
            let synonyms = self.synonyms(name, &[name, key.name], key.is_sensitive());
            let value = synonyms.first().and_then(|synonym| synonym.value.clone());
            // Kafka calls them all read-only, also those that can be changed.
            let config = described(key, value, synonyms, true);
            Some(DescribedConfig { name: name.clone(), ..config })
        })
    }

    fn describe_key(&self, key: &'static ConfigKey) -> DescribedConfig {
        let family = family(key.name);
        let names = if family.is_empty() { vec![key.name] } else { family.to_vec() };
        let mut synonyms = self.synonyms(key.name, &names, key.is_sensitive());
        let value = if key.name == SYSTEM_ENABLE && self.tier.url.is_some() {
            // The URL alone enables the tier, but Kafka's tools look at this key.
            let (value, source) = (Some("true".to_owned()), ConfigSource::StaticBrokerConfig);
            synonyms.retain(|synonym| synonym.source == ConfigSource::DefaultConfig);
            synonyms.insert(0, Synonym { name: key.name.to_owned(), value: value.clone(), source });
            value
        } else if self.layers().is_invalid(key.name) {
            // An ignored value is shown verbatim, so that the operator can find it.
            synonyms.first().and_then(|synonym| synonym.value.clone())
        } else {
            self.layers().value(key.name).ok().flatten().map(|value| value.to_string())
        };
        described(key, value, synonyms, !key.is_dynamic())
    }

    /// Every layer that sets one of `names`, by precedence, starting at the first entry for `first`.
    fn synonyms(&self, first: &str, names: &[&str], sensitive: bool) -> Vec<Synonym> {
        let layers = self.layers();
        let mut synonyms = Vec::new();
        let mut add = |name: &str, value: Option<String>, source: ConfigSource| {
            if let Some(value) = value {
                let value = if sensitive { None } else { Some(value) };
                synonyms.push(Synonym { name: name.to_owned(), value, source });
            }
        };
        for (layer, source) in [
            (&layers.broker, ConfigSource::DynamicBrokerConfig),
            (&layers.cluster, ConfigSource::DynamicDefaultBrokerConfig),
            (&layers.fixed, ConfigSource::StaticBrokerConfig),
        ] {
            for name in names.iter().filter(|name| !layers.repeats_kafkas_default(name, source)) {
                let is_default =
                    source == ConfigSource::StaticBrokerConfig && layers.kept_by_default.contains(*name);
                add(
                    name,
                    layer.get(*name).cloned(),
                    if is_default { ConfigSource::DefaultConfig } else { source },
                );
            }
        }
        for name in names {
            let of_kafka = table::find(Scope::Broker, name).and_then(ConfigKey::default_value);
            let default = layers.default_by_brokers(name).or(of_kafka);
            add(name, default.map(|value| value.to_string()), ConfigSource::DefaultConfig);
        }
        synonyms.into_iter().skip_while(|synonym| synonym.name != first).collect()
    }
}

/// Every key of a subscription to client metrics with these settings.
pub fn describe_client_metrics(overrides: &BTreeMap<String, String>) -> Vec<DescribedConfig> {
    let own = ConfigSource::DynamicClientMetricsConfig;
    // Kafka lists no synonym for the default here.
    let describe = |key| {
        let mut described = describe_over(key, own, overrides, default_of(key));
        described.synonyms.retain(|synonym| synonym.source == own);
        described
    };
    table::keys(Scope::ClientMetrics).map(describe).collect()
}

fn is_always_shown(key: &ConfigKey) -> bool {
    !key.internal && !key.is_extension() && !SHOWN_ONLY_IF_SET.contains(&key.name)
}

fn default_of(key: &'static ConfigKey) -> Vec<Synonym> {
    let value = key.default_value().map(|value| value.to_string());
    let synonym = |value| Synonym {
        name: key.name.to_owned(),
        value: Some(value),
        source: ConfigSource::DefaultConfig,
    };
    value.map(synonym).into_iter().collect()
}

/// Describes a key whose override, if any, takes precedence over `synonyms`.
fn describe_over(
    key: &'static ConfigKey,
    own: ConfigSource,
    overrides: &BTreeMap<String, String>,
    mut synonyms: Vec<Synonym>,
) -> DescribedConfig {
    if let Some(value) = overrides.get(key.name) {
        synonyms.insert(0, Synonym { name: key.name.to_owned(), value: Some(value.clone()), source: own });
    }
    let value = synonyms.first().and_then(|synonym| synonym.value.clone());
    described(key, value, synonyms, false)
}

fn described(
    key: &'static ConfigKey,
    value: Option<String>,
    synonyms: Vec<Synonym>,
    read_only: bool,
) -> DescribedConfig {
    let source = synonyms.first().map_or(ConfigSource::DefaultConfig, |synonym| synonym.source);
    DescribedConfig {
        name: key.name.to_owned(),
        value: value.filter(|_| !key.is_sensitive()),
        source,
        is_sensitive: key.is_sensitive(),
        read_only,
        synonyms,
        kind: key.kind,
        documentation: key.documentation(),
    }
}

/// Synonyms in different units, by precedence.
fn family(name: &str) -> &'static [&'static str] {
    match name {
        "log.retention.ms" | "log.retention.minutes" | "log.retention.hours" => {
            &["log.retention.ms", "log.retention.minutes", "log.retention.hours"]
        }
        "log.roll.ms" | "log.roll.hours" => &["log.roll.ms", "log.roll.hours"],
        "log.roll.jitter.ms" | "log.roll.jitter.hours" => &["log.roll.jitter.ms", "log.roll.jitter.hours"],
        "log.flush.interval.ms" => &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::Layers;
    use super::*;

    fn broker(settings: &[(&str, &str)]) -> BrokerConfig {
        let flags = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        BrokerConfig::load(Layers { flags, ..Layers::default() }).unwrap().0
    }

    fn find(described: Vec<DescribedConfig>, name: &str) -> DescribedConfig {
        described.into_iter().find(|config| config.name == name).unwrap()
    }

    fn sources(config: &DescribedConfig) -> Vec<String> {
        let source_of = |synonym: &Synonym| {
            format!("{}:{}={}", synonym.source.name(), synonym.name, synonym.value.as_deref().unwrap_or("?"))
        };
        config.synonyms.iter().map(source_of).collect()
    }

    fn map(name: &str, value: &str) -> BTreeMap<String, String> {
        BTreeMap::from([(name.to_owned(), value.to_owned())])
    }

    #[test]
    fn a_topics_value_is_traced_through_the_broker_to_the_default() {
        let broker = broker(&[("message.max.bytes", "5")])
            .with_dynamic(&map("message.max.bytes", "6"), &BTreeMap::new());
        let config = find(broker.describe_topic(&map("max.message.bytes", "7"), 1), "max.message.bytes");
        assert_eq!(config.value.as_deref(), Some("7"));
        assert_eq!(
            sources(&config),
            [
                "DYNAMIC_TOPIC_CONFIG:max.message.bytes=7",
                "DYNAMIC_DEFAULT_BROKER_CONFIG:message.max.bytes=6",
                "STATIC_BROKER_CONFIG:message.max.bytes=5",
                "DEFAULT_CONFIG:message.max.bytes=1048588",
            ]
        );
    }

    #[test]
    fn a_groups_value_is_traced_through_the_broker_to_the_default() {
        let broker = broker(&[("group.consumer.session.timeout.ms", "50000")]);
        let key = "consumer.session.timeout.ms";
        let config = find(broker.describe_group(&BTreeMap::new()), key);
        assert_eq!(
            (config.value.as_deref(), config.source),
            (Some("50000"), ConfigSource::StaticBrokerConfig)
        );
        let config = find(broker.describe_group(&map(key, "47000")), key);
        assert_eq!(
            sources(&config),
            [
                "DYNAMIC_GROUP_CONFIG:consumer.session.timeout.ms=47000",
                "STATIC_BROKER_CONFIG:group.consumer.session.timeout.ms=50000",
                "DEFAULT_CONFIG:group.consumer.session.timeout.ms=45000",
            ]
        );
    }

    #[test]
    fn a_default_in_hours_is_not_a_synonym_of_an_unset_ms_key() {
        let config = find(broker(&[]).describe_topic(&BTreeMap::new(), 1), "retention.ms");
        assert_eq!(config.value.as_deref(), Some("604800000"));
        assert_eq!((config.source, config.synonyms.len()), (ConfigSource::DefaultConfig, 0));
    }

    #[test]
    fn a_broker_with_a_tier_has_tiered_storage_enabled_whatever_the_key_says() {
        assert_eq!(find(broker(&[]).describe(), SYSTEM_ENABLE).value.as_deref(), Some("false"));
        let url = ("klamm.tier.url", "s3://bucket/prefix");
        for settings in [&[url][..], &[url, (SYSTEM_ENABLE, "true")], &[url, (SYSTEM_ENABLE, "false")]] {
            let config = find(broker(settings).describe(), SYSTEM_ENABLE);
            assert_eq!(config.value.as_deref(), Some("true"));
            let expected = [
                format!("STATIC_BROKER_CONFIG:{SYSTEM_ENABLE}=true"),
                format!("DEFAULT_CONFIG:{SYSTEM_ENABLE}=false"),
            ];
            assert_eq!(sources(&config), expected);
        }
    }

    #[test]
    fn cve_2019_12399_passwords_are_described_without_their_value() {
        let config = find(broker(&[]).describe(), "ssl.key.password");
        assert!(config.is_sensitive && config.value.is_none());
        let node = find(broker(&[]).describe(), "node.id");
        assert!(node.read_only);
        assert!(!find(broker(&[]).describe(), "log.retention.ms").read_only);
    }
}
