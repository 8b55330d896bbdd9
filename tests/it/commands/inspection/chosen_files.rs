//! `consume` reads the segments that are named, and takes no topic for a file.

use std::fs;

use super::{Desk, batch, marker, segment};
use crate::support::{Server, run};

#[test]
fn segments_that_are_not_named_are_not_missing() {
    let desk = Desk::new();
    let [first, second, third] = [0, 2, 4].map(|base| segment("t-0", base));
    desk.save(&first, batch(0, Some(7), &["a", "b"]));
    desk.save(&second, [marker(2, 7, true), batch(3, None, &["c"])].concat());
    desk.save(&third, batch(4, None, &["d"]));
    desk.save("t-0/leader-epoch-checkpoint", "0\n1\n0 0\n");
    for flags in [&[][..], &["--skip-damaged"], &["--tail", "5"], &["-o", "@1970-01-01"]] {
        for (files, expected) in
            [(&[second.as_str()][..], "c\n"), (&[first.as_str(), third.as_str()][..], "a\nb\nd\n")]
        {
            let said = desk.klamm(&[&["consume"], files, flags].concat());
            assert_eq!(said.err, "", "{files:?} {flags:?}");
            assert_eq!(said.succeeded(), expected, "{files:?} {flags:?}");
        }
    }
    fs::remove_file(desk.path(&second)).unwrap();
    assert!(desk.klamm(&["consume", &first, &third]).failed(3).contains("offsets 2 to 3 are missing"));
}

#[test]
fn a_read_that_starts_within_a_missing_segment_names_that_segment() {
    let desk = Desk::new();
    desk.save(&segment("d/t-0", 0), batch(0, None, &["a"]));
    desk.save(&segment("d/t-0", 500), batch(500, None, &["b"]));
    for line in [&["get", "t", "k"][..], &["tail", "t", "-e"], &["consume", "t", "-e", "-o", "9"]] {
        let said = desk.klamm(&[line, &["-d", "d"]].concat());
        assert_eq!(said.err.matches("the next segment").count(), 1, "{said:?}");
        assert!(said.err.contains("the next segment 00000000000000000001.log is missing"), "{said:?}");
    }
}

#[test]
fn a_local_log_does_not_replace_a_topic_of_its_name() {
    let (desk, broker) = (Desk::new(), Server::start(&[]));
    let address = broker.address().to_string();
    desk.save(&segment("logs-1", 0), batch(0, None, &["file"]));
    desk.save("lines", "topic\n");
    desk.save("client.properties", format!("bootstrap.servers={address}\n"));
    desk.klamm(&["produce", "logs-1", "lines", "-b", &address]).succeeded();
    desk.klamm(&["produce", "logs-1", "lines", "-d", "d"]).succeeded();
    for (variable, value) in [("KLAMM_BOOTSTRAP", address.as_str()), ("KLAMM_DIR", "d")] {
        for (name, expected) in [("logs-1", "topic\n"), ("./logs-1", "file\n")] {
            assert_eq!(
                run(desk.command(&["consume", name, "-e"]).env(variable, value)).succeeded(),
                expected
            );
        }
    }
    let said = desk.klamm(&["consume", "logs-1", "-e", "-F", "client.properties"]);
    assert!(said.err.contains("write ./logs-1"), "{said:?}");
    assert_eq!(said.succeeded(), "topic\n");
}
