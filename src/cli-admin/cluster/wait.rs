//! `cluster wait`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_client::admin::Quorum;
use klamm_client::{Bootstrap, ClientError, ClientOptions, Cluster};
use klamm_observe::printable;
use klamm_types::print_duration;
use serde_json::json;

use super::snapshot::{Blocker, Snapshot};
use crate::disks::DiskTrouble;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The bounds of the timeout for one request, so that a node that does not answer cannot use up the whole wait.
const REQUEST_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// A former voter that has answered as an observer for this long has been removed for good.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Wait until it is safe to stop the next node.
///
/// That is when every broker is unfenced and answers, every replica is in sync, every voter has caught up with the
/// quorum's leader, the coordinators are loaded, and no partition is being reassigned. If a partition or the quorum is
/// then too small to lose a node, it exits with 4 at once, unless --allow-downtime is given. A broker whose disk is full or
/// has failed gets a warning.
#[derive(Debug, clap::Args)]
#[command(
    mut_arg("timeout", |timeout| timeout.default_value("10m").help("Exit with 4 if it is not safe after this time")),
    after_help = "\
Exit code 4: it is still not safe after --timeout, or a stop would cause an outage.

Examples:
  klamm cluster wait -b kafka1:9092,kafka2:9092,kafka3:9092
  klamm cluster wait --timeout 1h && ssh kafka2 systemctl restart klamm
  klamm cluster wait --timeout 0 --json      # checks once"
)]
pub(super) struct Args {
    /// Only warn of partitions and a quorum that would be unavailable during a stop
    #[arg(long)]
    allow_downtime: bool,

    /// Print one JSON object at the end: safe, waited_ms, waiting_for, obstacles, warnings, disks
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Polls a cluster, which may be unreachable at first.
struct Poller {
    bootstrap: Bootstrap,
    options: ClientOptions,
    cluster: Option<Cluster>,
    /// The nodes that have been voters during this wait, with the time when each was last one, or did not answer.
    voters: BTreeMap<i32, Duration>,
    /// Whether a quorum of two, which fails the command, first gets time to regain its third voter.
    awaits_third_voter: bool,
}

/// The result of one poll.
#[derive(Default)]
struct State {
    blockers: Vec<Blocker>,
    /// What waiting does not cure; known only once there are no blockers.
    interruptions: Vec<Blocker>,
    disk_troubles: Vec<DiskTrouble>,
    held_up_by_disks: BTreeSet<i32>,
}

impl Poller {
    async fn poll(&mut self) -> Result<State, ClientError> {
        let cluster = match &mut self.cluster {
            Some(cluster) => cluster,
            none => none.insert(Cluster::connect(self.bootstrap.clone(), self.options.clone()).await?),
        };
        let mut snapshot = Snapshot::take(cluster).await?;
        if let Some(quorum) = &snapshot.quorum {
            let now = cluster.clock().elapsed();
            let silent = snapshot.silent_brokers();
            let replaced = being_replaced(quorum, &silent, &mut self.voters, self.awaits_third_voter, now);
            snapshot.blockers.extend(replaced);
        }
        let disk_troubles = snapshot.disk_troubles.clone();
        if !snapshot.blockers.is_empty() {
            let held_up_by_disks = snapshot.held_up_by_disks();
            return Ok(State {
                blockers: snapshot.blockers,
                disk_troubles,
                held_up_by_disks,
                ..State::default()
            });
        }
        snapshot.check_complete(cluster).await?;
        let interruptions = match snapshot.min_in_sync(cluster).await {
            Ok(required) => snapshot.interruptions(None, &required),
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => {
                let found = format!("min.insync.replicas was not checked: {error}");
                let remedy = "allow this user to describe the topics' configurations";
                let mut known = snapshot.interruptions(None, &BTreeMap::new());
                known.push(Blocker::new("partitions", found, remedy));
                known
            }
        };
        Ok(State { interruptions, disk_troubles, ..State::default() })
    }
}

/// The leader replaces a voter's lost directory in two steps, between which the node is only an observer. It lists the
/// old directory as an observer too, but only if that has ever fetched from it. So beside two voters, any observer may
/// be the third.
fn being_replaced(
    quorum: &Quorum,
    silent_brokers: &[i32],
    voters: &mut BTreeMap<i32, Duration>,
    awaits_third_voter: bool,
    now: Duration,
) -> Vec<Blocker> {
    let lacks_voter = awaits_third_voter && quorum.voters().count() == 2;
    voters.extend(quorum.voters().map(|voter| (voter.id, now)));
    // The leader adds only a node that it reaches, and a new pod's name can have the old address for half a minute.
    for id in silent_brokers {
        voters.entry(*id).and_modify(|seen| *seen = now);
    }
    let mut observers = BTreeSet::new();
    for node in quorum.nodes.iter().filter(|node| quorum.role(node.id) == Some("observer")) {
        if !observers.insert(node.id) || lacks_voter {
            voters.entry(node.id).or_insert(now);
        }
    }
    observers.retain(|id| voters.get(id).is_some_and(|seen| now - *seen < REPLACEMENT_TIMEOUT));
    let blocker = |id| {
        Blocker::new(
            format_args!("voter {id}"),
            "it may be about to replace its lost directory",
            "keep it running",
        )
    };
    observers.into_iter().map(blocker).collect()
}

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let bootstrap = args.connection.servers()?;
    let timeout = args.connection.timeout.time;
    let mut options = args.connection.client_config(output)?.client;
    let request_timeout = timeout.clamp(REQUEST_TIMEOUT_MIN, REQUEST_TIMEOUT_MAX);
    options.bootstrap_timeout = request_timeout;
    options.connect_timeout = request_timeout;
    options.limit(request_timeout);
    block_on(0, async {
        let clock = options.clock.clone();
        let awaits_third_voter = !args.allow_downtime && timeout > REPLACEMENT_TIMEOUT;
        let mut poller =
            Poller { bootstrap, options, cluster: None, voters: BTreeMap::new(), awaits_third_voter };
        let start = clock.elapsed();
        let bar = output.progress_lines().add(Output::bar_of("{spinner} {elapsed} {wide_msg}", ""));
        bar.enable_steady_tick(POLL_INTERVAL);
        let mut reported_subjects = Vec::new();
        let mut reported_disks = BTreeSet::new();
        let state = loop {
            let polled = poller.poll().await;
            let is_over = clock.elapsed() - start >= timeout;
            let state = match polled {
                Ok(state) => state,
                Err(error) if error.is_transient() && !(is_over && poller.cluster.is_none()) => {
                    let blocker = Blocker::new("cluster", error, "start the brokers");
                    State { blockers: vec![blocker], ..State::default() }
                }
                Err(error) => {
                    bar.finish_and_clear();
                    return Err(error.into());
                }
            };
            // The wait may last for as long as the disk stays so.
            for trouble in &state.disk_troubles {
                if reported_disks.insert(trouble.clone()) {
                    bar.suspend(|| output.warn(trouble));
                }
            }
            if state.blockers.is_empty() || is_over {
                break state;
            }
            let reasons: Vec<String> =
                state.blockers.iter().map(|it| format!("{} ({})", it.subject, it.found)).collect();
            let message = format!("waiting for {}", reasons.join(", "));
            let subjects: Vec<String> = state.blockers.into_iter().map(|it| it.subject).collect();
            if !bar.is_hidden() {
                bar.set_message(printable(&message).into_owned());
            } else if subjects != reported_subjects {
                output.info(message);
                reported_subjects = subjects;
            }
            clock.wait(POLL_INTERVAL).await;
        };
        bar.finish_and_clear();
        report(&state, clock.elapsed() - start, args, output)
    })
}

fn report(state: &State, waited: Duration, args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let (lasting, warnings) =
        state.interruptions.split_at(if args.allow_downtime { 0 } else { state.interruptions.len() });
    let is_safe = state.blockers.is_empty() && lasting.is_empty();
    let waited_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
    if args.json {
        let objects = |blockers: &[Blocker]| -> Vec<_> {
            let object =
                |it: &Blocker| json!({ "subject": it.subject, "found": it.found, "remedy": it.remedy });
            blockers.iter().map(object).collect()
        };
        let of_disk =
            |it: &DiskTrouble| Blocker::new(format_args!("broker {}", it.broker), it.found(), it.remedy());
        output.json(&json!({
            "safe": is_safe,
            "waited_ms": waited_ms,
            "waiting_for": objects(&state.blockers),
            "obstacles": objects(lasting),
            "warnings": objects(warnings),
            "disks": objects(&Vec::from_iter(state.disk_troubles.iter().map(of_disk))),
        }))?;
    } else {
        for blocker in state.blockers.iter().chain(&state.interruptions) {
            let remedy = blocker.remedy_beside(&state.held_up_by_disks);
            output.warn(format_args!("{}: {}; {remedy}", blocker.subject, blocker.found));
        }
        let waited = print_duration(Duration::from_millis(waited_ms));
        match (is_safe, state.interruptions.is_empty()) {
            (true, true) => output.info("it is safe to stop the next node"),
            (true, false) => output.info("every node has caught up"),
            (false, false) => output.error(format_args!(
                "every node has caught up, but stopping one can cause an outage; to accept that, give --allow-downtime"
            )),
            (false, true) => output.error(format_args!("after {waited} it is still not safe to stop a node")),
        }
    }
    Ok(if is_safe { Exit::Done } else { Exit::Condition })
}

#[cfg(test)]
mod tests {
    use klamm_client::admin::QuorumMember;

    use super::*;

    fn quorum(roles: &[(i32, &'static str)]) -> Quorum {
        let member = |&(id, role)| QuorumMember {
            id,
            role,
            address: None,
            directory: None,
            end_offset: None,
            last_fetch_ms: None,
            last_caught_up_ms: None,
        };
        Quorum { leader_epoch: 1, high_watermark: 1, nodes: roles.iter().map(member).collect() }
    }

    #[test]
    fn a_voter_between_its_two_directories_is_waited_for_but_not_forever() {
        let between =
            quorum(&[(1, "leader"), (2, "voter"), (3, "observer"), (3, "observer"), (4, "observer")]);
        let mut voters = BTreeMap::new();
        let blockers = being_replaced(&between, &[], &mut voters, false, Duration::ZERO);
        assert_eq!(blockers.iter().map(|it| it.subject.as_str()).collect::<Vec<_>>(), ["voter 3"]);
        assert!(being_replaced(&between, &[], &mut voters, false, REPLACEMENT_TIMEOUT).is_empty());
        let after = quorum(&[(1, "leader"), (2, "voter"), (3, "voter"), (3, "observer"), (3, "observer")]);
        assert!(being_replaced(&after, &[], &mut BTreeMap::new(), true, Duration::ZERO).is_empty());
    }

    #[test]
    fn a_new_leader_that_never_heard_of_the_old_directory_is_waited_for_too() {
        let between = quorum(&[(1, "leader"), (2, "voter"), (3, "observer")]);
        let mut voters = BTreeMap::new();
        assert!(being_replaced(&between, &[], &mut voters, false, Duration::ZERO).is_empty());
        assert_eq!(being_replaced(&between, &[], &mut voters, true, Duration::ZERO).len(), 1);
        assert!(being_replaced(&between, &[], &mut voters, true, REPLACEMENT_TIMEOUT).is_empty());
    }

    #[test]
    fn the_time_for_a_replacement_begins_when_the_node_answers() {
        let between = quorum(&[(1, "leader"), (2, "voter"), (3, "observer")]);
        let mut voters = BTreeMap::new();
        let mut blockers = |silent: &[i32], seconds| {
            being_replaced(&between, silent, &mut voters, true, Duration::from_secs(seconds)).len()
        };
        assert_eq!(
            [blockers(&[3], 0), blockers(&[3], 30), blockers(&[], 31), blockers(&[], 40)],
            [1, 1, 1, 0]
        );
    }
}
