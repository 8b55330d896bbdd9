//! Promotions, and failing back.

use super::*;
use crate::support::{Process, eventually_blocking, klamm, run};

#[test]
fn a_planned_promotion_copies_the_rest_and_ends_the_mirror() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a b c");
    follow(&source, &target).stop_with(Signal::SIGKILL);
    produce(&source, "t", "d");
    run_line(&source, "groups reset g t --to 4 --execute").succeeded();
    assert_eq!(mirror(&source, &target, "promote --json").json()[0]["lag"], 1);
    assert!(run_line(&target, "mirror promote --execute").failed(2).contains("--force"));
    assert_eq!(mirror(&source, &target, "promote --execute --json").json()[0]["lag"], 0);
    assert_eq!(committed(&target, "g"), "t-0=4");
    // Both clusters give their first producer the same ID, and this one sends the same sequence numbers.
    produce(&target, "t", "e f g");
    assert_eq!(records(&target, "t"), "0=a 1=b 2=c 3=d 4=e 5=f 6=g");
    mirror(&source, &target, "promote --execute").succeeded();

    produce(&source, "u", "a");
    let mut command = mirror_command(&source, &target, "run u --interval 200ms");
    let mut following = Process::start(&mut command);
    eventually_blocking("u is copied", || records(&target, "u") == "0=a");
    mirror(&source, &target, "promote u --execute").succeeded();
    produce(&source, "u", "late");
    let output = following.wait();
    assert!(output.code == Some(0) && output.err.contains("topic u has been promoted"), "{output:?}");
    assert_eq!(records(&target, "u"), "0=a");
}

#[test]
fn an_open_transaction_holds_a_planned_promotion_and_is_aborted_by_a_forced_one() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a");
    let open = producer(&source, "t --transactional-id x", "open\n");
    eventually_blocking("the transaction is open", || records(&source, "t --uncommitted") == "0=a 1=open");
    mirror(&source, &target, "run --once").succeeded();
    let message = mirror(&source, &target, "promote --wait 0s --execute").failed(4);
    assert!(message.contains("open transaction in t-0 from offset 1"), "{message}");
    try_produce(&target, "t", "no").unwrap_err();
    drop(open);
    drop(source);

    let promoted = &run_line(&target, "mirror promote --force --execute --json").json()[0];
    assert_eq!(
        (&promoted["state"], &promoted["transactions"][0]["first_offset"]),
        (&"promoted".into(), &1.into())
    );
    produce(&target, "t --transactional-id x", "b");
    assert_eq!(records(&target, "t"), "0=a 3=b");
}

#[test]
fn failing_back_saves_what_only_the_old_source_has() {
    let main = broker();
    let standby = broker();
    produce(&main, "t", "a");
    mirror(&main, &standby, "run --once").succeeded();
    produce(&main, "t --transactional-id x", "stranded");
    try_produce(&main, "t --transactional-id x --json", "{\"value\":\"aborted\"} no").unwrap_err();
    run_line(&standby, "mirror promote --force --execute").succeeded();
    produce(&standby, "t", "b c");
    run_line(&standby, "groups reset g t --to 2 --execute").succeeded();

    assert!(mirror(&standby, &main, "run --once").failed(1).contains("--fail-back"));
    let dir = tempfile::tempdir().unwrap();
    let fail_back = format!("run --once --fail-back --save-to {}", dir.path().display());
    assert!(mirror(&standby, &main, &fail_back).failed(1).contains("--execute"));
    mirror(&standby, &main, &format!("{fail_back} --execute")).succeeded();
    assert_eq!(records(&main, "t"), "0=a 1=b 2=c");
    assert_eq!(committed(&main, "g"), "t-0=2");
    try_produce(&main, "t", "no").unwrap_err();
    mirror(&standby, &main, &fail_back).succeeded();
    assert_eq!(saved(dir.path(), "t"), "1=stranded");

    // The roles are swapped once more, and nothing has to be cut.
    mirror(&standby, &main, "promote --execute").succeeded();
    produce(&main, "t", "d");
    mirror(&main, &standby, &format!("{fail_back} --dry-run")).succeeded();
    assert_eq!(records(&standby, "t"), "0=a 1=b 2=c");
    mirror(&main, &standby, &fail_back).succeeded();
    assert_eq!(records(&standby, "t"), "0=a 1=b 2=c 3=d");
    assert_eq!(saved(dir.path(), "t"), "1=stranded");
}

#[test]
fn failing_back_in_the_wrong_direction_shows_a_plan_and_saves_the_groups() {
    let main = broker();
    let standby = broker();
    produce(&main, "t", "a b");
    run_line(&main, "groups reset g t --to 1 --execute").succeeded();
    mirror(&main, &standby, "run --once").succeeded();
    mirror(&main, &standby, "promote --execute").succeeded();
    let dir = tempfile::tempdir().unwrap();
    let fail_back = format!("run --fail-back --save-to {}", dir.path().display());
    // A service is restarted with the flag before the first write.
    mirror(&main, &standby, &fail_back).failed(1);
    mirror(&main, &standby, &format!("{fail_back} --execute")).failed(2);
    produce(&standby, "t", "c");
    for group in ["g", "new"] {
        run_line(&standby, &format!("groups reset {group} t --to 3 --execute")).succeeded();
    }
    let output = mirror(&main, &standby, &format!("{fail_back} --once --json"));
    let plan: Value = serde_json::from_str(&output.out).unwrap();
    assert_eq!((output.code, &plan["cut"], &plan["groups"]), (Some(1), &1.into(), &2.into()));
    produce(&standby, "t", "d");

    mirror(&main, &standby, &format!("{fail_back} --once --execute")).succeeded();
    assert_eq!(saved(dir.path(), "t"), "2=c 3=d");
    assert_eq!([committed(&standby, "g"), committed(&standby, "new")], ["t-0=1", "t-0=2"]);
    produce(&main, "t", "x y");
    let file = saved_directory(dir.path()).join("groups.json");
    run_line(&main, &format!("groups reset g --from-file {} --execute", file.display())).succeeded();
    assert_eq!(committed(&main, "g"), "t-0=3");
}

#[test]
fn failing_back_saves_a_transaction_that_was_committed_after_the_promotion_had_aborted_it() {
    let main = broker();
    let standby = broker();
    produce(&main, "t", "a");
    let mut open = producer(&main, "t --transactional-id x", "open\n");
    eventually_blocking("the transaction is open", || records(&main, "t --uncommitted") == "0=a 1=open");
    produce(&main, "t", "copied");
    mirror(&main, &standby, "run --once").succeeded();
    run_line(&standby, "mirror promote --force --execute").succeeded();
    open.finish().succeeded();
    eventually_blocking("it is committed", || records(&main, "t") == "0=a 1=open 2=copied");

    let dir = tempfile::tempdir().unwrap();
    mirror(&standby, &main, &format!("run --once --fail-back --execute --save-to {}", dir.path().display()))
        .succeeded();
    assert_eq!(records(&main, "t"), "0=a 2=copied");
    assert_eq!(saved(dir.path(), "t"), "1=open");
    run(klamm().arg("verify").arg(saved_directory(dir.path()).join("t-0"))).succeeded();
}

#[test]
fn failing_back_leaves_a_topic_alone_that_was_never_mirrored() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a");
    produce(&target, "t", "own");
    let dir = tempfile::tempdir().unwrap();
    mirror(&source, &target, &format!("run --once --fail-back --save-to {}", dir.path().display())).failed(1);
    produce(&target, "t", "more");
    assert_eq!(records(&target, "t"), "0=own 1=more");
}
