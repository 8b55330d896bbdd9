//! What the commands make of their arguments: files of any name, pipes, `-d`, and a terminal as stdout.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::net::UnixListener;

use super::{RESTORE, WorkingDir, batch, segment, values};
use crate::support::{Server, klamm, run, run_with_input};

fn log() -> Vec<u8> {
    [batch(5_000_000_000, None, &["a"]), batch(5_000_000_001, None, &["b"])].concat()
}

#[test]
fn a_log_of_any_name_is_read_by_its_content() {
    let cwd = WorkingDir::new();
    for name in ["x.log", "x", "00000000005000000000.log.bak", "00000000000000000000.index", "7.log.0.kept"] {
        cwd.save(name, log());
        let output = cwd.restore(&[name]);
        assert_eq!((values(&output), output.code), (vec!["a".to_owned(), "b".to_owned()], Some(0)), "{name}");
        let text = cwd.klamm(&["dump-segment", name]).succeeded();
        assert!(text.starts_with(&format!("Dumping {name}\nLog starting offset: 5000000000\n")), "{text}");
        assert_eq!(cwd.klamm(&["dump-segment", name, "--summary", "--json"]).json()[0]["records"], 2);
    }
    cwd.save("zeroed", [vec![0; 100], log()].concat());
    let output = cwd.restore(&["zeroed"]);
    assert_eq!((values(&output).len(), output.code), (2, Some(3)));
    cwd.save("cut", &log()[..65]);
    cwd.restore(&["cut"]).failed(3);
    cwd.save("epochs", "0\n1\n3 7\n");
    assert!(cwd.klamm(&["dump-segment", "epochs"]).succeeded().contains("epoch: 3 startOffset: 7"));
}

#[test]
fn a_named_file_that_is_none_of_kafkas_fails() {
    let cwd = WorkingDir::new();
    for (content, why) in [
        (&b"some notes, and more notes\n"[..], "no record batches"),
        (b"", "it is empty"),
        (b"\x1f\x8b\x08", "zcat"),
    ] {
        cwd.save("file", content);
        for flag in ["--json", "--summary"] {
            assert!(cwd.klamm(&["dump-segment", "file", flag]).failed(1).contains(why), "{why} {flag}");
        }
    }
}

#[test]
fn standard_input_and_pipes_are_read() {
    let cwd = WorkingDir::new();
    for name in ["-", "/dev/stdin"] {
        for (input, code, lines) in [(log(), 0, 2), (Vec::new(), 1, 0)] {
            let mut command = cwd.command(&["dump-segment", name]);
            let ended = run_with_input(command.args(RESTORE).env("TMPDIR", cwd.path("")), input);
            assert_eq!((ended.code, ended.out.lines().count()), (Some(code), lines));
        }
    }
    assert_eq!(fs::read_dir(cwd.path("")).unwrap().count(), 0, "no copy is left");
}

#[test]
fn a_directory_is_named_by_flag_or_environment_and_its_socket_is_no_finding() {
    let cwd = WorkingDir::new();
    cwd.save("lines", "a\nb\n");
    cwd.klamm(&["produce", "t", "lines", "-d", "d"]).succeeded();
    for name in ["d/.klamm.sock", "d/.klamm.sock.new"] {
        let _ = fs::remove_file(cwd.path(name));
        UnixListener::bind(cwd.path(name)).unwrap();
    }
    let by_environment = |arguments: &[&str]| run(cwd.command(arguments).env("KLAMM_DIR", "d"));
    for command in ["verify", "dump-segment"] {
        let by_path = cwd.klamm(&[command, "d"]);
        assert!(!by_path.out.contains("sock") && !by_path.err.contains("sock"), "{by_path:?}");
        let whole = by_path.succeeded();
        assert_eq!(cwd.klamm(&[command, "-d", "d"]).succeeded(), whole);
        assert_eq!(by_environment(&[command]).succeeded(), whole);
        let partition = cwd.klamm(&[command, "d/t-0"]).succeeded();
        for name in ["t", "t-0", "d/t-0"] {
            assert_eq!(cwd.klamm(&[command, "-d", "d", name]).succeeded(), partition, "{command} {name}");
            assert_eq!(by_environment(&[command, name]).succeeded(), partition, "{command} {name}");
        }
        assert!(cwd.klamm(&[command, "-d", "d", "other"]).failed(1).contains("d/other"));
        assert!(cwd.klamm(&[command]).failed(2).contains("-d DIR"));
    }
    cwd.klamm(&["verify", "--repair", "-d", "d"]).succeeded();
}

#[test]
fn a_repair_names_the_process_that_holds_the_directory() {
    let broker = Server::start(&[]);
    let message = broker.read(&["verify", "--repair"]).failed(1);
    assert!(message.contains(&format!("pid {}", broker.pid())) && !message.contains("-b "), "{message}");
}

#[test]
fn control_characters_are_escaped_on_a_terminal_only() {
    let cwd = WorkingDir::new();
    let name = segment("t-0", 0);
    let value = "a\x1b]0;x\x07\u{9b}b";
    cwd.save(&name, batch(0, None, &[value]));
    let on_terminal = |more: &[&str]| {
        let terminal = nix::pty::openpty(None, None).unwrap();
        let status = klamm()
            .args(["dump-segment", "--print-data-log"])
            .arg(cwd.path(&name))
            .args(more)
            .stdout(terminal.slave)
            .status();
        assert!(status.unwrap().success());
        let mut screen = File::from(terminal.master);
        let mut shown = Vec::new();
        while !shown.ends_with(b"b\r\n") && !shown.ends_with(b"}\r\n") {
            let mut byte = [0];
            screen.read_exact(&mut byte).unwrap();
            shown.extend(byte);
        }
        String::from_utf8(shown).unwrap()
    };
    assert!(on_terminal(&[]).contains(r"payload: a\x1b]0;x\x07\xc2\x9bb"));
    assert!(on_terminal(&["--json"]).contains(r"a\u001b]0;x\u0007\u009bb"));
    assert!(on_terminal(&["--raw"]).contains(value));
    assert!(cwd.klamm(&["dump-segment", "--print-data-log", &name]).succeeded().contains(value));
}
