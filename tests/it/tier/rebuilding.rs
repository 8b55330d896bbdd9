//! Restoring a lost cluster from its tier, and from a backup in the same prefix.

use nix::sys::signal::Signal;

use super::{SERVE, Scene, TIERED, User, lines, serve};
use crate::support::{Server, eventually_blocking};

const TIER_AGAIN: &str = "--config remote.storage.enable=true --config local.retention.ms=1";

/// An empty broker with a tier of its own.
pub(super) fn new_cluster(scene: &Scene) -> (Server, User<'_>) {
    let new = serve(&scene.bucket, &scene.home.path().join("new"), &SERVE.replace("b/p", "b/q"));
    let user = User { bucket: &scene.bucket, bootstrap: new.address().to_owned() };
    (new, user)
}

#[test]
fn a_lost_cluster_is_restored_from_its_tier_and_its_backup() {
    let mut scene = Scene::filled("");
    scene.user().produce("plain", 0..10);
    scene.run("consume t -g g -c 30").succeeded();
    let backup = scene.run("backup s3://b/p");
    assert!(backup.err.contains("its tier is in the same prefix"), "{backup:?}");
    backup.succeeded();
    assert!(!scene.bucket.keys().iter().any(|key| key.starts_with("p/copied/t-0") && key.ends_with(".log")));
    scene.server.stop_with(Signal::SIGKILL);
    assert_eq!(scene.offline("count t plain -d s3://b/p").succeeded(), "210\n");
    assert_eq!(scene.offline("verify s3://b/p --json").json().len(), 2);
    let (_new, user) = new_cluster(&scene);
    user.run(&format!("restore s3://b/p t --execute {TIER_AGAIN}")).succeeded();
    user.run("restore s3://b/p plain --execute").succeeded();
    user.await_all_remote();
    assert_eq!(user.run("consume t -g g -e").succeeded(), lines(30..200));
    assert_eq!(user.run("consume plain -e").succeeded(), lines(0..10));
    eventually_blocking("it has a tier of its own", || scene.offline("count t -d s3://b/q").out == "200\n");
}

#[test]
fn a_tier_alone_is_restored_without_groups() {
    let scene = Scene::filled("");
    let new = serve(&scene.bucket, &scene.home.path().join("new"), "");
    let user = User { bucket: &scene.bucket, bootstrap: new.address().to_owned() };
    let restored = user.run("restore s3://b/p --execute");
    assert!(restored.err.contains("no backup"), "{restored:?}");
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..200));
    scene.offline("restore s3://b/p -d DIR-copy --execute").succeeded();
    assert_eq!(scene.offline("consume t -e -d DIR-copy").succeeded(), lines(0..200));
}

#[test]
fn compacted_topics_stay_compacted_when_the_others_are_tiered_again() {
    let scene = Scene::filled("");
    for topic in ["_schemas", "table", "prepared"] {
        scene.run(&format!("topics create {topic} --config cleanup.policy=compact")).succeeded();
        scene.user().produce(&format!("{topic} -k key --timestamp -30d"), 0..1);
    }
    scene.run("backup s3://b/p").succeeded();
    let (_new, user) = new_cluster(&scene);
    let restored = user.run(&format!("restore s3://b/p t table --execute {TIER_AGAIN}"));
    assert!(restored.err.contains("topic table stays compacted"), "{restored:?}");
    assert!(!restored.err.contains("is not copied"), "{restored:?}");
    restored.succeeded();
    user.await_all_remote();
    for topic in ["_schemas", "table"] {
        let settings = user.run(&format!("topics describe {topic}")).succeeded();
        assert!(settings.contains("cleanup.policy=compact") && !settings.contains("remote"), "{settings}");
    }
    user.run(&format!("topics create prepared {TIER_AGAIN}")).succeeded();
    assert!(user.run("restore s3://b/p prepared --execute").failed(1).contains("a tiered topic cannot be"));
}

#[test]
fn a_backup_copies_a_tiered_topic_whose_uploads_are_turned_off() {
    let scene = Scene::filled("");
    scene.run("configs set topic:t remote.log.copy.disable=true local.retention.ms=-2").succeeded();
    scene.user().produce("t", 200..300);
    assert_eq!(scene.user().partition("t")["tier"]["upload_lag_bytes"], 0);
    scene.run("consume t -g g -c 250").succeeded();
    scene.run("backup s3://b/p").succeeded();
    let (_new, user) = new_cluster(&scene);
    user.run("restore s3://b/p --execute").succeeded();
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..300));
    assert_eq!(user.run("consume t -g g -e").succeeded(), lines(250..300));
}

#[test]
fn a_topic_that_was_created_again_does_not_get_the_groups_of_the_earlier_one() {
    for backs_up_again in [false, true] {
        let scene = Scene::filled("");
        scene.run("consume t -g g -c 30").succeeded();
        scene.run("backup s3://b/p").succeeded();
        scene.run("topics delete t --execute").succeeded();
        scene.run(&format!("topics create t {TIERED}")).succeeded();
        scene.user().produce("t", 500..600);
        scene.user().await_all_remote();
        if backs_up_again {
            scene.run("backup s3://b/p").succeeded();
        }
        let (_new, user) = new_cluster(&scene);
        let restored = user.run("restore s3://b/p --execute");
        assert_eq!(restored.err.contains("was created again"), !backs_up_again, "{restored:?}");
        assert_eq!(user.run("consume t -g g -e -X auto.offset.reset=earliest").succeeded(), lines(500..600));
    }
}

#[test]
fn a_topic_that_was_set_back_and_tiered_does_not_get_the_longer_log_of_the_backup() {
    let scene = Scene::with("");
    for numbers in [0..10, 100..150] {
        scene.user().produce("t", numbers);
        scene.run("backup s3://b/p").succeeded();
    }
    scene.run("topics delete t --execute").succeeded();
    scene.run(&format!("restore s3://b/p t --run 1 --execute {TIER_AGAIN}")).succeeded();
    scene.user().await_all_remote();
    scene.run("backup s3://b/p").succeeded();
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(0..10));
    scene.user().produce("t", 10..20);
    scene.user().await_all_remote();
    let (_new, user) = new_cluster(&scene);
    user.run("restore s3://b/p --execute").succeeded();
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..20));
}

#[test]
fn the_copy_of_an_earlier_topic_is_restored_by_its_run_its_time_and_its_name() {
    let scene = Scene::with("");
    scene.user().produce("t --timestamp -2h", 0..10);
    scene.run("backup s3://b/p").succeeded();
    scene.run("topics delete t --execute").succeeded();
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.user().produce("t", 100..150);
    scene.user().await_all_remote();
    let (_new, user) = new_cluster(&scene);
    let restore = |arguments: &str| {
        let restored = user.run(&format!("restore s3://b/p {arguments} --as restored --execute"));
        restored.succeeded();
        let records = user.run("consume restored -e").succeeded();
        user.run("topics delete restored --execute").succeeded();
        (records, restored.err)
    };
    for _ in 0..2 {
        assert_eq!(restore("t --run 1").0, lines(0..10));
        assert_eq!(restore("t --until -1h").0, lines(0..10));
        assert_eq!(restore("t").0, lines(100..150));
        scene.run("backup s3://b/p").succeeded();
    }
    assert_eq!(restore("old.1.t").0, lines(0..10));
    assert_eq!(restore("t --run 2").0, lines(100..150));
}
