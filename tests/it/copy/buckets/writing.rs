//! `klamm backup s3://…`: later runs, runs that end early, two writers, and the objects that are left.

use serde_json::Value;

use super::{CONSUME, MANIFEST, Scene, sorted};
use crate::support::bucket::Fault;
use crate::support::random::Random;
use crate::support::{Process, eventually_blocking};

impl Scene {
    fn manifest(&self) -> Value {
        serde_json::from_slice(&self.bucket.store.lock().objects[MANIFEST]).unwrap()
    }

    /// The objects whose keys are in neither the manifest nor a list that it names.
    fn unnamed_keys(&self) -> Vec<String> {
        let manifest = self.manifest();
        let mut text = manifest.to_string();
        for directory in manifest["directories"].as_object().unwrap().values() {
            let key = format!("p/{}", directory["list"]["key"].as_str().unwrap());
            text += str::from_utf8(&self.bucket.store.lock().objects[&key]).unwrap();
        }
        self.bucket.keys().into_iter().filter(|key| key != MANIFEST && !text.contains(&key[2..])).collect()
    }
}

#[test]
fn a_later_run_uploads_only_what_is_new_and_downloads_no_other_records() {
    let scene = Scene::backed_up();
    scene.produce("t -p 0", 20..30);
    scene.bucket.take_requests();
    let report = &scene.at_source("backup s3://b/p --json").json()[0];
    let requests = scene.bucket.take_requests();
    assert_eq!(report["records"], 10);
    assert_eq!(report["bucket"]["requests"], requests.len());
    let uploads: Vec<&str> =
        requests.iter().filter(|it| it.method == "PUT").map(|it| it.key.as_str()).collect();
    assert_eq!(uploads.iter().filter(|key| key.contains("/t-0.")).count(), 2, "{uploads:?}");
    assert!(!uploads.iter().any(|key| key.contains("/t-1.")), "{uploads:?}");
    scene.assert_equals_source();
}

#[test]
fn a_run_that_ends_at_any_write_leaves_the_backup_as_before_or_after_it() {
    let scene = Scene::backed_up();
    let mut before = sorted(&scene.in_bucket(CONSUME));
    for writes in 0.. {
        scene.produce("t", writes * 10..writes * 10 + 5);
        scene.bucket.fail_after_writes(writes as usize);
        let code = scene.back_up().code;
        scene.bucket.recover();
        let after = sorted(&scene.in_bucket(CONSUME));
        let is_complete = after == sorted(&scene.at_source(CONSUME));
        assert!(is_complete || (code == Some(1) && after == before), "{writes}: {code:?}");
        if code == Some(0) {
            break;
        }
        before = after;
    }
    scene.assert_equals_source();
}

#[test]
fn a_first_run_that_ends_early_is_no_empty_backup_and_the_next_continues() {
    let scene = Scene::new();
    for writes in 0..10 {
        scene.bucket.store.lock().objects.clear();
        scene.bucket.fail_after_writes(writes);
        scene.back_up().failed(1);
        scene.bucket.recover();
        scene.in_bucket(CONSUME).failed(1);
        scene.run("backup --status s3://b/p").failed(1);
        scene.back_up().succeeded();
        assert_eq!(scene.in_bucket("count t").succeeded(), "20\n");
    }
}

#[test]
fn many_runs_through_faults_leave_few_objects_and_only_named_ones() {
    let scene = Scene::backed_up();
    scene.produce("other", 0..1);
    scene.bucket.fail_at_random(Random::new().seed);
    for run in 0..2 {
        scene.produce("t", run * 10..run * 10 + 5);
        scene.back_up().succeeded();
    }
    scene.bucket.recover();
    for number in 0..18 {
        scene.produce("t -p 0", number..number + 1);
        scene.back_up().succeeded();
    }
    let retired = scene.unnamed_keys();
    scene.bucket.age_garbage(MANIFEST);
    scene.back_up().succeeded();
    assert!(retired.iter().all(|key| scene.bucket.keys().contains(key)), "readers may still need them");
    scene.bucket.age_garbage(MANIFEST);
    scene.back_up().succeeded();
    assert!(!retired.is_empty() && !retired.iter().any(|key| scene.bucket.keys().contains(key)));
    assert!(scene.keys_with("/t-0.", ".log").len() < 10);
    let files = scene.run("dump-segment s3://b/p/t-0").succeeded();
    assert!(files.matches(".snapshot").count() <= 2, "{files}");
    scene.assert_equals_source();
}

#[test]
fn of_two_backups_into_one_prefix_the_older_stops() {
    let scene = Scene::new();
    let line = format!("backup s3://b/p --follow --interval 100ms --json -b {}", scene.source.address());
    let mut older = Process::start(&mut scene.bucket.command(&line));
    older.line();
    scene.produce("t", 20..30);
    older.suspend(nix::sys::signal::Signal::SIGSTOP);
    // A manifest that it had sent may still arrive.
    eventually_blocking("another backup takes over", || scene.back_up().code == Some(0));
    let manifest = scene.manifest();
    older.signal(nix::sys::signal::Signal::SIGCONT);
    assert!(older.wait().failed(1).contains("another backup has begun"));
    assert_eq!(scene.manifest(), manifest);
    scene.assert_equals_source();
}

#[test]
fn a_following_backup_waits_for_a_store_that_is_away() {
    let scene = Scene::new();
    let line = format!("backup s3://b/p --follow --interval 100ms --json -b {}", scene.source.address());
    let mut backup = Process::start(&mut scene.bucket.command(&line));
    backup.line();
    scene.bucket.fail(|_| Some(Fault::Status(503, "SlowDown")));
    scene.produce("t", 20..30);
    backup.wait_for_log("503 SlowDown; trying again");
    scene.bucket.recover();
    eventually_blocking("the backup has all records", || scene.in_bucket("count t").succeeded() == "30\n");
    backup.stop_with(nix::sys::signal::Signal::SIGTERM).succeeded();
    scene.assert_equals_source();
}

#[test]
fn a_store_that_ignores_conditions_gets_nothing() {
    let scene = Scene::new();
    scene.bucket.store.lock().ignores_conditions = true;
    assert!(scene.back_up().failed(1).contains("ignores conditional writes"));
    assert_eq!(scene.bucket.keys(), [""; 0]);
}

#[test]
fn the_backup_of_another_cluster_is_refused_without_a_write() {
    let scene = Scene::backed_up();
    let other = Scene::new();
    scene.bucket.take_requests();
    scene.run(&format!("backup s3://b/p -b {}", other.source.address())).failed(1);
    assert!(scene.bucket.take_requests().iter().all(|request| request.method == "GET"));
}

#[test]
fn a_backup_goes_on_if_the_last_manifest_of_a_killed_one_arrives_while_it_starts() {
    let scene = Scene::backed_up();
    let earlier = scene.bucket.store.lock().objects[MANIFEST].clone();
    scene.produce("t", 20..30);
    scene.back_up().succeeded();
    let last = scene.bucket.store.lock().objects.insert(MANIFEST.to_owned(), earlier).unwrap();
    scene.bucket.store.lock().put_late(MANIFEST, last, 3);
    scene.produce("t", 30..35);
    let line = format!("backup s3://b/p --follow --json -b {}", scene.source.address());
    let mut backup = Process::start(&mut scene.bucket.command(&line));
    assert_eq!(serde_json::from_str::<Value>(&backup.line()).unwrap()["records"], 5);
    backup.stop_with(nix::sys::signal::Signal::SIGTERM).succeeded();
    scene.assert_equals_source();
}

#[test]
fn keep_removes_the_positions_of_expired_lines() {
    let scene = Scene::new();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("app.log");
    for lines in ["a\n", "a\nb\n", "a\nb\nc\n"] {
        std::fs::write(&file, lines).unwrap();
        scene.at_source(&format!("produce app --resume {}", file.display())).succeeded();
    }
    scene.back_up().succeeded();
    scene.at_source("offsets trim app=end --execute").succeeded();
    scene.at_source("backup s3://b/p --keep 1ms").succeeded();
    assert_eq!(scene.in_bucket("consume _klamm_positions -e").succeeded().matches("sent_bytes").count(), 1);
    scene.back_up().succeeded();
    scene.assert_equals_source();
}

#[test]
fn a_gap_is_reported_and_keep_drops_a_topic_that_the_source_has_deleted() {
    let scene = Scene::new();
    scene.produce("gone", 0..1);
    scene.back_up().succeeded();
    scene.produce("t -p 0", 20..30);
    scene.at_source("offsets trim t:0=end --execute").succeeded();
    scene.at_source("topics delete gone --execute").succeeded();
    scene.produce("t -p 0", 30..31);
    scene.back_up().failed(3);
    let count = scene.in_bucket("count t gone");
    assert_eq!((count.code, count.out.as_str()), (Some(3), "22\n"));
    assert!(scene.run("backup --status s3://b/p").succeeded().contains("t-0 has a gap"));
    let download = tempfile::tempdir().unwrap();
    let restore = format!("restore s3://b/p --execute -d {}", download.path().display());
    assert!(scene.run(&restore).failed(3).contains("t-0 has a gap"));
    scene.at_source("backup s3://b/p --keep 1ms").succeeded();
    assert!(!scene.in_bucket("topics list").succeeded().contains("gone"));
    assert!(scene.unnamed_keys().iter().any(|key| key.contains("/gone-0.") && key.ends_with(".log")));
    scene.run("verify s3://b/p").succeeded();
}
