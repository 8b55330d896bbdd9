//! Open and numerous transactions, as the readers of a directory see them.

use std::fs;

use super::{WorkingDir, batch, marker, segment};
use crate::support::{KLAMM, Process, run};

/// A committed record, a transaction that stays open, and a later record.
fn with_open_transaction() -> WorkingDir {
    let cwd = WorkingDir::new();
    let batches = [
        batch(0, Some(1), &["first"]),
        marker(1, 1, true),
        batch(2, Some(1), &["open"]),
        batch(3, None, &["later"]),
    ];
    cwd.save(&segment("d/t-0", 0), batches.concat());
    cwd
}

#[test]
fn readers_report_that_an_open_transaction_hides_records() {
    let cwd = with_open_transaction();
    for line in [&["consume", "t", "-e"][..], &["consume", "t", "-e", "--tail", "5"], &["tail", "t", "-e"]] {
        let output = cwd.klamm(&[line, &["-d", "d", "-f", "%s\\n"]].concat());
        assert_eq!((output.code, output.out.as_str()), (Some(0), "first\n"), "{output:?}");
        assert_eq!(
            output.err.matches("t-0: an open transaction hides the records from offset 2 on").count(),
            1
        );
        assert!(output.err.contains("klamm transactions list -d d"), "{output:?}");
    }
    for flags in [&["-o", "0:2"][..], &["--uncommitted", "-e"]] {
        assert_eq!(cwd.klamm(&[&["consume", "t", "-d", "d"], flags].concat()).err, "");
    }
}

#[test]
fn a_following_reader_reports_that_too() {
    let cwd = with_open_transaction();
    let warning = Process::start(&mut cwd.command(&["consume", "t", "-d", "d"])).log_line();
    assert!(warning.contains("an open transaction hides the records from offset 2 on"));
}

#[test]
fn a_log_of_many_small_transactions_is_read_a_few_times_at_most() {
    let cwd = WorkingDir::new();
    let transaction =
        |number: i64| [batch(2 * number, Some(1), &["v"]), marker(2 * number + 1, 1, number % 4 > 0)];
    let log: Vec<u8> = (0..20_000).flat_map(transaction).flatten().collect();
    cwd.save(&segment("d/t-0", 0), &log);
    // A process's counters include those of the children that it has waited for.
    let script = r#""$0" consume t -e -d d > records && cat /proc/$$/io"#;
    let mut shell = std::process::Command::new("bash");
    let counters = run(shell.args(["-c", script, KLAMM]).current_dir(cwd.path("")));
    assert_eq!(fs::read_to_string(cwd.path("records")).unwrap().lines().count(), 15_000);
    let read: usize =
        counters.succeeded().lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap();
    assert!(read < 20 * log.len(), "{read} bytes were read, of a log of {}", log.len());
}
