//! Wrecks whose exit codes and messages matter, or that the seeded ones do not reach.

use super::super::binary;
use super::super::shell::Shell;
use super::super::user::User;
use crate::support::nodes::Nodes;

const TESTDATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata");
const THREE_SEGMENTS: &str =
    "for age in 40 20 0; do seq 10 | klamm produce t --timestamp -${age}d -d d; done";

#[test]
fn a_backup_stops_at_a_corrupt_batch_and_continues_after_the_repair() {
    let mut user = User::after("true");
    user.serve();
    user.run("for w in one two six ten; do echo $w | klamm produce t $at; done; kill -9 $broker; wait", 0);
    user.run("sed -i s/ten/teX/ d/t-0/*.log; klamm backup torn -d d", 0);
    user.sees("klamm consume t -e -d torn", "one two six");
    user.hears("sed -i s/two/twX/ d/t-0/*.log; klamm backup safe -d d", 0, &["klamm verify --repair d"]);
    user.run("klamm verify d --repair && klamm backup safe -d d", 0);
    user.sees("klamm consume t -e -d safe", "one six");
}

#[test]
fn a_backup_records_a_lost_segment_as_a_gap() {
    let mut user = User::after(THREE_SEGMENTS);
    for base in [0, 10, 20] {
        user.run(&format!("rm -rf w safe new; cp -a d w; rm w/t-0/{base:020}.log"), 0);
        let offsets = format!("offsets {base} to {}", base + 9);
        user.hears("klamm backup safe -d w", 3, &["has a gap", &offsets]);
        user.hears("klamm restore safe -d new --execute", 3, &[&offsets]);
        user.run("klamm verify safe && klamm verify new", 0);
        user.sees("klamm count t -d new", "20");
    }
}

#[test]
fn a_backup_keeps_what_its_source_has_lost() {
    let mut user = User::after(&format!("{THREE_SEGMENTS}; klamm backup safe -d d"));
    user.hears("rm d/t-0/*000.log; klamm backup safe --keep 30d -d d", 0, &["offsets 0 to 9 are missing"]);
    user.serve();
    user.hears("klamm backup safe --keep 30d $at", 0, &["has lost a segment of t-0", "expired 0 records"]);
    user.sees("klamm count t -d safe", "30");
    user.run("klamm offsets trim t:0=10 --execute $at", 0);
    user.hears("klamm backup safe --keep 30d $at", 0, &["expired 10 records"]);
}

#[test]
fn a_restore_reports_a_full_disk_and_continues_later() {
    let test = std::thread::current();
    let Some(shell) = Shell::with_small_disk(&binary(), test.name().unwrap()) else { return };
    let mut user = User(shell);
    user.run("yes $(printf %01000d 0) | head -n 9000 | klamm produce t -X compression.type=none -d d", 0);
    user.run("head -c 24M /dev/zero > disk/filler", 0);
    let said = user.run("klamm restore d -d disk/new --execute", 1).stderr;
    assert!(said.contains("is full") && !said.contains("gave up"), "{said}");
    user.hears("klamm restore d t --as u --produce -d disk/new --execute", 1, &["is full"]);
    user.run("rm disk/filler; klamm restore d -d disk/new --execute", 0);
    user.sees("klamm count t -d disk/new", "9000");
}

#[test]
fn a_following_backup_fails_when_its_source_is_replaced() {
    let mut user = User::after("echo a | klamm produce t -d d");
    user.run("klamm backup safe --follow -d d 2> log & await $! 'klamm count t -d safe | grep -x 1'", 0);
    user.run("echo b | klamm produce t -d d; await $! 'klamm count t -d safe | grep -x 2'", 0);
    user.run("mv d old; echo c | klamm produce t -d d; wait $!", 1);
    user.run("grep 'removed, moved or replaced' log", 0);
}

#[test]
fn unknown_settings_delete_nothing_unless_the_user_sets_them() {
    let mut user = User::after(&format!("{THREE_SEGMENTS}; rm d/__cluster_metadata-0/*.log"));
    user.hears("echo x | klamm produce t -d d", 1, &["klamm restore d -d d-restored"]);
    user.hears("klamm restore d -d new --execute", 0, &["unlimited"]);
    user.sees("echo x | klamm produce t -d new; klamm count t -d new", "31");
    user.run("klamm restore d -d set --config retention.ms=86400000 --json | grep -F 86400000", 0);
}

#[test]
fn a_repair_mends_more_places_than_a_report_lists() {
    let mut user = User::after(r"seq 1100 | sed 's/.*/bad\ngood/' | klamm produce t -X batch.size=1 -d d");
    user.hears(
        "LC_ALL=C sed -i s/bad/bax/g d/t-0/*.log; klamm verify d",
        3,
        &["more findings are not listed"],
    );
    user.sees("klamm verify d --repair > /dev/null && klamm consume t -e -d d | uniq -c", "1100 good");
}

#[test]
fn a_consumer_reads_segments_of_later_epochs_once() {
    let mut user = User::after(&format!(
        "klamm topics create t -d d; cp {TESTDATA:?}/kafka/clean/segments-0/*.log d/t-0"
    ));
    user.run("klamm verify d --repair; echo x | klamm produce t -d d", 0);
    user.serve();
    user.sees(r"klamm consume t -e -f '%o\n' $at | head -n 500 | wc -l", "122");
    user.run("klamm restore d -d new --execute && klamm verify new", 0);
}

#[test]
fn a_broker_rebuilds_all_three_indexes() {
    let mut user = User::after(
        r#"{ echo '{"value":"aborted"}'; await $$ "grep -qs aborted d/t-0/*.log"; echo malformed; } |
           klamm produce t --json --transactional-id x -d d; echo kept | klamm produce t -d d; rm d/t-0/*index"#,
    );
    user.serve();
    user.sees("klamm consume t -e $at", "kept");
}

#[test]
fn coordinators_skip_only_corrupt_commits() {
    let mut user = User::after("true");
    user.serve();
    user.run("seq 9 | klamm produce t --transactional-id first $at; seq 9 | klamm produce u --transactional-id other $at", 0);
    user.run(
        "for g in first other; do klamm groups reset $g t --to 5 --execute $at; done; kill $broker; wait",
        0,
    );
    user.run("LC_ALL=C sed -i s/first/firsX/g d/__{consumer_offsets,transaction_state}-0/*.log", 0);
    user.serve();
    user.sees("klamm groups list $at | grep -o 'firs.\\|other'", "other");
    user.run("grep 'may repeat records, or lose their offset' broker.log", 0);
    user.run("echo x | klamm produce t --transactional-id other $at", 1);
    user.run("grep 'cannot load.*--repair d --from COPY' broker.log", 0);
    user.run("klamm check $at 2> checked && grep 'has not loaded its transaction coordinator' checked", 0);
}

#[test]
fn the_survivor_of_a_lost_majority_restores_all_its_records() {
    let mut nodes = Nodes::start_with(&["--set", "replica.high.watermark.checkpoint.interval.ms=600000"]);
    nodes.output_of(&["topics", "create", "all", "-r", "3", "--config", "min.insync.replicas=3"], "");
    nodes.output_of(&["topics", "create", "spread", "-r", "1", "-p", "3"], "");
    nodes.output_of(&["produce", "all"], &"x\n".repeat(30));
    (0..3).for_each(|number| drop(nodes.output_of(&["produce", "spread", "-p", &number.to_string()], "x\n")));
    (0..3).for_each(|index| nodes.kill(index));
    let mut user = User::after(&format!("cp -a '{}' d", nodes.dir(0).display()));
    user.hears(
        "klamm serve -d d --listen 127.0.0.1:0",
        1,
        &["klamm restore d -d d-restored", "--to-log-end"],
    );
    user.hears("klamm backup safe all -d d", 1, &["to 29 are beyond the checkpointed high watermark"]);
    user.hears(
        "klamm restore d -d new --execute",
        1,
        &["does not have spread-", "'--partial'", "'--to-log-end'"],
    );
    user.hears(
        "klamm restore d -d new --execute --partial --to-log-end",
        3,
        &["may not have been acknowledged", "created empty"],
    );
    user.sees(
        "echo x | klamm produce spread -p 2 -d new; klamm count all -d new; klamm count spread -d new",
        "30 2",
    );
}

#[test]
fn a_forgotten_disk_stops_partitions_of_a_backup_but_replaces_no_topic() {
    let mut user = User::after(&format!(
        "cp -a {TESTDATA:?}/older-kafkas/2.8/. .; klamm backup safe -d broker -d second-disk"
    ));
    user.hears("klamm backup safe -d second-disk", 1, &["is not in second-disk"]);
    user.sees(
        "klamm backup safe -d broker,second-disk > /dev/null && klamm topics list -d safe | grep events",
        "events",
    );
}

#[test]
fn old_messages_are_counted_and_never_pass_a_condition_unchecked() {
    let mut user = User::after(&format!("cp -a {TESTDATA:?}/older-kafkas/0.10/broker/events-0 ."));
    user.sees(
        "klamm dump-segment events-0/*24.log --summary | tail -n 1 | tr -s ' ' | cut -d ' ' -f 2-5",
        "24 47 2 24",
    );
    user.hears("klamm dump-segment events-0/*24.log -f %s --where false", 1, &["klamm consume FILE --where"]);
    user.sees(r"klamm consume events-0/*24.log -f '%o\n' -R --where '$offset == 30'", "30");
}

#[test]
fn serve_judges_zookeeper_mode_by_all_directories_of_a_node() {
    let mut user = User::after(&format!("cp -a {TESTDATA:?}/older-kafkas/2.8/. ."));
    user.hears(
        "klamm serve -d broker -d second-disk --listen 127.0.0.1:0",
        1,
        &["restore broker,second-disk"],
    );
    for _ in 0..2 {
        user.0.start_broker("broker", "a", "-d b").unwrap_or_else(|it| panic!("{}", it.details));
        user.run("kill $broker && wait $broker", 0);
        user.run("sed -i 's/^version=1/version=0/; s/^node.id/broker.id/' {a,b}/meta.properties", 0);
    }
}

#[test]
fn a_segment_that_is_still_named_swap_is_read_and_repaired() {
    let mut user = User::after(
        "klamm topics create t --config cleanup.policy=compact -d d; for age in 40 20 0; do \
         seq -f $age-%g:v 3 | klamm produce t -K : -X batch.size=1 --timestamp -${age}d -d d; done",
    );
    user.run(
        "rm d/.kafka_cleanshutdown; first=$(echo d/t-0/*000.log); mv $first $first.swap; klamm verify d",
        0,
    );
    user.sees(r"klamm dump-segment d > /dev/null && klamm dump-segment d/t-0 -f '%o\n'", "0 1 2 3 4 5 6 7 8");
    user.run("LC_ALL=C sed -i s/40-2/40-X/ $first.swap; klamm verify d", 3);
    user.sees(r"klamm verify d --repair > /dev/null && klamm consume t -e -f '%o\n' -d d", "0 2 3 4 5 6 7 8");
}

#[test]
fn a_paused_dump_outlasts_the_cleaner_and_retention() {
    let mut user = User::after("mkfifo pipe");
    let flags = "--set log.cleaner.backoff.ms=20 --set log.retention.check.interval.ms=20 --set log.retention.ms=-1 \
                 --set log.initial.task.delay.ms=0 --set log.cleaner.min.cleanable.ratio=1";
    user.0.start_broker("broker", "d", flags).unwrap_or_else(|it| panic!("{}", it.details));
    for (policy, change, lines) in
        [("compact", "min.cleanable.dirty.ratio=0", "2999"), ("delete", "retention.ms=1d", "1999")]
    {
        user.run(&format!("t={policy}; export KLAMM_BOOTSTRAP=$broker_address"), 0);
        user.run(
            "klamm topics create $t --config cleanup.policy=$t && for age in 40 20 0; do \
             seq -f $age-%0500g:v 1000 | klamm produce $t -K : --timestamp -${age}d; done",
            0,
        );
        user.run(r"klamm dump-segment d/$t-0 -f '%k\n' > pipe 2> said & exec 5< pipe; read -u 5", 0);
        user.run(
            &format!(
                "klamm configs set --execute topic:$t {change} && await $broker '[ ! -e d/$t-0/*1000.log ]'"
            ),
            0,
        );
        user.sees("wc -l <&5; exec 5<&-; wait $!", lines);
    }
    user.run("grep '1000.log: it was deleted during the dump' said", 0);
}

#[test]
fn a_log_that_has_lost_all_segments_keeps_its_start() {
    let mut user = User::after(&format!("{THREE_SEGMENTS}; klamm backup safe -d d"));
    // A checkpoint has no entry for a log that starts with its first segment.
    user.run(r"klamm offsets trim t:0=20 --execute -d d; printf '0\n0\n' > d/log-start-offset-checkpoint; rm d/t-0/0*", 0);
    user.hears("klamm restore d -d new --execute --partial", 3, &["offsets 20 to 29"]);
    user.run("cp -a d filled; klamm verify --repair filled", 0);
    user.run("cp -a d started; echo x | klamm produce u -d started", 0);
    for dir in ["new", "d", "filled", "started"] {
        user.sees(
            &format!("klamm verify --repair {dir} --from safe > /dev/null && klamm count t -d {dir}"),
            "10",
        );
    }
}
