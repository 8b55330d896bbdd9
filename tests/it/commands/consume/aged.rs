//! Logs that are old, large or slowly written: what they take on disk, and how much of them a small question reads.

use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;

use super::{Target, on_both};
use crate::support::{Process, klamm, run};

const FIRST_SECOND: u64 = 1_700_000_000;

/// A line of about 230 bytes for each second.
fn lines(seconds: std::ops::Range<u64>) -> String {
    seconds
        .map(|second| format!("{{\"ts\":{},\"n\":\"{second:0200}\"}}\n", FIRST_SECOND + second))
        .collect::<Vec<_>>()
        .concat()
}

fn time(second: u64) -> String {
    (FIRST_SECOND + second).to_string()
}

fn ship(target: &Target, text: &str, commit_every: &str) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("app.log");
    std::fs::write(&file, text).unwrap();
    let flags =
        ["--resume", file.to_str().unwrap(), "--timestamp-field", ".ts", "--commit-every", commit_every];
    target.produce(&[&["t"], &flags[..]].concat(), "");
}

/// The output of a command, and the bytes that it has read.
fn cost(target: &Target, arguments: &[&str]) -> (String, usize) {
    let mut shell = Command::new("sh");
    shell.args(["-ec", r#""$@"; grep rchar /proc/$$/io"#, "sh"]).arg(klamm().get_program());
    let output = run(shell.args(arguments).args([target.0, &target.1])).succeeded();
    let (printed, bytes) = output.rsplit_once("rchar:").unwrap();
    (printed.to_owned(), bytes.trim().parse().unwrap())
}

fn log_bytes(dir: &Path, prefix: &str) -> u64 {
    let entries = |dir: &Path| dir.read_dir().unwrap().map(Result::unwrap);
    let partitions = entries(dir).filter(|it| it.file_name().to_str().unwrap().starts_with(prefix));
    let logs = partitions
        .flat_map(|it| entries(&it.path()))
        .filter(|it| it.path().extension() == Some("log".as_ref()));
    logs.map(|it| it.metadata().unwrap().len()).sum()
}

#[test]
fn a_lookup_by_time_passes_the_markers_between_old_lines() {
    on_both(|target| {
        ship(target, &lines(0..50), "10");
        target.run(&["consume", "t", "-e", "-g", "g"]).succeeded();
        target
            .run(&["groups", "reset", "g", "t", "--to", &format!("@{}", time(45)), "--execute"])
            .succeeded();
        assert_eq!(target.run(&["consume", "t", "-e", "-g", "g"]).succeeded(), lines(45..50));
        assert_eq!(
            target.run(&["consume", "t", "-e", "-o", &format!("@{}", time(25))]).succeeded(),
            lines(25..50)
        );
        for second in [35, 50] {
            target.run(&["offsets", "trim", "t", "--until", &time(second), "--execute"]).succeeded();
            assert_eq!(target.run(&["consume", "t", "-e"]).succeeded(), lines(second..50));
        }
    });
}

#[test]
fn a_search_by_time_reads_little_and_the_index_can_be_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    for start in [20_000, 0, 40_000] {
        target.produce(&["t", "--timestamp-field", ".ts"], lines(start..start + 20_000));
    }
    let bytes_read = || {
        let (found, bytes) =
            cost(&target, &["consume", "t", "--since", &time(5_000), "--until", &time(5_100)]);
        assert_eq!(found, lines(5_000..5_100));
        bytes
    };
    assert!(bytes_read() < 3 << 20);
    let index = dir.path().join("t-0/00000000000000000000.timerange");
    let dumped = run(klamm().arg("dump-segment").arg(&index).arg("--json")).succeeded();
    assert!(dumped.contains(&format!(":{FIRST_SECOND}000")), "{dumped}");

    let mut damaged = std::fs::read(&index).unwrap();
    std::fs::write(&index, &damaged[..120]).unwrap();
    assert!(cost(&target, &["count", "t", "--since", &time(59_900)]).1 < 3 << 20);
    damaged[40] ^= 1;
    std::fs::write(&index, damaged).unwrap();
    assert!(bytes_read() > 10 << 20);
    assert!(target.run(&["verify"]).out.contains("the time range index is stale or damaged"));
    assert_eq!(target.run(&["verify"]).code, Some(0));
    assert_eq!(target.run(&["verify", "--repair"]).code, Some(0));
    assert!(bytes_read() < 3 << 20);
}

#[test]
fn a_reverse_read_ends_where_its_output_does() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t", "--timestamp-field", ".ts"], lines(0..50_000));
    for until in [50_000, 20_000] {
        let (last, bytes) = cost(&target, &["consume", "t", "-r", "-c", "1", "--until", &time(until)]);
        assert_eq!(last, lines(until - 1..until));
        assert!(bytes < 5 << 20, "{bytes}");
    }
}

#[test]
fn a_shipped_topic_is_read_once() {
    let dir = tempfile::tempdir().unwrap();
    let (target, text) = (Target::dir(dir.path()), lines(0..20_000));
    ship(&target, &text, "200");
    let (count, bytes) = cost(&target, &["count", "t", "--grep", "019999"]);
    assert_eq!(count, "1\n");
    assert!(bytes < text.len() * 13 / 10, "{bytes} of {}", text.len());
}

#[test]
fn the_last_records_of_a_killed_writer_are_found_without_its_whole_segment() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    let mut writer = Process::with_input(&mut target.command(&["produce", "t", "-X", "batch.size=2000"]), "");
    writer.write(&lines(0..30_000));
    assert_eq!(target.start(&["tail", "t", "--grep", "029999"]).line() + "\n", lines(29_999..30_000));
    writer.stop_with(Signal::SIGKILL);
    // As the writer leaves it every five seconds. A reader checks the batches after it.
    std::fs::write(dir.path().join("replication-offset-checkpoint"), "0\n1\nt 0 29000\n").unwrap();
    let (last, bytes) = cost(&target, &["tail", "t", "-e"]);
    assert_eq!(last, lines(29_990..30_000));
    assert!(bytes < 3 << 20, "{bytes}");
}

#[test]
fn a_command_leaves_little_of_its_transactions_to_replay() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    ship(&target, &lines(0..500), "1");
    assert!(log_bytes(dir.path(), "__transaction_state") < 130 << 10);
    assert_eq!(target.run(&["count", "t"]).succeeded(), "500\n");
}

#[test]
fn a_command_prunes_the_state_of_its_queue() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t"], lines(0..1_300));
    target.run(&["work", "t", "-g", "g", "-c", "1290", "--", "true"]).succeeded();
    let stored: u64 = target.run(&["count", "__share_group_state"]).succeeded().trim().parse().unwrap();
    assert!(stored <= 1_002, "{stored}");
    assert_eq!(target.run(&["work", "t", "-g", "g", "-e", "--", "cat"]).out.matches("ts").count(), 10);
}

#[test]
fn lines_wait_for_each_other_except_the_first_and_at_the_end() {
    for signal in [None, Some(Signal::SIGTERM)] {
        let dir = tempfile::tempdir().unwrap();
        let target = Target::dir(dir.path());
        let mut writer = Process::with_input(
            &mut target.command(&["produce", "t", "-z", "zstd", "--linger", "1h", "--drain", "1h"]),
            "",
        );
        let reader = target.start(&["tail", "t"]);
        writer.write("first\n");
        assert_eq!(reader.line(), "first");
        for line in ["a\n", "b\n", "c\n"] {
            writer.write(line);
            assert_eq!(target.run(&["count", "t"]).succeeded(), "1\n");
        }
        match signal {
            Some(signal) => writer.signal(signal),
            None => drop(writer.finish().succeeded()),
        }
        assert_eq!(reader.lines(3), ["a", "b", "c"]);
    }
}

#[test]
fn a_compressed_line_is_sent_without_further_input() {
    on_both(|target| {
        let mut writer = Process::with_input(&mut target.command(&["produce", "t", "-z", "zstd"]), "");
        let reader = target.start(&["tail", "t"]);
        for line in ["a", "b"] {
            writer.write(&format!("{line}\n"));
            assert_eq!(reader.line(), line);
        }
    });
}

#[test]
fn a_signal_commits_the_lines_that_a_shipper_holds_back() {
    let dir = tempfile::tempdir().unwrap();
    let (target, file) = (Target::dir(&dir.path().join("data")), dir.path().join("app.log"));
    std::fs::write(&file, "a\n").unwrap();
    let mut shipper =
        target.start(&["produce", "t", "--follow", file.to_str().unwrap(), "--linger", "5m", "--tee"]);
    assert_eq!([shipper.line(), target.start(&["tail", "t"]).line()], ["a", "a"]);
    // Each takes a look at the file. After so many, a commit checks that the log is still the same.
    for line in ["b", "c", "d", "e", "f"] {
        writeln!(std::fs::File::options().append(true).open(&file).unwrap(), "{line}").unwrap();
        assert_eq!(shipper.line(), line);
    }
    assert_eq!(shipper.stop_with(Signal::SIGTERM).code, Some(0));
    assert_eq!(target.run(&["count", "t"]).succeeded(), "6\n");
}
