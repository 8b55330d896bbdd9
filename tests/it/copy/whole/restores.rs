//! Later restores on top of earlier ones, `--until`, and checking a restore.

use nix::sys::signal::Signal;

use super::*;
use crate::support::in_process::now_ms;

#[test]
fn a_later_restore_tops_up_a_topic_that_nobody_has_written_to() {
    for flags in ["", "--produce"] {
        let [source, target] = [broker(""), broker("")];
        produce(&source, "t", "a");
        let mut producer = open_transaction(&source, "t", "x", "k:b");
        let backup = Backup::of(&source);
        backup.restore(&target, flags).succeeded();
        assert_eq!(values(&target, "t"), "a");

        producer.finish().succeeded();
        produce(&source, "t", "c");
        eventually_blocking("the commit is visible", || values(&source, "t") == "a b c");
        at(&source, "consume t -g app -c 2").succeeded();
        backup.run(&source, "").succeeded();
        backup.restore(&target, flags).succeeded();
        assert_eq!(values(&target, "t"), "a b c");
        backup.compare(&target, "--all").succeeded();

        produce(&target, "t", "own");
        produce(&source, "t", "d e");
        backup.run(&source, "").succeeded();
        backup.restore(&target, flags).failed(1);
        produce(&target, "t", "more");
        assert_eq!(values(&target, "t -g app"), "c own more");
    }
}

#[test]
fn until_prints_its_time_and_what_it_leaves_out() {
    let source = broker("--set log.retention.ms=-1");
    for (time, words) in [("2020-01-01", "a"), ("2020-01-09", "early"), ("2020-01-02", "b c")] {
        produce(&source, &format!("t --timestamp {time}"), words);
    }
    let messages = Backup::of(&source).restore(&broker(""), "--until 2020-01-05T01:00+01:00").failed(0);
    assert!(
        messages.contains("2020-01-05T00:00:00Z") && messages.contains("leaves out 2 records"),
        "{messages}"
    );
}

#[test]
fn a_restore_continues_only_with_the_time_that_it_began_with() {
    let source = broker("");
    for _ in 0..8 {
        produce(&source, "t --timestamp -1h", &"x".repeat(20_000));
    }
    let backup = Backup::of(&source);
    for flags in ["", "--produce"] {
        let target = broker("");
        let line = format!(
            "restore {} --execute --until -1m --throttle 10KiB {flags} -b {}",
            backup.path().display(),
            target.address()
        );
        let mut first = Process::start(&mut command(&line));
        eventually_blocking("a record is restored", || at(&target, "consume t -e").out.contains('x'));
        first.stop_with(Signal::SIGKILL);
        for other in ["--until -1m", ""] {
            assert!(
                backup
                    .restore(&target, &format!("{flags} {other}"))
                    .failed(1)
                    .contains("begun with another time")
            );
        }
        let refusal = backup.restore(&target, flags).failed(1);
        let until = refusal.split('\'').find(|part| part.starts_with("--until 2")).unwrap();
        at(&target, "groups reset other t --to end --execute").succeeded();
        backup.restore(&target, &format!("{flags} {until}")).succeeded();
        assert_eq!(values(&target, "t").split(' ').count(), 8);
    }
}

const COMPACTED: &str = "--config cleanup.policy=compact --config min.cleanable.dirty.ratio=0";
const UNKNOWN_STATE: &str = "its state at the time of '--until' is not known";

fn await_removal(source: &Server, value: &str) {
    eventually_blocking("the value is compacted away", || !values(source, "t").contains(value));
}

#[test]
fn until_takes_a_compacted_directory_only_while_the_cleaner_has_seen_no_later_record() {
    let [source, target] = [broker(""), broker("")];
    at(&source, &format!("topics create t {COMPACTED}")).succeeded();
    for (day, words) in [("01-01", "a:old a:first"), ("02-01", "b:kept"), ("02-03", "a:later")] {
        produce(&source, &format!("t -K : --timestamp 2020-{day}"), words);
    }
    await_removal(&source, "old");
    let restore = format!("restore {} t --until 2020-02-02 --execute", source.dir().display());
    at(&target, &restore).succeeded();
    assert_eq!(values(&target, "t"), "first kept");

    produce(&source, "t -K :", "c:last");
    await_removal(&source, "first");
    assert!(at(&target, &format!("{restore} --as u")).failed(1).contains(UNKNOWN_STATE));
    assert!(at(&target, &format!("{restore} --as u --partial")).failed(3).contains(UNKNOWN_STATE));
    assert_eq!(values(&target, "u"), "kept");
}

#[test]
fn a_restore_up_to_a_time_is_not_resumed_after_later_records_have_replaced_its_keys() {
    let [source, target] = [broker(""), broker("")];
    at(&source, &format!("topics create t {COMPACTED}")).succeeded();
    for key in 0..6 {
        let record = format!("{key}:{}", "x".repeat(20_000));
        produce(&source, "t -K : --timestamp 2020-02-01 -X compression.type=none", &record);
    }
    produce(&source, "t -K : --timestamp 2020-02-01", "a:first");
    produce(&source, "t -K : --timestamp 2020-02-03", "a:later");
    let restore = format!("restore {} --until 2020-02-02 --execute", source.dir().display());
    let mut first =
        Process::start(&mut command(&format!("{restore} --throttle 10KiB -b {}", target.address())));
    eventually_blocking("a record is restored", || at(&target, "consume t -e").out.contains('x'));
    first.stop_with(Signal::SIGKILL);
    produce(&source, "t -K :", "c:last");
    await_removal(&source, "first");
    assert!(at(&target, &restore).failed(1).contains(UNKNOWN_STATE));
}

#[test]
fn until_undoes_a_compaction_that_was_turned_on_later() {
    let (home, target) = (Home::new(), broker(""));
    home.produce("t -K : -d d", "a:1 a:2");
    home.run("backup b -d d").succeeded();
    let until = now_ms();
    home.run("configs set topic:t cleanup.policy=compact --execute -d d").succeeded();
    home.run("backup b -d d").succeeded();
    let restore = format!("restore b t --execute -b {}", target.address());
    home.run(&format!("{restore} --until {until} --config retention.ms=7d")).succeeded();
    home.run(&format!("{restore} --until +1m --as later")).succeeded();
    let policies = ["topic:t", "topic:later"].map(|topic| setting(&target, topic, "cleanup.policy"));
    assert_eq!(policies, ["delete", "compact"]);
    assert_eq!(setting(&target, "topic:t", "retention.ms"), "604800000");
}

/// Timestamps in the future stand for the records that arrive while a run is under way.
#[test]
fn until_trusts_only_a_run_that_has_copied_no_later_record() {
    let [source, target] = [broker(""), broker("")];
    at(&source, &format!("topics create t {COMPACTED} --config segment.ms=1")).succeeded();
    produce(&source, "t -K :", "a:old a:first");
    produce(&source, "t -K :", "b:kept");
    await_removal(&source, "old");
    let timely = Backup::of(&source);
    produce(&source, "t -K : --timestamp +40m", "a:later");
    produce(&source, "t -K : --timestamp +50m", "c:last");
    await_removal(&source, "first");
    assert!(Backup::of(&source).restore(&target, "--until +20m").failed(1).contains(UNKNOWN_STATE));
    timely.run(&source, "").succeeded();
    timely.restore(&target, "--until +20m --config cleanup.policy=delete").succeeded();
    assert_eq!(values(&target, "t"), "first kept");
}

#[test]
fn a_restore_by_producing_warns_of_a_group_that_is_ahead() {
    let [source, target] = [broker(""), broker("")];
    produce(&source, "t", "a b");
    let backup = Backup::of(&source);
    backup.restore(&target, "--produce").succeeded();
    at(&target, "consume t -g app -e").succeeded();
    produce(&source, "t", "c");
    at(&source, "consume t -g app -c 1").succeeded();
    backup.run(&source, "").succeeded();
    assert!(backup.restore(&target, "--produce").failed(0).contains("group app stays at offset 2 of t-0"));
}

#[test]
fn a_restore_by_producing_is_compared_by_its_records() {
    let [source, target] = [broker(""), broker("--topic own:1")];
    produce(&source, "t --transactional-id x", "a b");
    open_transaction(&source, "t", "x", "k:aborted").stop_with(Signal::SIGINT);
    produce(&source, "t", "c");
    eventually_blocking("the abort is visible", || values(&source, "t") == "a b c");
    at(&source, "consume t -g app -e").succeeded();
    let backup = Backup::of(&source);
    backup.restore(&target, "--produce").succeeded();
    backup.compare(&target, "--all").succeeded();

    at(&target, "groups reset app t --to 1 --execute").succeeded();
    at(&target, "configs set --execute topic:t retention.ms=3600000").succeeded();
    at(&target, "quotas set user:eve consumer_byte_rate=1000").succeeded();
    backup.compare(&target, "").succeeded();
    let compared = backup.compare(&target, "--all");
    let differences =
        ["topic t: retention.ms differs", "group app: the offset in t-0 differs", "quota user:eve"];
    assert!(
        compared.code == Some(3) && differences.iter().all(|it| compared.out.contains(it)),
        "{compared:?}"
    );

    produce(&source, "t", "d");
    backup.run(&source, "").succeeded();
    backup.compare(&target, "").failed(3);
    backup.compare(&target, "--overlap").succeeded();
    produce(&target, "t", "other");
    assert!(backup.compare(&target, "--overlap").out.contains("t-0: offset 3: the value differs"));
}

#[test]
fn a_record_that_a_restore_has_lost_to_compaction_is_a_difference_unless_its_key_was_replaced() {
    let source = broker("");
    produce(&source, "t -K :", "k:old");
    produce(&source, "t -K :", "k:new other:x");
    let backup = Backup::of(&source);
    let target = broker("");
    backup.restore(&target, &format!("--produce {FORGETFUL}")).succeeded();
    eventually_blocking("the first record is removed", || {
        produce(&target, "t -K :", "filler:y");
        !values(&target, "t").contains("old")
    });
    backup.compare(&target, "--overlap").succeeded();
    at(&target, "configs set --execute topic:t cleanup.policy=delete").succeeded();
    backup.compare(&target, "--overlap").failed(3);
}

#[test]
fn a_top_up_moves_the_groups_of_topics_without_new_records() {
    for flags in ["", "--produce"] {
        let [source, target] = [broker(""), broker("")];
        produce(&source, "idle", "a b c");
        produce(&source, "busy", "a");
        at(&source, "consume idle -g app -c 1").succeeded();
        let backup = Backup::of(&source);
        backup.restore(&target, flags).succeeded();
        at(&target, "groups reset app idle --to 0 --execute").succeeded();
        assert!(backup.restore(&target, flags).failed(0).contains("group app stays at offset 0 of idle-0"));

        at(&source, "consume idle -g app -c 1").succeeded();
        produce(&source, "busy", "b");
        backup.run(&source, "").succeeded();
        backup.restore(&target, flags).succeeded();
        assert_eq!(values(&target, "idle -g app"), "c");
    }
}

#[test]
fn a_compacted_topic_is_topped_up_only_from_its_own_backup_and_with_its_policy() {
    let [source, target] = [broker("--topic t:1,cleanup.policy=compact"), broker("")];
    produce(&source, "t -K :", "k:a");
    let backup = Backup::of(&source);
    backup.restore(&target, "").succeeded();
    produce(&source, "t -K :", "k:b");
    assert!(Backup::of(&source).restore(&target, "").failed(1).contains("not known to be from this backup"));
    backup.run(&source, "").succeeded();
    backup.restore(&target, "").succeeded();

    at(&source, "configs set --execute topic:t cleanup.policy=delete").succeeded();
    produce(&source, "t -K :", "k:c");
    backup.run(&source, "").succeeded();
    assert!(backup.restore(&target, "").failed(1).contains("'--config cleanup.policy=VALUE'"));
    backup.restore(&target, "--config cleanup.policy=delete").succeeded();
    assert_eq!([values(&target, "t"), setting(&target, "topic:t", "cleanup.policy")], ["a b c", "delete"]);
}

#[test]
fn a_repeated_restore_names_what_the_target_has_deleted_since() {
    for flags in ["", "--produce"] {
        let [source, target] = [broker(""), broker("")];
        let backup = Backup::new();
        for words in ["a b", "c d"] {
            produce(&source, "t", words);
            backup.run(&source, "").succeeded();
            backup.restore(&target, flags).succeeded();
        }
        at(&target, "offsets trim t:0=3 --execute").succeeded();
        backup.compare(&target, "--overlap").succeeded();
        assert!(backup.restore(&target, flags).failed(0).contains("has deleted 3 records of topic t"));
    }
}
