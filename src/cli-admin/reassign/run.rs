//! `reassign run`: starts reassignments, waits for them, and removes the throttle.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use klamm_cli_base::args::Connection;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_cli_base::text_file;
use klamm_client::{ClientError, Cluster};
use klamm_types::{Collect as _, TopicPartition, plural, suggest};

use super::assignment::{self, RequestedAssignments, Source};
use super::blockers::awaited;
use super::queue::{Queue, moving};
use super::retention::warn_of_shorter;
use super::snapshot::{Sizes, Snapshot, State};
use super::throttle::Rate;
use super::throttle_removal::ThrottleRemoval;
use super::watch::Watch;
use super::{Targets, ids, space};

/// Reassign partitions to other brokers, and wait for completion.
///
/// The cluster performs the reassignment. If the command is interrupted, the reassignment continues; run the same
/// command again to resume waiting. With --max-moving, only the moves that have begun continue, and the same command
/// starts the others.
///
/// If the file has paths in log_dirs, new replicas are created there. For an existing replica in another directory, the
/// command prints the 'klamm log-dirs move' that is still needed, and exits with 1.
///
/// On completion the command removes the replication throttle of these partitions, whether klamm or Kafka's tool set
/// it. The brokers get back the rates that they had before, once no other reassignment needs the throttle. If a
/// partition makes no progress, or the throttle is too low for the move to end, the command reports why.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit code 4: the reassignment did not complete within --give-up-after; it continues in the cluster.

Examples:
  klamm reassign run plan.json
  klamm reassign run plan.json --max-moving 10
  klamm reassign plan --decommission 3 | klamm reassign run - --throttle 50MiB
  klamm reassign run orders:0=1,2,3 orders:1-3=2,3,1")]
pub(super) struct Args {
    /// A file of Kafka's reassignment JSON (- is standard input), or partitions and their brokers, with the preferred
    /// leader first
    #[arg(required = true, value_name = "FILE|TOPIC[:PARTITIONS]=BROKERS")]
    sources: Vec<Source>,

    /// Limit reassignment traffic to this many bytes per second on each broker
    #[arg(long, value_name = "RATE")]
    throttle: Option<Rate>,

    /// Move at most this many of the partitions at once. The next starts when one completes [default: all]
    #[arg(long, value_name = "N", conflicts_with = "no_wait", value_parser = clap::value_parser!(u32).range(1..))]
    max_moving: Option<u32>,

    /// Do not remove throttles on completion
    #[arg(long)]
    preserve_throttles: bool,

    /// First save the current assignment to a file, as reassignment JSON that restores it. An existing file is kept if it
    /// covers these partitions, and refused otherwise
    #[arg(long, value_name = "FILE")]
    rollback: Option<String>,

    /// Do not wait for completion; throttles then remain in place
    #[arg(long, conflicts_with = "give_up_after")]
    no_wait: bool,

    /// Stop waiting after this time
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    give_up_after: Option<Duration>,

    /// Also apply an assignment on the command line that leaves a partition fewer replicas; without this, nothing is changed,
    /// and the exit code is 1
    #[arg(long)]
    execute: bool,

    /// Print one JSON object per line for each completed partition: topic, partition, replicas, moved
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let requested = RequestedAssignments::read(&args.sources)?;
    let has_started = Cell::new(false);
    let exit = block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        execute(args, &cluster, requested, &has_started, output).await
    });
    if exit.is_err() && has_started.get() {
        output.warn(
            "moves may have begun, and continue in the cluster; run the same command again to finish them",
        );
    }
    let exit = exit?;
    if exit == Exit::Interrupted && has_started.get() {
        output.info(if args.max_moving.is_some() {
            "the moves that have begun continue in the cluster; run the same command again to start the others and remove \
             the throttle"
        } else {
            "the reassignment continues in the cluster; run the same command again to wait for completion and remove the \
             throttle"
        });
    }
    Ok(exit)
}

async fn execute(
    args: &Args,
    cluster: &Cluster,
    requested: RequestedAssignments,
    has_started: &Cell<bool>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let topics: BTreeSet<String> = requested.topics().into_iter().collect_set();
    let snapshot = Snapshot::at(cluster, &topics).await?;
    let directories = requested.directories.clone();
    let planned = requested.partitions_in_files();
    let (targets, complete) = requested.resolve(&snapshot.metadata, output)?;
    let states = State::of(&snapshot, &targets);
    let is_possible = check(cluster, &snapshot, &targets, &states, output).await?;
    if !(directories.check(cluster, output).await && complete && is_possible) {
        output.error("nothing was changed");
        return Ok(Exit::Failed);
    }
    let reduced = warn_of_fewer_replicas(&snapshot, &targets, &states, output);
    if !args.execute && !reduced.is_subset(&planned) {
        output.error("nothing was changed: add --execute to delete those replicas");
        return Ok(Exit::Failed);
    }
    warn_of_shorter(cluster, &snapshot.metadata, &targets, output).await;
    space::measure_and_warn(cluster, &snapshot, &targets, output).await;
    if let Some(path) = &args.rollback {
        write_rollback(path, &snapshot, &targets, output)?;
    }
    let moving = moving(&snapshot, &targets);
    has_started.set(true);
    let mut removal = ThrottleRemoval::prepare(cluster, targets.keys().cloned().collect_set(), |it| {
        states[it] == State::NotStarted
    })
    .await;
    if args.throttle.is_some() {
        removal.include_interrupted_starts(&moving);
        removal.include_completed_moves(cluster).await?;
        if !moving.is_empty() {
            removal.save_rates(cluster, output).await?;
        }
    }
    let mut queue = Queue::new(targets, args.max_moving, args.throttle, &directories);
    let batch = queue.start_next(cluster, &snapshot, 0).await?;
    batch.report(output);
    let mut failed = !batch.rejected.is_empty();
    if args.no_wait {
        output.info(format_args!("reassigning {}", plural(batch.started.len(), "partition")));
    } else {
        let mut watch = Watch::new(cluster, batch.started, queue, args.json, output);
        let exit = watch.wait(args.give_up_after, output).await?;
        if exit == Exit::Condition {
            return Ok(exit);
        }
        failed |= exit != Exit::Done;
        if !args.preserve_throttles {
            removal.run(cluster, output).await?;
        }
    }
    failed |= !directories.report_misplaced(cluster, output).await.is_empty();
    Ok(Exit::failed_if(failed))
}

/// Whether all reassignments can be started. Reports those that cannot.
async fn check(
    cluster: &Cluster,
    snapshot: &Snapshot,
    targets: &Targets,
    states: &BTreeMap<TopicPartition, State>,
    output: &mut Output,
) -> Result<bool, ClientError> {
    let (_, registered) = cluster.registered_brokers().await?;
    let to_begin = targets.iter().filter(|(partition, _)| states[*partition] == State::NotStarted);
    let named: BTreeSet<i32> = to_begin.flat_map(|(_, target)| target).copied().collect_set();
    let alive = snapshot.metadata.brokers.keys().copied().filter(|broker| named.contains(&broker.0));
    let cordoned = Sizes::query(cluster, alive.collect::<Vec<_>>(), []).await.cordoned;
    for id in &cordoned {
        output.error(format_args!(
            "a new assignment cannot name broker {id}: all of its log directories are cordoned (cordoned.log.dirs)"
        ));
    }
    let mut is_possible = cordoned.is_empty();
    let mut down = BTreeSet::new();
    for (partition, target) in targets {
        for id in target {
            if !registered.contains_key(id) {
                let there: Vec<i32> = registered.keys().copied().collect();
                output.error(format_args!(
                    "{partition}: broker {id} does not exist: the cluster has {}",
                    ids(&there)
                ));
                is_possible = false;
            }
        }
        let is_down = |id: &i32| registered.contains_key(id) && !snapshot.is_alive(*id);
        down.extend(awaited(&snapshot.replicas_before(partition), target).filter(is_down));
        if let State::Conflicting(to) = &states[partition] {
            output.error(format_args!(
                "{partition} is already being reassigned to {}; {} cancels that",
                ids(to),
                suggest!("reassign cancel {}:{}", partition.topic, partition.partition)
            ));
            is_possible = false;
        }
    }
    for id in down {
        output.warn(format_args!("broker {id} is down: reassignments to it will wait until it is back"));
    }
    Ok(is_possible)
}

/// Returns the partitions that lose replicas.
fn warn_of_fewer_replicas(
    snapshot: &Snapshot,
    targets: &Targets,
    states: &BTreeMap<TopicPartition, State>,
    output: &mut Output,
) -> BTreeSet<TopicPartition> {
    let has_fewer = |partition: &&TopicPartition| {
        states[*partition] == State::NotStarted
            && targets[*partition].len() < snapshot.replicas(partition).len()
    };
    let reduced: BTreeSet<TopicPartition> = targets.keys().filter(has_fewer).cloned().collect_set();
    if let Some(first) = reduced.first() {
        let others = match reduced.len() - 1 {
            0 => String::new(),
            count => format!(", and that of {} too", plural(count, "other partition")),
        };
        output.warn(format_args!(
            "{first}: the number of replicas falls from {} to {}{others}; to move a partition, list all of its replicas",
            snapshot.replicas(first).len(),
            targets[first].len()
        ));
    }
    reduced
}

fn write_rollback(
    path: &str,
    snapshot: &Snapshot,
    targets: &Targets,
    output: &mut Output,
) -> anyhow::Result<()> {
    let before: Targets = targets.keys().map(|it| (it.clone(), snapshot.replicas_before(it))).collect_map();
    let file = match std::fs::File::create_new(path) {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            let saved = assignments_in(Path::new(path))
                .filter(|saved| targets.keys().all(|it| saved.contains_key(it)));
            let saved = saved.with_context(|| {
                format!("--rollback {path}: {error}, and does not cover the partitions of this move: name another file")
            })?;
            // A reassignment in progress does not tell the earlier order of the replicas.
            let differs = |(partition, replicas): &(&TopicPartition, &Vec<i32>)| {
                **replicas != targets[*partition]
                    && BTreeSet::from_iter(*replicas) != BTreeSet::from_iter(&saved[*partition])
            };
            match before.iter().find(differs) {
                Some((partition, replicas)) => output.warn(format_args!(
                    "{path} is kept, but is from another move: it puts {partition} on {}, not back on {}",
                    ids(&saved[partition]),
                    ids(replicas)
                )),
                None => output.info(format_args!("{path} is kept: it covers the partitions of this move")),
            }
            return Ok(());
        }
        created => created.with_context(|| format!("--rollback {path}"))?,
    };
    let assignments = before.iter().map(|(partition, replicas)| (partition, replicas.as_slice()));
    let json = serde_json::to_vec(&assignment::to_json(assignments))?;
    (&file).write_all(&json).with_context(|| format!("--rollback {path}"))
}

fn assignments_in(path: &Path) -> Option<Targets> {
    let text = path.is_file().then(|| text_file::read(path).ok())??;
    assignment::parse(&text).ok().map(Targets::from_iter)
}
