//! `--topic`, `--no-sync` and `--durable`: bootstrap topics, and whether acknowledgements wait for the disk.

use std::collections::BTreeMap;

use klamm_cli_base::exit::usage;
use klamm_config::{BrokerConfig, CLEANUP_POLICY, FLUSH_MESSAGES, TopicConfig};
use klamm_types::TopicName;

use super::BootstrapTopic;

/// The fourth part of a topic in `KAFKA_CREATE_TOPICS`.
const POLICIES: [&str; 2] = ["compact", "delete"];

#[derive(Debug, Default, clap::Args)]
pub(super) struct TopicArgs {
    /// Create this topic if it is missing; repeat for several. An existing topic is not changed
    ///
    /// The topic exists before the 'ready' line. In a cluster, every node may have the same flag: a topic with more
    /// replicas than there are brokers is created when enough have joined.
    #[arg(long = "topic", value_name = "NAME[:PARTITIONS[:REPLICAS]][,KEY=VALUE…]", value_parser = parse)]
    pub topics: Vec<BootstrapTopic>,

    /// Acknowledge records before they are on the disk, as Apache Kafka does; a power failure can then take them
    ///
    /// Equivalent to --set log.flush.interval.messages=9223372036854775807, and applies to internal topics too. A topic's
    /// own flush.messages overrides it.
    #[arg(long, conflicts_with = "durable")]
    pub no_sync: bool,

    /// Acknowledge records only when they are on the disk, as by default, even if --config says otherwise
    ///
    /// Equivalent to --set log.flush.interval.messages=1. A value stored by 'klamm configs set', for brokers or as a topic's
    /// flush.messages, overrides it.
    #[arg(long, hide_short_help = true)]
    pub durable: bool,
}

impl TopicArgs {
    pub(super) fn add_to(&self, settings: &mut Vec<(String, String)>) -> anyhow::Result<()> {
        let (flag, wanted) = if self.durable {
            ("--durable", 1.to_string())
        } else if self.no_sync {
            ("--no-sync", i64::MAX.to_string())
        } else {
            return Ok(());
        };
        if let Some((_, value)) =
            settings.iter().find(|(name, value)| name == FLUSH_MESSAGES && value.trim() != wanted)
        {
            return Err(usage(format!(
                "'{flag}' and '--set {FLUSH_MESSAGES}={value}' contradict each other"
            )));
        }
        settings.push((FLUSH_MESSAGES.to_owned(), wanted));
        Ok(())
    }
}

/// Checks what can be known before the broker starts.
pub(super) fn check(topics: &[BootstrapTopic], config: &BrokerConfig) -> anyhow::Result<()> {
    if !topics.is_empty() && config.client_listeners().next().is_none() {
        return Err(usage("a controller-only node has no topics: give '--topic' to a broker"));
    }
    for (index, BootstrapTopic { name, settings, .. }) in topics.iter().enumerate() {
        if topics[..index].iter().any(|other| other.name == *name) {
            return Err(usage(format!("topic {name} is given twice")));
        }
        TopicConfig::check(config, settings).map_err(|error| usage(format!("topic {name}: {error}")))?;
    }
    Ok(())
}

/// Reads `orders:3:2,retention.ms=60000,cleanup.policy=compact,delete`.
fn parse(text: &str) -> Result<BootstrapTopic, String> {
    let mut parts = text.split(',');
    let mut topic = parse_counts(parts.next().unwrap_or_default())?;
    let mut settings: Vec<(&str, String)> = Vec::new();
    for part in parts {
        match (part.split_once('='), settings.last_mut()) {
            (Some((key, value)), _) if !key.trim().is_empty() => {
                settings.push((key.trim(), value.to_owned()));
            }
            // A list as a value.
            (None, Some((_, value))) => *value = format!("{value},{part}"),
            _ => {
                return Err(format!(
                    "KEY=VALUE is expected after a comma, not {part:?}; repeat --topic for several topics"
                ));
            }
        }
    }
    for (key, value) in settings {
        add_setting(&mut topic, key, &value)?;
    }
    Ok(topic)
}

/// Parses `KAFKA_CREATE_TOPICS`: `orders:3:1,events:6:1:compact --config=retention.ms=1000`. White space and
/// `separator` also separate topics.
///
/// A comma separates both topics and policies. Directly after a policy, `compact` or `delete` is read as a second
/// policy; a topic of that name needs a partition count (`delete:1`) or another separator.
pub(super) fn parse_list(text: &str, separator: &str) -> Result<Vec<BootstrapTopic>, String> {
    let is_gap = |c: char| c != ',' && (c.is_whitespace() || c == ';' || separator.contains(c));
    let mut topics: Vec<BootstrapTopic> = Vec::new();
    for joined in text.split(is_gap) {
        let mut follows_policy = false;
        for word in joined.split(',').filter(|word| !word.is_empty() && *word != "--config") {
            let is_policy = follows_policy && topics.last_mut().is_some_and(|topic| add_policy(topic, word));
            follows_policy = is_policy || add_word(&mut topics, word)?;
        }
    }
    Ok(topics)
}

/// Adds a topic, or a setting to the last topic. Returns whether the word ends with a policy.
fn add_word(topics: &mut Vec<BootstrapTopic>, word: &str) -> Result<bool, String> {
    let setting = word.strip_prefix("--config=").unwrap_or(word).split_once('=');
    if let (Some((key, value)), Some(topic)) = (setting, topics.last_mut()) {
        add_setting(topic, key, value)?;
        return Ok(key == CLEANUP_POLICY);
    }
    let counts = word.splitn(4, ':').collect::<Vec<_>>();
    let mut topic = parse_counts(&counts[..counts.len().min(3)].join(":"))?;
    let policy = counts.get(3);
    if let Some(policy) = policy {
        add_setting(&mut topic, CLEANUP_POLICY, policy)?;
    }
    topics.push(topic);
    Ok(policy.is_some())
}

/// Adds a second policy. Returns `false` if the word is not a policy, or the topic already has it.
fn add_policy(topic: &mut BootstrapTopic, word: &str) -> bool {
    let Some(policies) = topic.settings.get_mut(CLEANUP_POLICY) else { return false };
    let is_another = POLICIES.contains(&word) && policies.split(',').all(|known| known != word);
    if is_another {
        *policies = format!("{policies},{word}");
    }
    is_another
}

fn add_setting(topic: &mut BootstrapTopic, key: &str, value: &str) -> Result<(), String> {
    match topic.settings.insert(key.to_owned(), klamm_config::without_unit(key, value)) {
        Some(_) => Err(format!("topic {} has {key} twice", topic.name)),
        None => Ok(()),
    }
}

/// Reads `NAME[:PARTITIONS[:REPLICAS]]`.
fn parse_counts(text: &str) -> Result<BootstrapTopic, String> {
    let mut parts = text.split(':');
    let name = TopicName::new(parts.next().unwrap_or_default().trim()).map_err(|error| error.to_string())?;
    let partitions = count(parts.next(), "partitions")?;
    let replicas = count(parts.next(), "replicas")?;
    if let Some(more) = parts.next() {
        return Err(format!(
            "NAME:PARTITIONS:REPLICAS is expected, and {more:?} comes after it; settings follow a comma: \
            {name}:3:1,cleanup.policy=compact"
        ));
    }
    Ok(BootstrapTopic { name, partitions, replicas, settings: BTreeMap::new() })
}

/// A positive number; an empty part means the broker's default.
fn count<N: std::str::FromStr + PartialOrd + From<u8>>(
    text: Option<&str>,
    what: &str,
) -> Result<Option<N>, String> {
    let Some(text) = text.map(str::trim).filter(|text| !text.is_empty()) else { return Ok(None) };
    let number = text.parse::<N>().ok().filter(|number| *number >= N::from(1));
    number.map(Some).ok_or_else(|| {
        format!("{text:?} is not a valid number of {what}: NAME:PARTITIONS:REPLICAS is expected")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, partitions: i32, replicas: i16, settings: &[(&str, &str)]) -> BootstrapTopic {
        BootstrapTopic {
            name: TopicName::new(name).unwrap(),
            partitions: (partitions > 0).then_some(partitions),
            replicas: (replicas > 0).then_some(replicas),
            settings: settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        }
    }

    #[test]
    fn a_topic_argument_has_a_name_and_settings() {
        assert_eq!(parse("orders"), Ok(topic("orders", 0, 0, &[])));
        assert_eq!(parse("orders:3"), Ok(topic("orders", 3, 0, &[])));
        assert_eq!(parse("orders::2"), Ok(topic("orders", 0, 2, &[])));
        let settings = [("cleanup.policy", "compact,delete"), ("retention.ms", "60000")];
        assert_eq!(
            parse("orders:3:2,cleanup.policy=compact,delete,retention.ms=60000"),
            Ok(topic("orders", 3, 2, &settings))
        );
    }

    #[test]
    fn a_mistake_is_named() {
        for (text, message) in [
            ("", "empty"),
            ("or ders", "illegal"),
            ("orders:0", "\"0\" is not a valid number of partitions"),
            ("orders:3:many", "\"many\" is not a valid number of replicas"),
            ("orders:3:1:compact", "orders:3:1,cleanup.policy=compact"),
            ("orders:3,returns:6", "repeat --topic"),
            ("orders,a=1,a=2", "a twice"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(message), "{text:?}: {error}");
        }
    }

    #[test]
    fn a_list_of_topics_may_be_written_in_many_ways() {
        let policy = [("cleanup.policy", "compact")];
        let expected = Ok(vec![topic("a", 1, 1, &[]), topic("b", 2, 1, &policy)]);
        assert_eq!(parse_list("a:1:1,b:2:1:compact", ","), expected);
        assert_eq!(parse_list("\n  a:1:1\n  b:2:1:compact\n", "\n"), expected);
        assert_eq!(parse_list("a:1:1|b:2:1:compact", "|"), expected);
        assert_eq!(parse_list(" , ", ""), Ok(vec![]));
        let settings = [("cleanup.policy", "compact"), ("compression.type", "snappy")];
        let with_setting = Ok(vec![topic("b", 2, 1, &settings)]);
        assert_eq!(parse_list("b:2:1:compact --config=compression.type=snappy", ""), with_setting);
        assert!(parse_list("a:x:1", "").unwrap_err().contains("partitions"));
    }

    #[test]
    fn a_comma_behind_a_policy_leads_to_the_other_one_or_to_a_topic() {
        let both = [("cleanup.policy", "compact,delete")];
        let compact = [("cleanup.policy", "compact")];
        let delete = |partitions| topic("delete", partitions, 0, &[]);
        for (text, expected) in [
            ("a:2:1:compact,delete", vec![topic("a", 2, 1, &both)]),
            ("a:2:1:compact,delete,b", vec![topic("a", 2, 1, &both), topic("b", 0, 0, &[])]),
            ("a:2:1 --config=cleanup.policy=compact,delete", vec![topic("a", 2, 1, &both)]),
            ("a:2:1:compact,delete:1", vec![topic("a", 2, 1, &compact), delete(1)]),
            ("a:2:1:compact, delete", vec![topic("a", 2, 1, &compact), delete(0)]),
            ("a:2:1:compact,delete,delete", vec![topic("a", 2, 1, &both), delete(0)]),
            ("a:2:1,delete", vec![topic("a", 2, 1, &[]), delete(0)]),
        ] {
            assert_eq!(parse_list(text, ",").as_ref(), Ok(&expected), "{text}");
        }
    }

    #[test]
    fn durable_is_a_setting_and_contradicts_another() {
        let durable = TopicArgs { durable: true, ..TopicArgs::default() };
        let mut settings = vec![("num.partitions".to_owned(), "2".to_owned())];
        durable.add_to(&mut settings).unwrap();
        assert_eq!(settings[1], (FLUSH_MESSAGES.to_owned(), "1".to_owned()));
        assert!(durable.add_to(&mut vec![(FLUSH_MESSAGES.to_owned(), "5".to_owned())]).is_err());
    }
}
