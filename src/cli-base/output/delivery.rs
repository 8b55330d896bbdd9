//! The one rule for when output counts as delivered. Groups, cursors and `work` store a position only for such output.
//!
//! | Stdout | Its bytes are delivered once |
//! |---|---|
//! | A file | It is synced |
//! | A pipe or a socket | Its reader has taken them |
//! | Anything else | They are written |

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileTypeExt as _;
use std::sync::Arc;
use std::time::Duration;

use klamm_types::{Backoff, Clock};
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec};

use crate::exit::is_signalled;
use crate::process::queued_in_socket;

/// After a signal, the reader gets this long, so that one that keeps up gets no record twice.
pub(super) const GRACE: Duration = Duration::from_secs(1);
/// No event tells that a pipe has become empty.
const POLLS: Backoff = Backoff { first: Duration::from_millis(1), max: Duration::from_millis(50) };
const NO_WAIT: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    File,
    Pipe,
    /// Some shells, and Node.js, connect processes with a socket instead of a pipe.
    Socket,
    Other,
}

/// What stdout leads to. The programs that inherit stdout write there too.
#[derive(Clone)]
pub struct Destination {
    /// A duplicate of the descriptor.
    file: Arc<File>,
    pub(super) kind: Kind,
    /// A sync that follows a failed one succeeds, although the bytes are lost.
    sync_failure: Arc<Mutex<Option<String>>>,
}

impl Destination {
    pub(super) fn new(file: File) -> Self {
        let kind = match file.metadata().map(|metadata| metadata.file_type()) {
            Ok(kind) if kind.is_file() => Kind::File,
            Ok(kind) if kind.is_fifo() => Kind::Pipe,
            Ok(kind) if kind.is_socket() => Kind::Socket,
            _ => Kind::Other,
        };
        Self { file: Arc::new(file), kind, sync_failure: Arc::default() }
    }

    pub(super) fn has_reader(&self) -> bool {
        matches!(self.kind, Kind::Pipe | Kind::Socket)
    }

    pub(super) fn is_reader_gone(&self) -> bool {
        self.has_reader() && !closing_events(self, Some(&NO_WAIT)).is_empty()
    }

    /// Syncs a file. Returns how many of the last bytes that were written may not be delivered.
    pub(super) fn deliver(&self) -> io::Result<u64> {
        match self.kind {
            Kind::File => self.sync().map(|()| 0),
            Kind::Pipe => Ok(rustix::io::ioctl_fionread(self)?),
            Kind::Socket => {
                let queued = queued_in_socket(self.as_fd())?;
                // A reader that leaves data unread resets the socket, and then its queue is emptied.
                let is_reset = closing_events(self, Some(&NO_WAIT)).contains(PollFlags::ERR);
                Ok(if is_reset { u64::MAX } else { queued })
            }
            Kind::Other => Ok(0),
        }
    }

    fn sync(&self) -> io::Result<()> {
        let mut failure = self.sync_failure.lock();
        if failure.is_none()
            && let Err(error) = self.file.sync_data()
        {
            *failure = Some(format!("cannot sync standard output: {error}"));
        }
        match &*failure {
            Some(why) => Err(io::Error::other(why.clone())),
            None => Ok(()),
        }
    }

    /// Waits until all that has been written is delivered. Returns false if the reader leaves first, or after a signal.
    pub async fn await_delivery(&self, clock: &dyn Clock) -> io::Result<bool> {
        if self.kind == Kind::File {
            let file = self.clone();
            return tokio::task::spawn_blocking(move || file.sync()).await?.map(|()| true);
        }
        let mut give_up_at = Duration::MAX;
        let mut polls = 0;
        loop {
            if is_signalled() {
                give_up_at = give_up_at.min(clock.elapsed() + GRACE);
            }
            // Ask this first: once the reader is gone, the count is final.
            let is_over = self.is_reader_gone() || clock.elapsed() >= give_up_at;
            if self.deliver()? == 0 {
                return Ok(true);
            }
            if is_over {
                return Ok(false);
            }
            polls += 1;
            clock.wait(POLLS.after(polls)).await;
        }
    }
}

impl AsFd for Destination {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// The events which show that the other end of a pipe or socket is closed, within `timeout`.
pub(super) fn closing_events(stream: impl AsFd, timeout: Option<&Timespec>) -> PollFlags {
    let mut watched = [PollFd::new(&stream, PollFlags::empty())];
    match rustix::io::retry_on_intr(|| rustix::event::poll(&mut watched, timeout)) {
        Ok(_) => watched[0].revents() & (PollFlags::ERR | PollFlags::HUP),
        Err(_) => PollFlags::empty(),
    }
}

/// Positions that wait for the delivery of the output before them, each with the length of that output.
#[derive(Debug, Default)]
pub struct Undelivered<T>(VecDeque<(u64, T)>);

impl<T: Default> Undelivered<T> {
    /// The positions that follow the first `bytes` of output, which is [`super::Output::accepted_bytes`].
    pub fn after(&mut self, bytes: u64) -> &mut T {
        if self.0.back().is_none_or(|(last, _)| *last != bytes) {
            self.0.push_back((bytes, T::default()));
        }
        let last = self.0.len() - 1;
        &mut self.0[last].1
    }

    /// Removes the positions that may be stored once `bytes` are delivered, the oldest first.
    pub fn take(&mut self, bytes: u64) -> impl DoubleEndedIterator<Item = T> {
        let count = self.0.partition_point(|(needed, _)| *needed <= bytes);
        self.0.drain(..count).map(|(_, positions)| positions)
    }

    pub fn last(&self) -> Option<&T> {
        self.0.back().map(|(_, positions)| positions)
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut().map(|(_, positions)| positions)
    }
}
