//! Every flag that takes a time reads the same forms, in the local zone.

use std::collections::BTreeSet;

use super::durations::accepts;
use super::shell::Shell;
use crate::support::tree::{commands, flag};

/// For each flag, a command whose output depends on the time. `T` stands for it, and `N` for a name that is new in each run.
const USES: [(&str, &str); 23] = [
    ("audit --from", "audit counts --json --from T"),
    ("audit --until", "audit counts --json --until T"),
    ("consume --offset", "consume t -e -o T"),
    ("consume --since", "consume t -e --since T"),
    ("consume --until", "consume t -e --until T"),
    ("count --since", "count t --since T"),
    ("count --until", "count t --until T"),
    ("dump-segment --from", "dump-segment t -f %s --from T"),
    ("dump-segment --offset", "dump-segment t -f %s -o T"),
    ("dump-segment --since", "dump-segment t -f %s --since T"),
    ("dump-segment --to", "dump-segment t -f %s --to T"),
    ("dump-segment --until", "dump-segment t -f %s --until T"),
    ("erase --offset", "erase t -o T"),
    ("erase --since", "erase t --since T"),
    ("erase --until", "erase t --until T"),
    ("groups reset --to", "groups reset g t --to T"),
    ("offsets get --at", "offsets get t --json --at T | sed 's/.at.:[^,]*//'"),
    ("offsets trim --until", "offsets trim t --until T"),
    ("produce --at", "produce N --at T <<< x; klamm consume N -e -f %h | grep -oE '[0-9]{8}' | head -n 1"),
    ("produce --timestamp", "produce N --timestamp T <<< x; klamm count N --since 2026-01-01T00:00Z"),
    ("restore --until", "restore safe t --as u --until T"),
    ("tail --since", "tail t -e --since T"),
    ("tail --until", "tail t -e --until T"),
];

/// It is hidden, and has its own test.
const OF_KAFKA: &str = "groups reset --to-datetime";

/// Each record of `t` is in a batch of its own. The second is before 09:30 in Tokyo, and the third after it.
fn in_tokyo() -> Shell {
    let mut shell = Shell::new();
    shell.variables.extend([("TZ", "JST-9".to_owned()), ("KLAMM_DIR", "d".to_owned())]);
    shell.out(
        "for time in 2025-12-31T20:00Z 2026-01-01T00:00Z 2026-01-01T05:00Z 2026-01-01T12:00Z; do
             echo $time | klamm produce t --timestamp $time --audit counts
         done
         klamm consume t -e -g g --audit counts; klamm backup safe",
    );
    shell
}

fn line(usage: &str, time: &str, name: usize) -> String {
    let usage = usage.replace(" N ", &format!(" new{name} ")).replacen(" T", &format!(" {time}"), 1);
    format!("klamm {usage}")
}

#[test]
fn every_flag_for_a_time_is_known_and_has_the_flag_for_its_zone() {
    let mut found = BTreeSet::new();
    for (path, command) in commands() {
        for argument in command.get_arguments() {
            let name = format!("{path} --{}", argument.get_long().unwrap_or_default());
            let value = argument.get_value_names().and_then(|names| names.first()).map_or("", |it| it);
            let is_named_so = value.contains("TIME") || matches!(value, "RANGE" | "POSITION");
            // Some durations are named TIME too.
            let takes_time = is_named_so && accepts(argument, "2026-01-01") && name != OF_KAFKA;
            if takes_time || name.ends_with(" --parse") {
                assert!(flag(command, "time-zone").is_some(), "{name}");
                found.extend(takes_time.then_some(name));
            }
        }
    }
    assert_eq!(found, USES.iter().map(|(name, _)| (*name).to_owned()).collect());
}

#[test]
fn a_time_without_a_zone_is_local_in_every_flag() {
    let shell = in_tokyo();
    let mut runs = 0..;
    for (name, usage) in USES {
        let mut out = |time| shell.out(&line(usage, time, runs.next().unwrap()));
        let local = out("2026-01-01T05:00");
        assert_eq!(local, out("2025-12-31T20:00Z"), "{name}");
        let in_utc = out("2026-01-01T05:00 --time-zone UTC");
        assert_eq!(in_utc, out("@1767243600"), "{name}");
        assert_ne!(local, in_utc, "{name}");
    }
}

#[test]
fn every_flag_reads_durations_and_refuses_what_it_could_misread() {
    let shell = in_tokyo();
    for (number, (name, usage)) in USES.into_iter().enumerate() {
        let run = |zone: &str, time| shell.run(&format!("export TZ={zone}; {}", line(usage, time, number)));
        // A job that is due two hours ago was meant for later.
        assert_eq!(run("JST-9", "2h").code, Some(if name == "produce --at" { 2 } else { 0 }), "{name}");
        assert!(run("JST-9", "@-6M").failed(2).contains("M is ambiguous"), "{name}");
        assert!(run("Asia/Tokio", "@2026-01-01T05:00").failed(2).contains("TZ=Asia/Tokio"), "{name}");
    }
}

#[test]
fn the_flag_of_kafkas_script_stays_in_utc() {
    let shell = in_tokyo();
    let reset = |flags: &str| shell.out(&format!("klamm groups reset g t --csv {flags}"));
    assert_eq!(reset("--to-datetime 2026-01-01T05:00:00.000"), "t,0,2");
    assert_eq!(reset("--to 2026-01-01T05:00:00.000"), "t,0,0");
    // This is before 1970 in UTC, where a lookup would take it for a special position.
    assert_eq!(reset("--to 1970-01-01T08:59:59.999"), "t,0,0");
}
