//! Compressed files that are unfinished, damaged or unreadable, and those beside their originals.

use nix::sys::signal::Signal;

use super::{Site, lines};
use crate::support::Process;

const AGE: &str = "touch -d '-2 minutes'";

#[test]
fn a_log_that_is_compressed_under_another_name_is_sent_once() {
    for (arguments, original, copy) in [
        ("a.log", "a.log.moving", "a.log.1.gz"),
        ("a.log", "a.log.old", "a.log-20260101.gz"),
        ("a.log*", "a.log.tmp", "a.log.1.gz"),
        ("a.log old/*.gz", "old/unfound", "old/a-1.log.gz"),
    ] {
        let site = Site::new();
        site.ship_after("mkdir old; seq 9000 > a.log; gzip < a.log > whole", arguments, 0);
        site.ship_after(
            &format!("mv a.log {original}; echo x > a.log; head -c 9000 whole > {copy}"),
            arguments,
            0,
        );
        assert_eq!(site.ship_after(&format!("cat whole > {copy}; rm {original}"), arguments, 0), "");
        assert_eq!(site.run("count t").succeeded(), "9001\n", "{original}");
    }
}

#[test]
fn a_log_that_is_set_aside_is_found_wherever_its_compression_would_be() {
    for (arguments, rotated) in [("a.log", "a.log.20260101"), ("a.log old/*.gz", "old/a-2026-01-01.0.log")] {
        let site = Site::new();
        let original = format!("{rotated}123456789.tmp");
        site.ship_after("mkdir old; seq 9000 > a.log", arguments, 0);
        site.ship_after(&format!("echo 9001 >> a.log; cp a.log {original}; : > a.log"), arguments, 0);
        assert_eq!(site.run("count t").succeeded(), "9001\n", "{original}");
        site.ship_after(&format!("gzip < {original} > {rotated}.gz; rm {original}"), arguments, 0);
        assert_eq!(site.run("count t").succeeded(), "9001\n", "{original}");
    }
}

#[test]
fn an_abandoned_compression_is_named_once_and_not_sent() {
    let site = Site::new();
    site.ship_after("seq 9000 > a.log.1; : > a.log", "a.log*", 0);
    let backup = "a.log.1.gz-2026010100.backup";
    let script =
        format!("gzip < a.log.1 | head -c 9000 > {backup}; {AGE} {backup}; mv a.log.1 a.log.2; gzip a.log.2");
    assert!(site.ship_after(&script, "a.log*", 0).contains("backup is taken for a copy of a.log.2.gz"));
    assert_eq!(site.ship_after(":", "a.log*", 0), "");
    assert_eq!(site.run("count t").succeeded(), "9000\n");
}

#[test]
fn a_later_log_that_gets_the_name_of_an_abandoned_compression_is_sent() {
    let site = Site::new();
    site.ship_after("seq 1000 > a.log", "a.log", 0);
    site.ship_after("mv a.log a.log.2026-01-01.0123456789.tmp; : > a.log", "a.log", 0);
    site.ship_after("seq 900 | gzip > a.log.2026-01-01.0.gz", "a.log", 0);
    assert_eq!(site.run("count t").succeeded(), "1900\n");
}

#[test]
fn no_pipeline_is_advised_for_a_rotated_file_that_cannot_be_compared() {
    let site = Site::new();
    site.ship_after("seq 100 > m", "m", 0);
    let said =
        site.ship_after(&format!(r"rm m; : > m; printf '\3757zXZ\0...' > m.1.xz; {AGE} m.1.xz"), "m", 3);
    assert!(said.contains("delaycompress") && !said.contains("xzcat") && !said.contains("line 0"), "{said}");
}

#[test]
fn a_follower_reports_an_unreadable_copy_as_a_loss_only_if_it_has_not_read_the_original() {
    let site = Site::new();
    site.append("m", "1\n");
    let mut follower = Process::start(&mut site.command("produce t --follow m"));
    site.wait_for("1\n");
    site.shell(&format!(
        r"echo 2 >> m; printf '\3757zXZ\0...' > xz; {AGE} m; touch -r m xz; rm m; mv xz m.1.xz; echo 3 > m"
    ));
    site.wait_for("1\n2\n3\n");
    assert!(!follower.log().contains("xz"), "{}", follower.log());
    // The original of this one was never seen.
    site.shell(r"printf '\3757zXZ\0...' > xz; touch -d '-1 minute' xz; mv xz m.2.xz");
    follower.wait_for_log("m.2.xz");
    assert_eq!(follower.stop_with(Signal::SIGTERM).code, Some(3));
}

#[test]
fn zstd_data_that_is_only_flushed_gets_a_warning() {
    let site = Site::new();
    // The header of a frame, and a stored block that is not the last.
    let flushed = r"printf '\50\265\57\375\0\0\40\0\0a\nb\n' > z.zst";
    assert!(site.ship_after(&format!("{flushed}; {AGE} z.zst"), "z.zst", 0).contains("no end after line 2"));
    assert_eq!(site.ship_after(r"printf '\20\0\0c\n' >> z.zst", "z.zst", 0), "");
    assert_eq!(site.shipped(), "a\nb\nc\n");
}

#[test]
fn damage_after_the_sent_lines_does_not_make_a_file_another_one() {
    for count in [2, 6_000] {
        let site = Site::new();
        let text = lines(0..count);
        let length = u16::try_from(text.len()).unwrap();
        // A header, a stored block, and the empty block of a flush.
        let parts: [&[u8]; 5] = [
            b"\x1f\x8b\x08\0\0\0\0\0\0\x03\0",
            &length.to_le_bytes(),
            &(!length).to_le_bytes(),
            text.as_bytes(),
            b"\0\0\0\xff\xff",
        ];
        std::fs::write(site.path("a.gz"), parts.concat()).unwrap();
        site.ship_after(":", "a.gz", 0);
        let said = site.ship_after(&format!("echo x | gzip >> a.gz; {AGE} a.gz"), "a.gz", 3);
        assert!(said.lines().count() == 1 && said.contains(&format!("up to line {count}")), "{said}");
        assert_eq!(site.run("count t").succeeded(), format!("{count}\n"));
    }
}

#[test]
fn a_compressed_file_that_begins_with_zeros_is_named_and_not_sent() {
    let site = Site::new();
    let script = format!("echo a > a; truncate -s 4K a.1.gz a.2.gz; echo rest >> a.1.gz; {AGE} a.?.gz");
    assert_eq!(site.ship_after(&script, "a*", 3).matches("begins with zeros").count(), 2);
    assert!(site.run("produce t a.1.gz").failed(1).contains("begins with zeros"));
    assert_eq!(site.shipped(), "a\n");
}
