//! A backup into the prefix of the tier, which copies what is not uploaded yet.

use std::fs;
use std::ops::Range;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_types::{Clock as _, SystemClock};
use nix::sys::signal::Signal;
use serde_json::Value;

use super::retention::NO_DELAY;
use super::{SERVE, Scene, TIERED, User, lines, manifest_of, serve};
use crate::support::{Process, Server, eventually_blocking, run, run_with_input};

/// Only sealed segments are uploaded, and they stay on the disk.
const CREATE: &str =
    "topics create t --config remote.storage.enable=true --config internal.segment.bytes=4096";

fn tiered() -> Scene {
    let scene = Scene::with("");
    scene.run(CREATE).succeeded();
    scene
}

fn tier_end(scene: &Scene) -> u32 {
    manifest_of(&scene.bucket, "t-0").map_or(0, |it| it["end_offset"].as_u64().unwrap().try_into().unwrap())
}

fn await_uploads(scene: &Scene) {
    eventually_blocking("the sealed segments are uploaded", || {
        let tier = scene.user().partition("t")["tier"].clone();
        tier["upload_lag_bytes"] == 0 && tier["remote_bytes"].as_i64() > Some(0)
    });
}

fn produce(scene: &Scene, numbers: Range<u32>) {
    scene.user().produce("t", numbers);
    await_uploads(scene);
}

/// Runs a backup, and returns the offsets that it then has in all its topics.
fn back_up(scene: &Scene) -> u32 {
    scene.run("backup s3://b/p").succeeded();
    copied_offsets(scene)
}

fn copied_offsets(scene: &Scene) -> u32 {
    let status = scene.offline("backup --status s3://b/p --json --fail-above 1h").json().remove(0);
    let last = status["runs"].as_array().unwrap().last().unwrap();
    assert_eq!(last["complete"], true, "{status}");
    last["offsets"].as_u64().unwrap().try_into().unwrap()
}

fn in_bucket(scene: &Scene, topic: &str) -> String {
    scene.offline(&format!("consume {topic} -e -d s3://b/p")).succeeded()
}

/// What a new cluster has after a restore, for the command `read`.
fn restored(scene: &Scene, read: &str) -> String {
    let home = tempfile::tempdir().unwrap();
    let new = serve(&scene.bucket, home.path(), &SERVE.replace("--tier s3://b/p", ""));
    let user = User { bucket: &scene.bucket, bootstrap: new.address().to_owned() };
    user.run("restore s3://b/p --execute").succeeded();
    user.run(read).succeeded()
}

#[test]
fn a_complete_run_means_that_every_record_is_in_the_bucket_and_none_twice() {
    let scene = tiered();
    scene.user().produce("t", 0..5);
    assert_eq!(back_up(&scene), 5);
    assert_eq!(in_bucket(&scene, "t"), lines(0..5));
    // The tier ends inside the copy, and then after it.
    for numbers in [5..25, 25..45, 45..300] {
        let end = numbers.end;
        scene.user().produce("t", numbers);
        if end > 25 {
            await_uploads(&scene);
        }
        assert_eq!(back_up(&scene), end - tier_end(&scene));
        assert_eq!(in_bucket(&scene, "t"), lines(0..end));
        scene.offline("verify s3://b/p").succeeded();
    }
    scene.run("consume t -g g -c 30").succeeded();
    back_up(&scene);
    scene.run("verify --against s3://b/p --all").succeeded();
    assert_eq!(restored(&scene, "consume t -g g -e"), lines(30..300));
}

#[test]
fn a_following_backup_gives_up_what_the_tier_gets() {
    let scene = tiered();
    let mut backup = Process::start(&mut scene.user().command("backup s3://b/p --follow --interval 100ms"));
    backup.wait_for_log("its tier is in the same prefix");
    for numbers in [0..105, 105..210] {
        let end = numbers.end;
        produce(&scene, numbers);
        eventually_blocking("it has the rest, and no more", || {
            let status = scene.offline("backup --status s3://b/p --json");
            let runs = (status.code == Some(0)).then(|| status.json().remove(0)["runs"].clone());
            runs.is_some_and(|runs| {
                runs.as_array().unwrap().last().is_some_and(|last| last["offsets"] == end - tier_end(&scene))
            }) && scene.offline("consume t -e -d s3://b/p").out == lines(0..end)
        });
    }
    backup.stop_with(Signal::SIGTERM).succeeded();
    assert_eq!(scene.offline("topics list -d s3://b/p").succeeded(), "t\n");
}

#[test]
fn a_transaction_that_is_open_where_the_tier_ends_keeps_its_outcome() {
    for commits in [false, true] {
        let scene = tiered();
        let user = scene.user();
        produce(&scene, 0..100);
        let mut open = user.begin(1_000..1_050);
        user.produce("t", 100..150);
        back_up(&scene);
        drop(if commits { open.finish() } else { open.stop_with(Signal::SIGINT) });
        eventually_blocking("the tier has its records", || tier_end(&scene) >= 150);
        await_uploads(&scene);
        assert_eq!(back_up(&scene), 101);
        let committed = lines(0..100) + &lines(1_000..if commits { 1_050 } else { 0 }) + &lines(100..150);
        assert_eq!(in_bucket(&scene, "t"), committed);
        assert_eq!(restored(&scene, "consume t -e"), committed);
        scene.offline("verify s3://b/p").succeeded();
    }
}

#[test]
fn copied_records_that_the_tier_has_expired_are_kept_and_no_gap() {
    let scene = tiered();
    scene.user().produce("t", 0..5);
    back_up(&scene);
    produce(&scene, 5..200);
    scene.run("offsets trim t:0=100 --execute").succeeded();
    let backup = scene.run("backup s3://b/p");
    assert!(backup.code == Some(0) && backup.err.contains("kept in old.1.t-0"), "{backup:?}");
    assert_eq!(in_bucket(&scene, "old.1.t"), lines(0..5));
    assert!(in_bucket(&scene, "t").ends_with(&lines(100..200)));
    assert_eq!(first_run(&scene), lines(0..5));
}

fn first_run(scene: &Scene) -> String {
    scene.run("restore s3://b/p t --run 1 --as first --execute").succeeded();
    scene.run("consume first -e").succeeded()
}

#[test]
fn an_earlier_run_has_its_own_records_after_others_have_got_their_offsets() {
    let mut scene = tiered();
    produce(&scene, 0..100);
    scene.run("configs set topic:t internal.segment.bytes=100000").succeeded();
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    let image = scene.home.path().join("image");
    run(Command::new("cp").arg("-a").arg(scene.dir()).arg(&image)).succeeded();
    scene.start();
    scene.user().produce("t", 100..130);
    back_up(&scene);
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    fs::remove_dir_all(scene.dir()).unwrap();
    fs::rename(image, scene.dir()).unwrap();
    scene.start();
    scene.user().produce("t", 500..550);
    scene.run("backup s3://b/p --cut").succeeded();
    assert_eq!(first_run(&scene), lines(0..130));
}

#[test]
fn a_copy_from_before_the_topic_was_tiered_stays_whole() {
    let scene = Scene::with("");
    scene.run("topics create t --config internal.segment.bytes=4096").succeeded();
    scene.user().produce("t", 0..100);
    back_up(&scene);
    scene.run("configs set topic:t remote.storage.enable=true").succeeded();
    produce(&scene, 100..200);
    assert!(scene.run("backup s3://b/p").err.contains("is continued in full"));
    scene.run("offsets trim t:0=150 --execute").succeeded();
    assert_eq!(back_up(&scene), 200);
    assert_eq!(restored(&scene, "consume t -e"), lines(0..200));
}

#[test]
fn a_topic_that_is_no_longer_uploaded_is_copied_in_full() {
    let scene = tiered();
    produce(&scene, 0..200);
    back_up(&scene);
    scene.run("configs set topic:t remote.log.copy.disable=true").succeeded();
    back_up(&scene);
    scene.bucket.store.lock().objects.retain(|key, _| !key.starts_with("p/tiered/"));
    assert_eq!(in_bucket(&scene, "t"), lines(0..200));
}

#[test]
fn a_batch_whose_object_the_tier_has_lost_stays_in_the_backup() {
    let scene = tiered();
    scene.user().produce("t", 0..5);
    back_up(&scene);
    produce(&scene, 5..200);
    let is_first = |key: &str| key.starts_with("p/tiered/") && key.contains("/00000000000000000000.");
    scene.bucket.store.lock().objects.retain(|key, _| !is_first(key));
    scene.run("backup s3://b/p").failed(1);
    assert_eq!(in_bucket(&scene, "old.1.t"), lines(0..5));
}

#[test]
fn no_run_is_complete_while_the_tier_lacks_an_object() {
    for extension in [".log", ".json"] {
        let scene = tiered();
        produce(&scene, 0..205);
        let is_first = |key: &String| key.contains("/00000000000000000000.") && key.ends_with(extension);
        let key = scene.bucket.keys().into_iter().find(is_first).unwrap();
        let object = scene.bucket.store.lock().objects.remove(&key).unwrap();
        for _ in 0..2 {
            let error = scene.run("backup s3://b/p").failed(1);
            assert!(error.contains("t-0 is incomplete: the tier lacks an object of offsets 0 to"), "{error}");
        }
        scene.bucket.store.lock().objects.insert(key, object);
        assert_eq!(in_bucket(&scene, "t"), lines(0..205));
        back_up(&scene);
    }
}

#[test]
fn no_run_is_complete_while_the_tier_lacks_an_index() {
    let scene = Scene::with("");
    // Only the index of a large segment gets an object of its own.
    scene.run(&CREATE.replace("4096", "20000000")).succeeded();
    let line = "x".repeat(70_000) + "\n";
    run_with_input(&mut scene.user().command("produce t -X batch.size=1"), line.repeat(300)).succeeded();
    await_uploads(&scene);
    back_up(&scene);
    scene
        .bucket
        .store
        .lock()
        .objects
        .retain(|key, _| !(key.starts_with("p/tiered/") && key.ends_with(".index")));
    let error = scene.run("backup s3://b/p").failed(1);
    assert!(error.contains("t-0 is incomplete: the tier lacks an object of offsets 0 to"), "{error}");
}

#[test]
fn a_run_is_not_complete_if_the_tier_has_lost_what_was_left_to_it() {
    let scene = tiered();
    produce(&scene, 0..200);
    back_up(&scene);
    scene.bucket.fail(|request| {
        let is_upload = request.method != "GET" && request.key.starts_with("p/tiered/");
        is_upload.then_some(crate::support::bucket::Fault::Status(403, "AccessDenied"))
    });
    scene.bucket.store.lock().objects.retain(|key, _| !key.starts_with("p/tiered/t-0"));
    let backup = scene.run("backup s3://b/p");
    assert!(backup.code == Some(1) && backup.err.contains("t-0 is incomplete: offsets 0 to"), "{backup:?}");
    assert!(scene.offline("backup --status s3://b/p").succeeded().contains("t-0 is incomplete"));
    scene.run("backup s3://b/p --cut").succeeded();
    assert!(copied_offsets(&scene) >= 200);
}

#[test]
fn nothing_is_left_to_a_tier_that_has_other_records_than_the_source() {
    let mut scene = tiered();
    scene.user().produce("t", 0..5);
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    let image = scene.home.path().join("image");
    run(Command::new("cp").arg("-a").arg(scene.dir()).arg(&image)).succeeded();
    scene.start();
    produce(&scene, 5..100);
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    fs::remove_dir_all(scene.dir()).unwrap();
    fs::rename(image, scene.dir()).unwrap();
    scene.start();
    scene.user().produce("t", 500..700);
    assert_eq!(back_up(&scene), 205);
}

#[test]
fn the_rest_of_a_topic_that_was_created_again_is_kept() {
    let scene = tiered();
    scene.user().produce("t", 0..5);
    back_up(&scene);
    scene.run("topics delete t --execute").succeeded();
    back_up(&scene);
    scene.run(CREATE).succeeded();
    produce(&scene, 500..600);
    back_up(&scene);
    assert_eq!(in_bucket(&scene, "old.1.t"), lines(0..5));
    assert_eq!(restored(&scene, "consume t -e"), lines(500..600));
}

#[test]
fn only_a_backup_with_a_tail_has_a_format_that_earlier_versions_refuse() {
    let scene = Scene::with("");
    let format = || {
        let manifest = scene.bucket.store.lock().objects["p/copied/manifest.json"].clone();
        let manifest: Value = serde_json::from_slice(&manifest).unwrap();
        let marker = STANDARD.decode(manifest["files"]["backup.json"]["base64"].as_str().unwrap()).unwrap();
        serde_json::from_slice::<Value>(&marker).unwrap()["klamm_backup"].clone()
    };
    scene.user().produce("plain", 0..5);
    back_up(&scene);
    assert_eq!(format(), 1);
    scene.run(CREATE).succeeded();
    for _ in 0..2 {
        back_up(&scene);
        assert_eq!(format(), 2);
    }
}

#[test]
fn a_reader_is_told_that_the_tier_has_removed_the_older_records_of_a_deleted_topic() {
    let scene = Scene::with(NO_DELAY);
    scene.run(CREATE).succeeded();
    produce(&scene, 0..205);
    back_up(&scene);
    let start = tier_end(&scene);
    scene.run("topics delete t --execute").succeeded();
    eventually_blocking("it is swept", || manifest_of(&scene.bucket, "t-0").is_none());
    let verify = scene.offline("verify s3://b/p");
    assert!(
        verify.code == Some(3) && verify.out.contains("the next 'klamm backup' notes that"),
        "{verify:?}"
    );
    back_up(&scene);
    scene.offline("verify s3://b/p").succeeded();
    let read = scene.offline("consume t -e -d s3://b/p");
    assert!(read.err.contains("were left to the tier, which has removed them"), "{read:?}");
    assert_eq!(read.succeeded(), lines(start..205));
}

/// Run 1 has 0 to 204. Then the topic is deleted, and restored as it was after 99 with these flags.
fn set_back(flags: &str) -> Scene {
    let scene = tiered();
    produce(&scene, 0..100);
    let time_ms = scene.run("consume t -o 99 -c 1 -f %T").succeeded();
    eventually_blocking("the clock has moved on", || SystemClock::new().now_ms() > time_ms.parse().unwrap());
    produce(&scene, 100..205);
    back_up(&scene);
    scene.run("topics delete t --execute").succeeded();
    eventually_blocking("it is marked", || manifest_of(&scene.bucket, "t-0").unwrap()["deleted_ms"].is_i64());
    scene.run(&format!("restore s3://b/p t --until {time_ms} {flags} --execute")).succeeded();
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..100));
    scene
}

#[test]
fn a_run_is_restored_only_with_the_folders_that_it_has_relied_on() {
    let scene = set_back("--config remote.storage.enable=true");
    produce(&scene, 500..700);
    scene.run("restore s3://b/p t --run 1 --as before --execute").succeeded();
    assert_eq!(scene.run("consume before -e").succeeded(), lines(0..205));
    scene.run("backup s3://b/p t").succeeded();
    assert_eq!(first_run(&scene), lines(0..205));
    scene.bucket.store.lock().objects.retain(|key, _| !key.starts_with("p/tiered/t-0") || key.contains('+'));
    let refused = scene.run("restore s3://b/p t --run 1 --as after --execute");
    assert!(
        refused.code != Some(0) && refused.err.contains("left to a tier, which is not here"),
        "{refused:?}"
    );
}

#[test]
fn a_copy_from_after_a_deletion_counts_in_place_of_the_tier() {
    for later in [0..0, 500..520, 500..700] {
        let scene = set_back("--config remote.storage.enable=false");
        scene.user().produce("t", later.clone());
        back_up(&scene);
        let read = scene.offline("consume t -e -d s3://b/p");
        assert!(read.err.contains("from before the topic was deleted and restored"), "{read:?}");
        assert_eq!(read.succeeded(), lines(0..100) + &lines(later.clone()));
        assert_eq!(restored(&scene, "consume t -e"), lines(0..100) + &lines(later));
    }
}

#[test]
fn a_restore_of_an_earlier_time_says_that_trimmed_records_are_missing() {
    let scene = tiered();
    produce(&scene, 0..205);
    scene.run("offsets trim t:0=100 --execute").succeeded();
    eventually_blocking("the tier is trimmed", || {
        manifest_of(&scene.bucket, "t-0").unwrap()["start_offset"] == 100
    });
    for _ in ["the tier alone", "with a backup"] {
        let plan =
            scene.run(&format!("restore s3://b/p t --until {} --as earlier", SystemClock::new().now_ms()));
        assert!(plan.code == Some(0) && plan.err.contains("or were trimmed"), "{plan:?}");
        back_up(&scene);
    }
}

#[test]
fn a_prefix_that_is_named_like_a_partition_is_verified() {
    let scene = Scene::filled("");
    let mut store = scene.bucket.store.lock();
    let objects: Vec<_> = store.objects.iter().map(|(key, bytes)| (key.clone(), bytes.clone())).collect();
    objects.into_iter().for_each(|(key, bytes)| store.put(&key.replacen("p/", "us-east-1/", 1), bytes));
    drop(store);
    assert_eq!(scene.offline("verify s3://b/us-east-1 --json").json().pop().unwrap()["records"], 200);
    assert_eq!(scene.offline("consume t -e -d s3://b/us-east-1").succeeded(), lines(0..200));
    for lost in [".log", "manifest.json"] {
        scene
            .bucket
            .store
            .lock()
            .objects
            .retain(|key, _| !(key.starts_with("us-east-1/") && key.ends_with(lost)));
        scene.offline("verify s3://b/us-east-1").failed(3);
    }
}

#[test]
fn a_topic_is_verified_through_a_slow_tier_and_is_tiered_again_after_its_restore() {
    let mut scene = Scene::with("");
    let safe = scene.home.path().join("safe").display().to_string();
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.user().produce("t", 0..10);
    scene.user().await_all_remote();
    scene.run(&format!("backup {safe}")).succeeded();
    scene.restart(Signal::SIGTERM);
    let mut delayed = std::collections::BTreeSet::new();
    scene.bucket.fail(move |request| {
        let is_first_read = request.key.ends_with(".log") && delayed.insert(request.key.clone());
        is_first_read.then_some(crate::support::bucket::Fault::RetryAfter("1"))
    });
    scene.run(&format!("verify t --against {safe}")).succeeded();
    scene.bucket.recover();
    scene.run("topics delete t --execute").succeeded();
    scene.run(&format!("restore {safe} t --execute")).succeeded();
    scene.user().await_all_remote();
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..10));
}

#[test]
fn a_fail_back_changes_nothing_while_its_target_has_a_tiered_topic() {
    let (scene, standby) = (Scene::filled(""), Server::start(&[]));
    scene.user().produce("u", 0..1);
    standby.run(&["mirror", "run", "--once", "--from", scene.server.address()]).succeeded();
    standby.run(&["mirror", "promote", "--execute", "--from", scene.server.address()]).succeeded();
    let fail_back = format!("mirror run --fail-back --once --execute --from {}", standby.address());
    let fail_back = format!("{fail_back} --save-to {}/cut", scene.home.path().display());
    assert!(scene.run(&fail_back).failed(1).contains("cannot become mirrors: t."));
    scene.user().produce("u", 1..2);
    scene.run("topics delete t --execute").succeeded();
    scene.run(&fail_back).succeeded();
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..200));
}
