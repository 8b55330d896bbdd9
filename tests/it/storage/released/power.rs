//! Format 6: what a power failure has left of a busy broker, whose journal has most of its records.

use super::{KEEP_EVERYTHING, read, released, take};
use crate::support::Server;

fn has_everything(klamm: impl Fn(&[&str]) -> String) {
    for (partition, count) in [("0", 21), ("1", 20), ("2", 20)] {
        let readings: String = (1..=count).map(|round| format!("reading {partition}.{round}\n")).collect();
        assert_eq!(klamm(&["consume", "meters", "-e", "-p", partition]), readings);
    }
    let bills: String = (1..=20).map(|round| format!("bill {round}\n")).collect();
    assert_eq!(klamm(&["consume", "bills", "-e"]), bills);
    let lag = klamm(&["groups", "lag", "readers", "--json"]);
    assert!(lag.contains(r#""current":20,"#) && lag.contains(r#""current":5,"#), "{lag}");
    assert!(!klamm(&["topics", "list"]).contains("gone"));
}

#[test]
fn the_journal_of_a_power_failure_is_read_and_written_back() {
    let root = released("4c1e6811.tar.zst", &["power/data"]);
    let dir = take(&root, "power/data");
    let journal = dir.path().join("klamm-0.journal");
    has_everything(|arguments| read(dir.path(), arguments));
    assert!(journal.exists());

    let server = Server::on(dir, &KEEP_EVERYTHING);
    has_everything(|arguments| server.run(arguments).succeeded());
    assert!(!journal.exists());
}
