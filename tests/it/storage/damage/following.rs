//! A reader that follows a directory while its topic, or the directory itself, is deleted and created again.

use std::fs;

use super::fixture::{on, start};

#[test]
fn a_reader_follows_the_name_of_its_topic() {
    let dir = tempfile::tempdir().unwrap();
    let done = |line: &str, input: &str| on(dir.path(), line, input).succeeded();
    done("produce n", "a\nb\n");
    let follower = start(dir.path(), "consume n", "");
    assert_eq!([follower.line(), follower.line()], ["a", "b"]);
    done("topics delete n --execute", "");
    assert!(follower.log_line().contains("the topic was deleted; if it is recreated"));
    // Shorter than the old one, and with a partition more.
    done("topics create n -p 2", "");
    done("produce n -p 0", "c\n");
    assert_eq!(follower.line(), "c");
    assert!(follower.log_line().contains("deleted and recreated"));
    done("produce n -p 1", "d\n");
    assert_eq!(follower.line(), "d");
}

#[test]
fn a_reader_waits_for_a_log_directory_that_is_renamed_or_removed() {
    let home = tempfile::tempdir().unwrap();
    let (dir, aside) = (home.path().join("data"), home.path().join("aside"));
    on(&dir, "produce n", "a\n").succeeded();
    let follower = start(&dir, "tail n", "");
    assert_eq!(follower.line(), "a");
    fs::rename(&dir, &aside).unwrap();
    assert!(follower.log_line().contains("was removed or renamed; waiting for it"));
    on(&aside, "produce n", "b\n").succeeded();
    fs::rename(&aside, &dir).unwrap();
    assert!(follower.log_line().contains("has returned"));
    assert_eq!(follower.line(), "b");
    fs::remove_dir_all(&dir).unwrap();
    assert!(follower.log_line().contains("was removed or renamed; waiting for it"));
    on(&dir, "produce n", "c\n").succeeded();
    assert_eq!(follower.line(), "c");
}
