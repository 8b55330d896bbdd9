//! Backups and mirrors of an erased log, erasing in a backup, and the way for a cluster.

use super::{Home, SECRET};
use crate::support::bucket::Bucket;
use crate::support::nodes::Nodes;
use crate::support::{Server, eventually_blocking, run, run_with_input};

/// A topic that keeps its tombstones for no time, so that a hole would make a copy start over.
fn source(policy: &str) -> Home {
    let home = Home::new();
    home.out(&format!("topics create t --config cleanup.policy={policy} --config delete.retention.ms=0"));
    home.produce("t -K : -z lz4", &format!("a:1 b:{SECRET} c:2 d:{SECRET}"));
    home
}

/// Runs commands against a broker on `d`, and returns all that they print. None may warn.
#[track_caller]
fn served(home: &Home, lines: &[&str]) -> String {
    let server = home.serve("d");
    let mut printed = String::new();
    for line in lines {
        let output = home.run(&line.replace("SOURCE", server.address()));
        assert!(!output.err.contains("warning"), "{line}: {output:?}");
        printed += &output.succeeded();
    }
    server.stop();
    printed
}

const BACKUP: &str = "backup copy t -b SOURCE";
const AGAINST: &str = "verify t -b SOURCE --against copy";

#[test]
fn a_backup_of_an_erased_log_continues_and_the_comparison_names_the_offsets() {
    for policy in ["delete", "compact"] {
        let home = source(policy);
        served(&home, &[BACKUP]);
        home.produce("t -K :", &format!("e:{SECRET} f:3"));
        assert!(home.erase(&format!("t --grep {SECRET}")).err.contains("backups, mirrors"));
        let report = served(&home, &[BACKUP, AGAINST]);
        assert!(
            report.contains("erased: t-0: offset 1: ") && report.contains("erased: t-0: offset 3: "),
            "{report}"
        );
        assert_eq!(home.records("t -d copy"), format!("0=1 1={SECRET} 2=2 3={SECRET} 5=3"));

        home.erase(&format!("t --grep {SECRET} -d copy"));
        assert_eq!(home.files_with_secret("copy"), [""; 0]);
        assert!(!served(&home, &[BACKUP, AGAINST]).contains("erased"));
    }
}

#[test]
fn an_erased_backup_is_continued_and_does_not_get_the_records_again() {
    let home = source("delete");
    served(&home, &[BACKUP]);
    home.erase(&format!("t --grep {SECRET} -d copy"));
    home.erase("t --record 0@0");
    home.produce("t", "3");
    assert!(served(&home, &[BACKUP, AGAINST]).contains("copy: has erased them"));
    assert_eq!(home.records("t -d copy"), "0=1 2=2 4=3");
    assert_eq!(home.files_with_secret("copy"), [""; 0]);
}

#[test]
fn a_restore_can_end_at_a_time_before_the_erased_records_of_a_batch() {
    let home = Home::new();
    home.produce("t --timestamp-field .", "1767225600000 1767225660000");
    home.produce("t", "later");
    served(&home, &[BACKUP]);
    home.erase("t --record 0@1 -d copy");
    let server = home.serve("d");
    for (name, flag) in [("verbatim", ""), ("produced", " --produce")] {
        let target = format!("-b {}", server.address());
        home.out(&format!("restore copy t --as {name} --until 1767225630000{flag} --execute {target}"));
        assert_eq!(home.records(&format!("{name} {target}")), "0=1767225600000");
    }
}

#[test]
fn a_mirror_of_an_erased_log_continues_and_is_refused_itself() {
    let home = source("delete");
    let standby = home.serve("standby");
    let ends = format!("--from SOURCE -b {}", standby.address());
    let mirror = format!("mirror run t --once {ends}");
    served(&home, &[&mirror]);
    home.produce("t", &format!("3 {SECRET}"));
    home.erase(&format!("t --grep {SECRET}"));
    assert!(!served(&home, &[&format!("mirror status {ends}"), &mirror]).contains("diverged"));
    standby.stop();
    assert_eq!(home.records("t -d standby"), format!("0=1 1={SECRET} 2=2 3={SECRET} 4=3"));
    assert!(home.run("erase t -o 0 -d standby --execute").failed(1).contains("mirror"));
}

#[test]
fn a_backup_names_the_superseded_logs_that_may_have_the_records() {
    let home = source("delete");
    served(&home, &[BACKUP, "topics delete t --execute -b SOURCE", "topics create t -b SOURCE"]);
    let server = home.serve("d");
    home.run(&BACKUP.replace("SOURCE", server.address()));
    assert!(
        home.run(&format!("erase t --grep {SECRET} -d copy --execute")).failed(1).contains("topic old.1.t")
    );
    home.erase(&format!("old.1.t --grep {SECRET} -d copy"));
    assert_eq!(home.files_with_secret("copy"), [""; 0]);
}

/// The steps of the manual, through `run`. They keep the offsets and the group.
fn erase_by_way_of_a_backup(home: &Home, run: impl Fn(&str) -> String) {
    let copy = home.path("copy").display().to_string();
    assert_eq!(run("consume t -g g -c 2 -f %o"), "01");
    run(&format!("backup {copy} t"));
    run(&format!("verify t --against {copy}"));
    home.erase(&format!("t --grep {SECRET} -d copy"));
    run("topics delete t --execute");
    run(&format!("restore {copy} t --execute"));
    assert_eq!(run("consume t -e -f %o=%s,"), "0=a,2=b,");
    assert_eq!(run("consume t -g g -e"), "b\n");
}

#[test]
fn a_replicated_topic_is_erased_by_way_of_a_backup() {
    let home = Home::new();
    let mut nodes = Nodes::start_with(&["--set", "group.initial.rebalance.delay.ms=0"]);
    nodes.output_of(&["topics", "create", "t", "-r", "3"], "");
    nodes.output_of(&["produce", "t"], &format!("a\n{SECRET}\nb\n{SECRET}\n"));
    erase_by_way_of_a_backup(&home, |line| nodes.output_of(&Vec::from_iter(line.split(' ')), ""));
    nodes.output_of(&["verify", "t"], "");
    nodes.kill(0);
    let line = format!("erase t -o 0 -d {} --execute", nodes.dir(0).display());
    assert!(home.run(&line).failed(1).contains("has 3 replicas"));
}

#[test]
fn a_tiered_topic_is_erased_by_way_of_a_backup() {
    let (home, bucket) = (Home::new(), Bucket::start());
    let flags = "--set remote.log.manager.task.interval.ms=100 --set group.initial.rebalance.delay.ms=0";
    let serve = format!("serve -d {} --listen 127.0.0.1:0 --tier s3://b/p {flags}", home.path("d").display());
    let server = Server::of(&mut bucket.command(&serve));
    let command = |line: &str| bucket.command(&format!("{line} -b {}", server.address()));
    run(&mut command("topics create t --config remote.storage.enable=true --config local.retention.ms=1"))
        .succeeded();
    run_with_input(&mut command("produce t"), format!("a\n{SECRET}\nb\n{SECRET}\n")).succeeded();
    eventually_blocking("the records are only in the tier", || {
        run(&mut command("topics describe t --json")).json()[0]["partitions"][0]["size_bytes"] == 0
    });
    assert!(home.run("erase t -o 0").failed(1).contains("is tiered"));
    erase_by_way_of_a_backup(&home, |line| run(&mut command(line)).succeeded());
}
