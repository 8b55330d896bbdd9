//! Markers, tombstones and records that the source removes between two runs of a backup.

use nix::sys::signal::Signal;

use super::*;

/// Waits until the tombstones and the markers that are in `t` now have been removed.
fn compact(source: &Server, partition: i32) {
    for _ in 0..2 {
        produce(source, &format!("t -p {partition} -K : -Z"), "expiring:");
        eventually_blocking("the tombstone is removed", || {
            produce(source, &format!("t -p {partition} -K : -Z"), "filler:");
            !at(source, "consume t -e -K :").succeeded().contains("expiring")
        });
    }
}

#[test]
fn partitions_that_may_have_missed_markers_or_tombstones_are_copied_again() {
    let source = broker("");
    at(&source, &format!("topics create t -p 2 {FORGETFUL}")).succeeded();
    produce(&source, "t -p 0 -K :", "alice:100");
    produce(&source, "t -p 1 -K :", "bob:5");
    at(&source, "consume t -g gone -e").succeeded();
    let mut producer = open_transaction(&source, "t", "x", "alice:aborted");
    let backup = Backup::of(&source);
    producer.stop_with(Signal::SIGINT);
    at(&source, "groups delete gone --execute").succeeded();
    produce(&source, "t -p 0 -K : --transactional-id x", "carl:7");
    produce(&source, "t -p 1 -K : -Z", "bob:");
    (0..2).for_each(|partition| compact(&source, partition));

    assert!(backup.run(&source, "").failed(0).contains("copied again"));
    assert_eq!(backup.values("t"), "100 7");
    assert_eq!(backup.values("old.1.t -p 1"), "5");
    assert_eq!(backup.values("old.1.t -p 0 --uncommitted"), "100 aborted");
    run(command("verify").arg(backup.path())).succeeded();
    let target = broker("");
    backup.restore(&target, "").succeeded();
    assert_eq!(values(&target, "t"), "100 7");
    assert!(at(&target, "consume t -g gone -e").failed(3).contains("tombstones"));
    at(&target, "groups reset gone t --to current --execute").succeeded();
    assert_eq!(values(&target, "t -g gone"), "7");
    backup.restore(&target, "t --run 1 --as earlier --config cleanup.policy=delete").succeeded();
    assert_eq!(values(&target, "earlier -p 1"), "5");
}

#[test]
fn a_transaction_whose_marker_is_in_a_gap_is_a_defect_until_the_partition_is_copied_again() {
    let source = broker("");
    produce(&source, "t -K :", "k:kept");
    let mut producer = open_transaction(&source, "t", "x", "k:aborted");
    let backup = Backup::of(&source);
    producer.stop_with(Signal::SIGINT);
    produce(&source, "t -K : --transactional-id x", "k:later");
    at(&source, "offsets trim t:0=3 --execute").succeeded();
    eventually_blocking("the commit is visible", || values(&source, "t") == "later");

    assert!(backup.run(&source, "").failed(3).contains("has a defect"));
    assert_eq!(backup.values("t"), "kept later");
    run(command("verify").arg(backup.path())).succeeded();
    assert!(backup.run(&source, "").failed(0).contains("has a defect"));
    assert_eq!(backup.status("--json").json()[0]["defects"][0]["from"], 2);
    let target = broker("");
    assert!(backup.restore(&target, "").failed(1).contains("--partial"));
    backup.restore(&target, "t --run 1 --as earlier").succeeded();
    backup.restore(&target, "--partial --produce").failed(3);
    assert_eq!(values(&target, "t"), "kept later");

    backup.run(&source, "--cut").succeeded();
    assert_eq!([backup.values("t"), backup.values("old.1.t")], ["later", "kept later"]);
    backup.restore(&target, "t --as again").succeeded();
}

#[test]
fn a_gap_with_fewer_offsets_than_open_transactions_has_the_partition_copied_again() {
    let source = broker("");
    let mut first = open_transaction(&source, "t", "x", "k:aborted");
    let mut second = open_transaction(&source, "t", "y", "k:committed");
    let backup = Backup::of(&source);
    first.stop_with(Signal::SIGINT);
    produce(&source, "t -K : --transactional-id x", "k:later");
    second.finish().succeeded();
    at(&source, "offsets trim t:0=3 --execute").succeeded();
    eventually_blocking("the commit is visible", || values(&source, "t") == "later");
    backup.run(&source, "").failed(3);
    assert_eq!(backup.values("t"), "later");
    assert_eq!(backup.values("old.1.t --uncommitted"), "aborted committed");
}

fn serve(dir: &TempDir) -> Server {
    Server::at(dir.path(), &["--listen", "127.0.0.1:0"])
}

/// A stopped broker's directory, in which `write` has given each batch of `t` a segment, without that of offset `lost`.
fn directory_without_segment(lost: i64, write: impl FnOnce(&Server)) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let source = serve(&dir);
    at(&source, "topics create t --config segment.ms=1").succeeded();
    write(&source);
    source.stop();
    assert!(dir.path().join(format!("t-0/{lost:020}.log")).exists());
    for file in std::fs::read_dir(dir.path().join("t-0")).unwrap().map(Result::unwrap) {
        if file.file_name().to_str().unwrap().starts_with(&format!("{lost:020}.")) {
            std::fs::remove_file(file.path()).unwrap();
        }
    }
    dir
}

#[test]
fn copies_stop_at_a_marker_that_the_source_has_lost_until_it_is_repaired() {
    let dir = directory_without_segment(2, |source| {
        produce(source, "t -K :", "k:kept");
        open_transaction(source, "t", "x", "k:aborted").stop_with(Signal::SIGINT);
        produce(source, "t -K : --transactional-id x", "k:later");
        eventually_blocking("the commit is visible", || values(source, "t") == "kept later");
    });
    let source = serve(&dir);
    let backup = Backup::new();
    let target = broker("");
    for _ in 0..2 {
        assert!(backup.run(&source, "").failed(3).contains("offset 2"));
        assert!(mirror(&source, &target, "run --once").failed(3).contains("offset 2"));
        assert_eq!([backup.values("t"), values(&target, "t")], ["kept"; 2]);
    }
    source.stop();

    run(command("verify --repair").arg(dir.path()));
    let source = serve(&dir);
    backup.run(&source, "").succeeded();
    mirror(&source, &target, "run --once").succeeded();
    assert_eq!([backup.values("t"), values(&target, "t")], ["kept later"; 2]);
}

#[test]
fn a_backup_warns_of_a_lost_segment_that_interrupts_no_transaction_and_goes_on() {
    let dir = directory_without_segment(1, |source| {
        ["kept", "lost", "later"].into_iter().for_each(|value| produce(source, "t", value));
    });
    let backup = Backup::new();
    assert!(backup.run(&serve(&dir), "").failed(0).contains("missing in the source at offset 1"));
    assert_eq!(backup.values("t -o 2"), "later");
}

#[test]
fn each_restore_that_copies_a_gap_reports_the_loss() {
    let home = Home::new();
    home.produce("t -d d", "a");
    home.run("backup b -d d").succeeded();
    home.produce("t -d d", "lost");
    home.produce("t -d d", "c");
    home.run("offsets trim t:0=2 --execute -d d").succeeded();
    home.run("backup b -d d").failed(3);
    home.run("restore b --run 1 --execute -d earlier").succeeded();
    for target in ["-d earlier", "-d new", "--produce -d produced", "--until +1m -d later"] {
        assert!(home.run(&format!("restore b --execute {target}")).failed(3).contains("t-0 has a gap"));
    }
    home.produce("t -d d", "d");
    home.run("backup b -d d").succeeded();
    for target in ["-d new", "--produce -d produced"] {
        home.run(&format!("restore b --execute {target}")).succeeded();
    }
    assert_eq!(home.values("t -d new"), "a c d");
}

#[test]
fn a_gap_in_a_compacted_topic_is_a_defect() {
    let source = broker("--topic t:1");
    at(&source, "configs set --execute topic:t cleanup.policy=compact,delete").succeeded();
    produce(&source, "t -K :", "bob:5");
    let backup = Backup::of(&source);
    produce(&source, "t -K : -Z", "bob:");
    at(&source, "offsets trim t:0=end --execute").succeeded();
    backup.run(&source, "").failed(3);
    assert!(backup.restore(&broker(""), "").failed(1).contains("deleted keys may have values"));
}

#[test]
fn what_a_new_topic_or_partition_loses_before_its_first_run_is_a_gap() {
    let source = broker("--topic t:1 --topic unselected:1");
    let lose_two = |topic: &str, partition: i32| {
        produce(&source, &format!("{topic} -p {partition}"), "a b");
        produce(&source, &format!("{topic} -p {partition}"), "c");
        at(&source, &format!("offsets trim {topic}:{partition}=2 --execute")).succeeded();
    };
    lose_two("t", 0);
    lose_two("unselected", 0);
    let backup = Backup::new();
    backup.run(&source, "--exclude unselected").succeeded();
    at(&source, "topics alter t -p 2").succeeded();
    lose_two("t", 1);
    lose_two("new", 0);
    let output = backup.run(&source, "--json");
    let report: serde_json::Value = serde_json::from_str(&output.out).unwrap();
    let mut gaps: Vec<String> = report["gaps"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| format!("{}-{}", it["topic"], it["partition"]))
        .collect();
    gaps.sort();
    assert_eq!((output.code, gaps.join(" ")), (Some(3), r#""new"-0 "t"-1"#.to_owned()));
}

#[test]
fn what_streams_has_purged_from_a_repartition_topic_is_no_gap() {
    const TOPIC: &str = "app-counts-repartition";
    let source = broker("");
    produce(&source, TOPIC, "a");
    let backup = Backup::of(&source);
    let purge = |committed: i64, before: i64| {
        for value in ["b", "c"] {
            produce(&source, TOPIC, value);
        }
        at(&source, &format!("groups reset app {TOPIC} --to {committed} --execute")).succeeded();
        at(&source, &format!("offsets trim {TOPIC}:0={before} --execute")).succeeded();
    };
    purge(2, 2);
    backup.run(&source, "").succeeded();
    backup.restore(&broker(""), "").succeeded();
    purge(3, 4);
    backup.run(&source, "").failed(3);
}

#[test]
fn the_delete_retention_of_the_earlier_run_counts_and_a_mirror_saves_what_it_copies_again() {
    let [source, standby] = [broker(""), broker("")];
    at(&source, &format!("topics create t {FORGETFUL}")).succeeded();
    produce(&source, "t -K :", "bob:5");
    let backup = Backup::of(&source);
    let saved = tempfile::tempdir().unwrap();
    let copy = || mirror(&source, &standby, &format!("run --once --save-to {}", saved.path().display()));
    copy().succeeded();
    produce(&source, "t -K : -Z", "bob:");
    compact(&source, 0);
    at(&source, "configs set topic:t delete.retention.ms=86400000").succeeded();

    assert!(backup.run(&source, "").failed(0).contains("copied again"));
    assert!(copy().failed(0).contains("are saved"));
    assert_eq!([backup.values("t"), values(&standby, "t")], ["", ""]);
    let directory = std::fs::read_dir(saved.path()).unwrap().next().unwrap().unwrap().path();
    assert_eq!(run(command("consume t -e -d").arg(directory)).succeeded(), "5\n");
}

#[test]
fn a_time_between_two_copies_of_a_partition_is_a_defect() {
    let [source, target] = [broker(""), broker("")];
    at(&source, &format!("topics create t {FORGETFUL}")).succeeded();
    produce(&source, "t -K :", "a:good");
    let backup = Backup::of(&source);
    let between = format!("--until {}", run(Command::new("date").args(["-u", "+%FT%T.%3NZ"])).succeeded());
    produce(&source, "t -K :", "a:bad");
    compact(&source, 0);
    backup.run(&source, "").succeeded();

    assert!(backup.restore(&target, &between).failed(1).contains("'--run 1'"));
    backup.restore(&target, &format!("{between} --partial")).failed(3);
    assert_eq!(values(&target, "t"), "good");
}

#[test]
fn a_second_copy_that_was_interrupted_is_named() {
    let source = broker("");
    at(&source, &format!("topics create t {FORGETFUL}")).succeeded();
    for key in 0..8 {
        produce(&source, "t -K :", &format!("{key}:{}", "x".repeat(600_000)));
    }
    let backup = Backup::of(&source);
    compact(&source, 0);
    let line = format!("backup {} --throttle 100KiB -b {}", backup.path().display(), source.address());
    let mut running = Process::start(&mut command(&line));
    running.wait_for_log("copied again");
    running.stop_with(Signal::SIGKILL);

    assert!(backup.status("").succeeded().contains("t-0 was not copied again to its end"));
    assert!(backup.restore(&broker(""), "").failed(1).contains("'--run 1' restores its earlier copy"));
    backup.run(&source, "").succeeded();
    assert!(!backup.status("").succeeded().contains("copied again"));
}

#[test]
fn a_fail_back_brings_back_the_keys_that_the_cut_records_had_replaced() {
    let [source, standby] = [broker(""), broker("")];
    at(&source, &format!("topics create t {FORGETFUL}")).succeeded();
    produce(&source, "t -K :", "alice:100 bob:5");
    mirror(&source, &standby, "run --once").succeeded();
    at(&standby, "mirror promote --force --execute").succeeded();
    produce(&standby, "t -K :", "alice:drill");
    compact(&standby, 0);
    let saved = tempfile::tempdir().unwrap();
    mirror(
        &source,
        &standby,
        &format!("run --fail-back --once --execute --save-to {}", saved.path().display()),
    )
    .succeeded();
    assert_eq!(values(&standby, "t"), "100 5");
}

#[test]
fn a_tombstone_that_expires_during_the_first_copy_has_the_partition_copied_again() {
    let source = broker("");
    at(&source, &format!("topics create t {FORGETFUL}")).succeeded();
    produce(&source, "t -K :", "bob:5");
    for key in 0..8 {
        produce(&source, "t -K :", &format!("{key}:{}", "x".repeat(600_000)));
    }
    let backup = Backup::new();
    let line = format!("backup {} --follow --throttle 1MiB -b {}", backup.path().display(), source.address());
    let mut running = Process::start(&mut command(&line));
    let segment = backup.path().join("t-0/00000000000000000000.log");
    eventually_blocking("the first record is copied", || segment.metadata().is_ok_and(|it| it.len() > 0));
    running.suspend(Signal::SIGSTOP);
    produce(&source, "t -K : -Z", "bob:");
    compact(&source, 0);
    running.signal(Signal::SIGCONT);
    running.wait_for_log("copied again");
    running.stop_with(Signal::SIGTERM);
    backup.run(&source, "").succeeded();
    assert!(!backup.values("t -f %k\\n").contains("bob"));
}

#[test]
fn a_backup_of_a_standby_notices_what_the_mirror_had_missed() {
    let [source, standby] = [broker(""), broker("")];
    let saved = tempfile::tempdir().unwrap();
    let copy =
        || mirror(&source, &standby, &format!("run --once --save-to {}", saved.path().display())).succeeded();
    let keep_tombstones =
        |time: &str| at(&source, &format!("configs set topic:t delete.retention.ms={time}")).succeeded();
    at(&source, &format!("topics create t {FORGETFUL}")).succeeded();
    keep_tombstones("1d");
    produce(&source, "t -K : --timestamp -2d", "bob:5");
    copy();
    // This stands for the two days in which the mirror did not run.
    keep_tombstones("1");
    produce(&source, "t -K : -Z", "bob:");
    compact(&source, 0);
    keep_tombstones("1d");
    let backup = Backup::of(&standby);
    copy();
    assert!(backup.run(&standby, "").failed(0).contains("copied again"));
    assert_eq!(backup.values("t"), "");
}

#[test]
fn a_second_copy_does_not_hide_a_gap() {
    let source = broker("");
    at(&source, &format!("topics create t {}", FORGETFUL.replace("=compact", "=compact,delete"))).succeeded();
    produce(&source, "t -K :", "a:1");
    let backup = Backup::of(&source);
    produce(&source, "t -K :", "lost:2");
    compact(&source, 0);
    at(&source, "offsets trim t:0=2 --execute").succeeded();
    assert!(backup.run(&source, "").failed(3).contains("copied again"));
}

#[test]
fn a_gap_in_a_topic_that_was_compacted_is_a_defect_from_the_run_before_it_on() {
    let [source, target] = [broker("--topic t:1,cleanup.policy=compact"), broker("")];
    produce(&source, "t -K : --timestamp -2h", "bob:5");
    let backup = Backup::of(&source);
    produce(&source, "t -K : -Z", "bob:");
    at(&source, "configs set --execute topic:t cleanup.policy=delete").succeeded();
    at(&source, "offsets trim t:0=end --execute").succeeded();
    backup.run(&source, "").failed(3);
    assert!(backup.restore(&target, "").failed(1).contains("deleted keys may have values"));
    backup.restore(&target, "--until -1h").succeeded();
    assert_eq!(values(&target, "t"), "5");
}
