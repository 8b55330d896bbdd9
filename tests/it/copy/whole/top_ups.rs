//! A restore deletes nothing in its target, whatever its source has deleted or lost since an earlier one.

use std::fs;

use nix::sys::signal::Signal;

use super::*;

const FIRST_SEGMENT: &str = "t-0/00000000000000000000.log";

/// `d` and its backup `b` have three segments, which are 30, 20 and 10 days old. The group `app` has read one record.
fn backed_up() -> Home {
    let home = Home::new();
    for (days, words) in [(30, "a b"), (20, "c d"), (10, "e f")] {
        home.produce(&format!("t --timestamp -{days}d -d d"), words);
    }
    home.run("groups reset app t --to 1 --execute -d d").succeeded();
    home.run("backup b -d d").succeeded();
    home
}

#[test]
fn a_top_up_keeps_what_the_backup_has_expired() {
    let (home, server) = (backed_up(), broker(""));
    let targets = ["-d new".to_owned(), format!("-b {}", server.address())];
    for target in &targets {
        home.run(&format!("restore b --execute {target}")).succeeded();
    }
    home.run("restore b --execute --produce -d produced").succeeded();
    home.produce("t -d d", "g");
    home.run("offsets trim t:0=5 --execute -d d").succeeded();
    home.run("backup b --keep 15d -d d").succeeded();
    assert_eq!(home.values("t -d b"), "e f g");
    for target in &targets {
        assert!(home.run(&format!("restore b {target}")).failed(0).contains("keeps offsets 0 to 3 of t-0"));
        home.run(&format!("restore b --execute {target}")).succeeded();
        assert_eq!(home.values(&format!("t {target}")), "a b c d e f g");
    }
    assert!(home.run("restore b --execute --produce -d produced").failed(1).contains("older ones"));
    assert_eq!(home.values("t -d produced"), "a b c d e f");
}

#[test]
fn a_top_up_from_a_damaged_directory_keeps_the_lost_segment_for_its_groups() {
    let home = backed_up();
    home.produce("t -d d", "g");
    fs::remove_file(home.path("d").join(FIRST_SEGMENT)).unwrap();
    home.run("restore b --execute -d new").succeeded();
    home.run("restore d --execute --partial -d new").failed(3);
    assert_eq!(home.values("t -g app -d new"), "b c d e f g");
}

#[test]
fn a_target_that_ends_in_the_lost_segments_of_its_source_stays_writable() {
    for lost in [0..3, 1..3] {
        let home = Home::new();
        home.produce("t --timestamp -40d -d d", "a");
        for (days, word, target) in [(30, "b", "behind"), (20, "c", "adjacent")] {
            home.produce(&format!("t --timestamp -{days}d -d d"), word);
            home.run(&format!("restore d --execute -d {target}")).succeeded();
        }
        home.produce("t -d d", "d");
        lost.for_each(|base| fs::remove_file(home.path(&format!("d/t-0/{base:020}.log"))).unwrap());
        let refusal = home.run("restore d --execute --partial -d behind").failed(1);
        assert!(refusal.contains("neither has offsets 2 to 2 of t-0"), "{refusal}");
        home.run("restore d --execute --partial -d adjacent").failed(3);
        for (target, words) in [("behind", "a b new"), ("adjacent", "a b c d new")] {
            home.produce(&format!("t -d {target}"), "new");
            assert_eq!(home.values(&format!("t -d {target}")), words);
        }
    }
}

#[test]
fn only_an_empty_partition_takes_a_start_after_its_end() {
    let home = Home::new();
    home.produce("t -d d", "a b");
    home.run("restore d --execute -d new").succeeded();
    for (start, words) in [(1, "c"), (3, "d")] {
        home.produce("t -d d", words);
        home.run(&format!("offsets trim t:0={start} --execute -d d")).succeeded();
        home.run("restore d --execute -d new").succeeded();
    }
    home.produce("t -d d", "e f g");
    home.run("offsets trim t:0=6 --execute -d d").succeeded();
    for flags in ["", "--execute", "--execute --partial"] {
        let refusal = home.run(&format!("restore d {flags} -d new")).failed(1);
        assert!(refusal.contains("neither has offsets 4 to 5 of t-0"), "{refusal}");
    }
    home.run("restore d t --as later --execute -d new").succeeded();
    assert_eq!([home.values("t -d new"), home.values("later -d new")], ["a b c d", "g"]);
    home.run("offsets trim t:0=4 --execute -d new").succeeded();
    assert!(home.run("restore d --execute -d new").failed(0).contains("has offsets 4 to 5 of t-0"));
    assert_eq!(home.values("t -d new"), "g");
}

/// Restores from the directory of `source` until `t` has a record. Returns the command that continues.
fn interrupt_restore(source: &Server, target: &Server) -> String {
    for letter in ["a", "b", "c", "d", "e", "f"] {
        produce(source, "t -X compression.type=none", &letter.repeat(20_000));
    }
    let restore = format!("restore {} --execute", source.dir().display());
    let mut first =
        Process::start(&mut command(&format!("{restore} --throttle 10KiB -b {}", target.address())));
    eventually_blocking("a record is restored", || !at(target, "consume t -e").out.is_empty());
    first.stop_with(Signal::SIGKILL);
    restore
}

/// The target is as after a kill between appending its first batch and moving its start.
#[test]
fn an_interrupted_restore_brings_no_trimmed_record_of_its_first_batch_back() {
    let [source, target] = [broker(""), broker("")];
    produce(&source, "t -X linger.ms=10000", "trimmed kept");
    let restore = interrupt_restore(&source, &target);
    at(&source, "offsets trim t:0=1 --execute").succeeded();
    assert!(!at(&target, &restore).failed(0).contains("the target keeps"));
    assert_eq!(values(&target, "t -c 1"), "kept");
}

#[test]
fn an_interrupted_restore_keeps_its_records_and_the_retention_for_them() {
    let [source, target] = [(); 2].map(|()| broker("--set log.retention.hours=168"));
    let restore = interrupt_restore(&source, &target);
    produce(&source, "t", "g");
    at(&source, "offsets trim t:0=1 --execute").succeeded();
    at(&source, "configs set --execute topic:t retention.ms=3600000").succeeded();
    assert!(at(&target, &restore).failed(0).contains("configs set topic:t retention.ms=3600000"));
    assert_eq!(values(&target, r"t -f %o\n"), "0 1 2 3 4 5 6");
    assert_eq!(setting(&target, "topic:t", "retention.ms"), "604800000");
}

#[test]
fn a_compacted_partition_is_not_copied_again_from_a_backup_that_has_lost_its_records() {
    let [source, target] = [broker("--topic t:1,cleanup.policy=compact"), broker("")];
    produce(&source, "t -K :", "i:first");
    produce(&source, "t -K :", "j:second");
    let mut producer = open_transaction(&source, "t", "x", "k:open");
    let backup = Backup::of(&source);
    backup.restore(&target, "").succeeded();
    producer.finish().succeeded();
    eventually_blocking("the commit is visible", || values(&source, "t").ends_with("open"));
    backup.run(&source, "").succeeded();

    let segment = backup.path().join(FIRST_SEGMENT);
    let intact = fs::read(&segment).unwrap();
    let mut damaged = intact.clone();
    damaged[intact.windows(6).position(|it| it == b"second").unwrap()] ^= 1;
    fs::write(&segment, damaged).unwrap();
    assert!(backup.restore(&target, "").failed(1).contains("cannot replace the target's offsets"));
    run(klamm().args(["verify", "--repair"]).arg(backup.path())).succeeded();
    assert!(backup.restore(&target, "--partial").failed(1).contains("target's offsets 1 to 1"));
    assert_eq!(values(&target, "t"), "first second");
    fs::write(&segment, intact).unwrap();
    backup.restore(&target, "").succeeded();
    assert_eq!(values(&target, "t"), "first second open");
}
