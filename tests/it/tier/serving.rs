//! What clients see of a tiered topic, and its settings.

use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use nix::sys::signal::Signal;

use super::{Scene, TIERED, lines};
use crate::support::bucket::Fault;
use crate::support::nodes::connect;
use crate::support::{Process, Server, eventually_blocking};

#[test]
fn kafka_15351_all_records_are_served_from_the_tier_also_after_a_kill() {
    let mut scene = Scene::filled("");
    for signal in [Signal::SIGKILL, Signal::SIGTERM] {
        assert_eq!(scene.run("consume t -e").succeeded(), lines(0..200));
        assert_eq!(scene.run("consume t -e -o 155 -c 2").succeeded(), lines(155..157));
        scene.restart(signal);
    }
    let partition = scene.user().partition("t");
    assert_eq!((&partition["start_offset"], &partition["end_offset"]), (&0.into(), &200.into()));
    eventually_blocking("the size is known", || {
        scene.user().partition("t")["tier"]["remote_bytes"].as_i64() > Some(20_000)
    });
    assert!(!scene.server.log().contains("ERROR"), "{}", scene.server.log());
}

#[test]
fn redpanda_7819_aborted_records_stay_hidden_when_only_their_marker_is_local() {
    let scene = Scene::with("");
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.run("configs set topic:t local.retention.ms=-2 local.retention.bytes=6000").succeeded();
    let user = scene.user();
    let mut open = user.begin(1_000..1_050);
    user.produce("t", 0..200);
    assert_eq!(user.partition("t")["tier"]["remote_bytes"], 0, "an open transaction holds uploads back");
    open.stop_with(Signal::SIGINT);
    eventually_blocking("its records are remote", || {
        user.partition("t")["size_bytes"].as_i64() < Some(12_000)
    });
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..200));
    assert_eq!(scene.offline("consume t -e -d DIR").succeeded(), lines(0..200));
    let in_tier = scene.offline("consume t -e -d s3://b/p");
    assert!(in_tier.out.is_empty() && in_tier.err.contains("open transaction"), "{in_tier:?}");
    user.run("configs set topic:t local.retention.ms=1").succeeded();
    user.await_all_remote();
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..200));
    assert_eq!(user.run("count t --uncommitted").succeeded(), "250\n");
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(0..200));
}

#[test]
fn kafka_16780_a_committed_read_needs_no_later_segment() {
    let mut scene = Scene::filled("");
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    let is_first = |key: &str| !key.contains("/0000") || key.contains("/00000000000000000000.");
    scene.bucket.store.lock().objects.retain(|key, _| is_first(key));
    scene.start();
    assert_eq!(scene.run("consume t -c 1").succeeded(), lines(0..1));
}

#[tokio::test]
async fn lookups_cover_both_tiers() {
    let scene = Scene::with("");
    scene.run(&format!("topics create t {TIERED} --config retention.ms=-1")).succeeded();
    let connection = connect(scene.server.address().rsplit(':').next().unwrap().parse().unwrap()).await;
    let at = async |timestamps: &[i64]| {
        let mut offsets = Vec::new();
        for &timestamp in timestamps {
            let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
            let topics = vec![ListOffsetsTopic { name: "t".into(), partitions, ..Default::default() }];
            let response =
                connection.call(&ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }).await;
            offsets.push(response.unwrap().topics[0].partitions[0].offset);
        }
        offsets
    };
    assert_eq!(at(&[-2, -4, -5, -6]).await, [0, 0, -1, -1]);
    for (number, second) in (0..).zip([10, 30, 20]) {
        scene
            .user()
            .produce(&format!("t --timestamp 1970-01-01T00:00:{second}Z"), number * 50..number * 50 + 50);
    }
    scene.user().await_all_remote();
    assert_eq!(at(&[-3, -4, -5, -6]).await, [50, 150, 149, -1]);
    scene.run("configs set topic:t local.retention.ms=-2").succeeded();
    scene.user().produce("t --timestamp 1970-01-01T00:00:25Z", 150..160);
    assert_eq!(at(&[-2, -1, -3, 0, 10_001, 25_000, 30_001]).await, [0, 160, 50, 0, 50, 50, -1]);
    assert_eq!(at(&[-4]).await, [150]);
    scene.run("offsets trim t:0=105 --execute").succeeded();
    assert_eq!(at(&[-2, -3, 0, 21_000]).await, [105, 150, 105, 150]);
}

#[test]
fn groups_and_share_groups_read_remote_records() {
    let scene = Scene::filled("");
    assert_eq!(scene.run("consume t -g g -c 30").succeeded(), lines(0..30));
    assert!(scene.run("groups describe g").succeeded().contains(" 170 "));
    let mut command = scene
        .bucket
        .command(&format!("work t -g queue --batch 50 -b {} -- /bin/cat", scene.server.address()));
    let worker = Process::start(&mut command);
    assert_eq!(worker.lines(200).join("\n") + "\n", lines(0..200));
}

#[test]
fn while_the_store_is_away_the_broker_starts_takes_records_and_serves_the_local_ones() {
    let mut scene = Scene::filled("");
    scene.bucket.fail(|_| Some(Fault::Status(403, "AccessDenied")));
    scene.restart(Signal::SIGKILL);
    let user = scene.user();
    user.produce("t", 200..300);
    user.produce("plain", 0..10);
    assert_eq!(user.run("consume t -e -o 200").succeeded(), lines(200..300));
    scene.server.wait_for_log("tiering has stopped");
    assert!(user.run("topics describe t").err.contains("AccessDenied"));
    let reader = Process::start(&mut user.command("consume t plain"));
    assert_eq!(reader.lines(10).join("\n") + "\n", lines(0..10));
    scene.server.wait_for_log("cannot read from the tier");
    scene.bucket.recover();
    assert_eq!(reader.lines(300).join("\n") + "\n", lines(0..300));
    user.await_all_remote();
}

#[test]
fn settings_are_validated_as_in_kafka() {
    let scene = Scene::filled("");
    for (settings, words) in [
        ("cleanup.policy=compact,delete", "cannot be compacted"),
        ("retention.ms=10 local.retention.ms=11", "keeps more than retention.ms"),
        ("retention.bytes=10 local.retention.bytes=-1", "keeps more than retention.bytes"),
        ("remote.copy.lag.ms=2", "larger than the local retention"),
        ("remote.log.copy.disable=true", "must be -2"),
        ("remote.storage.enable=false", "remote.log.delete.on.disable=true"),
    ] {
        assert!(
            scene.run(&format!("configs set topic:t {settings}")).failed(1).contains(words),
            "{settings}"
        );
    }
    assert!(
        scene.run("configs unset topic:t remote.storage.enable").failed(1).contains("deletes the records")
    );
    let other = Server::start(&[]);
    let refused = other.run(&["topics", "create", "t", "--config", "remote.storage.enable=true"]);
    assert!(refused.failed(1).contains("--tier"));
    assert!(scene.offline("serve -d DIR-2 --tier /tmp/tier").failed(1).contains("s3://"));
}

#[test]
fn kafka_16711_a_move_to_another_disk_keeps_the_remote_records() {
    let other = tempfile::tempdir().unwrap();
    let mut scene = Scene::filled(&format!("-d {}", other.path().display()));
    scene.run("configs set topic:t local.retention.ms=-2").succeeded();
    scene.user().produce("t", 200..210);
    let target = if scene.dir().join("t-0").exists() { other.path().to_owned() } else { scene.dir() };
    scene.run(&format!("log-dirs move t={}", target.display())).succeeded();
    scene.restart(Signal::SIGKILL);
    assert!(target.join("t-0").exists());
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..210));
}
