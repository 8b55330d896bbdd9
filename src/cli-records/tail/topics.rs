//! The topics, partitions and patterns on `tail`'s command line, and which of them exist at startup.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use klamm_cli_base::exit::usage;
use klamm_cli_base::partitions::{no_such_topic, parse_ranges};
use klamm_client::Topics;
use klamm_protocol::ErrorCode;
use klamm_storage::METADATA_TOPIC;
use klamm_types::{TopicName, TopicPartition};
use regex::Regex;

use crate::member::subscription;
use crate::read::reader::Reader;
use crate::read::source::{Source, is_among};

/// Inclusive ranges of partitions; none means all.
type Ranges = Vec<(i32, i32)>;

pub(super) struct Wanted {
    /// A topic can be named several times.
    named: BTreeMap<TopicName, Vec<Ranges>>,
    pattern: Option<Regex>,
    /// The patterns as they were typed.
    pattern_texts: Vec<String>,
    /// `--partitions`.
    ranges: Ranges,
}

impl Wanted {
    pub(super) fn parse(arguments: &[String], partitions: Option<&str>) -> anyhow::Result<Self> {
        let ranges = partitions.map(parse_ranges).transpose();
        let ranges = ranges.map_err(|error| usage(format!("'--partitions': {error}")))?.unwrap_or_default();
        let (pattern_texts, names): (Vec<String>, Vec<String>) =
            arguments.iter().cloned().partition(|argument| argument.starts_with('^'));
        let mut named = BTreeMap::<TopicName, Vec<Ranges>>::new();
        for argument in &names {
            let (name, own) =
                argument.split_once(':').map_or((&**argument, None), |(name, own)| (name, Some(own)));
            let topic = TopicName::new(name).map_err(|error| {
                let hint = match name {
                    name if name.contains(['$', '*', '+', '?', '|', '(', '[']) => {
                        "; a pattern is a regular expression that begins with ^, such as '^orders-'"
                    }
                    name if name.contains(',') => "; separate topics with a space",
                    _ => "",
                };
                usage(format!("{error}{hint}"))
            })?;
            let own =
                own.map(parse_ranges).transpose().map_err(|error| usage(format!("{argument}: {error}")))?;
            named.entry(topic).or_default().push(own.unwrap_or_else(|| ranges.clone()));
        }
        Ok(Self { named, pattern: subscription(&pattern_texts, true)?.pattern, pattern_texts, ranges })
    }

    pub(super) fn has_several_topics(&self) -> bool {
        self.pattern.is_some() || self.named.len() > 1
    }

    pub(super) fn has_pattern(&self) -> bool {
        self.pattern.is_some()
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.named.keys().map(TopicName::as_str).collect()
    }

    pub(super) fn includes(&self, TopicPartition { topic, partition }: &TopicPartition) -> bool {
        self.named.get(topic).is_some_and(|all| all.iter().any(|ranges| is_among(ranges, *partition)))
            || (self.matches(topic) && is_among(&self.ranges, *partition))
    }

    /// Internal topics must be named.
    fn matches(&self, topic: &TopicName) -> bool {
        let is_internal = topic.is_internal() || topic.as_str() == METADATA_TOPIC;
        !is_internal && self.pattern.as_ref().is_some_and(|pattern| pattern.is_match(topic.as_str()))
    }

    /// The wanted partitions that can be read now. A missing topic is an error if the command `ends` without waiting.
    pub(super) fn existing(
        &self,
        reader: &mut Reader<'_>,
        ends: bool,
    ) -> anyhow::Result<Vec<TopicPartition>> {
        let topics = reader.runtime.block_on(self.existing_topics(&reader.source))?;
        for missing in self.named.keys().filter(|topic| !topics.contains(*topic)) {
            if ends {
                bail!(no_such_topic(missing.as_str()));
            }
            reader.output.warn(format_args!("topic {missing} does not exist; waiting for it"));
        }
        if self.has_pattern() && !topics.iter().any(|topic| self.matches(topic)) {
            let waiting = if ends { "" } else { "; waiting for one" };
            reader.output.warn(format_args!("no topic matches {}{waiting}", self.pattern_texts.join(" or ")));
        }
        let mut found = BTreeSet::new();
        for topic in &topics {
            // A partition that is named must exist.
            for ranges in
                self.named.get(topic).into_iter().flatten().chain(self.matches(topic).then_some(&Vec::new()))
            {
                found.extend(
                    reader.runtime.block_on(reader.source.partitions(std::slice::from_ref(topic), ranges))?,
                );
            }
        }
        readable(found.into_iter().filter(|partition| self.includes(partition)).collect(), ends, reader)
    }

    async fn existing_topics(&self, source: &Source) -> anyhow::Result<BTreeSet<TopicName>> {
        let mut topics = BTreeSet::new();
        match source {
            Source::Cluster { cluster, .. } => {
                let names = self.names();
                let named = (!names.is_empty()).then_some(Topics::Named { names: &names, create: false });
                for which in named.into_iter().chain(self.has_pattern().then_some(Topics::All)) {
                    let metadata = cluster.metadata(which).await?;
                    // Other errors are explained when the partitions are looked up.
                    let known =
                        metadata.topics.values().filter(|it| it.error != ErrorCode::UnknownTopicOrPartition);
                    topics.extend(known.filter_map(|topic| TopicName::new(&topic.name).ok()));
                }
            }
            Source::Directory { directory, .. } => {
                let exists = |topic: &&TopicName| directory.partitions_of(topic.as_str()).is_some();
                topics.extend(self.named.keys().filter(exists).cloned());
                if self.has_pattern() {
                    topics.extend(
                        directory.topics()?.iter().filter_map(|view| TopicName::new(&view.topic).ok()),
                    );
                }
            }
        }
        topics.retain(|topic| self.named.contains_key(topic) || self.matches(topic));
        Ok(topics)
    }
}

/// Reports and removes the partitions that are offline, or not in the directory.
fn readable(
    mut found: Vec<TopicPartition>,
    ends: bool,
    reader: &mut Reader<'_>,
) -> anyhow::Result<Vec<TopicPartition>> {
    let offline = reader.runtime.block_on(reader.source.offline(&found));
    found.retain(|partition| !offline.contains_key(partition));
    reader.skip(offline);
    let Source::Directory { directory, .. } = &reader.source else { return Ok(found) };
    let mut here = Vec::with_capacity(found.len());
    for partition in found {
        if directory.log(&partition)?.is_some() {
            here.push(partition);
        } else if ends {
            reader.output.error(directory.absence(&partition).text);
            reader.notices.fail();
        } else {
            directory.absence(&partition).report();
        }
    }
    Ok(here)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str, partitions: Option<&str>) -> anyhow::Result<Wanted> {
        Wanted::parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>(), partitions)
    }

    #[test]
    fn names_partitions_and_patterns_add_up() {
        let wanted = parse("a:0 a:2-3 b ^c- ^_", Some("1")).unwrap();
        let included =
            |topic, number| wanted.includes(&TopicPartition::new(TopicName::new(topic).unwrap(), number));
        for (topic, expected) in [
            ("a", &[0, 2, 3][..]),
            ("b", &[1]),
            ("c-x", &[1]),
            ("xc-", &[]),
            ("__consumer_offsets", &[]),
            (METADATA_TOPIC, &[]),
        ] {
            assert_eq!(
                (0..5).filter(|number| included(topic, *number)).collect::<Vec<_>>(),
                expected,
                "{topic}"
            );
        }
    }

    #[test]
    fn wrong_arguments_get_a_hint() {
        for (line, hint) in
            [("orders-*", "begins with ^"), ("a,b", "with a space"), ("a:x", "0,2-4"), ("^(", "^(")]
        {
            assert!(parse(line, None).err().unwrap().to_string().contains(hint), "{line}");
        }
    }
}
