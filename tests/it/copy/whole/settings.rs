//! A copy keeps what its source keeps, whatever the target's brokers would do.

use serde_json::json;

use super::*;
use crate::support::nodes::Nodes;

const STRICT: &str =
    "--set log.retention.hours=1 --set log.cleanup.policy=compact,delete --set log.retention.bytes=1";
const AS_KAFKA: &str = "--set log.retention.hours=168";

#[track_caller]
fn assert_kafkas_defaults(broker: &Server) {
    let found =
        ["retention.ms", "retention.bytes", "cleanup.policy"].map(|key| setting(broker, "topic:t", key));
    assert_eq!(found, ["604800000", "-1", "delete"]);
}

#[test]
fn the_defaults_of_the_source_hold_in_a_target_with_others() {
    let source = broker(AS_KAFKA);
    produce(&source, "t --timestamp -2d", "a b c");
    let backup = Backup::of(&source);
    for flags in ["", "--produce"] {
        let target = broker(STRICT);
        backup.restore(&target, flags).succeeded();
        assert_kafkas_defaults(&target);
        backup.compare(&target, "--all").succeeded();
    }
    let standby = broker(STRICT);
    mirror(&source, &standby, "run --once").succeeded();
    assert_kafkas_defaults(&standby);

    at(&source, "configs set topic:t retention.ms=-1").succeeded();
    mirror(&source, &standby, "run --once").succeeded();
    assert_eq!(setting(&standby, "topic:t", "retention.ms"), "-1");
    at(&source, "configs unset topic:t retention.ms").succeeded();
    mirror(&source, &standby, "promote --execute").succeeded();
    assert_kafkas_defaults(&standby);
    assert_eq!(values(&standby, "t"), "a b c");
}

#[test]
fn the_records_of_a_new_broker_stay_in_a_target_with_kafkas_retention() {
    let source = broker("");
    produce(&source, "t", "a");
    let [restored, standby] = [broker(AS_KAFKA), broker(AS_KAFKA)];
    Backup::of(&source).restore(&restored, "").succeeded();
    mirror(&source, &standby, "run --once").succeeded();
    for target in [&restored, &standby] {
        assert_eq!(setting(target, "topic:t", "retention.ms"), "-1");
    }
}

#[test]
fn a_restore_lifts_each_limit_that_would_delete_some_of_its_records() {
    for (key, limit) in [("retention.ms", "86400000"), ("retention.bytes", "100")] {
        let home = Home::new();
        home.produce("t --timestamp -9d -d d", "a");
        home.produce("t -d d", "b");
        home.run("backup b -d d").succeeded();
        home.run(&format!("configs set topic:t {key}={limit} --execute -d d")).succeeded();
        home.run("backup b -d d").succeeded();
        let target = broker("");
        for (name, flags) in [("kept", ""), ("produced", "--produce")] {
            let said =
                home.run(&format!("restore b t --as {name} --execute {flags} -b {}", target.address()));
            assert!(said.failed(0).contains(&format!("so it gets {key}=-1")));
            assert_eq!(
                [setting(&target, &format!("topic:{name}"), key), values(&target, name)],
                ["-1", "a b"]
            );
        }
    }
}

#[test]
fn a_top_up_lifts_the_retention_only_for_the_records_that_it_adds() {
    for flags in ["", "--produce"] {
        let [source, target] = [broker(AS_KAFKA), broker(AS_KAFKA)];
        produce(&source, "t --timestamp -9d", "a");
        produce(&source, "t", "b");
        let backup = Backup::of(&source);
        backup.restore(&target, flags).succeeded();
        at(&target, "configs unset topic:t retention.ms --execute").succeeded();
        for (age, retention_ms) in [("-1d", "604800000"), ("-8d", "-1")] {
            produce(&source, &format!("t --timestamp {age}"), "c");
            backup.run(&source, "").succeeded();
            backup.restore(&target, flags).succeeded();
            assert_eq!(setting(&target, "topic:t", "retention.ms"), retention_ms, "{flags}");
        }
    }
}

#[test]
fn a_served_backup_keeps_the_defaults_of_its_source() {
    let source = broker(AS_KAFKA);
    produce(&source, "t --timestamp -2d", "a b c");
    let backup = Backup::of(&source);
    let served = Server::on(backup.0, &STRICT.split(' ').collect::<Vec<_>>());
    assert_kafkas_defaults(&served);
}

#[test]
fn a_default_that_changes_in_the_target_deletes_nothing_of_a_mirror() {
    let [source, standby] = [broker(AS_KAFKA), broker(AS_KAFKA)];
    produce(&source, "t --timestamp -2d", "a b c");
    mirror(&source, &standby, "run --once").succeeded();
    produce(&standby, "own --timestamp -2d", "x");
    at(&standby, "configs set --execute broker log.retention.ms=3600000").succeeded();
    eventually_blocking("retention has run", || values(&standby, "own").is_empty());
    mirror(&source, &standby, "promote t --execute").succeeded();
    assert_kafkas_defaults(&standby);
    assert_eq!(values(&standby, "t"), "a b c");
}

#[test]
fn a_standby_with_only_an_unused_registry_is_no_source() {
    let [main, standby] = [(); 2].map(|()| broker("--registry 127.0.0.1:0"));
    produce(&main, "t", "a");
    at(&standby, "quotas set user:eve consumer_byte_rate=1000").succeeded();
    run(&mut command(&format!("schemas list --schemas {}", standby.registry_url()))).succeeded();
    assert!(mirror(&standby, &main, "run --once").failed(1).contains("no topics to copy"));
    let swapped = format!("mirror run --json --from {} -b {}", standby.address(), main.address());
    Process::start(&mut command(&swapped)).line();
    assert!(!at(&main, "quotas list").succeeded().contains("eve"));
    mirror(&main, &standby, "run --once").succeeded();
}

#[test]
fn a_copy_whose_settings_cannot_be_read_keeps_everything_and_fails() {
    let source = broker("--user anna");
    let files = tempfile::tempdir().unwrap();
    let admin = format!("-F {}", source.dir().join("client.properties").display());
    at(&source, &format!("users add carl --generate --client-files {} {admin}", files.path().display()))
        .succeeded();
    at(&source, &format!("acls allow carl read topic:t {admin}")).succeeded();
    produce(&source, &format!("t {admin}"), "a");
    produce(&source, &format!("hidden {admin}"), "b");
    let carl = files.path().join("client-carl.properties").display().to_string();
    let backup = Backup::new();
    let messages = backup.run(&source, &format!("-F {carl}")).failed(1);
    assert!(
        messages.contains("settings of topic t are not copied") && messages.contains("topics may be missing"),
        "{messages}"
    );
    let [standby, restored] = [broker(STRICT), broker(STRICT)];
    mirror(&source, &standby, &format!("run --once --from-config {carl}")).failed(1);
    backup.restore(&restored, "").succeeded();
    for target in [&standby, &restored] {
        let found =
            ["retention.ms", "retention.bytes", "cleanup.policy"].map(|key| setting(target, "topic:t", key));
        assert_eq!(found, ["-1", "-1", "delete"]);
    }
    backup.status("--fail-above 1h").failed(4);
}

#[test]
fn a_mirror_that_has_deleted_what_its_source_keeps_is_not_promoted() {
    let [source, standby] =
        [broker(&format!("{AS_KAFKA} --set log.retention.check.interval.ms=3600000")), broker(AS_KAFKA)];
    at(&source, "topics create kept --config retention.bytes=1000000").succeeded();
    produce(&source, "kept --timestamp -2d", "a");
    produce(&source, "expired --timestamp -8d", "b");
    mirror(&source, &standby, "run --once").succeeded();
    at(&standby, "configs set --execute topic:kept retention.ms=1").succeeded();
    eventually_blocking("both topics are empty", || {
        values(&standby, "kept").is_empty() && values(&standby, "expired").is_empty()
    });
    mirror(&source, &standby, "status expired").succeeded();
    for line in ["status", "promote", "promote --execute"] {
        let messages = mirror(&source, &standby, line).failed(1);
        assert!(messages.contains("kept-0 starts at offset 1, but at 0 in the source"), "{messages}");
    }
    assert!(
        mirror(&source, &standby, "promote expired --execute").failed(0).contains("has deleted 1 record")
    );
}

#[test]
fn swapped_clusters_change_nothing_and_other_topics_may_go_the_other_way() {
    let [main, standby] = [broker("--topic _schemas:1,cleanup.policy=compact"), broker("")];
    produce(&main, "t", "a");
    produce(&standby, "own", "b");
    at(&main, "quotas set user:eve consumer_byte_rate=1000").succeeded();
    mirror(&main, &standby, "run --once").succeeded();
    at(&main, "quotas set user:eve consumer_byte_rate=5000").succeeded();
    let state = || ["quotas list", "topics list"].map(|line| at(&main, line).succeeded());
    let before = state();
    assert!(mirror(&standby, &main, "run --once").failed(1).contains("swap the two"));
    mirror(&main, &standby, "promote t --execute").succeeded();
    assert!(mirror(&standby, &main, "run --once --exclude _schemas").failed(1).contains("--fail-back"));
    assert_eq!(state(), before);
    mirror(&standby, &main, "run own --once").succeeded();
    assert_eq!(values(&main, "own"), "b");
}

#[test]
fn a_mirror_that_cannot_copy_the_sources_further_records_fails() {
    let [source, standby] = [broker(""), broker("")];
    produce(&source, "t", "a");
    Backup::of(&source).restore(&standby, "").succeeded();
    produce(&source, "t", "b");
    assert!(mirror(&source, &standby, "run").failed(1).contains("--fail-back --once --execute"));
    mirror(&source, &standby, "run --fail-back --once --execute").succeeded();
    assert_eq!(values(&standby, "t"), "a b");
}

#[test]
fn a_mirror_of_all_topics_leaves_out_those_that_go_the_other_way() {
    let [main, standby] = [broker(""), broker("")];
    produce(&main, "t", "a");
    produce(&standby, "back", "b");
    mirror(&main, &standby, "run --once").succeeded();
    mirror(&standby, &main, "run back --once").succeeded();
    produce(&main, "t", "c");
    at(&standby, "quotas set user:eve consumer_byte_rate=1000").succeeded();

    assert!(mirror(&main, &standby, "run --once").failed(0).contains("'--exclude back'"));
    assert_eq!(values(&standby, "t"), "a c");
    mirror(&main, &standby, "status --fail-above 0").succeeded();
    // Neither direction can be told from a slip, so neither copies quotas.
    mirror(&standby, &main, "run --once").succeeded();
    assert!(!at(&main, "quotas list").succeeded().contains("eve"));
}

#[test]
fn neither_an_empty_standby_nor_a_former_source_overwrites_the_quotas_of_production() {
    let [main, standby] = [broker(""), broker("")];
    let set_quota =
        |broker, rate: u32| at(broker, &format!("quotas set user:eve consumer_byte_rate={rate}")).succeeded();
    let quotas = |broker| at(broker, "quotas list --json").succeeded();
    produce(&main, "t", "a");
    set_quota(&main, 5000);
    set_quota(&standby, 1000);
    let swapped = format!("mirror run --json --from {} -b {}", standby.address(), main.address());
    Process::start(&mut command(&swapped)).line();
    assert!(quotas(&main).contains("5000"));

    mirror(&main, &standby, "run --once").succeeded();
    mirror(&main, &standby, "promote --execute").succeeded();
    set_quota(&standby, 7000);
    produce(&main, "new", "b");
    assert!(mirror(&main, &standby, "run --once").failed(0).contains("the target keeps its own"));
    assert!(quotas(&standby).contains("7000"));
}

#[test]
fn local_settings_return_in_their_cluster_if_they_fit_and_are_named_otherwise() {
    const UNCLEAN: &str = "unclean.leader.election.enable";
    const THROTTLE: &str = "leader.replication.throttled.replicas";
    let [source, other] = [broker(""), broker("")];
    produce(&source, "t", "a");
    at(&source, &format!("configs set topic:t {UNCLEAN}=true min.insync.replicas=2 {THROTTLE}=0:1"))
        .succeeded();
    let backup = Backup::of(&source);
    for flags in ["", "--produce"] {
        at(&source, "topics delete t --execute").succeeded();
        let said = backup.restore(&source, flags).failed(0);
        assert!(said.contains("does not get its earlier min.insync.replicas=2, because"), "{said}");
        assert_eq!([UNCLEAN, THROTTLE].map(|key| setting(&source, "topic:t", key)), ["true", ""]);
    }
    assert!(backup.restore(&other, "").failed(0).contains(&format!("{UNCLEAN}=true")));
    assert_eq!(setting(&other, "topic:t", UNCLEAN), "false");
}

#[test]
fn a_restore_says_how_a_topic_that_was_created_again_gets_its_replicas_back() {
    let nodes = Nodes::start();
    let backup = Backup::new();
    let on_cluster = |line: &str, input: &str| nodes.klamm(&Vec::from_iter(line.split_whitespace()), input);
    on_cluster("topics create t -r 3", "").succeeded();
    on_cluster("produce t", "a\n").succeeded();
    on_cluster(&format!("backup {} t", backup.path().display()), "").succeeded();
    on_cluster("topics delete t --execute", "").succeeded();
    on_cluster("topics create t -r 1", "").succeeded();

    let said = on_cluster(&format!("restore {} t --execute", backup.path().display()), "").failed(0);
    let (plan, apply) = crate::support::suggestions::suggested(&said)[0].split_once(" | ").unwrap();
    let paste =
        |line: &str, input: &str| run_with_input(klamm().args(line.split(' ').skip(1)), input).succeeded();
    paste(apply, &paste(plan, ""));
    assert_eq!(on_cluster("reassign plan t -r 3", "").json()[0]["partitions"], json!([]));
}
