//! `cluster quorum`, `cluster add-voter` and `cluster remove-voter`.

use std::time::Duration;

use klamm_cli_base::args::{Connection, DryRun};
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::{Output, Table};
use klamm_client::admin::{Quorum, QuorumMember, VoterEndpoint};
use klamm_types::{Uuid, print_duration};
use serde_json::json;

const SILENCE_MS_MAX: i64 = 10_000;

/// Show the controller quorum: leader, voters, observers and their lag.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit code 4: with --fail-above, a voter's lag exceeds it, or a voter has not fetched for 10s.

Examples:
  klamm cluster quorum
  klamm cluster quorum --json | jq 'select(.role == \"voter\")'
  klamm cluster quorum --fail-above 1000 || alert")]
pub(super) struct Args {
    /// Exit with 4 if a voter lags by more than this many records
    #[arg(long, value_name = "N")]
    fail_above: Option<i64>,

    /// Print one JSON object per line: node, role, directory, end_offset, lag, last_fetch_ms, last_caught_up_ms, leader_epoch,
    /// high_watermark
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Add a controller as a voter of the quorum.
///
/// Start the node first, so that 'klamm cluster quorum' shows it as an observer with its directory id.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm cluster quorum      # shows the observers and their directory ids
  klamm cluster add-voter 4 --directory mXJmoq9CT3uoKpLeYT9eXQ --listener CONTROLLER=10.0.0.4:9093")]
pub(super) struct AddArgs {
    /// Node id
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,

    /// Directory id, as shown by 'klamm cluster quorum' [default: the observer's current directory id]
    #[arg(long, value_name = "UUID")]
    directory: Option<Uuid>,

    /// Address of its controller listener; may be repeated
    #[arg(long, required = true, value_name = "NAME=HOST:PORT", value_parser = parse_endpoint)]
    listener: Vec<VoterEndpoint>,

    /// Print one JSON object: node, directory, voter
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Remove a controller from the voters of the quorum.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm cluster remove-voter 4             # shows what it would do
  klamm cluster remove-voter 4 --execute")]
pub(super) struct RemoveArgs {
    /// Node id
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    node: i32,

    /// Directory id [default: the voter's current directory id]
    #[arg(long, value_name = "UUID")]
    directory: Option<Uuid>,

    /// Remove the voter; without this, only show what would change
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Print one JSON object: node, directory, voter
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Parses `CONTROLLER=HOST:PORT`.
fn parse_endpoint(text: &str) -> Result<VoterEndpoint, String> {
    let parts = || {
        // Kafka writes NAME://HOST:PORT.
        let (name, address) = text.split_once("://").or_else(|| text.split_once('='))?;
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let port = port.parse().ok().filter(|&port| port != 0)?;
        let is_whole = !name.is_empty() && !host.is_empty();
        is_whole.then(|| VoterEndpoint { name: name.to_owned(), host: host.to_owned(), port })
    };
    parts().ok_or_else(|| "NAME=HOST:PORT is expected".to_owned())
}

pub(super) fn show(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let cluster = args.connection.current_cluster(args.fail_above.is_some(), output).await?;
        let quorum = cluster.quorum().await?;
        let now_ms = cluster.options().clock.now_ms();
        let mut table =
            Table::new([">NODE", "ROLE", "ADDRESS", "DIRECTORY", ">END", ">LAG", ">FETCHED", ">CAUGHT UP"]);
        let latest_fetch_ms = quorum.voters().filter_map(|voter| voter.last_fetch_ms).max();
        let mut is_behind = false;
        for member in &quorum.nodes {
            let lag = quorum.lag(member);
            let is_voter = member.role != "observer";
            // A dead voter of an idle quorum falls behind only slowly.
            let is_silent = member.role == "voter"
                && member.last_fetch_ms < latest_fetch_ms.map(|ms| ms - SILENCE_MS_MAX);
            is_behind |=
                is_voter && args.fail_above.is_some_and(|most| is_silent || lag.is_none_or(|lag| lag > most));
            if args.json {
                output.json(&as_json(&quorum, member))?;
                continue;
            }
            let ago = |at: Option<i64>| match (member.role, at) {
                ("leader", _) | (_, None) => String::new(),
                (_, Some(at)) => {
                    let ago = u64::try_from(now_ms - at).unwrap_or(0);
                    format!("{} ago", print_duration(Duration::from_millis(ago.max(1))))
                }
            };
            let text = |number: Option<i64>| number.map(|number| number.to_string()).unwrap_or_default();
            table.row([
                member.id.to_string(),
                member.role.to_owned(),
                member.address.clone().unwrap_or_default(),
                member.directory.map(|id| id.to_string()).unwrap_or_default(),
                text(member.end_offset),
                text(lag),
                ago(member.last_fetch_ms),
                ago(member.last_caught_up_ms),
            ]);
        }
        output.table(&table)?;
        if !args.json {
            let leader = quorum.leader().map_or_else(|| "no node".to_owned(), |leader| leader.id.to_string());
            output.info(format_args!(
                "{leader} is the leader in epoch {}; the high watermark is {}",
                quorum.leader_epoch, quorum.high_watermark
            ));
        }
        Ok(if is_behind { Exit::Condition } else { Exit::Done })
    })
}

fn as_json(quorum: &Quorum, member: &QuorumMember) -> serde_json::Value {
    json!({
        "node": member.id,
        "role": member.role,
        "address": member.address,
        "directory": member.directory.map(|id| id.to_string()),
        "end_offset": member.end_offset,
        "lag": quorum.lag(member),
        "last_fetch_ms": member.last_fetch_ms,
        "last_caught_up_ms": member.last_caught_up_ms,
        "leader_epoch": quorum.leader_epoch,
        "high_watermark": quorum.high_watermark,
    })
}

pub(super) fn add(args: &AddArgs, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let quorum = cluster.quorum().await?;
        if quorum.role(args.node).is_some_and(|role| role != "observer") {
            anyhow::bail!("node {} is already a voter", args.node);
        }
        let Some(directory) = directory_of(&quorum, args.node, args.directory, "observer") else {
            anyhow::bail!(
                "node {} is not an observer of the quorum, or does not report its directory id: start it as a controller, \
                 or specify '--directory'",
                args.node
            );
        };
        cluster.add_voter(args.node, directory, &args.listener).await?;
        report_change(args.node, directory, true, true, args.json, output)
    })
}

pub(super) fn remove(args: &RemoveArgs, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let cluster = args.connection.cluster(output).await?;
        let quorum = cluster.quorum().await?;
        if quorum.role(args.node).is_none_or(|role| role == "observer") {
            anyhow::bail!("node {} is not a voter", args.node);
        }
        let directory = directory_of(&quorum, args.node, args.directory, "voter").unwrap_or_default();
        if args.execute {
            cluster.remove_voter(args.node, directory).await?;
        }
        report_change(args.node, directory, false, args.execute, args.json, output)
    })
}

/// After a disk replacement the leader briefly lists both directory ids. The one that fetched last is current.
fn directory_of(quorum: &Quorum, node: i32, given: Option<Uuid>, role: &str) -> Option<Uuid> {
    let is_it =
        |member: &&QuorumMember| member.id == node && (member.role == "observer") == (role == "observer");
    given.or_else(|| quorum.nodes.iter().filter(is_it).max_by_key(|member| member.last_fetch_ms)?.directory)
}

fn report_change(
    node: i32,
    directory: Uuid,
    voter: bool,
    done: bool,
    json: bool,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    if json {
        let is_voter = if done { voter } else { !voter };
        output.json(&json!({ "node": node, "directory": directory.to_string(), "voter": is_voter }))?;
    } else {
        output.info(match (voter, done) {
            (true, _) => format!("node {node} is now a voter"),
            (false, true) => format!("node {node} is no longer a voter"),
            (false, false) => format!("node {node} would be removed from the voters; add --execute to do it"),
        });
    }
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_whose_disk_was_replaced_is_known_by_the_directory_it_fetches_with() {
        let member = |directory: u8, last_fetch_ms| QuorumMember {
            id: 3,
            role: "observer",
            address: None,
            directory: Some(Uuid([directory; 16])),
            end_offset: Some(1),
            last_fetch_ms,
            last_caught_up_ms: None,
        };
        for nodes in [vec![member(1, Some(5)), member(2, Some(9))], vec![member(2, Some(9)), member(1, None)]]
        {
            let quorum = Quorum { leader_epoch: 1, high_watermark: 1, nodes };
            assert_eq!(directory_of(&quorum, 3, None, "observer"), Some(Uuid([2; 16])));
            assert_eq!(directory_of(&quorum, 3, None, "voter"), None);
        }
    }

    #[test]
    fn an_endpoint_has_a_name_and_an_address() {
        let endpoint = |text: &str| parse_endpoint(text).map(|e| (e.name, e.host, e.port));
        assert_eq!(endpoint("CONTROLLER=h:9093"), Ok(("CONTROLLER".into(), "h".into(), 9093)));
        assert_eq!(endpoint("C://[::1]:1"), Ok(("C".into(), "::1".into(), 1)));
        for wrong in ["h:9093", "C=h", "=h:1", "C=:1", "C=h:0", "C=h:x"] {
            assert!(endpoint(wrong).is_err(), "{wrong}");
        }
    }
}
