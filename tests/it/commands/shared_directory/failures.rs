//! A failed sync or write, and a segment that is removed, are final for every command that uses the directory.

use super::*;
use crate::support::{CommandOutput, Process, eventually_blocking, preload, run_with_input};

/// Fails the syncs of topic `b`, and only in the process that loads it. While the file `GATE` exists, they wait.
const FAILING_SYNC: &str = r#"
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int fd) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/b-0/00000000000000000000.log")) {
        while (access(getenv("GATE"), F_OK) == 0) usleep(1000);
        errno = EIO;
        return -1;
    }
    return syscall(SYS_fdatasync, fd);
}
"#;

/// Prints a line for each sync.
const PRINTED_SYNC: &str = r#"
#include <sys/syscall.h>
#include <unistd.h>
int fsync(int fd) { return write(1, "sync\n", 5) < 0 ? -1 : syscall(SYS_fsync, fd); }
int fdatasync(int fd) { return fsync(fd); }
"#;

fn with_failing_sync(dir: &Dir, line: &str) -> Command {
    let mut command = with_library(dir, FAILING_SYNC, line);
    command.env("GATE", gate(dir));
    command
}

fn gate(dir: &Dir) -> PathBuf {
    dir.above.path().join("gate")
}

/// A writer of topic `b` whose line is stored, and not synced while the gate exists.
fn unsynced_writer(dir: &Dir) -> Process {
    fs::write(gate(dir), "").unwrap();
    let count = || dir.run("count b", "").out.trim().parse().unwrap_or(0);
    let before: usize = count();
    let mut writer = dir.start("produce b");
    writer.write("first\n");
    eventually_blocking("the line is stored", || count() > before);
    writer
}

fn with_library(dir: &Dir, text: &str, line: &str) -> Command {
    let mut command = dir.command(line);
    command.env("LD_PRELOAD", preload::library(dir.above.path(), text));
    command
}

#[track_caller]
fn assert_names_the_sync(output: &CommandOutput) {
    let message = output.failed(1);
    assert!(message.contains(&format!("b-0/{FIRST_SEGMENT}: Input/output error")), "{message}");
}

#[test]
fn no_attached_command_syncs_again_after_the_holders_sync_has_failed() {
    let dir = Dir::new();
    let mut holder = Process::start(&mut with_failing_sync(&dir, "produce a --report"));
    send(&mut holder, "first");
    let (mut idle, mut busy) = (unsynced_writer(&dir), unsynced_writer(&dir));
    let mut suspended = dir.writer("produce c");
    suspended.suspend(Signal::SIGSTOP);
    fs::remove_file(gate(&dir)).unwrap();
    assert_names_the_sync(&holder.finish());
    assert_names_the_sync(&idle.finish());
    busy.write("second\n");
    assert_names_the_sync(&busy.finish());

    let mut later = dir.writer("produce b");
    assert_names_the_sync(&suspended.stop_with(Signal::SIGCONT));
    later.finish().succeeded();
    dir.output_of("verify", "");
}

#[test]
fn a_failed_sync_of_serve_is_final_too() {
    let dir = Dir::new();
    let mut server = Process::start(&mut with_failing_sync(&dir, "serve --listen 127.0.0.1:0"));
    server.line();
    let (mut first, mut second) = (unsynced_writer(&dir), unsynced_writer(&dir));
    fs::remove_file(gate(&dir)).unwrap();
    assert_names_the_sync(&first.finish());
    server.stop_with(Signal::SIGKILL);
    assert_names_the_sync(&second.finish());
}

#[test]
fn a_failure_reaches_a_command_that_only_knew_an_earlier_holder() {
    let dir = Dir::new();
    let mut holder = dir.writer("produce a");
    let mut idle = dir.writer("produce b");
    holder.stop_with(Signal::SIGKILL);
    run_with_input(&mut with_failing_sync(&dir, "produce a"), "x\n").failed(1);
    assert_names_the_sync(&idle.finish());
}

#[test]
fn a_failure_is_final_even_if_the_lock_file_was_removed() {
    let dir = Dir::new();
    let mut holder = Process::start(&mut with_failing_sync(&dir, "produce a --report"));
    send(&mut holder, "first");
    let mut other = unsynced_writer(&dir);
    fs::remove_file(dir.path.join(".lock")).unwrap();
    fs::remove_file(gate(&dir)).unwrap();
    holder.finish().failed(1);
    assert_names_the_sync(&other.finish());
}

/// What another program may do to the segment at a path.
const LOSSES: [fn(&Path); 5] = [
    |segment| fs::remove_file(segment).unwrap(),
    |segment| fs::write(segment, "").unwrap(),
    |segment| fs::rename(segment, segment.with_extension("old")).unwrap(),
    |segment| remove_busy_directory(segment.parent().unwrap()),
    |segment| remove_busy_directory(segment.ancestors().nth(2).unwrap()),
];

/// Removes a directory in which a background flush may be creating files.
fn remove_busy_directory(path: &Path) {
    while let Err(error) = fs::remove_dir_all(path) {
        assert_eq!(error.kind(), std::io::ErrorKind::DirectoryNotEmpty);
    }
}

#[test]
fn a_holder_fails_when_its_segment_is_lost() {
    for (number, lose) in LOSSES.iter().enumerate() {
        for more in ["", "second\n"] {
            let dir = Dir::new();
            let mut holder = dir.writer("produce b");
            lose(&dir.path.join("b-0").join(FIRST_SEGMENT));
            holder.write(more);
            let output = holder.finish();
            assert_eq!(output.code, Some(1), "loss {number}, then {more:?}: {output:?}");
        }
    }
}

#[test]
fn an_attached_command_fails_when_its_segment_is_lost_even_after_a_sync() {
    for (number, lose) in LOSSES.iter().enumerate() {
        let dir = Dir::new();
        let _server = dir.serve("");
        let mut attached = dir.writer("produce b");
        dir.output_of("produce a", "syncs everything\n");
        lose(&dir.path.join("b-0").join(FIRST_SEGMENT));
        let output = attached.finish();
        assert_eq!(output.code, Some(1), "loss {number}: {output:?}");
    }
}

#[test]
fn serve_acknowledges_nothing_into_a_removed_or_emptied_segment() {
    for lose in &LOSSES[..2] {
        let dir = Dir::new();
        let (mut server, address) = dir.listening();
        let line = format!("produce b -b {address} -X delivery.timeout.ms=2000");
        dir.output_of("produce b", "first\n");
        lose(&dir.path.join("b-0").join(FIRST_SEGMENT));
        dir.run(&line, "second\n").failed(1);
        let message = server.finish().failed(1);
        assert!(message.contains(&format!("{FIRST_SEGMENT}: another program has")), "{message}");
    }
}

#[test]
fn one_line_takes_ten_syncs_and_a_roll_three_more() {
    let dir = Dir::new();
    dir.output_of("produce t --timestamp -9d", "old\n");
    for syncs_max in [13, 10] {
        let printed = run_with_input(&mut with_library(&dir, PRINTED_SYNC, "produce t"), "new\n").succeeded();
        assert!((1..=syncs_max).contains(&printed.lines().count()), "{printed}");
    }
}
