//! What version 0.5.0 wrote: a repaired log, its backup, and a restore from a directory without its metadata log.

use std::process::Command;

use tempfile::TempDir;

use super::{lines, released};
use crate::support::{klamm, run, run_with_input};

struct Sample(TempDir);

impl Sample {
    fn unpack() -> Self {
        Self(released("ecf2e104.tar.zst", &["rescue"]))
    }

    fn command(&self, line: &str) -> Command {
        let mut command = klamm();
        command.args(line.split(' ')).current_dir(self.0.path().join("rescue"));
        command
    }

    #[track_caller]
    fn output_of(&self, line: &str) -> String {
        run(&mut self.command(line)).succeeded()
    }

    fn records(&self, dir: &str, partition: i32) -> Vec<String> {
        let printed = self.output_of(&format!(r"consume trips -p {partition} -e -f %o,%T,%k,%s\n -d {dir}"));
        printed.lines().map(str::to_owned).collect()
    }

    fn assert_has_group(&self, dir: &str) {
        let partitions = run(&mut self.command(&format!("groups lag fares --json -d {dir}"))).json();
        assert_eq!(partitions.iter().filter_map(|it| it["current"].as_i64()).sum::<i64>(), 30, "{dir}");
    }

    fn assert_lacks_only_the_repaired_batch(&self, dir: &str) {
        let mut intact = self.records("rescued", 1);
        intact.drain(40..60);
        assert_eq!(
            [self.records(dir, 0), self.records(dir, 1)],
            [self.records("rescued", 0), intact],
            "{dir}"
        );
        self.output_of(&format!("verify {dir}"));
    }
}

#[test]
fn the_repaired_and_the_rescued_directory_of_the_seventh_release_open_whole() {
    let sample = Sample::unpack();
    sample.assert_lacks_only_the_repaired_batch("data");
    sample.assert_has_group("data");
    sample.assert_has_group("rescued");
    for partition in 0..2 {
        run_with_input(&mut sample.command(&format!("produce trips -p {partition} -d rescued")), "new\n")
            .succeeded();
        assert_eq!(
            sample.output_of(&format!(r"consume trips -p {partition} -e -f %o\n -d rescued")),
            lines(0..=100)
        );
    }
    sample.output_of("verify rescued");
}

#[test]
fn the_backup_of_the_seventh_release_restores_and_continues() {
    let sample = Sample::unpack();
    sample.output_of("restore copy --execute -d restored");
    sample.assert_lacks_only_the_repaired_batch("restored");
    sample.assert_has_group("restored");
    run_with_input(&mut sample.command("produce trips -p 1 -d data"), "new\n").succeeded();
    sample.output_of("backup copy --keep 30y -d data");
    sample.output_of("restore copy --execute -d restored");
    let records = sample.records("restored", 1);
    assert_eq!((records.len(), &records), (81, &sample.records("data", 1)));
}

#[test]
fn a_copy_fills_the_gap_that_a_repair_of_the_seventh_release_has_left() {
    let sample = Sample::unpack();
    sample.output_of("verify --repair data --from copy");
    sample.assert_lacks_only_the_repaired_batch("data");
    sample.output_of("verify --repair data --from rescued");
    assert_eq!(sample.records("data", 1), sample.records("rescued", 1));
}
