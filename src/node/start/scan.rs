//! Scans one log directory without locking, creating or changing anything.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use klamm_storage::checkpoint::{
    CLEAN_SHUTDOWN_FILE, HIGH_WATERMARK_FILE, LOCK_FILE, META_PROPERTIES_FILE, MetaProperties,
    PARTITION_METADATA_FILE, RECOVERY_POINT_FILE, parse_clean_shutdown, parse_offsets,
    parse_partition_metadata,
};
use klamm_storage::disk::read_small;
use klamm_storage::listing::{Listing, Role};
use klamm_storage::log_files::Suffix;
use klamm_storage::{DirKind, DirectoryError, Disk, OffsetCheckpoints, PartitionDir, StorageError};
use klamm_types::{METADATA_TOPIC, Offset, Order as _, TopicPartition, Uuid};

/// The checkpoints that list every log of a directory.
const CHECKPOINTS: [&str; 2] = [RECOVERY_POINT_FILE, HIGH_WATERMARK_FILE];

/// The contents of one log directory. A missing directory is empty.
#[derive(Debug, Default)]
pub(super) struct DirectoryScan {
    pub(super) path: PathBuf,
    pub(super) meta: Option<MetaProperties>,
    /// The broker epoch in `.kafka_cleanshutdown`.
    pub(super) clean_epoch: Option<i64>,
    pub(super) has_metadata_log: bool,
    has_checkpoints: bool,
    /// The partition directories, except deleted and stray ones.
    pub(super) logs: Vec<PartitionDir>,
}

impl DirectoryScan {
    pub(super) fn read(disk: &dyn Disk, path: &Path) -> Result<Self, DirectoryError> {
        let mut scan = Self { path: path.to_owned(), ..Self::default() };
        let entries = match disk.list(path) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(scan),
            Err(error) if error.kind() == ErrorKind::NotADirectory => {
                return Err(StorageError::Rejected(format!("{} is not a directory", path.display())).into());
            }
            Err(error) => return Err(unreadable(path)(error).into()),
        };
        scan.has_checkpoints = entries.iter().any(|entry| CHECKPOINTS.contains(&entry.name.as_str()));
        let dirs = entries.iter().filter(|entry| entry.is_dir);
        for dir in dirs.filter_map(|entry| PartitionDir::parse(&path.join(&entry.name))) {
            match dir.kind {
                DirKind::Current if dir.partition.topic.as_str() == METADATA_TOPIC => {
                    scan.has_metadata_log |= has_records(disk, &dir.path)?;
                }
                DirKind::Current | DirKind::Future => scan.logs.push(dir),
                DirKind::Deleted | DirKind::Stray => {}
            }
        }
        scan.logs.order_by(|one, other| one.partition.cmp(&other.partition));
        let file = path.join(META_PROPERTIES_FILE);
        let meta =
            read_small(disk, &file).map_err(unreadable(&file))?.map(|bytes| MetaProperties::parse(&bytes));
        scan.meta = meta.transpose().map_err(|source| DirectoryError::Properties { path: file, source })?;
        // 'rm -r DIR/*' leaves `.kafka_cleanshutdown` behind, which means nothing in an unformatted directory.
        if scan.meta.is_some() {
            let file = path.join(CLEAN_SHUTDOWN_FILE);
            let mark = read_small(disk, &file).map_err(unreadable(&file))?;
            scan.clean_epoch = mark.map(|bytes| parse_clean_shutdown(&bytes));
        }
        Ok(scan)
    }

    pub(super) fn id(&self) -> Option<Uuid> {
        self.meta.as_ref()?.directory_id
    }

    pub(super) fn is_new(&self) -> bool {
        self.meta.is_none() && self.logs.is_empty() && !self.has_metadata_log
    }

    /// Whether a node has served from it. An interrupted start, or formatting, leaves only `meta.properties`.
    pub(super) fn was_served(&self) -> bool {
        self.clean_epoch.is_some() || self.meta.is_some() && self.has_checkpoints
    }

    /// Whether it lacks files that no crash takes. The checkpoints alone do not show that: an operator removes them to accept a
    /// loss, and before version 0.6.0 a broker wrote the first one only after some seconds.
    pub(super) fn is_incomplete_copy(&self, disk: &dyn Disk) -> bool {
        let lacks_lock_file = matches!(disk.stat(&self.path.join(LOCK_FILE)), Ok(None));
        lacks_lock_file && OffsetCheckpoints::are_missing(disk, &self.path).unwrap_or(false)
    }

    pub(super) fn has_records(&self, disk: &dyn Disk) -> bool {
        self.logs.iter().any(|log| has_records(disk, &log.path).unwrap_or(true))
    }

    /// The partitions that have records according to its checkpoints, each with the checkpoint file.
    pub(super) fn checkpointed(&self, disk: &dyn Disk) -> Vec<(TopicPartition, PathBuf)> {
        let mut found = Vec::new();
        for file in CHECKPOINTS.map(|name| self.path.join(name)) {
            // An unreadable checkpoint is reported when the directory is opened.
            let offsets = read_small(disk, &file).ok().flatten().and_then(|bytes| parse_offsets(&bytes).ok());
            let written = offsets.into_iter().flatten().filter(|(_, offset)| *offset > Offset::ZERO);
            found.extend(written.map(|(partition, _)| (partition, file.clone())));
        }
        found
    }
}

/// Whether any segment of the partition is non-empty.
pub(super) fn has_records(disk: &dyn Disk, dir: &Path) -> Result<bool, StorageError> {
    for entry in Listing::read(disk, dir).map_err(unreadable(dir))?.entries {
        if let Role::Current(_, Suffix::Log) = entry.role {
            let path = dir.join(&entry.name);
            if disk.stat(&path).map_err(unreadable(&path))?.is_some_and(|stat| stat.len > 0) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The topic id in `partition.metadata`; `None` if the file is missing or corrupt.
pub(super) fn topic_id(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Uuid>> {
    let bytes = read_small(disk, &dir.join(PARTITION_METADATA_FILE))?;
    Ok(bytes.and_then(|bytes| parse_partition_metadata(&bytes).ok()))
}

fn unreadable(path: &Path) -> impl FnOnce(io::Error) -> StorageError {
    move |source| StorageError::Io { action: "read", path: path.to_owned(), source }
}
