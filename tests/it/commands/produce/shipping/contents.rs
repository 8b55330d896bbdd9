//! Bad rows, zeros, and last lines that have no end yet.

use super::Site;

const AGE: &str = "touch -d '-2 minutes'";

#[test]
fn a_later_row_does_not_change_the_header() {
    for (first, then, code, expected) in [
        (r"item,sum\ntea,1\n", r"caf\351,2\ncake,3\n", 1, "item,sum\ntea,1\ncake,3\n"),
        (r"Sales\nitem,sum\ntea,1\n", r"a,b,c\ncake,3\n", 1, "item,sum\ntea,1\ncake,3\n"),
        (r"name\nAnn\n", r"x,y\nz,w\nBo\n", 1, "name\nAnn\nBo\n"),
        (r",a\n0,x\n", r"1,y\n", 0, "\"\",a\n0,x\n1,y\n"),
    ] {
        let site = Site::new();
        site.ship_after(&format!("printf '{first}' > a.csv"), "a.csv --csv", 0);
        assert_eq!(site.run("count t").succeeded(), "1\n", "{first}");
        site.ship_after(&format!("printf '{then}' >> a.csv"), "a.csv --csv", code);
        assert_eq!(site.run("consume t -e --csv").succeeded(), expected);
    }
}

#[test]
fn a_rotated_file_that_can_never_be_sent_is_reported_once_and_holds_back_nothing() {
    for (content, code, count) in
        [(r#"a,b\n1,2\n3,"half\n4,5\n"#, 0, 3), (r"a,a\n1,2\n", 1, 1), (r"\377\376a\0\n\0", 1, 1)]
    {
        let site = Site::new();
        site.ship_after(&format!("printf '{content}' > a.csv"), "a.csv --csv", code);
        assert!(
            site.ship_after(r"mv a.csv a.csv.1; printf 'a,b\n5,6\n' > a.csv", "a.csv --csv", 3)
                .contains("a.csv.1")
        );
        assert_eq!(site.ship_after(":", "a.csv --csv", 0), "");
        assert_eq!(site.run("count t").succeeded(), format!("{count}\n"), "{content}");
    }
}

#[test]
fn a_deleted_file_that_had_only_a_header_has_lost_nothing() {
    let site = Site::new();
    site.ship_after("echo a,b > 1.csv", "*.csv --csv", 0);
    assert_eq!(site.ship_after("rm 1.csv", "*.csv --csv", 0), "");
}

#[test]
fn a_file_that_still_changes_keeps_its_lines_whole() {
    let site = Site::new();
    site.ship_after("echo main > w.log; printf 'job ' > w.2.log", "w*.log", 0);
    site.ship_after(r"printf 'done\nnext ' >> w.2.log", "w*.log", 0);
    site.ship_after(&format!("{AGE} w.2.log; echo later >> w.log"), "w*.log", 0);
    site.ship_after("echo job >> w.2.log", "w*.log", 0);
    site.ship_after(r"printf 'a\nb' | gzip > z.gz", "z.gz", 0);
    site.ship_after(r"printf 'c\n' | gzip >> z.gz", "z.gz", 0);
    assert_eq!(site.shipped(), "main\njob done\nlater\nnext job\na\nbc\n");
}

#[test]
fn gzip_data_that_is_only_flushed_is_no_damage() {
    let site = Site::new();
    // A header, a stored block with two lines, and the empty block of a flush.
    let flushed = r"printf '\37\213\10\0\0\0\0\0\0\3\0\4\0\373\377a\nb\n\0\0\0\377\377' > z.gz";
    assert_eq!(site.ship_after(&format!("{flushed}; {AGE} z.gz"), "z.gz", 0), "");
    assert_eq!(site.ship_after(r"printf '\0\2\0\375\377c\n\0\0\0\377\377' >> z.gz", "z.gz", 0), "");
    assert_eq!(site.shipped(), "a\nb\nc\n");
}

#[test]
fn zeros_are_no_content() {
    let site = Site::new();
    for script in [
        "truncate -s 64K a.log",
        "seq 5 | dd of=a.log conv=notrunc status=none",
        // A write through a memory map does not always change the time.
        "touch -r a.log time; seq 7 | dd of=a.log conv=notrunc status=none; touch -r time a.log",
        "truncate -s 14 a.log",
        "truncate -s 3M a.log; seq 8 8 >> a.log; truncate -s 4M a.log",
        "mv a.log a.log.1; gzip a.log.1; seq 9 9 > a.log",
    ] {
        assert_eq!(site.ship_after(script, "a.log", 0), "", "{script}");
    }
    assert_eq!(site.shipped(), "1\n2\n3\n4\n5\n6\n7\n8\n9\n");
}

#[test]
fn bytes_that_have_waited_long_are_reported_and_a_flag_sends_them() {
    let site = Site::new();
    assert_eq!(site.ship_after(r"printf 'one\ntwo' > a.log", "a.log --flush", 0), "");
    let said = site.ship_after(&format!("{AGE} a.log"), "a.log", 0);
    assert!(said.contains("3 bytes after line 1") && said.contains("'--flush'"), "{said}");
    assert_eq!(site.ship_after(":", "a.log --flush", 0), "");
    assert_eq!(site.ship_after(r"printf '\nthr' >> a.log", "a.log --flush=0", 0), "");
    assert!(
        site.ship_after("echo ee >> a.log", "a.log", 1).contains("line 3 was sent before it was complete")
    );
    assert_eq!(site.shipped(), "one\ntwo\nthr\nee\n");
    assert!(site.ship_after(r"printf 'a\0b1\0' > nul.log", "nul.log -K :", 0).contains("NUL"));
    assert!(site.ship_after(r"printf 'a\rb\r' > mac.log", "mac.log", 1).contains(r"end in \r alone"));
}

#[test]
fn a_flushed_line_gets_its_line_ending_of_two_bytes_without_a_trace() {
    let site = Site::new();
    for text in [r"a\r\nb\r", r"\nc", r"\r\nd\r\n"] {
        let said = site.ship_after(&format!("printf '{text}' >> a.log"), "a.log --flush=0", 0);
        assert!(!said.contains("before it was complete"), "{said}");
    }
    assert_eq!(site.shipped().replace('\r', ""), "a\nb\nc\nd\n");
}

#[test]
fn an_open_quote_in_a_busy_file_is_named_and_can_be_skipped() {
    let site = Site::new();
    site.ship_after(&format!(r#"printf 'a,b\n1,2\n3,"half\n' > a.csv; {AGE} a.csv"#), "a.csv --csv", 0);
    let said = site.ship_after("echo 4,x >> a.csv", "a.csv --csv", 0);
    assert!(said.contains("a.csv:3: a quote is still open") && said.contains("more than a minute"), "{said}");
    assert!(site.ship_after("echo 5,x >> a.csv", "a.csv --csv --flush", 3).contains("never closed"));
    assert_eq!(site.run("consume t -e --csv").succeeded(), "a,b\n1,2\n4,x\n5,x\n");
}
