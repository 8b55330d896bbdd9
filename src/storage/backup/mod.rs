//! What a broker needs to know about a log directory that `klamm backup` wrote.
//!
//! ```text
//! DIR/
//!   backup.json                    the marker
//!   backup-catalog.json            the topics, settings, ACLs and quotas that the directory has now
//!   backup-run-0000000042.json     what one run had synced when it ended
//!   backup-released                empty; releases a cluster that grew from a backup, on a node that has no marker
//! ```
//! These are plain files, because Apache Kafka refuses a log directory with a subdirectory that is not a partition.

use std::path::{Path, PathBuf};

use klamm_types::{LeaderEpoch, Offset, Order as _};
use serde_json::{Value, json};

use crate::disk::{Disk, read_small, replace_file};
use crate::error::StorageError;
use crate::fillers::fillers;
use crate::options::LogOptions;

pub const MARKER_FILE: &str = "backup.json";
pub const CATALOG_FILE: &str = "backup-catalog.json";
pub const RELEASE_FILE: &str = "backup-released";
const RUN_PREFIX: &str = "backup-run-";
const VERSION: i64 = 1;
/// Version 0.2.0 must refuse such a backup: it would take a tail for a whole copy.
const VERSION_WITH_TAILS: i64 = 2;

pub fn run_file_name(number: u64) -> String {
    format!("{RUN_PREFIX}{number:010}.json")
}

/// The inverse of [`run_file_name`].
pub fn parse_run_file_name(name: &str) -> Option<u64> {
    let number = name.strip_prefix(RUN_PREFIX)?.strip_suffix(".json")?.parse().ok()?;
    (run_file_name(number) == name).then_some(number)
}

pub fn is_backup_file(name: &str) -> bool {
    [MARKER_FILE, CATALOG_FILE, RELEASE_FILE].contains(&name) || parse_run_file_name(name).is_some()
}

/// Who has written to a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Only `klamm backup`, which can continue it.
    Backup,
    /// A broker has begun to abort the source's open transactions.
    Opening,
    /// A broker has served it. Its open transactions are that broker's own.
    Served,
}

impl Stage {
    const NAMES: [(Self, &'static str); 3] =
        [(Self::Backup, "backup"), (Self::Opening, "opening"), (Self::Served, "served")];

    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize].1
    }
}

/// The content of `backup.json`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Marker {
    pub source_cluster_id: String,
    pub stage: Stage,
    /// A broker with listeners has run on it, and not only the one inside a command.
    pub has_listened: bool,
    /// The operator has allowed retention, compaction and the expiration of offsets.
    pub is_released: bool,
    /// A run has left the older records of a topic to the tier beside the backup.
    pub has_tails: bool,
    /// Renames that must all happen before the directory is written again, relative to it.
    pub renames: Vec<(PathBuf, PathBuf)>,
}

impl Marker {
    pub fn new(source_cluster_id: String) -> Self {
        Self {
            source_cluster_id,
            stage: Stage::Backup,
            has_listened: false,
            is_released: false,
            has_tails: false,
            renames: Vec::new(),
        }
    }

    /// Whether the directory is or once was a backup, also if its marker is damaged. True if that cannot be read.
    pub fn exists(disk: &dyn Disk, dir: &Path) -> bool {
        !matches!(disk.stat(&dir.join(MARKER_FILE)), Ok(None))
    }

    /// Whether no broker has opened the backup, not even the one inside a command. Its lists then describe all its logs.
    pub fn is_unopened(&self) -> bool {
        self.stage == Stage::Backup
    }

    /// Whether the directory has a marker that can be read, and that [is unopened](Self::is_unopened).
    pub fn is_unopened_in(disk: &dyn Disk, dir: &Path) -> bool {
        matches!(Self::read(disk, dir), Ok(Some(marker)) if marker.is_unopened())
    }

    /// Whether `klamm serve` has never run on the backup. A command may have written to it.
    pub fn is_unserved(&self) -> bool {
        !self.has_listened
    }

    /// Whether retention, compaction and the expiration of offsets are suspended.
    pub fn holds_records(&self) -> bool {
        !self.is_released
    }

    /// Whether the backup was neither opened nor released, so that its user still means it to be one.
    pub fn is_unused(&self) -> bool {
        self.is_unopened() && self.holds_records()
    }

    /// `None` if the directory is not a backup.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Self>, StorageError> {
        let path = dir.join(MARKER_FILE);
        let bytes = read_small(disk, &path).map_err(StorageError::io("read", &path))?;
        let Some(bytes) = bytes else { return Ok(None) };
        let json: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let why = match json["klamm_backup"].as_i64() {
            Some(version) if version > VERSION_WITH_TAILS => {
                format!("the backup has format {version}; use the newer klamm that wrote it")
            }
            _ => match Self::parse(&json) {
                Some(marker) => return Ok(Some(marker)),
                // An unrelated file of that name must not keep a broker from starting.
                None if disk.stat(&dir.join(CATALOG_FILE)).is_ok_and(|stat| stat.is_none()) => {
                    return Ok(None);
                }
                None => "the marker of the backup is damaged; take it from another copy".to_owned(),
            },
        };
        Err(StorageError::corrupt(&path, why))
    }

    /// `None` unless `bytes` are a marker.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::parse(&serde_json::from_slice(bytes).ok()?)
    }

    fn parse(json: &Value) -> Option<Self> {
        let inside = |path: &Value| {
            let path = PathBuf::from(path.as_str()?);
            path.components().all(|part| matches!(part, std::path::Component::Normal(_))).then_some(path)
        };
        let renames = json["renames"].as_array()?.iter();
        Some(Self {
            source_cluster_id: json["source_cluster_id"].as_str()?.to_owned(),
            stage: Stage::NAMES.into_iter().find(|(_, name)| json["stage"] == *name)?.0,
            has_listened: json["listened"] == true,
            is_released: json["released"].as_bool()?,
            has_tails: json["klamm_backup"].as_i64()? >= VERSION_WITH_TAILS,
            renames: renames.map(|pair| inside(&pair[0]).zip(inside(&pair[1]))).collect::<Option<_>>()?,
        })
    }

    /// Durable on return. The caller holds the directory's lock.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        let renames = self.renames.iter().map(|(from, to)| [from.to_string_lossy(), to.to_string_lossy()]);
        let json = json!({
            "klamm_backup": if self.has_tails { VERSION_WITH_TAILS } else { VERSION },
            "source_cluster_id": self.source_cluster_id,
            "stage": self.stage.name(),
            "listened": self.has_listened,
            "released": self.is_released,
            "renames": renames.collect::<Vec<_>>(),
        });
        let path = dir.join(MARKER_FILE);
        replace_file(disk, &path, format!("{json:#}\n").as_bytes())
            .map_err(StorageError::io("replace", &path))
    }

    /// Carries out the renames that a crash may have interrupted. The caller holds the directory's lock.
    pub fn finish_renames(&mut self, disk: &dyn Disk, dir: &Path) -> Result<(), StorageError> {
        if self.renames.is_empty() {
            return Ok(());
        }
        let mut parents = Vec::new();
        for (from, to) in std::mem::take(&mut self.renames) {
            let from = dir.join(from);
            let to = dir.join(to);
            if disk.stat(&from).map_err(StorageError::io("stat", &from))?.is_some() {
                crate::guard::rename(disk, &from, &to).map_err(StorageError::io("rename", &from))?;
            }
            parents.extend(to.parent().map(Path::to_owned));
        }
        parents.order();
        parents.dedup();
        // Subdirectories come first: a file that moves into one must not lose its old name before it has the new one.
        for parent in parents.into_iter().rev() {
            disk.sync_dir(&parent).map_err(StorageError::io("sync", &parent))?;
        }
        self.write(disk, dir)
    }
}

/// Whether the last run that wrote to a backup is known to have ended with all records of its topics.
pub fn is_complete(disk: &dyn Disk, dir: &Path) -> bool {
    let read = |name: &str| serde_json::from_slice::<Value>(&read_small(disk, &dir.join(name)).ok()??).ok();
    let entries = disk.list(dir).unwrap_or_default();
    let last = entries.iter().filter_map(|entry| parse_run_file_name(&entry.name)).max();
    // A run that was killed leaves no list, but its new topics are in the catalog.
    last.and_then(|number| read(&run_file_name(number)))
        .zip(read(CATALOG_FILE))
        .is_some_and(|(run, catalog)| run["is_complete"] == true && run["topics"] == catalog["topics"])
}

/// The settings of a backup's logs, whatever their topics say. Segments are small, because a tool that copies the
/// directory elsewhere sends the active segment again after each run.
pub fn log_options() -> LogOptions {
    LogOptions {
        segment_bytes: 128 << 20,
        segment_index_bytes: 512 << 10,
        retention_ms: -1,
        file_delete_delay_ms: 0,
        ..LogOptions::default()
    }
}

/// Empty batches for the offsets from `first` to before `end`, which the source no longer had. With them, neither
/// recovery nor a reader takes the gap for damage to the directory.
pub fn gap_batches(first: Offset, end: Offset, epoch: LeaderEpoch) -> Vec<u8> {
    fillers(first, end.previous(), &[(epoch, first)]).concat()
}
