//! A backup and a tier in one prefix, and topics that have been deleted or created again.

use std::process::Command;

use nix::sys::signal::Signal;

use super::super::rebuilding::new_cluster;
use super::super::{Scene, TIERED, lines, manifest_of};
use crate::support::{Process, eventually_blocking, run};

const TURN_ON: &str = "configs set topic:t remote.storage.enable=true";

/// The backup has 100 records of `t` from before it was tiered, and the tier these and 100 newer ones.
fn backed_up_then_tiered() -> Scene {
    let scene = Scene::with("");
    scene.run("topics create t --config internal.segment.bytes=4096").succeeded();
    scene.user().produce("t --timestamp -2h", 0..100);
    scene.run("backup s3://b/p").succeeded();
    scene.run(&format!("{TURN_ON} local.retention.ms=1")).succeeded();
    scene.user().produce("t", 100..200);
    scene.user().await_all_remote();
    scene
}

fn trim(scene: &Scene, start: u32) {
    scene.run(&format!("offsets trim t:0={start} --execute")).succeeded();
    eventually_blocking("the tier is trimmed", || {
        manifest_of(&scene.bucket, "t-0").unwrap()["start_offset"] == start
    });
}

fn delete(scene: &Scene) {
    scene.run("topics delete t --execute").succeeded();
    eventually_blocking("the tier knows", || {
        scene.offline("count t -d s3://b/p/tiered").err.contains("was deleted")
    });
}

/// The records of a topic that is restored with these arguments.
fn restored(scene: &Scene, arguments: &str) -> String {
    let (_new, user) = new_cluster(scene);
    user.run(&format!("restore s3://b/p {arguments} --as restored --execute")).succeeded();
    let records = user.run("consume restored -e").succeeded();
    user.run("topics delete restored --execute").succeeded();
    records
}

#[test]
fn the_backup_adds_the_records_before_the_tier_wherever_that_begins() {
    let scene = backed_up_then_tiered();
    for start in [43, 100] {
        trim(&scene, start);
        let read = scene.offline("consume t -e -d s3://b/p");
        assert_eq!((read.succeeded(), read.err.as_str()), (lines(0..200), ""), "{start}");
    }
    assert_eq!(restored(&scene, "t"), lines(0..200));
    trim(&scene, 150);
    let read = scene.offline("consume t -e -d s3://b/p");
    assert!(read.succeeded().starts_with(&lines(0..100)) && read.out.ends_with(&lines(150..200)), "{read:?}");
    assert!(!read.out.contains(&lines(120..121)) && read.err.contains("offsets 100 to 1"), "{read:?}");
    assert!(scene.offline("verify s3://b/p").succeeded().contains("neither in the backup nor in the tier"));
    assert_eq!(restored(&scene, "t"), read.out);
    assert_eq!(restored(&scene, "t --until -1h"), lines(0..100));
    assert_eq!(restored(&scene, "t --run 1"), lines(0..100));
}

#[test]
fn a_marker_in_the_tier_does_not_commit_what_is_open_before_a_hole() {
    let scene = Scene::with("");
    scene.run("topics create t --config internal.segment.bytes=4096").succeeded();
    scene.user().produce("t", 0..10);
    let mut writer = scene.user().begin(10..20);
    scene.run("backup s3://b/p").succeeded();
    writer.stop_with(Signal::SIGINT);
    scene.user().produce("t", 20..60);
    scene.user().produce("t --transactional-id open", 60..70);
    scene.run(&format!("{TURN_ON} local.retention.ms=1")).succeeded();
    scene.user().await_all_remote();
    trim(&scene, 61);
    let expected = lines(0..10) + &lines(60..70);
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), expected);
    assert_eq!(restored(&scene, "t"), expected);
}

#[test]
fn the_backup_adds_the_records_after_the_tier_and_before_it() {
    let scene = backed_up_then_tiered();
    scene.run("configs set topic:t remote.log.copy.disable=true local.retention.ms=-2").succeeded();
    scene.user().produce("t --timestamp +30m", 200..500);
    scene.run("backup s3://b/p").succeeded();
    trim(&scene, 43);
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(0..500));
    assert_eq!(scene.offline("consume t -e -o 444 -d s3://b/p").succeeded(), lines(444..500));
    assert_eq!(scene.offline("offsets get t --at +10m --json -d s3://b/p").json()[0]["offset"], 200);
    assert_eq!(restored(&scene, "t"), lines(0..500));
}

#[test]
fn a_restored_topic_keeps_its_copy_and_its_groups_when_it_is_tiered() {
    let scene = Scene::with("");
    scene.user().produce("t", 0..100);
    let first = scene.home.path().join("first");
    scene.run(&format!("backup {}", first.display())).succeeded();
    scene.run("topics delete t --execute").succeeded();
    scene.run(&format!("restore {} --execute", first.display())).succeeded();
    scene.run("consume t -g g -c 70").succeeded();
    scene.run("backup s3://b/p").succeeded();
    scene.run(TURN_ON).succeeded();
    eventually_blocking("it has a manifest", || manifest_of(&scene.bucket, "t-0").is_some());
    scene.run("backup s3://b/p").succeeded();
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(0..100));
    let (_new, user) = new_cluster(&scene);
    user.run("restore s3://b/p --execute").succeeded();
    assert_eq!(user.run("consume t -g g -e").succeeded(), lines(70..100));
}

#[test]
fn groups_have_their_offsets_in_the_tier() {
    let scene = backed_up_then_tiered();
    scene.run("consume t -g g -c 150").succeeded();
    scene.run("backup s3://b/p").succeeded();
    assert_eq!(
        scene.offline("groups export g -d s3://b/p").succeeded(),
        scene.run("groups export g").succeeded()
    );
}

#[test]
fn a_deleted_topic_is_read_and_restored_with_its_copy() {
    let scene = backed_up_then_tiered();
    delete(&scene);
    for _ in 0..2 {
        assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(0..200));
        assert_eq!(restored(&scene, "t"), lines(0..200));
        scene.offline("verify s3://b/p").succeeded();
        scene.run("backup s3://b/p").succeeded();
    }
}

#[test]
fn every_topic_that_has_had_a_name_in_the_tier_is_read_and_restored() {
    let scene = Scene::with("");
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.user().produce("t --timestamp -2h", 0..50);
    scene.user().await_all_remote();
    delete(&scene);
    scene.run(&format!("restore s3://b/p t --execute {TIERED}")).succeeded();
    scene.user().produce("t", 50..70);
    scene.user().await_all_remote();
    delete(&scene);
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.user().produce("t", 500..510);
    scene.user().await_all_remote();
    let names = scene.offline("topics list -d s3://b/p").succeeded();
    let expected = [lines(0..50), lines(0..70), lines(500..510)];
    let mut found = Vec::new();
    for name in names.lines() {
        found.push(scene.offline(&format!("consume {name} -e -d s3://b/p")).succeeded());
        assert_eq!(found.last(), Some(&restored(&scene, name)), "{name}");
    }
    found.sort();
    assert_eq!(found, expected);
    let read = scene.offline("consume t -e -d s3://b/p");
    assert!(read.out == expected[2] && names.lines().all(|name| read.err.contains(name)), "{read:?}");
    assert_eq!(restored(&scene, "t --until -1h"), lines(0..50));
}

#[test]
fn a_copy_that_the_tier_hides_is_named_and_can_be_read() {
    let scene = Scene::with("");
    scene.user().produce("t", 0..10);
    scene.run("backup s3://b/p").succeeded();
    scene.run("topics delete t --execute").succeeded();
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.user().produce("t", 100..150);
    scene.user().await_all_remote();
    let read = scene.offline("consume t -e -d s3://b/p");
    assert!(read.succeeded() == lines(100..150) && read.err.contains("s3://b/p/copied"), "{read:?}");
    assert_eq!(scene.offline("consume t -e -d s3://b/p/copied").succeeded(), lines(0..10));
}

#[test]
fn the_topic_that_was_written_last_has_its_name_after_a_start_from_an_older_copy() {
    let mut scene = Scene::with("");
    let copy = scene.home.path().join("copy");
    eventually_blocking("the prefix is its own", || {
        scene.bucket.keys().iter().any(|key| key == "p/tiered/cluster.json")
    });
    scene.server.stop_with(Signal::SIGTERM);
    run(Command::new("cp").arg("-a").args([&scene.dir(), &copy])).succeeded();
    let fill = |scene: &Scene, numbers| {
        scene.run(&format!("topics create t {TIERED}")).succeeded();
        scene.user().produce("t", numbers);
        scene.user().await_all_remote();
    };
    scene.start();
    scene.run("topics create longer-metadata -p 40").succeeded();
    fill(&scene, 0..50);
    scene.server.stop_with(Signal::SIGTERM);
    std::fs::remove_dir_all(scene.dir()).unwrap();
    std::fs::rename(&copy, scene.dir()).unwrap();
    scene.start();
    fill(&scene, 100..110);
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(100..110));
}

#[test]
fn a_follower_gets_each_record_once_from_whichever_has_it_first() {
    let scene = backed_up_then_tiered();
    scene.run("configs set topic:t local.retention.ms=-2").succeeded();
    let follower = Process::start(&mut scene.bucket.command("consume t -d s3://b/p"));
    follower.lines(200);
    for numbers in [200..205, 205..300, 300..305] {
        scene.user().produce("t", numbers.clone());
        scene.run("backup s3://b/p").succeeded();
        assert_eq!(follower.lines(numbers.len()).join("\n") + "\n", lines(numbers));
    }
}

#[test]
fn a_run_that_has_copied_only_a_tail_is_restored_with_the_tier_before_it() {
    let scene = Scene::filled("");
    scene.run("configs set topic:t local.retention.ms=-2").succeeded();
    for numbers in [200..205, 205..300] {
        scene.user().produce("t", numbers);
        scene.run("backup s3://b/p").succeeded();
    }
    assert_eq!(restored(&scene, "t --run 1"), lines(0..205));
    assert_eq!(restored(&scene, "t"), lines(0..300));
}
