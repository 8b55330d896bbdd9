//! `verify --repair` of tiered partitions.

use std::fs;
use std::path::PathBuf;

use nix::sys::signal::Signal;

use super::{Scene, lines, manifest_of};
use crate::support::eventually_blocking;

/// `t` has 0 to 199 only in the tier, at least 200 to 299 also on the disk, and 340 to 499 only there. Its broker is stopped.
fn in_three_parts() -> Scene {
    let mut scene = Scene::filled("");
    scene.restart(Signal::SIGTERM);
    scene.run("configs set topic:t local.retention.ms=-2").succeeded();
    scene.user().produce("t", 200..340);
    eventually_blocking("they are uploaded", || {
        manifest_of(&scene.bucket, "t-0").unwrap()["end_offset"].as_i64() >= Some(300)
    });
    scene.run("configs set topic:t remote.log.copy.disable=true").succeeded();
    scene.user().produce("t", 340..500);
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    scene
}

/// The segment that has this record, and the record's position.
fn find(scene: &Scene, number: u32) -> (PathBuf, usize) {
    let value = format!("{number:0100}");
    let paths = fs::read_dir(scene.dir().join("t-0")).unwrap().map(|entry| entry.unwrap().path());
    let mut logs = paths.filter(|path| path.extension().is_some_and(|it| it == "log"));
    let position =
        |path: &PathBuf| fs::read(path).unwrap().windows(100).position(|it| it == value.as_bytes());
    logs.find_map(|path| position(&path).map(|position| (path, position))).unwrap()
}

fn change(scene: &Scene, number: u32) {
    let (path, position) = find(scene, number);
    let mut bytes = fs::read(&path).unwrap();
    bytes[position] ^= 1;
    fs::write(path, bytes).unwrap();
}

/// Starts the broker, and returns the records that it serves once it has uploaded all of them.
fn upload_the_rest(scene: &mut Scene) -> String {
    scene.offline("verify DIR").succeeded();
    scene.start();
    let served = scene.run("consume t -e").succeeded();
    scene.run("configs set topic:t remote.log.copy.disable=false local.retention.ms=1").succeeded();
    scene.user().await_all_remote();
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), served);
    scene.offline("verify s3://b/p").succeeded();
    served
}

#[test]
fn a_damaged_batch_that_is_not_uploaded_is_dropped_and_uploads_continue() {
    let mut scene = in_three_parts();
    change(&scene, 400);
    assert_eq!(scene.offline("verify DIR").code, Some(3));
    assert!(scene.offline("verify DIR --repair").succeeded().contains("an empty batch holds offsets"));
    let served = upload_the_rest(&mut scene);
    assert!(served.starts_with(&lines(0..390)) && served.ends_with(&lines(411..500)));
    assert!(!served.contains(&lines(400..401)));
}

#[test]
fn what_the_tier_has_is_taken_from_there() {
    let mut scene = in_three_parts();
    let epochs = scene.dir().join("t-0/leader-epoch-checkpoint");
    let before = fs::read_to_string(&epochs).unwrap();
    fs::write(&epochs, "damaged").unwrap();
    let end = manifest_of(&scene.bucket, "t-0").unwrap()["end_offset"].as_u64().unwrap();
    change(&scene, 201);
    change(&scene, u32::try_from(end).unwrap() - 1);
    fs::remove_file(find(&scene, 250).0).unwrap();
    let repaired = scene.offline("verify DIR --repair").succeeded();
    assert_eq!(repaired.matches("restored from the tier").count(), 3, "{repaired}");
    assert_eq!(fs::read_to_string(&epochs).unwrap(), before);
    assert_eq!(upload_the_rest(&mut scene), lines(0..500));
}

#[test]
fn the_tier_is_named_if_the_metadata_log_has_lost_that_the_topic_is_tiered() {
    let mut scene = Scene::with("");
    scene.run("topics create t --config internal.segment.bytes=4096").succeeded();
    scene.user().produce("t", 0..200);
    let metadata = scene.dir().join("__cluster_metadata-0/00000000000000000000.log");
    let earlier = fs::read(&metadata).unwrap();
    scene.run("configs set topic:t remote.storage.enable=true local.retention.ms=1").succeeded();
    scene.user().await_all_remote();
    scene.server.stop_with(Signal::SIGKILL);
    fs::write(&metadata, earlier).unwrap();
    let verified = scene.offline("verify DIR -q");
    assert!(verified.code == Some(3) && verified.out.contains("--from s3://b/p' takes"), "{verified:?}");
    scene.offline("verify --repair DIR --from s3://b/p").succeeded();
    assert_eq!(scene.offline("consume t -e -d DIR").succeeded(), lines(0..200));
}

#[test]
fn nothing_is_given_up_while_the_tier_cannot_be_read() {
    let scene = in_three_parts();
    let (path, _) = find(&scene, 220);
    change(&scene, 220);
    let damaged = fs::read(&path).unwrap();
    scene.bucket.fail(|_| Some(crate::support::bucket::Fault::Status(403, "AccessDenied")));
    let refused = scene.offline("verify DIR --repair");
    assert!(
        refused.code == Some(1) && refused.err.contains("its tier may have what it has lost"),
        "{refused:?}"
    );
    assert_eq!(fs::read(&path).unwrap(), damaged);
}

#[test]
fn a_batch_that_a_repair_has_dropped_from_the_tier_stays_in_the_backup() {
    let mut scene = Scene::filled("");
    scene.run("configs set topic:t internal.segment.bytes=100000 local.retention.ms=-2").succeeded();
    scene.user().produce("t", 200..300);
    scene.run("backup s3://b/p").succeeded();
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    change(&scene, 250);
    scene.offline("verify DIR --repair").succeeded();
    scene.start();
    scene.run("configs set topic:t internal.segment.bytes=4096 local.retention.ms=1").succeeded();
    scene.user().produce("t", 300..400);
    scene.user().await_all_remote();
    let read = scene.offline("consume t -e -d s3://b/p");
    assert!(read.err.contains("the backup's records there are left out; s3://b/p/copied"), "{read:?}");
    let backup = scene.run("backup s3://b/p");
    assert!(backup.code == Some(0) && backup.err.contains("kept in old.1.t-0"), "{backup:?}");
    assert!(scene.offline("consume old.1.t -e -d s3://b/p").succeeded().contains(&lines(250..251)));
}

#[test]
fn the_advice_for_a_partition_without_local_segments_names_the_tier() {
    for keeps_folder in [true, false] {
        let scene = in_three_parts();
        let folder = scene.dir().join("t-0");
        if keeps_folder {
            let paths = fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path());
            paths
                .filter(|it| it.extension().is_some_and(|it| it == "log"))
                .for_each(|it| fs::remove_file(it).unwrap());
        } else {
            fs::remove_dir_all(&folder).unwrap();
        }
        let said = scene.offline("verify DIR --repair").failed(3);
        assert!(said.contains("--from s3://b/p' takes what the tier has"), "{said}");
        assert!(scene.offline("verify DIR --repair --from s3://b/p").failed(3).contains("to 499 stay lost"));
        scene.offline("verify DIR").succeeded();
        assert!(scene.offline("consume t -e -d DIR").succeeded().starts_with(&lines(0..300)));
    }
}
