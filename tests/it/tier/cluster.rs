//! Tiered partitions with several replicas.

use std::fs;

use nix::sys::signal::Signal;

use super::{SERVE, TIERED, User, lines, manifest_of};
use crate::support::bucket::{Bucket, Fault};
use crate::support::nodes::Nodes;
use crate::support::{eventually_blocking, run};

/// Three voters, and two brokers with the indexes 3 and 4 that can be stopped without losing the quorum.
pub(super) fn start(bucket: &Bucket) -> Nodes {
    let mut nodes = Nodes::none();
    nodes.environment = bucket.variables().into();
    let flags = format!("{SERVE} --set replica.fetch.backoff.ms=100");
    for id in 1..=5 {
        nodes.add(id, &flags.split(' ').collect::<Vec<_>>());
    }
    nodes.start_all();
    nodes
}

pub(super) fn user<'a>(bucket: &'a Bucket, nodes: &Nodes) -> User<'a> {
    User { bucket, bootstrap: format!("127.0.0.1:{}", nodes.nodes[0].client) }
}

fn await_leader(user: &User<'_>, id: i32) {
    eventually_blocking("it leads", || {
        let described = user.run("topics describe t --json");
        described.code == Some(0) && described.json()[0]["partitions"][0]["leader"] == id
    });
}

#[test]
fn a_new_replica_copies_only_the_local_part_and_knows_the_transaction_that_is_open_at_its_start() {
    let bucket = Bucket::start();
    let mut nodes = start(&bucket);
    let user = user(&bucket, &nodes);
    user.run(&format!("topics create t --replica-assignment 4 {TIERED}")).succeeded();
    user.run("configs set topic:t local.retention.ms=-2 local.retention.bytes=6000").succeeded();
    let mut open = user.begin(1_000..1_050);
    user.produce("t", 0..200);
    open.stop_with(Signal::SIGINT);
    eventually_blocking("most are remote", || user.partition("t")["size_bytes"].as_i64() < Some(12_000));
    user.run("reassign run t:0=5").succeeded();
    assert!(!nodes.dir(4).join("t-0/00000000000000000000.log").exists());
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..200));
    nodes.kill(4);
    nodes.start_one(4);
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..200));
    user.run("configs set topic:t local.retention.ms=1").succeeded();
    user.await_all_remote();
    assert_eq!(run(&mut bucket.command("consume t -e -d s3://b/p")).succeeded(), lines(0..200));
}

#[test]
fn kafka_16890_a_new_leader_with_other_segment_boundaries_continues_the_tier() {
    let bucket = Bucket::start();
    let mut nodes = start(&bucket);
    let user = user(&bucket, &nodes);
    user.run(&format!("topics create t --replica-assignment 4:5 {TIERED}")).succeeded();
    user.run("configs set topic:t local.retention.ms=-2 internal.segment.bytes=100000").succeeded();
    nodes.stop(4).succeeded();
    // The leader rolls after each of these, and the follower gets them at once.
    user.run("configs set topic:t segment.ms=1").succeeded();
    for number in 0..3 {
        user.produce("t", number * 10..number * 10 + 10);
        eventually_blocking("they are uploaded", || {
            manifest_of(&bucket, "t-0").is_some_and(|it| it["end_offset"] == number * 10 + 10)
        });
    }
    user.run("configs unset topic:t segment.ms").succeeded();
    user.produce("t", 30..40);
    nodes.start_one(4);
    eventually_blocking("it is in sync", || user.partition("t")["isr"].as_array().unwrap().len() == 2);
    nodes.stop(3).succeeded();
    await_leader(&user, 5);
    user.produce("t", 40..50);
    user.run("configs set topic:t local.retention.ms=1").succeeded();
    user.await_all_remote();
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..50));
    run(&mut bucket.command("verify s3://b/p")).succeeded();
}

#[test]
fn a_followers_directory_is_read_although_its_first_segment_begins_inside_a_remote_one() {
    let bucket = Bucket::start();
    let mut nodes = start(&bucket);
    let user = user(&bucket, &nodes);
    user.run("configs set broker:5 log.roll.ms=1").succeeded();
    user.run("topics create t --replica-assignment 4:5 --config remote.storage.enable=true --config local.retention.bytes=1500").succeeded();
    let has_segment = |base: u32| nodes.dir(4).join(format!("t-0/{base:020}.log")).exists();
    for number in 0..3 {
        user.produce("t", number * 10..number * 10 + 10);
        eventually_blocking("the follower rolls", || has_segment(number * 10 + 10));
        let uploaded = || manifest_of(&bucket, "t-0").is_some_and(|it| it["end_offset"] == 20);
        eventually_blocking("the leader rolls after 20 records", || number == 0 || uploaded());
    }
    eventually_blocking("the follower deletes", || !has_segment(0));
    assert!(has_segment(10));
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..30));
    nodes.stop(4).succeeded();
    let dir = nodes.dir(4).display().to_string();
    assert_eq!(run(&mut bucket.command(&format!("consume t -e -c 20 -d {dir}"))).succeeded(), lines(0..20));
    run(&mut bucket.command(&format!("verify {dir}"))).succeeded();
    fs::write(nodes.dir(4).join("replication-offset-checkpoint"), "0\n1\nt 0 20\n").unwrap();
    let read = run(&mut bucket.command(&format!("consume t -e -d {dir}")));
    assert!(read.err.contains("offsets 20 to 29 are beyond the checkpointed high watermark"), "{read:?}");
    assert_eq!((read.code, read.out), (Some(1), lines(0..20)));
    for line in ["count t", "tail t -e", "get t --table", "offsets get t"] {
        let output = run(&mut bucket.command(&format!("{line} -d {dir}")));
        assert!(output.failed(1).contains("beyond the checkpointed high watermark"), "{line}");
    }
}

#[test]
fn an_unclean_leader_waits_for_the_store_and_continues_after_the_tier() {
    let bucket = Bucket::start();
    let mut nodes = start(&bucket);
    let user = user(&bucket, &nodes);
    user.run(&format!(
        "topics create t --replica-assignment 4:5 {TIERED} --config unclean.leader.election.enable=true"
    ))
    .succeeded();
    user.produce("t", 0..10);
    // Broker 5 alone gets a record, whose offset the tier will have with another.
    nodes.stop(3).succeeded();
    bucket.fail(|_| Some(Fault::Status(403, "AccessDenied")));
    user.produce("t", 900..901);
    nodes.stop(4).succeeded();
    bucket.recover();
    nodes.start_one(3);
    user.produce("t", 10..200);
    user.await_all_remote();
    nodes.stop(3).succeeded();
    fs::remove_dir_all(nodes.dir(3)).unwrap();
    bucket.fail(|_| Some(Fault::Status(403, "AccessDenied")));
    let logged = nodes.log(4).len();
    nodes.start_one(4);
    eventually_blocking("it waits", || nodes.log(4)[logged..].contains("tiering has stopped"));
    assert_ne!(user.run("offsets get t --timeout 1s").code, Some(0));
    bucket.recover();
    user.produce("t", 200..210);
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..210));
    assert!(nodes.log(4).contains("offset 10 is removed from the log, and saved"), "{}", nodes.log(4));
}

#[test]
fn a_former_leader_that_wakes_up_changes_nothing() {
    let bucket = Bucket::start();
    let nodes = start(&bucket);
    let user = user(&bucket, &nodes);
    user.run(&format!("topics create t --replica-assignment 4:5 {TIERED}")).succeeded();
    user.produce("t", 0..100);
    user.await_all_remote();
    // Its next manifest arrives long after it has been replaced.
    let mut is_held = false;
    bucket.fail(move |request| {
        let is_manifest = request.method == "PUT" && request.key.ends_with("manifest.json");
        is_manifest.then(|| {
            if std::mem::replace(&mut is_held, true) {
                Fault::Status(503, "SlowDown")
            } else {
                Fault::Late(usize::MAX)
            }
        })
    });
    bucket.take_requests();
    user.produce("t", 100..150);
    eventually_blocking("it has sent a manifest", || {
        bucket.take_requests().iter().any(|it| it.key.ends_with("manifest.json"))
    });
    nodes.signal(3, Signal::SIGSTOP);
    bucket.recover();
    await_leader(&user, 5);
    user.produce("t", 150..200);
    user.await_all_remote();
    bucket.store.lock().apply_late();
    nodes.signal(3, Signal::SIGCONT);
    eventually_blocking("it follows", || user.partition("t")["isr"].as_array().unwrap().len() == 2);
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..200));
    assert_eq!(run(&mut bucket.command("consume t -e -d s3://b/p")).succeeded(), lines(0..200));
}

#[test]
fn a_new_node_with_another_prefix_neither_takes_it_nor_gets_a_replica() {
    let bucket = Bucket::start();
    let mut nodes = start(&bucket);
    let user = user(&bucket, &nodes);
    user.run(&format!("topics create t --replica-assignment 4 {TIERED}")).succeeded();
    user.produce("t", 0..100);
    user.await_all_remote();
    nodes.add(6, &["--tier", "s3://b/misspelled"]);
    nodes.start_one(5);
    eventually_blocking("it says why", || nodes.log(5).contains("has another --tier"));
    assert!(!bucket.keys().iter().any(|key| key.starts_with("misspelled")));
    assert!(user.run("reassign run t:0=6").failed(1).contains("start broker 6 with the same --tier"));
}

#[test]
fn a_segment_that_stays_unreplicated_is_reported_until_it_is_uploaded() {
    let bucket = Bucket::start();
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    nodes.environment = bucket.variables().into();
    let flags = format!("{SERVE} --set transaction.max.timeout.ms=1");
    for id in 1..=2 {
        nodes.add(id, &flags.split(' ').collect::<Vec<_>>());
    }
    nodes.start_all();
    let user = user(&bucket, &nodes);
    user.run(&format!("topics create t --replica-assignment 1:2 --config min.insync.replicas=2 {TIERED}"))
        .succeeded();
    nodes.stop(1).succeeded();
    user.produce("t -X acks=1", 0..100);
    let error = || user.partition("t")["tier"]["error"].to_string();
    eventually_blocking("it is logged", || nodes.log(0).contains("it is not replicated"));
    assert!(error().contains("it is not replicated"));
    nodes.start_one(1);
    user.await_all_remote();
    eventually_blocking("the error is gone", || error() == "null");
}
