//! Logs that are compressed under unrelated names or into other folders, or are shredded, and the patterns that find them.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use nix::sys::signal::Signal;

use super::Site;
use crate::support::Process;

fn numbers(last: usize) -> String {
    (1..=last).map(|number| format!("{number}\n")).collect()
}

/// Adds 100 lines to `log`, renames it, begins the next one, and only then compresses the old one.
fn rotation(log: &str, renamed: &str) -> String {
    format!("seq 1001 1100 >> {log}; mv {log} {renamed}; seq 1101 1200 > {log}; touch -d '-1 second' {log}")
}

#[test]
fn a_short_log_that_is_compressed_after_the_next_rotation_is_sent_once() {
    let site = Site::new();
    let first = "app.log.20260101-100000";
    let logs = format!("seq 3 > {first}; touch -d '-2 seconds' {first}; seq 4 1000 > app.log");
    site.ship_after(&format!("{logs}; touch -d '-1 second' app.log"), "app.log*", 0);
    let rotation = "mv app.log app.log.20260101-100001; touch app.log";
    site.ship_after(&format!("gzip < {first} > {first}.gz; rm {first}; {rotation}"), "app.log*", 0);
    assert!(site.shipped() == numbers(1000));
}

#[test]
fn a_compressed_file_continues_a_vanished_one_whatever_their_names_are() {
    for (log, pattern, renamed, archive) in [
        ("app.log", " old/*", "x", "old/2027-01-05.0.log.gz"),
        ("app.log", " old/*", "x", "old/app-1.log.gz"),
        ("app.log", " old/*", "old/app.log", "old/app.log.gz"),
        ("app.log", " app*", "app.log.gz7003411209.tmp", "app-2027-01-05.log.gz"),
        ("current", " @*.s", "@400000006a1b.u", "@400000006a1b.s"),
        ("current", "", "previous", "@400000006a1b.s"),
    ] {
        for looks in [0, 1, 2] {
            let site = Site::new();
            let arguments = format!("{log}{pattern}");
            site.ship_after(&format!("mkdir old; seq 1000 > {log}"), &arguments, 0);
            let steps =
                [rotation(log, renamed), format!("gzip < {renamed} > {archive}"), format!("rm {renamed}")];
            if looks > 0 {
                site.ship_after(&steps[..looks].join("; "), &arguments, 0);
            }
            site.ship_after(&steps[looks..].join("; "), &arguments, 0);
            assert!(site.shipped() == numbers(1200), "{archive} after {looks}");
        }
    }
}

#[test]
fn lines_in_a_folder_that_no_argument_names_are_a_loss_until_the_advised_pattern_sends_them() {
    for (archiving, pattern) in [
        ("mkdir old; gzip < x > old/2027-01-05.log.gz; rm x", "old/*"),
        ("mkdir old; mv x old/app.log.1; echo other > old/web.log.1", "old/app.log.[0-9]*"),
        ("mkdir -p old/2027/01; cp x old/2027/01/05.log; rm x", "old/[0-9]*/[0-9]*/*"),
        ("mkdir 2027-01; gzip < x > 2027-01/app-01-05-2027-1.log.gz; rm x", "[0-9]*/*"),
    ] {
        let site = Site::new();
        site.ship_after("seq 1000 > app.log", "app.log", 0);
        let said = site.ship_after(
            &format!("seq 1001 1100 >> app.log; mv app.log x; : > app.log; {archiving}"),
            "app.log",
            3,
        );
        assert!(said.contains(&format!("/{pattern}' to send them")), "{said}");
        site.ship_after(":", &format!("app.log {pattern}"), 0);
        assert!(site.shipped() == numbers(1100), "{archiving}");
    }
}

#[test]
fn a_log_that_is_moved_away_and_compressed_after_a_run_is_sent_once() {
    let site = Site::new();
    let arguments = "app.log old/[0-9]*.gz";
    site.ship_after("mkdir old; seq 1000 > app.log", arguments, 0);
    site.ship_after("mv app.log old/last; seq 1001 1100 > app.log", arguments, 0);
    site.ship_after("gzip < old/last > old/1.gz; rm old/last; touch -d '+1 second' old/1.gz", arguments, 0);
    assert!(site.shipped() == numbers(1100));
}

#[test]
fn a_short_or_empty_log_in_such_a_folder_is_a_loss_too() {
    for (sent, archiving) in [
        (":", "gzip < l/app.log > l/old/2027-01-05.0.log.gz"),
        ("seq 10", "cp l/app.log l/old/2027-01-05.log"),
        ("seq 10", "mv l/app.log elsewhere/app.log.1"),
        ("seq 10", r"printf '\3757zXZ\0...' > l/old/app.log.1.xz"),
    ] {
        let site = Site::new();
        site.ship_after(&format!("mkdir -p l/old elsewhere; {sent} > l/app.log"), "l/app.log", 0);
        let script = format!("seq 11 20 >> l/app.log; {archiving}; echo new > next; mv next l/app.log");
        assert!(site.ship_after(&script, "l/app.log", 3).contains("/*' to send them"), "{archiving}");
    }
}

#[test]
fn the_advised_pattern_repeats_no_archive_that_was_sent() {
    let site = Site::new();
    site.shell("mkdir old");
    for day in 0..12 {
        let archiving =
            if day > 0 { format!("gzip < app.log > old/{day}.gz; rm app.log; ") } else { String::new() };
        site.ship_after(
            &format!("{archiving}seq {} {} > app.log", day * 500 + 1, day * 500 + 500),
            "app.log",
            0,
        );
    }
    site.ship_after("echo 6001 >> app.log; gzip < app.log > old/12.gz; rm app.log", "app.log", 3);
    site.ship_after(":", "app.log old/*", 0);
    assert!(site.shipped() == numbers(6001));
}

#[test]
fn a_folder_that_only_has_sent_lines_or_other_logs_is_no_loss() {
    let site = Site::new();
    site.ship_after("seq 1000 > app.log", "app.log", 0);
    let script =
        "mkdir old web; gzip < app.log > old/app.log.1.gz; seq 5 900 > web/app.log; rm app.log; : > app.log";
    site.ship_after(script, "app.log", 0);
}

#[test]
fn a_shredded_file_gives_its_position_to_its_compressed_copy() {
    let site = Site::new();
    site.shell("seq 1000 > app.log");
    let mut follower = Process::start(&mut site.command("produce t --follow app.log"));
    site.wait_for(&numbers(1000));
    site.shell("mv app.log app.log.1; echo 1001 > app.log");
    site.wait_for(&numbers(1001));
    site.shell("gzip -k app.log.1; shred app.log.1; echo 1002 >> app.log");
    site.wait_for(&numbers(1002));
    site.shell("rm app.log.1; mv app.log.1.gz app.log.2.gz; mv app.log app.log.1; echo 1003 > app.log");
    site.wait_for(&numbers(1003));
    site.shell("shred app.log.1; echo 1004 >> app.log");
    site.wait_for(&numbers(1004));
    follower.stop_with(Signal::SIGTERM).succeeded();
}

#[test]
fn a_name_that_is_not_utf_8_is_an_error_only_if_a_pattern_matches_it() {
    let site = Site::new();
    site.shell("mkdir -p logs/below logs/.hidden; echo 1 > logs/below/a.log; echo no | tee logs/.a.log > logs/.hidden/a.log");
    let create =
        |name: &[u8]| std::fs::write(site.path("logs").join(OsStr::from_bytes(name)), "x\n").unwrap();
    create(b"caf\xe9.txt");
    assert_eq!(site.ship_after(":", "logs/**/*.log", 0), "");
    create(b"caf\xe9.log");
    assert!(site.ship_after("echo 2 > logs/b.log", "logs/**/*.log", 1).contains("not UTF-8; rename"));
    assert_eq!(site.shipped(), numbers(2));
}
