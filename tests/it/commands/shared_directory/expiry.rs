//! Periodic work comes due although no process runs for one of its intervals.

use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, Layers, TOPIC_DEFAULTS_FILE};
use klamm_node::{NodeOptions, RunningNode};
use klamm_types::{Boxed, Clock, SystemClock};

use super::*;
use crate::support::eventually_blocking;

const TRANSACTIONS: &str = "__transaction_state-0";

struct PastClock {
    clock: Arc<SystemClock>,
    hours: i64,
}

impl Clock for PastClock {
    fn now_ms(&self) -> i64 {
        self.clock.now_ms() - self.hours * 3_600_000
    }

    fn elapsed(&self) -> Duration {
        self.clock.elapsed()
    }

    fn wait_until(&self, deadline: Duration) -> Boxed<'_, ()> {
        self.clock.wait_until(deadline)
    }
}

/// A directory of commands with a record in `t`, in which a broker with `settings` has served `lines` some hours ago.
fn used_earlier(hours: i64, settings: &[(&str, &str)], lines: &[&str]) -> Dir {
    let dir = Dir::new();
    dir.output_of("produce t", "first\n");
    let always =
        [("log.message.timestamp.after.max.ms", "99999999999"), ("group.initial.rebalance.delay.ms", "0")];
    let flags =
        always.iter().chain(settings).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let layers = Layers {
        flags,
        dirs: vec![dir.path.clone()],
        listen: vec!["127.0.0.1:0".to_owned()],
        ..Layers::default()
    };
    let clock = Arc::new(PastClock { clock: SystemClock::new(), hours });
    let options = NodeOptions { clock, ..NodeOptions::new(BrokerConfig::load(layers).unwrap().0) };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(RunningNode::start(options)).unwrap();
    for line in lines {
        dir.output_of(&format!("{line} -b {}", node.ready().listeners[0]), "x\n");
    }
    runtime.block_on(node.shutdown()).unwrap();
    dir
}

fn ids(dir: &Dir) -> Vec<String> {
    let listed = dir.run(&format!("transactions list --json -d {}", dir.path.display()), "").json();
    listed.iter().map(|it| it["id"].as_str().unwrap().to_owned()).collect()
}

fn segment_sizes(dir: &Dir, partition: &str) -> Vec<u64> {
    let files = entries(&dir.path.join(partition)).into_iter();
    files.filter(|(path, _)| path.extension().is_some_and(|it| it == "log")).map(|(_, it)| it.len()).collect()
}

#[test]
fn any_writer_removes_long_expired_ids_and_their_bytes_but_no_offsets() {
    let transaction = format!("produce u --transactional-id {}", "x".repeat(10_000));
    for are_defaults_known in [true, false] {
        let dir = used_earlier(30 * 24, &[], &[&transaction, "consume t -g monthly -e"]);
        if !are_defaults_known {
            fs::remove_file(dir.path.join(TOPIC_DEFAULTS_FILE)).unwrap();
        }
        dir.output_of("produce t", "second\n");
        assert!(ids(&dir).is_empty() && segment_sizes(&dir, TRANSACTIONS).iter().sum::<u64>() < 1_000);
        assert_eq!(dir.output_of("consume t -g monthly -e", ""), "second\n");
        dir.output_of("verify", "");
    }
}

#[test]
fn an_id_that_has_just_expired_is_left_to_a_command_with_transactions() {
    let dir = used_earlier(7 * 24 + 1, &[], &["produce u --transactional-id old"]);
    dir.output_of("produce t", "x\n");
    assert_eq!(ids(&dir), ["old"]);
    dir.output_of("produce u --transactional-id new", "x\n");
    assert_eq!(ids(&dir), ["new"]);
}

#[test]
fn commands_apply_the_lifetimes_that_serve_has_recorded() {
    let settings = [("transactional.id.expiration.ms", "2000000000"), ("offsets.retention.minutes", "60")];
    let dir = used_earlier(10 * 24, &settings, &["produce u --transactional-id kept", "consume t -g old -e"]);
    dir.output_of("consume t -g new -e", "");
    assert_eq!(ids(&dir), ["kept"]);
    let groups = dir.output_of("groups list", "");
    assert!(groups.contains("new") && !groups.contains("old"), "{groups}");
}

#[test]
fn a_broker_expires_ids_soon_after_its_start_but_waits_for_the_members_of_groups() {
    let dir = used_earlier(10 * 24, &[], &["produce u --transactional-id old", "consume t -g away -e"]);
    let _server = dir.serve("--set log.initial.task.delay.ms=0 --set offsets.retention.minutes=60");
    eventually_blocking("the id has expired", || ids(&dir).is_empty());
    assert!(dir.output_of("groups list", "").contains("away"));
}

#[test]
fn a_queue_with_few_jobs_keeps_few_segments() {
    let dir = Dir::new();
    for job in 0..4 {
        dir.output_of("produce t", &lines([job]));
        assert_eq!(dir.output_of("work t -g g -e -- cat", "").trim(), job.to_string());
        dir.output_of("configs set topic:__share_group_state segment.ms=1", "");
    }
    assert!(segment_sizes(&dir, "__share_group_state-0").len() <= 2);
}

#[test]
fn the_next_worker_removes_the_member_of_one_that_was_killed() {
    let dir = Dir::new();
    dir.output_of("produce t", "a\n");
    let mut worker = dir.start("work t -g g -- echo done");
    worker.line();
    worker.stop_with(Signal::SIGKILL);
    dir.output_of("produce t", "b\n");
    dir.output_of("work t -g g -e -- cat", "");
    let groups = dir.output_of("groups list", "");
    assert!(groups.contains("Empty"), "{groups}");
}

#[test]
fn a_start_indexes_the_segments_that_it_had_to_read() {
    let dir = Dir::new();
    dir.output_of("topics create t --config segment.ms=1", "");
    dir.output_of("produce t --timestamp -1h", "a\n");
    dir.output_of("produce t", "b\n");
    let index = dir.path.join("t-0").join(FIRST_SEGMENT).with_extension("index");
    fs::remove_file(&index).unwrap();
    dir.output_of("produce t", "c\n");
    assert!(index.exists());
}
