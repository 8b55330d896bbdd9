//! What a terminal shows of records. Control characters in them and in names reach pipes, and no terminal.

use std::fs::File;
use std::io::Read as _;
use std::process::Command;

use nix::pty::{OpenptyResult, openpty};
use nix::sys::termios::{SetArg, cfmakeraw, tcgetattr, tcsetattr};

use super::{Broker, Target};

fn on_terminal(target: &Target, arguments: &[&str]) -> Vec<u8> {
    shown_by(target.command(arguments))
}

/// What a command writes to a terminal that changes nothing itself.
pub(super) fn shown_by(command: Command) -> Vec<u8> {
    shown_with_code(command, 0)
}

pub(super) fn shown_with_code(mut command: Command, code: i32) -> Vec<u8> {
    let OpenptyResult { master, slave } = openpty(None, None).unwrap();
    let mut modes = tcgetattr(&slave).unwrap();
    cfmakeraw(&mut modes);
    tcsetattr(&slave, SetArg::TCSANOW, &modes).unwrap();
    let mut child = command.stdout(slave).spawn().unwrap();
    drop(command);
    let mut shown = Vec::new();
    // Linux ends with EIO once the other side is closed.
    let _ = File::from(master).read_to_end(&mut shown);
    assert_eq!(child.wait().unwrap().code(), Some(code));
    shown
}

const VALUE: &[u8] = b"a\x1b]0;x\x07\t\xc3\xa4\xc2\x9b\x7f";

#[test]
fn every_format_escapes_keys_values_and_headers_but_not_its_own_text() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t", "-K", "|", "-H", "h\x08=\x1b[1m"], [b"k\xff|", VALUE, b"\n"].concat());
    let value = "a\\x1b]0;x\\x07\tä\\xc2\\x9b\\x7f";
    let json = r#""a\u001b]0;x\u0007\tä\u009b\u007f""#;
    let cases: [(&[&str], String); 6] = [
        (&[], format!("{value}\n")),
        (&["-g", "g"], format!("{value}\n")),
        (&["-K", "\\x1b[0m", "--tail", "1"], format!("k\\xff\x1b[0m{value}\n")),
        (&["-f", "\\x1b[32m%k %h %h{%k:%v}"], "\x1b[32mk\\xff h\\x08=\\x1b[1m h\\x08:\\x1b[1m".to_owned()),
        (&["-f", "%s{json}"], json.to_owned()),
        (&["-f", "%k{hex}"], "6bff".to_owned()),
    ];
    for (flags, expected) in cases {
        let shown = on_terminal(&target, &[&["consume", "t", "-e"], flags].concat());
        assert_eq!(String::from_utf8(shown).unwrap(), expected, "{flags:?}");
    }
    let shown = String::from_utf8(on_terminal(&target, &["consume", "t", "-e", "--json"])).unwrap();
    assert!(shown.contains(json), "{shown}");

    target.produce(&["fields"], r#"{"a":"\u001b[2J"}"#);
    assert_eq!(on_terminal(&target, &["consume", "fields", "-e", "-f", "%s{.a}"]), b"\\x1b[2J");
}

#[test]
fn pipes_and_raw_get_the_exact_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    let line = [VALUE, b"\xff\n"].concat();
    target.produce(&["t"], &line);
    assert_eq!(on_terminal(&target, &["consume", "t", "-e", "--raw"]), line);
    assert_eq!(target.command(&["consume", "t", "-e"]).output().unwrap().stdout, line);
}

/// What `tail` shows of a topic's only record, after its time and offset.
fn tailed(target: &Target, topic: &str, flags: &[&str]) -> String {
    let shown = String::from_utf8(on_terminal(target, &[&["tail", topic, "-e"], flags].concat())).unwrap();
    shown.split_once("0@0").unwrap().1.trim().to_owned()
}

#[test]
fn tail_shows_headers_and_their_matches_only_on_a_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    let value = "v".repeat(90);
    target.produce(&["t", "-H", "cause\x07=abc\n\x1b[2J", "-H", "trace=abc"], &value);
    assert_eq!(tailed(&target, "t", &[]), format!(r"{value} [cause\x07=abc\n\x1b[2J] [trace=abc]"));
    assert_eq!(
        tailed(&target, "t", &["--indent"]),
        format!("{value}\n  [cause\\x07=abc\n    \\x1b[2J]\n  [trace=abc]")
    );
    let cut = tailed(&target, "t", &["--cut", "--grep", "h:trace=b"]);
    assert!(cut.ends_with(r"v… [trace=abc] [cause\x07=a…"), "{cut}");
    let colored = tailed(&target, "t", &["--color=always", "--grep", "h:trace=b"]);
    assert!(colored.contains("[trace=a\x1b[7mb\x1b[27mc]") && colored.contains("=abc"), "{colored:?}");
    assert!(target.run(&["tail", "t", "-e", "--indent"]).succeeded().ends_with("vv\n"));
}

#[test]
fn tail_shortens_long_binary_values_but_no_text() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["png", "-D", ""], [&b"\x89PNG\r\n\x1a\n"[..], &[0; 2987], b"IEND\xff"].concat());
    assert_eq!(tailed(&target, "png", &[]), r"\x89PNG\r\n\x1a\n… (3000 bytes)");
    let found = tailed(&target, "png", &["--color=always", "--grep", "IEND"]);
    assert!(found.contains("…\x1b[7mIEND\x1b[27m…"), "{found:?}");
    assert!(target.run(&["tail", "png", "-e", "--indent"]).succeeded().ends_with("\\x00IEND\\xff\n"));

    target.produce(&["latin"], b"Gr\xfc\xdfe \x1b[1m!".repeat(20));
    assert_eq!(tailed(&target, "latin", &[]), r"Gr\xfc\xdfe \x1b[1m!".repeat(20));
}

const EVENT: &str =
    r#"{"time":"2026-01-01T09:30:00.123456Z","level":"error","caller":"db.go:7","msg":"no route"}"#;

/// The lines that a terminal in UTC gets, without colors and dates.
fn lines_in_utc(target: &Target, line: &str) -> Vec<String> {
    let mut command = target.command(&Vec::from_iter(line.split(' ')));
    command.env("TZ", "UTC").env("NO_COLOR", "1");
    let shown = String::from_utf8(shown_by(command)).unwrap();
    shown.lines().map(|line| line.replacen("2026-01-01 ", "", 1)).collect()
}

fn produce_logs(target: &Target) {
    let flags = ["-k", "k", "--timestamp", "2026-01-01T09:30:00.123Z"];
    target.produce(&[&["log-api"], &flags[..]].concat(), format!("{EVENT}\n"));
    target.produce(&[&["log-web"], &flags[..]].concat(), "level=warn msg=slow ms=12\npanic: nil map\n");
}

#[test]
fn every_command_with_the_view_shows_the_lines_of_logs() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    produce_logs(&target);
    let expected = [
        "09:30:00.123 log-api:0@0 k ERROR no route caller=db.go:7",
        "09:30:00.123 log-web:0@0 k WARN  slow ms=12",
        "09:30:00.123 log-web:0@1 k panic: nil map",
    ];
    for command in
        ["tail ^log -e", "consume ^log -e --color=never", "consume ^log -e -g g --cut", "get ^log k --all"]
    {
        let mut lines = lines_in_utc(&target, &format!("{command} --parse logfmt"));
        lines.sort();
        assert_eq!(lines, expected, "{command}");
    }
    assert_eq!(lines_in_utc(&target, "consume log-api -e"), [EVENT]);
    assert_eq!(target.run(&["tail", "log-api", "-e"]).succeeded(), format!("{EVENT}\n"));
    let parsed = target.command(&["tail", "log-web", "-e", "--cut", "--parse", "logfmt"]).output().unwrap();
    assert_eq!(String::from_utf8(parsed.stderr).unwrap(), "");
}

#[test]
fn results_of_jq_keep_the_prefix_if_a_terminal_shows_several_topics() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    produce_logs(&target);
    let program = r#"--jq .msg+"\n\u001b",{level}"#;
    let expected =
        ["09:30:00.123 log-api:0@0 k no route", "  \\x1b", r#"09:30:00.123 log-api:0@0 k {"level":"error"}"#];
    for command in ["tail ^log-a -e", "consume ^log-a -e --color=never", "get ^log-a k --all"] {
        assert_eq!(lines_in_utc(&target, &format!("{command} {program}")), expected, "{command}");
    }
    for command in ["tail log-api -e", "tail ^log-a -e --raw", "consume ^log-a -e"] {
        assert_eq!(lines_in_utc(&target, &format!("{command} --jq .msg")), ["no route"], "{command}");
    }
    assert_eq!(target.run(&["tail", "^log-a", "-e", "--color", "--jq", ".msg"]).succeeded(), "no route\n");
}

#[test]
fn metrics_escape_the_name_of_a_group_on_a_terminal_alone() {
    let broker = Broker::new();
    broker.target.produce(&["t"], "1\n");
    broker.target.run(&["consume", "t", "-e", "-g", "red\x1b[31m"]).succeeded();
    let shown = String::from_utf8(on_terminal(&broker.target, &["metrics"])).unwrap();
    assert!(shown.contains("red\\x1b[31m") && !shown.contains('\x1b'), "{shown:?}");
    assert!(broker.target.run(&["metrics"]).succeeded().contains("red\x1b[31m"));
}
