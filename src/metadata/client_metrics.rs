//! Client metrics subscriptions (KIP-714): which clients push which metrics, and how often.

use std::collections::{BTreeMap, BTreeSet};

use klamm_config::{ConfigError, Scope, Value, table};
use regex::Regex;

use super::image::{ConfigResource, ConfigResourceType, Image};

const METRICS: &str = "metrics";
const INTERVAL: &str = "interval.ms";
const MATCH: &str = "match";

/// Subscribes to all metrics.
pub const ALL_METRICS: &str = "*";

/// The push interval of clients that match no subscription.
pub const INTERVAL_MS_DEFAULT: i32 = 300_000;
const INTERVAL_MS_MIN: i64 = 100;
const INTERVAL_MS_MAX: i64 = 3_600_000;

/// Kafka's names for the attributes that select clients.
const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

#[derive(Debug, Clone)]
pub struct MetricsSubscription {
    /// Prefixes of names, or [`ALL_METRICS`].
    metrics: Vec<String>,
    interval_ms: i32,
    /// Selectors, each with a pattern that must match the whole value.
    clients: Vec<(&'static str, Regex)>,
}

/// The union of all subscriptions that match a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestedMetrics {
    /// Name prefixes; empty requests no metrics.
    pub metrics: BTreeSet<String>,
    pub interval_ms: i32,
}

impl MetricsSubscription {
    pub fn parse(settings: &BTreeMap<String, String>) -> Result<Self, ConfigError> {
        let value = |name: &str| {
            let key = table::find(Scope::ClientMetrics, name);
            let set = key.zip(settings.get(name));
            set.map(|(key, text)| key.parse(text)).transpose()
        };
        let list = |name: &str| match value(name)? {
            Some(Value::List(items)) => Ok(items),
            _ => Ok(Vec::new()),
        };
        let interval_ms = match value(INTERVAL)? {
            Some(Value::Integer(ms)) if !(INTERVAL_MS_MIN..=INTERVAL_MS_MAX).contains(&ms) => {
                let why =
                    format!("the interval must be between {INTERVAL_MS_MIN} and {INTERVAL_MS_MAX} (1 hour)");
                return Err(invalid(INTERVAL, &ms.to_string(), why));
            }
            Some(Value::Integer(ms)) => i32::try_from(ms).unwrap_or(INTERVAL_MS_DEFAULT),
            _ => INTERVAL_MS_DEFAULT,
        };
        let clients = list(MATCH)?.iter().map(|pattern| selector(pattern)).collect::<Result<_, _>>()?;
        Ok(Self { metrics: list(METRICS)?, interval_ms, clients })
    }

    /// `value_of` returns the client's value for a selector.
    fn is_for<'c>(&self, value_of: impl Fn(&str) -> Option<&'c str>) -> bool {
        self.clients.iter().all(|(name, pattern)| value_of(name).is_some_and(|value| pattern.is_match(value)))
    }
}

/// One `SELECTOR=PATTERN` of `match`.
fn selector(text: &str) -> Result<(&'static str, Regex), ConfigError> {
    let wrong = |why: String| invalid(MATCH, text, why);
    let parts = text.split_once('=').filter(|(_, pattern)| !pattern.is_empty() && !pattern.contains('='));
    let Some((name, pattern)) = parts else {
        return Err(wrong("expected SELECTOR=PATTERN, such as client_id=billing.*".to_owned()));
    };
    let Some(name) = SELECTORS.into_iter().find(|known| *known == name.trim()) else {
        return Err(wrong(format!("clients are selected by one of {}", SELECTORS.join(", "))));
    };
    let pattern = Regex::new(&format!("^(?:{})$", pattern.trim()));
    pattern.map(|pattern| (name, pattern)).map_err(|error| wrong(error.to_string()))
}

fn invalid(name: &str, value: &str, why: String) -> ConfigError {
    ConfigError::InvalidValue { name: name.to_owned(), value: value.to_owned(), why }
}

impl RequestedMetrics {
    /// `value_of` returns the client's value for a selector.
    pub fn of<'c>(
        subscriptions: &[MetricsSubscription],
        value_of: impl Fn(&str) -> Option<&'c str> + Copy,
    ) -> Self {
        let mut requested = Self { metrics: BTreeSet::new(), interval_ms: INTERVAL_MS_DEFAULT };
        for subscription in subscriptions.iter().filter(|it| it.is_for(value_of)) {
            requested.metrics.extend(subscription.metrics.iter().cloned());
            requested.interval_ms = requested.interval_ms.min(subscription.interval_ms);
        }
        if requested.metrics.contains(ALL_METRICS) {
            requested.metrics = BTreeSet::from([ALL_METRICS.to_owned()]);
        }
        requested
    }

    pub fn includes(&self, name: &str) -> bool {
        self.metrics.iter().any(|prefix| prefix == ALL_METRICS || name.starts_with(prefix))
    }
}

impl Image {
    /// The subscriptions to client metrics, by name.
    pub fn metrics_subscriptions(&self) -> impl Iterator<Item = (&str, &BTreeMap<String, String>)> {
        let first = ConfigResource::new(ConfigResourceType::ClientMetrics, "");
        let kind = first.type_id;
        let found = self.configs.range(first..).take_while(move |(resource, _)| resource.type_id == kind);
        found.map(|(resource, settings)| (resource.name.as_str(), &**settings))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(settings: &[(&str, &str)]) -> Result<MetricsSubscription, String> {
        let settings =
            settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        MetricsSubscription::parse(&settings).map_err(|error| error.to_string())
    }

    fn java_client(name: &str) -> Option<&'static str> {
        match name {
            "client_id" => Some("billing-7"),
            "client_software_name" => Some("apache-kafka-java"),
            _ => None,
        }
    }

    #[test]
    fn matching_subscriptions_are_merged_at_the_shortest_interval() {
        let subscriptions = [
            parse(&[("metrics", "a.,b."), ("interval.ms", "60000"), ("match", "client_id=billing-.*")]),
            parse(&[
                ("metrics", "b.,c."),
                ("interval.ms", "100"),
                ("match", " client_software_name = apache.* "),
            ]),
            parse(&[("metrics", "x."), ("match", "client_id=billing")]),
            parse(&[("metrics", "x."), ("match", "client_id=billing-7,client_source_port=1")]),
        ];
        let subscriptions = subscriptions.map(Result::unwrap);
        let requested = RequestedMetrics::of(&subscriptions, java_client);
        assert_eq!(requested.metrics, ["a.", "b.", "c."].map(str::to_owned).into());
        assert_eq!(requested.interval_ms, 100);

        let all = [subscriptions[0].clone(), parse(&[("metrics", "*")]).unwrap()];
        assert_eq!(RequestedMetrics::of(&all, java_client).metrics, ["*".to_owned()].into());
        let nothing = RequestedMetrics::of(&subscriptions[2..], java_client);
        assert_eq!((nothing.metrics.len(), nothing.interval_ms), (0, INTERVAL_MS_DEFAULT));
    }

    #[test]
    fn an_invalid_subscription_is_rejected_with_the_expected_form() {
        for (name, value, message) in [
            ("interval.ms", "99", "between 100 and 3600000"),
            ("match", "client_id", "expected SELECTOR=PATTERN"),
            ("match", "client_id=a=b", "expected SELECTOR=PATTERN"),
            ("match", "user=a", "selected by one of client_instance_id"),
            ("match", "client_id=(", "unclosed group"),
        ] {
            let error = parse(&[(name, value)]).unwrap_err();
            assert!(error.contains(message), "{error}");
        }
    }
}
