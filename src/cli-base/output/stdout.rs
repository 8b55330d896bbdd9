//! The descriptor of stdout, below its buffer. Progress bars give way to the data that passes here.

use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use klamm_observe::streams::{self, Blocking};
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::PIPE_BUF;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use thiserror::Error;

use super::delivery::{Destination, GRACE};
use super::{bars, message_time};
use crate::exit::is_signalled;

/// A signal interrupts the wait for room, unless another thread has taken it.
const SIGNAL_CHECK_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

/// How long a write waits for a reader that takes nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Patience {
    Unlimited,
    UntilSignal,
    /// A signal has arrived.
    Until(Duration),
    /// Every write fails, as if the reader had left.
    Exhausted,
}

pub(super) struct Stdout {
    pub(super) destination: Destination,
    is_terminal: bool,
    /// Whether it is a pipe or a socket that has had no data yet.
    is_unused_pipe: bool,
    pub(super) patience: Patience,
    pub(super) written_bytes: u64,
}

#[derive(Debug, Error)]
#[error("cannot write to standard output: {0}")]
struct WriteFailed(#[source] io::Error);

impl Stdout {
    pub(super) fn new(destination: Destination, is_terminal: bool) -> Self {
        let is_unused_pipe = destination.has_reader();
        Self { destination, is_terminal, is_unused_pipe, patience: Patience::Unlimited, written_bytes: 0 }
    }

    /// `bytes` are whole records, so it gives up before them or after them, and the reader gets no part of a record.
    fn write_until_signal(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut rest = bytes;
        while !rest.is_empty() {
            let is_begun = rest.len() < bytes.len();
            if self.patience == Patience::Exhausted && !is_begun {
                return Err(Errno::PIPE.into());
            }
            let has_room = self.await_room()?;
            if self.patience == Patience::UntilSignal && is_signalled() {
                self.patience = Patience::Until(message_time() + GRACE);
            }
            match self.patience {
                Patience::Until(end) if message_time() >= end => {
                    self.patience = Patience::Exhausted;
                    self.make_room(rest.len());
                }
                Patience::Exhausted if !has_room => return Err(Errno::PIPE.into()),
                _ if !has_room => {}
                // It writes a part at once, so a signal ends it and does not restart it.
                Patience::UntilSignal => rest = &rest[self.write_some(rest)?..],
                // No further signal would end a write that blocks.
                _ => rest = &rest[self.write_some(&rest[..rest.len().min(PIPE_BUF)])?..],
            }
        }
        Ok(bytes.len())
    }

    fn await_room(&self) -> io::Result<bool> {
        match poll(&mut [PollFd::new(self, PollFlags::OUT)], Some(&SIGNAL_CHECK_INTERVAL)) {
            Err(Errno::INTR) => Ok(false),
            ready => Ok(ready? > 0),
        }
    }

    /// Enlarges a pipe by `bytes`, as far as the user's limits allow.
    fn make_room(&self, bytes: usize) {
        if let (Ok(size), Ok(bytes)) = (fcntl(self, FcntlArg::F_GETPIPE_SZ), i32::try_from(bytes)) {
            let _ = fcntl(self, FcntlArg::F_SETPIPE_SZ(size.saturating_add(bytes)));
        }
    }

    fn write_some(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = match rustix::io::write(&*self, bytes) {
            Err(Errno::AGAIN | Errno::INTR) => 0,
            written => written?,
        };
        self.written_bytes += count as u64;
        Ok(count)
    }

    fn write_patiently(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = if self.is_terminal && bars::shows_progress() {
            bars::pause_bars();
            streams::write_over_bars(&*self, bytes)?;
            bytes.len()
        } else {
            Blocking(&*self).write(bytes)?
        };
        self.written_bytes += count as u64;
        Ok(count)
    }
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_unused_pipe {
            self.is_unused_pipe = false;
            bars::note_piped_data();
        }
        let written = match self.patience {
            Patience::Unlimited => self.write_patiently(bytes),
            _ => self.write_until_signal(bytes),
        };
        written.map_err(|error| io::Error::new(error.kind(), WriteFailed(error)))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsFd for Stdout {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.destination.as_fd()
    }
}
