//! Groups that the source has deleted, and groups that have only settings.

use super::*;

fn has_offsets(broker: &Server, group: &str) -> bool {
    let rows = at(broker, &format!("groups lag {group} --json")).out;
    rows.lines().any(|row| serde_json::from_str::<serde_json::Value>(row).unwrap()["current"].is_i64())
}

#[test]
fn a_promotion_deletes_the_offsets_that_the_mirror_wrote_and_the_source_has_deleted() {
    let [source, standby] = [broker(""), broker("")];
    produce(&source, "t", "a b c");
    for group in ["deleted", "kept", "taken-over", "queue --share"] {
        at(&source, &format!("groups reset {group} t --to 1 --execute")).succeeded();
    }
    mirror(&source, &standby, "run --once").succeeded();
    for line in [
        "consume t -g own -c 2",
        "consume t -g taken-over -c 1",
        "groups reset own-queue --share t --to 1 --execute",
    ] {
        at(&standby, line).succeeded();
    }
    at(&source, "groups delete deleted taken-over queue --execute").succeeded();
    // The marks are in the coordinators' logs.
    let dir = tempfile::tempdir().unwrap();
    run(Command::new("cp").arg("-a").arg(standby.dir().join(".")).arg(dir.path())).succeeded();
    let standby = Server::on(dir, &[]);
    let messages = mirror(&source, &standby, "promote --execute").failed(0);
    assert!(messages.contains("group own has offset 2 in t-0 only in the target"), "{messages}");
    let groups = ["deleted", "queue", "kept", "taken-over", "own", "own-queue"];
    assert_eq!(groups.map(|group| has_offsets(&standby, group)), [false, false, true, true, true, true]);
}

#[test]
fn a_running_mirror_deletes_offsets_with_its_source() {
    let [source, standby] = [broker(""), broker("")];
    produce(&source, "t", "a b c");
    at(&source, "consume t -g app -e").succeeded();
    let line = format!("mirror run --interval 100ms --from {} -b {}", source.address(), standby.address());
    let running = Process::start(&mut command(&line));
    running.wait_for_log("caught up");
    assert!(has_offsets(&standby, "app"));
    at(&source, "groups delete app --execute").succeeded();
    eventually_blocking("the offsets are deleted", || !has_offsets(&standby, "app"));
}

#[test]
fn the_settings_of_a_group_without_offsets_are_copied() {
    const KEY: &str = "share.auto.offset.reset";
    let source = broker("");
    produce(&source, "t", "a");
    at(&source, &format!("configs set group:queue {KEY}=earliest")).succeeded();
    let backup = Backup::of(&source);
    let targets = [broker(""), broker(""), broker("")];
    backup.restore(&targets[0], "").succeeded();
    backup.restore(&targets[1], "--produce").succeeded();
    mirror(&source, &targets[2], "run t --once").succeeded();
    assert_eq!(targets.each_ref().map(|target| setting(target, "group:queue", KEY)), ["earliest"; 3]);
    at(&source, &format!("configs set group:queue {KEY}=latest")).succeeded();
    mirror(&source, &targets[2], "promote --execute").succeeded();
    assert_eq!(setting(&targets[2], "group:queue", KEY), "latest");
}
