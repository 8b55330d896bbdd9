//! How records leave the tier.

use nix::sys::signal::Signal;

use super::{Scene, TIERED, garbage_of, lines, manifest_of};
use crate::support::eventually_blocking;

pub(super) const NO_DELAY: &str = "--set klamm.tier.delete.delay.ms=0";

impl Scene {
    fn start_offset(&self) -> u32 {
        self.user().partition("t")["start_offset"].as_u64().unwrap().try_into().unwrap()
    }

    fn await_collected(&self, start: u32) {
        eventually_blocking("the objects are deleted", || {
            manifest_of(&self.bucket, "t-0").unwrap()["start_offset"] == start
                && garbage_of(&self.bucket, "t-0").is_empty()
        });
    }
}

#[test]
fn kafka_20732_retention_by_size_counts_a_segment_once_that_is_in_both_tiers() {
    let scene = Scene::with(NO_DELAY);
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.run("configs set topic:t local.retention.ms=-2").succeeded();
    scene.user().produce("t", 0..200);
    eventually_blocking("they are uploaded", || scene.user().partition("t")["tier"]["upload_lag_bytes"] == 0);
    scene.run("configs set --execute topic:t retention.bytes=12000").succeeded();
    eventually_blocking("some expire", || scene.start_offset() > 0);
    let start = scene.start_offset();
    assert!((50..=100).contains(&start), "{start}");
    scene.await_collected(start);
    assert_eq!(scene.run("consume t -e").succeeded(), lines(start..200));
}

#[test]
fn retention_by_time_and_trims_empty_the_tier() {
    let scene = Scene::filled(NO_DELAY);
    scene.run("offsets trim t:0=75 --execute").succeeded();
    scene.await_collected(75);
    assert_eq!(scene.run("consume t -e").succeeded(), lines(75..200));
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(75..200));
    scene.run("configs set --execute topic:t retention.ms=1").succeeded();
    scene.await_collected(200);
    scene.run("configs set topic:t retention.ms=-1").succeeded();
    scene.user().produce("t", 200..220);
    scene.user().await_all_remote();
    assert_eq!(scene.run("consume t -e").succeeded(), lines(200..220));
}

#[test]
fn kafka_16511_the_segments_of_earlier_leader_epochs_leave_the_tier() {
    let mut scene = Scene::filled(NO_DELAY);
    for first in [200, 250] {
        scene.restart(Signal::SIGKILL);
        scene.user().produce("t", first..first + 50);
        scene.user().await_all_remote();
    }
    scene.run("offsets trim t:0=290 --execute").succeeded();
    scene.restart(Signal::SIGKILL);
    scene.await_collected(290);
    let manifest = manifest_of(&scene.bucket, "t-0").unwrap();
    assert!(manifest["segments"][0]["base_offset"].as_u64() >= Some(250), "{manifest}");
    assert_eq!(scene.run("consume t -e").succeeded(), lines(290..300));
}

#[test]
fn kafka_20979_a_wrong_time_index_expires_nothing() {
    let mut scene = Scene::with(NO_DELAY);
    scene.run("topics create t --config internal.segment.bytes=4096").succeeded();
    scene.user().produce("t", 0..100);
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    let entry_of_1970 = [&1_i64.to_be_bytes()[..], &[0; 4]].concat();
    std::fs::write(scene.dir().join("t-0/00000000000000000000.timeindex"), entry_of_1970).unwrap();
    scene.start();
    scene.run(&format!("configs set topic:t {}", TIERED.replace("--config", ""))).succeeded();
    scene.user().await_all_remote();
    // Retention is applied before each upload.
    scene.user().produce("t", 100..110);
    scene.user().await_all_remote();
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..110));
}

#[test]
fn expired_objects_stay_for_their_readers() {
    let scene = Scene::filled("");
    let keys = scene.bucket.keys();
    scene.run("offsets trim t:0=end --execute").succeeded();
    eventually_blocking("the tier is empty", || scene.user().partition("t")["tier"]["remote_bytes"] == 0);
    assert!(keys.iter().all(|key| scene.bucket.keys().contains(key)));
    scene.run("configs set broker klamm.tier.delete.delay.ms=0").succeeded();
    scene.await_collected(200);
}

#[test]
fn kafka_20609_future_timestamps_keep_no_local_segment() {
    let scene = Scene::with("");
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.user().produce("t --timestamp +30m", 0..100);
    scene.user().await_all_remote();
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..100));
}

#[test]
fn a_deleted_topic_leaves_the_tier_and_its_successor_stays() {
    let scene = Scene::filled(NO_DELAY);
    let earlier = scene.bucket.keys();
    scene.run("topics delete t --execute").succeeded();
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.user().produce("t", 500..520);
    scene.user().await_all_remote();
    eventually_blocking("its objects are deleted", || {
        scene.bucket.keys().iter().filter(|key| earlier.contains(key)).eq(["p/tiered/cluster.json"].iter())
    });
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(500..520));
}

#[test]
fn turning_tiering_off_gives_up_the_remote_records_and_it_can_be_turned_on_again() {
    let scene = Scene::filled(NO_DELAY);
    scene
        .run("configs set --execute topic:t remote.storage.enable=false remote.log.delete.on.disable=true")
        .succeeded();
    scene.user().produce("t", 200..220);
    assert_eq!(scene.run("consume t -e").succeeded(), lines(200..220));
    eventually_blocking("its files say so", || scene.offline("consume t -e -d DIR").code == Some(0));
    scene.await_collected(200);
    scene.run("configs set topic:t remote.storage.enable=true").succeeded();
    scene.user().await_all_remote();
    assert_eq!(scene.run("consume t -e").succeeded(), lines(200..220));
}

#[test]
fn without_copying_the_tier_is_read_and_does_not_grow() {
    let scene = Scene::filled("");
    scene.run("configs set topic:t remote.log.copy.disable=true local.retention.ms=-2").succeeded();
    scene.user().produce("t", 200..400);
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..400));
    assert_eq!(manifest_of(&scene.bucket, "t-0").unwrap()["end_offset"], 200);
    scene.run("configs set --execute topic:t retention.ms=1").succeeded();
    eventually_blocking("both tiers expire", || scene.start_offset() == 400);
}
