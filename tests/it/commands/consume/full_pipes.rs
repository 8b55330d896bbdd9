//! Commands wait for a full pipe that another process has made non-blocking, as Node.js does.

use std::io::Read as _;
use std::os::fd::AsFd as _;
use std::process::Command;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::Target;
use crate::support::eventually_blocking;

const PIPE_BYTES: i32 = 4096;

/// The exit code, and both streams. Nothing is read until the pipe is full.
fn through_full_pipe(mut command: Command) -> (Option<i32>, String) {
    let (mut reader, writer) = std::io::pipe().unwrap();
    fcntl(&writer, FcntlArg::F_SETPIPE_SZ(PIPE_BYTES)).unwrap();
    fcntl(&writer, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).unwrap();
    command.stdout(writer.try_clone().unwrap()).stderr(writer.try_clone().unwrap());
    let mut child = command.spawn().unwrap();
    eventually_blocking("a full pipe", || {
        poll(&mut [PollFd::new(writer.as_fd(), PollFlags::POLLOUT)], PollTimeout::ZERO) == Ok(0)
    });
    assert_ne!(fcntl(&writer, FcntlArg::F_GETFL).unwrap() & OFlag::O_NONBLOCK.bits(), 0);
    drop((command, writer));
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    (child.wait().unwrap().code(), text)
}

#[test]
fn records_help_and_messages_arrive_whole() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t"], "1234567890\n".repeat(2000));
    let long = "x".repeat(20_000);
    for line in [
        "consume t -e",
        "dump-segment t --records",
        "consume --help",
        &format!("consume t -c {long}"),
        &format!("get t {long}"),
    ] {
        let arguments = Vec::from_iter(line.split(' '));
        let usual = target.command(&arguments).output().unwrap();
        let expected = String::from_utf8([usual.stdout, usual.stderr].concat()).unwrap();
        assert!(expected.len() > PIPE_BYTES as usize, "{line:.30}");
        let (code, text) = through_full_pipe(target.command(&arguments));
        assert_eq!((code, text.len()), (usual.status.code(), expected.len()), "{line:.30}");
    }
}
