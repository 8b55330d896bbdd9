//! Lines that lack their time or key, or that the broker rejects.

use std::fs;

use tempfile::TempDir;

use super::words;
use crate::support::random::Random;
use crate::support::{CommandOutput, Server, klamm, run};

const CRASH: &str =
    "{\"t\":1700000000}\npanic: nil map\n\n{\"t\":\"2099-01-01T00:00Z\"}\n{\"t\":1700000009}\n";
const CRASH_TIMES: &str = "1700000000000 1700000000000 1700000000000 1700000000000 1700000009000 ";

/// A working directory with `a.log`, and the target of its commands.
struct Site(TempDir, String);

impl Site {
    fn with(log: &str) -> Self {
        let site = Self(tempfile::tempdir().unwrap(), "-d data".to_owned());
        site.write("a.log", log);
        site
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(klamm().args(words(line)).args(words(&self.1)).current_dir(self.0.path()))
    }

    fn values(&self) -> String {
        self.run("consume t -e").succeeded()
    }

    fn times(&self) -> String {
        self.run(r"consume t -e -f %T\x20").succeeded()
    }

    /// Ships `a.log`, after a dry run that must find so many good and bad lines.
    #[track_caller]
    fn ship(&self, flags: &str, good: u64, bad: u64) -> CommandOutput {
        let line = format!("produce t --resume a.log {flags}");
        let preview = self.run(&format!("{line} --dry-run --json"));
        let row: serde_json::Value = serde_json::from_str(&preview.out).unwrap();
        assert_eq!([&row["records_to_send"], &row["bad_lines"]], [good, bad], "{flags}");
        let shipped = self.run(&line);
        assert!(preview.code == Some(0) || preview.code == shipped.code, "{preview:?} {shipped:?}");
        shipped
    }
}

#[test]
fn a_shipper_and_parse_json_keep_a_panic_and_a_future_line_with_the_time_before() {
    let [shipped, piped] = [Site::with(CRASH), Site::with(CRASH)];
    let ended = [
        shipped.ship("--timestamp-field .t", 5, 0),
        piped.run("produce t a.log --timestamp-field .t --parse json"),
    ];
    for (site, ended) in [shipped, piped].iter().zip(ended) {
        let said = ended.failed(1);
        assert!(said.contains("a.log:2") && said.contains("a.log:4: its timestamp 2099"), "{said}");
        assert_eq!([site.values(), site.times()], [CRASH, CRASH_TIMES]);
        assert!(site.run("consume t -e --jq .t").failed(1).contains("--parse json"));
        assert_eq!(
            site.run("consume t -e --jq .t --parse json").succeeded(),
            "1700000000\n2099-01-01T00:00Z\n1700000009\n"
        );
    }
}

#[test]
fn a_shipper_that_may_not_read_the_limits_learns_them_from_the_broker() {
    let broker = Server::start(&words(
        "--set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer --set allow.everyone.if.no.acl.found=true",
    ));
    let site = Site(Site::with(CRASH).0, format!("-b {}", broker.address()));
    site.run("topics create t --config retention.ms=-1").succeeded();
    for right in ["read", "write"] {
        site.run(&format!("acls allow User:ANONYMOUS {right} topic:t")).succeeded();
    }
    site.run("configs get topic:t").failed(1);
    assert!(site.ship("--timestamp-field .t", 5, 0).failed(1).contains("a.log:4: its timestamp"));
    assert_eq!([site.values(), site.times()], [CRASH, CRASH_TIMES]);
}

#[test]
fn a_topic_that_accepts_future_times_gets_them() {
    let site = Site::with(CRASH);
    site.run("topics create t --config message.timestamp.after.max.ms=9223372036854775807").succeeded();
    site.ship("--timestamp-field .t", 5, 0).succeeded();
    assert!(site.times().contains(" 4070908800000 "));
}

#[test]
fn rejected_lines_cost_no_other_line_and_keep_the_order() {
    let mut random = Random::new();
    for flags in [
        "",
        "-z zstd -X batch.size=2000",
        "-X batch.num.messages=1",
        "--resume -X batch.size=2000",
        "--resume --commit-every 90",
    ] {
        let (mut log, mut kept) = ("k,t\n".to_owned(), String::new());
        for run in 0..16 {
            let kind = if run == 15 { 0 } else { (run % 2) * (1 + random.below(2)) };
            for number in 0..[1, 2, 130][random.below(3)] {
                let key = if kind == 1 { String::new() } else { format!("k{run}-{number}") };
                log += &format!(
                    "{key},{}\n",
                    if kind == 2 { 4_000_000_000 } else { 1_700_000_000 } + number as u64
                );
                kept.extend((kind == 0).then_some(key + "|"));
            }
        }
        let site = Site::with(&log);
        site.run("topics create t --config cleanup.policy=compact").succeeded();
        let said = site
            .run(&format!("produce t a.log --csv -Z --key-field .k --timestamp-field .t {flags}"))
            .failed(1);
        assert_eq!(site.run("consume t -e -f %k|").succeeded(), kept, "{flags}: {said}");
        let all = log.lines().count() - 1;
        assert!(
            said.contains(&format!("{} of {all} records", all - kept.matches('|').count())),
            "{flags}: {said}"
        );
    }
}

#[test]
fn an_all_or_nothing_transaction_aborts_at_a_future_time() {
    for flags in ["", "--parse json"] {
        let site = Site::with("{\"t\":1700000000}\n{\"t\":\"2099-01-01\"}\n");
        let said =
            site.run(&format!("produce t a.log --timestamp-field .t --transactional-id x {flags}")).failed(1);
        assert!(said.contains("transaction aborted"), "{said}");
        assert_eq!(site.values(), "");
    }
}

#[test]
fn a_shipper_keeps_its_position_if_a_flag_is_the_cause() {
    let large = format!("{{\"k\":\"{:2000}\"}}", "");
    let site = Site::with(&format!("{{\"k\":1}}\npanic\n{large}\n{{\"k\":2}}\n"));
    site.run("topics create t --config cleanup.policy=compact --config max.message.bytes=1000").succeeded();
    for flags in ["", "--key-field .misspelled", "--key-field .k --timestamp +2h"] {
        site.ship(flags, 0, 4).failed(1);
        assert_eq!(site.values(), "");
    }
    let said = site.ship("--key-field .k", 2, 2).failed(1);
    assert!(said.contains("a.log:2 to t-0") && said.contains("a.log:3 to t-0"), "{said}");
    site.ship("--key-field .k", 0, 0).succeeded();
    assert_eq!(site.values(), "{\"k\":1}\n{\"k\":2}\n");
}

#[test]
fn a_header_names_the_log_of_each_line_also_after_a_rotation() {
    let site = Site::with("one\n");
    site.write("b.log", "other\n");
    site.run("produce t --resume *.log --file-header file").succeeded();
    site.write("a.log", "one\ntwo\n");
    fs::rename(site.0.path().join("a.log"), site.0.path().join("a.log.1")).unwrap();
    site.write("a.log", "three\n");
    site.run("produce t --resume *.log --file-header file").succeeded();
    site.run("produce t b.log --file-header file").succeeded();
    assert_eq!(site.run("count t --by $headers.file").succeeded(), "a.log\t3\nb.log\t2\n");
}

#[test]
fn a_header_names_a_log_as_its_argument_does() {
    let site = Site::with("one\n");
    site.write("b.log", "other\n");
    std::os::unix::fs::symlink("a.log", site.0.path().join("link.log")).unwrap();
    let absolute = site.0.path().join("b.log").display().to_string();
    site.run(&format!("produce t --resume link.log {absolute} --file-header file")).succeeded();
    assert_eq!(site.run("count t --by $headers.file").succeeded(), format!("{absolute}\t1\nlink.log\t1\n"));
}

#[test]
fn a_search_that_misses_a_line_inside_a_record_names_the_pattern_that_finds_it() {
    let site = Site::with("ERROR failed\nCaused by: x\n");
    site.run("produce t a.log --record-start ^ERROR").succeeded();
    assert!(site.run("count t --grep ^Caused").failed(0).contains("'(?m)^Caused'"));
    assert_eq!(site.run("count t --grep (?m)^Caused").succeeded(), "1\n");
}
