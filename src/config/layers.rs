//! The layers of a broker's configuration, by increasing precedence: default, file, flag, dynamic cluster default,
//! dynamic broker value. Each key's row parses and validates its text.

use std::collections::{BTreeMap, BTreeSet};

use super::defaults::ClusterFacts;
use super::error::ConfigError;
use super::key::{ConfigKey, Fallback, Scope, Value};
use super::memory::{MEMORY_LIMIT, MemoryLimit, MemorySource, divisor_of};
use super::table;

/// Members that one program starts together still get one assignment.
const STANDALONE_REBALANCE_DELAY_MS: i64 = 250;

/// Where a value comes from. Kafka's names and numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConfigSource {
    DynamicTopicConfig,
    DynamicBrokerConfig,
    DynamicDefaultBrokerConfig,
    /// From the file or a flag.
    StaticBrokerConfig,
    DefaultConfig,
    DynamicClientMetricsConfig,
    DynamicGroupConfig,
}

impl ConfigSource {
    pub fn id(self) -> i8 {
        match self {
            Self::DynamicTopicConfig => 1,
            Self::DynamicBrokerConfig => 2,
            Self::DynamicDefaultBrokerConfig => 3,
            Self::StaticBrokerConfig => 4,
            Self::DefaultConfig => 5,
            Self::DynamicClientMetricsConfig => 7,
            Self::DynamicGroupConfig => 8,
        }
    }

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::DynamicTopicConfig => "DYNAMIC_TOPIC_CONFIG",
            Self::DynamicBrokerConfig => "DYNAMIC_BROKER_CONFIG",
            Self::DynamicDefaultBrokerConfig => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            Self::StaticBrokerConfig => "STATIC_BROKER_CONFIG",
            Self::DefaultConfig => "DEFAULT_CONFIG",
            Self::DynamicClientMetricsConfig => "DYNAMIC_CLIENT_METRICS_CONFIG",
            Self::DynamicGroupConfig => "DYNAMIC_GROUP_CONFIG",
        }
    }
}

/// A broker's settings as text, by layer. Every key in them is a row of the table.
#[derive(Clone, Default, Debug, PartialEq)]
pub(super) struct BrokerLayers {
    /// File and flags, the flags on top.
    pub fixed: BTreeMap<String, String>,
    /// There was a file.
    pub has_file: bool,
    /// The node runs in `serve`.
    pub is_served: bool,
    /// The broker runs inside a command.
    pub is_command: bool,
    /// That command only reads, as a backup does.
    pub is_of_reader: bool,
    /// A log directory does not tell upper from lower case in names.
    pub ignores_case: bool,
    /// The log directory may be served with topic defaults that are not in `fixed`.
    pub lacks_defaults: bool,
    /// The directory was created by a command.
    pub is_of_commands: bool,
    pub facts: ClusterFacts,
    /// The keys that are in `fixed` only because Kafka's seven days do not apply. They are described as defaults.
    pub kept_by_default: BTreeSet<&'static str>,
    /// Those of them that the next change of the metadata may remove.
    pub kept_for_cluster: Vec<&'static str>,
    /// Other nodes may connect, even if this one is configured as the only voter.
    pub accepts_nodes: bool,
    /// The configuration names no other node.
    pub is_standalone: bool,
    /// The default of `klamm.memory.limit.bytes`.
    pub system_memory: MemoryLimit,
    /// Dynamic, for all brokers.
    pub cluster: BTreeMap<String, String>,
    /// Dynamic, for this broker.
    pub broker: BTreeMap<String, String>,
    /// Dynamic settings that are invalid or conflict with others, with their layer. They have no effect.
    pub ignored_settings: Vec<(ConfigSource, ConfigError)>,
}

impl BrokerLayers {
    /// The effective value and its source; `None` if no layer sets the key.
    pub(super) fn set(&self, name: &str) -> Option<(&str, ConfigSource)> {
        let layers = [
            (&self.broker, ConfigSource::DynamicBrokerConfig),
            (&self.cluster, ConfigSource::DynamicDefaultBrokerConfig),
            (&self.fixed, ConfigSource::StaticBrokerConfig),
        ];
        let is_dynamic = || key(name).is_ok_and(ConfigKey::is_dynamic);
        layers
            .into_iter()
            .filter_map(|(layer, source)| Some((layer.get(name)?.as_str(), source)))
            .filter(|(_, source)| *source == ConfigSource::StaticBrokerConfig || is_dynamic())
            .find(|(_, source)| {
                !self.is_ignored(name, *source) && !self.repeats_kafkas_default(name, *source)
            })
    }

    pub(super) fn is_ignored(&self, name: &str, source: ConfigSource) -> bool {
        self.ignored_settings.iter().any(|(layer, error)| *layer == source && error.key() == Some(name))
    }

    /// Whether a value of this key was ignored, so that a lower layer applies instead.
    pub(super) fn is_invalid(&self, name: &str) -> bool {
        self.ignored_settings.iter().any(|(_, error)| error.key() == Some(name))
    }

    /// Among conflicting keys, the one set in the highest layer.
    pub(super) fn latest(&self, names: &[&'static str]) -> &'static str {
        let layer = |name: &&&'static str| self.set(name).map_or(i8::MAX, |(_, source)| source.id());
        names.iter().min_by_key(layer).copied().unwrap_or_default()
    }

    /// The effective value or the default; `None` if there is neither.
    pub(super) fn value(&self, name: &str) -> Result<Option<Value>, ConfigError> {
        let key = key(name)?;
        match (self.set(name), key.fallback()) {
            (Some((text, _)), _) => key.parse(text).map(Some).map_err(|error| error.of_key(name)),
            (None, _) if let Some(default) = self.default_by_brokers(name) => Ok(Some(default)),
            (None, Fallback::Value(text)) => match (key.parse(text)?, self.default_max(name)) {
                (Value::Integer(default), Some(max)) => Ok(Some(Value::Integer(default.min(max)))),
                (default, _) => Ok(Some(default)),
            },
            (None, Fallback::Null | Fallback::Required) => Ok(None),
        }
    }

    pub(super) fn memory_limit(&self) -> Result<MemoryLimit, ConfigError> {
        Ok(match self.optional(MEMORY_LIMIT)? {
            Some(bytes) => MemoryLimit::new(bytes, MemorySource::Setting),
            None => self.system_memory,
        })
    }

    /// The most that the default of a key may be on this node; `None` if that is the same on all.
    fn default_max(&self, name: &str) -> Option<i64> {
        if name == "group.initial.rebalance.delay.ms" && self.is_standalone {
            return Some(STANDALONE_REBALANCE_DELAY_MS);
        }
        let divisor = divisor_of(name)?;
        let bytes = i64::try_from(self.memory_limit().ok()?.bytes() / divisor).ok()?;
        if name == "log.cleaner.dedupe.buffer.size" {
            // Less than 1 MiB for each thread is invalid.
            return Some(bytes.max(self.integer("log.cleaner.threads").ok()? << 20));
        }
        Some(bytes)
    }

    /// Parses the effective value of every known key that is set, including keys that nothing reads.
    pub(super) fn check_values(&self) -> Result<(), ConfigError> {
        let names = [&self.fixed, &self.cluster, &self.broker].into_iter().flat_map(BTreeMap::keys);
        names.filter(|name| key(name).is_ok()).try_for_each(|name| self.value(name).map(drop))
    }

    pub(super) fn text(&self, name: &str) -> Result<Option<String>, ConfigError> {
        Ok(self.value(name)?.map(|value| value.to_string()))
    }

    /// The listener's override, or else the broker-wide value, or else the default.
    pub(super) fn text_for_listener(&self, listener: &str, name: &str) -> Option<String> {
        self.listener_override(listener, name).or_else(|| self.text(name).ok().flatten())
    }

    pub(super) fn listener_override(&self, listener: &str, name: &str) -> Option<String> {
        let own = of_listener(listener, name);
        self.set(&own)?;
        self.text(&own).ok().flatten()
    }

    /// The key that applies to a listener, and its value with passwords hidden.
    pub(super) fn key_and_text_for_listener(&self, listener: &str, name: &str) -> (String, String) {
        let own = of_listener(listener, name);
        let key = if self.set(&own).is_some() { own } else { name.to_owned() };
        let is_sensitive = self::key(name).is_ok_and(ConfigKey::is_sensitive);
        let value = if is_sensitive { Some("[hidden]") } else { self.set(&key).map(|(text, _)| text) };
        let value = value.unwrap_or_default().to_owned();
        (key, value)
    }

    pub(super) fn list(&self, name: &str) -> Result<Vec<String>, ConfigError> {
        match self.value(name)? {
            Some(Value::List(items)) => Ok(items),
            Some(other) => Ok(vec![other.to_string()]),
            None => Ok(Vec::new()),
        }
    }

    pub(super) fn boolean(&self, name: &str) -> Result<bool, ConfigError> {
        Ok(self.value(name)? == Some(Value::Boolean(true)))
    }

    /// An integer that has a default.
    pub(super) fn integer(&self, name: &str) -> Result<i64, ConfigError> {
        self.optional_integer(name).map(Option::unwrap_or_default)
    }

    /// The value of a key of Kafka's type `int`.
    pub(super) fn int(&self, name: &str) -> Result<i32, ConfigError> {
        Ok(i32::try_from(self.integer(name)?).unwrap_or(i32::MAX))
    }

    pub(super) fn optional_integer(&self, name: &str) -> Result<Option<i64>, ConfigError> {
        match self.value(name)? {
            Some(Value::Integer(number)) => Ok(Some(number)),
            _ => Ok(None),
        }
    }

    /// `None` if the key is unset or its value does not fit `T`.
    pub(super) fn optional<T: TryFrom<i64>>(&self, name: &str) -> Result<Option<T>, ConfigError> {
        Ok(self.optional_integer(name)?.and_then(|number| T::try_from(number).ok()))
    }

    /// `None` for zero and negative values, which turn a limit off.
    pub(super) fn positive<T: TryFrom<i64>>(&self, name: &str) -> Result<Option<T>, ConfigError> {
        Ok(Some(self.integer(name)?).filter(|number| *number > 0).and_then(|number| T::try_from(number).ok()))
    }

    /// An integer as an unsigned size; negative values become zero.
    pub(super) fn size<T: TryFrom<i64> + Default>(&self, name: &str) -> Result<T, ConfigError> {
        Ok(T::try_from(self.integer(name)?.max(0)).unwrap_or_default())
    }
}

/// The key of a listener's override.
pub(super) fn of_listener(listener: &str, name: &str) -> String {
    format!("listener.name.{}.{name}", listener.to_ascii_lowercase())
}

/// `listener.name.<listener>.<key>`, and SASL's `listener.name.<listener>.<mechanism>.<key>`: the key.
pub(super) fn listener_key(name: &str) -> Option<&'static ConfigKey> {
    let (_, rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
    let with_mechanism = || rest.split_once('.').and_then(|(_, key)| table::find(Scope::Broker, key));
    table::find(Scope::Broker, rest).or_else(with_mechanism)
}

/// The row of a broker key or of a per-listener override.
pub fn broker_key(name: &str) -> Option<&'static ConfigKey> {
    table::find(Scope::Broker, name).or_else(|| listener_key(name))
}

/// As [`broker_key`], with an error for an unknown key.
pub(super) fn key(name: &str) -> Result<&'static ConfigKey, ConfigError> {
    broker_key(name).ok_or_else(|| ConfigError::UnknownKey { name: name.to_owned(), nearest: None })
}

/// The default of a key in klamm.
pub(super) fn default_text(name: &str) -> String {
    match table::find(Scope::Broker, name).map(|key| key.fallback()) {
        Some(Fallback::Value(text)) => text.to_owned(),
        _ => String::new(),
    }
}
