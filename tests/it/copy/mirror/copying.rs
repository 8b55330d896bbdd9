//! What a mirror copies, once and while it follows.

use super::*;
use crate::support::{Server, eventually_blocking};

#[test]
fn a_mirror_has_the_offsets_settings_and_groups_of_its_source_and_rejects_producers() {
    let source = broker();
    let target = broker();
    run_line(&source, "topics create t -p 3 --config retention.ms=-1 --config min.insync.replicas=1")
        .succeeded();
    produce(&source, "t -p 0 -z zstd", "a b c");
    produce(&source, "t -p 0 --transactional-id x", "d");
    try_produce(&source, "t -p 0 --transactional-id x --json", "{\"value\":\"aborted\"} no").unwrap_err();
    produce(&source, "t -p 0", "e");
    produce(&source, "t -p 1", "gone too");
    run_line(&source, "offsets trim t:0=1 t:1=2 --execute").succeeded();
    run_line(&source, "groups reset g t:0 --to 2 --execute").succeeded();
    run_line(&source, "quotas set user:anna producer_byte_rate=1000").succeeded();

    let report = &mirror(&source, &target, "run --once --json").json()[0];
    assert_eq!((&report["complete"], &report["gaps"]), (&true.into(), &Value::Array(Vec::new())));
    assert!(records(&target, "t -p 0").starts_with("1=b 2=c 3=d "));
    for line in ["consume t -e --json", "offsets get t --json", "quotas list"] {
        assert_eq!(run_line(&target, line).succeeded(), run_line(&source, line).succeeded(), "{line}");
    }
    let [original, copy] =
        [&source, &target].map(|broker| run_line(broker, "topics describe t --json").json().remove(0));
    assert_eq!(copy["id"], original["id"]);
    assert_eq!(copy["configs"], serde_json::json!({"retention.ms": "-1"}));
    assert_eq!(committed(&target, "g"), "t-0=2");
    assert!(try_produce(&target, "t", "no").unwrap_err().contains("mirror"));
    assert_eq!(mirror(&source, &target, "run --once --json").json()[0]["records"], 0);
}

#[test]
fn records_topics_partitions_settings_starts_and_groups_follow_until_a_signal() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a b");
    let mut following = follow(&source, &target);
    produce(&source, "t", "c");
    produce(&source, "new", "x");
    run_line(&source, "topics alter t -p 2").succeeded();
    produce(&source, "t -p 1", "z");
    run_line(&source, "configs set topic:t segment.ms=99999999").succeeded();
    run_line(&source, "groups reset g t:0 --to 3 --execute").succeeded();
    run_line(&source, "offsets trim t:0=1 --execute").succeeded();
    eventually_blocking("the records follow", || {
        ["t -p 0", "t -p 1", "new"].map(|partition| records(&target, partition)) == ["1=b 2=c", "0=z", "0=x"]
    });
    eventually_blocking("the group follows", || committed(&target, "g") == "t-0=3");
    assert!(run_line(&target, "configs get topic:t").succeeded().contains("segment.ms"));
    run_line(&source, "topics delete new --execute").succeeded();
    run_line(&source, "configs unset topic:t segment.ms").succeeded();
    eventually_blocking("the setting is unset", || {
        !run_line(&target, "configs get topic:t").succeeded().contains("segment.ms")
    });
    let output = following.stop_with(Signal::SIGTERM);
    assert!(
        output.code == Some(0) && output.err.contains("topic new is no longer in the source"),
        "{output:?}"
    );
    assert_eq!(records(&target, "new"), "0=x");
    assert_eq!(follow(&source, &target).stop_with(Signal::SIGINT).code, Some(130));
}

#[test]
fn a_mirror_continues_after_either_broker_has_been_killed() {
    let addresses = [(); 2].map(|()| format!("127.0.0.1:{}", crate::support::ports::free_port()));
    let start = |dir, address: &str| Server::configured(dir, &["--listen", address]);
    let mut brokers = addresses.each_ref().map(|address| start(tempfile::tempdir().unwrap(), address));
    produce(&brokers[0], "t", "a");
    let mut following = follow(&brokers[0], &brokers[1]);
    for (at, expected) in [(0, "0=a 1=b"), (1, "0=a 1=b 2=b")] {
        brokers[at].stop_with(Signal::SIGKILL);
        brokers[at] = start(copy_of(&brokers[at]), &addresses[at]);
        produce(&brokers[0], "t", "b");
        eventually_blocking(expected, || records(&brokers[1], "t") == expected);
    }
    following.stop_with(Signal::SIGTERM).succeeded();
}

#[test]
fn a_topic_that_cannot_be_mirrored_does_not_stop_the_others() {
    let source = broker();
    let target = broker();
    for topic in ["taken", "recreated", "fine", "excluded"] {
        produce(&source, topic, "a");
    }
    produce(&target, "taken", "own");
    mirror(&source, &target, "run recreated --once").succeeded();
    run_line(&source, "topics delete recreated --execute").succeeded();
    produce(&source, "recreated", "x y");
    let message = mirror(&source, &target, "run * missing --exclude ex* --once").failed(1);
    for words in ["taken-0: ", "recreated-0: ", "topic missing is not copied"] {
        assert!(message.contains(words), "{words}: {message}");
    }
    assert_eq!(["taken", "recreated", "fine"].map(|topic| records(&target, topic)), ["0=own", "0=a", "0=a"]);
    assert!(!run_line(&target, "topics list").succeeded().contains("excluded"));
    assert!(mirror(&source, &target, "status").failed(1).contains("recreated it"));
}

#[test]
fn the_status_has_the_lag_in_records_and_in_time() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a");
    mirror(&source, &target, "status --fail-above 0").failed(4);
    mirror(&source, &target, "run --once").succeeded();
    mirror(&source, &target, "status --fail-above 0 --fail-above 1s").succeeded();
    produce(&source, "t --timestamp -1h", "b c");
    let status = &mirror(&source, &target, "status --json").json()[0];
    assert_eq!((&status["state"], &status["lag"]), (&"mirror".into(), &2.into()));
    assert!(status["lag_ms"].as_i64().unwrap() >= 3_600_000, "{status}");
    mirror(&source, &target, "status --fail-above 2").succeeded();
    assert!(mirror(&source, &target, "status --fail-above 59m").failed(4).contains("59m"));
    assert_eq!(run_line(&target, "mirror status --json").json()[0]["lag"], Value::Null);
}

#[test]
fn the_source_and_the_target_have_their_own_credentials() {
    let [source, target] = ["anna", "bert"].map(|user| Server::start(&["--user", user]));
    let [of_source, of_target] = [&source, &target].map(|broker| broker.dir().join("client.properties"));
    let of_source = of_source.display();
    let of_target = of_target.display();
    produce(&source, &format!("t -F {of_source}"), "a");
    run_line(&source, &format!("acls allow carl read topic:t -F {of_source}")).succeeded();
    let message = mirror(&source, &target, &format!("run --once -F {of_target}")).failed(1);
    assert!(
        message.contains("cannot connect to the source") && message.contains("--from-config"),
        "{message}"
    );
    let output = mirror(&source, &target, &format!("run --once -F {of_target} --from-config {of_source}"));
    assert!(output.code == Some(0) && output.err.contains("user anna is not copied"), "{output:?}");
    assert_eq!(records(&target, &format!("t -F {of_target}")), "0=a");
    assert!(run_line(&target, &format!("acls list -F {of_target}")).succeeded().contains("User:carl"));
}

#[test]
fn acls_and_quotas_that_were_removed_while_no_mirror_ran_are_named() {
    let [source, target] = ["anna", "bert"].map(|user| Server::start(&["--user", user]));
    let [of_source, of_target] = [&source, &target].map(|broker| broker.dir().join("client.properties"));
    let of_source = of_source.display();
    let of_target = of_target.display();
    let in_source = |line: &str| run_line(&source, &format!("{line} -F {of_source}")).succeeded();
    let once = |flags: &str| {
        let output =
            mirror(&source, &target, &format!("run {flags} -F {of_target} --from-config {of_source}"));
        assert_eq!(output.code, Some(0), "{output:?}");
        output.err
    };
    in_source("topics create t");
    in_source("acls allow carl read topic:t group:g");
    in_source("acls allow dora read topic:t");
    in_source("quotas set user:carl producer_byte_rate=1000");
    run_line(&target, &format!("acls allow bert write topic:t -F {of_target}")).succeeded();
    assert!(!once("--once").contains("only the target"));
    in_source("acls revoke carl read topic:t group:g");
    in_source("quotas unset user:carl producer_byte_rate");
    for (flags, count) in [("--once", 3), ("t --once --acls", 1), ("t --once", 0)] {
        let output = once(flags);
        assert_eq!(output.matches("only the target has it").count(), count, "{output}");
        assert_eq!(output.contains("'allow User:carl read topic:t'"), count > 0, "{output}");
    }
}
