//! Why a command cannot use the broker of a log directory.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::ConfigError;
use klamm_storage::StorageError;
use klamm_types::print_duration;
use thiserror::Error;

use super::preflight::UnwritablePartition;
use crate::error::{StartError, StopError};

#[derive(Debug, Error)]
pub enum EmbeddedError {
    /// The directory was removed or emptied while the command was running.
    #[error("{} is not a log directory: it has neither meta.properties nor partitions", .0.display())]
    NotLogDirectory(PathBuf),
    /// In this process or in another that held the lock while this command was running.
    #[error("log directory {} was taken offline while this command was using it: {why}", dir.display())]
    WriteFailed { dir: PathBuf, why: String },
    #[error(transparent)]
    Unwritable(#[from] UnwritablePartition),
    /// The lock holder does not share the directory.
    #[error("{} is in use by another broker{}: {remedy}", dir.display(), pid_of(*pid))]
    InUse { dir: PathBuf, pid: Option<i32>, remedy: String },
    #[error("{} is in use by another process{}, which rejected the request: {why}", dir.display(), pid_of(*pid))]
    Rejected { dir: PathBuf, pid: Option<i32>, why: String },
    #[error(
        "{}: the process at its socket{} runs as uid {uid}, which has no write access to the directory",
        dir.display(),
        pid_of(*pid)
    )]
    Untrusted { dir: PathBuf, pid: Option<i32>, uid: u32 },
    /// `address` is where the lock holder serves clients, if it is a broker that has no socket in the directory.
    #[error(
        "{} is in use by another process{}, which has not responded for {} (--timeout): it is suspended, \
        'verify --repair' or on another machine, or the file system has no sockets, so that only one command can write at a \
        time. Resume or stop it{}",
        dir.display(),
        pid_of(*pid),
        print_duration(*timeout),
        address.as_ref().map(|address| format!(", or use -b {address}")).unwrap_or_default()
    )]
    Unresponsive { dir: PathBuf, pid: Option<i32>, timeout: Duration, address: Option<String> },
    /// The lock holder accepted the request and could not carry it out.
    #[error("{}: {why}", dir.display())]
    RequestFailed { dir: PathBuf, why: String },
    #[error(transparent)]
    Start(#[from] StartError),
    /// A failed start whose error does not name the directory itself.
    #[error("{}: {source}", dir.display())]
    StartIn { dir: PathBuf, source: StartError },
    #[error(transparent)]
    Stop(#[from] StopError),
    #[error("the broker has stopped")]
    Stopped,
    #[error("the broker has panicked")]
    Panicked,
    #[error("the command has ended")]
    CommandEnded,
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Io(#[from] io::Error),
    /// One failure, reported to every task that waits for the broker.
    #[error(transparent)]
    Shared(Arc<Self>),
}

pub(super) fn pid_of(pid: Option<i32>) -> String {
    pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
}
