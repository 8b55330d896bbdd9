//! Storage errors. `server` maps them to Kafka's error codes in one place.

use std::io;
use std::path::{Path, PathBuf};

use klamm_record::BatchError;
use klamm_types::{Offset, ProducerEpoch, ProducerId};
use thiserror::Error;

use crate::copy_space::NoSpace;
use crate::damage::Damage;

/// The log directory is offline: a write or sync failed, so the state on disk is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("log directory {} is offline: {why}", directory.display())]
pub struct DirectoryOffline {
    pub directory: PathBuf,
    /// The first failure.
    pub why: String,
}

impl DirectoryOffline {
    /// Whether the first failure was ENOSPC or EDQUOT.
    pub fn is_for_lack_of_space(&self) -> bool {
        let text_of = |number| io::Error::from_raw_os_error(number).to_string();
        [nix::libc::ENOSPC, nix::libc::EDQUOT].into_iter().any(|number| self.why.ends_with(&text_of(number)))
    }
}

#[derive(Debug, Error)]
pub enum StorageError {
    #[error("{action} {}: {source}{}", path.display(), disk_full_hint(source))]
    Io {
        /// The operation: `open`, `write`, `sync` …
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The whole log directory is offline until a restart.
    #[error(transparent)]
    Offline(#[from] DirectoryOffline),
    /// A file is corrupt, and recovery may not repair it.
    #[error("{}: {why}", path.display())]
    Corrupt {
        path: PathBuf,
        /// Includes the position, if there is one.
        why: String,
    },
    /// Records of a log are missing or cannot be read.
    #[error("{0}")]
    Damaged(Box<Damage>),
    /// The partition's log already exists.
    #[error("{} already exists", path.display())]
    Exists { path: PathBuf },
    /// The operation was rejected, for example because of an invalid path or a wrong topic id.
    #[error("{0}")]
    Rejected(String),
}

/// Whether the error is ENOSPC or EDQUOT.
pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The remedy to append to an ENOSPC, EDQUOT or EFBIG error; empty for other errors.
pub fn disk_full_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull => {
            ": free a few MiB there, or some inodes if 'df -i' shows none, and restart; then topics can be deleted and records trimmed"
        }
        io::ErrorKind::QuotaExceeded => {
            ": free a few MiB there and some inodes, or raise the quota, and restart; then topics can be deleted and records trimmed"
        }
        io::ErrorKind::FileTooLarge => ": raise the limit of a file's size ('ulimit -f'), and restart",
        _ => "",
    }
}

impl StorageError {
    /// Wraps an I/O error. One that carries [`DirectoryOffline`] becomes `Offline`.
    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| match source.get_ref().and_then(|inner| inner.downcast_ref::<DirectoryOffline>()) {
            Some(offline) => Self::Offline(offline.clone()),
            None => Self::Io { action, path, source },
        }
    }

    /// What a copy lacked, if it has given up for that reason.
    pub fn no_space(&self) -> Option<NoSpace> {
        match self {
            Self::Io { source, .. } => NoSpace::in_error(source),
            _ => None,
        }
    }

    /// Adds the size of the copy, if one of its writes was refused.
    #[must_use]
    pub fn of_copy(self, bytes_max: u64) -> Self {
        match (self.no_space(), self) {
            (Some(lack), Self::Io { action, path, .. }) => {
                Self::Io { action, path, source: lack.of_copy(bytes_max).into() }
            }
            (_, other) => other,
        }
    }

    pub fn corrupt(path: &Path, why: impl Into<String>) -> Self {
        Self::Corrupt { path: path.to_owned(), why: why.into() }
    }
}

#[derive(Debug, Error)]
pub enum ReadError {
    /// OFFSET_OUT_OF_RANGE.
    #[error("offset {requested} is out of range: {start} to {end}")]
    OutOfRange {
        requested: Offset,
        /// The log start offset.
        start: Offset,
        /// The log end offset.
        end: Offset,
    },
    /// The offset exists only in tiered storage.
    #[error("offset {requested} is not on this disk: the local log start offset is {start}")]
    NotLocal {
        requested: Offset,
        /// The local log start offset.
        start: Offset,
    },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Why an append failed. Nothing was appended, except after `Storage`: the state on disk is then unknown, and the
/// directory is offline.
#[derive(Debug, Error)]
pub enum AppendError {
    /// The bytes are not complete batches.
    #[error("batch at byte {position}: {source}")]
    Batch {
        /// The batch's position in the input.
        position: usize,
        source: BatchError,
    },
    #[error("a batch of {size} bytes does not fit into a segment of {segment_bytes}")]
    LargerThanSegment { size: usize, segment_bytes: u64 },
    /// The sequence number does not follow the producer's last one, and the batch is not one of its last five.
    #[error(
        "out of order sequence number for producer {producer_id}: got {sequence}, the last was {}",
        last_sequence.map_or_else(|| "none".to_owned(), |last| last.to_string())
    )]
    OutOfOrderSequence {
        producer_id: ProducerId,
        /// The first sequence of the batch.
        sequence: i32,
        /// The last sequence in the log.
        last_sequence: Option<i32>,
    },
    /// The producer was fenced by a newer epoch.
    #[error(
        "epoch {epoch} of producer {producer_id} is fenced by {current}; if that persists after damage to \
         __transaction_state, use a new transactional ID"
    )]
    InvalidProducerEpoch {
        producer_id: ProducerId,
        /// The batch's epoch.
        epoch: ProducerEpoch,
        /// The epoch in the log.
        current: ProducerEpoch,
    },
    /// A marker from an older transaction coordinator.
    #[error("coordinator epoch {epoch} of producer {producer_id} is fenced by {current}")]
    CoordinatorFenced {
        producer_id: ProducerId,
        /// The marker's coordinator epoch.
        epoch: i32,
        /// The coordinator epoch in the log.
        current: i32,
    },
    /// A non-transactional batch from a producer with an open transaction.
    #[error(
        "producer {producer_id} sent a non-transactional batch, but has a transaction open since offset {since}"
    )]
    InvalidTransactionState {
        producer_id: ProducerId,
        /// The first offset of the open transaction.
        since: Offset,
    },
    /// The first batch of a transaction that the coordinator has not verified, or that has ended since.
    #[error("the batch of producer {producer_id} is not part of an open transaction")]
    Unverified { producer_id: ProducerId },
    /// A follower received an offset that it already has, or decreasing offsets.
    #[error("offset {offset} cannot be appended: the log ends at {expected}")]
    UnexpectedOffset {
        /// The base offset of the batch.
        offset: Offset,
        /// The lowest acceptable base offset.
        expected: Offset,
    },
    /// Only the space reserved for the node's own files is left.
    #[error(
        "the disk is full: records are rejected until space is freed; delete topics, trim records or set a retention"
    )]
    DiskFull,
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl From<Damage> for StorageError {
    fn from(damage: Damage) -> Self {
        Self::Damaged(Box::new(damage))
    }
}
