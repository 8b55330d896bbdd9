//! Control characters in records and names reach pipes, and no terminal.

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

#[test]
fn metrics_escape_the_name_of_a_group_on_a_terminal_alone() {
    let broker = Broker::new();
    broker.target.produce(&["t"], "1\n");
    broker.target.run(&["consume", "t", "-e", "-g", "red\x1b[31m"]).succeeded();
    let shown = String::from_utf8(on_terminal(&broker.target, &["metrics"])).unwrap();
    assert!(shown.contains("red\\x1b[31m") && !shown.contains('\x1b'), "{shown:?}");
    assert!(broker.target.run(&["metrics"]).succeeded().contains("red\x1b[31m"));
}
