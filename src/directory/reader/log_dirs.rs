//! The log directories of one node, which are read together.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};
use klamm_bucket::Location;
use klamm_log_reader::DirectoryReader;
use klamm_storage::checkpoint::{
    HIGH_WATERMARK_FILE, LOG_START_OFFSET_FILE, MetaProperties, is_entry_of_empty_directory,
};
use klamm_storage::{DirKind, PartitionDir, StorageError, rescue};
use klamm_types::{METADATA_TOPIC, Order as _, TopicPartition};

use super::Directory;
use crate::findings::{Finding, Findings, Severity};
use crate::paths::split;

/// A reader for each directory that `named` lists. The one with the metadata log is first.
pub(super) fn readers_of(named: &Location) -> Result<Vec<DirectoryReader>, StorageError> {
    let mut paths = split(named.path());
    if paths.len() > 1 {
        paths.order_by_key(|path| !path.join(format!("{METADATA_TOPIC}-0")).exists());
    }
    paths.iter().map(|path| DirectoryReader::open(named.disk(), path)).collect()
}

/// Leaves the empty and missing directories out of a list, as after a disk was replaced. Fails at one unless `is_partial`.
pub(super) fn without_lost_dirs(
    named: &Location,
    findings: &Findings,
    is_partial: bool,
) -> anyhow::Result<Location> {
    let dirs = split(named.path());
    let loss = |dir: &Path| match named.disk().list(dir) {
        Ok(entries) if entries.iter().all(|it| is_entry_of_empty_directory(&it.name)) => {
            Some(("is empty", Severity::Warning))
        }
        // The name may be mistyped, which must not pass for a success.
        Err(error) if error.kind() == ErrorKind::NotFound => Some(("does not exist", Severity::Damage)),
        _ => None,
    };
    let remaining: Vec<&PathBuf> = dirs.iter().filter(|dir| loss(dir).is_none()).collect();
    if remaining.is_empty() || remaining.len() == dirs.len() {
        return Ok(named.clone());
    }
    for dir in &dirs {
        let Some((state, severity)) = loss(dir) else { continue };
        let dir = dir.display();
        ensure!(
            is_partial,
            "{dir} is not a log directory: it {state}. Check its name and mount its disk; if that is lost, 'klamm restore' \
             with '--partial' takes what the other directories have"
        );
        let text =
            format!("{dir} {state}, so the partitions and groups that were on that disk are not restored");
        findings.add(Finding::new(severity, text));
    }
    Ok(named.at(&rescue::joined(&remaining)))
}

impl Directory {
    /// All its log directories, as the user has named them.
    pub fn named_path(&self) -> &Path {
        self.named.path()
    }

    pub(crate) fn readers(&self) -> impl Iterator<Item = &DirectoryReader> {
        std::iter::once(&self.reader).chain(&self.further)
    }

    /// The log directory that has the partition, or that had it according to its checkpoint, or else the first.
    pub(crate) fn reader_of(&self, partition: &TopicPartition) -> &DirectoryReader {
        if self.further.is_empty() {
            return &self.reader;
        }
        let present = self.readers().find(|reader| reader.path().join(partition.to_string()).exists());
        present
            .or_else(|| self.readers().find(|it| it.recovery_point(partition).is_some()))
            .unwrap_or(&self.reader)
    }

    pub(crate) fn path_of(&self, partition: &TopicPartition) -> PathBuf {
        self.reader_of(partition).path().join(partition.to_string())
    }

    /// The partition directories, sorted. Fails if a partition has two.
    pub(super) fn list_partition_dirs(&self) -> anyhow::Result<Vec<PartitionDir>> {
        let mut dirs = Vec::new();
        for reader in self.readers() {
            dirs.extend(reader.dirs()?);
        }
        dirs.order_by(|one, other| (&one.partition, one.kind).cmp(&(&other.partition, other.kind)));
        for (one, other) in dirs.iter().zip(dirs.iter().skip(1)) {
            let is_twice =
                one.partition == other.partition && [one.kind, other.kind] == [DirKind::Current; 2];
            if is_twice && one.path.parent() != other.path.parent() {
                bail!(
                    "{} and {} are the same partition: name each log directory of one node once, or move the folder with the \
                     lower end away",
                    one.path.display(),
                    other.path.display()
                );
            }
        }
        Ok(dirs)
    }

    /// Reads `meta.properties` and the high watermarks of each log directory. Fails if they are not of one node.
    pub(super) fn load_own_files(&mut self) -> anyhow::Result<()> {
        let mut high_watermarks = BTreeMap::new();
        let mut all: Vec<MetaProperties> = Vec::new();
        for reader in self.readers() {
            all.extend(self.or_ignored(reader.meta_properties(), "the node's ID is unknown")?);
            let listed = reader.checkpoint(HIGH_WATERMARK_FILE);
            let mut listed = self.or_ignored(listed, "the high watermarks are unknown")?;
            listed.retain(|partition, _| self.reader_of(partition).path() == reader.path());
            high_watermarks.append(&mut listed);
            if self.copy.is_some() {
                self.or_ignored(reader.checkpoint(LOG_START_OFFSET_FILE), "deleted records may be copied")?;
            }
        }
        ensure!(
            all.iter().all(|it| (&it.cluster_id, it.node_id) == (&all[0].cluster_id, all[0].node_id)),
            "the log directories {} belong to different nodes: name those of one node",
            self.named_path().display()
        );
        self.high_watermarks = high_watermarks;
        self.directory_ids = all.iter().filter_map(|meta| meta.directory_id).collect();
        self.meta = all.into_iter().next();
        Ok(())
    }
}
