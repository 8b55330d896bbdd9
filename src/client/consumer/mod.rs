//! A consumer of manually assigned partitions. It reads each in order, from a start offset to an optional end offset.
//!
//! One fetcher task for each leader prefetches into a bounded queue. The caller receives complete batches with verified
//! CRCs; [`Fetched::read`] iterates over their records without copying and skips aborted transactions.
//!
//! After log truncation, reading resumes at the offset where the logs diverge (KIP-320). A topic that was deleted and
//! recreated is read from the beginning.
//!
//! End offsets are exact: a partition ends when every offset below its end has been passed, whether it holds a record,
//! a transaction marker or a compaction gap. An empty response alone does not prove a gap (see [`crate::EmptyFetch`]).

mod epoch_history;
mod fetched;
mod fetcher;
mod legacy;
mod partition_state;
mod prefilter;
mod recent;
mod router;
mod skipping;
#[cfg(test)]
mod tests;
mod transaction_wait;
mod validation;

use std::ops::Range;

pub use fetched::{Fetched, ReadState};
use klamm_protocol::ErrorCode;
use klamm_record::BatchError;
use klamm_types::{TopicPartition, Uuid, task};
pub use legacy::up_convert;
pub use prefilter::{Prefilter, Required};
use thiserror::Error;
use tokio::sync::mpsc;
pub use transaction_wait::TransactionWait;

use crate::cluster::Cluster;
use crate::config::ConsumerOptions;
use crate::error::ClientError;

/// The capacity of the event queue. Each event has at most `fetch.max.bytes`, and typically
/// `max.partition.fetch.bytes`.
const WAITING_MAX: usize = 4;

/// A partition to be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    pub partition: TopicPartition,
    /// The topic that the offsets belong to; zero means whichever topic has the name.
    pub topic_id: Uuid,
    /// The first offset.
    pub start: i64,
    /// The committed leader epoch of the preceding record, if known.
    pub start_epoch: Option<i32>,
    /// The exclusive end offset; `None` follows the log.
    pub end: Option<i64>,
}

/// An event from a [`Consumer`].
#[derive(Debug)]
pub enum ConsumerEvent {
    Data(Fetched),
    /// A partition has reached its end offset.
    Ended(TopicPartition),
    /// The position was out of range or beyond a truncation; reading continues at `to`.
    PositionReset {
        partition: TopicPartition,
        from: i64,
        to: i64,
    },
    /// The topic was deleted and recreated. The following data is from the beginning of the new topic.
    TopicRecreated {
        partition: TopicPartition,
        /// The new topic id; zero if the cluster has no topic ids.
        topic_id: Uuid,
    },
    /// A partition is temporarily unreadable and is being retried. Sent with [`ConsumerOptions::retries_forever`], and
    /// when the broker cannot read its tier.
    Delayed(TopicPartition, ClientError),
    /// An open transaction has long hidden the records from this offset on.
    Blocked(TopicPartition, i64),
    /// An anomaly in a log directory; reading continues.
    Warning(TopicPartition, String),
    /// Records are corrupt or missing; reading continues after them.
    Damage(TopicPartition, Loss),
    /// Part of a log directory could not be read; reading continues, and the result is incomplete.
    Failure(TopicPartition, Loss),
    /// A partition has failed permanently.
    Failed(TopicPartition, ConsumeError),
}

/// Records that a reader has had to skip.
#[derive(Debug, Error)]
#[error("{message}")]
pub struct Loss {
    /// Whether their bytes have changed. Otherwise they are missing.
    pub is_corrupt: bool,
    /// Empty if unknown.
    pub offsets: Range<i64>,
    pub message: String,
}

/// Why a partition failed permanently.
#[derive(Debug, Clone, Error)]
pub enum ConsumeError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A non-retriable error code in the Fetch response.
    #[error("{} ({})", .0.message(), .0.name())]
    Rejected(ErrorCode),
    #[error("offset {offset} is out of range (auto.offset.reset=none)")]
    OutOfRange { offset: i64 },
    /// Records that were already consumed have been truncated.
    #[error(
        "the log was truncated to offset {agreed}, before the position {offset} (auto.offset.reset=none)"
    )]
    LogTruncated {
        offset: i64,
        /// The offset at which the leader's log diverges.
        agreed: i64,
    },
    #[error(
        "the log was truncated while it was being read: it ends at offset {now}, and no longer at {before}"
    )]
    EndLost { before: i64, now: i64 },
    #[error("the topic was deleted and recreated while it was being read")]
    TopicRecreated,
    /// The log directory cannot be read.
    #[error("{0}")]
    Unreadable(String),
    /// The same, because a segment has a corrupt batch. The text has the remedies.
    #[error("{0}")]
    CorruptSegment(String),
    /// A corrupt batch in a log directory.
    #[error("the batch at or after offset {offset} is corrupt: {source}")]
    Damaged { offset: i64, source: BatchError },
    /// A corrupt batch that a broker sent or reported.
    #[error("the batch at or after offset {offset} is corrupt: {why}")]
    Corrupt {
        offset: i64,
        /// The offset after the batch, if known.
        next: Option<i64>,
        why: String,
    },
}

impl ConsumeError {
    pub fn is_corruption(&self) -> bool {
        matches!(self, Self::CorruptSegment(_) | Self::Damaged { .. } | Self::Corrupt { .. })
    }
}

/// Reads assigned partitions. Dropping it stops its tasks.
pub struct Consumer {
    pulled: mpsc::Receiver<ConsumerEvent>,
    left: usize,
}

impl Consumer {
    /// Starts reading, on the current runtime.
    pub fn start(cluster: &Cluster, options: &ConsumerOptions, assignments: Vec<Assignment>) -> Self {
        let (events, pulled) = mpsc::channel(WAITING_MAX);
        let left = assignments.len();
        if options.skips_corrupt {
            let options = ConsumerOptions { skips_corrupt: false, ..options.clone() };
            task::spawn(skipping::run(cluster.clone(), options, assignments, events));
            return Self { pulled, left };
        }
        task::spawn(router::run(cluster.clone(), options.clone(), assignments, events));
        Self { pulled, left }
    }

    /// A consumer of `count` partitions whose events come from another source.
    pub fn from_channel(pulled: mpsc::Receiver<ConsumerEvent>, count: usize) -> Self {
        Self { pulled, left: count }
    }

    /// The next event; `None` once every partition has ended or failed.
    pub async fn next(&mut self) -> Option<ConsumerEvent> {
        if self.left == 0 {
            return None;
        }
        let pulled = self.pulled.recv().await;
        self.count(pulled.as_ref());
        pulled
    }

    /// The next event, if one is queued.
    pub fn try_next(&mut self) -> Option<ConsumerEvent> {
        let pulled = self.pulled.try_recv().ok();
        self.count(pulled.as_ref());
        pulled
    }

    /// Stops reading. The events that are already queued can still be taken.
    pub fn close(&mut self) {
        self.pulled.close();
    }

    /// Whether every partition has ended or failed.
    pub fn is_over(&self) -> bool {
        self.left == 0
    }

    fn count(&mut self, pulled: Option<&ConsumerEvent>) {
        if let Some(ConsumerEvent::Ended(_) | ConsumerEvent::Failed(..)) = pulled {
            self.left = self.left.saturating_sub(1);
        }
    }
}
