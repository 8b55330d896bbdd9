//! The copier's errors. Each message includes its causes, and gives the remedy if there is one.

use std::error::Error as _;
use std::io;
use std::num::TryFromIntError;
use std::path::{Path, PathBuf};

use klamm_client::denial::{is_denial, not_authorized_message};
use klamm_client::{BrokerError, ClientError, ClientOptions, ConsumeError};
use klamm_log_reader::backup::BackupError;
use klamm_metadata::RecordError;
use klamm_metadata::snapshot::SnapshotWriteError;
use klamm_protocol::{EncodeError, ErrorCode};
use klamm_record::BatchError;
use klamm_storage::backup::CATALOG_FILE;
use klamm_storage::disk::LockError;
use klamm_storage::{AppendError, Damage, DirectoryError, StorageError};
use klamm_types::{InvalidTopicName, Offset, TopicPartition};
use thiserror::Error;
use tokio::sync::AcquireError;
use tokio::task::JoinError;

/// Why a whole call to a source or a target has failed. It ends the copy, unless it [is transient](Self::is_transient).
#[derive(Debug, Error)]
pub enum CopyError {
    /// `message` names the missing permission.
    #[error("{message} ({})", code.name())]
    NotAuthorized { message: String, code: ErrorCode },
    #[error("{bootstrap} was cluster {before}, and is now cluster {now}")]
    ClusterReplaced { bootstrap: String, before: String, now: String },

    /// A log directory that is backed up cannot be read.
    #[error("{0}")]
    Source(String),
    #[error("{} is not a backup and is not empty: name a new or empty directory", .0.display())]
    NotABackup(PathBuf),
    #[error(
        "{} has been written to since its last backup, by a broker or by a command with -d, and cannot be continued: back \
         up into a new directory, and serve only copies of it",
        .0.display()
    )]
    BackupChanged(PathBuf),
    #[error("{} is in use by another process, probably another backup: wait until it ends", .0.display())]
    BackupInUse(PathBuf),
    #[error("a command has just used {}: run the backup again", .0.display())]
    BackupJustUsed(PathBuf),
    #[error(
        "{} is a backup of cluster {expected}, but this is cluster {found}: check -b or -d, or back up into a new directory",
        path.display()
    )]
    BackupOfOtherCluster { path: PathBuf, expected: String, found: String },
    #[error("the backup was not prepared")]
    BackupNotPrepared,
    /// The message of the error after which a backup, or one of its partitions, takes no more writes.
    #[error("{0}")]
    BackupStopped(String),
    #[error("the marker has disappeared")]
    MarkerMissing,
    #[error("{} has lost meta.properties: take it from another copy", .0.display())]
    MetaPropertiesMissing(PathBuf),
    #[error("{} is missing: take it from another copy of the backup, or back up into a new directory", .0.display())]
    LogMissing(PathBuf),
    #[error(
        "{} is not in {CATALOG_FILE}: take that file from another copy of the backup, or move the directory away",
        .0.display()
    )]
    LogNotInCatalog(PathBuf),
    #[error("{0}")]
    LogDamaged(Box<Damage>),
    #[error("the backup has no topic {0}")]
    UnknownTopic(String),
    #[error("the backup has no partition {0}")]
    UnknownPartition(TopicPartition),
    #[error("the log ends at offset {end}, not at {expected}")]
    UnexpectedEnd { end: Offset, expected: i64 },
    #[error("cannot write to {}: {cause}; make room, and the next run continues", path.display())]
    DiskFull { path: PathBuf, cause: String },

    #[error(
        "another producer has written at offset {offset} of the target; stop it, and restore under another name with \
         '--as', or save its records and then delete the topic and restore again"
    )]
    OtherProducer { offset: i64 },
    #[error("the target keeps rejecting the sequence number at offset {offset}; is another restore running?")]
    SequenceRejected { offset: i64 },
    #[error(
        "the target has replaced the timestamps from offset {offset} on; delete the topic, and restore again with \
         '--config message.timestamp.type=CreateTime'"
    )]
    TimestampsReplaced { offset: i64 },
    #[error(
        "the target refuses cleanup.policy={desired} and keeps {kept}, so the records are written, but retention stays off; \
         restore under another name with '--as', or accept that with '--config cleanup.policy={kept} --config retention.ms=-1'"
    )]
    PolicyRefused { desired: String, kept: String },
    #[error(
        "the target refuses {key}={desired} and keeps {kept}, by which it may delete restored records; allow that value \
         there, or accept the target's with '--config {key}={kept}'"
    )]
    RetentionRefused { key: &'static str, desired: String, kept: String },
    #[error("group {0} is in use: stop its members first")]
    GroupInUse(String),
    #[error("a record needs max.message.bytes={needed}, which the target does not accept: {source}")]
    RecordTooLarge { needed: i64, source: ClientError },

    #[error("{context}: {source}")]
    Context { context: String, source: Box<Self> },
    #[error("{0}")]
    Client(#[from] ClientError),
    #[error("{0}")]
    Consume(#[from] ConsumeError),
    #[error("{0}")]
    Backup(#[from] BackupError),
    #[error("{0}")]
    Read(#[from] ReadError),
    #[error("{0}")]
    Storage(#[from] StorageError),
    #[error("{0}")]
    Append(#[from] AppendError),
    #[error("{0}")]
    Trim(#[from] klamm_storage::ReadError),
    #[error("{0}")]
    Directory(#[from] DirectoryError),
    #[error("{0}")]
    Lock(#[from] LockError),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Batch(#[from] BatchError),
    #[error("{0}")]
    Encode(#[from] EncodeError),
    #[error("{0}")]
    Json(#[from] serde_json::Error),
    #[error("{0}")]
    MetadataRecord(#[from] RecordError),
    #[error("{0}")]
    Snapshot(#[from] SnapshotWriteError),
    #[error("{0}")]
    TopicName(#[from] InvalidTopicName),
    #[error("{0}")]
    Task(#[from] JoinError),
    #[error("{0}")]
    Semaphore(#[from] AcquireError),
    #[error("{0}")]
    Size(#[from] TryFromIntError),
}

impl CopyError {
    /// Names the permission that is missing, if `error` is a denial.
    pub(crate) fn explaining(
        error: ClientError,
        options: &ClientOptions,
        right: &str,
        resource: &str,
    ) -> Self {
        match error.code().filter(|code| is_denial(Some(*code))) {
            Some(code) => {
                Self::NotAuthorized { message: not_authorized_message(options, right, resource), code }
            }
            None => error.into(),
        }
    }

    /// Whether the same call may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Context { source, .. } => source.is_transient(),
            Self::Client(error) => error.is_transient(),
            _ => false,
        }
    }

    /// Whether a stored log is damaged.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Context { source, .. } => source.is_damage(),
            Self::Read(error) => error.is_damage(),
            error => matches!(error, Self::Storage(StorageError::Damaged(_)) | Self::LogDamaged(_)),
        }
    }

    /// The error of the operating system that has caused it.
    pub(crate) fn io_cause(&self) -> Option<&io::Error> {
        std::iter::successors(self.source(), |&cause| cause.source()).find_map(|cause| cause.downcast_ref())
    }
}

impl From<BrokerError> for CopyError {
    fn from(error: BrokerError) -> Self {
        Self::Client(error.into())
    }
}

/// Puts what was being done before the message of an error.
pub(crate) trait Context<T>: Sized {
    fn context(self, context: impl FnOnce() -> String) -> Result<T, CopyError>;

    /// As in "cannot write PATH".
    fn cannot(self, action: &str, path: &Path) -> Result<T, CopyError> {
        self.context(|| format!("cannot {action} {}", path.display()))
    }
}

impl<T, E: Into<CopyError>> Context<T> for Result<T, E> {
    fn context(self, context: impl FnOnce() -> String) -> Result<T, CopyError> {
        self.map_err(|error| CopyError::Context { context: context(), source: Box::new(error.into()) })
    }
}

/// Why one partition or topic cannot be copied. The others continue. The copier adds the partition's name to the text.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PartitionError {
    /// The copier pauses, gets the target's position and continues there.
    #[error("{0}")]
    Transient(String),
    /// The partition stops.
    #[error("{0}")]
    Permanent(String),
    /// The partition stops at a corrupt batch, or where records are lost.
    #[error("{0}")]
    Damaged(String),
}

impl PartitionError {
    pub(crate) fn stop(why: String, is_damage: bool) -> Self {
        if is_damage { Self::Damaged(why) } else { Self::Permanent(why) }
    }
}

impl From<ClientError> for PartitionError {
    fn from(error: ClientError) -> Self {
        if error.is_transient() {
            Self::Transient(error.to_string())
        } else {
            Self::Permanent(error.to_string())
        }
    }
}

/// Why a stored log cannot be restored.
#[derive(Debug, Error)]
pub enum ReadError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("{location}: the batch at offset {offset} cannot be restored: {source}")]
    Batch { location: String, offset: Offset, source: BatchError },
}

impl ReadError {
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Storage(error) => matches!(error, StorageError::Damaged(_)),
            Self::Batch { source, .. } => !matches!(source, BatchError::OldMagic { .. }),
        }
    }
}
