//! What version 0.4.0 wrote: time range indexes, files shipped with their times, and the backup of a directory.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use tempfile::TempDir;

use super::{lines, move_positions, released};
use crate::support::{CommandOutput, klamm, run};

/// The days of May 2024 in the topic `days`, in its order. The backup lacks the last.
const DAYS: [i64; 4] = [7, 3, 5, 4];
const LINES_PER_DAY: i64 = 9_000;
/// Midnight in Tokyo.
const FIRST_OF_MAY_MS: i64 = 1_714_489_200_000;

struct Sample {
    _root: TempDir,
    base: PathBuf,
}

impl Sample {
    fn unpack() -> Self {
        let root = released("9e7308ab.tar.zst", &["live"]);
        Self { base: fs::canonicalize(root.path()).unwrap().join("live"), _root: root }
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(klamm().args(line.split(' ')).current_dir(&self.base))
    }

    /// Prints the offsets of a day's second hour.
    fn search(&self, dir: &str, day: i64) -> CommandOutput {
        let hour = format!("2024-05-0{day}T01");
        self.run(&format!(
            r"consume days -e -f %o\n --since {hour}:00:00+09:00 --until {hour}:59:59+09:00 -d {dir}"
        ))
    }

    fn assert_has_days(&self, dir: &str, days: &[i64]) {
        let printed = self.run(&format!(r"consume days -e -f %T%s\n -d {dir}")).succeeded();
        let mut records = printed.lines();
        for (index, day) in (0..).zip(days) {
            for minute in (1..=LINES_PER_DAY).map(|number| number / 10) {
                let time_ms = FIRST_OF_MAY_MS + ((day - 1) * 24 * 60 + minute) * 60_000;
                let start =
                    format!(r#"{time_ms}{{"t":"2024-05-0{day} {:02}:{:02}:00""#, minute / 60, minute % 60);
                assert!(records.next().unwrap().starts_with(&start), "{dir}: {start}");
            }
            assert_eq!(self.search(dir, *day).succeeded(), second_hour(index), "{dir}: {day} May");
        }
        assert_eq!(records.next(), None, "{dir}");
        self.run(&format!("verify {dir}")).succeeded();
    }

    fn assert_has_files(&self, dir: &str) {
        let shipped = ["logs/api.log", "logs/mail.log"].map(|file| {
            let text = fs::read_to_string(self.base.join(file)).unwrap();
            text.lines().map(|line| format!("file={file}:{line}\n")).collect::<String>()
        });
        let printed = self.run(&format!(r"consume services -e -f %h:%s\n -d {dir}")).succeeded();
        assert_eq!(printed, shipped.concat(), "{dir}");
    }
}

/// The offsets of that hour of `DAYS[index]`.
fn second_hour(index: i64) -> String {
    lines((599..1_199).map(|offset| index * LINES_PER_DAY + offset))
}

#[test]
fn the_killed_directory_of_the_sixth_release_opens_whole_and_its_shipper_continues() {
    let sample = Sample::unpack();
    sample.assert_has_days("data", &DAYS);
    sample.assert_has_files("data");
    move_positions(&sample.base.join("data"), &sample.base);
    let file = sample.base.join("logs/mail.log");
    fs::write(&file, fs::read_to_string(&file).unwrap() + "no time\n{\"t\":1714575721}\n").unwrap();
    let flags =
        "--shipper front --file-header file -z zstd --parse json --timestamp-field .t --time-zone Asia/Tokyo";
    sample.run(&format!("produce services --resume logs/*.log {flags} -d data")).succeeded();
    sample.assert_has_files("data");
    // The position has the time of the line before.
    assert_eq!(
        sample.run("tail services -n 2 -e -f %T, -d data").succeeded(),
        "1714575720000,1714575721000,"
    );
    sample.assert_has_days("data", &DAYS);
}

#[test]
fn the_time_range_index_of_the_sixth_release_lets_a_search_skip_other_days() {
    let sample = Sample::unpack();
    let segment = sample.base.join("data/days-0/00000000000000000000.log");
    // In the middle of 5 May.
    fs::File::options()
        .write(true)
        .open(&segment)
        .unwrap()
        .write_all_at(&vec![0xff; 1 << 20], 8_000_000)
        .unwrap();
    assert_eq!(sample.search("data", DAYS[1]).succeeded(), second_hour(1));
    fs::remove_file(segment.with_extension("timerange")).unwrap();
    sample.search("data", DAYS[1]).failed(3);
}

#[test]
fn the_backup_of_the_sixth_release_restores_and_continues() {
    let sample = Sample::unpack();
    sample.run("restore copy --execute -d restored").succeeded();
    sample.assert_has_days("restored", &DAYS[..3]);
    sample.assert_has_files("restored");
    sample.run("backup copy -d data").succeeded();
    sample.assert_has_days("copy", &DAYS);
    sample.assert_has_files("copy");
}
