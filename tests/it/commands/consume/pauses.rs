//! Readers that return after a pause: a pipe whose offsets are gone, and groups and cursors whose tombstones are.

use std::fs::File;
use std::time::{Duration, SystemTime};

use super::Target;
use crate::support::{CommandOutput, Server, eventually_blocking};

impl Target {
    fn line(&self, line: &str) -> CommandOutput {
        self.run(&Vec::from_iter(line.split(' ')))
    }
}

/// Runs `test` on a broker whose offsets expire, and on the directory of such a broker.
fn on_both(test: impl Fn(&Target)) {
    let settings = [
        "--set=group.initial.rebalance.delay.ms=0",
        "--set=log.cleaner.backoff.ms=10",
        "--set=offsets.retention.minutes=10080",
        "--set=offsets.topic.num.partitions=1",
        "--set=transaction.state.log.num.partitions=1",
    ];
    let dir = tempfile::tempdir().unwrap();
    Server::at(dir.path(), &[&settings[..], &["--listen=127.0.0.1:0"]].concat()).stop();
    test(&Target::dir(dir.path()));
    let broker = Server::start(&settings);
    test(&Target("-b", broker.address().to_owned()));
}

#[test]
fn a_pipe_that_has_lost_its_offsets_refuses_until_its_group_is_reset() {
    on_both(|target| {
        let pipe = |group: &str| target.line(&format!("pipe t out -g {group} -e -- cat"));
        target.produce(&["t", "--timestamp", "-30d"], "1\n");
        target.produce(&["out", "--timestamp", "-30d"], "other\n");
        pipe("first").succeeded();
        assert!(pipe("second").err.contains("if this pipe wrote them"));
        target.line("groups delete first --execute").succeeded();
        let said = pipe("first").failed(1);
        assert!(said.contains("'klamm groups reset first t:0 --to earliest --execute -"), "{said}");
        target.line("groups reset first t:0 --to latest --execute").succeeded();
        target.produce(&["t"], "2\n");
        pipe("first").succeeded();
        assert_eq!(target.line("consume out -e").succeeded(), "other\n1\n1\n2\n");
    });
}

/// Creates `t`, whose records are compacted as soon as a later one has closed their segment.
fn create_table(target: &Target, delete_retention: &str) {
    let settings =
        "--config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0";
    target
        .line(&format!("topics create t {settings} --config delete.retention.ms={delete_retention}"))
        .succeeded();
    target.produce(&["t", "-K:"], "a:1\nb:1\n");
}

/// Writes `line` at offset 2, and further records until the cleaner has removed it.
fn write_and_lose(target: &Target, line: &str) {
    target.produce(&["t", "-K:", "-Z"], line);
    eventually_blocking("the compaction", || {
        target.produce(&["t", "-K:"], "c:2\n");
        !target.line("consume t -e -f (%o)").out.contains("(2)")
    });
}

#[test]
fn readers_that_have_missed_a_tombstone_exit_with_3_until_they_are_told_what_to_do() {
    on_both(|target| {
        let home = tempfile::tempdir().unwrap();
        let cursor = home.path().join("cursor");
        let with_cursor = format!("consume t -e --cursor {}", cursor.display());
        let readers = ["consume t -e -g g", "pipe t out -g p -e -- cat", &with_cursor];
        create_table(target, "1");
        for reader in readers {
            target.line(reader).succeeded();
        }
        write_and_lose(target, "a:\n");
        for reader in readers.into_iter().chain([with_cursor.as_str()]) {
            let output = target.line(reader);
            assert!(output.failed(3).contains("from the beginning") && output.out.is_empty(), "{output:?}");
        }
        target.line("groups reset g t:0 --to earliest --execute").succeeded();
        assert!(target.line(readers[0]).succeeded().starts_with("1\n2\n"));
        target.line("groups reset p t:0 --to current --execute").succeeded();
        target.line(readers[1]).succeeded();
        // As if it had been touched within the last millisecond.
        File::open(&cursor).unwrap().set_modified(SystemTime::now() + Duration::from_secs(3_600)).unwrap();
        assert!(target.line(&with_cursor).succeeded().starts_with("2\n"));
    });
}

#[test]
fn readers_that_return_in_time_pass_the_records_that_were_overwritten() {
    on_both(|target| {
        let home = tempfile::tempdir().unwrap();
        let with_cursor = format!("consume t -c 1 --cursor {}", home.path().join("cursor").display());
        let readers = ["consume t -c 1 -g g", &with_cursor];
        create_table(target, "1d");
        for reader in readers {
            target.line(reader).succeeded();
        }
        write_and_lose(target, "c:1\n");
        for reader in readers {
            assert_eq!(target.line(&reader.replace("-c 1", "-c 2")).succeeded(), "1\n2\n");
        }
    });
}
