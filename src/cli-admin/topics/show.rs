//! `topics list` and `topics describe`.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::topics::{self as view, PartitionView, TopicView};
use klamm_client::Topics;
use klamm_types::{
    BrokerId, ByteSize, Collect as _, TopicName, TopicPartition, duration_of_ms, print_duration,
};

use super::overview::{self, Overview};
use super::{Selected, Selection, keep_matching};
use crate::disks;

const TOPICS_HELP: &str =
    "Topics and partitions: orders, orders:0,2-4, web*, ^regex [default: all except internal topics]";

/// List topics, one per line.
#[derive(Debug, clap::Args)]
#[command(mut_arg("topics", |topics| topics.help(TOPICS_HELP)))]
#[command(after_help = "\
Examples:
  klamm topics list -d data
  klamm topics list -l -d /var/lib/klamm
  klamm topics list 'orders-*' -b kafka1:9092
  klamm topics list -d /var/lib/klamm --json")]
pub struct ListArgs {
    #[command(flatten)]
    selection: Selection,

    /// Also show records, size, oldest record and retention. Topics of up to 16MiB are read to count their records; of
    /// others, ≤ marks the number of offsets, and the oldest record is the oldest first one of a partition. Times are local
    #[arg(short, long)]
    long: bool,

    /// Print one JSON object per line: topic, id, partitions, replication_factor, internal
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Describe topics: leaders, replicas, offsets, sizes, configuration.
#[derive(Debug, clap::Args)]
#[command(mut_arg("topics", |topics| topics.help(TOPICS_HELP)))]
#[command(after_help = "\
Exit code 4: with --fail-if-any, at least one partition is shown.

Examples:
  klamm topics describe orders -d data
  klamm topics describe --under-replicated
  klamm topics describe --under-min-isr --fail-if-any || alert
  klamm topics describe orders -d /var/lib/klamm --json")]
pub struct DescribeArgs {
    #[command(flatten)]
    selection: Selection,

    /// Only under-replicated partitions, which have replicas outside the ISR
    #[arg(long)]
    under_replicated: bool,

    /// Only partitions without a leader
    #[arg(long, visible_alias = "unavailable")]
    offline: bool,

    /// Only partitions whose ISR size is at or below min.insync.replicas
    #[arg(long)]
    at_min_isr: bool,

    /// Only partitions whose ISR size is below min.insync.replicas
    #[arg(long)]
    under_min_isr: bool,

    /// Exit with 4 if any partition is shown; for use in scripts, with the filters above
    #[arg(long)]
    fail_if_any: bool,

    /// Print one JSON object per topic
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub fn list(args: &ListArgs, output: &mut Output) -> anyhow::Result<Exit> {
    match args.connection.target()? {
        Target::Dir(dir) => {
            let directory = Arc::new(open_directory(&dir, output)?);
            directory.keep_looks();
            let (mut topics, selected) = keep_matching(&args.selection, directory.topics()?)?;
            let mut errors = Vec::new();
            let mut overviews = Vec::new();
            if args.long {
                errors = directory.complete(&mut topics);
                let partitions = partitions_of(&topics);
                directory.report_damage(&partitions);
                directory.report_unknown_ends(&partitions);
                overviews = overview::of_directory(&directory, &topics);
            }
            print_list(args, &topics, &overviews, output)?;
            Ok(report(&selected, &errors, output))
        }
        Target::Cluster(_) => block_on(0, async {
            let cluster = args.connection.cluster(output).await?;
            let topics = view::outline(&*cluster.metadata(Topics::All).await?);
            let (mut topics, mut selected) = keep_matching(&args.selection, topics)?;
            selected.find_unauthorized(&cluster).await?;
            let mut errors = Vec::new();
            let mut overviews = Vec::new();
            if args.long {
                errors = view::complete(&cluster, &mut topics).await;
                overviews = overview::of_cluster(&cluster, &topics).await;
            }
            print_list(args, &topics, &overviews, output)?;
            Ok(report(&selected, &errors, output))
        }),
    }
}

/// `overviews` is empty without `-l`.
fn print_list(
    args: &ListArgs,
    topics: &[TopicView],
    overviews: &[Overview],
    output: &mut Output,
) -> anyhow::Result<()> {
    if args.long && !args.json {
        return Ok(overview::print(topics, overviews, output)?);
    }
    for (index, topic) in topics.iter().enumerate() {
        if args.json {
            output.json(&Listed {
                topic: &topic.topic,
                id: topic.id.as_deref(),
                partitions: topic.partitions.len(),
                replication_factor: topic.replication_factor(),
                internal: topic.internal,
                overview: overviews.get(index),
            })?;
        } else {
            output.line(&topic.topic)?;
        }
    }
    Ok(())
}

#[derive(serde::Serialize)]
struct Listed<'a> {
    topic: &'a str,
    id: Option<&'a str>,
    partitions: usize,
    replication_factor: usize,
    internal: bool,
    #[serde(flatten)]
    overview: Option<&'a Overview>,
}

/// Reports what is missing from the result.
fn report<E: std::fmt::Display>(selected: &Selected, errors: &[E], output: &mut Output) -> Exit {
    errors.iter().for_each(|error| output.error(format_args!("{error:#}")));
    let exit = selected.report_missing(output);
    if errors.is_empty() { exit } else { Exit::Failed }
}

pub fn describe(args: &DescribeArgs, output: &mut Output) -> anyhow::Result<Exit> {
    match args.connection.target()? {
        Target::Dir(dir) => {
            let directory = open_directory(&dir, output)?;
            directory.keep_looks();
            let (mut topics, selected) = keep_matching(&args.selection, directory.topics()?)?;
            let errors = directory.complete(&mut topics);
            let partitions = partitions_of(&topics);
            directory.warn_of_remote(&partitions)?;
            directory.report_damage(&partitions);
            directory.report_unknown_ends(&partitions);
            for topic in &topics {
                directory.report_partitions_elsewhere(&topic.topic);
            }
            args.filter(&mut topics);
            print_descriptions(args, &topics, &selected, &errors, output)
        }
        Target::Cluster(_) => block_on(0, async {
            let cluster = args.connection.current_cluster(args.fail_if_any, output).await?;
            let metadata = cluster.metadata(Topics::All).await?;
            let (mut topics, mut selected) = keep_matching(&args.selection, view::outline(&metadata))?;
            selected.find_unauthorized(&cluster).await?;
            let errors = view::complete(&cluster, &mut topics).await;
            args.filter(&mut topics);
            let exit = print_descriptions(args, &topics, &selected, &errors, output)?;
            let replicas = topics.iter().flat_map(|topic| &topic.partitions).flat_map(|one| &one.replicas);
            let brokers: BTreeSet<BrokerId> = replicas.copied().map(BrokerId).collect_set();
            disks::query(&cluster, &metadata, brokers).await.iter().for_each(|trouble| output.warn(trouble));
            Ok(exit)
        }),
    }
}

fn partitions_of(topics: &[TopicView]) -> Vec<TopicPartition> {
    let named =
        topics.iter().filter_map(|topic| Some((TopicName::new(&topic.topic).ok()?, &topic.partitions)));
    let partitions = named.flat_map(|(name, partitions)| {
        partitions.iter().map(move |one| TopicPartition::new(name.clone(), one.partition))
    });
    partitions.collect()
}

impl DescribeArgs {
    /// Whether a partition passes all filters.
    fn shows(&self, topic: &TopicView, partition: &PartitionView) -> bool {
        let at_min_isr = topic.min_insync_replicas.is_some_and(|least| partition.isr.len() <= least);
        let under_min_isr = topic.min_insync_replicas.is_some_and(|least| partition.isr.len() < least);
        (!self.under_replicated || partition.is_under_replicated())
            && (!self.offline || partition.leader.is_none())
            && (!self.at_min_isr || at_min_isr)
            && (!self.under_min_isr || under_min_isr)
    }

    fn filters(&self) -> bool {
        self.under_replicated || self.offline || self.at_min_isr || self.under_min_isr
    }

    fn filter(&self, topics: &mut Vec<TopicView>) {
        for topic in topics.iter_mut() {
            let mut partitions = std::mem::take(&mut topic.partitions);
            partitions.retain(|partition| self.shows(topic, partition));
            topic.partitions = partitions;
        }
        if self.filters() {
            topics.retain(|topic| !topic.partitions.is_empty());
        }
    }
}

fn print_descriptions<E: std::fmt::Display>(
    args: &DescribeArgs,
    topics: &[TopicView],
    selected: &Selected,
    errors: &[E],
    output: &mut Output,
) -> anyhow::Result<Exit> {
    for (index, topic) in topics.iter().enumerate() {
        if args.json {
            output.json(topic)?;
        } else {
            if index > 0 {
                output.line("")?;
            }
            print_description(topic, output)?;
        }
    }
    let exit = report(selected, errors, output);
    let is_any_shown = topics.iter().any(|topic| !topic.partitions.is_empty());
    // An incomplete result takes precedence over --fail-if-any.
    Ok(if exit == Exit::Done && args.fail_if_any && is_any_shown { Exit::Condition } else { exit })
}

fn print_description(topic: &TopicView, output: &mut Output) -> std::io::Result<()> {
    let id = topic.id.as_ref().map(|id| format!("  id {id}")).unwrap_or_default();
    let internal = if topic.internal { "  internal" } else { "" };
    output.line(format_args!("{}{id}{internal}", topic.topic))?;
    for (key, value) in &topic.configs {
        output.line(format_args!("  {key}={}", value.as_deref().unwrap_or_default()))?;
    }
    // ELR and OFFLINE are shown only if they have entries.
    let has_elr = topic.partitions.iter().any(|partition| !partition.elr.is_empty());
    let mut headings = vec![">PARTITION", ">LEADER", ">EPOCH", "REPLICAS", "ISR"];
    headings.extend(has_elr.then_some("ELR"));
    let shows_offline = topic.partitions.iter().any(|partition| !partition.offline.is_empty());
    headings.extend(shows_offline.then_some("OFFLINE"));
    headings.extend([">START", ">END", ">SIZE"]);
    let is_tiered = topic.partitions.iter().any(|partition| partition.tier.is_some());
    headings.extend([">REMOTE", ">TO UPLOAD"].into_iter().filter(|_| is_tiered));
    let mut table = Table::new(headings);
    for partition in &topic.partitions {
        let mut cells = vec![
            partition.partition.to_string(),
            partition.leader.map(|leader| leader.to_string()).unwrap_or_else(|| "none".to_owned()),
            text(partition.leader_epoch),
            ids(&partition.replicas),
            ids(&partition.isr),
        ];
        cells.extend(has_elr.then(|| ids(&partition.elr)));
        cells.extend(shows_offline.then(|| ids(&partition.offline)));
        cells.extend([text(partition.start_offset), text(partition.end_offset), size(partition.size_bytes)]);
        let tier = partition.tier.as_ref();
        let sizes = [tier.and_then(|it| it.remote_bytes), tier.map(|it| it.upload_lag_bytes)];
        cells.extend(sizes.into_iter().filter(|_| is_tiered).map(size));
        table.row(cells);
    }
    output.table(&table)?;
    for (number, error) in
        topic.partitions.iter().filter_map(|it| Some((it.partition, it.tier.as_ref()?.error.as_ref()?)))
    {
        output.warn(format_args!("{}-{number}: tiering has stopped: {error}", topic.topic));
    }
    let lags =
        topic.partitions.iter().filter_map(|it| Some((it.tier.as_ref()?.upload_lag_ms?, it.partition)));
    if let Some((lag_ms, number)) = lags.max().filter(|(lag_ms, _)| *lag_ms > 0) {
        let age = print_duration(duration_of_ms(lag_ms));
        output.info(format_args!(
            "{}-{number}: the oldest record that is not in the tier is {age} old",
            topic.topic
        ));
    }
    Ok(())
}

fn text(number: Option<impl ToString>) -> String {
    number.map(|number| number.to_string()).unwrap_or_default()
}

fn size(bytes: Option<i64>) -> String {
    text(bytes.and_then(|bytes| u64::try_from(bytes).ok()).map(ByteSize))
}

/// `1,2,3`.
fn ids(brokers: &[i32]) -> String {
    brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(partition: i32, leader: Option<i32>, isr: &[i32]) -> PartitionView {
        PartitionView {
            partition,
            leader,
            leader_epoch: Some(3),
            replicas: vec![1, 2],
            isr: isr.to_vec(),
            start_offset: Some(0),
            end_offset: Some(1_000_000),
            size_bytes: Some(1536),
            ..Default::default()
        }
    }

    #[test]
    fn a_description_is_a_head_and_a_table() {
        let mut output = Output::in_memory();
        let topic = TopicView {
            topic: "orders".to_owned(),
            id: Some("AAAAAAAAAAAAAAAAAAAAAQ".to_owned()),
            partitions: vec![partition(0, Some(1), &[1, 2]), partition(10, None, &[])],
            configs: [("retention.ms".to_owned(), Some("1000".to_owned()))].into(),
            ..Default::default()
        };
        print_description(&topic, &mut output).unwrap();
        let expected = "\
orders  id AAAAAAAAAAAAAAAAAAAAAQ
  retention.ms=1000
PARTITION  LEADER  EPOCH  REPLICAS  ISR  START      END    SIZE
        0       1      3  1,2       1,2      0  1000000  1.5KiB
       10    none      3  1,2       -        0  1000000  1.5KiB
";
        assert_eq!(output.text(), expected);
    }

    #[test]
    fn offline_replicas_have_a_column() {
        let partitions = vec![PartitionView { offline: vec![2], ..partition(0, Some(1), &[1]) }];
        let topic = TopicView { partitions, ..Default::default() };
        let mut output = Output::in_memory();
        print_description(&topic, &mut output).unwrap();
        let shown = Vec::from_iter(output.text().split_whitespace()).join(" ");
        assert!(shown.ends_with("ISR OFFLINE START END SIZE 0 1 3 1,2 1 2 0 1000000 1.5KiB"), "{shown}");
    }
}
