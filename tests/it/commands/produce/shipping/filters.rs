//! Shippers that filter, and that begin at the end of their files.

use nix::sys::signal::Signal;

use super::{Site, lines};
use crate::support::{Process, eventually_blocking};

#[test]
fn dropped_and_failed_lines_advance_the_position() {
    let site = Site::new();
    let flags = "app.log --where .n>0 --jq 1/.d";
    assert_eq!(site.ship_after(r#"echo '{"n":0}' > app.log"#, flags, 0), "");
    let script = r#"echo '{"n":1,"d":"hunter2"}' >> app.log"#;
    let said = site.ship_after(script, flags, 1);
    assert!(said.contains("app.log:2: '--jq' failed") && !said.contains("hunter2"), "{said}");
    assert_eq!(site.ship_after(":", "app.log", 0), "");
    site.shell(&format!(r#"{script}; printf '{{"n":%s,"d":2}}\n' 0 0 1 >> app.log"#));
    let preview = site.run(&format!("produce t --resume {flags} --dry-run --json"));
    let counts = r#""dropped_lines":2,"bad_lines":1"#;
    assert!(preview.out.contains(counts) && preview.out.contains(r#""records_to_send":1"#), "{preview:?}");
    assert!(preview.err.contains("app.log:3: ") && !preview.err.contains("hunter2"), "{preview:?}");
    site.ship_after(":", flags, 1);
    assert_eq!(site.shipped(), "0.5\n");
    site.shell("! grep -r hunter2 data");
}

#[test]
fn a_follower_warns_at_once_of_a_misspelled_field_and_says_how_to_send_the_lines_again() {
    let site = Site::new();
    site.append("app.log", "{\"level\":3}\n");
    let mut shipper = Process::start(&mut site.command("produce t --follow app.log --where .levl==3"));
    assert!(shipper.wait_for_log("'--where' selected nothing").contains("--start-over"));
    shipper.stop_with(Signal::SIGTERM).succeeded();
    site.ship_after(":", "app.log --where .level==3 --start-over", 0);
    assert_eq!(site.shipped(), "{\"level\":3}\n");
}

#[test]
fn lines_are_tried_again_if_all_that_were_kept_are_rejected() {
    let site = Site::new();
    site.append("app.log", &lines(0..3));
    site.ship_after(":", "app.log --grep 1 -R --jq .*200 -X max.request.size=1000", 1);
    site.ship_after(":", "app.log --grep 1", 0);
    assert_eq!(site.shipped(), lines(1..2));
}

#[test]
fn a_follower_commits_dropped_lines_and_a_kill_doubles_no_result() {
    let site = Site::new();
    let flags = "app.log -R --grep 7$ --jq .,.[5:]";
    site.append("app.log", &lines(0..7));
    let mut shipper =
        Process::start(&mut site.command(&format!("produce t --follow {flags} --commit-every 50ms")));
    eventually_blocking("the position", || {
        site.run("consume _klamm_positions -e").out.contains("\"sent_lines\":7")
    });
    shipper.stop_with(Signal::SIGTERM).succeeded();
    site.append("app.log", &lines(7..20));
    let slow =
        format!("produce t --follow {flags} --commit-every 3 --linger 0 -X transaction.timeout.ms=900000");
    let mut shipper = Process::start(&mut site.command(&slow));
    site.wait_for("line 7\n7\nline 17\n17\n");
    site.append("app.log", &lines(20..30));
    eventually_blocking("uncommitted lines", || site.run("count t --uncommitted").out == "6\n");
    shipper.stop_with(Signal::SIGKILL);
    site.ship_after(":", flags, 0);
    assert_eq!(site.shipped(), "line 7\n7\nline 17\n17\nline 27\n27\n");
}

#[test]
fn a_file_of_dropped_lines_does_not_hide_what_the_topic_has_lost_of_the_one_before() {
    let site = Site::new();
    let flags = "app.log --grep line";
    site.append("app.log", &lines(0..2));
    site.ship_after(":", flags, 0);
    site.ship_after("cp -a data/t-0 earlier; echo 'line 2' >> app.log", flags, 0);
    site.ship_after("mv app.log app.log.1; echo noise > app.log", flags, 0);
    site.ship_after("rm -r data/t-0; mv earlier data/t-0", flags, 3);
    assert_eq!(site.shipped(), lines(0..3));
}

#[test]
fn only_the_first_run_begins_at_the_end() {
    let site = Site::new();
    let flags = "*.log* -o end -R --jq sub(\"bad\";error)";
    site.shell("seq 3 > a.log.1; seq 4 6 | gzip > a.log.2.gz; printf '7\\n8\\nunfini' > a.log; : > b.log");
    let preview = site.run(&format!("produce t --resume {flags} --dry-run")).succeeded();
    assert!(preview.contains("its first 4 bytes"), "{preview}");
    let said = site.ship_after(":", flags, 0);
    assert!(said.contains("skips 16 bytes in 3 files (") && said.lines().count() == 1, "{said}");
    assert_eq!(site.shipped(), "");
    let said = site.ship_after("printf 'shed\\nbad\\n' >> a.log", flags, 1);
    assert!(said.contains("a.log:4: "), "{said}");
    assert_eq!(site.ship_after("echo new > c.log", flags, 0), "");
    // A further argument is no first run.
    assert_eq!(site.ship_after("echo named > d.txt", &format!("d.txt {flags}"), 0), "");
    assert!(site.ship_after("echo late >> b.log", &format!("{flags} --start-over"), 0).contains("skips"));
    assert_eq!(site.shipped(), "unfinished\nnew\nnamed\n");
}

#[test]
fn new_names_make_no_first_run() {
    let site = Site::new();
    let said = site.ship_after("mkdir l m n; echo 1 > l/1.log", "l/1.log -o end", 0);
    assert!(said.contains("skips 2 bytes in 1 file (l/1.log)"), "{said}");
    assert_eq!(site.ship_after("rm l/1.log; echo 2 > l/2.log", "l/2.log -o end", 0), "");
    site.ship_after("echo 3 > l/3.log", "l/3.log -o end --shipper named", 0);
    assert!(site.ship_after("echo 4 > m/4.log", "m/4.log -o end", 0).contains("skips nothing"));
    assert_eq!(site.ship_after(":", "m/4.log -o end", 0), "");
    site.ship_after("echo 5 > n/5.log", "n/5.log -o end --shipper other", 0);
    assert_eq!(site.shipped(), "2\n3\n4\n");
}

#[test]
fn a_preview_counts_the_lines_that_the_program_does_not_get() {
    let site = Site::new();
    site.append("app.log", "{\"n\":1}\npanic: hunter2\n");
    let flags = r"app.log --flush=0 --record-start ^\{ --parse json --jq .n";
    let preview = site.run(&format!("produce t --resume {flags} --dry-run --json"));
    assert!(preview.out.contains(r#""bad_lines":1"#) && preview.err.contains("app.log:2: "), "{preview:?}");
    assert!(site.ship_after(":", flags, 1).contains("app.log:2: "));
    assert_eq!(site.ship_after(":", flags, 0), "");
    assert_eq!(site.shipped(), "1\n");
}

#[test]
fn a_restore_to_before_the_first_record_keeps_the_start_at_the_end() {
    let site = Site::new();
    let ahead = "app.log -o end --timestamp +30m";
    site.ship_after("echo old > app.log", ahead, 0);
    site.ship_after("echo new >> app.log", ahead, 0);
    site.run("backup copy").succeeded();
    site.shell("rm -r data");
    site.run("restore copy t --until +10m --execute").succeeded();
    assert_eq!(site.shipped(), "");
    site.ship_after(":", "app.log", 0);
    assert_eq!(site.shipped(), "new\n");
}

#[test]
fn a_table_that_is_begun_at_its_end_has_its_header() {
    for rows in ["", "1,x\n"] {
        let site = Site::new();
        site.append("a.csv", &format!("\u{feff}id,name\n{rows}"));
        site.ship_after(":", "a.csv --csv -o end", 0);
        site.ship_after("echo 2,y >> a.csv", "a.csv --csv -o end", 0);
        assert_eq!(site.shipped(), "{\"id\":2,\"name\":\"y\"}\n");
    }
}
