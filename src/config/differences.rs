//! The keys that lose their effect when a node changes between Apache Kafka and klamm.

use super::key::{Effect, Kind, Scope};
use super::layers::broker_key;
use super::table;

const NO_LIMIT: &str = "9223372036854775807";

/// The keys of Kafka 3 that Kafka 4 has under other names: the key, its default, and its successors. The other removed
/// keys have no effect in KRaft mode.
const RENAMED: &[(Scope, &str, &str, &[&str])] = &[
    (Scope::Broker, "delegation.token.master.key", "", &["delegation.token.secret.key"]),
    (
        Scope::Broker,
        "log.message.timestamp.difference.max.ms",
        NO_LIMIT,
        &["log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms"],
    ),
    (
        Scope::Topic,
        "message.timestamp.difference.max.ms",
        NO_LIMIT,
        &["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"],
    ),
];

/// The lists of Java classes that klamm accepts and does not load.
const CLASS_LISTS: &[&str] = &[
    "group.consumer.assignors",
    "group.share.assignors",
    "group.streams.assignors",
    "kafka.metrics.reporters",
    "metric.reporters",
];

/// Whether the setting has an effect that only klamm provides.
pub fn is_klamm_only(scope: Scope, name: &str, value: &str) -> bool {
    table::find(scope, name)
        .is_some_and(|key| key.is_extension() && key.parse(value).is_ok() && !key.is_default(value))
}

/// The keys that must be set for a setting of Kafka 3 to keep its effect; none if it has no such successors, or if
/// `is_set` holds for all of them.
pub fn missing_successors(
    scope: Scope,
    name: &str,
    value: &str,
    is_set: impl Fn(&str) -> bool,
) -> Vec<&'static str> {
    let row = RENAMED.iter().find(|row| (row.0, row.1) == (scope, name) && row.2 != value.trim());
    row.into_iter().flat_map(|row| row.3).copied().filter(|successor| !is_set(successor)).collect()
}

/// Whether a broker setting that klamm ignores names a Java class which is not part of Apache Kafka.
pub fn is_ignored_plugin(name: &str, value: &str) -> bool {
    let is_ignored = broker_key(name).is_some_and(|key| {
        (matches!(key.effect, Effect::NoEffect(_)) && key.kind == Kind::Class)
            || CLASS_LISTS.contains(&key.name)
    });
    let is_foreign = |class: &str| {
        class.contains('.') && !["org.apache.kafka.", "kafka."].iter().any(|own| class.starts_with(own))
    };
    is_ignored && value.split(',').map(str::trim).any(is_foreign)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_keys_count_only_when_they_are_turned_on() {
        let is_own = |name, value| is_klamm_only(Scope::Topic, name, value);
        assert!(is_own("klamm.delivery.delay.enable", " TRUE"));
        assert!(!is_own("klamm.delivery.delay.enable", "false") && !is_own("preallocate", "true"));
    }

    #[test]
    fn an_old_name_needs_the_successors_that_are_not_set() {
        let name = "log.message.timestamp.difference.max.ms";
        let missing = |value| missing_successors(Scope::Broker, name, value, |key| key.contains("before"));
        assert_eq!(missing("5000"), ["log.message.timestamp.after.max.ms"]);
        assert!(missing(NO_LIMIT).is_empty());
        assert!(RENAMED.iter().all(|row| row.3.iter().all(|name| table::find(row.0, name).is_some())));
    }

    #[test]
    fn kafkas_own_classes_are_no_plugins() {
        let jmx = "org.apache.kafka.common.metrics.JmxReporter";
        assert!(!is_ignored_plugin("metric.reporters", jmx));
        assert!(is_ignored_plugin("metric.reporters", &format!("{jmx}, org.example.Reporter")));
        assert!(is_ignored_plugin("listener.name.a.plain.sasl.login.class", "org.example.Login"));
    }
}
