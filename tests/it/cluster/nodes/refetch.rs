//! A follower of a compacted log that was away for longer than `delete.retention.ms` fetches the log again.

use nix::sys::signal::Signal;

use crate::support::nodes::Nodes;
use crate::support::{Process, eventually_blocking, klamm, run};

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Node 3 has `carl` and an open transaction with `anna`. The others have deleted the one, aborted the other, and forgotten both.
async fn with_a_stale_follower() -> Nodes {
    with_a_follower_that(|nodes| drop(nodes.stop(2).succeeded()), &[]).await
}

async fn with_a_follower_that(goes_away: impl FnOnce(&mut Nodes), flags: &[&str]) -> Nodes {
    let mut nodes = Nodes::start_with(&[&["--set", "log.cleaner.backoff.ms=50"], flags].concat());
    let create = "topics create t --replica-assignment 1:2:3 --config cleanup.policy=compact --config delete.retention.ms=1 \
        --config segment.ms=1 --config min.cleanable.dirty.ratio=0";
    nodes.output_of(&words(create), "");
    nodes.output_of(&words("produce t -K :"), "carl:deleted\nkept:first\n");
    let mut command = klamm();
    command.args(words("produce t -K : --transactional-id x -b")).arg(nodes.bootstrap());
    let mut producer = Process::with_input(&mut command, "anna:aborted\n");
    eventually_blocking("all have the record", || {
        nodes.klamm(&words("consume t -e --uncommitted"), "").out.contains("aborted")
    });
    goes_away(&mut nodes);
    producer.stop_with(Signal::SIGINT);
    nodes.output_of(&words("produce t -K : --transactional-id x"), "bert:second\n");
    for key in ["carl", "later"] {
        nodes.output_of(&words("produce t -K : -Z"), &format!("{key}:\n"));
        eventually_blocking("the tombstone is removed", || {
            nodes.output_of(&words("produce t -K : -Z"), "filler:\n");
            !nodes.output_of(&words("consume t -e -K :"), "").contains(key)
        });
    }
    nodes
}

/// The stopped node may not know that its last tombstone is committed.
fn values_of_third(nodes: &Nodes) -> String {
    let read = run(klamm().args(words("consume t -e -d")).arg(nodes.dir(2)));
    read.failed(i32::from(read.err.contains("beyond the checkpointed high watermark")));
    read.out.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn it_joins_the_isr_without_deleted_or_aborted_records() {
    let mut nodes = with_a_stale_follower().await;
    let kept = nodes.dir(2).join("t-0/00000000000000000000.log.0.kept");
    std::fs::write(&kept, "saved").unwrap();
    nodes.start_all();
    nodes.all_in_sync("t", 3).await;
    assert!(nodes.log(2).contains("fetching the log again"), "{}", nodes.log(2));
    nodes.stop(2).succeeded();
    assert_eq!(values_of_third(&nodes), "first second");
    assert!(kept.exists());
    run(klamm().arg("verify").arg(nodes.dir(2))).succeeded();
    nodes.start_all();
    nodes.all_in_sync("t", 3).await;
    nodes.output_of(&words("verify t"), "");
}

#[tokio::test]
async fn it_does_so_although_the_topic_is_no_longer_compacted() {
    let mut nodes = with_a_stale_follower().await;
    nodes.output_of(&words("configs set --execute topic:t cleanup.policy=delete"), "");
    nodes.start_all();
    nodes.all_in_sync("t", 3).await;
    nodes.stop(2).succeeded();
    assert_eq!(values_of_third(&nodes), "first second");
}

#[tokio::test]
async fn it_keeps_its_own_log_until_it_has_the_whole_of_the_leaders() {
    let mut nodes = with_a_stale_follower().await;
    for key in 0..3 {
        nodes.output_of(&words("produce t -K :"), &format!("{key}:{}\n", "x".repeat(100_000)));
    }
    nodes.output_of(&words("configs set topic:t follower.replication.throttled.replicas=*"), "");
    nodes.output_of(&words("configs set broker follower.replication.throttled.rate=1"), "");
    nodes.start_all();
    nodes.until_logged(2, "fetching the log again").await;
    nodes.kill(2);
    // By path, because the node may have stopped before it learned the high watermark of its last record.
    let own_log = run(klamm().args(words("consume --uncommitted")).arg(nodes.dir(2).join("t-0")));
    assert_eq!(own_log.succeeded(), "deleted\nfirst\naborted\n");
    nodes.output_of(&words("configs unset topic:t follower.replication.throttled.replicas"), "");
    nodes.start_all();
    nodes.all_in_sync("t", 3).await;
    nodes.output_of(&words("verify t"), "");
}

#[tokio::test]
async fn it_does_so_after_a_suspension_in_which_it_left_the_isr_unawares() {
    // Only the leader's view of the ISR changes, and the follower gets it later than the leader's records.
    let flags = words("--set replica.lag.time.max.ms=2000 --set replica.fetch.wait.max.ms=50");
    let mut nodes = with_a_follower_that(|nodes| nodes.signal(2, Signal::SIGSTOP), &flags).await;
    nodes.signal(2, Signal::SIGCONT);
    nodes.until_logged(2, "the log was fetched again").await;
    nodes.all_in_sync("t", 3).await;
    nodes.stop(2).succeeded();
    assert_eq!(values_of_third(&nodes), "first second");
}
