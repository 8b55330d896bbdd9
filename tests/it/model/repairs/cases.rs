//! Repairs from backups, buckets and replicas, with their messages and exit codes.

use super::super::user::User;
use crate::support::bucket::{Bucket, Fault};
use crate::support::nodes::Nodes;

pub(super) const THREE_SEGMENTS: &str =
    "for age in 40 20 0; do seq -f $age.%g 2 | klamm produce t --timestamp -${age}d -d d; done";
pub(super) const ALL: &str = "40.1 40.2 20.1 20.2 0.1 0.2";
pub(super) const READ: &str = "klamm verify d > /dev/null && klamm consume t -e -d d";
pub(super) const REPAIR: &str = "klamm verify --repair d --from safe";

pub(super) fn with_backup() -> User {
    User::after(&format!("{THREE_SEGMENTS}; klamm backup safe -d d"))
}

#[test]
fn the_advice_for_a_corrupt_batch_brings_it_back_and_keeps_newer_records() {
    let mut user = with_backup();
    user.run(r"echo new | klamm produce t -d d; sed -i 's/0\.2/0.X/' d/t-0/*4.log; rm d/t-0/*00.log", 0);
    for reader in ["consume t -e -d d", "verify d", "dump-segment d/t-0"] {
        user.hears(&format!("klamm {reader}"), 3, &["'klamm verify --repair d --from COPY'"]);
    }
    let output = user.run(REPAIR, 0);
    assert!(
        ["0 to 1", "4 to 5"].iter().all(|it| output.stdout.contains(&format!("{it} are restored from safe"))),
        "{output:?}"
    );
    assert!(output.stderr.contains("erase them again"), "{output:?}");
    user.sees(READ, &format!("{ALL} new"));
    user.run("klamm backup safe -d d", 0);
}

#[test]
fn verify_advises_a_copy_after_recovery_has_replaced_a_corrupt_last_batch() {
    let mut user = with_backup();
    let advice = "'klamm verify --repair d --from COPY'";
    user.hears(r"sed -i 's/0\.2/0.X/' d/t-0/*4.log; echo new | klamm produce t -d d", 0, &[advice]);
    user.hears("klamm verify d", 0, &["has given up records in d/t-0", advice]);
    assert_eq!(user.run("cp -a d accepted; rm accepted/t-0/*.kept; klamm verify accepted", 0).stderr, "");
    user.run(REPAIR, 0);
    user.sees(READ, &format!("{ALL} new"));
    assert_eq!(user.run("klamm verify d", 0).stderr, "");
}

/// Four segments each of `t` and `u`, at the same offsets. A segment of `u` replaces the second of `t`.
fn with_foreign_segment() -> User {
    let produce = "seq -f $topic$age.%g 2 | klamm produce $topic --timestamp -${age}d -d d";
    User::after(&format!(
        "for age in 40 30 20 0; do for topic in t u; do {produce}; done; done; klamm backup safe -d d; mkdir out; \
         cp d/u-0/*02.* d/t-0"
    ))
}

const ALL_OF_T: &str = "t40.1 t40.2 t30.1 t30.2 t20.1 t20.2 t0.1 t0.2";
const ABOUT_FOREIGN_SEGMENTS: &str = "'Segments that do not belong'";

#[test]
fn a_refusal_names_each_file_of_a_foreign_segment_that_contradicts_the_copy() {
    let mut user = with_foreign_segment();
    user.run("rm d/t-0/*00.log d/u-0/*00.log", 0);
    user.hears(REPAIR, 1, &["offset 0 than 00000000000000000002.snapshot", ABOUT_FOREIGN_SEGMENTS]);
    user.run("klamm verify --repair d/u-0 --from safe", 0);
    user.hears(&format!("mv d/t-0/*02.snapshot out; {REPAIR}"), 1, &["other records at offset 2;"]);
    user.run(&format!("mv d/t-0/*02.* out; {REPAIR}"), 0);
    user.sees(READ, ALL_OF_T);
}

#[test]
fn a_repair_says_that_the_copy_contradicts_a_segment_that_may_be_foreign() {
    let mut user = with_foreign_segment();
    user.hears(REPAIR, 0, &["other records at the offsets from 2 on", ABOUT_FOREIGN_SEGMENTS]);
    // That repair has rebuilt the next snapshot from the foreign records.
    user.hears(&format!("mv d/t-0/*02.* out; {REPAIR}"), 1, &["than 00000000000000000004.snapshot"]);
    user.run(&format!("mv d/t-0/*04.snapshot out; {REPAIR}"), 0);
    user.sees(READ, ALL_OF_T);
}

#[test]
fn another_log_is_refused_and_nothing_is_changed() {
    let mut user = with_backup();
    user.run("cp -a d fork; echo own | klamm produce t -d d; seq 2 | klamm produce t -d fork", 0);
    user.run("seq 9 | klamm produce t -d other; seq 9 | klamm produce u -d unrelated; mkdir empty", 0);
    user.run("rm d/t-0/*2.log; cp -a d before", 0);
    for (copy, why) in [
        ("other", "its topic ID is"),
        ("other", "name another copy"),
        ("fork", "other records at offset 6"),
        ("safe --from fork", "other records at offset 6"),
        ("unrelated", "none of the partitions"),
        ("empty", "not a log directory"),
        ("typo", "cannot use typo"),
    ] {
        user.hears(&format!("klamm verify --repair d --from {copy}"), 1, &[why]);
    }
    user.hears("klamm verify --repair d --from ./d", 2, &["what is being repaired"]);
    user.run("diff -r d before", 0);
    // The batch in which they differ is the lost one.
    for harm in ["sed -i s/own/owX/ d/t-0/*4.log", "rm d/t-0/*4.log"] {
        user.hears(
            &format!("{harm}; klamm verify --repair d --from fork"),
            1,
            &["other records at offset 6"],
        );
    }
}

#[test]
fn the_records_that_only_a_copy_has_are_named_from_the_first_one() {
    let mut user = with_backup();
    user.run("cp -a d fork; seq 2 | klamm produce t -d fork", 0);
    for (write, words) in
        [("", "also has offsets from 6 on"), ("own", "other records at the offsets from 6 on")]
    {
        user.run(&format!("printf '{write}' | klamm produce t -d d"), 0);
        user.hears("klamm verify --repair d --from fork", 0, &[words, "klamm consume t:0 -o 6 -e -d fork"]);
    }
    user.run("klamm offsets trim t:0=7 --execute -d d", 0);
    user.hears(REPAIR, 0, &["safe has offsets from 0 on, which are not taken: this log is empty"]);
}

#[test]
fn a_lost_folder_returns_without_its_trimmed_records_and_no_offset_is_used_again() {
    let mut user = with_backup();
    user.run("klamm offsets trim t:0=2 --execute -d d && klamm backup safe -d d && rm -r d/t-0", 0);
    user.hears("echo x | klamm produce t -d d", 1, &["klamm verify --repair d --from COPY"]);
    user.run(REPAIR, 0);
    user.sees(READ, "20.1 20.2 0.1 0.2");
    user.run("klamm offsets trim t:0=3 --execute -d d && echo lost | klamm produce t -d d && rm -r d/t-0", 0);
    user.hears(REPAIR, 3, &["offsets 6 to 6 are not taken from safe: the copy lacks them"]);
    user.sees(
        &format!(r"echo new | klamm produce t -d d && {READ} -f '%o=%s\n'"),
        "3=20.2 4=0.1 5=0.2 7=new",
    );
}

#[test]
fn an_intact_batch_stays_erased() {
    let mut user = with_backup();
    user.run("klamm erase t --record 0@0 --record 0@4 --record 0@5 --execute -d d && rm d/t-0/*2.log", 0);
    user.run(REPAIR, 0);
    user.sees(READ, "40.2 20.1 20.2");
}

#[test]
fn a_batch_that_the_leader_epochs_contradict_is_not_taken() {
    let mut user = with_backup();
    user.run(r"cp -a d stale; printf '\177' | dd of=$(ls stale/t-0/*2.log) bs=1 seek=15 conv=notrunc; rm d/t-0/*2.log", 0);
    user.hears(
        "klamm verify --repair d --from stale",
        3,
        &["2 to 3 are not taken from stale: this log's leader epochs"],
    );
    user.run("klamm verify --repair d --from stale --from safe/t-0", 0);
    user.sees(READ, ALL);
}

#[test]
fn a_backup_fills_the_gaps_of_a_partial_restore() {
    let mut user = with_backup();
    user.run("mv d wreck; rm wreck/t-0/*00.log wreck/__cluster_metadata-0/*.log", 0);
    user.run(r"sed -i 's/20\.2/20.X/' wreck/t-0/*2.log", 0);
    user.hears("klamm verify wreck", 3, &["klamm verify --repair wreck-restored --from COPY"]);
    user.run("klamm restore wreck -d d --execute --partial", 3);
    user.run(REPAIR, 0);
    user.sees(READ, ALL);
}

#[test]
fn logs_without_topic_ids_must_have_a_batch_in_common() {
    let mut user = User::after(&format!(
        "{THREE_SEGMENTS}; mkdir bare; cp -a d/t-0 bare; rm bare/t-0/partition.metadata"
    ));
    user.run("rm d/t-0/*2.log; klamm verify --repair d --from bare", 0);
    user.sees(READ, ALL);
    user.hears(
        "rm -r d/t-0; klamm verify --repair d --from bare",
        1,
        &["neither a topic ID nor a batch in common"],
    );
}

#[test]
fn nothing_is_given_up_while_the_bucket_cannot_be_read() {
    let bucket = Bucket::start();
    let variables = bucket.variables().map(|(name, value)| format!("{name}={value}")).join(" ");
    let mut user = User::after(&format!("export {variables}; {THREE_SEGMENTS}; klamm backup s3://b/p -d d"));
    user.run("rm d/t-0/*2.log; cp -a d before", 0);
    bucket.fail(|_| Some(Fault::Status(403, "AccessDenied")));
    user.run("klamm verify --repair d --from s3://b/p", 1);
    bucket.recover();
    user.run("diff -r d before && klamm verify --repair d --from s3://b/p", 0);
    user.sees(READ, ALL);
}

#[test]
fn a_replica_gets_no_empty_batch_unless_it_is_the_last() {
    let mut nodes = Nodes::start();
    nodes.output_of(&["topics", "create", "t", "-r", "3", "--config", "min.insync.replicas=3"], "");
    for word in ["one\n", "two\n", "six\n"] {
        nodes.output_of(&["produce", "t"], word);
    }
    nodes.stop(0);
    let (own, other) = (nodes.dir(0), nodes.dir(1));
    let mut user = User::after("true");
    for harm in ["sed -i s/two/twX/ d/t-0/*.log", "truncate -s 71 d/t-0/*.log"] {
        user.run(&format!("rm -rf d last; cp -a {own:?} d; {harm}; cp -a d last"), 0);
        for path in ["d", "d/t-0"] {
            let advice = ["'klamm verify --repair d --from COPY'", "mv d/t-0 d-damaged", "--last-replica"];
            user.hears(&format!("klamm verify --repair {path}"), 3, &advice);
        }
        user.run(&format!("diff -r d last && klamm verify --repair d --from {other:?}"), 0);
        user.sees("klamm consume d/t-0 -e", "one two six");
        user.run("klamm verify --repair last --last-replica", 0);
        user.hears("klamm verify last", 0, &["If another replica has those"]);
    }
    assert!(!user.run("klamm verify d", 0).stdout.contains("not a file of"));
    user.hears(
        "rm -r d/t-0; klamm verify --repair d",
        3,
        &["start this node once another replica is the leader"],
    );
    user.run("test ! -e d/t-0", 0);
}

#[test]
fn a_lost_first_segment_does_not_count_as_trimmed_when_its_folder_is_lost_too() {
    let mut user = with_backup();
    user.run(&format!("rm d/t-0/*00.log; klamm backup safe -d d; rm -r d/t-0; {REPAIR}"), 0);
    user.sees(READ, ALL);
}

#[test]
fn the_last_in_sync_replica_does_not_lead_without_its_folder() {
    let mut nodes = Nodes::start();
    let replicas = format!("{}:{}", nodes.nodes[0].id, nodes.nodes[1].id);
    nodes.output_of(&["topics", "create", "t", "--replica-assignment", &replicas], "");
    nodes.output_of(&["produce", "t"], "one\n");
    nodes.stop(1);
    let (own, other) = (nodes.dir(0), nodes.dir(1));
    nodes.stop(0);
    let mut user = User::after(&format!("mv {own:?}/t-0 ."));
    nodes.start_one(1);
    assert!(nodes.fails(0).err.contains("was the last in-sync replica"));
    user.run(&format!("klamm verify --repair {own:?} --from {other:?} --last-replica"), 0);
    nodes.start_one(0);
    assert_eq!(nodes.output_of(&["consume", "t", "-e"], ""), "one\n");
}

#[test]
fn a_follower_that_has_lost_a_segment_fetches_its_log_again_and_a_leader_trims_no_follower() {
    let mut nodes = Nodes::start();
    let replicas = format!("{}:{}", nodes.nodes[0].id, nodes.nodes[1].id);
    let config = ["--config", "segment.ms=1", "--config", "min.insync.replicas=2"];
    nodes.output_of(
        &[&["topics", "create", "t", "--replica-assignment", &replicas], &config[..]].concat(),
        "",
    );
    for word in ["one\n", "two\n", "six\n"] {
        nodes.output_of(&["produce", "t"], word);
    }
    let (own, other) = (nodes.dir(0), nodes.dir(1));
    let mut user = User::after("true");
    nodes.stop(0);
    user.run(&format!("rm {own:?}/t-0/*01.log"), 0);
    nodes.start_one(0);
    // This waits for both replicas.
    nodes.output_of(&["produce", "t"], "ten\n");
    user.sees(&format!("klamm consume {own:?}/t-0 -e"), "one two six ten");
    user.run(&format!("ls {own:?}/t-0.*-stray/*02.log"), 0);

    nodes.stop(0);
    nodes.stop(1);
    user.run(&format!("rm {other:?}/t-0/*00.*"), 0);
    nodes.start_one(1);
    nodes.start_one(0);
    nodes.output_of(&["produce", "t"], "new\n");
    nodes.stop(0);
    user.sees(&format!("klamm consume {own:?}/t-0 -e"), "one two six ten new");
}

#[test]
fn a_start_on_the_damaged_directory_does_not_prevent_the_repair() {
    let mut user = with_backup();
    user.run("echo new | klamm produce t -d d", 0);
    user.run("klamm offsets trim t:0=2 --execute -d d && klamm backup safe -d d", 0);
    for harm in [r"sed -i 's/0\.2/0.X/' d/t-0/*4.log", "rm -r d/t-0"] {
        user.run(
            &format!("{harm}; rm d/.kafka_cleanshutdown d/re*-checkpoint; echo x | klamm produce u -d d"),
            0,
        );
        user.run(REPAIR, 0);
        user.sees(READ, "20.1 20.2 0.1 0.2 new");
    }
}

#[test]
fn the_gap_of_an_earlier_repair_is_filled_also_if_the_log_starts_inside_a_batch() {
    let mut user = with_backup();
    user.run("klamm offsets trim t:0=1 --execute -d d && rm d/t-0/*00.* && klamm verify --repair d", 0);
    user.run(REPAIR, 0);
    user.sees(READ, "40.2 20.1 20.2 0.1 0.2");
}

#[test]
fn a_disk_without_the_metadata_log_keeps_the_signs_of_a_lost_folder() {
    let mut user = with_backup();
    user.run("echo x | klamm produce u -d d; mv d/__cluster_metadata-0 .; rm -r d/t-0 d/u-0/*.index", 0);
    user.hears("klamm verify --repair d", 3, &["klamm verify --repair d DIR --from COPY"]);
    user.run("grep 't 0 6' d/recovery-point-offset-checkpoint", 0);
}

#[test]
fn a_broker_in_zookeeper_mode_gets_a_folder_and_a_first_segment_back() {
    let mut user = with_backup();
    user.run(
        "klamm topics create u -p 2 -d d && echo x | klamm produce u:1 -d d && klamm backup safe -d d",
        0,
    );
    user.run(r"printf 'version=0\nbroker.id=1\n' > d/meta.properties; rm -r d/__cluster_metadata-0 d/u-1 d/t-0/*00.*", 0);
    user.run(REPAIR, 0);
    user.sees(&format!("{READ} && klamm consume u -e -d d"), &format!("{ALL} x"));
}

#[test]
fn the_high_watermark_shows_a_lost_end_if_the_recovery_point_is_lost_too() {
    let mut user = with_backup();
    user.run("rm d/t-0/*4.* d/recovery-point-offset-checkpoint", 0);
    user.hears("klamm verify d", 3, &["--from COPY"]);
    user.run(REPAIR, 0);
    user.sees(READ, ALL);
}
