//! `klamm metrics`: a cluster's topics and groups in Prometheus' text format, printed once or served over HTTP.

mod page;
mod scrapes;
mod snapshot;

use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::format::terminal::escape_text;
use klamm_cli_base::listen::parse_listen;
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::{Partitions, partition_hint};
use klamm_cli_base::selector::no_match;
use klamm_client::{Bootstrap, ClientOptions, Cluster, ClusterMetadata, TopicPattern};
use regex::Regex;
use scrapes::Scrapes;
use snapshot::Snapshot;

/// Print or serve Prometheus metrics for any Kafka cluster, compatible with kafka_exporter.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Metrics of brokers, topics, partitions and consumer groups use the names and labels of kafka_exporter, so its dashboards \
and alerts keep working. In addition, klamm_consumergroup_lag_seconds is the age of the oldest record that a group has \
not yet read; klamm fetches that record, which requires permission to read the topic.

With --listen, each request for /metrics queries the cluster, and concurrent requests share one result. While no broker \
is reachable the response is 503, so Prometheus sets its up metric to 0. /health reports that klamm is running.

Examples:
  klamm metrics -b kafka1:9092
  klamm metrics -b kafka1:9092 --listen :9308
  klamm metrics --groups '^billing' --exclude-topics '^__' --topic-config retention.ms
  klamm metrics > kafka.prom.new && mv kafka.prom.new /var/lib/node_exporter/kafka.prom")]
pub struct Args {
    /// Serve the metrics over HTTP until stopped, instead of printing them; without a host, listen on all addresses
    #[arg(long, value_name = "[HOST]:PORT", value_parser = parse_listen)]
    listen: Option<String>,

    #[command(flatten)]
    chosen: Chosen,

    #[command(flatten)]
    connection: Connection,
}

/// The topics and groups to export.
#[derive(Debug, Clone, Default, clap::Args)]
struct Chosen {
    /// Only these topics or partitions: web*, orders:0,2-4, or a regular expression that matches anywhere in the name
    #[arg(long, value_name = "PATTERN")]
    topics: Option<TopicFilter>,

    /// Exclude these topics or partitions, written as for --topics
    #[arg(long, value_name = "PATTERN")]
    exclude_topics: Option<TopicFilter>,

    /// Only groups whose name matches this pattern
    #[arg(long, value_name = "PATTERN")]
    groups: Option<Regex>,

    /// Exclude groups whose name matches this pattern
    #[arg(long, value_name = "PATTERN")]
    exclude_groups: Option<Regex>,

    /// Also export this configuration key for each topic; may be repeated
    #[arg(long, value_name = "KEY,…", value_delimiter = ',')]
    topic_config: Vec<String>,
}

#[derive(Debug, Clone)]
enum TopicFilter {
    /// As in kafka_exporter, it needs no `^`, and matches internal topics too.
    Regex(Regex),
    Wildcard(TopicPattern),
    Partitions(Partitions),
}

impl std::str::FromStr for TopicFilter {
    type Err = regex::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // The filters of kafka_exporter are full of `.*`.
        if text.contains('*')
            && !text.contains(".*")
            && let Ok(pattern) = text.parse()
        {
            return Ok(Self::Wildcard(pattern));
        }
        match text.parse::<Partitions>() {
            Ok(named) if !named.is_whole() => Ok(Self::Partitions(named)),
            _ => Regex::new(text).map(Self::Regex),
        }
    }
}

impl TopicFilter {
    fn matches(&self, topic: &str, partition: i32) -> bool {
        match self {
            Self::Regex(regex) => regex.is_match(topic),
            Self::Wildcard(pattern) => pattern.is_match(topic),
            Self::Partitions(named) => named.names(topic, partition),
        }
    }
}

impl Chosen {
    fn has_partition(&self, topic: &str, partition: i32) -> bool {
        let matches = |filter: &TopicFilter| filter.matches(topic, partition);
        self.topics.as_ref().is_none_or(matches) && !self.exclude_topics.as_ref().is_some_and(matches)
    }

    /// The warning if `--topics` asks for something that the cluster does not have.
    fn missing_in(&self, metadata: &ClusterMetadata) -> Option<String> {
        match self.topics.as_ref()? {
            TopicFilter::Regex(regex) if metadata.topics.keys().any(|name| regex.is_match(name)) => None,
            TopicFilter::Regex(regex) => Some(no_match(regex) + &partition_hint(regex.as_str())),
            TopicFilter::Wildcard(pattern) if metadata.topics.keys().any(|name| pattern.is_match(name)) => {
                None
            }
            TopicFilter::Wildcard(pattern) => Some(no_match(pattern)),
            TopicFilter::Partitions(named) => match metadata.topics.get(named.topic.as_str()) {
                Some(topic) => {
                    named.missing_among(&Vec::from_iter(topic.partitions.iter().map(|it| it.partition)))
                }
                None => Some(no_match(&named.topic)),
            },
        }
    }

    fn has_group(&self, name: &str) -> bool {
        let matches = |pattern: &Regex| pattern.is_match(name);
        self.groups.as_ref().is_none_or(matches) && !self.exclude_groups.as_ref().is_some_and(matches)
    }
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let (bootstrap, mut options) = client_settings(&args.connection, output)?;
    options.follows_replacement = true;
    match &args.listen {
        Some(address) => {
            scrapes::serve(address, Scrapes::new(bootstrap, options, args.chosen.clone()), output)
        }
        None => block_on(0, async {
            let cluster = Cluster::connect(bootstrap, options).await?;
            let snapshot = Snapshot::of(&cluster.briefly(), &args.chosen).await?;
            if let Some(warning) = args.chosen.missing_in(&snapshot.cluster) {
                output.warn(warning);
            }
            snapshot.troubles.iter().for_each(|trouble| output.error(trouble));
            let page = page::text(&snapshot).into_bytes();
            // The exposition format has no escapes for control characters, so a parser needs them unchanged.
            let page = if output.is_terminal() { escape_text(&page) } else { page.as_slice().into() };
            std::io::Write::write_all(output, &page)?;
            Ok(Exit::failed_if(!snapshot.troubles.is_empty()))
        }),
    }
}

/// The bootstrap servers and client options. Each request is limited to `--timeout`, because scrapes time out within
/// seconds.
fn client_settings(
    connection: &Connection,
    output: &mut Output,
) -> anyhow::Result<(Bootstrap, ClientOptions)> {
    let bootstrap = connection.servers()?;
    let mut options = connection.client_config(output)?.client;
    let limit = connection.timeout.time.max(Duration::from_millis(1));
    for timeout in [
        &mut options.connect_timeout,
        &mut options.request_timeout,
        &mut options.transfer_timeout,
        &mut options.api_timeout,
    ] {
        *timeout = limit.min(*timeout);
    }
    Ok((bootstrap, options))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_passes_if_it_is_included_and_not_excluded() {
        let pattern = |text: &str| text.parse().ok();
        let chosen = Chosen { topics: pattern("^or"), exclude_topics: pattern("s$"), ..Default::default() };
        let names = ["order", "orders", "for", "x"];
        assert_eq!(names.map(|name| chosen.has_partition(name, 0)), [true, false, false, false]);
        assert_eq!(names.map(|name| chosen.has_group(name)), [true; 4]);
        for (text, expected) in [("or*", [true, true, false, false]), ("or.*", [true, true, true, false])] {
            let chosen = Chosen { topics: pattern(text), ..Default::default() };
            assert_eq!(names.map(|name| chosen.has_partition(name, 0)), expected, "{text}");
        }
    }
}
