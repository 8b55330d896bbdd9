//! A reader that follows a directory while its topic is deleted and created again.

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
