//! `backup --keep` with wrong clocks, and with the positions of shippers.

use super::positions::Site;

const KEEP: &str = "klamm backup safe --keep 30d -d d";

/// A shell line that gives the first run the time of so many days from now.
fn date_first_run(days: i32) -> String {
    let time = format!("$(($(date +%s) + {days} * 86400))000");
    format!(r#"sed -i "s/\"time_ms\":[0-9]*/\"time_ms\":{time}/" safe/backup-run-*01.json"#)
}

#[test]
fn a_late_run_expires_nothing_until_it_is_pruned() {
    let site = Site::with_brokers(0);
    site.must(&format!("seq 5 | klamm produce t --timestamp -60d -d d; {KEEP}; {}", date_first_run(-50)));
    site.must("klamm offsets trim t=end --execute -d d");
    for _ in 0..2 {
        let said = site.run(KEEP).failed(0);
        assert!(said.contains("suspended") && said.contains("expired 0 records"), "{said}");
    }
    assert_eq!(site.must("test -e safe/backup-run-*01.json; klamm count t -d safe"), "5\n");
    assert!(site.must(&format!("{KEEP} --prune --json")).contains(r#""expired_records":5"#));
    assert!(!site.run(KEEP).failed(0).contains("suspended"));
    assert_eq!(site.must("test ! -e safe/backup-run-*01.json; klamm count t -d safe"), "0\n");
}

#[test]
fn a_run_in_the_future_fails_the_check_until_another_one_succeeds() {
    let site = Site::with_brokers(0);
    let check = "klamm backup --status safe --fail-above 2h";
    site.must(&format!("echo a | klamm produce t -d d; {KEEP}; {}", date_first_run(5_000)));
    assert!(site.run(check).failed(4).contains("future"));
    site.must(&format!("{KEEP}; {check}"));
}

#[test]
fn a_run_can_be_restored_without_its_expired_records() {
    let site = Site::with_brokers(0);
    site.must("for age in 60 0; do echo $age | klamm produce t --timestamp -${age}d -d d; done");
    site.must(&format!("{KEEP}; klamm offsets trim t=end --execute -d d; {KEEP}"));
    assert!(
        site.run("klamm restore safe --run 1 -d new --execute").failed(0).contains("has deleted records")
    );
    assert_eq!(site.must("klamm consume t -e -d new"), "0\n");
}

#[test]
fn a_record_from_the_future_expires_with_those_after_it() {
    let site = Site::with_brokers(0);
    site.must("klamm topics create t --config message.timestamp.after.max.ms=9223372036854775807 -d d");
    site.must("for time in 2200-01-01T00:00Z -60d; do echo a | klamm produce t --timestamp $time -d d; done");
    site.must(
        "klamm backup safe -d d; klamm offsets trim t=end --execute -d d; klamm backup safe --keep 1ms -d d",
    );
    assert_eq!(site.must("klamm count t -d safe"), "0\n");
}

#[test]
fn positions_expire_with_their_lines_except_the_last_one() {
    let site = Site::with_brokers(0);
    let ship = |topic: &str, dir: &str| format!("klamm produce {topic} --resume {topic}.log -d {dir}");
    let add = |topic: &str, line: u32| format!("echo {line} >> {topic}.log; {}", ship(topic, "d"));
    let until = site.must(&format!("{}; date +%s%3N", add("kept", 1)));
    site.must(&[add("gone", 1), add("kept", 2), add("gone", 2), add("gone", 3)].join("; "));
    site.must("klamm backup safe -d d; klamm offsets trim gone=end --execute -d d");
    site.must("klamm backup safe --keep 1ms -d d; klamm verify safe; klamm backup safe -d d");
    assert_eq!(
        site.must(r#"klamm consume _klamm_positions -e -d safe | grep -c '"name":"gone.log"'"#),
        "1\n"
    );

    site.must(&format!("klamm restore safe --until {} --execute -d new", until.trim()));
    assert_eq!(site.must("klamm consume kept -e -d new"), "1\n");
    site.must(&format!("{} && echo 4 >> gone.log && {}", ship("kept", "new"), ship("gone", "new")));
    assert_eq!(site.must("klamm consume kept -e -d new; klamm consume gone -e -d new"), "1\n2\n4\n");
}

#[test]
fn a_run_that_fails_after_expiring_records_leaves_no_damage() {
    let site = Site::with_brokers(0);
    site.must("for age in 60 0; do echo $age | klamm produce t --timestamp -${age}d -d d; done");
    site.must(&format!("{KEEP}; klamm offsets trim t:0=1 --execute -d d"));
    site.must("mkdir -p safe/backup-run-0000000002.json.tmp/in-the-way");
    site.run(KEEP).failed(1);
    site.must("klamm restore safe -d new --execute");
    assert_eq!(site.must("klamm consume t -e -d new"), "0\n");
}

#[test]
fn a_segment_that_is_removed_with_the_leader_epochs_does_not_expire() {
    let site = Site::with_brokers(0);
    site.must("for age in 60 0; do echo $age | klamm produce t --timestamp -${age}d -d d; done");
    site.must(&format!("{KEEP}; rm d/t-0/*000.* d/t-0/leader-epoch-checkpoint"));
    let said = site.run(KEEP).failed(0);
    assert!(said.contains("deleted or lost") && said.contains("expired 0 records"), "{said}");
}
