//! `reassign status`: reassignments in progress, the bytes left to copy, and what they are waiting for.

use std::collections::BTreeSet;
use std::path::Path;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::partitions::expand_in_cluster;
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_types::{ByteSize, Collect as _, TopicPartition};
use serde_json::json;

use super::assignment::{RequestedAssignments, Source};
use super::blockers::{self, Blocker};
use super::snapshot::{Copied, Snapshot, State};
use super::throttle::Throttles;
use super::throttle_removal::report_remaining;
use super::{Targets, ids};

/// Show reassignments in progress, how much is left to copy, and what they are waiting for.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit code 4: a plan or topics were given, and their reassignment is not yet complete.

Examples:
  klamm reassign status
  klamm reassign status plan.json && echo done
  klamm reassign status --json | jq .left_bytes")]
pub(super) struct Args {
    /// Show the progress of this plan, or of these topics: orders, orders:0,2-4, web*, ^regex [default: all reassignments]
    #[arg(value_name = "FILE|TOPIC[:PARTITIONS][=BROKERS]")]
    sources: Vec<Source>,

    /// Print one JSON object per line: topic, partition, state, replicas, adding, removing, size_bytes, left_bytes, waits_for,
    /// needs_help
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

struct Row {
    partition: TopicPartition,
    state: &'static str,
    replicas: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
    copied: Copied,
    blockers: Vec<Blocker>,
}

impl Row {
    /// One look cannot tell a stall from the pauses of a throttle.
    fn without_throttled(&self) -> (TopicPartition, Vec<Blocker>) {
        let mut blockers = self.blockers.clone();
        blockers.retain(|it| !matches!(it.catching_up(), Some((_, Some(_)))));
        (self.partition.clone(), blockers)
    }
}

/// `None` for a plan. An existing file wins over a topic, and so does a missing one that is named like a plan.
fn selector_of(source: &Source) -> Option<TopicSelector> {
    let Source::File(text) = source else { return None };
    let path = Path::new(text);
    if path.exists() || path.extension().is_some_and(|it| it == "json") { None } else { text.parse().ok() }
}

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let selectors = args.sources.iter().map(selector_of).collect::<Option<Vec<_>>>();
    let has_plan = selectors.is_none();
    let selectors = selectors.unwrap_or_default();
    let requested = RequestedAssignments::read(if has_plan { &args.sources } else { &[] })?;
    let directories = requested.directories.clone();
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let (topics, targets, complete) = if has_plan {
            let topics: BTreeSet<String> = requested.topics().into_iter().collect_set();
            let names: Vec<&str> = topics.iter().map(String::as_str).collect();
            let metadata = cluster.checked_metadata(&names).await?;
            let (targets, complete) = requested.resolve(&metadata, output)?;
            (topics, targets, directories.check(&cluster, output).await && complete)
        } else {
            let named = selector::resolve_in_cluster(&cluster, &selectors).await?;
            let complete = named.is_empty() || expand_in_cluster(&cluster, &named, output).await?.1;
            let mut all = cluster.list_reassignments().await?;
            all.retain(|it, _| selector::selects(&selectors, it.topic.as_str(), it.partition));
            let topics = all.keys().map(|partition| partition.topic.to_string()).collect_set();
            (
                topics,
                all.iter().map(|(partition, one)| (partition.clone(), one.target())).collect_map(),
                complete,
            )
        };
        let snapshot = Snapshot::at(&cluster, &topics).await?;
        if let Some(deleted) =
            targets.keys().find(|partition| has_plan && snapshot.partition(partition).is_none())
        {
            anyhow::bail!("{deleted} no longer exists");
        }
        let throttles = Throttles::read(&cluster, snapshot.sizes.answering(), &topics).await?;
        let misplaced =
            if complete { directories.report_misplaced(&cluster, output).await } else { BTreeSet::new() };
        let rows = rows(&snapshot, &targets, &throttles, &misplaced);
        print(args, &rows, output)?;
        if !args.json {
            let stalled = Vec::from_iter(rows.iter().map(Row::without_throttled));
            blockers::advice(&snapshot, &stalled).iter().for_each(|advice| output.info(advice));
        }
        if snapshot.ongoing.is_empty() && selectors.is_empty() {
            report_remaining(&cluster, output).await;
        }
        let is_done = rows.iter().all(|row| row.state == "done");
        Ok(match (complete, !args.sources.is_empty() && !is_done) {
            (false, _) => Exit::Failed,
            (true, true) => Exit::Condition,
            (true, false) => Exit::Done,
        })
    })
}

fn rows(
    snapshot: &Snapshot,
    targets: &Targets,
    throttles: &Throttles,
    misplaced: &BTreeSet<TopicPartition>,
) -> Vec<Row> {
    let states = State::of(snapshot, targets);
    let row = |(partition, state): (TopicPartition, State)| {
        let ongoing = snapshot.ongoing.get(&partition);
        Row {
            state: match state {
                State::Done if misplaced.contains(&partition) => "in another directory",
                State::Done => "done",
                State::InProgress => "moving",
                State::Conflicting(_) => "moving elsewhere",
                State::NotStarted => "not begun",
            },
            replicas: ongoing.map_or_else(|| snapshot.replicas(&partition), |one| one.target()),
            adding: ongoing.map(|one| one.adding.clone()).unwrap_or_default(),
            removing: ongoing.map(|one| one.removing.clone()).unwrap_or_default(),
            copied: snapshot.copied(&partition),
            blockers: blockers::blockers(snapshot, &partition, throttles),
            partition,
        }
    };
    states.into_iter().map(row).collect()
}

fn print(args: &Args, rows: &[Row], output: &mut Output) -> anyhow::Result<()> {
    let mut table = Table::new([
        "TOPIC",
        ">PARTITION",
        "STATE",
        "REPLICAS",
        "ADDING",
        "REMOVING",
        ">SIZE",
        ">LEFT",
        "WAITS FOR",
    ]);
    for row in rows {
        if args.json {
            output.json(&json!({
                "topic": row.partition.topic.as_str(),
                "partition": row.partition.partition,
                "state": row.state,
                "replicas": row.replicas,
                "adding": row.adding,
                "removing": row.removing,
                "size_bytes": row.copied.of,
                "left_bytes": row.copied.left(),
                "waits_for": row.blockers.iter().map(ToString::to_string).collect::<Vec<_>>(),
                "needs_help": row.blockers.iter().any(Blocker::needs_intervention),
            }))?;
            continue;
        }
        let size =
            |bytes: u64| if row.adding.is_empty() { String::new() } else { ByteSize(bytes).to_string() };
        table.row([
            row.partition.topic.to_string(),
            row.partition.partition.to_string(),
            row.state.to_owned(),
            ids(&row.replicas),
            ids(&row.adding),
            ids(&row.removing),
            size(row.copied.of),
            size(row.copied.left()),
            blockers::summarize(&row.blockers),
        ]);
    }
    output.table(&table)?;
    if rows.is_empty() && !args.json {
        output.info(if args.sources.is_empty() {
            "nothing is being reassigned"
        } else {
            "none of these partitions is being reassigned"
        });
    }
    Ok(())
}
