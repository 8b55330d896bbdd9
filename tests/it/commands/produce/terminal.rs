//! Lines that are too long for a terminal.

use std::fs::File;
use std::io::Write as _;

use nix::pty::{OpenptyResult, openpty};
use nix::sys::termios::{LocalFlags, SetArg, tcgetattr, tcsetattr};

use super::LogDir;
use crate::support::{CommandOutput, Process};

/// Pastes `text` into a terminal without the `cleared` modes, and presses Ctrl-D.
fn paste(dir: &LogDir, flags: &[&str], cleared: LocalFlags, text: &str) -> CommandOutput {
    let OpenptyResult { master, slave } = openpty(None, None).unwrap();
    let mut modes = tcgetattr(&slave).unwrap();
    modes.local_flags.remove(cleared | LocalFlags::ECHO);
    tcsetattr(&slave, SetArg::TCSANOW, &modes).unwrap();
    let mut producer = Process::start(dir.command(&["produce", "t"]).args(flags).stdin(slave));
    let mut keyboard = File::from(master);
    keyboard.write_all(format!("{text}\x04").as_bytes()).unwrap();
    producer.wait()
}

#[test]
fn the_record_of_a_cut_line_is_reported_and_skipped() {
    // Each `*` is too long.
    let cases: [(&[&str], &str, &[u32], &str); 9] = [
        (&[], "a\n*\n*\nb\n*\x04", &[2, 3, 5], "a|b|"),
        (&["--parse=json", "--timestamp-field=.t"], "a\n*\nb\n", &[2], "a|b|"),
        (&["--record-start=^[ab]"], "a\nb\n*\n c\nb*\na\n c\n", &[2, 5], "a|a\n c|"),
        (&["-D;"], "a;*;lost\nhalf;b;\x04", &[2], "a|b|"),
        (&["-D", ""], "a\n*\nb\n", &[1], ""),
        (&["-f", "%k:%v\\n"], "k:*\nk:b\n", &[1], "b|"),
        (&["--json"], "{\"value\":\"*\"}\n{\"value\":\"b\"}\n", &[1], "b|"),
        (&["--csv", "--types=auto"], "a,b\n1,\"*\"\n2,y\n", &[2], r#"{"a":2,"b":"y"}|"#),
        (&["--json-array"], "[1,\n\"*\",\n2]\n", &[2], "1|"),
    ];
    for (flags, text, numbers, expected) in cases {
        let dir = LogDir::new();
        let message =
            paste(&dir, flags, LocalFlags::empty(), &text.replace('*', &"x".repeat(5_000))).failed(1);
        for number in numbers {
            assert!(
                message.contains(&format!("stdin:{number}: the terminal has cut")),
                "{flags:?}: {message}"
            );
        }
        assert_eq!(dir.consume("t", "%v|"), expected, "{flags:?}");
    }
}

#[test]
fn a_line_that_the_terminal_cannot_have_cut_is_sent() {
    let dir = LogDir::new();
    paste(&dir, &[], LocalFlags::empty(), &("x".repeat(4_094) + "\n")).succeeded();
    paste(&dir, &["-c1"], LocalFlags::ICANON, &("x".repeat(5_000) + "\n")).succeeded();
    assert_eq!(dir.consume("t", "%V|"), "4094|5000|");
}
