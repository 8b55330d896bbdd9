//! Tables and messages on a terminal of 80 columns, with long paths and names.

use std::fs::{self, File};
use std::io::Read as _;
use std::process::{Command, Stdio};

use nix::pty::{OpenptyResult, Winsize, openpty};

use super::{WorkingDir, segment};
use crate::support::{run, run_with_input};

const DIR: &str = "production cluster; the brokers' first disk";
const TOPICS: [&str; 2] = [
    "com.example.payments.clearing.eu.settlement-events.version-2",
    "com.example.payments.clearing.us.settlement-events.version-2",
];

fn filled() -> WorkingDir {
    let cwd = WorkingDir::new();
    for (topic, word) in [("w", "one"), ("w", "two"), ("w", "six"), (TOPICS[0], "a"), (TOPICS[1], "b")] {
        run_with_input(&mut cwd.command(&["produce", topic, "-d", DIR]), word).succeeded();
    }
    cwd
}

/// Corrupts the second batch of the topic `w`.
fn damage(cwd: &WorkingDir) {
    let name = segment(&format!("{DIR}/w-0"), 0);
    let mut log = fs::read(cwd.path(&name)).unwrap();
    log[138] = b'X';
    cwd.save(&name, log);
}

/// What the terminal shows of both streams. No line may be wider than it.
#[track_caller]
pub(super) fn screen(cwd: &WorkingDir, arguments: &[&str], code: i32) -> String {
    let shown = screen_of(cwd.command(arguments), code);
    assert!(shown.lines().all(|line| line.chars().count() <= 80), "{shown}");
    shown
}

/// Like [`screen`], with lines of any length.
#[track_caller]
pub(super) fn screen_of(mut command: Command, code: i32) -> String {
    let size = Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 };
    let OpenptyResult { master, slave } = openpty(&size, None).unwrap();
    command.env("NO_COLOR", "1").stdin(Stdio::null()).stdout(slave.try_clone().unwrap()).stderr(slave);
    let mut child = command.spawn().unwrap();
    drop(command);
    let mut shown = Vec::new();
    // Linux ends with EIO once the other side is closed.
    let _ = File::from(master).read_to_end(&mut shown);
    let shown = String::from_utf8(shown).unwrap().replace('\r', "");
    assert_eq!(child.wait().unwrap().code(), Some(code), "{shown}");
    shown
}

/// The number that ends under the end of `heading`, in the last row.
fn last_number<'a>(screen: &'a str, heading: &str) -> &'a str {
    let end = screen.lines().find_map(|line| line.find(heading)).unwrap() + heading.len();
    screen.lines().next_back().unwrap()[..end].rsplit(' ').next().unwrap()
}

#[test]
fn the_summary_has_a_line_for_each_segment_below_its_partition() {
    let cwd = filled();
    damage(&cwd);
    let shown = screen(&cwd, &["dump-segment", DIR, "--summary"], 3);
    assert!(TOPICS.iter().all(|topic| shown.contains(&format!("\n{topic}-0\n  0 "))), "{shown}");
    assert!(shown.ends_with("1 damaged\n") && last_number(&shown, "RECORDS") == "3", "{shown}");
    assert!(
        cwd.klamm(&["dump-segment", DIR, "--summary"]).out.contains(&segment(&format!("\n{DIR}/w-0"), 0))
    );
}

#[test]
fn verify_shows_its_verdict_also_in_a_pipe() {
    let cwd = filled();
    assert!(screen(&cwd, &["verify", DIR], 0).contains("\nintact "));
    damage(&cwd);
    let shown = screen(&cwd, &["verify", DIR], 3);
    assert!(shown.contains("\nDAMAGED ") && !shown.contains("clean"), "{shown}");
    let piped = cwd.klamm(&["verify", DIR]).out;
    assert!(piped.contains(" DAMAGED ") && !piped.contains("clean") && piped.lines().count() == 3, "{piped}");
    fs::create_dir(cwd.path("empty")).unwrap();
    assert!(!screen(&cwd, &["verify", "empty"], 1).contains("intact"));
}

#[test]
fn topics_with_long_names_can_be_told_apart() {
    let cwd = filled();
    let listed = screen(&cwd, &["topics", "list", "-l", "-d", DIR], 0);
    assert!(
        TOPICS.iter().all(|topic| listed.contains(topic)) && last_number(&listed, "RECORDS") == "3",
        "{listed}"
    );
    let plan = screen(&cwd, &["restore", DIR, "-d", "new"], 0);
    assert!(plan.contains(".eu") && plan.contains(".us"), "{plan}");
}

#[test]
fn errors_wrap_between_words_and_their_commands_can_be_pasted() {
    let cwd = filled();
    damage(&cwd);
    let words =
        |text: &str| Vec::from_iter(text.replace([';', '\\'], "").split_whitespace().map(str::to_owned));
    let wrong = ["dump-segment", DIR, "--since", "soon"];
    assert_eq!(words(&screen(&cwd, &wrong, 2)), words(&cwd.klamm(&wrong).err));
    let count = ["count", "w", "-d", DIR];
    let shown = screen(&cwd, &count, 3);
    assert_eq!(words(&shown), words(&cwd.klamm(&count).err));

    let command = &shown[shown.find("klamm consume w --skip-damaged").unwrap()..];
    let command = &command[..=command.find("\"'").unwrap()];
    assert!(command.contains('\n'), "{shown}");
    let script = format!("klamm() {{ printf '%s|' \"$@\"; }}\n{command}");
    let pasted = run(Command::new("bash").args(["-c", &script])).succeeded();
    assert_eq!(pasted, format!("consume|w|--skip-damaged|-d|{DIR}|"));
}
