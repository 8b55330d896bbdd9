//! Builds a group member's subscription from the command line.

use klamm_cli_base::exit::usage;
use klamm_cli_base::selector::TopicSelector;
use klamm_client::{ClientError, Cluster, Subscription, Topics};
use klamm_types::{Suggestion, TopicName, TopicPartition, suggest};
use regex::Regex;

pub(crate) fn subscription(topics: &[String], excludes_internal: bool) -> anyhow::Result<Subscription> {
    let mut subscription = Subscription { excludes_internal, ..Default::default() };
    let mut patterns = Vec::new();
    for text in topics {
        match TopicSelector::of_whole_topics(text, "a group reads whole topics").map_err(usage)? {
            TopicSelector::Named(named) => {
                subscription.topics.insert(named.topic.as_str().into());
            }
            TopicSelector::Pattern(pattern) => patterns.push(pattern),
        }
    }
    if !patterns.is_empty() {
        let alternatives: Vec<String> =
            patterns.iter().map(|pattern| format!("(?:{})", pattern.regex())).collect();
        let pattern = Regex::new(&alternatives.join("|")).map_err(|error| usage(error.to_string()))?;
        subscription.pattern = Some(pattern);
    }
    Ok(subscription)
}

/// All partitions that currently match the subscription.
pub(crate) async fn partitions_of(
    cluster: &Cluster,
    subscription: &Subscription,
) -> Result<Vec<TopicPartition>, ClientError> {
    let names: Vec<&str> = subscription.topics.iter().map(|topic| &**topic).collect();
    let which = match &subscription.pattern {
        Some(_) => Topics::All,
        None => Topics::Named { names: &names, create: false },
    };
    let metadata = cluster.metadata(which).await?;
    let mut partitions = Vec::new();
    for (name, topic) in &metadata.topics {
        let is_named = subscription.topics.contains(name.as_str());
        let is_internal = topic.is_internal && subscription.excludes_internal;
        let matches = subscription.pattern.as_ref().is_some_and(|pattern| pattern.is_match(name));
        let Ok(name) = TopicName::new(name) else { continue };
        if is_named || (matches && !is_internal) {
            partitions
                .extend(topic.partitions.iter().map(|one| TopicPartition::new(name.clone(), one.partition)));
        }
    }
    Ok(partitions)
}

/// The command that resets the group's offsets in `partitions`, which are in order, to `position`.
pub(crate) fn reset_command(group: &str, partitions: &[TopicPartition], position: &str) -> Suggestion {
    let mut arguments = Vec::new();
    for of_topic in partitions.chunk_by(|a, b| a.topic == b.topic) {
        let mut ranges = Vec::new();
        for run in of_topic.chunk_by(|a, b| a.partition + 1 == b.partition) {
            ranges.push(match run {
                [first, .., last] => format!("{}-{}", first.partition, last.partition),
                _ => run[0].partition.to_string(),
            });
        }
        arguments.push(format!("{}:{}", of_topic[0].topic, ranges.join(",")));
    }
    suggest!("groups reset {}", group).with_arguments(arguments).with_flags(["--to", position, "--execute"])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscribe(topics: &[&str]) -> anyhow::Result<Subscription> {
        subscription(&topics.iter().map(|&topic| topic.to_owned()).collect::<Vec<_>>(), true)
    }

    #[test]
    fn a_leading_caret_makes_a_pattern() {
        let subscription = subscribe(&["orders", "^a-", "^b$"]).unwrap();
        assert_eq!(subscription.topics.len(), 1);
        let pattern = subscription.pattern.unwrap();
        for (name, is_match) in
            [("a-1", true), ("b", true), ("bb", false), ("xa-1", false), ("orders", false)]
        {
            assert_eq!(pattern.is_match(name), is_match, "{name}");
        }
        assert!(subscribe(&["^("]).is_err());
        assert!(subscribe(&["a/b"]).is_err());
        assert!(subscribe(&["orders"]).unwrap().pattern.is_none());
    }
}
