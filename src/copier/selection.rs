//! Which topics are copied.

use std::collections::BTreeMap;

use klamm_client::TopicPattern;
use klamm_log_reader::backup::Run;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{SCHEMAS_TOPIC, TopicName};
use parking_lot::Mutex;

/// The topics that are copied with any other.
const COMPANIONS: [&str; 2] = [SCHEMAS_TOPIC, POSITIONS_TOPIC];
/// Brokers and their tools use such names. They are copied only if a pattern has the prefix too.
const RESERVED_PREFIX: &str = "__";

/// Names of topics, and the texts of [`TopicPattern`]s.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// If empty, all topics that do not begin with `__`.
    pub topics: Vec<String>,
    pub exclude: Vec<String>,
}

impl Selection {
    pub fn includes(&self, topic: &TopicName) -> bool {
        let name = topic.as_str();
        let is_selected = if self.topics.is_empty() {
            !name.starts_with(RESERVED_PREFIX)
        } else {
            COMPANIONS.contains(&name) || self.names(topic)
        };
        is_selected && !topic.is_internal() && !self.excludes(topic)
    }

    pub fn of_run(run: &Run) -> Self {
        Self { topics: run.selected.clone(), exclude: run.excluded.clone() }
    }

    pub fn excludes(&self, topic: &TopicName) -> bool {
        self.exclude.iter().any(|pattern| matches(pattern, topic.as_str()))
    }

    /// These topics and no others, not even the schemas and the positions.
    pub fn exactly<'a>(topics: impl Iterator<Item = &'a TopicName>) -> Self {
        let topics: Vec<String> = topics.map(ToString::to_string).collect();
        let exclude =
            COMPANIONS.map(str::to_owned).into_iter().filter(|name| !topics.contains(name)).collect();
        Self { topics, exclude }
    }

    /// Whether the topic is given by its whole name.
    pub fn spells_out(&self, topic: &str) -> bool {
        self.topics.iter().any(|name| name == topic)
    }

    /// Whether the positions are wanted as a topic, and not only for the topics that are shipped to.
    pub fn asks_for_positions(&self) -> bool {
        self.topics.iter().any(|pattern| has_prefix(pattern, "_") && matches(pattern, POSITIONS_TOPIC))
    }

    /// Whether one of [`Self::topics`] matches.
    pub fn names(&self, topic: &TopicName) -> bool {
        let is_reserved = topic.as_str().starts_with(RESERVED_PREFIX);
        let may_match = |pattern: &&String| !is_reserved || has_prefix(pattern, RESERVED_PREFIX);
        self.topics.iter().filter(may_match).any(|pattern| matches(pattern, topic.as_str()))
    }

    /// The patterns that match none of `topics`.
    pub fn unmatched(&self, topics: &[&TopicName]) -> Vec<&String> {
        let is_unmatched = |pattern: &&String| !topics.iter().any(|topic| matches(pattern, topic.as_str()));
        self.topics.iter().filter(|pattern| TopicPattern::is_pattern(pattern)).filter(is_unmatched).collect()
    }

    /// The topics that were given by their whole names, and so have to exist.
    pub fn named(&self) -> impl Iterator<Item = TopicName> {
        self.topics.iter().filter_map(|name| TopicName::new(name).ok()).filter(|name| self.includes(name))
    }
}

fn has_prefix(pattern: &str, prefix: &str) -> bool {
    pattern.trim_start_matches('^').starts_with(prefix)
}

fn matches(pattern: &str, name: &str) -> bool {
    /// Every round tests all topics against the few patterns of a command line and of a backup's runs.
    static COMPILED: Mutex<BTreeMap<String, Option<TopicPattern>>> = Mutex::new(BTreeMap::new());
    if !TopicPattern::is_pattern(pattern) {
        return pattern == name;
    }
    let mut compiled = COMPILED.lock();
    let compiled = compiled.entry(pattern.to_owned()).or_insert_with(|| TopicPattern::new(pattern).ok());
    compiled.as_ref().is_some_and(|pattern| pattern.is_match(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(topics: &[&str], exclude: &[&str]) -> Vec<&'static str> {
        let owned = |all: &[&str]| all.iter().map(|&text| text.to_owned()).collect();
        let selection = Selection { topics: owned(topics), exclude: owned(exclude) };
        let all = ["__consumer_offsets", "__own", "_schemas", "a", "aba", "orders.eu"];
        all.into_iter().filter(|name| selection.includes(&TopicName::new(name).unwrap())).collect()
    }

    #[test]
    fn patterns_select_topics_and_schemas_come_along() {
        assert_eq!(selected(&[], &[]), ["_schemas", "a", "aba", "orders.eu"]);
        assert_eq!(selected(&["*"], &["a*"]), ["_schemas", "orders.eu"]);
        assert_eq!(selected(&["a*a", "o*.*u"], &["_schemas"]), ["aba", "orders.eu"]);
        assert_eq!(selected(&["__*"], &[]), ["__own", "_schemas"]);
        assert_eq!(selected(&["^"], &["^a"]), ["_schemas", "orders.eu"]);
        assert_eq!(selected(&["^(a$|ord)", "^__"], &["^_s"]), ["__own", "a", "orders.eu"]);
    }
}
