//! `klamm log-dirs`: the replicas, sizes and free space of the brokers' log directories.

mod relocate;

use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::partitions::{expand, expand_in_cluster};
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_client::admin::LogDir;
use klamm_client::{Cluster, Topics};
use klamm_types::{BrokerId, ByteSize, TopicPartition};
use serde_json::json;

/// Show the size, free space and lag of log directories, and move partitions between them.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  klamm log-dirs -d data
  klamm log-dirs orders --partitions
  klamm log-dirs --broker 1 --broker 2 --json
  klamm log-dirs -d /var/lib/klamm --partitions
  klamm log-dirs move orders:0=/disk2"
)]
pub struct Args {
    #[command(subcommand)]
    action: Option<Action>,

    /// Only these topics and partitions: orders, orders:0,2-4, web*, ^regex [default: all]
    #[arg(value_name = "TOPIC[:PARTITIONS]")]
    topics: Vec<TopicSelector>,

    /// Only these brokers [default: all]
    #[arg(long, value_name = "ID", conflicts_with = "dir")]
    broker: Vec<i32>,

    /// Print one line per partition instead of one per directory
    #[arg(short, long)]
    partitions: bool,

    /// Print one JSON object per directory
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    Move(relocate::Args),
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    if let Some(Action::Move(args)) = &args.action {
        return relocate::run(args, output);
    }
    match args.connection.target()? {
        Target::Dir(dir) => {
            let directory = open_directory(&dir, output)?;
            let mut dirs = directory.log_dirs()?;
            let named = selector::resolve_in_directory(&directory, &args.topics)?;
            let is_selected =
                |it: &TopicPartition| selector::selects(&args.topics, it.topic.as_str(), it.partition);
            dirs.iter_mut().for_each(|dir| dir.replicas.retain(|replica| is_selected(&replica.partition)));
            let mut own = directory.own_partitions(|topic| {
                args.topics.is_empty() || args.topics.iter().any(|it| it.has_topic(topic))
            });
            own.retain(is_selected);
            directory.report_damage(&own);
            let exit = print(args, &dirs, output)?;
            let (_, complete) = expand(&named, |topic| directory.partitions_of(topic), output);
            Ok(if complete { exit } else { Exit::Failed })
        }
        Target::Cluster(_) => block_on(0, describe(args, output)),
    }
}

async fn describe(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let cluster = args.connection.cluster(output).await?;
    let mut failed = false;
    let requested = match args.topics.as_slice() {
        [] => None,
        selectors => {
            let named = selector::resolve_in_cluster(&cluster, selectors).await?;
            let (partitions, complete) = expand_in_cluster(&cluster, &named, output).await?;
            failed = !complete;
            let mut requested = BTreeMap::<String, Vec<i32>>::new();
            for TopicPartition { topic, partition } in partitions {
                requested.entry(topic.to_string()).or_default().push(partition);
            }
            Some(requested)
        }
    };
    let brokers: Vec<BrokerId> = match args.broker.as_slice() {
        [] => running_brokers(&cluster, &args.topics, output).await?,
        brokers => brokers.iter().copied().map(BrokerId).collect(),
    };
    let mut dirs = Vec::new();
    for broker in brokers {
        match cluster.log_dirs(broker, requested.as_ref()).await {
            Ok(found) => dirs.extend(found),
            Err(error) => {
                failed = true;
                output.error(error);
            }
        }
    }
    let exit = print(args, &dirs, output)?;
    Ok(if failed { Exit::Failed } else { exit })
}

/// Reports the brokers that are down, if they have a replica of `topics`.
async fn running_brokers(
    cluster: &Cluster,
    topics: &[TopicSelector],
    output: &mut Output,
) -> anyhow::Result<Vec<BrokerId>> {
    let metadata = cluster.metadata(Topics::All).await?;
    let mut with_replicas = BTreeSet::<BrokerId>::new();
    for (name, topic) in &metadata.topics {
        for partition in topic.partitions.iter().filter(|it| selector::selects(topics, name, it.partition)) {
            with_replicas.extend(&partition.replicas);
        }
    }
    for broker in with_replicas.iter().filter(|broker| !metadata.brokers.contains_key(*broker)) {
        output.error(format_args!(
            "broker {broker} is down, so its replicas are left out; --broker selects others"
        ));
    }
    Ok(metadata.brokers.keys().copied().collect())
}

/// An offline directory fails the command.
fn print(args: &Args, dirs: &[LogDir], output: &mut Output) -> anyhow::Result<Exit> {
    if args.json {
        for dir in dirs {
            output.json(&as_json(dir))?;
        }
    } else if args.partitions {
        output.table(&partition_table(dirs))?;
    } else {
        output.table(&directory_table(dirs))?;
    }
    for dir in dirs {
        if let Some(error) = &dir.error {
            let broker = dir.broker.map(|broker| format!("broker {broker}: ")).unwrap_or_default();
            output.error(format_args!("{broker}{}: {error}", dir.path));
        }
    }
    Ok(Exit::failed_if(dirs.iter().any(|dir| dir.error.is_some())))
}

fn size_of(dir: &LogDir) -> i64 {
    dir.replicas.iter().map(|replica| replica.size_bytes).sum()
}

fn bytes(number: i64) -> ByteSize {
    ByteSize(u64::try_from(number).unwrap_or(0))
}

fn broker_text(dir: &LogDir) -> String {
    dir.broker.map(|broker| broker.to_string()).unwrap_or_default()
}

fn directory_table(dirs: &[LogDir]) -> Table {
    let mut table = Table::new([">BROKER", "DIRECTORY", ">REPLICAS", ">SIZE", ">FREE", ">TOTAL", "STATE"]);
    for dir in dirs {
        let known = |number: Option<i64>| number.map(|number| bytes(number).to_string()).unwrap_or_default();
        let state = match (&dir.error, dir.is_cordoned) {
            (Some(_), _) => "offline",
            (None, true) => "cordoned",
            (None, false) => "online",
        };
        table.row([
            broker_text(dir),
            dir.path.clone(),
            dir.replicas.len().to_string(),
            bytes(size_of(dir)).to_string(),
            known(dir.usable_bytes),
            known(dir.total_bytes),
            state.to_owned(),
        ]);
    }
    table
}

fn partition_table(dirs: &[LogDir]) -> Table {
    let mut table = Table::new([">BROKER", "DIRECTORY", "TOPIC", ">PARTITION", ">SIZE", ">LAG", "FUTURE"]);
    for dir in dirs {
        for replica in &dir.replicas {
            table.row([
                broker_text(dir),
                dir.path.clone(),
                replica.partition.topic.to_string(),
                replica.partition.partition.to_string(),
                bytes(replica.size_bytes).to_string(),
                replica.offset_lag.to_string(),
                if replica.is_future { "yes".to_owned() } else { String::new() },
            ]);
        }
    }
    table
}

fn as_json(dir: &LogDir) -> serde_json::Value {
    let partitions = dir.replicas.iter().map(|replica| {
        json!({
            "topic": replica.partition.topic.as_str(),
            "partition": replica.partition.partition,
            "size_bytes": replica.size_bytes,
            "offset_lag": replica.offset_lag,
            "is_future": replica.is_future,
        })
    });
    json!({
        "broker": dir.broker.map(|broker| broker.0),
        "directory": dir.path,
        "error": dir.error,
        "size_bytes": size_of(dir),
        "usable_bytes": dir.usable_bytes,
        "total_bytes": dir.total_bytes,
        "is_cordoned": dir.is_cordoned,
        "partitions": partitions.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use klamm_client::admin::ReplicaSize;
    use klamm_types::TopicPartition;

    use super::*;

    #[test]
    fn a_directory_is_a_row_with_its_totals() {
        let replica = |name: &str, size_bytes| ReplicaSize {
            partition: TopicPartition::from_dir_name(name).unwrap(),
            size_bytes,
            offset_lag: 0,
            is_future: false,
            tier: None,
        };
        let dir = LogDir {
            broker: Some(BrokerId(1)),
            path: "/data".to_owned(),
            error: None,
            total_bytes: Some(10 << 30),
            usable_bytes: None,
            is_cordoned: false,
            replicas: vec![replica("a-0", 1024), replica("a-1", 512)],
        };
        let mut output = Output::in_memory();
        output.table(&directory_table(std::slice::from_ref(&dir))).unwrap();
        let expected = "\
BROKER  DIRECTORY  REPLICAS    SIZE  FREE   TOTAL  STATE
     1  /data             2  1.5KiB     -  10GiB  online
";
        // Columns are as wide as their widest cell.
        assert_eq!(
            output.text().split_whitespace().collect::<Vec<_>>(),
            expected.split_whitespace().collect::<Vec<_>>()
        );
        assert_eq!(as_json(&dir)["partitions"][1]["topic"], "a");
    }
}
