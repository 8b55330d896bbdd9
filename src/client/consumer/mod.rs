//! Records from partitions, in order, from an offset to an offset or without end.
//!
//! Partitions are assigned, not negotiated. One task a leader fetches ahead while the caller still works on
//! what came before; what waits is bounded. What arrives is whole batches with a checked CRC; [`Fetched::read`]
//! lends the records out of them without a copy and leaves out what a transaction took back.
//!
//! A leader whose log is not the one that was read, since records were taken back, says how far the two agree:
//! reading goes on there (KIP-320). A topic that was deleted and made again is another one: it is read from its
//! beginning.
//!
//! An end is exact: a partition is over when every offset below its end has been passed, whether records,
//! markers or holes stand there. That an answer has no records is no hole yet (`empty_fetch`).

mod empty_fetch;
mod epoch_history;
mod fetched;
mod fetcher;
mod legacy;
mod partition_state;
mod router;
#[cfg(test)]
mod tests;
mod validation;

use std::time::Duration;

pub(crate) use empty_fetch::is_remote;
pub use fetched::{Fetched, Reading};
use klamm_protocol::ErrorCode;
use klamm_record::BatchError;
use klamm_types::{TopicPartition, Uuid, print_duration, task};
pub use legacy::in_batches;
use thiserror::Error;
use tokio::sync::mpsc;

use crate::cluster::Cluster;
use crate::config::ConsumerOptions;
use crate::error::ClientError;

/// So many answers may wait for the caller; each is at most `fetch.max.bytes`, typically
/// `max.partition.fetch.bytes`.
const WAITING_MAX: usize = 4;

/// A partition to be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    pub partition: TopicPartition,
    /// The topic that the offsets count in; zero for the one that has the name.
    pub topic_id: Uuid,
    /// The first offset.
    pub start: i64,
    /// The leader epoch of the record before it, as it was committed; `None` where it is not known.
    pub start_epoch: Option<i32>,
    /// Behind the last offset; `None` reads on as records come.
    pub end: Option<i64>,
}

/// What a consumer tells.
#[derive(Debug)]
pub enum Pulled {
    Data(Fetched),
    /// A partition is read to its end.
    Ended(TopicPartition),
    /// Offsets that were asked for are no more (or not yet) there; reading goes on elsewhere.
    Jumped {
        partition: TopicPartition,
        from: i64,
        to: i64,
    },
    /// The topic was deleted and made again: what comes next is of the new one, from its beginning.
    MadeAgain {
        partition: TopicPartition,
        /// The new topic; zero where the cluster gives topics no ids.
        topic_id: Uuid,
    },
    /// A partition cannot be read for now, which may pass: it is tried on. Only a patient consumer says so
    /// ([`ConsumerOptions::is_patient`]).
    Delayed(TopicPartition, ClientError),
    /// Something in a log directory is odd; reading goes on.
    Warning(TopicPartition, String),
    /// Records in a log directory are damaged or missing; reading goes on behind them.
    Damage(TopicPartition, String),
    /// Something in a log directory could not be read; reading goes on, and the result is incomplete.
    Failure(TopicPartition, String),
    /// A partition cannot be read on.
    Failed(TopicPartition, ConsumeError),
}

/// Why a partition cannot be read on.
#[derive(Debug, Clone, Error)]
pub enum ConsumeError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The broker says so.
    #[error("{} ({})", .0.message(), .0.name())]
    Refused(ErrorCode),
    /// The offset is not there, and nobody said where to go on.
    #[error("offset {offset} is out of range (auto.offset.reset=none)")]
    OutOfRange {
        /// The offset asked for.
        offset: i64,
    },
    /// Records that were read are no more, and nobody said where to go on.
    #[error(
        "the log was truncated to offset {agreed}, before the position {offset} (auto.offset.reset=none)"
    )]
    LogTruncated {
        /// The offset asked for.
        offset: i64,
        /// How far the leader's log is the one that was read.
        agreed: i64,
    },
    /// What was to be read to an end is gone.
    #[error("the topic was deleted and recreated while it was being read")]
    MadeAgain,
    /// The broker has records there and does not send them.
    #[error("the broker did not deliver the records at offset {offset} within {}", print_duration(*.after))]
    Undelivered {
        /// The offset asked for.
        offset: i64,
        /// How long it was asked.
        after: Duration,
    },
    /// The directory cannot be read.
    #[error("{0}")]
    Unreadable(String),
    /// What came is no batch, or not the one that was written.
    #[error("the batch at or after offset {offset} is corrupt: {source}")]
    Damaged {
        /// Where it was looked for.
        offset: i64,
        /// What is wrong with it.
        source: BatchError,
    },
    /// The same, as a broker has sent it or has said so.
    #[error("the batch at or after offset {offset} is corrupt: {why}")]
    Corrupt {
        /// Where it was looked for.
        offset: i64,
        /// Where reading can continue behind it, if that is known.
        next: Option<i64>,
        why: String,
    },
}

/// Reads partitions. Dropping it stops everything.
pub struct Consumer {
    pulled: mpsc::Receiver<Pulled>,
    left: usize,
}

impl Consumer {
    /// Starts reading, on the current runtime.
    #[must_use]
    pub fn start(cluster: &Cluster, options: &ConsumerOptions, assignments: Vec<Assignment>) -> Self {
        let (events, pulled) = mpsc::channel(WAITING_MAX);
        let left = assignments.len();
        task::spawn(router::run(cluster.clone(), options.clone(), assignments, events));
        Self { pulled, left }
    }

    /// A consumer of `count` partitions that something else reads.
    #[must_use]
    pub fn from_channel(pulled: mpsc::Receiver<Pulled>, count: usize) -> Self {
        Self { pulled, left: count }
    }

    /// What comes next; `None` once every partition has ended or failed.
    pub async fn next(&mut self) -> Option<Pulled> {
        if self.left == 0 {
            return None;
        }
        let pulled = self.pulled.recv().await;
        self.count(pulled.as_ref());
        pulled
    }

    /// What is there without waiting.
    pub fn try_next(&mut self) -> Option<Pulled> {
        let pulled = self.pulled.try_recv().ok();
        self.count(pulled.as_ref());
        pulled
    }

    /// Whether every partition has ended or failed.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.left == 0
    }

    fn count(&mut self, pulled: Option<&Pulled>) {
        if let Some(Pulled::Ended(_) | Pulled::Failed(..)) = pulled {
            self.left = self.left.saturating_sub(1);
        }
    }
}
