//! A self-pipe that wakes the input thread from `poll` when a delivery report or a signal arrives.

use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// Multiple wakeups are coalesced until the waker is reset.
pub(crate) struct Waker {
    read: PipeReader,
    write: PipeWriter,
    /// Whether a byte is in the pipe. There is at most one, so a write never blocks.
    is_woken: AtomicBool,
}

impl Waker {
    pub(crate) fn new() -> io::Result<Self> {
        let (read, write) = io::pipe()?;
        Ok(Self { read, write, is_woken: AtomicBool::new(false) })
    }

    pub(crate) fn wake(&self) {
        if !self.is_woken.swap(true, Ordering::SeqCst) {
            // We own both ends of the pipe, so the write cannot fail.
            let _ = (&self.write).write_all(&[0]);
        }
    }

    /// Re-arms the waker. Call it only after [`Waker::as_fd`] has become readable.
    pub(crate) fn reset(&self) -> io::Result<()> {
        (&self.read).read_exact(&mut [0])?;
        self.is_woken.store(false, Ordering::SeqCst);
        Ok(())
    }

    /// Waits for a wakeup, or for `timeout` rounded up to whole milliseconds.
    pub(crate) fn wait(&self, timeout: Duration) -> io::Result<()> {
        let timeout = PollTimeout::try_from(timeout.as_micros().div_ceil(1_000)).unwrap_or(PollTimeout::MAX);
        match poll(&mut [PollFd::new(self.as_fd(), PollFlags::POLLIN)], timeout) {
            Ok(0) | Err(Errno::EINTR) => Ok(()),
            Ok(_) => self.reset(),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn as_fd(&self) -> BorrowedFd<'_> {
        self.read.as_fd()
    }
}
