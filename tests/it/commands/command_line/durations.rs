//! Durations have the same units in every flag and key.

use clap::Arg;

use super::shell::Shell;
use crate::support::tree::commands;

pub(super) fn accepts(flag: &Arg, value: &str) -> bool {
    let alone = Arg::new("value").value_parser(flag.get_value_parser().clone());
    clap::Command::new("klamm").arg(alone).try_get_matches_from(["klamm", value]).is_ok()
}

#[test]
fn every_flag_for_a_duration_has_all_units() {
    let mut count = 0;
    for (path, command) in commands() {
        for flag in command.get_arguments().filter(|flag| flag.get_action().takes_values()) {
            if !accepts(flag, "7h") || accepts(flag, "7parsecs") {
                continue;
            }
            let name = format!("{path} --{}", flag.get_id());
            for value in ["1h30m", "2 days", "PT6M"] {
                assert!(accepts(flag, value), "{name} {value}");
            }
            for value in ["6mo", "1y", "P1M"] {
                assert_eq!(accepts(flag, value), name != "count --per", "{name} {value}");
            }
            assert!(!accepts(flag, "6M"), "{name}");
            count += 1;
        }
    }
    assert!(count > 80, "{count}");
}

#[test]
fn a_capital_m_is_refused_with_the_units_that_it_may_mean() {
    let shell = Shell::new();
    shell.out("seq 5 | klamm produce t --timestamp -20d -d d");
    for line in [
        "backup b --keep 6M",
        "offsets trim t --until 6M --execute",
        "offsets trim t --until '6 M ago' --execute",
        "erase t --until=-6M",
        "erase t -o :@-6M",
        "erase t -o e@-6M",
        "count t --since 6M",
        "count t --per 6M",
        "groups reset g t --by-duration 6M",
    ] {
        let error = shell.run(&format!("klamm {line} -d d")).failed(2);
        assert!(error.contains("M is ambiguous") && !error.contains("warning"), "{line}: {error}");
    }
    assert!(shell.run("klamm configs set topic:t retention.ms=6M -d d").err.contains("mo (31 days)"));
    assert_eq!(shell.out("klamm count t --since 6m -d d; klamm count t --since 6mo -d d"), "0\n5");
}

#[test]
fn months_and_years_are_lengths() {
    let shell = Shell::new();
    shell.out("seq 5 | klamm produce t --timestamp -185d -X linger.ms=1s -d d; klamm backup b -d d");
    shell.out("klamm offsets trim t=end --execute -d d; klamm backup b --keep 6mo -d d");
    assert_eq!(shell.out("klamm count t -d b"), "5");
    shell.out("klamm configs set topic:t retention.ms=1y -d d");
    assert!(shell.out("klamm configs get topic:t retention.ms -d d").contains("31622400000"));
}

#[test]
fn a_restore_is_not_repeated_with_a_time_that_has_moved() {
    let shell = Shell::new();
    shell.out("for age in 3h 90m 1m; do echo $age | klamm produce t --timestamp -$age -d d; done; klamm backup b -d d");
    shell.out("klamm restore b --until '2 hours ago' -d r --execute");
    for time in ["-1h", "1 hour ago", "PT1H"] {
        shell.run(&format!("klamm restore b --until '{time}' -d r --execute")).failed(1);
    }
    assert_eq!(shell.out("klamm consume t -e -d r"), "3h");
}
