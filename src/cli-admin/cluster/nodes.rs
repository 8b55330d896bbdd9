//! `cluster nodes`, `cluster id` and `cluster unregister`.

use klamm_cli_base::args::{Connection, DryRun};
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::{Output, Severity, Table};
use klamm_cli_base::programs::{self, Program};
use klamm_client::admin::{Quorum, QuorumMember, RegisteredBroker, concurrently};
use klamm_client::{Cluster, ClusterMetadata, Topics};
use klamm_types::{BrokerId, Collect as _, suggest};
use serde_json::json;

/// Show the nodes of the cluster: address, rack, state, role and program.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A fenced broker is registered, but down or not ready. Clusters before Kafka 4.0 do not list fenced brokers.
The program is klamm or kafka. It is unknown if the node does not answer, unless it last registered as klamm.

Exit code 4: with --fail-if-fenced, a broker is fenced or does not respond.

Examples:
  klamm cluster nodes
  klamm cluster nodes | grep kafka
  klamm cluster nodes --json | jq 'select(.fenced)'
  klamm cluster nodes --fail-if-fenced || alert")]
pub(super) struct Args {
    /// Exit with 4 if a broker is fenced or does not respond, and with 1 if the quorum has no leader
    #[arg(long)]
    fail_if_fenced: bool,

    /// Print one JSON object per line: node, host, port, rack, state, fenced, quorum, replicas, leaders, program, version
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Print the cluster id.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm cluster id
  klamm serve -d data --node 4 --cluster-id \"$(klamm cluster id -b kafka1:9092)\"")]
pub(super) struct IdArgs {
    /// Print one JSON object: cluster
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Unregister a broker that has been removed permanently.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A running broker registers itself again. Move its partitions away first: 'klamm reassign plan --decommission ID'.

Examples:
  klamm cluster unregister 3             # shows what it would do
  klamm cluster unregister 3 --execute")]
pub(super) struct UnregisterArgs {
    /// Broker id
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: i32,

    /// Unregister the broker; without this, only show what would change
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Print one JSON object: broker, replicas, unregistered
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn show(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let cluster = args.connection.current_cluster(args.fail_if_fenced, output).await?;
        let (cluster_id, registered) = cluster.registered_brokers().await?;
        let metadata = cluster.metadata(Topics::All).await?;
        let quorum = match cluster.retrying_for(args.connection.timeout.time).quorum().await {
            Ok(quorum) => Some(quorum),
            Err(error) => {
                // A managed cluster, or one with ZooKeeper, has no quorum to show.
                let severity = if error.is_refusal() { Severity::Warning } else { Severity::Failure };
                output.report(severity, format_args!("cannot describe the quorum: {error}"));
                None
            }
        };
        let voters = quorum.iter().flat_map(Quorum::voters).map(|voter| (voter.id, voter.address.clone()));
        let nodes = registered.keys().map(|&id| (id, None)).chain(voters).collect_map();
        let checked = registered.values().filter(|broker| args.fail_if_fenced && !broker.is_fenced);
        let (programs, silent) =
            tokio::join!(programs::of_nodes(&cluster, &nodes), silent(&cluster, checked));
        let role = |id| quorum.as_ref().and_then(|quorum| quorum.role(id));
        let brokers = registered.values().map(|broker| Row::of_broker(broker, role(broker.id), &metadata));
        let members = quorum.iter().flat_map(|quorum| &quorum.nodes);
        let controllers = members.filter(|node| !registered.contains_key(&node.id)).map(Row::of_controller);

        let mut table =
            Table::new([">NODE", "ADDRESS", "RACK", "STATE", "QUORUM", ">REPLICAS", ">LEADERS", "PROGRAM"]);
        for Row { id, mut object, cells } in brokers.chain(controllers) {
            let program = programs.get(&id);
            if args.json {
                object["program"] = json!(program.map(Program::name));
                object["version"] = json!(program.and_then(Program::version));
                output.json(&object)?;
                continue;
            }
            let program = program.map_or_else(|| "unknown".to_owned(), ToString::to_string);
            table.row(cells.into_iter().chain([program]));
        }
        output.table(&table)?;
        if !args.json {
            output.info(format_args!("cluster {cluster_id}"));
        }
        silent.iter().for_each(|message| output.warn(message));
        let is_any_down = !silent.is_empty() || registered.values().any(|broker| broker.is_fenced);
        Ok(if args.fail_if_fenced && is_any_down { Exit::Condition } else { Exit::Done })
    })
}

/// A message for each broker that does not respond. The controller fences it only when its session ends.
async fn silent(cluster: &Cluster, brokers: impl Iterator<Item = &RegisteredBroker>) -> Vec<String> {
    let found = concurrently(brokers.map(|broker| broker.id), |id| {
        let cluster = cluster.briefly();
        async move {
            let error = cluster.api_versions(BrokerId(id)).await.err()?;
            Some(format!("broker {id} does not respond, although it is not fenced yet: {error}"))
        }
    });
    found.await.into_iter().flatten().collect()
}

/// A node as JSON and as text, without its program.
struct Row {
    id: i32,
    object: serde_json::Value,
    cells: [String; 7],
}

impl Row {
    fn of_broker(broker: &RegisteredBroker, role: Option<&str>, metadata: &ClusterMetadata) -> Self {
        let partitions = || metadata.topics.values().flat_map(|topic| &topic.partitions);
        let is_it = |id: &BrokerId| id.0 == broker.id;
        let replicas = partitions().filter(|one| one.replicas.iter().any(is_it)).count();
        let leaders = partitions().filter(|one| one.leader.as_ref().is_some_and(is_it)).count();
        let state = if broker.is_fenced { "fenced" } else { "active" };
        let object = json!({
            "node": broker.id,
            "host": broker.host,
            "port": broker.port,
            "rack": broker.rack,
            "state": state,
            "fenced": broker.is_fenced,
            "quorum": role,
            "replicas": replicas,
            "leaders": leaders,
        });
        let cells = [
            broker.id.to_string(),
            format!("{}:{}", broker.host, broker.port),
            broker.rack.clone().unwrap_or_default(),
            state.to_owned(),
            role.unwrap_or_default().to_owned(),
            replicas.to_string(),
            leaders.to_string(),
        ];
        Self { id: broker.id, object, cells }
    }

    /// A controller that is not a broker.
    fn of_controller(node: &QuorumMember) -> Self {
        let object = json!({ "node": node.id, "state": "controller", "quorum": node.role });
        let id = node.id.to_string();
        let address = node.address.clone().unwrap_or_default();
        let cells = [&id, &address, "", "controller", node.role, "", ""].map(str::to_owned);
        Self { id: node.id, object, cells }
    }
}

pub(super) fn show_id(args: &IdArgs, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let (id, _) = cluster.registered_brokers().await?;
        if args.json {
            output.json(&json!({ "cluster": id }))?;
        } else {
            output.line(id)?;
        }
        Ok(Exit::Done)
    })
}

pub(super) fn unregister(args: &UnregisterArgs, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let id = args.broker;
        let (_, registered) = cluster.registered_brokers().await?;
        let Some(broker) = registered.get(&id) else {
            let there: Vec<String> = registered.keys().map(ToString::to_string).collect();
            anyhow::bail!("broker {id} does not exist: the cluster has {}", there.join(","));
        };
        let metadata = cluster.metadata(Topics::All).await?;
        let partitions = metadata.topics.values().flat_map(|topic| &topic.partitions);
        let replicas = partitions.filter(|one| one.replicas.iter().any(|one| one.0 == id)).count();
        if replicas > 0 {
            output.warn(format_args!(
                "broker {id} still has {replicas} replicas: {} moves them away",
                suggest!("reassign plan --decommission {}", id)
            ));
        }
        if !broker.is_fenced {
            output.warn(format_args!("broker {id} is running: it will register again when it next starts"));
        }
        if args.execute {
            cluster.unregister_broker(BrokerId(id)).await?;
        }
        if args.json {
            let object = json!({ "broker": id, "replicas": replicas, "unregistered": args.execute });
            output.json(&object)?;
        } else if args.execute {
            output.info(format_args!("broker {id} is unregistered"));
        } else {
            output.info(format_args!("broker {id} would be unregistered; add --execute to do it"));
        }
        Ok(Exit::Done)
    })
}
