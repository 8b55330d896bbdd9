//! Reads the lists that `klamm backup` keeps beside the logs of its directory. It takes no lock and writes nothing.
//!
//! The [`Catalog`] says what the directory has now, and is written before the logs need it. A [`Run`] says what was
//! synced at one time, and is written after them. The logs may go on beyond the last run.

mod earlier;
mod lists;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::backup::{CATALOG_FILE, Marker, parse_run_file_name, run_file_name};
use klamm_storage::disk::read_small;
use klamm_storage::{Disk, StorageError};
use klamm_types::Order as _;
pub use lists::{
    Acl, Catalog, ClockJump, Cut, Defect, DefectKind, Gap, Group, GroupOffset, Offsets, Omitted, OmittedKind,
    Quota, Run, StoppedPartition, SupersededLog, Topic,
};
use serde::de::DeserializeOwned;
use thiserror::Error;

#[derive(Debug, Error)]
pub enum BackupError {
    #[error("{0}")]
    Marker(#[from] StorageError),
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is damaged; take it from another copy of the backup: {source}", path.display())]
    Damaged { path: PathBuf, source: serde_json::Error },
}

#[derive(Debug)]
pub struct Backup {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    pub marker: Marker,
    pub catalog: Catalog,
}

/// A partition directory, and the offsets to read from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Piece {
    pub dir: PathBuf,
    pub offsets: Range<i64>,
}

impl Backup {
    /// `None` if the directory is not a backup.
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<Option<Self>, BackupError> {
        let Some(marker) = Marker::read(&*disk, path)? else { return Ok(None) };
        let catalog = read(&*disk, &path.join(CATALOG_FILE))?.unwrap_or_default();
        Ok(Some(Self { disk, path: path.to_owned(), marker, catalog }))
    }

    /// The numbers of the runs whose lists are kept, oldest first.
    pub fn run_numbers(&self) -> Result<Vec<u64>, BackupError> {
        let entries = self
            .disk
            .list(&self.path)
            .map_err(|source| BackupError::Io { path: self.path.clone(), source })?;
        let mut numbers: Vec<u64> =
            entries.iter().filter_map(|entry| parse_run_file_name(&entry.name)).collect();
        numbers.order();
        Ok(numbers)
    }

    /// `None` if there is no such run, or its list is no longer kept.
    pub fn run(&self, number: u64) -> Result<Option<Run>, BackupError> {
        Ok(read(&*self.disk, &self.path.join(run_file_name(number)))?.map(Run::upgrade))
    }

    /// `None` if the first run has not ended yet.
    pub fn last_run(&self) -> Result<Option<Run>, BackupError> {
        self.run_numbers()?.last().map_or(Ok(None), |number| self.run(*number))
    }

    /// Where the records that `run` had of a partition are now, in offset order. There are several pieces if the
    /// partition was cut after that run. Retention may have removed their first records since.
    pub fn pieces(&self, run: &Run, topic: &str, partition: i32) -> Vec<Piece> {
        let (Some(then), Some(offsets)) = (run.catalog.topics.get(topic), run.offsets_of(topic, partition))
        else {
            return Vec::new();
        };
        let dir = |name: &str| self.path.join(format!("{name}-{partition}"));
        let later = self
            .catalog
            .cuts_of(then.id)
            .filter(|(_, log, cut)| cut.partition == partition && log.last_run >= run.number);
        let mut cuts: Vec<_> = later.map(|(name, log, cut)| (log.number, cut.offset, name)).collect();
        cuts.order();
        let mut pieces = Vec::new();
        let mut end = offsets.end;
        for (_, offset, name) in cuts {
            let from = offset.max(offsets.start);
            if from < end {
                pieces.push(Piece { dir: dir(name), offsets: from..end });
                end = from;
            }
        }
        let holder = self.catalog.topics.iter().find(|(_, now)| now.id == then.id);
        pieces.extend(holder.map(|(name, _)| Piece { dir: dir(name), offsets: offsets.start..end }));
        pieces.reverse();
        pieces
    }
}

fn read<T: DeserializeOwned>(disk: &dyn Disk, path: &Path) -> Result<Option<T>, BackupError> {
    let bytes = read_small(disk, path).map_err(|source| BackupError::Io { path: path.to_owned(), source })?;
    let parsed = bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose();
    parsed.map_err(|source| BackupError::Damaged { path: path.to_owned(), source })
}
