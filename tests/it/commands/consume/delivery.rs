//! Groups, cursors and `work` store a position only for output that is delivered.

use std::fs::File;
use std::io::Read;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::Signal;
use tempfile::TempDir;

use super::Target;
use crate::support::{eventually_blocking, preload, run, send_signal};

/// The group tries to commit all the time.
const READERS: [&str; 3] = [
    "consume t -e -g g -X auto.commit.interval.ms=1",
    "consume t -e --cursor cursor",
    "work t -e -g jobs --batch 500 -- cat",
];

/// Fails the first sync of the file `out`, as a disk does that has lost its bytes.
const FAILING_SYNC: &str = r#"
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int fd) {
    static int syncs;
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && !strcmp(strrchr(path, '/'), "/out") && !syncs++) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_fdatasync, fd);
}
"#;

struct Topic {
    dir: TempDir,
    lines: String,
}

impl Topic {
    fn of(count: usize) -> Self {
        let topic = Self {
            dir: tempfile::tempdir().unwrap(),
            lines: (0..count).map(|it| format!("line {it}\n")).collect(),
        };
        topic.target().produce(&["t"], &topic.lines);
        topic
    }

    fn target(&self) -> Target {
        Target::dir(&self.dir.path().join("data"))
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.target().command(&Vec::from_iter(line.split(' ')));
        command.current_dir(&self.dir);
        command
    }

    /// Returns once the command has printed something.
    fn start(&self, line: &str, (ours, theirs): (OwnedFd, OwnedFd)) -> (Child, File) {
        let log = File::create(self.dir.path().join("log")).unwrap();
        let child = self.command(line).stdout(theirs).stderr(log).spawn().unwrap();
        eventually_blocking("output", || is_ready(&ours, PollFlags::POLLIN));
        (child, ours.into())
    }

    fn rest(&self, line: &str) -> String {
        run(&mut self.command(line)).succeeded()
    }
}

fn is_ready(end: impl AsFd, event: PollFlags) -> bool {
    poll(&mut [PollFd::new(end.as_fd(), event)], PollTimeout::ZERO) == Ok(1)
}

fn pipe() -> (OwnedFd, OwnedFd) {
    let (ours, theirs) = std::io::pipe().unwrap();
    (ours.into(), theirs.into())
}

fn socket() -> (OwnedFd, OwnedFd) {
    let (ours, theirs) = UnixStream::pair().unwrap();
    (ours.into(), theirs.into())
}

fn exit_code(child: &mut Child) -> Option<i32> {
    eventually_blocking("the end of the command", || child.try_wait().unwrap()).code()
}

#[test]
fn what_a_reader_has_left_in_its_pipe_or_socket_is_printed_again() {
    for connect in [pipe, socket] {
        let topic = Topic::of(100);
        for line in READERS {
            let (mut child, reader) = topic.start(line, connect());
            drop(reader);
            assert_eq!(exit_code(&mut child), Some(line.starts_with("work").into()), "{line}");
            assert_eq!(topic.rest(line), topic.lines, "{line}");
        }
    }
}

#[test]
fn a_signal_ends_the_wait_for_a_reader_and_commits_nothing_that_it_has_not_taken() {
    let topic = Topic::of(100);
    for line in READERS {
        let (mut child, _reader) = topic.start(line, pipe());
        send_signal(child.id(), Signal::SIGINT);
        assert_eq!(exit_code(&mut child), Some(130), "{line}");
        assert_eq!(topic.rest(line), topic.lines, "{line}");
    }
}

#[test]
fn a_signal_ends_a_write_to_a_full_pipe_between_two_records() {
    let topic = Topic::of(100_000);
    for line in &READERS[..2] {
        let (ours, theirs) = pipe();
        let writer = theirs.try_clone().unwrap();
        let (mut child, mut reader) = topic.start(line, (ours, theirs));
        eventually_blocking("a full pipe", || !is_ready(&writer, PollFlags::POLLOUT));
        drop(writer);
        send_signal(child.id(), Signal::SIGTERM);
        assert_eq!(exit_code(&mut child), Some(130), "{line}");
        let mut printed = String::new();
        reader.read_to_string(&mut printed).unwrap();
        assert!(printed.ends_with('\n') && topic.lines.starts_with(&printed), "{line}");
        assert!(topic.rest(line) == topic.lines, "{line}");
    }
}

#[test]
fn a_late_reader_gets_each_record_once() {
    for connect in [pipe, socket] {
        let topic = Topic::of(100);
        for line in READERS {
            let (mut child, mut reader) = topic.start(line, connect());
            let mut printed = String::new();
            reader.read_to_string(&mut printed).unwrap();
            assert_eq!((exit_code(&mut child), &printed), (Some(0), &topic.lines), "{line}");
            assert_eq!(topic.rest(line), "", "{line}");
        }
    }
}

#[test]
fn what_a_file_has_not_synced_is_printed_again() {
    let topic = Topic::of(100);
    let library = preload::library(topic.dir.path(), FAILING_SYNC);
    for line in READERS {
        let out = File::create(topic.dir.path().join("out")).unwrap();
        let message = run(topic.command(line).env("LD_PRELOAD", &library).stdout(out)).failed(1);
        assert!(message.contains("cannot sync standard output"), "{line}: {message}");
        assert_eq!(topic.rest(line), topic.lines, "{line}");
    }
}

#[test]
fn a_position_stays_before_a_record_on_which_a_query_fails() {
    let failing = [
        ["--jq", ".n + 1"],
        ["--jq", ".n > 0"],
        ["--where", ".n + 1"],
        ["--where", ".n > 0"],
        ["--columns", ".n+1"],
        ["-f", "%o %s{.n + 1}\\n"],
    ];
    let home = tempfile::tempdir().unwrap();
    let target = Target::dir(&home.path().join("data"));
    // Enough for the threads.
    let good = "{\"n\":1}\n".repeat(5_000);
    target.produce(&["t"], format!("{good}{{\"n\":\"x\"}}\n{{\"n\":3}}\n"));
    for (number, query) in failing.iter().enumerate() {
        let name = home.path().join(number.to_string());
        for flag in ["-g", "--cursor"] {
            let consume = ["consume", "t", "-e", flag, name.to_str().unwrap()];
            let stopped = target.run(&[&consume[..], query].concat());
            assert!(
                stopped.failed(1).contains("stopped before the record at offset 5000"),
                "{flag} {query:?}"
            );
            let header_lines = usize::from(query[0] == "--columns");
            assert_eq!(stopped.out.lines().count(), 5_000 + header_lines, "{flag} {query:?}");
            assert!(stopped.out.ends_with('\n'), "{flag} {query:?}");
            assert_eq!(target.run(&consume).succeeded(), "{\"n\":\"x\"}\n{\"n\":3}\n", "{flag} {query:?}");
        }
    }
}
