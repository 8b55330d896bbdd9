//! Nothing is deleted that the tier does not provably have.

use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;

use super::{SERVE, Scene, TIERED, garbage_of, lines, manifest_of, serve};
use crate::support::bucket::Fault;
use crate::support::random::{Random, sampled};
use crate::support::{eventually_blocking, run, run_with_input};

#[test]
fn kafka_17062_kills_and_faults_lose_no_record_and_leave_no_garbage() {
    let mut scene = Scene::filled("--set klamm.tier.delete.delay.ms=0");
    let mut random = Random::new();
    let rounds = sampled(6, 100);
    for round in 2..2 + rounds {
        match random.one_in(2) {
            true => scene.bucket.fail_at_random(random.next()),
            false => scene.bucket.fail_after_writes(random.below(12)),
        }
        scene.bucket.take_requests();
        scene.user().produce("t", round * 100..round * 100 + 100);
        let requests = random.below(10);
        eventually_blocking("it is uploading", || {
            scene.bucket.store.lock().requests.len() >= requests
                || scene.user().partition("t")["size_bytes"] == 0
        });
        scene.restart(Signal::SIGKILL);
    }
    scene.bucket.recover();
    scene.user().await_all_remote();
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..(2 + rounds) * 100));
    scene.offline("verify s3://b/p").succeeded();
    // An upload that the store has delayed is collected by the next leader.
    scene.bucket.store.lock().apply_late();
    scene.restart(Signal::SIGTERM);
    eventually_blocking("the garbage is deleted", || garbage_of(&scene.bucket, "t-0").is_empty());
}

#[test]
fn a_command_and_a_broker_without_the_flag_read_the_tier_and_delete_nothing() {
    let mut scene = Scene::filled("");
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    scene.bucket.take_requests();
    let mut produce =
        scene.bucket.command(&format!("produce t -X batch.size=1200 -d {}", scene.dir().display()));
    run_with_input(&mut produce, lines(200..300)).succeeded();
    assert_eq!(scene.offline("consume t -g g -e -d DIR").succeeded(), lines(0..300));
    scene.offline("configs set --execute topic:t retention.ms=1 -d DIR").succeeded();
    scene.server = serve(
        &scene.bucket,
        &scene.dir(),
        "--set log.retention.check.interval.ms=10 --set log.initial.task.delay.ms=0",
    );
    scene.server.wait_for_log("has no --tier");
    assert_eq!(scene.user().partition("t")["tier"]["error"], "the leader runs without --tier");
    scene.run("topics create plain --config retention.ms=1").succeeded();
    scene.user().produce("plain", 0..1);
    eventually_blocking("retention has run", || scene.user().partition("plain")["start_offset"] == 1);
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..300));
    assert!(scene.bucket.take_requests().iter().all(|request| request.method == "GET"));
}

#[test]
fn a_start_from_an_older_copy_of_the_disk_neither_overwrites_nor_deletes() {
    let mut scene = Scene::filled("");
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    let image = scene.home.path().join("image");
    run(Command::new("cp").arg("-a").arg(scene.dir()).arg(&image)).succeeded();
    scene.start();
    scene.user().produce("t", 200..250);
    scene.user().await_all_remote();
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    fs::remove_dir_all(scene.dir()).unwrap();
    fs::rename(image, scene.dir()).unwrap();
    let objects = scene.bucket.store.lock().objects.clone();
    let verify = |scene: &Scene, what: &str| {
        let verified = scene.offline("verify DIR");
        assert!(verified.code == Some(3) && verified.out.contains(what), "{verified:?}");
    };
    verify(&scene, "has records from offset 200 on, where this log ends");
    // It passes the end of the tier unnoticed, in the same leader epoch.
    scene.bucket.fail(|_| Some(Fault::Status(403, "AccessDenied")));
    scene.start();
    scene.user().produce("t", 1_000..1_100);
    scene.bucket.recover();
    scene.server.wait_for_log("the tier has other records");
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..200) + &lines(1_000..1_100));
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    verify(&scene, "has other records at offset 249");
    let is_segment = |key: &&String| key.contains("/t-0.");
    assert!(scene.bucket.keys().iter().filter(is_segment).eq(objects.keys().filter(is_segment)));
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(0..250));
}

#[test]
fn another_cluster_and_a_store_without_conditions_get_no_writes() {
    let scene = Scene::filled("");
    let keys = scene.bucket.keys();
    let other = serve(&scene.bucket, &scene.home.path().join("other"), SERVE);
    other.wait_for_log("it is the tier of cluster");
    scene.bucket.store.lock().ignores_conditions = true;
    let third = serve(&scene.bucket, &scene.home.path().join("third"), "--tier s3://b/q");
    third.wait_for_log("ignores conditional writes");
    assert_eq!(scene.bucket.keys(), keys);
}

#[test]
fn a_misspelled_address_does_not_divide_the_records() {
    let mut scene = Scene::filled("");
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    let refused = scene.offline("serve -d DIR --listen 127.0.0.1:0 --tier s3://b/pp");
    assert!(refused.failed(1).contains("has tiered topics in s3://b/p, but s3://b/pp"), "{refused:?}");
    scene.server = serve(&scene.bucket, &scene.dir(), "--tier s3://b/p/");
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..200));
}

#[test]
fn a_corrupt_batch_is_neither_uploaded_nor_deleted() {
    let mut scene = Scene::with("");
    scene.run("topics create t --config internal.segment.bytes=4096").succeeded();
    scene.user().produce("t", 0..100);
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    let segment = scene.dir().join("t-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[500] ^= 1;
    fs::write(&segment, &bytes).unwrap();
    scene.start();
    scene.run(&format!("configs set topic:t {}", TIERED.replace("--config", ""))).succeeded();
    scene.server.wait_for_log("cannot be uploaded");
    assert_eq!(manifest_of(&scene.bucket, "t-0").unwrap()["end_offset"], 0);
    assert_eq!(fs::read(&segment).unwrap(), bytes);
}

#[test]
fn a_lost_manifest_stops_tiering_and_is_no_end_of_records() {
    let mut scene = Scene::filled("");
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    let key = scene.bucket.keys().into_iter().find(|key| key.ends_with("manifest.json")).unwrap();
    let manifest = scene.bucket.store.lock().objects.remove(&key).unwrap();
    assert!(scene.offline("verify DIR").out.contains("offsets 0 to 199 are neither here nor in s3://b/p"));
    scene.offline("consume t -e -d DIR").failed(1);
    scene.start();
    scene.server.wait_for_log("has no manifest of the partition");
    scene.bucket.store.lock().objects.insert(key, manifest);
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..200));
}

#[test]
fn a_future_record_that_blocks_the_retention_of_the_tier_is_named() {
    let scene =
        Scene::with("--set log.retention.hours=168 --set log.message.timestamp.after.max.ms=9000000000000");
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    for time in ["2100-01-01T00:00:00Z", "-30d"] {
        scene.user().produce(&format!("t --timestamp {time}"), 0..2);
        scene.user().await_all_remote();
    }
    let warning = scene.server.wait_for_log("t-0: retention stops at the record at offset 0,");
    assert!(warning.contains("offsets trim t:0=2 --execute"), "{warning}");
    scene.run("offsets trim t:0=2 --execute").succeeded();
    eventually_blocking("retention continues", || scene.user().partition("t")["start_offset"] == 4);
}
