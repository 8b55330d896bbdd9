//! `TOPIC[:PARTITIONS]`: selecting partitions on the command line.

use std::collections::BTreeMap;
use std::str::FromStr;

use klamm_client::denial::not_authorized_message;
use klamm_client::{Cluster, Topics};
pub use klamm_directory::suggestions::{no_such_topic, partition_hint};
use klamm_protocol::ErrorCode;
use klamm_types::{Order as _, TopicName, TopicPartition};

use crate::output::Output;

/// `orders` (all of its partitions), `orders:0`, `orders:0,2-4`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partitions {
    pub topic: TopicName,
    /// Inclusive ranges; none means all.
    pub ranges: Vec<(i32, i32)>,
}

/// A topic on the command line: [`Partitions`], or a position as `tail` prints it, `orders:0@3000`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicArgument {
    pub partitions: Partitions,
    /// What follows the `@`.
    pub offset: Option<String>,
}

impl Partitions {
    /// Whether all partitions of the topic are selected.
    pub fn is_whole(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The error if a selected partition is beyond the topic's `existing` ones.
    pub fn missing_among(&self, existing: &[i32]) -> Option<String> {
        let beyond = existing.iter().max().map_or(0, |most| most + 1);
        let (first, _) = self.ranges.iter().find(|(_, last)| *last >= beyond)?;
        Some(format!(
            "topic {} has no partition {}: it has {}",
            self.topic,
            beyond.max(*first),
            existing.len()
        ))
    }

    /// Whether this partition is selected.
    pub fn names(&self, topic: &str, partition: i32) -> bool {
        let in_range = |&(first, last): &(i32, i32)| (first..=last).contains(&partition);
        self.topic.as_str() == topic && (self.ranges.is_empty() || self.ranges.iter().any(in_range))
    }
}

impl FromStr for Partitions {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse()? {
            TopicArgument { partitions, offset: None } => Ok(partitions),
            _ => {
                Err("a list of partitions is expected; 'klamm consume' reads from such an offset".to_owned())
            }
        }
    }
}

impl FromStr for TopicArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if klamm_client::TopicPattern::is_pattern(text) {
            return Err(format!("{text} is a pattern, but the name of a topic is required here"));
        }
        let (name, rest) = text.split_once(':').map_or((text, None), |(name, rest)| (name, Some(rest)));
        let topic = TopicName::new(name).map_err(|error| error.to_string())?;
        let (partition, offset) = rest.and_then(split_position).unzip();
        let ranges = partition.or(rest).map(parse_ranges).transpose()?.unwrap_or_default();
        Ok(Self { partitions: Partitions { topic, ranges }, offset: offset.map(str::to_owned) })
    }
}

/// The error for a topic that the client is not authorized to describe.
pub fn hidden_topic(cluster: &Cluster, name: &str) -> String {
    let denial = not_authorized_message(cluster.options(), "describe", &format!("topic:{name}"));
    format!("cannot access topic {name}, which may or may not exist: {denial}")
}

/// Splits a record's position as `tail` prints it, `0@3000` or `orders:0@3000`, before its offset.
pub fn split_position(text: &str) -> Option<(&str, &str)> {
    let (place, offset) = text.split_once('@')?;
    let partition = place.rsplit(':').next()?;
    let is_number = !partition.is_empty() && partition.bytes().all(|byte| byte.is_ascii_digit());
    let has_topic = place
        .split_once(':')
        .is_none_or(|(topic, _)| topic.parse::<u64>().is_err() && TopicName::new(topic).is_ok());
    (is_number && has_topic && offset.starts_with(|first: char| first.is_ascii_digit()))
        .then_some((place, offset))
}

/// Parses `0,2-4`.
pub fn parse_ranges(text: &str) -> Result<Vec<(i32, i32)>, String> {
    let number = |text: &str| text.parse::<i32>().ok().filter(|&number| number >= 0);
    let range = |part: &str| match part.split_once('-') {
        Some((first, last)) => Some((number(first)?, number(last)?)).filter(|(first, last)| first <= last),
        None => number(part).map(|number| (number, number)),
    };
    let parsed: Option<Vec<_>> = text.split(',').map(|part| range(part.trim())).collect();
    parsed.ok_or_else(|| {
        format!("{text:?} is not a list of partitions: numbers and ranges like 0,2-4 are expected")
    })
}

/// Expands selections into existing partitions, sorted and deduplicated. Reports missing topics and partitions; the
/// flag is false if there were any.
pub fn expand<'a>(
    selection: impl IntoIterator<Item = &'a Partitions>,
    of_topic: impl Fn(&str) -> Option<Vec<i32>>,
    output: &mut Output,
) -> (Vec<TopicPartition>, bool) {
    let mut found = Vec::new();
    let mut complete = true;
    for selection in selection {
        let Some(existing) = of_topic(selection.topic.as_str()) else {
            output.error(no_such_topic(selection.topic.as_str()));
            complete = false;
            continue;
        };
        if let Some(missing) = selection.missing_among(&existing) {
            output.error(missing);
            complete = false;
        }
        let selected =
            existing.into_iter().filter(|partition| selection.names(selection.topic.as_str(), *partition));
        found.extend(selected.map(|partition| TopicPartition::new(selection.topic.clone(), partition)));
    }
    found.order();
    found.dedup();
    (found, complete)
}

/// Like [`expand`], using the cluster's metadata.
pub async fn expand_in_cluster<'a>(
    cluster: &Cluster,
    selection: impl IntoIterator<Item = &'a Partitions> + Clone,
    output: &mut Output,
) -> anyhow::Result<(Vec<TopicPartition>, bool)> {
    let names: Vec<&str> = selection.clone().into_iter().map(|selection| selection.topic.as_str()).collect();
    let metadata = cluster.metadata(Topics::Named { names: &names, create: false }).await?;
    let is_hidden = |selection: &&Partitions| {
        let topic = metadata.topics.get(selection.topic.as_str());
        topic.is_some_and(|topic| topic.error == ErrorCode::TopicAuthorizationFailed)
    };
    let (hidden, selection): (Vec<&Partitions>, Vec<_>) = selection.into_iter().partition(is_hidden);
    for selection in &hidden {
        output.error(hidden_topic(cluster, selection.topic.as_str()));
    }
    let of_topic = |topic: &str| {
        let topic = metadata.topics.get(topic)?;
        let partitions: Vec<i32> = topic.partitions.iter().map(|partition| partition.partition).collect();
        (!partitions.is_empty()).then_some(partitions)
    };
    let (found, complete) = expand(selection, of_topic, output);
    Ok((found, complete && hidden.is_empty()))
}

/// Formats partitions as they are typed: `orders:0,2-4 returns:1`.
pub fn format_partitions(partitions: &BTreeMap<String, Vec<i32>>) -> String {
    let topic = |(topic, partitions): (&String, &Vec<i32>)| {
        let mut sorted = partitions.clone();
        sorted.order();
        let mut ranges: Vec<(i32, i32)> = Vec::new();
        for partition in sorted {
            match ranges.last_mut() {
                Some(last) if last.1 + 1 == partition => last.1 = partition,
                _ => ranges.push((partition, partition)),
            }
        }
        let range = |&(first, last): &(i32, i32)| {
            if first == last { first.to_string() } else { format!("{first}-{last}") }
        };
        format!("{topic}:{}", ranges.iter().map(range).collect::<Vec<_>>().join(","))
    };
    partitions.iter().map(topic).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_ranges_name_partitions() {
        assert_eq!("t".parse::<Partitions>().unwrap().ranges, []);
        assert_eq!("t:0,2-4".parse::<Partitions>().unwrap().ranges, [(0, 0), (2, 4)]);
        for bad in ["", ":0", "t:", "t:x", "t:3-1", "t:-1", "a b:0", "t:1-"] {
            assert!(bad.parse::<Partitions>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn missing_partitions_are_reported_and_the_rest_is_kept() {
        let selection: Vec<Partitions> =
            ["t:1-5", "t:1", "gone"].iter().map(|text| text.parse().unwrap()).collect();
        let existing = |topic: &str| (topic == "t").then(|| vec![0, 1, 2]);
        let (found, complete) = expand(&selection, existing, &mut Output::in_memory());
        assert!(!complete);
        assert_eq!(found.iter().map(ToString::to_string).collect::<Vec<_>>(), ["t-1", "t-2"]);
    }

    #[test]
    fn partitions_are_written_as_they_are_read() {
        let partitions = BTreeMap::from([("t".to_owned(), vec![4, 0, 2, 3]), ("u".to_owned(), vec![1])]);
        assert_eq!(format_partitions(&partitions), "t:0,2-4 u:1");
        assert_eq!(format_partitions(&BTreeMap::new()), "");
    }
}
