//! Commands that read a tier without a broker, or through one that does not write to it.

mod damage;
mod joining;

use std::process::Command;

use nix::sys::signal::Signal;

use super::{SERVE, Scene, TIERED, User, lines, manifest_of, serve};
use crate::support::bucket::{Bucket, Fault};
use crate::support::{Process, Server, eventually_blocking, run};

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

#[test]
fn a_cursor_stays_before_the_records_that_cannot_be_reached() {
    let scene = Scene::filled("");
    let consume = "consume t -e -d DIR --cursor DIR.cursor";
    assert_eq!(scene.offline(&format!("{consume} -c 5")).succeeded(), lines(0..5));
    scene.run("configs set topic:t local.retention.ms=-2").succeeded();
    scene.user().produce("t", 200..210);
    scene.bucket.fail(|_| Some(Fault::Status(403, "AccessDenied")));
    scene.offline(consume).failed(1);
    scene.bucket.recover();
    assert_eq!(scene.offline(consume).succeeded(), lines(5..210));
}

#[test]
fn previews_count_remote_records_also_without_the_store() {
    let scene = Scene::filled("");
    scene.run("consume t -g g -c 5").succeeded();
    let preview = &scene.run("topics delete t --json").json()[0];
    assert!(preview["offsets"] == 200 && preview["remote_bytes"].as_i64() > Some(20_000), "{preview}");
    for line in ["topics delete t", "topics list -l t"] {
        assert!(scene.run(line).succeeded().contains("KiB"), "{line}");
    }
    scene.bucket.fail(|_| Some(Fault::Status(403, "AccessDenied")));
    for (line, count) in [
        ("topics delete t", "200 offsets"),
        ("offsets trim t:0=90", "90 offsets"),
        ("groups lag g", "195"),
        ("topics list -l t", "200"),
    ] {
        let shown = scene.offline(&format!("{line} -d DIR"));
        assert!(shown.out.contains(count) && shown.err.contains("only in the tier"), "{line}: {shown:?}");
    }
}

#[test]
fn a_partition_on_a_second_disk_is_read_and_compared_with_its_tier() {
    let (bucket, home) = (Bucket::start(), tempfile::tempdir().unwrap());
    let [first, second] = ["d1", "d2"].map(|name| home.path().join(name).display().to_string());
    let mut server = Server::of(
        &mut bucket.command(&format!("serve -d {first} -d {second} --listen 127.0.0.1:0 {SERVE}")),
    );
    let user = User { bucket: &bucket, bootstrap: server.address().to_owned() };
    user.run(&format!("topics create t -p 2 {TIERED}")).succeeded();
    let number = (0..2).find(|number| home.path().join(format!("d2/t-{number}")).exists()).unwrap();
    user.produce(&format!("t -p {number}"), 0..100);
    eventually_blocking("all records are only in the tier", || {
        user.run("topics describe t --json").json()[0]["partitions"][number]["size_bytes"] == 0
    });
    server.stop_with(Signal::SIGTERM);
    let offline = |line: String| run(&mut bucket.command(&line));
    assert_eq!(offline(format!("consume t:{number} -e -d {second}")).succeeded(), lines(0..100));
    offline(format!("verify {first} {second}")).succeeded();
    std::fs::remove_file(format!("{second}/tier-url")).unwrap();
    let message = offline(format!("consume t:{number} -e -d {second}")).failed(1);
    assert!(message.contains("in remote storage") && message.contains("the file tier-url"), "{message}");
    bucket.store.lock().objects.retain(|key, _| !key.starts_with(&format!("p/tiered/t-{number}.")));
    let verified = offline(format!("verify {first} {second}"));
    assert!(verified.code == Some(3) && verified.out.contains("neither here nor in"), "{verified:?}");
}
