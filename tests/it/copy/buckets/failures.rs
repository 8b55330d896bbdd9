//! Objects that are missing or changed, and stores that fail. None of that may look like the end of a log.

use nix::sys::signal::Signal;

use super::{CONSUME, MANIFEST, Scene, sorted};
use crate::support::bucket::{Fault, SECRET};
use crate::support::{Process, Server, eventually_blocking, run};

const READERS: [&str; 9] = [
    "consume t -e -d DIR",
    "consume DIR/t-0 DIR/t-1",
    "tail t -e -n 100 -d DIR",
    "get t --table -d DIR",
    "count t --grep 1 -d DIR",
    "verify DIR",
    "dump-segment DIR/t-0 DIR/t-1",
    "topics list -l -d DIR",
    "groups describe g -d DIR",
];

#[test]
fn verify_finds_every_missing_or_changed_object_and_readers_show_nothing_else() {
    let scene = Scene::backed_up();
    let expected = sorted(&scene.in_bucket(CONSUME));
    let is_idle = |key: &str| {
        key.contains("__consumer_offsets") && !key.contains("offsets-0.") && key.ends_with(".json")
    };
    for key in scene.bucket.keys().into_iter().filter(|key| !is_idle(key)) {
        let bytes = scene.bucket.store.lock().objects.remove(&key).unwrap();
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 1;
        for harmed in [None, Some(flipped), Some(bytes[1..].to_vec()), Some(Vec::new())] {
            scene.bucket.store.lock().objects.extend(harmed.map(|bytes| (key.clone(), bytes)));
            assert!(scene.run("verify s3://b/p").failed(3).contains(&key), "{key}");
            let read = scene.in_bucket(CONSUME);
            assert!(read.code == Some(3) || sorted(&read) == expected, "{key}: {read:?}");
        }
        scene.bucket.store.lock().objects.insert(key, bytes);
    }
}

#[test]
fn a_missing_object_is_damage_for_every_reader_and_for_restores() {
    let scene = Scene::backed_up();
    let (target, dir) = (Server::start(&[]), tempfile::tempdir().unwrap());
    let restores = [format!("-b {}", target.address()), format!("-d {}", dir.path().display())]
        .map(|target| format!("restore DIR --execute {target}"));
    for key in [&scene.keys_with("/t-1.", ".log")[0], &scene.keys_with("/t-1.", ".json")[0], MANIFEST] {
        let bytes = scene.bucket.store.lock().objects.remove(key).unwrap();
        for line in READERS.into_iter().chain(restores.iter().map(String::as_str)) {
            let output = scene.run(&line.replace("DIR", "s3://b/p"));
            assert!(
                output.code == Some(3) && output.err.contains(&format!("s3://b/{key} is missing")),
                "{line}: {output:?}"
            );
        }
        assert!(scene.back_up().failed(3).contains(key));
        assert!(key != MANIFEST || scene.run("backup --status s3://b/p").failed(3).contains(key));
        scene.bucket.store.lock().objects.insert(key.to_owned(), bytes);
    }
    scene.run(&restores[1].replace("DIR", "s3://b/p")).succeeded();
}

#[test]
fn a_store_that_fails_from_any_request_on_fails_the_reader() {
    let scene = Scene::backed_up();
    for line in
        READERS.map(|line| line.replace("DIR", "s3://b/p")).iter().filter(|line| !line.contains("verify"))
    {
        scene.bucket.recover();
        let expected = sorted(&scene.run(line));
        for count in 0..12 {
            let mut left: usize = count;
            scene.bucket.fail(move |_| match left.checked_sub(1) {
                Some(less) => {
                    left = less;
                    None
                }
                None => Some(Fault::Status(403, "AccessDenied")),
            });
            let output = scene.run(line);
            if output.code == Some(0) {
                assert_eq!(sorted(&output), expected, "{line}");
                break;
            }
            assert!(output.failed(1).contains("access is denied"), "{line}: {output:?}");
        }
    }
}

#[test]
fn no_request_is_repeated_before_the_time_that_the_store_names() {
    let scene = Scene::backed_up();
    for time in ["3600", "Fri, 01 Jan 2100 00:00:00 GMT"] {
        scene.bucket.fail(move |_| Some(Fault::RetryAfter(time)));
        scene.bucket.take_requests();
        let message = run(&mut scene.bucket.command("count t -d s3://b/p --timeout 2s")).failed(1);
        assert!(message.contains("Retry-After"), "{message}");
        assert_eq!(scene.bucket.take_requests().len(), 1);
    }
    let mut fault = Some(Fault::RetryAfter("1"));
    scene.bucket.fail(move |_| fault.take());
    run(&mut scene.bucket.command("count t -d s3://b/p")).succeeded();
}

#[test]
fn each_refusal_of_the_store_has_its_cause_and_no_secret() {
    let scene = Scene::backed_up();
    for (status, code, cause) in [
        (403, "SignatureDoesNotMatch", "the credentials are wrong"),
        (404, "NoSuchBucket", "has no bucket b"),
        (403, "RequestTimeTooSkewed", "the clock of this machine"),
        (400, "ExpiredToken", "has expired"),
        (301, "PermanentRedirect", "AWS_REGION"),
        (503, "SlowDown", "503 SlowDown"),
    ] {
        scene.bucket.fail(move |_| Some(Fault::Status(status, code)));
        let backup = format!("backup s3://b/p -b {}", scene.source.address());
        for line in ["count t -d s3://b/p", "verify s3://b/p", &backup] {
            let mut command = scene.bucket.command(&format!("{line} --timeout 3s"));
            let message = run(command.env("KLAMM_LOG", "trace")).failed(1);
            assert!(message.contains(cause) && !message.contains(SECRET), "{line}: {message}");
            assert_eq!(message.matches("error: ").count(), 1, "{line}: {message}");
        }
    }
}

#[test]
fn a_prefix_without_objects_is_no_empty_log() {
    let scene = Scene::backed_up();
    for line in READERS.into_iter().chain(["backup --status DIR", "restore DIR -d unused"]) {
        let output = scene.run(&line.replace("DIR", "s3://b/q"));
        assert!(matches!(output.code, Some(1 | 2)) && output.err.contains("s3://b/q"), "{line}: {output:?}");
    }
}

#[test]
fn a_salvage_reads_the_objects_around_a_missing_one() {
    let scene = Scene::new();
    for number in 0..3 {
        scene.produce("u", number..number + 1);
        scene.back_up().succeeded();
    }
    for (key, rest) in scene.keys_with("/u-0.", ".log").iter().zip(["1\n2\n", "0\n2\n", "0\n1\n"]) {
        let bytes = scene.bucket.store.lock().objects.remove(key).unwrap();
        let output = scene.in_bucket("consume u --skip-damaged");
        assert!(output.failed(3).contains(key) && output.out == rest, "{output:?}");
        scene.bucket.store.lock().objects.insert(key.clone(), bytes);
    }
}

#[test]
fn a_damaged_backup_is_downloaded_only_on_request_and_can_then_be_repaired() {
    let scene = Scene::new();
    for number in 0..3 {
        scene.produce("u", number..number + 1);
        scene.back_up().succeeded();
    }
    let key = &scene.keys_with("/u-0.", ".log")[1];
    scene.bucket.store.lock().objects.remove(key);
    let verified = scene.run("verify s3://b/p");
    assert!(verified.failed(3).contains(key) && !verified.out.contains("offsets 0 to"), "{verified:?}");
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().display();
    scene.run(&format!("restore s3://b/p -d {dir} --execute")).failed(3);
    scene.run(&format!("restore s3://b/p -d {dir} --execute --partial")).failed(3);
    scene.run(&format!("verify --repair {dir}"));
    assert_eq!(scene.run(&format!("consume u -e -d {dir}")).out, "0\n2\n");
}

#[test]
fn damage_that_a_download_skips_hides_no_other_failure() {
    let scene = Scene::new();
    for topic in ["a", "z"] {
        scene.produce(topic, 0..1);
    }
    scene.back_up().succeeded();
    let key = &scene.keys_with("/a-0.", ".json")[0];
    scene.bucket.store.lock().objects.remove(key);
    let dir = tempfile::tempdir().unwrap();
    let restore = |dir: &std::path::Path| {
        scene.run(&format!("restore s3://b/p -d {} --execute --partial", dir.display()))
    };
    std::fs::create_dir(dir.path().join("unfinished-restore")).unwrap();
    // The lock cannot be created.
    std::fs::create_dir(dir.path().join(".lock")).unwrap();
    assert!(restore(dir.path()).failed(1).contains(".lock"));
    scene.bucket.fail(|request| request.key.contains("/z-0.").then_some(Fault::Status(403, "AccessDenied")));
    assert!(!restore(&dir.path().with_extension("new")).failed(1).contains("restored"));
}

#[test]
fn an_unfinished_download_is_neither_served_nor_read() {
    let scene = Scene::backed_up();
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("unfinished-restore")).unwrap();
    std::fs::create_dir(dir.path().join("t-0")).unwrap();
    std::fs::write(dir.path().join("t-0/00000000000000000007.log"), "a part").unwrap();
    // The backup no longer has these.
    std::fs::create_dir(dir.path().join("deleted-0")).unwrap();
    std::fs::write(dir.path().join("backup-run-0000000077.json"), "{").unwrap();
    let dir = dir.path().display();
    for line in ["serve -d", "produce t -d", "count t -d", "verify", "backup --status", "backup --release"] {
        assert!(scene.run(&format!("{line} {dir}")).failed(1).contains("has not finished"), "{line}");
    }
    assert!(scene.run(&format!("verify {dir}/t-0")).failed(1).contains("has not finished"));
    let restore = format!("restore s3://b/p -d {dir} --execute");
    std::fs::write(format!("{dir}/notes.txt"), "").unwrap();
    assert!(scene.run(&restore).failed(1).contains("it has notes.txt"));
    std::fs::remove_file(format!("{dir}/notes.txt")).unwrap();
    scene.run(&restore).succeeded();
    scene.run(&format!("verify {dir}")).succeeded();
}

#[test]
fn ctrl_c_ends_a_reader_that_waits_for_the_store() {
    let scene = Scene::backed_up();
    scene.bucket.fail(|request| request.key.ends_with(".log").then_some(Fault::Status(503, "SlowDown")));
    scene.bucket.take_requests();
    let mut reader = Process::start(&mut scene.bucket.command("consume t -e --timeout 1h -d s3://b/p"));
    eventually_blocking("it asks for records", || {
        scene.bucket.take_requests().iter().any(|it| it.key.ends_with(".log"))
    });
    let output = reader.stop_with(Signal::SIGINT);
    assert!(output.code == Some(130) || output.signal == Some(Signal::SIGINT as i32), "{output:?}");
}
