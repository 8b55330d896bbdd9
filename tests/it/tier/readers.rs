//! Commands that read a tier without a broker, or through one that does not write to it.

use std::process::Command;

use nix::sys::signal::Signal;

use super::{Scene, TIERED, User, lines, manifest_of, serve};
use crate::support::bucket::Fault;
use crate::support::{Process, eventually_blocking, run};

#[test]
fn a_directory_and_a_bucket_read_as_the_broker_does() {
    let scene = Scene::with("");
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.user().produce("t -K 00000", 0..200);
    scene.user().await_all_remote();
    for line in [
        "consume t -e",
        "consume t -e --since 1h",
        "tail t -n 45 -e",
        "count t",
        "offsets get t --at max-timestamp",
        "topics list",
    ] {
        let expected = scene.run(line).succeeded();
        for dir in ["DIR", "s3://b/p", "s3://b/p/tiered"] {
            assert_eq!(scene.offline(&format!("{line} -d {dir}")).succeeded(), expected, "{line} -d {dir}");
        }
    }
    for line in ["verify DIR", "verify s3://b/p", "dump-segment s3://b/p/t-0", "topics describe t -d DIR"] {
        assert_eq!(scene.offline(line).err, "", "{line}");
        scene.offline(line).succeeded();
    }
}

#[test]
fn followers_of_a_directory_and_a_bucket_get_each_record_once() {
    let scene = Scene::filled("");
    let follow = |dir: &str| Process::start(&mut scene.bucket.command(&format!("consume t -d {dir}")));
    let readers = [follow(&scene.dir().display().to_string()), follow("s3://b/p")];
    readers.iter().for_each(|reader| drop(reader.lines(200)));
    readers[0].suspend(Signal::SIGSTOP);
    scene.user().produce("t", 200..300);
    scene.user().await_all_remote();
    readers[0].signal(Signal::SIGCONT);
    for reader in readers {
        assert_eq!(reader.lines(100).join("\n") + "\n", lines(200..300));
    }
}

#[test]
fn without_the_store_a_directory_names_the_offsets_that_it_cannot_reach() {
    let scene = Scene::filled("");
    scene.run("configs set topic:t local.retention.ms=-2").succeeded();
    scene.user().produce("t", 200..210);
    scene.bucket.fail(|_| Some(Fault::Status(403, "AccessDenied")));
    let read = scene.offline("consume t -e -d DIR");
    assert!(
        read.failed(1).contains("offsets 0 to 199 are only in the tier") && read.out == lines(200..210),
        "{read:?}"
    );
    assert_eq!(scene.offline("tail t -n 2 -e -d DIR").succeeded(), lines(208..210));
}

#[test]
fn verify_finds_every_missing_object() {
    let scene = Scene::filled("");
    for key in scene.bucket.keys().into_iter().filter(|key| key.contains("/0000")) {
        let object = scene.bucket.store.lock().objects.remove(&key).unwrap();
        assert!(scene.offline("verify s3://b/p").failed(3).contains(&key), "{key}");
        if key.ends_with(".log") {
            let rest = scene.offline("consume t --skip-damaged -d s3://b/p");
            assert!(rest.code == Some(3) && rest.out.lines().count() > 100, "{rest:?}");
        }
        assert_ne!(scene.offline("count t --grep 0 -d DIR").code, Some(0), "{key}");
        scene.bucket.store.lock().objects.insert(key, object);
    }
}

#[test]
fn a_consumer_gives_up_in_front_of_a_missing_object_and_says_why() {
    let scene = Scene::filled("");
    let key = scene.bucket.keys().into_iter().rfind(|key| key.ends_with(".log")).unwrap();
    scene.bucket.store.lock().objects.remove(&key);
    let read = scene.run("consume t -e --timeout 3s");
    assert!(
        read.failed(1).contains("its disk or its tier") && read.out.starts_with(&lines(0..100)),
        "{read:?}"
    );
    assert!(read.err.contains("retrying"), "{read:?}");
    let verified = scene.offline("verify s3://b/p");
    assert!(verified.out.contains("cannot be read") && !verified.err.contains("--partial"), "{verified:?}");
}

#[test]
fn a_served_copy_follows_the_start_of_the_tier() {
    let mut scene = Scene::filled("");
    scene.server.stop_with(Signal::SIGTERM);
    let copy = scene.home.path().join("copy");
    run(Command::new("cp").arg("-a").args([&scene.dir(), &copy])).succeeded();
    scene.start();
    scene.run("offsets trim t:0=150 --execute").succeeded();
    eventually_blocking("the tier is trimmed", || {
        manifest_of(&scene.bucket, "t-0").unwrap()["start_offset"] == 150
    });
    let served = serve(&scene.bucket, &copy, "");
    let user = User { bucket: &scene.bucket, bootstrap: served.address().to_owned() };
    assert_eq!(user.run("consume t -e -X auto.offset.reset=earliest").out, lines(150..200));
}
