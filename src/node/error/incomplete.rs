//! The ways in which a node's log directories can be inconsistent with its metadata, each with its remedy.

use std::path::PathBuf;

use klamm_server::AbsentDirectory;
use klamm_types::{Offset, TopicPartition, Uuid, abbreviated_list};
use thiserror::Error;

/// Why serving the directories would lose or hide records.
#[derive(Debug, Error)]
pub enum Incomplete {
    #[error(
        "the metadata log is in {found}, not in {expected}: name {found} first (-d, log.dirs), or as metadata.log.dir",
        found = found.display(),
        expected = expected.display()
    )]
    MetadataElsewhere { found: PathBuf, expected: PathBuf },
    /// There is no metadata, although a node has served from `used`.
    #[error(
        "{dir} is missing or empty, but {used} has been used by a node, and an empty cluster would hide its \
        partitions. If the node has several directories, mount all of them and give them to 'klamm serve', the one with \
        the metadata log first; commands then take -b HOST:PORT",
        dir = dir.display(),
        used = used.display()
    )]
    NoMetadata { dir: PathBuf, used: PathBuf },
    /// The metadata log has lost records that were synced; `evidence` are the files that show it.
    #[error(
        "{}: the metadata log can be read up to offset {end}, but it had reached offset {reached}: it is truncated \
        or corrupt. To continue without the lost changes to topics, \
        configurations and ACLs, if they created no partition, remove {}",
        dir.display(),
        paths(evidence)
    )]
    MetadataTruncated { dir: PathBuf, end: Offset, reached: Offset, evidence: Vec<PathBuf> },
    /// Partition directories have records, but the metadata neither has nor has deleted their partitions.
    #[error(
        "there are records in {}, but the metadata log in {} has no such partition: it is truncated, is older than \
        the records, or belongs to another node. Move what does not belong here out of \
        the log directory; 'klamm dump-segment' reads the records there",
        paths(dirs),
        metadata.display()
    )]
    UnknownPartitions { dirs: Vec<PathBuf>, metadata: PathBuf },
    /// A partition directory has records, but not the id of its topic.
    #[error(
        "{} does not have the id of topic {topic}, so the records beside it would be set aside as stray. If they are this \
        topic's, write the lines 'version: 0' and 'topic_id: {id}' into the file; otherwise move the partition out of the \
        log directory",
        file.display()
    )]
    TopicId { file: PathBuf, topic: String, id: Uuid },
    /// Partitions are on a disk that was not given.
    #[error(
        "{}. Mount its disk, and give all directories of the node to 'klamm serve' (-d FIRST -d SECOND …); commands \
        then take -b HOST:PORT",
        abbreviated_list(.0.iter())
    )]
    AbsentDirectories(Vec<AbsentDirectory>),
    /// Partitions are on a missing disk, and the node has no other log directory.
    #[error(
        "{}. No log directory is left, since nothing is in {}, and records written there would be hidden once the disk \
        is back. Mount it. If it is permanently lost, create an empty directory there for each of its partitions",
        abbreviated_list(absent.iter()),
        paths(empty)
    )]
    NoLogDirectory { empty: Vec<PathBuf>, absent: Vec<AbsentDirectory> },
    #[error(
        "{} is missing or has no directory.id, so the owner of this directory is unknown. Write \
        it by hand with the lines version=1, cluster.id=ID (as in another directory of this node, if it has one), \
        node.id={node_id} and directory.id={}",
        file.display(),
        directory_id.as_deref().unwrap_or("ID (from the broker's registration in the metadata log)")
    )]
    NoProperties { file: PathBuf, node_id: i32, directory_id: Option<String> },
    /// Partitions are in none of the directories, and the metadata does not say where they were.
    #[error(
        "none of the given directories has {}, and a log directory of this node seems to be missing{}. Mount its disk, \
        and give all directories to 'klamm serve'. If it is permanently lost, create an empty directory for each \
        such partition",
        abbreviated_list(partitions.iter()),
        directories.iter().map(|id| format!(" (directory.id={id})")).collect::<String>()
    )]
    Unlocated { partitions: Vec<TopicPartition>, directories: Vec<Uuid> },
    /// Partition directories are missing or empty, although checkpoints show that they had records.
    #[error("records are lost: {} had records, but is now missing or empty", paths(dirs))]
    PartitionsLost { dirs: Vec<PathBuf> },
    /// Partition directories are missing, and so are the files that would show whether they had records.
    #[error("{} is missing, and so are the checkpoints, as in an incomplete copy", paths(dirs))]
    PartitionsNotCopied { dirs: Vec<PathBuf> },
    /// A broker of a cluster has lost partition directories, and no other replica of those is in sync.
    #[error(
        "{} is missing or half repaired, and was the last in-sync replica: as the leader, it would make the others drop \
        their records. If you have moved it aside, move it back",
        paths(dirs)
    )]
    LeaderLost { dirs: Vec<PathBuf> },
}

fn paths(paths: &[PathBuf]) -> String {
    abbreviated_list(paths.iter().map(|path| path.display()))
}
