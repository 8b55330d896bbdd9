//! A node of a stopped cluster is damaged, is mended as klamm advises, and rejoins. Every replica must then have every record.

use super::super::check::Violation;
use super::super::shell::{BACKGROUND, Shell};
use super::advice::User;
use super::harms;
use super::original::{FLAGS, Original, PARTITIONS, TOPICS};
use super::plan::Wreck;
use super::rule::Reading;
use super::tally::{Effect, Tally};
use crate::support::ports::free_port;
use crate::support::random::Random;

const NODES: [&str; 3] = ["d1", "d2", "d3"];
const CLUSTER_FLAGS: &str = "--set broker.heartbeat.interval.ms=100 --set replica.fetch.backoff.ms=50";
const AWAIT_SYNC: &str = "await $$ 'klamm topics describe --under-replicated --fail-if-any $at > /dev/null'";

/// The first node stops before the others, and so is the only one that has surely left the ISR.
pub fn write_cluster(shell: &mut Shell) -> Result<(), Violation> {
    let quorum = [1, 2, 3].map(|id| format!("{id}@127.0.0.1:{}", free_port())).join(",");
    let addresses = NODES.map(|_| format!("127.0.0.1:{}", free_port()));
    shell.must(&format!(
        "addresses=(- {}); at='-b {} --timeout 60s'",
        addresses.join(" "),
        addresses.join(",")
    ))?;
    shell.must(&format!(
        r#"start() {{
  for n; do
    rm -f ready$n; {BACKGROUND} klamm serve -d d$n --node $n --quorum {quorum} --listen ${{addresses[n]}} {FLAGS} {CLUSTER_FLAGS} > ready$n 2> node$n.log & nodes[n]=$!
  done
  for n; do await ${{nodes[n]}} "[ -s ready$n ]" || {{ cat node$n.log >&2; return 1; }}; done
}}"#
    ))?;
    shell.must(
        "start 1 2 3 && klamm topics create orders --replica-assignment 1:2:3,2:3:1 $at && \
         klamm topics create paid trimmed --replica-assignment 3:1:2 $at && \
         klamm topics create state --replica-assignment 1:3:2 --config cleanup.policy=compact --config min.cleanable.dirty.ratio=1 $at",
    )?;
    shell.must("round 60 old && abort 1 && round 50 old && round 40 old && round 30 keep")?;
    shell.must(&format!("klamm offsets trim trimmed:0=180 --execute $at && {AWAIT_SYNC}"))?;
    shell.must("kill ${nodes[1]}; wait ${nodes[1]}; kill ${nodes[2]} ${nodes[3]}; wait")?;
    shell.must("for n in 1 2 3; do mv d$n clean$n; done; ln -s clean1 whole")?;
    Ok(())
}

pub fn run(
    shell: &mut Shell,
    original: &Original,
    wreck: &Wreck,
    tally: &mut Tally,
) -> Result<(), Violation> {
    let random = &mut Random::from_seed(!wreck.seed);
    let mut others = Vec::from(NODES.map(str::to_owned));
    let id = 1 + random.below(NODES.len());
    let dir = others.remove(id - 1);
    shell.must("rm -rf d[123]*; for n in 1 2 3; do cp -a clean$n d$n; done")?;
    harms::cause(shell, &dir, wreck, random, tally)?;
    let has_lost_records = original.intact_in(&shell.path(&dir)) != original.records;
    others.truncate(wreck.copies.len());
    let mut user = User::new(&dir, others);
    let must_fetch = loop {
        let output = user.run(shell, &format!("klamm verify -q {dir}"))?;
        if output.code == 0 || user.is_told_to_start() {
            break output.code != 0;
        }
        user.follow_advice(shell, &output)?;
    };
    start(shell, id).and_then(|()| rejoin(shell)).map_err(|violation| violation.with(&user.said))?;
    let reading = Reading::of(shell, "$at", &user.said)?;
    shell.run("kill -9 ${nodes[@]}; wait")?;
    reading.require(&original.records, "the cluster hides a record that two replicas had", |it| {
        reading.has(it)
    })?;
    for node in NODES {
        let intact = original.intact_in(&shell.path(node));
        reading.require(&original.records, "a replica is in sync with a hole", |it| intact.contains(it))?;
    }
    tally.count_if(Effect::RejoinedAfterMove, has_lost_records && user.has_run("mv "));
    tally.count_if(Effect::RejoinedAfterRepair, has_lost_records && !must_fetch && user.has_run("--from"));
    Ok(())
}

/// The user does not wait for another leader. So the damaged node may refuse to start, if it says how to get one.
fn start(shell: &mut Shell, id: usize) -> Result<(), Violation> {
    let output = shell.run(&format!("start {} {id}", "1 2 3".replace(&id.to_string(), "")))?;
    if output.code == 0 {
        return Ok(());
    }
    if !output.stderr.contains("--unclean --execute") {
        return Err(Violation::new("a broker does not start", &output));
    }
    shell.must(&format!(
        "klamm cluster elect-leaders {} --unclean --execute $at && start {id}",
        TOPICS.join(" ")
    ))?;
    Ok(())
}

/// Ends when every replica has fetched a new record, and the preferred ones lead.
fn rejoin(shell: &mut Shell) -> Result<(), Violation> {
    for partition in PARTITIONS {
        let topic = partition.replace('-', " -p ");
        shell.must(&format!(
            r#"echo k:rejoined | klamm produce {topic} -K : $at && for n in 1 2 3; do await $$ "grep -qs rejoined d$n/{partition}/*.log"; done"#
        ))?;
    }
    shell.must(&format!(
        "{AWAIT_SYNC}; await $$ 'klamm cluster elect-leaders {} --execute $at'",
        TOPICS.join(" ")
    ))?;
    Ok(())
}
