//! `groups delete` and `groups delete-offsets`. Without `--execute` they only show what would be deleted.

use std::collections::BTreeMap;

use anyhow::bail;
use klamm_cli_base::args::{Connection, DryRun};
use klamm_cli_base::exit::{Exit, block_on, in_one_line};
use klamm_cli_base::groups::delete_group;
use klamm_cli_base::groups::view::GroupView;
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::Partitions;
use klamm_client::{Committed, Group};
use klamm_protocol::ErrorCode;
use klamm_types::TopicPartition;
use serde_json::json;

use super::source::{Source, views};
use super::undo::Before;

/// Delete groups and their committed offsets.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm groups delete billing -d data     # shows what it would delete
  klamm groups delete billing --execute")]
pub(super) struct DeleteArgs {
    /// Groups to delete; they must have no members
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,

    /// Delete the groups; without this, only show what would be deleted
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Print one JSON object per line
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Delete a group's committed offsets for some partitions.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm groups delete-offsets billing orders -d data    # only shows it
  klamm groups delete-offsets billing orders:0,2-4 --execute")]
pub(super) struct DeleteOffsetsArgs {
    /// Group id; no member may be subscribed to the topics
    #[arg(value_name = "GROUP")]
    group: String,

    /// Topics and partitions: orders, orders:0, orders:0,2-4
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    partitions: Vec<Partitions>,

    /// Delete the offsets; without this, only show what would be deleted
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Print one JSON object per line
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn groups(args: &DeleteArgs, output: &mut Output) -> anyhow::Result<Exit> {
    if !args.execute {
        let exit = block_on(0, async {
            let source = Source::open(&args.connection, output).await?;
            let (found, mut failed) = views(&source, &args.groups, output).await?;
            let mut is_any = false;
            for view in &found {
                if is_in_use(view, output) {
                    failed = true;
                    continue;
                }
                let (committed, _) = source.committed(view, output).await?;
                is_any = true;
                if args.json {
                    output.json(&json!({
                        "group": view.group, "type": view.kind, "offsets": committed.len(), "deleted": false,
                    }))?;
                } else {
                    output.line(format_args!(
                        "would delete group {}: {}, {}, {} offsets committed",
                        view.group,
                        view.kind,
                        view.state,
                        committed.len()
                    ))?;
                }
            }
            if is_any {
                output.info("nothing was deleted: add --execute to delete");
            }
            Ok(Exit::failed_if(failed))
        })?;
        return args.connection.confirm_preview(exit, output);
    }
    args.connection.for_changing(output, async |cluster, output| {
        let mut failed = false;
        for name in &args.groups {
            let before = committed_of(&Source::Cluster(cluster.clone()), name).await;
            match delete_group(&cluster, name).await {
                Ok(()) if args.json => output.json(&json!({ "group": name, "deleted": true }))?,
                Ok(()) => output.info(format_args!("group {name} deleted")),
                Err(error) => {
                    failed = true;
                    output.error(in_one_line(&error));
                    continue;
                }
            }
            if let Some((view, committed)) = before {
                print_undo(&view, committed.iter(), output);
            }
        }
        Ok(Exit::failed_if(failed))
    })
}

/// `None` if they cannot be read, which does not prevent a deletion.
async fn committed_of(
    source: &Source,
    group: &str,
) -> Option<(GroupView, BTreeMap<TopicPartition, Committed>)> {
    let view = source.describe(group).await.ok()??;
    let (committed, _) = source.committed(&view, &mut Output::discard()).await.ok()?;
    Some((view, committed))
}

fn print_undo<'a>(
    view: &'a GroupView,
    deleted: impl Iterator<Item = (&'a TopicPartition, &'a Committed)>,
    output: &mut Output,
) {
    let offsets =
        deleted.map(|(it, committed)| (it.topic.as_str(), it.partition, Some(committed.offset))).collect();
    Before { group: &view.group, is_share: view.is_share(), offsets }.print_undo(output);
}

fn is_in_use(view: &GroupView, output: &mut Output) -> bool {
    if view.is_active() {
        output.error(format_args!(
            "group {} is in use by {}: stop its members first",
            view.group,
            view.member_summary()
        ));
    }
    view.is_active()
}

pub(super) fn offsets(args: &DeleteOffsetsArgs, output: &mut Output) -> anyhow::Result<Exit> {
    if !args.execute {
        let exit = block_on(0, async {
            let source = Source::open(&args.connection, output).await?;
            let (view, selected) = selected(args, &source, output).await?;
            let mut failed = false;
            for (partition, committed) in &selected {
                if is_subscribed(&view, partition.topic.as_str()) {
                    failed = true;
                    report_subscribed(&args.group, partition, output);
                } else if args.json {
                    output.json(&row(&args.group, partition, committed.offset, false))?;
                } else {
                    output.line(format_args!(
                        "would delete offset {} of {partition} in group {}",
                        committed.offset, args.group
                    ))?;
                }
            }
            output.info("nothing was deleted: add --execute to delete");
            Ok(Exit::failed_if(failed))
        })?;
        return args.connection.confirm_preview(exit, output);
    }
    args.connection.for_changing(output, async |cluster, output| {
        let group = Group::new(&cluster, &args.group);
        let (view, selected) = selected(args, &Source::Cluster(cluster), output).await?;
        let outcomes = if view.is_share() {
            delete_share_offsets(&group, &selected).await?
        } else {
            group.delete_offsets(&selected.keys().cloned().collect::<Vec<_>>()).await?
        };
        let mut failed = false;
        for (partition, committed) in &selected {
            match outcomes.get(partition).copied().unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None if args.json => {
                    output.json(&row(&args.group, partition, committed.offset, true))?;
                }
                ErrorCode::None => {
                    output.info(format_args!("offset of {partition} in group {} deleted", args.group));
                }
                ErrorCode::GroupSubscribedToTopic => {
                    failed = true;
                    report_subscribed(&args.group, partition, output);
                }
                code => {
                    failed = true;
                    output.error(format_args!("{partition}: {} ({})", code.message(), code.name()));
                }
            }
        }
        let deleted =
            selected.iter().filter(|(partition, _)| outcomes.get(*partition) == Some(&ErrorCode::None));
        print_undo(&view, deleted, output);
        Ok(Exit::failed_if(failed))
    })
}

fn is_subscribed(view: &GroupView, topic: &str) -> bool {
    view.members.iter().flat_map(|it| it.topics.iter().chain(it.assignment.keys())).any(|it| it == topic)
}

fn report_subscribed(group: &str, partition: &TopicPartition, output: &mut Output) {
    output.error(format_args!(
        "{partition}: members of group {group} are subscribed to this topic: stop them first"
    ));
}

fn row(group: &str, partition: &TopicPartition, offset: i64, deleted: bool) -> serde_json::Value {
    json!({
        "group": group,
        "topic": partition.topic.as_str(),
        "partition": partition.partition,
        "offset": offset,
        "deleted": deleted,
    })
}

/// The committed offsets of the selected partitions, whose topics may no longer exist.
async fn selected(
    args: &DeleteOffsetsArgs,
    source: &Source,
    output: &mut Output,
) -> anyhow::Result<(GroupView, BTreeMap<TopicPartition, Committed>)> {
    let Some(view) = source.describe(&args.group).await? else {
        let near = source.did_you_mean(&args.group).await;
        bail!("group {} does not exist{near}", args.group);
    };
    if view.is_share()
        && let Some(some) = args.partitions.iter().find(|named| !named.is_whole())
    {
        bail!(
            "a share group's offsets can only be deleted for whole topics: specify {} without partitions",
            some.topic
        );
    }
    if view.is_share() && is_in_use(&view, output) {
        return Err(Exit::Failed.into());
    }
    let (mut committed, _) = source.committed(&view, output).await?;
    let is_named = |partition: &TopicPartition| {
        args.partitions.iter().any(|named| named.names(partition.topic.as_str(), partition.partition))
    };
    committed.retain(|partition, _| is_named(partition));
    if committed.is_empty() {
        bail!("group {} has no committed offsets for these partitions", args.group);
    }
    Ok((view, committed))
}

async fn delete_share_offsets(
    group: &Group,
    selected: &BTreeMap<TopicPartition, Committed>,
) -> anyhow::Result<BTreeMap<TopicPartition, ErrorCode>> {
    let partitions = selected.keys().collect::<Vec<_>>();
    let mut outcomes = BTreeMap::new();
    for own in partitions.chunk_by(|a, b| a.topic == b.topic) {
        let code = group.delete_share_offsets(own[0].topic.as_str()).await?;
        outcomes.extend(own.iter().map(|&one| (one.clone(), code)));
    }
    Ok(outcomes)
}
