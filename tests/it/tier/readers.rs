//! Commands that read a tier without a broker, and the restore of a lost cluster.

use nix::sys::signal::Signal;

use super::{SERVE, Scene, TIERED, User, lines, serve};
use crate::support::bucket::Fault;
use crate::support::{Process, eventually_blocking};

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
fn a_lost_cluster_is_restored_from_its_tier_and_its_backup() {
    let mut scene = Scene::filled("");
    scene.user().produce("plain", 0..10);
    scene.run("consume t -g g -c 30").succeeded();
    let backup = scene.run("backup s3://b/p");
    assert!(backup.err.contains("its tier is in the same prefix"), "{backup:?}");
    backup.succeeded();
    assert!(!scene.bucket.keys().iter().any(|key| key.starts_with("p/copied/t-0")));
    scene.server.stop_with(Signal::SIGKILL);
    assert_eq!(scene.offline("count t plain -d s3://b/p").succeeded(), "210\n");
    assert_eq!(scene.offline("verify s3://b/p --json").json().len(), 2);
    let new = serve(&scene.bucket, &scene.home.path().join("new"), &SERVE.replace("b/p", "b/q"));
    let user = User { bucket: &scene.bucket, bootstrap: new.address().to_owned() };
    let restore =
        "restore s3://b/p t --execute --config remote.storage.enable=true --config local.retention.ms=1";
    user.run(restore).succeeded();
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
    assert!(scene.offline("restore s3://b/p -d DIR-copy --execute").failed(1).contains("has a tier"));
}
