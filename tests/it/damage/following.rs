//! A reader that follows a directory while its topic is deleted and created again.

use std::io::{BufRead as _, BufReader, Read};
use std::process::Child;
use std::sync::mpsc::{Receiver, channel};

use super::fixture::{PATIENCE, on, start};

/// Killed when it is dropped.
struct Follower(Child);

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn lines_of(stream: impl Read + Send + 'static) -> Receiver<String> {
    let (tell, lines) = channel();
    std::thread::spawn(move || {
        BufReader::new(stream).lines().map_while(Result::ok).try_for_each(|line| tell.send(line))
    });
    lines
}

#[test]
fn a_reader_follows_the_name_of_its_topic() {
    let dir = tempfile::tempdir().unwrap();
    let done = |line: &str, input: &str| on(dir.path(), line, input).well();
    done("produce n", "a\nb\n");
    let mut follower = Follower(start(dir.path(), "consume n", ""));
    let (out, err) =
        (lines_of(follower.0.stdout.take().unwrap()), lines_of(follower.0.stderr.take().unwrap()));
    let next = |lines: &Receiver<String>| lines.recv_timeout(PATIENCE).unwrap();
    assert_eq!([next(&out), next(&out)], ["a", "b"]);
    done("topics delete n --execute", "");
    assert!(next(&err).contains("the topic was deleted; if it is recreated"));
    // Shorter than the old one, and with a partition more.
    done("topics create n -p 2", "");
    done("produce n -p 0", "c\n");
    assert_eq!(next(&out), "c");
    assert!(next(&err).contains("deleted and recreated"));
    done("produce n -p 1", "d\n");
    assert_eq!(next(&out), "d");
}
