//! The topics of a command that only reads: `orders`, `orders:0,2-4`, `orders-*` or `^orders-`.
//!
//! A command that changes or deletes takes [`Partitions`] or [`whole_topic`], which refuse a pattern.

use std::fmt;
use std::str::FromStr;

use klamm_client::{ClientError, Cluster, TopicPattern, Topics};
use klamm_directory::Directory;
use klamm_types::{METADATA_TOPIC, TopicName};

use crate::partitions::Partitions;

pub const PATTERN_HINT: &str =
    "; a pattern has * for any text, as in 'orders-*', or is a regular expression that begins with ^";

#[derive(Debug, Clone)]
pub enum TopicSelector {
    Named(Partitions),
    /// It matches no internal topic.
    Pattern(TopicPattern),
}

impl FromStr for TopicSelector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if TopicPattern::is_pattern(text) {
            text.parse().map(Self::Pattern)
        } else {
            let hint = if is_like_a_pattern(text) { PATTERN_HINT } else { "" };
            text.parse().map(Self::Named).map_err(|error: String| error + hint)
        }
    }
}

impl TopicSelector {
    /// Parses partitions or a pattern, for an argument in which any other text has a meaning of its own.
    pub fn unless_plain(text: &str) -> Result<Option<Self>, String> {
        if TopicPattern::is_pattern(text) || text.contains(':') { text.parse().map(Some) } else { Ok(None) }
    }

    /// Parses a name or a pattern. `why` explains that partitions have no meaning.
    pub fn of_whole_topics(text: &str, why: &str) -> Result<Self, String> {
        if !TopicPattern::is_pattern(text) {
            whole_topic(text, why)?;
        }
        text.parse()
    }

    pub fn named(&self) -> Option<&Partitions> {
        if let Self::Named(named) = self { Some(named) } else { None }
    }

    /// Whether any partition of `topic` is selected.
    pub fn has_topic(&self, topic: &str) -> bool {
        match self {
            Self::Named(named) => named.topic.as_str() == topic,
            Self::Pattern(pattern) => {
                pattern.is_match(topic)
                    && topic != METADATA_TOPIC
                    && TopicName::new(topic).is_ok_and(|name| !name.is_internal())
            }
        }
    }

    /// The message for a pattern that matches no topic.
    pub fn no_match(&self) -> String {
        let text = self.to_string();
        let may_lack_caret = text.contains(".*") && !text.starts_with('^');
        no_match(text) + if may_lack_caret { PATTERN_HINT } else { "" }
    }

    pub fn has_partition(&self, topic: &str, partition: i32) -> bool {
        self.named().map_or_else(|| self.has_topic(topic), |named| named.names(topic, partition))
    }
}

/// The pattern, or the topic without its partitions.
impl fmt::Display for TopicSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(named) => f.write_str(named.topic.as_str()),
            Self::Pattern(pattern) => pattern.fmt(f),
        }
    }
}

/// Parses the name of one topic. `why` explains that partitions have no meaning.
pub fn whole_topic(text: &str, why: &str) -> Result<TopicName, String> {
    let named: Partitions = text.parse()?;
    if named.is_whole() {
        Ok(named.topic)
    } else {
        Err(format!("{why}, so partitions cannot be selected; write {}", named.topic))
    }
}

pub fn is_like_a_pattern(text: &str) -> bool {
    text.contains(['^', '$', '*', '+', '?', '|', '(', '['])
}

pub fn no_match(pattern: impl fmt::Display) -> String {
    format!("no topic matches {pattern}")
}

pub fn has_pattern(selectors: &[TopicSelector]) -> bool {
    selectors.iter().any(|selector| selector.named().is_none())
}

/// Without any selector, every partition is selected.
pub fn selects(selectors: &[TopicSelector], topic: &str, partition: i32) -> bool {
    selectors.is_empty() || selectors.iter().any(|selector| selector.has_partition(topic, partition))
}

/// Replaces each pattern with the topics among `existing` that it matches. Fails if it matches none.
pub fn resolve(selectors: &[TopicSelector], existing: &[String]) -> anyhow::Result<Vec<Partitions>> {
    let mut resolved = Vec::new();
    for selector in selectors {
        if let Some(named) = selector.named() {
            resolved.push(named.clone());
            continue;
        }
        let before = resolved.len();
        for name in existing.iter().filter(|name| selector.has_topic(name)) {
            resolved.push(Partitions { topic: TopicName::new(name)?, ranges: Vec::new() });
        }
        anyhow::ensure!(resolved.len() > before, selector.no_match());
    }
    Ok(resolved)
}

/// Like [`resolve`]. The topics are listed only for a pattern.
pub async fn resolve_in_cluster(
    cluster: &Cluster,
    selectors: &[TopicSelector],
) -> anyhow::Result<Vec<Partitions>> {
    let existing = if has_pattern(selectors) { topics_of_cluster(cluster).await? } else { Vec::new() };
    resolve(selectors, &existing)
}

/// Like [`resolve`]. The topics are listed only for a pattern.
pub fn resolve_in_directory(
    directory: &Directory,
    selectors: &[TopicSelector],
) -> anyhow::Result<Vec<Partitions>> {
    let existing = if has_pattern(selectors) { topics_of_directory(directory)? } else { Vec::new() };
    resolve(selectors, &existing)
}

pub async fn topics_of_cluster(cluster: &Cluster) -> Result<Vec<String>, ClientError> {
    Ok(cluster.metadata(Topics::All).await?.topics.keys().cloned().collect())
}

pub fn topics_of_directory(directory: &Directory) -> anyhow::Result<Vec<String>> {
    Ok(directory.topics()?.into_iter().map(|view| view.topic).collect())
}
