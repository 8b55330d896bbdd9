//! The topics, partitions and patterns on the command line of `consume`, `tail` and `count`, and which of them exist at startup.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::bail;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Severity;
use klamm_cli_base::partitions::{Partitions, TopicArgument, parse_ranges, partition_hint, split_position};
use klamm_cli_base::selector::{TopicSelector, is_like_a_pattern};
use klamm_client::Topics;
use klamm_protocol::ErrorCode;
use klamm_storage::log_files::parse_file_name;
use klamm_types::{Collect as _, TopicName, TopicPartition};

use super::discovery::{Ranges, Requested};
use super::reader::Reader;
use super::source::Source;

/// For a command that takes no position.
pub(crate) fn parse(arguments: &[String], partitions: Option<&str>) -> anyhow::Result<Requested> {
    let ranges = partitions.map(parse_ranges).transpose();
    let ranges = ranges.map_err(|error| usage(format!("'--partitions': {error}")))?.unwrap_or_default();
    let mut named = BTreeMap::<TopicName, Vec<Ranges>>::new();
    let mut patterns = Vec::new();
    for argument in arguments {
        match argument.parse().map_err(|error: String| invalid(argument, &error))? {
            TopicSelector::Named(Partitions { topic, ranges: own }) => {
                named.entry(topic).or_default().push(if own.is_empty() { ranges.clone() } else { own });
            }
            pattern @ TopicSelector::Pattern(_) => patterns.push(pattern),
        }
    }
    Ok(Requested { named, patterns, pattern_ranges: ranges })
}

/// Also takes a position, as `orders:0@3000` or `orders 0@3000`, and returns its offset.
pub(crate) fn parse_with_position(
    arguments: &[String],
    partitions: Option<&str>,
) -> anyhow::Result<(Requested, Option<String>)> {
    let Some(position) = position_in(arguments) else { return Ok((parse(arguments, partitions)?, None)) };
    let argument = match arguments {
        [only] => only.clone(),
        [first, _] if first != position && position.parse::<TopicArgument>().is_err() => {
            format!(
                "{}:{position}",
                first.parse::<Partitions>().map_err(|error| invalid(first, &error))?.topic
            )
        }
        _ => return Err(other_start(position)),
    };
    let TopicArgument { partitions: own, offset } =
        argument.parse().map_err(|error: String| invalid(&argument, &error))?;
    Ok((
        Requested { named: BTreeMap::from([(own.topic, vec![own.ranges])]), ..parse(&[], partitions)? },
        offset,
    ))
}

/// The first argument that is a position, with or without its topic.
pub(crate) fn position_in(arguments: &[String]) -> Option<&String> {
    let has_offset = |text: &str| text.parse::<TopicArgument>().is_ok_and(|it| it.offset.is_some());
    arguments
        .iter()
        .find(|text| (split_position(text).is_some() || has_offset(text)) && !Path::new(text).exists())
}

pub(crate) fn other_start(position: &str) -> anyhow::Error {
    usage(format!("{position} is an offset in one partition, so it takes no other topic or start"))
}

fn invalid(argument: &str, error: &str) -> anyhow::Error {
    let name = argument.split(':').next().unwrap_or_default();
    let path = Path::new(name);
    let is_segment = path.file_name().is_some_and(|name| parse_file_name(&name.to_string_lossy()).is_some());
    let hint = match name {
        name if is_like_a_pattern(name) => "",
        name if TopicName::new(name).is_ok() => return usage(format!("{argument}: {error}")),
        name if split_position(name).is_some() => "; an offset follows its topic, as in orders:0@3000",
        name if name.contains(',') => "; separate topics with a space",
        _ if path.is_dir() || (is_segment && path.exists()) => {
            "; name a topic and '-d DIR', or read that path with 'klamm consume'"
        }
        _ if path.exists() => "; that file is not a segment: 'klamm produce' sends it to a topic",
        name if name.contains('/') => "; there is no such file either",
        _ => "",
    };
    usage(format!("{error}{hint}"))
}

/// The requested partitions that can be read now. A missing topic is an error if the command `ends` without waiting.
pub(crate) fn existing(
    requested: &Requested,
    ends: bool,
    reader: &mut Reader<'_>,
) -> anyhow::Result<Vec<TopicPartition>> {
    let topics = reader.runtime.block_on(existing_topics(requested, &reader.source))?;
    for missing in requested.named.keys().filter(|topic| !topics.contains(*topic)) {
        if ends {
            bail!(reader.runtime.block_on(reader.source.no_such_topic(missing)));
        }
        let near =
            partition_hint(missing.as_str()) + &reader.runtime.block_on(reader.source.did_you_mean(missing));
        reader.output.warn(format_args!("topic {missing} does not exist; waiting for it{near}"));
    }
    let found = partitions_of(&topics, requested, ends, reader)?;
    readable(found, ends, reader)
}

/// The requested partitions, for a command that fails if a topic that it names does not exist.
pub(crate) fn required(
    requested: &Requested,
    ends: bool,
    reader: &mut Reader<'_>,
) -> anyhow::Result<Vec<TopicPartition>> {
    let mut topics: BTreeSet<TopicName> = requested.named.keys().cloned().collect_set();
    if requested.has_pattern() {
        topics.extend(reader.runtime.block_on(existing_topics(requested, &reader.source))?);
    }
    let mut found = partitions_of(&topics, requested, ends, reader)?;
    if let Source::Directory { directory, .. } = &reader.source
        && ends
    {
        for empty in found.extract_if(.., |partition| directory.is_not_created_yet(partition)) {
            directory.report(directory.absence(&empty));
        }
    }
    Ok(found)
}

fn partitions_of(
    topics: &BTreeSet<TopicName>,
    requested: &Requested,
    ends: bool,
    reader: &mut Reader<'_>,
) -> anyhow::Result<Vec<TopicPartition>> {
    for pattern in &requested.patterns {
        if !topics.iter().any(|topic| pattern.has_topic(topic.as_str())) {
            reader.output.warn(pattern.no_match() + if ends { "" } else { "; waiting for one" });
        }
    }
    reader.sink.load_formats(topics.iter().map(TopicName::as_str))?;
    let mut found = BTreeSet::new();
    for topic in topics {
        // A partition that is named must exist.
        let named = requested.named.get(topic).into_iter().flatten();
        for ranges in named.chain(requested.matches(topic).then_some(&Vec::new())) {
            found.extend(reader.partitions(std::slice::from_ref(topic), ranges)?);
        }
    }
    let has_partitions = !found.is_empty();
    found.retain(|partition| requested.includes(partition));
    if has_partitions && found.is_empty() {
        let patterns = Vec::from_iter(requested.patterns.iter().map(ToString::to_string)).join(" or ");
        reader
            .output
            .warn(format_args!("no topic that matches {patterns} has a partition of '--partitions'"));
    }
    Ok(found.into_iter().collect())
}

async fn existing_topics(requested: &Requested, source: &Source) -> anyhow::Result<BTreeSet<TopicName>> {
    let mut topics = BTreeSet::new();
    match source {
        Source::Cluster { cluster, .. } => {
            let names = requested.names();
            let named = (!names.is_empty()).then_some(Topics::Named { names: &names, create: false });
            for which in named.into_iter().chain(requested.has_pattern().then_some(Topics::All)) {
                let metadata = cluster.metadata(which).await?;
                // Other errors are explained when the partitions are looked up.
                let known =
                    metadata.topics.values().filter(|it| it.error != ErrorCode::UnknownTopicOrPartition);
                topics.extend(known.filter_map(|topic| TopicName::new(&topic.name).ok()));
            }
        }
        Source::Directory { directory, .. } => {
            let exists = |topic: &&TopicName| directory.partitions_of(topic.as_str()).is_some();
            topics.extend(requested.named.keys().filter(exists).cloned());
            if requested.has_pattern() {
                topics.extend(directory.topics()?.iter().filter_map(|view| TopicName::new(&view.topic).ok()));
            }
        }
    }
    topics.retain(|topic| requested.named.contains_key(topic) || requested.matches(topic));
    Ok(topics)
}

/// Reports and removes the partitions that are offline, or not in the directory.
fn readable(
    mut found: Vec<TopicPartition>,
    ends: bool,
    reader: &mut Reader<'_>,
) -> anyhow::Result<Vec<TopicPartition>> {
    let offline = reader.take_offline(&mut found);
    reader.skip(offline);
    let Source::Directory { directory, .. } = &reader.source else { return Ok(found) };
    let mut here = Vec::with_capacity(found.len());
    for partition in found {
        if directory.log(&partition)?.is_some() {
            here.push(partition);
        } else if ends && !directory.is_not_created_yet(&partition) {
            let absence = directory.absence(&partition);
            let is_lost = absence.severity == Severity::Damage;
            reader.output.report(if is_lost { Severity::Damage } else { Severity::Failure }, absence);
        } else {
            directory.report(directory.absence(&partition));
        }
    }
    Ok(here)
}

#[cfg(test)]
mod tests {
    use klamm_types::METADATA_TOPIC;

    use super::*;

    fn parse(line: &str, partitions: Option<&str>) -> anyhow::Result<Requested> {
        super::parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>(), partitions)
    }

    #[test]
    fn names_partitions_and_patterns_add_up() {
        let requested = parse("a:0 a:2-3 b ^c- ^_", Some("1")).unwrap();
        let included =
            |topic, number| requested.includes(&TopicPartition::new(TopicName::new(topic).unwrap(), number));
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
            [("orders-(a|b)", "begins with ^"), ("a,b", "with a space"), ("a:x", "0,2-4"), ("^(", "^(")]
        {
            assert!(parse(line, None).err().unwrap().to_string().contains(hint), "{line}");
        }
    }
}
