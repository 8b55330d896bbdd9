//! A command continues where the last one has stopped, and writes only what it changes.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;

use klamm_storage::last_command::LAST_COMMAND_FILE;

use super::*;
use crate::support::eventually_blocking;

const METADATA: &str = "__cluster_metadata-0";

fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = entries(directory).into_iter().filter(|(_, it)| it.is_file());
    files.map(|(path, _)| (path.clone(), fs::read(path).unwrap())).collect()
}

impl Dir {
    fn writes_metadata(&self, line: &str) -> bool {
        let before = contents(&self.path.join(METADATA));
        self.output_of(line, "x\n");
        contents(&self.path.join(METADATA)) != before
    }

    fn producer_ids(&self) -> Vec<i64> {
        let segment = self.path.join("t-0").join(FIRST_SEGMENT);
        let dumped = self.output_of(&format!("dump-segment {}", segment.display()), "");
        let id = |rest: &str| rest.split(' ').next().unwrap().parse().unwrap();
        dumped.split("producerId: ").skip(1).map(id).collect()
    }

    /// Returns whether it has changed any file.
    fn ship(&self) -> bool {
        let before = contents(&self.path);
        self.output_of(&format!("produce s --resume {}", self.log_file().display()), "");
        contents(&self.path) != before
    }

    fn log_file(&self) -> PathBuf {
        self.above.path().join("app.log")
    }

    fn shipping() -> Self {
        let dir = Self::new();
        fs::write(dir.log_file(), "a\n").unwrap();
        dir.output_of("produce t", "x\n");
        assert!(dir.ship() && !dir.ship());
        dir
    }
}

#[test]
fn only_a_command_that_changes_metadata_writes_any() {
    let dir = Dir::new();
    dir.output_of("produce t", "x\n");
    assert!(!dir.writes_metadata("produce t"));
    assert!(dir.writes_metadata("topics create u"));
    assert!(!dir.writes_metadata("produce t") && !dir.writes_metadata("produce u"));
    assert_eq!(dir.producer_ids(), [0, 1, 2]);
    assert!(!dir.run("verify", "").succeeded().contains("note"));
}

#[test]
fn after_any_other_process_a_command_registers_and_takes_new_producer_ids() {
    let interruptions: [fn(&Dir); 4] = [
        |dir| drop(dir.serve("").stop()),
        |dir| drop(dir.writer("produce t").stop_with(Signal::SIGKILL)),
        |dir| fs::write(dir.path.join(LAST_COMMAND_FILE), "{").unwrap(),
        // As an earlier release or Apache Kafka leaves it.
        |dir| {
            let stale = fs::read(dir.path.join(LAST_COMMAND_FILE)).unwrap();
            dir.serve("").stop();
            fs::write(dir.path.join(LAST_COMMAND_FILE), stale).unwrap();
        },
    ];
    for interrupt in interruptions {
        let dir = Dir::new();
        dir.output_of("produce t", "x\n");
        interrupt(&dir);
        assert!(dir.writes_metadata("produce t") && !dir.writes_metadata("produce t"));
        assert!(dir.producer_ids().ends_with(&[1_000, 1_001]), "{:?}", dir.producer_ids());
    }
}

#[test]
fn an_earlier_copy_of_the_metadata_log_is_noticed() {
    let dir = Dir::new();
    dir.output_of("produce t", "x\n");
    let earlier = contents(&dir.path.join(METADATA));
    dir.output_of("configs set topic:t retention.ms=-1", "");
    dir.output_of("produce t", "x\n");
    contents(&dir.path.join(METADATA)).keys().for_each(|path| fs::remove_file(path).unwrap());
    for (path, bytes) in earlier {
        fs::write(path, bytes).unwrap();
    }
    assert_eq!(dir.run("verify", "").code, Some(3));
    assert!(dir.run("produce t", "x\n").failed(1).contains("metadata"));
}

#[test]
fn an_outdated_file_drops_no_batch_as_a_duplicate() {
    let dir = Dir::new();
    dir.output_of("produce t", "0\n");
    let outdated = fs::read(dir.path.join(LAST_COMMAND_FILE)).unwrap();
    for number in 1..4 {
        fs::write(dir.path.join(LAST_COMMAND_FILE), &outdated).unwrap();
        dir.output_of("produce t", &lines([number]));
    }
    assert_eq!(dir.output_of("consume t -e", ""), lines(0..4));
}

#[test]
fn a_shipper_starts_a_broker_for_new_lines_and_for_a_rotation() {
    let dir = Dir::shipping();
    fs::write(dir.log_file(), "a\nb\n").unwrap();
    assert!(dir.ship() && !dir.ship());
    fs::rename(dir.log_file(), dir.log_file().with_extension("log.1")).unwrap();
    fs::write(dir.log_file(), "").unwrap();
    assert!(dir.ship() && !dir.ship());
    assert_eq!(dir.output_of("consume s -e", ""), "a\nb\n");
    dir.output_of("topics delete s --execute", "");
    assert!(dir.ship());
}

#[test]
fn a_shipper_with_nothing_new_reports_what_a_start_finds() {
    fn cut_marker(dir: &Path) {
        let segment = fs::File::options().write(true).open(dir.join("s-0").join(FIRST_SEGMENT)).unwrap();
        segment.set_len(segment.metadata().unwrap().len() - 20).unwrap();
    }
    let harms: [fn(&Path); 5] = [
        cut_marker,
        |dir| fs::remove_dir_all(dir.join("t-0")).unwrap(),
        |dir| fs::remove_file(dir.join("meta.properties")).unwrap(),
        |dir| fs::write(dir.join("topic-defaults.properties"), "garbage").unwrap(),
        |_| (),
    ];
    for (harm, flags) in harms.into_iter().zip(["", "", "", "", " -p 7"]) {
        let dir = Dir::shipping();
        harm(&dir.path);
        assert_ne!(dir.run(&format!("produce s --resume {}{flags}", dir.log_file().display()), "").err, "");
    }
}

#[test]
fn a_shipper_with_nothing_new_still_applies_retention_and_compaction() {
    let dir = Dir::shipping();
    dir.output_of("topics create c --config cleanup.policy=compact --config segment.ms=1", "");
    dir.output_of("configs set --execute topic:c min.compaction.lag.ms=2000", "");
    dir.output_of("configs set --execute topic:t retention.ms=2000", "");
    for (line, input) in [("c -K :", "k:1\nk:2\n"), ("t", "y\n"), ("c -K :", "l:1\n")] {
        dir.output_of(&format!("produce {line}"), input);
    }
    eventually_blocking("both are applied", || {
        dir.ship();
        dir.output_of("count t", "") == "0\n" && dir.output_of("count c", "") == "2\n"
    });
}

#[test]
fn a_shipper_with_nothing_new_starts_a_broker_while_a_transaction_is_open() {
    let dir = Dir::shipping();
    let mut holder = dir.writer("produce u");
    let mut open = dir.start("produce t --transactional-id x");
    open.write("hidden\n");
    eventually_blocking("it is written", || dir.output_of("count t --uncommitted", "") == "2\n");
    open.stop_with(Signal::SIGKILL);
    holder.finish().succeeded();
    let mark = fs::File::open(dir.path.join(".kafka_cleanshutdown")).unwrap();
    dir.ship();
    assert_eq!(mark.metadata().unwrap().nlink(), 0);
}
