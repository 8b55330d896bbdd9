//! Controller errors. Those about a directory name the file and the remedy.

use std::path::PathBuf;

use klamm_metadata::snapshot::SnapshotWriteError;
use klamm_storage::{AppendError, NoSpace, StorageError, disk_full_hint};
use klamm_types::abbreviated_to;
use thiserror::Error;

/// Why the controller could not start, or its metadata log failed.
#[derive(Debug, Error)]
pub enum ControllerError {
    /// A standalone node found the metadata of a quorum with other voters.
    #[error(
        "{}: the quorum has the voters {voters:?}, so node {node_id} cannot run alone. Start it as a member, with \
        'klamm serve --node {node_id} --quorum ID@HOST:PORT,…' or its server.properties, beside a majority of the \
        voters, and give commands -b HOST:PORT. To make it a standalone node, first remove the others from the running \
        cluster with 'klamm cluster remove-voter' and 'klamm cluster unregister'. 'klamm consume TOPIC -d DIR' reads its \
        records without a quorum",
        file.display()
    )]
    OtherVoters {
        /// The file that lists the voters.
        file: PathBuf,
        voters: Vec<i32>,
        node_id: i32,
    },
    /// The voter with this node id has a different directory id.
    #[error(
        "{}: voter {node_id} has the directory id {found}, not {expected}: this directory is a copy or new; use the \
        original one",
        file.display()
    )]
    OtherDirectory {
        /// The file that lists the voter.
        file: PathBuf,
        node_id: i32,
        /// The voter's directory id.
        found: String,
        /// This directory's id.
        expected: String,
    },
    /// A standalone node found other registered brokers.
    #[error(
        "{}: the cluster has other brokers, {brokers:?}, and this node runs alone. Start it as a member, with \
        'klamm serve --node ID --quorum ID@HOST:PORT,…' or its server.properties, and give commands -b HOST:PORT. To \
        make it a standalone node, first remove the others from the running cluster with 'klamm cluster unregister'",
        file.display()
    )]
    OtherBrokers {
        /// The metadata log directory.
        file: PathBuf,
        brokers: Vec<i32>,
    },
    /// Topics have records in tiered storage, which klamm cannot read and Kafka would delete on reopening the
    /// directory.
    #[error(
        "{}: {} (remote.storage.enable=true), and klamm cannot read Apache Kafka's tier. It would lack these records, \
        and Apache Kafka would delete them once it has the directory back. Serve the directory with Apache Kafka, or \
        copy the topics from there into another cluster with 'klamm mirror'. If klamm has uploaded the records, write the \
        address of its tier into the file tier-url of the log directory",
        file.display(),
        tiered(topics)
    )]
    TieredTopics {
        /// The metadata log directory.
        file: PathBuf,
        topics: Vec<String>,
    },
    /// Written in a format that this version does not support.
    #[error("{}: {what}; use the version that wrote the file, or a newer klamm", file.display())]
    NewerFormat { file: PathBuf, what: String },
    /// The directory belongs to another cluster.
    #[error(
        "{}: unexpected cluster id {found}, expected {expected}; use a separate directory for each cluster",
        file.display()
    )]
    OtherCluster {
        /// The file that holds the cluster id.
        file: PathBuf,
        /// The id in the file.
        found: String,
        /// The id in `meta.properties`.
        expected: String,
    },
    /// A file is corrupt.
    #[error("{}: {why}", file.display())]
    Damaged { file: PathBuf, why: String },
    #[error("{}: {source}{}", file.display(), disk_full_hint(source))]
    Io { file: PathBuf, source: std::io::Error },
    /// The log could not be opened or written.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The log rejected an append.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// A snapshot could not be encoded.
    #[error("cannot write a metadata snapshot: {0}")]
    Snapshot(#[from] SnapshotWriteError),
    /// A record could not be encoded or applied.
    #[error("cannot write a metadata record: {0}")]
    Record(String),
    /// A thread could not be started, or the metadata log failed.
    #[error("{0}")]
    System(String),
}

impl ControllerError {
    /// What a snapshot lacked, if it was given up for that reason.
    pub(crate) fn no_space(&self) -> Option<NoSpace> {
        match self {
            Self::Io { source, .. } => NoSpace::in_error(source),
            _ => None,
        }
    }
}

/// The most topics listed in a message; a cluster may have thousands.
const TOPICS_NAMED_MAX: usize = 10;

fn tiered(topics: &[String]) -> String {
    let named = abbreviated_to(TOPICS_NAMED_MAX, topics.iter());
    match topics.len() {
        1 => format!("topic {named} has records in remote storage"),
        _ => format!("the topics {named} have records in remote storage"),
    }
}
