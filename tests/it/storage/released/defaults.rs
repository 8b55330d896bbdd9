//! A directory that 0.7.0 has served keeps Kafka's seven days only on a node with a file.

use std::fs;

use super::{read, released};
use crate::support::{Server, klamm, run_with_input};

const REMEDY: &str = "configs set broker log.retention.ms=7d --execute";

#[test]
fn one_start_without_the_file_and_commands_change_nothing_for_good() {
    let root = released("74714c0f.tar.zst", &["ends/data"]);
    let dir = root.path().join("ends/data");
    // As after a start of 0.7.0 with its defaults.
    fs::write(dir.join("topic-defaults.properties"), "klamm.builtin.retention=true\nklamm.complete=true\n")
        .unwrap();
    let file = root.path().join("server.properties");
    fs::write(&file, "log.initial.task.delay.ms=3600000\n").unwrap();
    let with_file = ["--config", file.to_str().unwrap()];
    let get = ["configs", "get", "topic:new", "retention.ms", "--json"];

    for (flags, retention) in
        [(&with_file[..], "604800000"), (&[], "-1"), (&[], "-1"), (&with_file, "604800000")]
    {
        run_with_input(klamm().args(["produce", "new", "-d"]).arg(&dir), "line\n").succeeded();
        let server = Server::at(&dir, &[flags, &["--listen", "127.0.0.1:0"]].concat());
        assert_eq!(server.run(&get).json()[0]["value"], retention, "{flags:?}");
        let log = server.stop();
        assert_eq!(log.contains(REMEDY), flags.is_empty(), "{log}");
        assert!(read(&dir, &get).contains(&format!("\"value\":\"{retention}\"")), "{flags:?}");
    }
    let log = Server::at(&dir, &["--listen", "127.0.0.1:0", "--set", "log.retention.ms=-1"]).stop();
    assert!(!log.contains(REMEDY), "{log}");
}

#[test]
fn the_min_insync_replicas_that_nobody_has_set_counts_once_it_is_set_again() {
    let root = released("74714c0f.tar.zst", &["ends/data"]);
    let server = Server::at(&root.path().join("ends/data"), &["--listen", "127.0.0.1:0", "--topic", "new"]);
    let get =
        |entity| server.run(&["configs", "get", entity, "min.insync.replicas", "--json"]).json().remove(0);
    assert_eq!(get("topic:new")["source"], "DEFAULT_CONFIG");
    server.run(&["configs", "set", "broker", "min.insync.replicas=1"]).succeeded();
    assert_eq!(get("topic:new")["source"], "DYNAMIC_DEFAULT_BROKER_CONFIG");
    assert_eq!([&get("topic:new")["value"], &get("broker")["value"]], ["1", "1"]);
}
