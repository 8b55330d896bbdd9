//! `topics create`, `topics alter` and `topics delete`. Topics are handled independently: a rejected one fails the
//! command but does not stop the others.

use anyhow::bail;
use klamm_cli_base::args::{Connection, DryRun, Target, parse_property};
use klamm_cli_base::denial::explain;
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::selector::{TopicSelector, is_like_a_pattern};
use klamm_cli_base::topics::single_replica_warning;
use klamm_cli_base::topics::{self as view, TopicView};
use klamm_client::admin::{ConfigResource, CreatedTopic, EARLIEST, LATEST, NewTopic};
use klamm_client::{BrokerError, Cluster, IsolationLevel, Topics, optional};
use klamm_config::{CLEANUP_POLICY, InternalTopic, without_unit};
use klamm_protocol::ErrorCode;
use klamm_types::{ByteSize, TopicName, TopicPartition, plural};
use regex::Regex;
use serde_json::json;

use super::{Selected, Selection, keep, keep_matching, whole_name};
use crate::due_records::PATIENCE;

const DELETE_TOPIC_ENABLE: &str = "delete.topic.enable";
const HARM_TO_INTERNAL: &str =
    "is internal: with more partitions, what it stores is sought in the wrong ones";
const HARM_TO_COMPACTED: &str = "is compacted: with more partitions, keys leave their old values behind for good, and a \
    deleted key gets its old value back. Copy the records to a new topic instead";

/// Create topics.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm topics create returns -d data
  klamm topics create orders returns -p 6 -r 3 --config retention.ms=7d --if-not-exists
  klamm topics create orders --replica-assignment 1:2,2:3,3:1")]
pub struct CreateArgs {
    /// Topics to create
    #[arg(required = true, value_name = "TOPIC", value_parser = parse_topic)]
    topics: Vec<TopicName>,

    /// Number of partitions [default: the broker's num.partitions]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,

    /// Number of replicas of each partition [default: the broker's default.replication.factor]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// Brokers of each partition: 1:2,2:3 puts partition 0 on brokers 1 and 2, partition 1 on 2 and 3
    #[arg(long, value_name = "LIST", value_parser = parse_assignment,
          conflicts_with_all = ["partitions", "replication_factor"])]
    replica_assignment: Option<Assignment>,

    /// Set a topic configuration; may be repeated. Durations and sizes accept units: 7d, 1GiB
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_property)]
    config: Vec<(String, String)>,

    /// Do not fail if a topic already exists
    #[arg(long)]
    if_not_exists: bool,

    /// Only validate the request; do not create the topics
    #[arg(long, visible_alias = "dry-run")]
    validate_only: bool,

    /// Print one JSON object per topic
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Add partitions to topics.
///
/// Afterwards a key may map to a different partition than before, so a compacted topic with records needs --execute, and so
/// does an internal one. To change a topic's configuration, use `klamm configs set topic:NAME`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("topics", |topics| topics.required(true).help("Topics: orders, web*, ^regex")))]
#[command(after_help = "\
Examples:
  klamm topics alter orders -p 12 -d data
  klamm topics alter orders -p 8 --replica-assignment 1:2,2:3")]
pub struct AlterArgs {
    #[command(flatten)]
    selection: Selection,

    /// New number of partitions; it can only increase
    #[arg(short, long, required = true, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,

    /// Brokers of each new partition: 1:2,2:3
    #[arg(long, value_name = "LIST", value_parser = parse_assignment)]
    replica_assignment: Option<Assignment>,

    /// Only validate the request; do not add partitions
    #[arg(long, visible_alias = "dry-run", conflicts_with = "execute")]
    validate_only: bool,

    /// Also add partitions to a compacted topic with records, or an internal one; without this, such a topic gives exit code 1
    #[arg(long)]
    execute: bool,

    /// Print one JSON object per topic
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Delete topics and all their records.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm topics delete orders -d data      # shows what it would delete
  klamm topics delete orders --execute
  klamm topics delete --regex 'test-.*' --execute")]
pub struct DeleteArgs {
    #[command(flatten)]
    selection: Selection,

    /// Topics whose whole name matches this regular expression (RE2 syntax)
    #[arg(long, value_name = "REGEX", value_parser = whole_name)]
    regex: Option<Regex>,

    /// Delete the topics; without this, only show what would be deleted
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Do not fail if a topic does not exist
    #[arg(long)]
    if_exists: bool,

    /// Print one JSON object per topic
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// The brokers of each partition, preferred leader first.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Assignment(Vec<Vec<i32>>);

fn parse_topic(text: &str) -> Result<TopicName, klamm_types::InvalidTopicName> {
    TopicName::new(text)
}

fn parse_assignment(text: &str) -> Result<Assignment, String> {
    let expected =
        || "1:2,2:3 is expected: brokers of a partition joined by ':', partitions by ','".to_owned();
    let partitions = text.split(',').map(|partition| {
        let brokers: Result<Vec<i32>, _> = partition.split(':').map(|broker| broker.trim().parse()).collect();
        let brokers = brokers.map_err(|_| expected())?;
        let doubled = brokers.iter().enumerate().any(|(index, broker)| brokers[..index].contains(broker));
        if doubled || brokers.iter().any(|&broker| broker < 0) {
            Err(format!("{partition:?} has a duplicate or negative broker id"))
        } else {
            Ok(brokers)
        }
    });
    partitions.collect::<Result<_, _>>().map(Assignment)
}

pub fn create(args: &CreateArgs, output: &mut Output) -> anyhow::Result<Exit> {
    args.connection.for_writing(output, async |cluster, output| {
        let settings: Vec<_> =
            args.config.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        klamm_cli_base::programs::check_topic_keys(&cluster, &settings).await?;
        let new = |name: &TopicName| NewTopic {
            name: name.to_string(),
            partitions: args.partitions,
            replication_factor: args.replication_factor,
            assignment: args.replica_assignment.clone().map(|assignment| assignment.0).unwrap_or_default(),
            configs: args.config.iter().map(|(key, value)| (key.clone(), without_unit(key, value))).collect(),
        };
        let topics: Vec<NewTopic> = args.topics.iter().map(new).collect();
        let mut failed = false;
        for (name, result) in cluster.create_topics(&topics, args.validate_only).await? {
            failed |= !report_created(args, &cluster, &name, result, output)?;
        }
        Ok(Exit::failed_if(failed))
    })
}

/// Prints one topic's result. Returns whether it succeeded.
fn report_created(
    args: &CreateArgs,
    cluster: &Cluster,
    name: &str,
    result: Result<CreatedTopic, BrokerError>,
    output: &mut Output,
) -> anyhow::Result<bool> {
    let kept = result.is_err();
    let topic = match result {
        Ok(topic) => topic,
        Err(error) if error.code == ErrorCode::TopicAlreadyExists && args.if_not_exists => {
            CreatedTopic::default()
        }
        Err(error) => {
            output.error(explain(error, cluster.options(), "create", &format!("topic:{name}")));
            return Ok(false);
        }
    };
    let is_default = args.replication_factor.is_none() && args.replica_assignment.is_none();
    if is_default
        && !args.validate_only
        && topic.replication_factor == Some(1)
        && let Some(warning) = single_replica_warning(cluster, name)
    {
        output.warn(warning);
    }
    if args.json {
        output.json(&json!({
            "topic": name,
            "id": topic.id.map(|id| id.to_string()),
            "created": !kept && !args.validate_only,
            "partitions": topic.partitions,
            "replication_factor": topic.replication_factor,
        }))?;
        return Ok(true);
    }
    let verb = match (kept, args.validate_only) {
        (true, _) => "already exists:",
        (_, true) => "could be created:",
        (_, false) => "created:",
    };
    match (topic.partitions, topic.replication_factor) {
        (Some(partitions), Some(replicas)) => output.info(format_args!(
            "topic {name} {verb} {}, replication factor {replicas}",
            plural(partitions, "partition")
        )),
        _ => output.info(format_args!("topic {name} {}", verb.trim_end_matches(':'))),
    }
    Ok(true)
}

pub fn alter(args: &AlterArgs, output: &mut Output) -> anyhow::Result<Exit> {
    for text in &args.selection.topics {
        TopicSelector::of_whole_topics(text, "partitions are added to whole topics").map_err(usage)?;
    }
    args.connection.for_changing(output, async |cluster, output| {
        let existing = view::outline(&*cluster.metadata(Topics::All).await?);
        let (topics, mut selected) = keep_matching(&args.selection, existing)?;
        selected.find_unauthorized(&cluster).await?;
        let missing = selected.report_missing(output);
        if topics.is_empty() {
            return Ok(missing);
        }
        let topics = safe_to_alter(args, &cluster, topics, output).await?;
        if topics.is_empty() {
            return Ok(Exit::Failed);
        }
        let assignment = args.replica_assignment.as_ref().map(|assignment| assignment.0.as_slice());
        let results = cluster
            .create_partitions(&names(&topics), args.partitions, assignment, args.validate_only)
            .await?;
        let mut failed = missing != Exit::Done;
        for (name, result) in results {
            let before =
                topics.iter().find(|topic| topic.topic == name).map_or(0, |topic| topic.partitions.len());
            match result {
                Ok(()) => report_altered(args, &name, before, output)?,
                Err(error) => {
                    failed = true;
                    output.error(explain(error, cluster.options(), "alter", &format!("topic:{name}")));
                }
            }
        }
        Ok(Exit::failed_if(failed))
    })
}

/// Reports the topics whose keys must stay in their partitions, and leaves those out unless the user insists.
async fn safe_to_alter(
    args: &AlterArgs,
    cluster: &Cluster,
    mut topics: Vec<TopicView>,
    output: &mut Output,
) -> anyhow::Result<Vec<TopicView>> {
    // A pattern also matches those that Kafka does not list as internal, such as `_schemas`.
    topics
        .retain(|it| InternalTopic::named(&it.topic).is_none() || args.selection.topics.contains(&it.topic));
    anyhow::ensure!(!topics.is_empty(), "only internal topics match, and those must be named");
    let mut chosen = Vec::new();
    for view in topics {
        let name = &view.topic;
        let grows = usize::try_from(args.partitions).is_ok_and(|count| count > view.partitions.len());
        if grows && let Some(harm) = harm_of_moved_keys(cluster, &view).await? {
            if !args.execute && !args.validate_only {
                output.error(format_args!(
                    "topic {name} {harm}. It was not changed; --execute adds the partitions anyway"
                ));
                continue;
            }
            output.warn(format_args!("topic {name} {harm}"));
        }
        chosen.push(view);
    }
    Ok(chosen)
}

/// What goes wrong in a topic once its keys map to other partitions. A user who may alter it need not be allowed to see its settings.
async fn harm_of_moved_keys(cluster: &Cluster, view: &TopicView) -> anyhow::Result<Option<&'static str>> {
    if InternalTopic::named(&view.topic).is_some() {
        return Ok(Some(HARM_TO_INTERNAL));
    }
    let resource = ConfigResource::topic(&view.topic).only(&[CLEANUP_POLICY]);
    let configs = optional(cluster.configs_of(None, resource).await)?;
    let is_compacted = configs.and_then(|it| it.cleanup_policy()).is_some_and(|policy| policy.compact);
    if is_compacted && may_have_records(cluster, view).await? {
        return Ok(Some(HARM_TO_COMPACTED));
    }
    Ok(None)
}

async fn may_have_records(cluster: &Cluster, view: &TopicView) -> anyhow::Result<bool> {
    let name = TopicName::new(&view.topic)?;
    let partitions =
        Vec::from_iter(view.partitions.iter().map(|it| TopicPartition::new(name.clone(), it.partition)));
    let offsets_at =
        |timestamp| cluster.offsets_within(&partitions, timestamp, IsolationLevel::ReadUncommitted, PATIENCE);
    let (starts, ends) = (offsets_at(EARLIEST).await, offsets_at(LATEST).await);
    Ok(partitions.iter().any(|partition| match (starts.get(partition), ends.get(partition)) {
        (Some(Ok(start)), Some(Ok(end))) => start.offset < end.offset,
        _ => true,
    }))
}

fn names(topics: &[TopicView]) -> Vec<&str> {
    topics.iter().map(|topic| topic.topic.as_str()).collect()
}

fn report_altered(args: &AlterArgs, name: &str, before: usize, output: &mut Output) -> anyhow::Result<()> {
    if args.json {
        output.json(&json!({
            "topic": name,
            "partitions_before": before,
            "partitions": args.partitions,
            "altered": !args.validate_only,
        }))?;
    } else {
        let verb = if args.validate_only { "could go from" } else { "went from" };
        output.info(format_args!("topic {name} {verb} {before} to {}", plural(args.partitions, "partition")));
    }
    Ok(())
}

pub fn delete(args: &DeleteArgs, output: &mut Output) -> anyhow::Result<Exit> {
    let selection = &selection_to_delete(args)?;
    if args.execute {
        return args.connection.for_changing(output, async |cluster, output| {
            let (topics, missing) = selected_topics(&cluster, selection, args.if_exists, output).await?;
            let failed = execute_deletion(args, &cluster, &topics, output).await?;
            Ok(if failed { Exit::Failed } else { missing })
        });
    }
    match args.connection.target()? {
        Target::Dir(dir) => {
            let directory = open_directory(&dir, output)?;
            let (topics, selected) = keep(selection, directory.topics()?);
            let (mut topics, missing) = check_selection(topics, selected, selection, args.if_exists, output)?;
            let errors = directory.complete(&mut topics);
            show_deletion(args, &topics, &errors, output)?;
            args.connection.confirm_preview_with(missing, output, async |cluster, _| {
                if !topics.is_empty() && is_deletion_disabled(&cluster).await {
                    bail!("the broker deletes no topics: it was started with {DELETE_TOPIC_ENABLE}=false");
                }
                Ok(Exit::Done)
            })
        }
        Target::Cluster(_) => block_on(0, async {
            let cluster = args.connection.cluster(output).await?;
            let (mut topics, missing) = selected_topics(&cluster, selection, args.if_exists, output).await?;
            let errors = view::complete(&cluster, &mut topics).await;
            show_deletion(args, &topics, &errors, output)?;
            Ok(missing)
        }),
    }
}

/// Only for the broker of a directory. In a cluster, the controller's setting counts.
async fn is_deletion_disabled(cluster: &Cluster) -> bool {
    let Some(broker) = cluster.latest().brokers.keys().next().copied() else { return false };
    let resource = ConfigResource::broker(broker).only(&[DELETE_TOPIC_ENABLE]);
    cluster.configs_of(Some(broker), resource).await.is_ok_and(|it| it.is(DELETE_TOPIC_ENABLE, "false"))
}

fn show_deletion<E: std::fmt::Display>(
    args: &DeleteArgs,
    topics: &[TopicView],
    errors: &[E],
    output: &mut Output,
) -> anyhow::Result<()> {
    for error in errors {
        output.warn(error);
    }
    for topic in topics {
        let sum =
            |of: fn(&view::PartitionView) -> Option<i64>| topic.partitions.iter().filter_map(of).sum::<i64>();
        let records = sum(|partition| Some(partition.end_offset? - partition.start_offset?));
        let bytes = sum(|partition| partition.size_bytes);
        let remote_bytes = topic.remote_bytes();
        let is_unknown = |it: &&view::PartitionView| {
            it.end_offset.is_none() || it.tier.as_ref().is_some_and(|it| it.remote_bytes.is_none())
        };
        if let count @ 1.. = topic.partitions.iter().filter(is_unknown).count() {
            let partitions = plural(count, "partition");
            output.warn(format_args!(
                "{}: what {partitions} of it would lose, on disks or in a tier, cannot be counted",
                topic.topic
            ));
        }
        if args.json {
            let mut row = json!({
                "topic": topic.topic,
                "deleted": false,
                "partitions": topic.partitions.len(),
                "offsets": records,
                "size_bytes": bytes,
            });
            if let Some(remote_bytes) = remote_bytes {
                row["remote_bytes"] = remote_bytes.into();
            }
            output.json(&row)?;
        } else {
            let size = ByteSize(u64::try_from(bytes + remote_bytes.unwrap_or(0)).unwrap_or(0));
            let partitions = plural(topic.partitions.len(), "partition");
            output.line(format_args!(
                "would delete {}: {partitions}, {records} offsets, {size}",
                topic.topic
            ))?;
        }
    }
    if !topics.is_empty() {
        output.info("nothing was deleted: add --execute to delete");
    }
    Ok(())
}

async fn execute_deletion(
    args: &DeleteArgs,
    cluster: &Cluster,
    topics: &[TopicView],
    output: &mut Output,
) -> anyhow::Result<bool> {
    if topics.is_empty() {
        return Ok(false);
    }
    let mut failed = false;
    for (name, result) in cluster.delete_topics(&names(topics)).await? {
        let is_gone =
            |error: &BrokerError| args.if_exists && error.code == ErrorCode::UnknownTopicOrPartition;
        match result.or_else(|error| if is_gone(&error) { Ok(()) } else { Err(error) }) {
            Err(error) => {
                failed = true;
                output.error(explain(error, cluster.options(), "delete", &format!("topic:{name}")));
            }
            Ok(()) if args.json => output.json(&json!({ "topic": name, "deleted": true }))?,
            Ok(()) => output.info(format_args!("topic {name} deleted")),
        }
    }
    Ok(failed)
}

/// Never all topics by default, and a pattern only by a flag of its own.
fn selection_to_delete(args: &DeleteArgs) -> anyhow::Result<Selection> {
    if args.selection.topics.is_empty() && args.regex.is_none() {
        return Err(usage("specify the topics: 'TOPIC…' or '--regex REGEX'"));
    }
    if let Some(text) = args.selection.topics.iter().find(|it| is_like_a_pattern(it) || it.contains(':')) {
        return Err(usage(format!(
            "{text}: this command takes the names of whole topics, or '--regex REGEX'"
        )));
    }
    Ok(Selection { regex: args.regex.clone(), ..args.selection.clone() })
}

/// The selected topics, and a failure if a named topic does not exist.
async fn selected_topics(
    cluster: &Cluster,
    selection: &Selection,
    ignore_missing: bool,
    output: &mut Output,
) -> anyhow::Result<(Vec<TopicView>, Exit)> {
    let existing = view::outline(&*cluster.metadata(Topics::All).await?);
    let (topics, mut selected) = keep(selection, existing);
    selected.find_unauthorized(cluster).await?;
    check_selection(topics, selected, selection, ignore_missing, output)
}

/// Reports missing topics unless `ignore_missing`. An unauthorized topic may exist, so it is always reported.
fn check_selection(
    topics: Vec<TopicView>,
    mut selected: Selected,
    selection: &Selection,
    ignore_missing: bool,
    output: &mut Output,
) -> anyhow::Result<(Vec<TopicView>, Exit)> {
    if ignore_missing {
        selected.missing.clear();
    }
    let exit = selected.report_missing(output);
    if topics.is_empty() && selection.topics.is_empty() {
        bail!("no topic matches the pattern");
    }
    Ok((topics, exit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_are_brokers_by_partition() {
        assert_eq!(parse_assignment("1:2,2:3"), Ok(Assignment(vec![vec![1, 2], vec![2, 3]])));
        for bad in ["", "1:1", "1,x", "-1", "1:"] {
            assert!(parse_assignment(bad).is_err(), "{bad:?}");
        }
    }
}
