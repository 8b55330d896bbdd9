//! Shippers whose host has a new name, as in a new container, or is a clone of another.
//!
//! A test cannot rename its host, so the earlier runs have `--shipper`.

use super::Site;

fn numbers(first: usize, last: usize) -> String {
    (first..=last).map(|number| format!("{number}\n")).collect()
}

#[test]
fn a_new_host_continues_in_files_that_were_copied_or_compressed() {
    let rotate = "mv l/a.log l/a.log.1; : > l/a.log";
    for (count, change) in [
        (1_000, "cp -r l copy; rm -r l; mv copy l".to_owned()),
        (3, "cp -a l copy; rm -r l; mv copy l".to_owned()),
        (1_000, format!("{rotate}; gzip l/a.log.1")),
        (3, "cp l/a.log l/a.log.1; : > l/a.log".to_owned()),
    ] {
        let site = Site::new();
        site.ship_after("mkdir l; echo 1 > l/a.log", "l/a.log --shipper first", 0);
        site.ship_after(&format!("seq 2 {count} >> l/a.log"), "l/a.log --shipper second", 0);
        site.ship_after(&change, "l/a.log", 0);
        site.ship_after(&format!("echo {} >> l/a.log", count + 1), "l/a.log", 0);
        assert!(site.shipped() == numbers(1, count + 1), "{change}");
    }
}

#[test]
fn a_few_equal_lines_of_two_hosts_are_both_sent() {
    let site = Site::new();
    site.ship_after("echo started > a.log; touch -d '-1 minute' a.log", "a.log --shipper other", 0);
    site.ship_after("echo started > next; mv next a.log", "a.log", 0);
    assert_eq!(site.shipped(), "started\nstarted\n");
}

#[test]
fn many_equal_lines_of_two_hosts_that_run_at_once_are_both_sent() {
    let site = Site::new();
    site.ship_after("seq 1000 > a.log; touch -d '+1 minute' a.log", "a.log --shipper other", 0);
    site.ship_after("seq 1000 > own; mv own a.log", "a.log", 0);
    assert!(site.shipped() == numbers(1, 1_000).repeat(2));
}

#[test]
fn a_new_host_begins_at_the_end_only_with_a_name_of_its_own() {
    let site = Site::new();
    site.ship_after("echo old > a.log", "a.log -o end --shipper first", 0);
    site.ship_after("echo other > next; mv next a.log", "a.log -o end --shipper second", 0);
    let said = site.ship_after("echo started > next; mv next a.log", "a.log -o end", 0);
    assert!(said.contains("skips nothing"), "{said}");
    assert_eq!(site.shipped(), "started\n");
}

#[test]
fn a_clone_that_has_sent_more_does_not_displace_the_position() {
    let site = Site::new();
    site.ship_after("seq 3 > a.log", "a.log --shipper original", 0);
    site.ship_after("seq 4 9 >> a.log", "a.log --shipper clone", 0);
    site.ship_after("truncate -s 6 a.log; echo 10 >> a.log", "a.log --shipper original", 0);
    site.ship_after(":", "a.log --shipper original", 0);
    assert_eq!(site.shipped(), numbers(1, 10));
}
