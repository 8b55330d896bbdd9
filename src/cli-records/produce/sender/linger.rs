//! When a batch that is not full is sent. A batch of one line is larger than its text, also with compression.

use std::time::Duration;

use klamm_client::ProducerOptions;
use klamm_record::Codec;

use super::{Sender, Transaction};
use crate::produce::args::Args;
use crate::produce::error::SendError;

const COMPRESSED_INTERVAL: Duration = Duration::from_secs(1);
/// A smaller file is not worth batches of its own.
const SEPARATE_FILE_BYTES_MIN: u64 = 16 << 10;

#[derive(Debug, Clone, Copy, Default)]
pub(in crate::produce) struct Linger {
    /// The least time between two unfilled batches of a partition, or two commits of a shipper that has caught up.
    pub(in crate::produce) interval: Duration,
    /// `--linger` also applies to a terminal.
    is_given: bool,
    /// No committed reader sees a shipper's lines any earlier. A linger of 0 still sends them at once.
    waits_for_commit: bool,
    has_own_times: bool,
}

impl Linger {
    pub(in crate::produce) fn new(args: &Args, producer: &ProducerOptions) -> Self {
        let waits_for_commit = args.ships() && args.linger.or(producer.linger) != Some(Duration::ZERO);
        let gathers =
            producer.codec != Codec::None && (waits_for_commit || producer.linger.is_none()) && !args.report;
        Self {
            interval: args.linger.or(gathers.then_some(COMPRESSED_INTERVAL)).unwrap_or_default(),
            is_given: args.linger.is_some(),
            waits_for_commit,
            has_own_times: args.timestamp_field.is_some() || args.format.is_some() || args.reads_json(),
        }
    }
}

impl Sender<'_> {
    /// Call it after each block of input, and after [`Self::linger_left`].
    pub(in crate::produce) fn keep_up(&mut self) -> Result<(), SendError> {
        self.report_deliveries()?;
        if !self.options.linger.waits_for_commit {
            self.producer.send_lingering();
        }
        self.transaction.as_mut().map_or(Ok(()), Transaction::check_time)
    }

    /// Call it before a wait for input. After a signal, SIGKILL may follow at any time.
    pub(in crate::produce) fn note_idle(&mut self, is_terminal: bool) {
        if (is_terminal && !self.options.linger.is_given) || self.session.interrupt.ends_input() {
            self.producer.send_open();
        }
    }

    /// The time until a batch is to be sent.
    pub(in crate::produce) fn linger_left(&self) -> Option<Duration> {
        self.producer.linger_left().filter(|_| !self.options.linger.waits_for_commit)
    }

    /// Call it before the first line of a file. A batch with the lines of two days would be read by every search for a time
    /// between them.
    pub(in crate::produce) fn separate_file(&mut self, size: u64) {
        if self.options.linger.has_own_times && size >= SEPARATE_FILE_BYTES_MIN {
            self.producer.send_open();
        }
    }
}
