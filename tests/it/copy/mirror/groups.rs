//! Groups of every type follow a mirror, and a planned promotion leaves none behind.

use klamm_client::{Bootstrap, ClientOptions, Cluster, Group};
use klamm_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;

use super::*;
use crate::support::{Process, Server, eventually_blocking, klamm};

/// A member joins streams group `app` and leaves it.
async fn visit_streams_group(broker: &Server) {
    let bootstrap = Bootstrap::parse(broker.address()).unwrap();
    let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
    let group = Group::new(&cluster, "app");
    let mut join = crate::coordinators::streams_groups::join("app");
    join.topology.as_mut().unwrap().subtopologies[0].state_changelog_topics.clear();
    let group_id = join.group_id.clone();
    let member_id = join.member_id.clone();
    let leave = StreamsGroupHeartbeatRequest { group_id, member_id, member_epoch: -1, ..Default::default() };
    for request in [join, leave] {
        let response = group.call(|_| request.clone(), 1, |response| response.error_code).await.unwrap();
        assert_eq!(response.error_code, 0, "{response:?}");
    }
}

#[tokio::test]
async fn the_offsets_of_share_and_streams_groups_follow() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a b c");
    visit_streams_group(&source).await;
    let reset = |offset: i64| {
        run_line(&source, &format!("groups reset app t --to {offset} --execute")).succeeded();
        run_line(&source, &format!("groups reset queue t --share --to {offset} --execute")).succeeded();
    };
    let offsets = || ["app", "queue"].map(|group| committed(&target, group));
    reset(1);
    mirror(&source, &target, "run --once").succeeded();
    assert_eq!(offsets(), ["t-0=1", "t-0=1"]);
    reset(2);
    mirror(&source, &target, "promote --execute").succeeded();
    visit_streams_group(&target).await;
    assert_eq!(offsets(), ["t-0=2", "t-0=2"]);
    let [original, copy] = [&source, &target].map(|broker| run_line(broker, "groups list").succeeded());
    assert!(copy.contains("share") && copy.contains("streams"), "{copy}");
    assert_eq!(copy, original);
}

#[test]
fn a_group_with_members_in_the_target_holds_a_planned_promotion() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a b c");
    mirror(&source, &target, "run --once").succeeded();
    run_line(&source, "groups reset g t --to 1 --execute").succeeded();
    produce(&target, "own", "x");
    let mut consumer = klamm();
    consumer.args(["consume", "own", "-g", "g", "-b", target.address()]);
    let mut member = Process::start(&mut consumer);
    eventually_blocking("the member has joined", || {
        run_line(&target, "groups members g --json").out.contains("own")
    });
    for line in ["promote", "promote --execute"] {
        let message = mirror(&source, &target, line).failed(1);
        assert!(message.contains("group g has members in the target"), "{message}");
    }
    try_produce(&target, "t", "no").unwrap_err();
    member.stop_with(Signal::SIGTERM);
    mirror(&source, &target, "promote --execute").succeeded();
    assert!(committed(&target, "g").contains("t-0=1"));
}

#[test]
fn a_group_that_the_source_hides_holds_a_planned_promotion() {
    let source = Server::start(&["--user", "anna"]);
    let target = broker();
    let admin = source.dir().join("client.properties");
    let files = tempfile::tempdir().unwrap();
    let in_source = |line: &str| run_line(&source, &format!("{line} -F {}", admin.display())).succeeded();
    in_source(&format!("users add carl --generate --client-files {}", files.path().display()));
    in_source("acls allow carl read describe-configs topic:t group:g");
    produce(&source, &format!("t -F {}", admin.display()), "a b c");
    in_source("groups reset g t --to 1 --execute");
    let carl = files.path().join("client-carl.properties");
    let as_carl = |line: &str| mirror(&source, &target, &format!("{line} --from-config {}", carl.display()));
    assert!(as_carl("run t --once").failed(0).contains("groups may be missing"));
    in_source("acls revoke carl read describe-configs group:g");
    in_source("groups reset g t --to 2 --execute");
    assert!(as_carl("promote --execute").failed(1).contains("the offsets of group g cannot be read"));
    in_source("acls allow carl describe group:g");
    as_carl("promote --execute").succeeded();
    assert_eq!(committed(&target, "g"), "t-0=2");
}

#[test]
fn unchanged_offsets_are_renewed_until_the_promotion() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a b c");
    run_line(&source, "groups reset g t --to 1 --execute").succeeded();
    let commits = || run_line(&target, "count __consumer_offsets").succeeded();
    for expected in ["1\n", "2\n"] {
        mirror(&source, &target, "run --once").succeeded();
        assert_eq!(commits(), expected);
    }
    run_line(&target, "mirror promote --force --execute").succeeded();
    assert_eq!(commits(), "3\n");
    mirror(&source, &target, "run --once");
    assert_eq!((commits().as_str(), committed(&target, "g").as_str()), ("3\n", "t-0=1"));
}
