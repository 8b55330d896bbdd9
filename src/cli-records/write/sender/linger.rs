//! When a batch that is not full is sent. A batch of one line is larger than its text, also with compression.

use std::time::Duration;

use klamm_client::InputState;

use super::{Sender, Transaction};
use crate::write::error::SendError;

/// A smaller file is not worth batches of its own.
const SEPARATE_FILE_BYTES_MIN: u64 = 16 << 10;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Linger {
    /// The least time between two unfilled batches of a partition, or two commits of a shipper that has caught up.
    pub(crate) interval: Duration,
    /// `--linger` also applies to a terminal.
    pub(crate) is_given: bool,
    /// No committed reader sees a shipper's lines any earlier. A linger of 0 still sends them at once.
    pub(crate) waits_for_commit: bool,
    pub(crate) has_own_times: bool,
}

impl Sender<'_> {
    /// Call it after each block of input, and after [`Self::linger_left`].
    pub(crate) fn keep_up(&mut self) -> Result<(), SendError> {
        self.report_deliveries()?;
        if !self.options.linger.waits_for_commit {
            self.producer.send_lingering();
        }
        self.transaction.as_mut().map_or(Ok(()), Transaction::check_time)
    }

    /// Call it before a wait for input. After a signal, SIGKILL may follow at any time.
    pub(crate) fn note_idle(&mut self, is_terminal: bool) {
        self.set_input(InputState::Awaited);
        if (is_terminal && !self.options.linger.is_given) || self.session.interrupt.ends_input() {
            self.producer.send_open();
        }
    }

    /// `--linger` bounds the delay of a line, so with it no batch is held for input that is ready.
    pub(super) fn set_input(&mut self, state: InputState) {
        self.producer.set_input(if self.options.linger.is_given { InputState::Awaited } else { state });
    }

    /// The time until a batch is to be sent.
    pub(crate) fn linger_left(&self) -> Option<Duration> {
        self.producer.linger_left().filter(|_| !self.options.linger.waits_for_commit)
    }

    /// Call it before the first line of a file. A batch with the lines of two days would be read by every search for a time
    /// between them.
    pub(crate) fn separate_file(&mut self, size: u64) {
        if self.options.linger.has_own_times && size >= SEPARATE_FILE_BYTES_MIN {
            self.producer.send_open();
        }
    }
}
