//! Stores that go back, lose objects, are full, stall, or need new keys.

use std::collections::BTreeSet;

use nix::sys::signal::Signal;

use super::retention::NO_DELAY;
use super::{SERVE, Scene, TIERED, User, garbage_of, lines, manifest_of};
use crate::support::bucket::{Bucket, Fault, Request};
use crate::support::{Process, Server, eventually_blocking};

const FULL: Fault = Fault::Status(403, "QuotaExceeded");

impl Scene {
    /// Topic `t` keeps its uploaded segments on the disk too.
    fn with_local_copies() -> Self {
        let scene = Self::with(NO_DELAY);
        scene.run(&format!("topics create t {TIERED}")).succeeded();
        scene.run("configs set topic:t local.retention.ms=-2").succeeded();
        scene
    }

    fn upload(&self, numbers: std::ops::Range<u32>) {
        self.user().produce("t", numbers);
        eventually_blocking("they are uploaded", || {
            self.user().partition("t")["tier"]["upload_lag_bytes"] == 0
        });
    }

    fn manifest_object(&self) -> (String, Vec<u8>) {
        let store = self.bucket.store.lock();
        let (key, bytes) = store.objects.iter().find(|(key, _)| key.ends_with("manifest.json")).unwrap();
        (key.clone(), bytes.clone())
    }
}

fn is_upload(request: &Request) -> bool {
    request.method == "PUT" && !request.key.ends_with("manifest.json")
}

#[test]
fn an_earlier_manifest_or_store_loses_no_local_record() {
    for is_whole_store in [false, true] {
        let mut scene = Scene::with_local_copies();
        scene.upload(0..50);
        let earlier = scene.bucket.store.lock().objects.clone();
        let (key, manifest) = scene.manifest_object();
        if is_whole_store {
            scene.restart(Signal::SIGTERM);
        }
        scene.upload(50..300);
        match is_whole_store {
            true => scene.bucket.store.lock().objects = earlier,
            false => drop(scene.bucket.store.lock().objects.insert(key, manifest)),
        }
        scene.run("configs set topic:t local.retention.ms=1").succeeded();
        scene.server.wait_for_log("has gone back");
        scene.user().await_all_remote();
        assert_eq!(scene.run("consume t -e").succeeded(), lines(0..300));
        assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(0..300));
        eventually_blocking("the first uploads are deleted", || garbage_of(&scene.bucket, "t-0").is_empty());
    }
}

#[test]
fn the_objects_that_an_earlier_manifest_does_not_name_stay_until_their_records_are_uploaded_again() {
    let mut scene = Scene::with_local_copies();
    scene.upload(0..50);
    let (key, manifest) = scene.manifest_object();
    scene.upload(50..300);
    scene.run("configs set topic:t remote.log.copy.disable=true").succeeded();
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    scene.bucket.store.lock().objects.insert(key, manifest);
    let keys = scene.bucket.keys();
    scene.start();
    // The collection of this segment comes after the one at the start.
    let end = manifest_of(&scene.bucket, "t-0").unwrap()["segments"][0]["end_offset"].clone();
    scene.run(&format!("offsets trim t:0={end} --execute")).succeeded();
    let is_first = |key: &String| key.contains("/00000000000000000000.");
    eventually_blocking("it is collected", || !scene.bucket.keys().iter().any(is_first));
    assert_eq!(scene.bucket.keys(), keys.into_iter().filter(|key| !is_first(key)).collect::<Vec<_>>());
}

#[test]
fn a_local_segment_stays_while_its_object_is_missing() {
    let scene = Scene::with_local_copies();
    scene.upload(0..100);
    let key = scene.bucket.keys().into_iter().find(|key| key.ends_with(".log")).unwrap();
    let bytes = scene.bucket.store.lock().objects.remove(&key).unwrap();
    scene.run("configs set topic:t local.retention.ms=1").succeeded();
    scene.server.wait_for_log(&format!("{key} is missing"));
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..100));
    scene.bucket.store.lock().objects.insert(key, bytes);
    scene.user().await_all_remote();
}

#[test]
fn failing_uploads_leave_no_objects_and_stop_no_deletion() {
    let scene = Scene::filled(NO_DELAY);
    scene.bucket.take_requests();
    scene.bucket.fail(|request| (is_upload(request) && request.key.ends_with(".json")).then_some(FULL));
    scene.user().produce("t", 200..250);
    eventually_blocking("several attempts have failed", || {
        let store = scene.bucket.store.lock();
        let uploads = store.requests.iter().filter(|it| is_upload(it) && it.key.ends_with(".log"));
        uploads.map(|it| &it.key).collect::<BTreeSet<_>>().len() >= 6
    });
    scene.run("offsets trim t:0=200 --execute").succeeded();
    eventually_blocking("no segment has an object", || {
        !scene.bucket.keys().iter().any(|key| key.ends_with(".log"))
    });
    scene.bucket.recover();
    scene.user().await_all_remote();
    assert_eq!(scene.run("consume t -e").succeeded(), lines(200..250));
}

#[test]
fn a_store_that_takes_no_manifest_is_still_freed_of_expired_segments() {
    let scene = Scene::filled("");
    scene.run("offsets trim t:0=200 --execute").succeeded();
    eventually_blocking("they are retired", || {
        manifest_of(&scene.bucket, "t-0").unwrap()["start_offset"] == 200
    });
    scene.bucket.fail(|request| (request.method == "PUT").then_some(FULL));
    scene.run("configs set broker klamm.tier.delete.delay.ms=0").succeeded();
    eventually_blocking("they are deleted", || garbage_of(&scene.bucket, "t-0").is_empty());
}

#[test]
fn an_upload_that_does_not_end_is_reported_until_it_goes_on() {
    let scene = Scene::with("");
    scene.run(&format!("topics create slow {TIERED}")).succeeded();
    scene.bucket.fail(|it| (it.key.contains("/slow-0.") && is_upload(it)).then_some(Fault::Trickle));
    scene.user().produce("slow", 0..100);
    let error = || scene.user().partition("slow")["tier"]["error"].to_string();
    scene.server.wait_for_log("nothing has moved");
    assert!(error().contains("nothing has moved"));
    scene.bucket.recover();
    eventually_blocking("the error is gone", || error() == "null");
}

#[test]
fn a_broker_takes_renewed_keys_from_their_file() {
    let (bucket, home) = (Bucket::start(), tempfile::tempdir().unwrap());
    let file = home.path().join("credentials");
    let renew = |key: &str| {
        std::fs::write(&file, format!("[default]\naws_access_key_id={key}\naws_secret_access_key=s\n"))
    };
    renew("old").unwrap();
    let mut command =
        bucket.command(&format!("serve -d {}/data --listen 127.0.0.1:0 {SERVE}", home.path().display()));
    command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
    let server = Server::of(command.env("AWS_SHARED_CREDENTIALS_FILE", &file));
    let user = User { bucket: &bucket, bootstrap: server.address().to_owned() };
    user.run(&format!("topics create t {TIERED}")).succeeded();
    bucket.fail(|it| {
        it.headers["authorization"].contains("=old/").then_some(Fault::Status(400, "ExpiredToken"))
    });
    user.produce("t", 0..100);
    server.wait_for_log("has expired");
    renew("new").unwrap();
    user.await_all_remote();
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..100));
}

#[test]
fn a_follower_of_many_partitions_reads_only_the_manifests_that_have_changed() {
    const PARTITIONS: usize = 30;
    let mut scene = Scene::with("");
    scene.run(&format!("topics create t -p {PARTITIONS} {TIERED}")).succeeded();
    let is_manifest = |key: &str| key.contains("/tiered/") && key.ends_with("manifest.json");
    eventually_blocking("all are claimed", || {
        scene.bucket.keys().iter().filter(|it| is_manifest(it)).count() == PARTITIONS
    });
    scene.user().produce("t -p 3", 0..1);
    let follower = Process::start(&mut scene.bucket.command("consume t -o beginning --follow -d s3://b/p"));
    assert_eq!(follower.line().trim_end(), lines(0..1).trim_end());
    scene.bucket.take_requests();
    scene.user().produce("t -p 7", 1..2);
    assert_eq!(follower.line().trim_end(), lines(1..2).trim_end());
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    let is_of_idle = |key: &str| is_manifest(key) && !key.contains("/t-7.") && !key.contains("/t-3.");
    assert_eq!(scene.bucket.take_requests().iter().filter(|it| is_of_idle(&it.key)).count(), 0);
}
