//! A command opens only the logs that it uses, or that are due. The others lose nothing by that.

use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, Opening, RunningNode};
use klamm_storage::checkpoint::{
    HIGH_WATERMARK_FILE, LOG_START_OFFSET_FILE, PARTITION_METADATA_FILE, RECOVERY_POINT_FILE,
};
use klamm_storage::last_command::LAST_COMMAND_FILE;
use klamm_types::ManualClock;

use super::*;
use crate::support::eventually_blocking;
use crate::support::in_process::now_ms;

/// Whoever opens a log removes such a file.
const LEFTOVER: &str = "00000000000000000099.log.deleted";

impl Dir {
    /// With a record in `t`, and three in `other`, of which the first is trimmed.
    fn with_other() -> Self {
        let dir = Self::new();
        dir.output_of("produce other", &lines(0..3));
        dir.output_of("offsets trim other=1 --execute", "");
        dir.output_of("produce t", "x\n");
        dir
    }

    fn opens(&self, folder: &str, action: impl FnOnce(&Self)) -> bool {
        let leftover = self.path.join(folder).join(LEFTOVER);
        fs::write(&leftover, "").unwrap();
        action(self);
        fs::remove_file(leftover).is_err()
    }

    fn command_opens(&self, folder: &str, line: &str) -> bool {
        self.opens(folder, |dir| drop(dir.output_of(line, "x\n")))
    }

    fn checkpoints_of(&self, topic: &str) -> Vec<String> {
        let files = [RECOVERY_POINT_FILE, HIGH_WATERMARK_FILE, LOG_START_OFFSET_FILE];
        let text = files.map(|name| fs::read_to_string(self.path.join(name)).unwrap()).concat();
        text.lines().filter(|line| line.starts_with(&format!("{topic} "))).map(str::to_owned).collect()
    }

    fn copy_folder(&self, folder: &str, to: &Path) {
        let _ = fs::remove_dir_all(to);
        assert!(Command::new("cp").arg("-a").arg(self.path.join(folder)).arg(to).status().unwrap().success());
    }
}

#[test]
fn no_command_opens_a_log_that_it_does_not_use() {
    let dir = Dir::with_other();
    let checkpoints = dir.checkpoints_of("other");
    assert_eq!(checkpoints, ["other 0 3", "other 0 3", "other 0 1"]);
    let file = dir.above.path().join("app.log");
    fs::write(&file, "a\n").unwrap();
    let ship = format!("produce s --resume {}", file.display());
    for line in [
        "produce t",
        "produce t --transactional-id x",
        "topics create u",
        "configs set --execute topic:t retention.ms=1d",
        "configs set --execute topic:other max.message.bytes=2000000",
        "configs set --execute broker log.index.interval.bytes=100",
        "consume t -g g -e",
        "groups reset g t --to earliest --execute",
        "pipe t u -g p -e -- cat",
        "offsets trim t=1",
        "offsets trim t=1 --execute",
        "topics delete u --execute",
        &ship,
    ] {
        assert!(!dir.command_opens("other-0", line), "{line}");
    }
    assert_eq!(dir.checkpoints_of("other"), checkpoints);
    assert!(dir.command_opens("other-0", "produce other"));
    assert_eq!(dir.output_of("consume other -e", ""), "1\n2\nx\n");
    dir.output_of("verify", "");
}

#[test]
fn an_empty_log_of_a_coordinator_is_opened_for_its_first_request() {
    let dir = Dir::new();
    let server = dir.serve("--set offsets.topic.num.partitions=2 --set group.initial.rebalance.delay.ms=0");
    dir.output_of("produce t", "x\n");
    dir.output_of("consume t -g b -e", "");
    server.stop();
    dir.output_of("produce t", "y\n");
    assert!(dir.command_opens("__consumer_offsets-0", "produce t"));
    assert!(!dir.command_opens("__consumer_offsets-1", "produce t"));
    assert_eq!(dir.output_of("consume t -g a -e", ""), "x\ny\nx\nx\n");
    assert_eq!(dir.output_of("consume t -g a -e", ""), "");
}

#[test]
fn a_command_opens_every_log_after_any_other_program() {
    let programs: [fn(&Dir); 6] = [
        |dir| drop(dir.serve("").stop()),
        |dir| drop(dir.writer("produce t").stop_with(Signal::SIGKILL)),
        |dir| drop(dir.output_of("erase t --record 0@0 --execute", "")),
        |dir| fs::remove_file(dir.path.join(LOG_START_OFFSET_FILE)).unwrap(),
        |dir| fs::create_dir(dir.path.join("photos-2024")).unwrap(),
        // The form of the releases 0.3.0 to 0.7.0.
        |dir| fs::write(dir.path.join(LAST_COMMAND_FILE), r#"{"version":0,"brokerEpoch":2}"#).unwrap(),
    ];
    for (number, program) in programs.into_iter().enumerate() {
        let dir = Dir::with_other();
        program(&dir);
        assert!(dir.command_opens("other-0", "produce t"), "{number}");
        assert!(!dir.command_opens("other-0", "produce t"), "{number}");
    }
}

#[test]
fn a_killed_command_leaves_the_checkpoints_of_the_logs_that_it_has_not_opened() {
    let dir = Dir::with_other();
    let checkpoints = dir.checkpoints_of("other");
    let mut holder = dir.writer("produce t");
    // This rewrites all three.
    assert!(!dir.command_opens("other-0", "offsets trim t=1 --execute"));
    holder.stop_with(Signal::SIGKILL);
    assert_eq!(dir.checkpoints_of("other"), checkpoints);
    dir.output_of("produce other", "3\n");
    assert_eq!(dir.output_of("consume other -e", ""), lines(1..4));
}

#[test]
fn a_log_that_is_closed_can_be_written_grown_and_deleted_through_another_command() {
    let dir = Dir::with_other();
    dir.output_of("topics create gone written", "");
    let mut holder = dir.writer("produce t");
    dir.output_of("produce written", "a\n");
    assert!(!dir.command_opens("other-0", "topics alter other -p 2"));
    dir.output_of("topics delete gone --execute", "");
    holder.finish().succeeded();
    assert!(!entries(&dir.path).iter().any(|(path, _)| path.to_str().unwrap().contains("gone-0")));
    assert_eq!(dir.output_of("consume other written -e", ""), "1\n2\na\n");
    assert!(dir.checkpoints_of("other").contains(&"other 0 1".to_owned()));
    dir.output_of("verify", "");
}

#[test]
fn a_changed_setting_makes_closed_logs_due() {
    for setting in ["topic:old retention.ms=1d", "topic:old retention.bytes=0", "broker log.retention.ms=1d"]
    {
        let dir = Dir::new();
        dir.output_of("produce old --timestamp -30d", "a\n");
        dir.output_of(&format!("configs set --execute {setting}"), "");
        assert_eq!(dir.output_of("count old", ""), "0\n", "{setting}");
    }
}

#[test]
fn a_broker_that_runs_for_long_opens_each_log_when_it_is_due() {
    let dir = Dir::new();
    let compacted = "--config cleanup.policy=compact --config segment.ms=1";
    let topics = [
        ("aging", "--config retention.ms=1d --config file.delete.delay.ms=3000000000".to_owned()),
        ("lagging", format!("{compacted} --config min.compaction.lag.ms=1d")),
        (
            "overdue",
            format!("{compacted} --config min.cleanable.dirty.ratio=1 --config max.compaction.lag.ms=1d"),
        ),
        ("later", "--config retention.ms=30d".to_owned()),
    ];
    for (topic, settings) in &topics {
        dir.output_of(&format!("topics create {topic} {settings}"), "");
        dir.output_of(&format!("produce {topic} -K : --timestamp -1m"), "k:1\nk:2\n");
        dir.output_of(&format!("produce {topic} -K :"), "l:1\n");
    }
    let counts = || topics.each_ref().map(|(topic, _)| dir.output_of(&format!("count {topic}"), "")).concat();
    assert_eq!(counts(), "3\n3\n3\n3\n");
    let is_later_opened = dir.opens("later-0", |dir| {
        let (config, _) =
            BrokerConfig::load(Layers { dirs: vec![dir.path.clone()], ..Layers::default() }).unwrap();
        let clock = ManualClock::new(now_ms());
        let options = NodeOptions {
            clock: Arc::<ManualClock>::clone(&clock),
            listens: false,
            opening: Opening::AtFirstUse { is_writable: |_| true },
            ..NodeOptions::new(config.for_command())
        };
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let node = runtime.block_on(RunningNode::start(options)).unwrap();
        clock.advance(Duration::from_hours(48));
        eventually_blocking("all three are applied", || {
            clock.advance(Duration::from_mins(5));
            counts() == "0\n2\n2\n3\n"
        });
        runtime.block_on(node.shutdown()).unwrap();
    });
    assert!(!is_later_opened);
    let has_deleted_files = || {
        entries(&dir.path.join("aging-0"))
            .iter()
            .any(|(path, _)| path.extension() == Some("deleted".as_ref()))
    };
    assert!(has_deleted_files());
    dir.output_of("produce t", "x\n");
    assert!(!has_deleted_files());
}

#[test]
fn a_log_with_an_open_transaction_is_opened_at_the_start() {
    let dir = Dir::with_other();
    let mut holder = dir.writer("produce t");
    let mut open = dir.start("produce other --transactional-id x");
    open.write("hidden\n");
    eventually_blocking("it is written", || dir.output_of("count other --uncommitted", "") == "3\n");
    open.stop_with(Signal::SIGKILL);
    holder.finish().succeeded();
    assert!(dir.command_opens("other-0", "produce t"));
    dir.output_of("transactions terminate x --execute", "");
    assert!(!dir.command_opens("other-0", "produce t"));
}

#[test]
fn a_lost_topic_id_is_restored_at_the_first_use() {
    for has_holder in [false, true] {
        let dir = Dir::with_other();
        let holder = has_holder.then(|| dir.writer("produce t"));
        fs::remove_file(dir.path.join("other-0").join(PARTITION_METADATA_FILE)).unwrap();
        dir.output_of("offsets trim other=2", "");
        dir.output_of("produce other", "3\n");
        if let Some(mut holder) = holder {
            send(&mut holder, "second");
            holder.finish().succeeded();
        }
        assert_eq!(dir.output_of("consume other -e", ""), lines(1..4));
        dir.output_of("verify", "");
    }
}

#[test]
fn an_emptied_or_foreign_folder_is_refused_at_its_first_use() {
    let harms: [fn(&Dir); 2] = [
        |dir| entries(&dir.path.join("other-0")).iter().for_each(|(path, _)| fs::remove_file(path).unwrap()),
        |dir| Dir::with_other().copy_folder("other-0", &dir.path.join("other-0")),
    ];
    for harm in harms {
        let dir = Dir::with_other();
        harm(&dir);
        let files = || entries(&dir.path.join("other-0")).iter().map(|(_, it)| it.len()).sum::<u64>();
        let before = files();
        dir.output_of("produce t", "x\n");
        let message = dir.run("produce other", "3\n").failed(1);
        assert!(message.contains("other-0") && !message.contains("may also have been written"), "{message}");
        assert!(dir.run("produce t", "x\n").failed(1).contains("other-0"));
        assert_eq!(files(), before);
    }
}

#[test]
fn a_folder_from_a_later_copy_drops_no_batch_as_a_duplicate() {
    let (dir, later) = (Dir::with_other(), Dir::new());
    dir.copy_folder(".", &later.path);
    later.output_of("produce other", "3\n");
    later.copy_folder("other-0", &dir.path.join("other-0"));
    assert!(dir.run("produce other", "4\n").failed(1).contains("has changed since the last command"));
    dir.output_of("produce other", "4\n");
    assert_eq!(dir.output_of("consume other -e", ""), lines(1..5));
}
