//! A prefix that has lost manifests or other objects.

use super::super::rebuilding::new_cluster;
use super::super::{Scene, TIERED, lines};
use crate::support::eventually_blocking;

/// Besides `t`, the tier has `u` with two partitions, and the backup has `plain`.
fn two_topics_and_a_backup() -> Scene {
    let scene = Scene::filled("");
    scene.run(&format!("topics create u -p 2 {TIERED}")).succeeded();
    scene.user().produce("u -p 0", 0..10);
    scene.user().produce("u -p 1", 10..20);
    eventually_blocking("they are uploaded", || scene.offline("count u -d s3://b/p").out == "20\n");
    scene.user().produce("plain", 0..10);
    scene.run("backup s3://b/p").succeeded();
    scene
}

fn key_of(scene: &Scene, folder: &str, ending: &str) -> String {
    scene.bucket.keys().into_iter().find(|key| key.starts_with(folder) && key.ends_with(ending)).unwrap()
}

#[test]
fn verify_finds_every_manifest_and_folder_that_is_lost() {
    let mut scene = two_topics_and_a_backup();
    scene.server.stop_with(nix::sys::signal::Signal::SIGTERM);
    assert_eq!(scene.offline("verify s3://b/p --json").json()[1]["state"], "a tier");
    let all = scene.bucket.store.lock().objects.clone();
    let manifests =
        ["p/tiered/t-0.", "p/tiered/u-1.", "p/copied/"].map(|it| key_of(&scene, it, "/manifest.json"));
    let others = ["p/tiered/cluster.json", "p/tiered/t-0.", "p/tiered/u-0.", "p/tiered/"];
    for lost in manifests.iter().map(String::as_str).chain(others) {
        scene.bucket.store.lock().objects.retain(|key, _| !key.starts_with(lost));
        let verified = scene.offline("verify s3://b/p");
        assert!(verified.code == Some(3) && verified.out.contains(lost), "{lost}: {verified:?}");
        let read = scene.offline("consume t -e -d s3://b/p");
        assert!(read.code == Some(3) || read.succeeded() == lines(0..200), "{lost}: {read:?}");
        scene.bucket.store.lock().objects.clone_from(&all);
    }
}

#[test]
fn a_damaged_manifest_blocks_no_other_topic_and_no_other_partition() {
    let mut scene = two_topics_and_a_backup();
    scene.server.stop_with(nix::sys::signal::Signal::SIGTERM);
    let key = key_of(&scene, "p/tiered/u-1.", "/manifest.json");
    scene.bucket.store.lock().objects.get_mut(&key).unwrap()[20] ^= 1;
    assert_eq!(scene.offline("count t plain -d s3://b/p").succeeded(), "210\n");
    assert_eq!(scene.offline("consume t --skip-damaged -d s3://b/p").succeeded(), lines(0..200));
    for line in ["consume u -e -d s3://b/p", "consume u --skip-damaged -d s3://b/p"] {
        let read = scene.offline(line);
        assert!(read.failed(3).contains(&key) && read.out == lines(0..10), "{line}: {read:?}");
    }
    let (_new, user) = new_cluster(&scene);
    assert!(user.run("restore s3://b/p --execute").failed(3).contains("--exclude u"));
    user.run("restore s3://b/p --exclude u --execute").succeeded();
    assert!(user.run("restore s3://b/p u --partial --execute").failed(3).contains(&key));
    assert_eq!(user.run("count t plain u").succeeded(), "220\n");
}

#[test]
fn a_partial_restore_passes_any_missing_segment_and_shows_no_aborted_record() {
    let scene = Scene::filled("");
    scene.user().begin(1000..1050).stop_with(nix::sys::signal::Signal::SIGINT);
    scene.user().produce("t --transactional-id open", 200..300);
    scene.user().await_all_remote();
    let (_new, user) = new_cluster(&scene);
    let end = scene.user().partition("t")["end_offset"].as_i64();
    for key in scene.bucket.keys().into_iter().filter(|key| key.ends_with(".log")) {
        let object = scene.bucket.store.lock().objects.remove(&key).unwrap();
        let restored = user.run("restore s3://b/p t --as rest --partial --execute");
        assert!(restored.failed(3).contains(&key), "{restored:?}");
        let rest = user.run("consume rest -e").succeeded();
        let numbers: Vec<u32> = rest.lines().map(|line| line.parse().unwrap()).collect();
        assert!(
            numbers.len() >= 200 && numbers.is_sorted() && numbers.last() < Some(&300),
            "{key}: {numbers:?}"
        );
        assert!(user.partition("rest")["end_offset"].as_i64() >= end, "{key}: {restored:?}");
        user.run("topics delete rest --execute").succeeded();
        scene.bucket.store.lock().objects.insert(key, object);
    }
}

#[test]
fn a_first_backup_is_not_refused_for_the_probe_of_a_tier() {
    let scene = Scene::with("");
    scene.bucket.store.lock().objects.insert("q/tiered/probe.0-00000000".to_owned(), Vec::new());
    scene.user().produce("t", 0..1);
    scene.run("backup s3://b/q").succeeded();
}
