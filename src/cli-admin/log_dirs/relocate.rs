//! `log-dirs move`: moves replicas between a broker's log directories while they are online.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use anyhow::Context as _;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::exit::{Exit, block_on, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::{Partitions, expand};
use klamm_client::admin::{LogDir, ReplicaSize};
use klamm_client::{ClientError, Cluster, ClusterMetadata};
use klamm_protocol::ErrorCode;
use klamm_storage::disk::DiskSpace;
use klamm_storage::{Demand, NoSpace, Reserve};
use klamm_types::{BrokerId, Clock, SystemClock, TopicPartition};
use serde_json::json;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Move partitions to another log directory of their broker, without interrupting clients.
///
/// The command waits until the moves are complete. If it is interrupted, the broker continues them. To cancel a move,
/// move the partition back to its current directory.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm log-dirs move orders:0=/disk2
  klamm log-dirs move orders=/disk2 returns:0,2-4=/disk3 --broker 1
  klamm log-dirs move orders:0=/disk2 --no-wait --json")]
pub struct Args {
    /// Partitions and their target directory, written as in the broker's log.dirs
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]=DIR")]
    moves: Vec<MoveSpec>,

    /// Broker whose replicas to move; required if a partition has several replicas
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,

    /// Do not wait until the moves are complete
    #[arg(long)]
    no_wait: bool,

    /// Print one JSON object for each partition: topic, partition, broker, directory, moved
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// One `TOPIC[:PARTITIONS]=DIR` argument.
#[derive(Debug, Clone, PartialEq, Eq)]
struct MoveSpec {
    partitions: Partitions,
    directory: String,
}

impl FromStr for MoveSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (partitions, directory) = text
            .split_once('=')
            .filter(|(_, directory)| !directory.is_empty())
            .ok_or("TOPIC[:PARTITIONS]=DIR is expected")?;
        // Normalized, because brokers compare paths as strings.
        let directory = Path::new(directory).components().collect::<PathBuf>().display().to_string();
        Ok(Self { partitions: partitions.parse()?, directory })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Move {
    partition: TopicPartition,
    broker: BrokerId,
    directory: String,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    if let Target::Dir(_) = args.connection.target()? {
        return Err(usage("only a running broker can move partitions: specify one with '-b HOST:PORT'"));
    }
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let (moves, mut failed) = plan(args, &cluster, output).await?;
        let started = begin(&cluster, moves, &mut failed, output).await?;
        if args.no_wait {
            // The moves have begun, so a failure costs only the warnings.
            let dirs = poll(&cluster, &started).await.unwrap_or_default();
            for each in &started {
                report(args, each, false, output)?;
                if let Some(lack) = lack_of_space(each, &dirs) {
                    output
                        .warn(format_args!("the broker will cancel the move of {}: {lack}", each.partition));
                }
            }
        } else {
            failed |= wait(args, &cluster, started, output).await?;
        }
        Ok(Exit::failed_if(failed))
    })
}

/// Expands the arguments into replicas. The flag is true if a named partition does not exist.
async fn plan(args: &Args, cluster: &Cluster, output: &mut Output) -> anyhow::Result<(Vec<Move>, bool)> {
    let names: Vec<&str> = args.moves.iter().map(|spec| spec.partitions.topic.as_str()).collect();
    let metadata = cluster.checked_metadata(&names).await?;
    let of_topic = |topic: &str| {
        let topic = metadata.topics.get(topic)?;
        let partitions: Vec<i32> = topic.partitions.iter().map(|partition| partition.partition).collect();
        (!partitions.is_empty()).then_some(partitions)
    };
    let mut moves: Vec<Move> = Vec::new();
    let mut failed = false;
    for spec in &args.moves {
        let (partitions, complete) = expand([&spec.partitions], of_topic, output);
        failed |= !complete;
        for partition in partitions {
            if moves.iter().any(|other| other.partition == partition) {
                return Err(usage(format!("{partition} is given twice")));
            }
            let broker = broker_of(args, &metadata, &partition)?;
            let directory = spec.directory.clone();
            moves.push(Move { partition, broker, directory });
        }
    }
    Ok((moves, failed))
}

fn broker_of(
    args: &Args,
    metadata: &ClusterMetadata,
    partition: &TopicPartition,
) -> anyhow::Result<BrokerId> {
    let topic = metadata.topics.get(partition.topic.as_str());
    let known = topic.and_then(|topic| topic.partition(partition.partition));
    let replicas = known.map(|known| known.replicas.as_slice()).unwrap_or_default();
    match (args.broker.map(BrokerId), replicas) {
        (Some(broker), replicas) if replicas.contains(&broker) => Ok(broker),
        (Some(broker), _) => Err(anyhow::anyhow!("broker {broker} has no replica of {partition}")),
        (None, [broker]) => Ok(*broker),
        (None, _) => {
            Err(usage(format!("{partition} has {} replicas: choose one with '--broker ID'", replicas.len())))
        }
    }
}

/// Reports rejected moves. Returns the moves that started.
async fn begin(
    cluster: &Cluster,
    moves: Vec<Move>,
    failed: &mut bool,
    output: &mut Output,
) -> anyhow::Result<Vec<Move>> {
    let mut by_broker: BTreeMap<BrokerId, Vec<Move>> = BTreeMap::new();
    for each in moves {
        by_broker.entry(each.broker).or_default().push(each);
    }
    let mut started = Vec::new();
    for (broker, moves) in by_broker {
        let targets: Vec<_> = moves.iter().map(|each| (&each.partition, each.directory.as_str())).collect();
        let results = cluster.move_replicas(broker, &targets).await?;
        for each in moves {
            if let Some(Err(error)) = results.get(&each.partition) {
                *failed = true;
                explain(cluster, &each, error, output).await?;
            } else {
                started.push(each);
            }
        }
    }
    Ok(started)
}

async fn explain(
    cluster: &Cluster,
    each: &Move,
    error: &ClientError,
    output: &mut Output,
) -> anyhow::Result<()> {
    let Move { partition, broker, directory } = each;
    if error.code() == Some(ErrorCode::LogDirNotFound) {
        let dirs = cluster.log_dirs(*broker, Some(&BTreeMap::new())).await?;
        let names: Vec<&str> = dirs.iter().map(|dir| dir.path.as_str()).collect();
        let names = names.join(", ");
        output.error(format_args!("broker {broker} has no log directory {directory}: it has {names}"));
    } else if error.code() == Some(ErrorCode::InvalidReplicaAssignment) {
        output.error(format_args!(
            "{partition} cannot move to {directory}: broker {broker} has cordoned it (cordoned.log.dirs)"
        ));
    } else if error.code() == Some(ErrorCode::KafkaStorageError) {
        // The response has no message.
        output.error(format_args!(
            "{partition} cannot move to {directory}: that disk or its quota lacks space or inodes, or a log directory is \
            offline; the log of broker {broker} says which"
        ));
    } else {
        output.error(error);
    }
    Ok(())
}

/// Waits until every move has completed or was abandoned. Returns whether any was abandoned.
async fn wait(
    args: &Args,
    cluster: &Cluster,
    mut moves: Vec<Move>,
    output: &mut Output,
) -> anyhow::Result<bool> {
    let clock = SystemClock::new();
    let bar = output.progress_bytes(0, "moving");
    let mut failed = false;
    let mut done_bytes = 0;
    let mut is_first = true;
    while !moves.is_empty() {
        if !is_first {
            clock.wait(POLL_INTERVAL).await;
        }
        is_first = false;
        let dirs = poll(cluster, &moves).await?;
        let mut total = done_bytes;
        let mut copied = done_bytes;
        let mut left = Vec::new();
        for each in moves {
            match state_of(&each, &dirs).with_context(|| format!("broker {}", each.broker))? {
                MoveState::Complete(bytes) => {
                    done_bytes += bytes;
                    report(args, &each, true, output)?;
                }
                MoveState::InProgress { of, bytes } => {
                    total += of;
                    copied += bytes.min(of);
                    left.push(each);
                }
                MoveState::Abandoned => {
                    failed = true;
                    let Move { partition, broker, directory } = &each;
                    let cause = match lack_of_space(&each, &dirs) {
                        Some(lack) => lack.to_string(),
                        None => format!(
                            "see the log of broker {broker}. If a quota has refused the copy, that log says how much to free"
                        ),
                    };
                    output.error(format_args!("{partition} is no longer moving to {directory}: {cause}"));
                }
            }
        }
        bar.set_length(total);
        bar.set_position(copied);
        moves = left;
    }
    bar.finish_and_clear();
    Ok(failed)
}

async fn poll(cluster: &Cluster, moves: &[Move]) -> anyhow::Result<Vec<LogDir>> {
    let mut requested: BTreeMap<BrokerId, BTreeMap<String, Vec<i32>>> = BTreeMap::new();
    for Move { partition, broker, .. } in moves {
        let topics = requested.entry(*broker).or_default();
        topics.entry(partition.topic.to_string()).or_default().push(partition.partition);
    }
    let mut dirs = Vec::new();
    for (broker, topics) in requested {
        dirs.extend(cluster.log_dirs(broker, Some(&topics)).await?);
    }
    Ok(dirs)
}

enum MoveState {
    /// The replica is in the target directory, with this size.
    Complete(u64),
    /// `bytes` of `of` are copied.
    InProgress { of: u64, bytes: u64 },
    /// The target directory has neither the replica nor a future replica.
    Abandoned,
}

fn state_of(each: &Move, dirs: &[LogDir]) -> anyhow::Result<MoveState> {
    let of_broker = dirs.iter().filter(|dir| dir.broker == Some(each.broker));
    let replicas: Vec<(&LogDir, &ReplicaSize)> = of_broker
        .flat_map(|dir| dir.replicas.iter().map(move |replica| (dir, replica)))
        .filter(|(_, replica)| replica.partition == each.partition)
        .collect();
    let bytes = |replica: &ReplicaSize| u64::try_from(replica.size_bytes).unwrap_or(0);
    let is_there = |dir: &LogDir| dir.path == each.directory;
    let there = replicas.iter().find(|(dir, _)| is_there(dir)).map(|(_, replica)| *replica);
    let current = replicas.iter().map(|(_, replica)| *replica).find(|replica| !replica.is_future);
    Ok(match (there, current) {
        (Some(replica), _) if !replica.is_future => MoveState::Complete(bytes(replica)),
        (Some(replica), current) => {
            MoveState::InProgress { of: current.map_or(0, bytes), bytes: bytes(replica) }
        }
        (None, Some(_)) => MoveState::Abandoned,
        (None, None) => anyhow::bail!("{} is in none of its log directories", each.partition),
    })
}

/// What the broker's own check says of a move, as far as it reports the sizes.
fn lack_of_space(each: &Move, dirs: &[LogDir]) -> Option<NoSpace> {
    let of_broker = || dirs.iter().filter(|dir| dir.broker == Some(each.broker));
    let bytes_in = |dir: &LogDir| {
        let replica = dir.replicas.iter().find(|replica| replica.partition == each.partition)?;
        u64::try_from(replica.size_bytes).ok()
    };
    let target = of_broker().find(|dir| dir.path == each.directory)?;
    let bytes = of_broker().filter(|dir| dir.path != each.directory).find_map(bytes_in)?;
    let total_bytes = u64::try_from(target.total_bytes?).ok()?;
    let usable_bytes = u64::try_from(target.usable_bytes?).ok()? + bytes_in(target).unwrap_or(0);
    Demand::of(bytes, Reserve::Untouched).check_against(DiskSpace { total_bytes, usable_bytes }).err()
}

fn report(args: &Args, each: &Move, moved: bool, output: &mut Output) -> anyhow::Result<()> {
    let Move { partition, broker, directory } = each;
    if args.json {
        output.json(&json!({
            "topic": partition.topic.as_str(),
            "partition": partition.partition,
            "broker": broker.0,
            "directory": directory,
            "moved": moved,
        }))?;
    } else {
        let words = if moved { "is in" } else { "is moving to" };
        output.info(format_args!("{partition} {words} {directory}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_names_partitions_and_a_directory() {
        let spec: MoveSpec = "orders:0,2=/disk=2/".parse().unwrap();
        assert_eq!((spec.partitions.topic.as_str(), spec.directory.as_str()), ("orders", "/disk=2"));
        for wrong in ["orders", "orders:0=", "=/disk2", "orders:x=/d"] {
            assert!(wrong.parse::<MoveSpec>().is_err(), "{wrong}");
        }
    }
}
