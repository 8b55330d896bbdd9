//! `consume` reads the segments that are named, and takes no topic for a file.

use std::fs;

use super::{WorkingDir, batch, marker, segment};
use crate::support::{Server, run};

#[test]
fn segments_that_are_not_named_are_not_missing() {
    let cwd = WorkingDir::new();
    let [first, second, third] = [0, 2, 4].map(|base| segment("t-0", base));
    cwd.save(&first, batch(0, Some(7), &["a", "b"]));
    cwd.save(&second, [marker(2, 7, true), batch(3, None, &["c"])].concat());
    cwd.save(&third, batch(4, None, &["d"]));
    cwd.save("t-0/leader-epoch-checkpoint", "0\n1\n0 0\n");
    for flags in [&[][..], &["--skip-damaged"], &["--tail", "5"], &["-o", "@1970-01-01T00:00Z"]] {
        for (files, expected) in
            [(&[second.as_str()][..], "c\n"), (&[first.as_str(), third.as_str()][..], "a\nb\nd\n")]
        {
            let output = cwd.klamm(&[&["consume"], files, flags].concat());
            assert_eq!(output.err, "", "{files:?} {flags:?}");
            assert_eq!(output.succeeded(), expected, "{files:?} {flags:?}");
        }
    }
    fs::remove_file(cwd.path(&second)).unwrap();
    assert!(cwd.klamm(&["consume", &first, &third]).failed(3).contains("offsets 2 to 3 are missing"));
}

#[test]
fn a_read_that_starts_within_a_missing_segment_names_that_segment() {
    let cwd = WorkingDir::new();
    cwd.save(&segment("d/t-0", 0), batch(0, None, &["a"]));
    cwd.save(&segment("d/t-0", 500), batch(500, None, &["b"]));
    for line in [&["get", "t", "k"][..], &["tail", "t", "-e"], &["consume", "t", "-e", "-o", "9"]] {
        let output = cwd.klamm(&[line, &["-d", "d"]].concat());
        assert_eq!(output.err.matches("the next segment").count(), 1, "{output:?}");
        assert!(output.err.contains("the next segment 00000000000000000001.log is missing"), "{output:?}");
    }
}

#[test]
fn a_local_log_does_not_replace_a_topic_of_its_name() {
    let cwd = WorkingDir::new();
    let broker = Server::start(&[]);
    let address = broker.address().to_string();
    cwd.save(&segment("logs-1", 0), batch(0, None, &["file"]));
    cwd.save("lines", "topic\n");
    cwd.save("client.properties", format!("bootstrap.servers={address}\n"));
    cwd.klamm(&["produce", "logs-1", "lines", "-b", &address]).succeeded();
    cwd.klamm(&["produce", "logs-1", "lines", "-d", "d"]).succeeded();
    for (variable, value) in [("KLAMM_BOOTSTRAP", address.as_str()), ("KLAMM_DIR", "d")] {
        for (name, expected) in [("logs-1", "topic\n"), ("./logs-1", "file\n")] {
            assert_eq!(run(cwd.command(&["consume", name, "-e"]).env(variable, value)).succeeded(), expected);
        }
    }
    let output = cwd.klamm(&["consume", "logs-1", "-e", "-F", "client.properties"]);
    assert!(output.err.contains("write ./logs-1"), "{output:?}");
    assert_eq!(output.succeeded(), "topic\n");
}
