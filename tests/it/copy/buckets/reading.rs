//! `-d s3://…` and `klamm restore s3://…`.

use std::fs;
use std::process::Command;

use super::{CONSUME, Scene, sorted};
use crate::support::bucket::Bucket;
use crate::support::{Process, Server, run, run_with_input};

#[test]
fn commands_print_for_a_bucket_what_they_print_for_its_download() {
    let scene = Scene::new();
    scene.produce("t --transactional-id x", 20..30);
    scene.back_up().succeeded();
    let dir = tempfile::tempdir().unwrap();
    let local = dir.path().join("new").display().to_string();
    scene.run(&format!("restore s3://b/p -d {local}")).succeeded();
    assert!(!dir.path().join("new").exists());
    scene.run(&format!("restore s3://b/p -d {local} --execute")).succeeded();
    fs::remove_file(format!("{local}/.lock")).unwrap();
    scene.bucket.take_requests();
    for line in [
        &format!("{CONSUME} -d DIR"),
        "consume t --skip-damaged -d DIR",
        "consume ^t -e --since 1h -d DIR",
        "consume DIR/t-0",
        "consume t-0/00000000000000000000.log -d DIR",
        "consume -d DIR/t-0/00000000000000000000.log",
        "tail t -n 3 -e -d DIR",
        "get t k1 -d DIR",
        "get t --table -d DIR",
        "count t -d DIR",
        "verify DIR --json",
        "verify t -d DIR --json",
        "verify DIR/t-0/00000000000000000000.log --json",
        "dump-segment DIR/t-0",
        "dump-segment --batches DIR/t-0/00000000000000000000.log",
        "dump-segment --summary --json DIR",
        "topics list -l -d DIR",
        "topics describe t -d DIR",
        "groups describe g -d DIR",
        "groups export g -d DIR",
        "offsets get t -d DIR",
        "configs get topic:t -d DIR",
        "acls list -d DIR",
        "transactions list -d DIR",
    ] {
        let printed = |dir: &str| {
            let output = scene.run(&line.replace("DIR", dir));
            let shown = |line: &str| {
                line.replace(dir, "DIR").split(",\"bucket\"").next().unwrap().trim_end_matches('}').to_owned()
            };
            let mut lines: Vec<String> = output.out.lines().chain(output.err.lines()).map(shown).collect();
            lines.sort();
            (output.code, lines)
        };
        assert_eq!(printed("s3://b/p"), printed(&local), "{line}");
    }
    assert!(scene.bucket.take_requests().iter().all(|request| request.method == "GET"));
}

#[test]
fn a_whole_backup_is_downloaded_and_a_part_of_it_restored() {
    let scene = Scene::backed_up();
    let dir = tempfile::tempdir().unwrap();
    let restore = format!("restore s3://b/p -d {} --execute", dir.path().display());
    let report = &scene.run(&format!("{restore} --json")).json()[0];
    assert!(report["bucket"]["requests"].as_u64() > Some(0), "{report}");
    assert!(report["files"].as_u64() > Some(0), "{report}");
    let other = tempfile::tempdir().unwrap();
    let target = format!("-d {}", other.path().display());
    assert_eq!(scene.run(&format!("restore s3://b/p t --execute {target}")).code, Some(0));
    assert_eq!(sorted(&scene.run(&format!("{CONSUME} {target}"))), sorted(&scene.at_source(CONSUME)));
    let served = Server::on(dir, &[]);
    for line in [CONSUME, "groups export g"] {
        let copy = scene.run(&format!("{line} -b {}", served.address()));
        assert_eq!(sorted(&copy), sorted(&scene.at_source(line)));
    }
}

#[test]
fn a_cluster_is_restored_from_google_cloud_storage_through_faults() {
    let scene = Scene::new();
    scene.bucket.fail_at_random(1);
    scene.at_source("backup gs://b/p").succeeded();
    let target = Server::start(&[]);
    scene.run(&format!("restore gs://b/p --execute -b {}", target.address())).succeeded();
    for line in [CONSUME, "groups export g"] {
        let copy = scene.run(&format!("{line} -b {}", target.address()));
        assert_eq!(sorted(&copy), sorted(&scene.at_source(line)));
    }
}

#[test]
fn a_follower_prints_what_later_runs_add() {
    let scene = Scene::backed_up();
    let tail = Process::start(&mut scene.bucket.command("tail t:0 -n 1 -d s3://b/p"));
    tail.line();
    for number in 100..103 {
        scene.produce("t -p 0", number..number + 1);
        scene.back_up().succeeded();
        assert_eq!(tail.line(), number.to_string());
    }
}

#[test]
fn the_newest_records_of_a_large_topic_take_a_handful_of_requests() {
    let scene = Scene::new();
    let value = "x".repeat(4_000);
    let lines: String = (0..5_000).map(|number| format!("k{number}:{value}\n")).collect();
    let produce = format!("produce large -K : -b {}", scene.source.address());
    run_with_input(&mut scene.bucket.command(&produce), lines).succeeded();
    scene.back_up().succeeded();
    assert!(scene.keys_with("/large-", ".log").len() > 2);
    for (line, count) in [("tail large -n 10 -e", 10), ("get large k4999", 1)] {
        scene.bucket.take_requests();
        assert_eq!(scene.in_bucket(line).succeeded().lines().count(), count);
        let requests = scene.bucket.take_requests();
        assert!(requests.len() <= 10, "{line}: {:?}", Vec::from_iter(requests.iter().map(|it| &it.key)));
    }
    assert_eq!(scene.in_bucket("consume large -e").succeeded().len(), 5_000 * (value.len() + 1));
}

#[test]
fn a_plain_copy_of_a_directory_is_read_and_not_written() {
    let (bucket, dir) = (Bucket::start(), tempfile::tempdir().unwrap());
    run_with_input(bucket.command("produce t -d").arg(dir.path()), "a\nb\n").succeeded();
    fs::write(dir.path().join("formats.properties"), "topic.t.parse=logfmt").unwrap();
    let entries = |dir| fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    for path in entries(dir.path().to_owned()).flat_map(|path| entries(path.clone()).chain([path])) {
        if let Ok(bytes) = fs::read(&path) {
            let key = format!("a b/{}", path.strip_prefix(&dir).unwrap().display());
            bucket.store.lock().objects.insert(key, bytes);
        }
    }
    assert_eq!(run(bucket.command("consume t -e -d").arg("s3://b/a b/")).succeeded(), "a\nb\n");
    run(bucket.command("verify").arg("s3://b/a b")).succeeded();
    let prepared = tempfile::tempdir().unwrap();
    fs::write(prepared.path().join("formats.properties"), "topic.t.parse=json").unwrap();
    for line in ["restore -d", "restore --execute -d"] {
        let restore = run(bucket.command(line).arg(prepared.path()).arg("s3://b/a b"));
        assert!(restore.failed(1).contains("is not empty: it has formats.properties"), "{line}");
    }
    let source = Server::start(&[]);
    let backup = run(bucket.command("backup -b").args([source.address(), "s3://b/a b"]));
    assert!(backup.failed(1).contains("give a prefix that is empty"));
}

#[test]
fn commands_that_write_say_how_to_get_a_local_copy() {
    let scene = Scene::backed_up();
    let cwd = tempfile::tempdir().unwrap();
    scene.bucket.take_requests();
    for line in [
        "produce t -d DIR",
        "consume t -g g -e -d DIR",
        "topics create u -d DIR",
        "topics delete t --execute -d DIR",
        "groups delete g --execute -d DIR",
        "offsets trim t:0=end --execute -d DIR",
        "serve -d DIR --tls",
        "serve --config /dev/null --set log.dirs=DIR",
        "verify --repair DIR",
        "backup --release DIR",
    ] {
        let output = run(scene.bucket.command(&line.replace("DIR", "s3://b/p")).current_dir(&cwd));
        assert!(output.failed(1).contains("klamm restore s3://b/p -d DIR --execute"), "{line}: {output:?}");
    }
    assert!(scene.bucket.take_requests().iter().all(|request| request.method == "GET"));
    assert_eq!(fs::read_dir(&cwd).unwrap().count(), 0);
}

#[test]
fn a_misspelled_address_does_not_become_a_local_directory() {
    let scene = Scene::new();
    let cwd = tempfile::tempdir().unwrap();
    let backup = format!("backup DIR -b {}", scene.source.address());
    for address in ["S3://b/p", "s3:/b/p", "s3:b/p", "s3a://b/p", "https://key:secret@store.invalid/b"] {
        for line in
            [&backup, "produce t -d DIR", "serve -d DIR", "tail t -d DIR", "verify DIR", "restore DIR -d new"]
        {
            let message =
                run(scene.bucket.command(&line.replace("DIR", address)).current_dir(&cwd)).failed(1);
            assert!(
                message.contains("s3://BUCKET/PREFIX") && !message.contains("secret"),
                "{line}: {message}"
            );
        }
    }
    assert_eq!(fs::read_dir(&cwd).unwrap().count(), 0);
}

#[test]
fn each_block_of_a_topic_that_is_larger_than_the_cache_is_fetched_once() {
    let scene = Scene::new();
    scene.at_source("topics create wide -p 24").succeeded();
    let lines = format!("{}\n", "x".repeat(20_000)).repeat(120);
    for partition in 0..24 {
        let produce =
            format!("produce wide -p {partition} -X batch.size=50000 -b {}", scene.source.address());
        run_with_input(&mut scene.bucket.command(&produce), &lines).succeeded();
    }
    scene.back_up().succeeded();
    scene.bucket.take_requests();
    assert_eq!(scene.in_bucket("count wide --grep x").succeeded(), "2880\n");
    let requests = scene.bucket.take_requests();
    let count = requests
        .iter()
        .filter(|request| request.key.contains("/wide-") && request.key.ends_with(".log"))
        .count();
    assert!(count <= 24 * 4, "{count}");
}

#[test]
fn a_follower_stops_when_a_backup_cuts_what_it_has_read() {
    let (bucket, dir) = (Bucket::start(), tempfile::tempdir().unwrap());
    let (data, earlier) = (dir.path().join("data"), dir.path().join("earlier"));
    let produce = |dir, lines| run_with_input(bucket.command("produce t -d").arg(dir), lines).succeeded();
    let back_up = |dir, flags: &str| {
        let source = Server::at(dir, &["--listen", "127.0.0.1:0"]);
        run(&mut bucket.command(&format!("backup s3://b/p {flags} -b {}", source.address())))
    };
    produce(&data, "a\n");
    run(Command::new("cp").arg("-a").args([&data, &earlier])).succeeded();
    produce(&data, "lost\nlost too\n");
    back_up(&data, "").succeeded();
    let mut follower = Process::start(&mut bucket.command("tail t -d s3://b/p"));
    follower.lines(3);
    produce(&earlier, "b\nc\nd\n");
    back_up(&earlier, "--cut");
    assert_eq!(run(&mut bucket.command("consume t -e -d s3://b/p")).succeeded(), "a\nb\nc\nd\n");
    assert!(follower.wait().failed(1).contains("has cut t-0"));
}

#[test]
fn a_bucket_is_a_side_of_a_comparison_by_records() {
    let scene = Scene::backed_up();
    let compare =
        || scene.in_bucket(&format!("verify t --records --json --against {}", scene.source.address()));
    assert_eq!(compare().json().iter().map(|row| row["records"].as_u64().unwrap()).sum::<u64>(), 20);
    scene.produce("t", 20..21);
    compare().failed(3);
}
