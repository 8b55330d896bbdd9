//! A file or a log that is lost on one node causes no deletion of what is left.

use std::fs;
use std::path::{Path, PathBuf};

use klamm_storage::Checkpoint;

use crate::support::nodes::Nodes;
use crate::support::{Server, eventually_blocking, klamm, run, run_with_input};

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn files(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = paths.filter(|path| path.to_string_lossy().ends_with(ending)).collect();
    paths.sort();
    paths
}

/// Creates `c` on all three nodes, with three segments that the cleaner leaves alone.
fn write_compacted_topic(nodes: &Nodes) {
    let create = "topics create c --replica-assignment 1:2:3 --config cleanup.policy=compact --config segment.ms=1 \
        --config min.compaction.lag.ms=1h --config min.insync.replicas=3";
    nodes.output_of(&words(create), "");
    for line in ["a:old\n", "a:new\n", "b:later\n"] {
        nodes.output_of(&words("produce c -K :"), line);
    }
}

fn has_kept(dir: &Path, value: &str) -> bool {
    files(dir, ".kept").iter().any(|path| String::from_utf8_lossy(&fs::read(path).unwrap()).contains(value))
}

/// `t` has a batch for each value on nodes 1 and 2, both of which have stopped. Node 1 is the last in its ISR.
async fn with_two_stopped_replicas(values: &[&str]) -> Nodes {
    let mut nodes = Nodes::start();
    nodes.output_of(&words("topics create t --replica-assignment 1:2"), "");
    for value in values {
        nodes.output_of(&words("produce t"), &format!("{value}\n"));
    }
    eventually_blocking("the follower knows that all are committed", || {
        run(klamm().args(words("consume t -e -d")).arg(nodes.dir(1))).out.lines().count() == values.len()
    });
    nodes.stop(1).succeeded();
    nodes.partitions(0, "t", "node 1 is alone", |it| it.isr_nodes == [1]).await;
    nodes.stop(0).succeeded();
    nodes
}

#[tokio::test]
async fn a_follower_saves_the_committed_records_that_its_leader_has_lost() {
    let mut nodes = with_two_stopped_replicas(&["first", "second"]).await;
    fs::remove_dir_all(nodes.dir(0).join("t-0")).unwrap();
    // Without a folder, the last in-sync replica does not start.
    fs::create_dir(nodes.dir(0).join("t-0")).unwrap();
    nodes.start_all();
    nodes.until_logged(1, "the leader lacks committed records: offsets 0 to 1 are removed").await;
    assert!(["first", "second"].iter().all(|value| has_kept(&nodes.dir(1).join("t-0"), value)));
}

#[tokio::test]
async fn a_replica_without_checkpoints_saves_the_batches_after_its_damage() {
    let mut nodes = with_two_stopped_replicas(&["first", "second", "third"]).await;
    let segment = files(&nodes.dir(0).join("t-0"), ".log").remove(0);
    let mut bytes = fs::read(&segment).unwrap();
    let at = bytes.windows(6).position(|it| it == b"second").unwrap();
    bytes[at] ^= 1;
    fs::write(&segment, bytes).unwrap();
    for name in Checkpoint::ALL.map(Checkpoint::file_name).into_iter().chain([".kafka_cleanshutdown"]) {
        _ = fs::remove_file(nodes.dir(0).join(name));
    }
    nodes.start_one(0);
    assert!(has_kept(&nodes.dir(0).join("t-0"), "third"));
}

#[tokio::test]
async fn a_replica_fetches_again_what_a_power_failure_took_from_a_compacted_log() {
    let mut nodes = Nodes::start();
    nodes.output_of(&words("topics create t --replica-assignment 1:2:3 --config min.insync.replicas=3"), "");
    nodes.output_of(&words("produce t"), "first\n");
    write_compacted_topic(&nodes);
    nodes.kill(2);
    let dir = nodes.dir(2);
    fs::write(&files(&dir.join("c-0"), ".log")[1], "").unwrap();
    fs::write(&files(&dir.join("c-0"), ".timeindex")[1], "").unwrap();
    _ = fs::remove_file(dir.join(Checkpoint::RecoveryPoint.file_name()));
    // A repair must not make the hole pass for a gap of compaction.
    run(klamm().args(["verify", "--repair"]).arg(&dir)).failed(3);
    fs::write(dir.join("t-0/partition.metadata"), "").unwrap();
    nodes.start_all();
    for topic in ["c", "t"] {
        nodes.all_in_sync(topic, 3).await;
        nodes.output_of(&["verify", topic], "");
    }
    nodes.until_logged(2, "checked, 1 segment cut off").await;
    nodes.until_logged(2, "partition.metadata is missing or damaged").await;
    assert!(has_kept(&dir.join("c-0"), "later"));
}

#[test]
fn a_lost_segment_of_a_compacted_replica_is_reported_and_repaired_after_a_clean_shutdown() {
    let mut nodes = Nodes::start();
    write_compacted_topic(&nodes);
    nodes.stop(2);
    nodes.kill(1);
    let dir = nodes.dir(2);
    for ending in [".log", ".index", ".timeindex"] {
        fs::remove_file(&files(&dir.join("c-0"), ending)[1]).unwrap();
    }
    run(klamm().arg("verify").arg(&dir)).failed(3);
    run(klamm().args(["verify", "--repair"]).arg(&dir).arg("--from").arg(nodes.dir(1))).succeeded();
    // The follower may not have learned that the last record is committed.
    let values = run(klamm().args(words("consume c -c 2 -d")).arg(&dir)).succeeded();
    assert_eq!(values, "old\nnew\n");
}

#[tokio::test]
async fn a_truncated_replica_that_becomes_the_only_one_has_lost_no_end() {
    let mut nodes = Nodes::start();
    let last = nodes.add(4, &words("--set replica.high.watermark.checkpoint.interval.ms=3600000"));
    nodes.start_all();
    let create = "topics create t --replica-assignment 4:1 --config unclean.leader.election.enable=true";
    nodes.output_of(&words(create), "");
    nodes.output_of(&words("produce t"), "kept\n");
    nodes.stop(0).succeeded();
    nodes.output_of(&words("produce t"), "truncated\nlater\n");
    nodes.stop(last).succeeded();
    let dir = nodes.dir(last);
    let marks = fs::read_to_string(dir.join(Checkpoint::HighWatermark.file_name())).unwrap();
    assert!(marks.contains("t 0 3"), "{marks}");
    nodes.start_one(0);
    nodes.partitions(0, "t", "node 1 leads", |it| it.leader_id == 1).await;
    nodes.start_one(last);
    nodes.all_in_sync("t", 2).await;
    nodes.output_of(&words("reassign run t=4 --execute"), "");
    nodes.partitions(last, "t", "node 4 is alone", |it| it.replica_nodes == [4]).await;
    nodes.kill(last);
    run(klamm().arg("verify").arg(&dir)).succeeded();
    nodes.start_one(last);
    nodes.output_of(&words("produce t"), "next\n");
    assert_eq!(nodes.output_of(&words("consume t -e -f %o:%s,"), ""), "0:kept,1:next,");
}

#[tokio::test]
async fn a_replica_that_returns_late_saves_its_records_only_after_an_unclean_election() {
    let mut nodes = Nodes::start();
    let late = nodes.add(4, &[]);
    nodes.start_all();
    let unclean = ["diverged", "trimmed"];
    for topic in unclean {
        let create = format!(
            "topics create {topic} --replica-assignment 4:1 --config unclean.leader.election.enable=true"
        );
        nodes.output_of(&words(&create), "");
    }
    nodes.output_of(&words("topics create clean --replica-assignment 4:2"), "");
    nodes.output_of(&words("produce clean"), "first\n");
    nodes.stop(0).succeeded();
    for topic in unclean {
        nodes.output_of(&["produce", topic], "acknowledged\n");
    }
    nodes.kill(late);
    let dir = nodes.dir(late);
    fs::write(dir.join(Checkpoint::HighWatermark.file_name()), "0\n0\n").unwrap();
    // The leader of `clean` has died with a batch that its follower had not fetched.
    let segment = files(&dir.join("clean-0"), ".log").remove(0);
    let first = fs::read(&segment).unwrap();
    fs::write(&segment, [&first[..], &1_i64.to_be_bytes(), &first[8..]].concat()).unwrap();
    nodes.start_one(0);
    for topic in ["clean", "diverged", "trimmed"] {
        nodes.output_of(&["produce", topic], "second\nthird\n");
    }
    nodes.output_of(&words("offsets trim trimmed:0=2 --execute"), "");
    nodes.start_all();
    for topic in unclean {
        let report =
            format!("{topic}-0: the leader lacks records after an unclean election: offset 0 is removed");
        nodes.until_logged(late, &report).await;
        assert!(has_kept(&dir.join(format!("{topic}-0")), "acknowledged"));
    }
    nodes.all_in_sync("clean", 2).await;
    nodes.output_of(&words("verify clean"), "");
    assert!(!nodes.log(late).contains("clean-0: the leader lacks"));
    assert!(files(&dir.join("clean-0"), ".kept").is_empty());

    // A reassignment spares the saved records, and a deletion does not.
    nodes.output_of(&words("topics delete trimmed --execute"), "");
    nodes.output_of(&words("reassign run diverged=1,2 clean=2,1"), "");
    nodes.until_logged(late, "its .kept files are now in").await;
    let strays = files(&dir, "-stray");
    assert!(strays.len() == 1 && has_kept(&strays[0], "acknowledged"), "{strays:?}");
    nodes.stop(late).succeeded();
    run(klamm().arg("verify").arg(&dir)).succeeded();
}

#[test]
fn a_mirror_that_has_lost_its_checkpoint_keeps_its_records() {
    let (source, home) = (Server::start(&[]), tempfile::tempdir().unwrap());
    run_with_input(klamm().args(["produce", "t", "-b", source.address()]), "one\ntwo\n").succeeded();
    let standby = Server::at(home.path(), &["--listen", "127.0.0.1:0"]);
    standby.run(&["mirror", "run", "--once", "--from", source.address()]).succeeded();
    standby.stop();
    fs::remove_file(home.path().join("t-0/mirror-checkpoint")).unwrap();
    for _ in 0..2 {
        let standby = Server::at(home.path(), &["--listen", "127.0.0.1:0"]);
        assert_eq!(standby.run(&words("consume t -e")).succeeded(), "one\ntwo\n");
        standby.stop();
    }
}

#[test]
fn the_unfinished_copy_of_a_lost_log_takes_its_place() {
    let home = tempfile::tempdir().unwrap();
    run_with_input(klamm().args(words("produce t -d")).arg(home.path()), "one\ntwo\n").succeeded();
    let future = format!("t-0.{}-future", "0123456789abcdef".repeat(2));
    fs::rename(home.path().join("t-0"), home.path().join(future)).unwrap();
    assert_eq!(
        Server::at(home.path(), &["--listen", "127.0.0.1:0"]).run(&words("consume t -e")).succeeded(),
        "one\ntwo\n"
    );
}
