//! The times of lines that have none.

use super::Site;
use crate::support::{Process, eventually_blocking};

const FLAGS: &str = "--parse json --timestamp-field .t";

fn site() -> Site {
    let site = Site::new();
    site.run("topics create t --config retention.ms=-1").succeeded();
    site
}

/// In seconds after 1700000000.
fn times(site: &Site) -> Vec<i64> {
    let printed = site.run(r"consume t -e -f %T\n").succeeded();
    printed.lines().map(|ms| ms.parse::<i64>().unwrap() / 1_000 - 1_700_000_000).collect()
}

#[test]
fn appended_lines_get_the_time_of_their_file_only_if_none_has_a_time() {
    let site = site();
    for (script, count) in [
        (r#"printf '{"t":1700000000}\na\nb\n' > app.log"#, 2),
        ("", 9),
        (r"printf 'c\nd\n' >> app.log; touch -d @1700000100 app.log", 1),
        ("", 9),
        (r#"printf 'e\n{"t":1700000200}\nf\n' >> app.log; touch -d @1700000250 app.log"#, 9),
        ("mv app.log app.log.1; echo g > app.log; touch -d @1700000300 app.log", 9),
    ] {
        site.ship_after(script, &format!("app.log {FLAGS} -c {count}"), 0);
    }
    assert_eq!(times(&site), [0, 0, 0, 100, 100, 100, 200, 200, 300]);
}

#[test]
fn a_follower_keeps_its_wait_across_runs_and_rotations() {
    let site = site();
    let script = r#"echo '{"t":1700000000}' > app.log; touch -d '8 hours ago' app.log"#;
    site.ship_after(script, &format!("app.log {FLAGS}"), 0);
    site.append("other.log", "started\n");
    let follower =
        Process::start(&mut site.command(&format!("produce t --follow app.log other.log {FLAGS} --report")));
    follower.line();
    site.shell("mv app.log app.log.1; echo panic > app.log");
    follower.line();
    follower.wait_for_log("no line has had a time for 8h");
    drop(follower);
    site.ship_after(r#"printf 'trace\n{"t":1700000000}\n' >> app.log"#, &format!("app.log {FLAGS}"), 0);
    let hours: Vec<i64> = times(&site)[2..].iter().map(|seconds| seconds / 3_600).collect();
    assert_eq!(hours, [8, 8, 0]);
}

#[test]
fn short_waits_add_up_in_a_pipe_and_in_a_follower() {
    let (piped, followed) = (site(), site());
    let first = "{\"t\":1700000000}\n";
    followed.append("app.log", first);
    let mut pipe = Process::with_input(&mut piped.command(&format!("produce t {FLAGS}")), first);
    let follower =
        Process::start(&mut followed.command(&format!("produce t --follow app.log {FLAGS} --report")));
    follower.line();
    eventually_blocking("the times advance", || {
        pipe.write("no time\n");
        followed.append("app.log", "no time\n");
        follower.line();
        [&piped, &followed].iter().all(|site| times(site).last() > Some(&0))
    });
    for times in [times(&piped), times(&followed)] {
        assert!(times.iter().all(|seconds| matches!(seconds, 0 | 2..86_400)), "{times:?}");
    }
}

#[test]
fn a_header_gets_the_first_time_in_a_dry_run_and_across_runs_and_files() {
    let site = site();
    let script = r#"printf 'a\nb\n' | gzip > app.log.1.gz; printf 'c\n{"t":1700000007}\n' > app.log"#;
    for (script, flag) in [(script, "--dry-run"), ("", "-c 1")] {
        let message = site.ship_after(script, &format!("app.log* {FLAGS} {flag}"), 0);
        assert!(message.contains("with the time of the first dated line"), "{flag}: {message}");
    }
    site.ship_after("", &format!("app.log* {FLAGS}"), 0);
    assert_eq!(times(&site), [7; 4]);
}

#[test]
fn a_time_without_a_year_takes_that_of_its_file() {
    let site = site();
    site.shell(
        "printf 'header\nNov 14 22:13:20 h app: a\n' > old; cp old stripped; touch -d @1700100000 old; touch -d @1 stripped
         gzip -k old",
    );
    let flags = "--parse syslog --timestamp-field .time --time-zone UTC";
    for files in ["old old.gz", "--resume old", "stripped"] {
        site.run(&format!("produce t {files} {flags}")).succeeded();
    }
    let times = times(&site);
    assert!(times[..6] == [0; 6] && times[7] > 0, "{times:?}");
}
