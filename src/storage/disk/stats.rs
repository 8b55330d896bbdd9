//! I/O counters of a disk by kind of file, for metrics and tests.

use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The kind of a file, derived from its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileKind {
    /// `.log` of a partition.
    Log,
    /// `.log` of `__cluster_metadata`, which every startup replays.
    MetadataLog,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
    Snapshot,
    /// Everything else: checkpoints, properties.
    Other,
}

impl FileKind {
    pub const ALL: [Self; 7] = [
        Self::Log,
        Self::MetadataLog,
        Self::OffsetIndex,
        Self::TimeIndex,
        Self::TransactionIndex,
        Self::Snapshot,
        Self::Other,
    ];

    pub fn of(path: &Path) -> Self {
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("log") => {
                let dir = path.parent().and_then(Path::file_name).and_then(|name| name.to_str());
                if dir.is_some_and(|name| name.starts_with("__cluster_metadata-")) {
                    Self::MetadataLog
                } else {
                    Self::Log
                }
            }
            Some("index") => Self::OffsetIndex,
            Some("timeindex") => Self::TimeIndex,
            Some("txnindex") => Self::TransactionIndex,
            Some("snapshot") => Self::Snapshot,
            _ => Self::Other,
        }
    }
}

/// Counters of one [`FileKind`]. Ranges handed out as [`super::Region::File`] are not counted as reads.
#[derive(Debug, Default)]
pub struct KindStats {
    /// Bytes read, mapped files not included.
    pub bytes_read: AtomicU64,
    pub bytes_written: AtomicU64,
    /// Calls of [`super::DiskFile::sync`].
    pub syncs: AtomicU64,
    pub opens: AtomicU64,
}

/// Counters since the disk was created.
#[derive(Debug, Default)]
pub struct DiskStats {
    kinds: [KindStats; FileKind::ALL.len()],
    /// Files that are open only for a region being sent are not counted.
    pub(super) open_files: AtomicUsize,
    /// How many of the open files have descriptors that are reserved, because connections have the others.
    pub(super) reserved_descriptors: AtomicUsize,
}

impl DiskStats {
    pub fn of(&self, kind: FileKind) -> &KindStats {
        &self.kinds[kind as usize]
    }

    pub fn open_files(&self) -> usize {
        self.open_files.load(Ordering::Relaxed)
    }
}
