//! Which file is which, and what is said where that is in doubt.

use serde_json::json;

use super::{Site, lines};

#[test]
fn a_new_file_does_not_get_the_position_of_a_deleted_one_that_it_equals() {
    let site = Site::new();
    for number in 1..=5 {
        let script = format!("echo 'backup ok' > job-{number}.log; rm -f job-{}.log", number - 2);
        assert_eq!(site.ship_after(&script, "job-*.log", 0), "");
    }
    assert_eq!(site.shipped(), "backup ok\n".repeat(5));
}

#[test]
fn a_program_that_writes_the_same_after_each_rotation_has_all_its_files_sent() {
    for copies in [false, true] {
        let site = Site::new();
        for _ in 0..4 {
            // The copy of a file is older than what is written after it.
            site.shell("[ ! -e app.log.1 ] || touch -d '-1 second' app.log.1");
            site.append("app.log", &lines(0..200));
            site.run("produce t --resume app.log").succeeded();
            site.rotate(copies);
        }
        assert!(site.shipped() == lines(0..200).repeat(4), "{copies}");
    }
}

#[test]
fn a_missed_rotation_is_a_loss_until_the_advised_pattern_sends_it() {
    for (argument, first, then, missed) in [
        (
            "now",
            "echo a > cdr1.txt; ln -s cdr1.txt now",
            "echo b > cdr2.txt; echo c > cdr3.txt; ln -sfn cdr3.txt now",
            "cdr2.txt",
        ),
        (
            "app.log",
            ": > app.log",
            "echo a >> app.log; mv app.log app-1.log; echo b > app-2.log; echo c > app.log",
            "app-2.log",
        ),
        (
            "now",
            "echo a > pg-Tue.log; ln -s pg-Tue.log now",
            "echo b > pg-Wed.log; echo c > pg-Thu.log; ln -sfn pg-Thu.log now",
            "pg-Wed.log",
        ),
        (
            "app.log",
            "echo a > app.log",
            "mv app.log app.log.Mon; echo b > app.log.Tue; echo c > app.log",
            "app.log.Tue",
        ),
    ] {
        let site = Site::new();
        site.ship_after(first, argument, 0);
        let said = site.ship_after(then, argument, 3);
        assert!(said.contains(&format!("{missed} is not sent")), "{said}");
        let pattern = said.split('\'').nth(1).unwrap();
        assert_eq!(site.ship_after(":", &format!("{argument} {pattern}"), 0), "");
        assert_eq!(site.shipped(), "a\nc\nb\n");
    }
}

#[test]
fn a_missed_rotation_is_named_although_no_known_file_shows_its_pattern() {
    for (first, then) in [
        (": > app.log", "echo b >> app.log; cp app.log app-2.log; echo c > app.log"),
        ("echo a > app.log", "rm app.log; echo b > app-2.log; echo c > app.log"),
    ] {
        let site = Site::new();
        site.ship_after(first, "app.log", 0);
        let said = site.ship_after(then, "app.log", 3);
        assert!(said.contains("app-2.log is not sent") && said.contains("app-[0-9]*.log"), "{said}");
    }
}

#[test]
fn a_copy_or_another_log_among_the_rotated_names_is_no_loss() {
    for (argument, first, then) in [
        ("app.log", "seq 3 > app.log", "mv app.log app-1.log; : > app.log; gzip < app-1.log > app-1.log.gz"),
        ("app.log", ": > app.log", "seq 3 >> app.log; mv app.log app-1.log; gzip -k app-1.log; : > app.log"),
        (
            "now",
            "echo a > app-01.log; ln -s app-01.log now",
            "echo b > app-error-01.log; echo c > app-02.log; ln -sfn app-02.log now",
        ),
    ] {
        let site = Site::new();
        site.ship_after(first, argument, 0);
        assert!(site.ship_after(then, argument, 0).contains("is not sent"), "{then}");
    }
}

#[test]
fn equal_files_with_equal_times_are_all_sent() {
    for (names, removal) in [(["1.log", "2.log"], "rm 1.log"), (["w.1.log", "w.2.log"], ":")] {
        let site = Site::new();
        let write = |name| format!("echo ok > {name}; touch -d '2026-01-01 10:00' {name}");
        site.ship_after(&format!("echo main > w.log; {}", write(names[0])), "*.log", 0);
        let said = site.ship_after(&format!("{removal}; {}", write(names[1])), "*.log", 0);
        assert!(said.contains(&format!("{} is sent as a new file", names[1])), "{said}");
        assert_eq!(site.shipped().matches("ok").count(), 2);
    }
}

#[test]
fn the_only_rotated_file_is_new_each_time_that_it_is_replaced() {
    let site = Site::new();
    site.ship_after(": > a.log", "a.log", 0);
    for _ in 0..3 {
        site.ship_after("echo ok >> a.log; mv a.log a.log.1; : > a.log; gzip -f a.log.1", "a.log", 0);
    }
    assert_eq!(site.shipped(), "ok\n".repeat(3));
}

#[test]
fn an_editor_that_keeps_a_backup_doubles_no_line_in_silence() {
    for (suffix, count, warning) in
        [(".bak", 1_001, "written again"), ("~", 1_001, "written again"), (".mine", 2_001, "twice")]
    {
        let site = Site::new();
        site.ship_after("seq 1000 > a.log", "a.log", 0);
        let said = site.ship_after(&format!("sed -i'{suffix}' '$a x' a.log"), "a.log", 0);
        assert!(said.contains(warning), "{said}");
        assert_eq!(site.shipped().lines().count(), count, "{suffix}");
    }
}

#[test]
fn a_file_that_is_compressed_beside_itself_and_truncated_is_sent_to_its_end() {
    let site = Site::new();
    site.ship_after("seq 2 > a.log", "a.log", 0);
    assert_eq!(site.ship_after("echo 3 >> a.log; gzip -c a.log > a.log.gz; echo 4 > a.log", "a.log", 0), "");
    assert_eq!(site.shipped(), "1\n2\n3\n4\n");
}

#[test]
fn a_named_shipper_continues_in_a_copied_volume_and_another_is_warned() {
    let site = Site::new();
    site.ship_after("seq 3 > a.log", "a.log", 0);
    assert_eq!(
        site.ship_after("mv a.log a.log.1; gzip a.log.1; seq 4 4 > a.log", "a.log --shipper web", 0),
        ""
    );
    site.ship_after("cp -a a.log b; mv b a.log; seq 5 5 >> a.log", "a.log --shipper web", 0);
    assert_eq!(site.shipped(), "1\n2\n3\n4\n5\n");
    assert_eq!(site.ship_after("seq 6 6 >> a.log", "a.log --shipper by-inode", 0), "");
    let said = site.ship_after("rm a.log.1.gz; cp -a a.log b; mv b a.log", "a.log --shipper other", 0);
    assert!(said.contains("a.log is sent although") && said.contains("--shipper NAME"), "{said}");
    assert_eq!(site.shipped(), "1\n2\n3\n4\n5\n6\n4\n5\n6\n");
}

#[test]
fn a_copy_under_a_rotated_name_is_named_once_and_not_sent() {
    for rotation in ["mv a a.1", "mv a a.1; gzip a.1"] {
        let site = Site::new();
        site.ship_after("seq 500 > a", "a", 0);
        assert!(
            site.ship_after("cp a a.20261228; seq 501 501 >> a", "a", 0)
                .contains("a.20261228 is taken for a copy")
        );
        site.ship_after("touch -d '+1 second' a", "a", 0);
        assert_eq!(site.ship_after(":", "a", 0), "");
        site.ship_after(&format!("{rotation}; seq 502 502 > a"), "a", 0);
        assert_eq!(site.run("count t").succeeded(), "502\n");
    }
}

#[test]
fn the_temporary_file_of_a_compression_is_not_sent() {
    let site = Site::new();
    for script in [
        "seq 3 > 0.log",
        "mv 0.log 0.log.20260101-1200; seq 4 4 > 0.log; : > 0.log.20260101-1200.tmp",
        "gzip < 0.log.20260101-1200 >> 0.log.20260101-1200.tmp",
        "mv 0.log.20260101-1200.tmp 0.log.20260101-1200.gz; rm 0.log.20260101-1200",
    ] {
        assert_eq!(site.ship_after(script, "*.log*", 0), "");
    }
    assert_eq!(site.shipped(), "1\n2\n3\n4\n");
}

#[test]
fn a_commit_beside_thousands_of_rotated_files_has_only_what_changed() {
    let site = Site::new();
    (0..3_500).for_each(|hour| site.append(&format!("app.log.{}", 2_026_000_000 + hour), "x\n"));
    site.ship_after("echo now > app.log", "app.log", 0);
    let positions = || site.run("consume _klamm_positions -e").succeeded().len();
    let before = positions();
    assert_eq!(site.ship_after("echo next >> app.log", "app.log", 0), "");
    assert_eq!(site.shipped(), "now\nnext\n");
    assert!(positions() < before + 2_000);
}

#[test]
fn a_dry_run_accounts_for_each_file_and_writes_nothing() {
    let site = Site::new();
    site.shell(r"printf 'a,b\n0,0\n' > t.csv.2; printf 'a,b\n1,2\n' > t.csv");
    let dry_run = || site.run("produce t --resume t.csv --csv --dry-run --json").json();
    assert_eq!(dry_run()[1]["records_to_send"], 1);
    assert!(!site.path("data").exists());
    site.ship_after(":", "t.csv --csv", 0);
    site.shell(
        r"printf '3,4\n' >> t.csv; mv t.csv t.csv.1; gzip t.csv.1; printf 'a,b\n5,6\nbad\n7,' > t.csv",
    );
    let fields = ["file", "recognized", "sent_lines", "records_to_send", "bad_lines", "waiting_bytes"];
    let rows = dry_run();
    let found: Vec<_> = rows.iter().map(|row| json!(fields.map(|field| &row[field]))).collect();
    let expected = [
        json!(["t.csv.2", "same inode", 0, 0, 0, 0]),
        json!(["t.csv.1.gz", "same content, rotated", 2, 1, 0, 0]),
        json!(["t.csv", "new", 0, 1, 1, 2]),
    ];
    assert_eq!(found, expected);
    assert!(rows[0]["passed_over"].as_str().unwrap().contains("first run"));
    assert_eq!(site.run("count t").succeeded(), "1\n");
}

#[test]
fn a_file_of_another_program_with_equal_content_is_named_and_not_sent() {
    for (other, script) in [
        ("z.log.1.gz", "seq 1040 | gzip > z.log.1.gz"),
        ("g.log.api.1.gz", "seq 1040 | gzip > g.log.api.1.gz"),
        ("g-error.log", "seq 1040 > g-error.log"),
        ("twin", "seq 1040 > twin; touch twin; touch -r twin g.log"),
    ] {
        let site = Site::new();
        site.ship_after(&format!("seq 1000 > g.log; {script}"), "g.log", 0);
        let said = site.ship_after("echo new > next; mv next g.log", "g.log", 0);
        assert!(said.contains(&format!("{other} is not sent")) && !said.contains("/*'"), "{said}");
        assert_eq!(site.shipped().lines().count(), 1_001, "{other}");
    }
}

#[test]
fn an_edited_file_is_sent_again_with_a_warning() {
    let rotate = "mv a.log a.log.1; : > a.log";
    for (first, then) in [
        (":", "sed -i 500d a.log"),
        (":", "sed -i 1d a.log"),
        (":", "sed -i.bak 500d a.log"),
        (":", "sed -ie 999d a.log"),
        (":", "sed -i.20261230 1d a.log"),
        (":", "mv a.log a.log.old; grep -vx 999 a.log.old > a.log"),
        (":", &format!("sed -i.bak 500d a.log; {rotate}")),
        (":", "sed -i.bak '1d; s/$/./' a.log"),
        (":", &format!("sed -i 1d a.log; {rotate}")),
        (":", &format!("sed -i 1d a.log; {rotate}; gzip a.log.1")),
        (rotate, "sed -i 1d a.log.1; gzip a.log.1"),
        (rotate, "sed -i 1d a.log.1; mv a.log.1 a.log.2"),
        (":", &format!("sed -i 900d a.log; {rotate}")),
        (rotate, "sed -i 500d a.log.1"),
        (rotate, "sed -i 1d a.log.1"),
        (rotate, "sed -i 500d a.log.1; mv a.log.1 a.log.2; gzip a.log.2"),
    ] {
        let site = Site::new();
        site.ship_after("seq 1000 > a.log; touch -d '-1 minute' a.log", "a.log", 0);
        assert_eq!(site.ship_after(first, "a.log", 0), "");
        assert!(site.ship_after(then, "a.log", 0).contains("may arrive twice"), "{then}");
        assert_eq!(site.shipped().lines().count(), 1_999, "{then}");
    }
}

#[test]
fn a_banner_at_the_start_of_each_file_gets_no_warning() {
    for (banner, line) in
        [("seq -f 'banner %g of the program' 60", "echo $$ >> a.log"), ("echo started", ":")]
    {
        let site = Site::new();
        site.ship_after(&format!("{banner} > a.log"), "a.log", 0);
        for next in ["echo one", "echo two"] {
            let script = format!("{line}; mv a.log a.log.1; {{ {banner}; {next}; }} > a.log");
            assert_eq!(site.ship_after(&script, "a.log", 0), "", "{script}");
        }
    }
}

#[test]
fn logs_that_have_moved_to_another_disk_are_sent_again_with_a_warning() {
    for count in [3, 1_000] {
        let site = Site::new();
        site.ship_after(&format!("mkdir old; seq {count} > old/a.log"), "old/a.log", 0);
        let said = site.ship_after("cp -r old new; rm -r old; echo more >> new/a.log", "new/a.log", 0);
        assert!(said.contains("may arrive twice"), "{said}");
    }
}

#[test]
fn a_copied_file_that_looks_like_a_new_rotation_is_sent_with_a_warning() {
    let site = Site::new();
    site.ship_after("mkdir l; seq 2000 > l/a.log", "l/a.log", 0);
    site.ship_after("mv l/a.log l/2026-01-10-a.log; seq 1000 > l/a.log", "l/a.log", 0);
    let said = site.ship_after("cp -r l copy; rm -r l; mv copy l", "l/a.log", 0);
    assert!(said.contains("2026-01-10-a.log continues after the sent lines of a.log, although"), "{said}");
}

#[test]
fn a_file_that_returns_after_its_position_has_expired_is_sent_with_a_warning() {
    let site = Site::new();
    site.ship_after("mkdir away; : > a.log; for n in $(seq 9); do echo $n > a.log.$n; done", "a.log*", 0);
    site.ship_after("mv a.log.? away", "a.log*", 0);
    let said = site.ship_after("mv away/* .", "a.log*", 0);
    assert_eq!(
        (said.matches("positions expired").count(), site.shipped().lines().count()),
        (1, 10),
        "{said}"
    );
}
