//! A row of the configuration table, and the parsing and validation of values against it.
//!
//! A value is text until its row has parsed it; nothing else converts configuration text to numbers. Messages have
//! Kafka's form, `Invalid value X for configuration K: why`.

use std::collections::BTreeSet;
use std::fmt;

use super::error::ConfigError;
use super::java_text;
use super::memory::MEMORY_LIMIT;
use super::offset_reset::ShareOffsetReset;

/// Keys that a listener may override while the broker-wide limit also applies.
const ALSO_PER_LISTENER: &[&str] = &["max.connections", "max.connection.creation.rate"];

/// The resource type that a key configures.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Scope {
    /// A broker, or all brokers of a cluster.
    Broker,
    Topic,
    Group,
    /// A subscription to client metrics.
    ClientMetrics,
}

/// Kafka's types of values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Boolean,
    String,
    Int,
    Short,
    Long,
    Double,
    /// Values separated by commas.
    List,
    Class,
    /// Text that is never shown.
    Password,
}

/// The default of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fallback {
    Null,
    /// Kafka requires a value.
    Required,
    Value(&'static str),
}

/// The valid values of a key, beyond its type. Displays as in Kafka's documentation.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Valid {
    Any,
    AtLeast(i64),
    /// Integers in this range, both ends included.
    Within(i64, i64),
    /// Numbers in this range, both ends included.
    Ratio(f64, f64),
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// One of these words, in any case.
    OneOfIgnoringCase(&'static [&'static str]),
    /// gzip's levels, or -1 for its default.
    GzipLevel,
    NonEmptyList,
    NonEmpty,
    /// Text, possibly empty.
    NonNull,
    /// `partition:broker` pairs or `*`.
    ThrottledReplicas,
    /// A value of `share.auto.offset.reset`.
    OffsetReset,
}

/// The importance in Kafka's documentation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Importance {
    High,
    Medium,
    Low,
}

/// Kafka's dynamic update mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Update {
    /// Requires a restart.
    ReadOnly,
    PerBroker,
    /// Per broker, or as a default for the whole cluster.
    ClusterWide,
}

/// The effect of a key in klamm.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// As in Kafka.
    Applies,
    /// As in Kafka, but only in a cluster with more than one node.
    MultiNodeOnly,
    /// Accepted, but never has an effect, for this reason.
    NoEffect(&'static str),
    /// Accepted, but has no effect until klamm supports this feature. It guarantees nothing on its own.
    NoEffectUntil(&'static str),
    /// As in Kafka for the default and this value; any other needs this unsupported feature and is rejected.
    AppliesFor(&'static str, &'static str),
    /// It changes a guarantee and needs this unsupported feature, so only the default is accepted.
    RejectedUntil(&'static str),
    /// As in Kafka for listeners with this protocol; a listener may override it.
    AppliesToListeners(&'static str),
}

/// One row of the table: everything that is known about a key.
#[derive(Clone, Copy, Debug)]
pub struct ConfigKey {
    pub scope: Scope,
    pub name: &'static str,
    pub kind: Kind,
    /// Kafka's default.
    pub default: Fallback,
    /// klamm's default, if it differs from Kafka's.
    pub ours: Option<Fallback>,
    pub valid: Valid,
    pub importance: Importance,
    /// Topic and group keys are always dynamic.
    pub update: Update,
    /// The broker key that supplies a topic key's default.
    pub synonym: Option<&'static str>,
    /// Kafka does not document it.
    pub internal: bool,
    pub effect: Effect,
    /// One sentence for the user.
    pub doc: &'static str,
}

/// A value that its row has accepted.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    Boolean(bool),
    /// Of the three integer kinds.
    Integer(i64),
    Double(f64),
    /// Of [`Kind::String`], [`Kind::Class`] and [`Kind::Password`].
    Text(String),
    List(Vec<String>),
}

impl ConfigKey {
    /// The default in klamm.
    pub fn fallback(&self) -> Fallback {
        self.ours.unwrap_or(self.default)
    }

    /// Whether a running broker applies a new value. Unlike Kafka, klamm cannot add or remove listeners dynamically.
    pub fn is_dynamic(&self) -> bool {
        self.update != Update::ReadOnly
            && !STATIC_KEYS.contains(&self.name)
            && (!self.name.starts_with(SASL_PREFIX) || self.is_of_unused_mechanism())
    }

    /// Whether it is a SASL key that nothing reads, such as those of Kerberos.
    fn is_of_unused_mechanism(&self) -> bool {
        self.name.starts_with(SASL_PREFIX) && matches!(self.effect, Effect::NoEffect(_))
    }

    /// Whether a listener may override it as `listener.name.<listener>.<key>`.
    pub fn is_per_listener(&self) -> bool {
        matches!(self.effect, Effect::AppliesToListeners(_))
            || ALSO_PER_LISTENER.contains(&self.name)
            || self.is_of_unused_mechanism()
    }

    /// Whether Apache Kafka lacks the key: it is klamm's own, or one of Confluent's brokers.
    pub fn is_extension(&self) -> bool {
        self.name.starts_with("klamm.") || self.name.starts_with("confluent.")
    }

    pub fn is_sensitive(&self) -> bool {
        self.kind == Kind::Password
    }

    /// The description, with a note on any difference from Kafka.
    pub fn documentation(&self) -> String {
        match self.effect {
            Effect::Applies | Effect::AppliesToListeners(_) => self.doc.to_owned(),
            Effect::AppliesFor(value, part) => {
                format!(
                    "{} Besides the default only {value} is accepted: klamm does not support {part}.",
                    self.doc
                )
            }
            Effect::MultiNodeOnly => {
                format!("{} Applies only to clusters with more than one node.", self.doc)
            }
            Effect::NoEffect(why) => format!("{} No effect in klamm: {why}.", self.doc),
            Effect::NoEffectUntil(part) => {
                format!("{} No effect until klamm supports {part}.", self.doc)
            }
            Effect::RejectedUntil(part) => {
                format!("{} Only the default is accepted until klamm supports {part}.", self.doc)
            }
        }
    }

    /// Parses `text` and checks its range. Errors never include a password.
    pub fn parse(&self, text: &str) -> Result<Value, ConfigError> {
        let invalid = |why: String| ConfigError::InvalidValue {
            name: self.name.to_owned(),
            value: if self.is_sensitive() { "[hidden]".to_owned() } else { text.to_owned() },
            why,
        };
        let value = self.parse_kind(java_text::trim(text)).map_err(invalid)?;
        self.check(&value).map_err(invalid)?;
        Ok(value)
    }

    fn parse_kind(&self, text: &str) -> Result<Value, String> {
        let integer = |min: i64, max: i64, name: &str| match java_text::integer(text) {
            Some(number) if (min..=max).contains(&number) => Ok(Value::Integer(number)),
            _ => {
                let units = super::units::valid_units(self.name, text).map(|units| format!("; {units}"));
                Err(format!("Not a number of type {name}{}", units.unwrap_or_default()))
            }
        };
        match self.kind {
            Kind::Boolean if text.eq_ignore_ascii_case("true") => Ok(Value::Boolean(true)),
            Kind::Boolean if text.eq_ignore_ascii_case("false") => Ok(Value::Boolean(false)),
            Kind::Boolean => Err("Expected value to be either true or false".to_owned()),
            Kind::Short => integer(i64::from(i16::MIN), i64::from(i16::MAX), "SHORT"),
            Kind::Int => integer(i64::from(i32::MIN), i64::from(i32::MAX), "INT"),
            Kind::Long => integer(i64::MIN, i64::MAX, "LONG"),
            Kind::Double => java_text::double(text)
                .map(Value::Double)
                .ok_or_else(|| "Not a number of type DOUBLE".to_owned()),
            Kind::List if self.valid == Valid::ThrottledReplicas => {
                Ok(Value::List(java_text::split_list(text)))
            }
            Kind::List => Ok(Value::List(distinct(java_text::split_list(text)))),
            Kind::String | Kind::Class | Kind::Password => Ok(Value::Text(text.to_owned())),
        }
    }

    fn check(&self, value: &Value) -> Result<(), String> {
        match (self.valid, value) {
            (Valid::AtLeast(min), Value::Integer(number)) if *number < min && self.name == MEMORY_LIMIT => {
                Err(format!("Value must be at least {min} bytes; '--set' also takes a unit, as in 256MiB"))
            }
            (Valid::AtLeast(min), Value::Integer(number)) if *number < min => {
                Err(format!("Value must be at least {min}"))
            }
            (Valid::Within(min, _), Value::Integer(number)) if *number < min => {
                Err(format!("Value must be at least {min}"))
            }
            (Valid::Within(_, max), Value::Integer(number)) if *number > max => {
                Err(format!("Value must be no more than {max}"))
            }
            (Valid::GzipLevel, Value::Integer(level)) if *level != -1 && !(1..=9).contains(level) => {
                Err("Value must be between 1 and 9 or equal to -1".to_owned())
            }
            // As in Kafka, NaN passes every range check.
            (Valid::Ratio(min, max), Value::Double(number)) if *number < min || *number > max => {
                Err(format!("Value must be between {min} and {max}"))
            }
            (Valid::OneOf(words), Value::Text(text)) if !words.contains(&text.as_str()) => {
                Err(format!("String must be one of: {}", words.join(", ")))
            }
            (Valid::OneOfIgnoringCase(words), Value::Text(text))
                if !words.iter().any(|word| word.eq_ignore_ascii_case(text)) =>
            {
                Err(format!("String must be one of (case insensitive): {}", words.join(", ")))
            }
            (Valid::NonEmpty, Value::Text(text)) if text.is_empty() => {
                Err("String must be non-empty".to_owned())
            }
            (Valid::OffsetReset, Value::Text(text)) => check_offset_reset(text),
            (Valid::ThrottledReplicas, Value::List(items)) => check_throttled(items),
            (_, Value::List(items)) if items.iter().any(String::is_empty) => {
                Err("a list must not have empty entries".to_owned())
            }
            (Valid::OneOf(words), Value::List(items))
                if !items.iter().all(|item| words.contains(&item.as_str())) =>
            {
                Err(format!("String must be one of: {}", words.join(", ")))
            }
            _ => Ok(()),
        }
    }

    pub fn default_value(&self) -> Option<Value> {
        match self.fallback() {
            Fallback::Value(text) => self.parse(text).ok(),
            Fallback::Null | Fallback::Required => None,
        }
    }

    /// Whether `text` equals klamm's or Kafka's default.
    pub fn is_default(&self, text: &str) -> bool {
        let Ok(value) = self.parse(text) else { return false };
        let same = |fallback: Fallback| match fallback {
            Fallback::Value(default) => self.parse(default).is_ok_and(|default| default == value),
            Fallback::Null | Fallback::Required => value == Value::Text(String::new()),
        };
        same(self.fallback()) || same(self.default)
    }

    /// Rejects a value that is invalid or needs an unsupported feature.
    pub fn check_supported(&self, text: &str) -> Result<(), ConfigError> {
        let value = self.parse(text)?;
        let part = match self.effect {
            Effect::RejectedUntil(part) => part,
            Effect::AppliesFor(known, part) if value != Value::Text(known.to_owned()) => part,
            _ => return Ok(()),
        };
        if self.is_default(text) {
            return Ok(());
        }
        Err(ConfigError::Unsupported {
            name: self.name.to_owned(),
            value: if self.is_sensitive() { "[hidden]".to_owned() } else { text.to_owned() },
            part: part.to_owned(),
        })
    }
}

/// Read only at startup, although they are dynamic in Kafka.
const STATIC_KEYS: &[&str] = &["config.providers", "listeners", "listener.security.protocol.map"];
/// So are all SASL keys that have an effect, so that passwords and classes cannot be set remotely.
const SASL_PREFIX: &str = "sasl.";

/// Kafka drops duplicate list items.
fn distinct(items: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    items.into_iter().filter(|item| seen.insert(item.clone())).collect()
}

/// A stray comma is accepted, as in Kafka.
fn check_throttled(items: &[String]) -> Result<(), String> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_pair = |item: &String| {
        item.is_empty()
            || item
                .split_once(':')
                .is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
    };
    if items.concat() == "*" || items.iter().all(is_pair) {
        return Ok(());
    }
    Err("must be the literal '*' or a list of replicas in the form partition:broker,partition:broker"
        .to_owned())
}

fn check_offset_reset(text: &str) -> Result<(), String> {
    if ShareOffsetReset::parse(text).is_some() {
        return Ok(());
    }
    Err("must be one of latest, earliest, by_duration:PnDTnHnMn.nS".to_owned())
}

impl Kind {
    /// The ConfigType id in DescribeConfigs.
    pub fn wire_type(self) -> i8 {
        match self {
            Kind::Boolean => 1,
            Kind::String => 2,
            Kind::Int => 3,
            Kind::Short => 4,
            Kind::Long => 5,
            Kind::Double => 6,
            Kind::List => 7,
            Kind::Class => 8,
            Kind::Password => 9,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Kind::Boolean => "boolean",
            Kind::String => "string",
            Kind::Int => "int",
            Kind::Short => "short",
            Kind::Long => "long",
            Kind::Double => "double",
            Kind::List => "list",
            Kind::Class => "class",
            Kind::Password => "password",
        })
    }
}

impl fmt::Display for Valid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Valid::Any => Ok(()),
            Valid::AtLeast(min) => write!(f, "[{min},...]"),
            Valid::Within(min, max) => write!(f, "[{min},...,{max}]"),
            Valid::Ratio(min, max) => write!(f, "[{min},...,{max}]"),
            Valid::OneOf(words) => write!(f, "[{}]", words.join(", ")),
            Valid::OneOfIgnoringCase(words) => write!(f, "(case insensitive) [{}]", words.join(", ")),
            Valid::GzipLevel => f.write_str("[1,...,9] or -1"),
            Valid::NonEmptyList => f.write_str("non-empty list"),
            Valid::NonEmpty => f.write_str("non-empty string"),
            Valid::NonNull => f.write_str("non-null string"),
            Valid::ThrottledReplicas => f.write_str("[partitionId]:[brokerId],[partitionId]:[brokerId],..."),
            Valid::OffsetReset => f.write_str("[latest, earliest, by_duration:PnDTnHnMn.nS]"),
        }
    }
}

impl fmt::Display for Value {
    /// As Kafka prints values in DescribeConfigs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Boolean(value) => value.fmt(f),
            Value::Integer(value) => value.fmt(f),
            Value::Double(value) => f.write_str(&java_text::print_double(*value)),
            Value::Text(value) => f.write_str(value),
            Value::List(items) => f.write_str(&items.join(",")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::table;
    use super::*;

    fn parse(scope: Scope, name: &str, text: &str) -> Result<Value, String> {
        table::find(scope, name).unwrap().parse(text).map_err(|error| error.to_string())
    }

    #[test]
    fn values_are_checked_by_type_and_range() {
        assert_eq!(parse(Scope::Topic, "retention.ms", " -1 "), Ok(Value::Integer(-1)));
        assert_eq!(
            parse(Scope::Topic, "retention.ms", "-2"),
            Err("Invalid value -2 for configuration retention.ms: Value must be at least -1".to_owned())
        );
        assert_eq!(
            parse(Scope::Topic, "segment.bytes", "x"),
            Err("Invalid value x for configuration segment.bytes: Not a number of type INT".to_owned())
        );
        assert!(parse(Scope::Topic, "segment.bytes", "3000000000").is_err());
        assert!(parse(Scope::Topic, "compression.gzip.level", "0").is_err());
        assert!(parse(Scope::Topic, "preallocate", "TRUE").is_ok());
        assert!(parse(Scope::Topic, "cleanup.policy", "delete, compact").is_ok());
        assert!(parse(Scope::Topic, "min.cleanable.dirty.ratio", "1.5").is_err());
        assert!(parse(Scope::Topic, "leader.replication.throttled.replicas", "0:1,1:2").is_ok());
        assert!(parse(Scope::Topic, "leader.replication.throttled.replicas", "0-1").is_err());
    }

    /// What `LogConfig` of Kafka 4.4.0 made of each.
    #[test]
    fn values_are_read_as_kafka_reads_them() {
        let read =
            |name: &str, text: &str| parse(Scope::Topic, name, text).ok().map(|value| value.to_string());
        for (name, text, value) in [
            ("cleanup.policy", "compact,compact", Some("compact")),
            ("cleanup.policy", "compact , delete", Some("compact,delete")),
            ("cleanup.policy", "", Some("")),
            ("cleanup.policy", "compact,", None),
            ("cleanup.policy", "Compact", None),
            ("cleanup.policy", "[compact,delete]", None),
            ("leader.replication.throttled.replicas", "0:1,", Some("0:1,")),
            ("leader.replication.throttled.replicas", ",,", Some(",,")),
            ("leader.replication.throttled.replicas", "*,", Some("*,")),
            ("leader.replication.throttled.replicas", "0:1,0:1", Some("0:1,0:1")),
            ("leader.replication.throttled.replicas", "*,0:1", None),
            ("leader.replication.throttled.replicas", "0: 1", None),
            ("leader.replication.throttled.replicas", "\u{660}:1", None),
            ("min.cleanable.dirty.ratio", "0.5f", Some("0.5")),
            ("min.cleanable.dirty.ratio", "0.5D", Some("0.5")),
            ("min.cleanable.dirty.ratio", "5e-1", Some("0.5")),
            ("min.cleanable.dirty.ratio", "1.", Some("1.0")),
            ("min.cleanable.dirty.ratio", "-NaN", Some("NaN")),
            ("min.cleanable.dirty.ratio", "\u{b}0.5\0", Some("0.5")),
            ("min.cleanable.dirty.ratio", "nan", None),
            ("min.cleanable.dirty.ratio", "inf", None),
            ("min.cleanable.dirty.ratio", "Infinity", None),
            ("min.cleanable.dirty.ratio", "\u{660}.5", None),
            ("min.cleanable.dirty.ratio", "f", None),
            ("retention.ms", "+5", Some("5")),
            ("retention.ms", "0005", Some("5")),
            ("retention.ms", "\u{661}\u{662}", Some("12")),
            ("retention.ms", "-\u{ff11}", Some("-1")),
            ("retention.ms", "\u{1d7cf}", None),
            ("retention.ms", "\u{a0}5", None),
            ("retention.ms", "5L", None),
            ("retention.ms", "", None),
            ("preallocate", "\0TRUE", Some("true")),
            ("compression.type", "ZSTD", None),
        ] {
            assert_eq!(read(name, text).as_deref(), value, "{name}={text:?}");
        }
    }

    #[test]
    fn cve_2019_12399_passwords_are_never_repeated() {
        let key = table::find(Scope::Broker, "ssl.key.password").unwrap();
        let key = ConfigKey { effect: Effect::RejectedUntil("keys"), ..*key };
        let error = key.check_supported("secret").unwrap_err().to_string();
        assert!(!error.contains("secret"), "{error}");
    }
}
