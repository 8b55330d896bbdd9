//! Delivery reports: the offsets of a batch, or the reason it failed.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, print_duration};

use super::error_codes::is_being_restored;
use crate::error::ClientError;

const FORGOTTEN: &str =
    "it may have forgotten the producer, as it does if timestamps are older than producer.id.expiration.ms";

/// A run of consecutive tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) first: u64,
    pub(super) count: u32,
}

/// The caller's tags of a batch's records, in order and run-length encoded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tags {
    runs: Vec<Run>,
}

impl Tags {
    #[inline]
    pub(super) fn push(&mut self, tag: u64) {
        match self.runs.last_mut() {
            Some(run) if run.first + u64::from(run.count) == tag => run.count += 1,
            _ => self.runs.push(Run { first: tag, count: 1 }),
        }
    }

    pub fn len(&self) -> usize {
        self.runs.iter().map(|run| run.count as usize).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = u64> + '_ {
        self.runs().flatten()
    }

    /// The tags as ranges of consecutive values.
    pub fn runs(&self) -> impl DoubleEndedIterator<Item = Range<u64>> + '_ {
        self.runs.iter().map(|run| run.first..run.first + u64::from(run.count))
    }

    /// The first `count` tags, and the rest.
    pub(super) fn split(&self, count: usize) -> (Self, Self) {
        let mut front = Self::default();
        let mut back = Self::default();
        for (index, tag) in self.iter().enumerate() {
            if index < count { front.push(tag) } else { back.push(tag) }
        }
        (front, back)
    }
}

/// The outcome of one batch, or of invalid records that were taken out of it. Every appended record is in exactly one of these.
#[derive(Debug, Clone)]
pub struct Delivery {
    pub topic: Arc<str>,
    pub partition: i32,
    pub tags: Tags,
    /// The batch as it was sent, without assigned offsets. Empty if it was never built.
    pub batch: Bytes,
    pub outcome: Result<Delivered, DeliveryError>,
}

/// What happens to records before they have an outcome.
#[derive(Debug, Clone)]
pub enum ProducerNotice {
    /// Records have waited for a noticeable time. This comes once for each outage.
    Waiting(WaitCause),
    Resumed {
        after: Duration,
    },
    /// See [`super::InvalidTimestamp::Replace`].
    TimestampsReplaced {
        tags: Tags,
        why: String,
    },
    /// See [`super::Producer::set_generated_time`].
    TimestampsRenewed,
    /// A batch was acknowledged after an attempt with an unknown outcome, and the offsets leave room for a first copy.
    MaybeDuplicated {
        tags: Tags,
        broker: Option<BrokerId>,
        cause: DuplicateCause,
    },
}

/// Why the broker may not have recognized a duplicate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DuplicateCause {
    NoIdempotence,
    /// The age of the batch's newest record. Below `producer.id.expiration.ms`, the broker has recognized it.
    Age(Duration),
    /// The batch has got a new producer id, because an earlier record was rejected.
    Renumbered,
    /// The broker has said that it does not know the producer.
    UnknownProducer,
}

#[derive(Debug, Clone)]
pub enum WaitCause {
    /// With the last error, if there was one.
    Broker(Option<String>),
    Leader(ClientError),
    /// With the broker's message.
    Space(String),
}

/// An acknowledged batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivered {
    /// The offset of the first record; `None` with acks=0, or for a duplicate of an old batch.
    pub base_offset: Option<i64>,
    /// The broker's timestamp, if the topic uses LogAppendTime.
    pub log_append_time_ms: Option<i64>,
}

/// Why a batch was not acknowledged.
#[derive(Debug, Clone)]
pub struct DeliveryError {
    pub cause: DeliveryCause,
    /// Whether the records may still be in the log, because an attempt had an unknown outcome.
    pub maybe_written: bool,
}

/// The final error of a batch.
#[derive(Debug, Clone)]
pub enum DeliveryCause {
    /// The broker rejected it.
    Rejected {
        code: ErrorCode,
        /// The broker's error message.
        message: Option<String>,
        /// Per-record errors: the index in the batch, and the message.
        records: Vec<(usize, String)>,
    },
    /// The broker rejected only these records of their batch. The others, and their transaction, go on.
    Invalid { code: ErrorCode, why: String },
    /// `delivery.timeout.ms` or `retries` was exceeded. `last` is the error of the last attempt.
    TimedOut { after: Duration, last: Option<String> },
    /// The broker has accepted a later batch first, and does not confirm this one.
    Overtaken,
    /// It is stored at this offset, which is after a later batch.
    Reordered { offset: i64 },
    /// A non-retriable client error.
    Client(ClientError),
    /// The transaction was aborted, by the caller or because another record failed.
    TransactionAborted,
    /// The broker's disk is full; this is its message.
    DiskFull(String),
    /// The partition is unavailable, and the producer stopped waiting for it.
    Unavailable(ClientError),
    /// The broker closes the connection on a request of this size.
    RequestTooLarge {
        size: usize,
        /// The broker's `socket.request.max.bytes`, if known.
        limit: Option<usize>,
    },
    /// Another batch had a fatal error; see [`super::Producer::halt_on_fatal_error`].
    Halted,
}

impl DeliveryError {
    /// The Kafka error code, if there is one.
    pub fn code(&self) -> Option<ErrorCode> {
        match &self.cause {
            DeliveryCause::Rejected { code, .. } | DeliveryCause::Invalid { code, .. } => Some(*code),
            DeliveryCause::Client(error) | DeliveryCause::Unavailable(error) => error.code(),
            DeliveryCause::DiskFull(_) => Some(ErrorCode::KafkaStorageError),
            _ => None,
        }
    }

    /// Whether the topic is read-only until a restore or a promotion has finished.
    pub fn is_being_restored(&self) -> bool {
        matches!(&self.cause, DeliveryCause::Rejected { code, message: Some(why), .. } if is_being_restored(*code, why))
    }

    /// Whether the records themselves are not acceptable, so that they would be rejected again.
    pub fn blames_records(&self) -> bool {
        use ErrorCode::{InvalidRecord, InvalidTimestamp, MessageTooLarge, RecordListTooLarge};
        matches!(self.cause, DeliveryCause::RequestTooLarge { .. })
            || matches!(
                self.code(),
                Some(InvalidRecord | InvalidTimestamp | MessageTooLarge | RecordListTooLarge)
            )
    }

    /// Whether every further batch would fail in the same way.
    pub fn is_fatal(&self) -> bool {
        match &self.cause {
            DeliveryCause::DiskFull(_) | DeliveryCause::Unavailable(_) => true,
            DeliveryCause::Client(error) => error.is_fatal(),
            _ => false,
        }
    }
}

impl fmt::Display for DeliveryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            DeliveryCause::Rejected { code, message, .. } => {
                let words = message.as_deref().filter(|words| !words.is_empty());
                write!(f, "{} ({})", words.unwrap_or(code.message()), code.name())?;
                if *code == ErrorCode::UnsupportedForMessageFormat {
                    let remedy = "'-X enable.idempotence=false' writes records without headers";
                    write!(f, "; the topic's message format predates Kafka 0.11: {remedy}")?;
                }
            }
            DeliveryCause::Invalid { code, why } => write!(f, "{why} ({})", code.name())?,
            DeliveryCause::TimedOut { after, last } => {
                write!(f, "not acknowledged within {}", print_duration(*after))?;
                if let Some(last) = last {
                    write!(f, ": {last}")?;
                }
            }
            DeliveryCause::Client(error) | DeliveryCause::Unavailable(error) => write!(f, "{error}")?,
            DeliveryCause::Overtaken => {
                write!(f, "the broker has accepted later records, and does not confirm these: {FORGOTTEN}")?;
            }
            DeliveryCause::Reordered { offset } => {
                return write!(f, "stored at offset {offset}, out of order after later records: {FORGOTTEN}");
            }
            DeliveryCause::TransactionAborted => f.write_str("transaction aborted")?,
            DeliveryCause::DiskFull(words) => f.write_str(words)?,
            DeliveryCause::RequestTooLarge { size, limit: Some(limit) } => write!(
                f,
                "request too large: {size} bytes, and the broker accepts at most {limit} (socket.request.max.bytes, \
                 which is set at broker startup)"
            )?,
            DeliveryCause::RequestTooLarge { size, limit: None } => write!(
                f,
                "the broker closes the connection on every attempt to send these {size} bytes: they probably exceed \
                 its socket.request.max.bytes"
            )?,
            DeliveryCause::Halted => f.write_str("not sent after an earlier error")?,
        }
        if self.maybe_written { f.write_str("; the records may still have been written") } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_kept_in_order_across_runs_and_splits() {
        let mut tags = Tags::default();
        let given = [1, 2, 3, 7, 8, 5];
        given.into_iter().for_each(|tag| tags.push(tag));
        assert_eq!(tags.iter().collect::<Vec<_>>(), given);
        assert_eq!((tags.len(), tags.runs.len()), (6, 3));
        let (front, back) = tags.split(4);
        assert_eq!(front.iter().collect::<Vec<_>>(), [1, 2, 3, 7]);
        assert_eq!(back.iter().collect::<Vec<_>>(), [8, 5]);
    }
}
