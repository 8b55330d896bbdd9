//! Recognizes a backup on which the broker inside a command has run without changing anything, as after a typo, and
//! removes what that broker has left.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use klamm_log_reader::backup::{Backup, Catalog};
use klamm_log_reader::{DirectoryReader, LogReader, Situation};
use klamm_metadata::{ConfigResourceType, MetadataRecord};
use klamm_record::{BatchHeader, DecompressionLimits, Scratch, batches};
use klamm_storage::log_files::{Suffix, parse_file_name};
use klamm_storage::{DirKind, Disk, PartitionDir};
use klamm_types::{Offset, Order as _, TopicName, Uuid};

use super::metadata;
use crate::CopyError;

const READ_BYTES: usize = 1 << 20;

pub(super) fn is_unchanged(disk: &Arc<dyn Disk>, path: &Path) -> Result<bool, CopyError> {
    let backup = Backup::open(Arc::clone(disk), path)?.ok_or(CopyError::MarkerMissing)?;
    let catalog = &backup.catalog;
    let run = backup.last_run()?.unwrap_or_default();
    if !has_unchanged_metadata(disk, path, catalog)? {
        return Ok(false);
    }
    let directory = DirectoryReader::open(Arc::clone(disk), path)?;
    for dir in directory.dirs()?.into_iter().filter(|it| !it.path.ends_with(metadata::partition_dir())) {
        let name = dir.partition.topic.as_str();
        let number = dir.partition.partition;
        let Some(log) =
            directory.log(&dir.partition, Situation::BACKUP)?.filter(|_| dir.kind == DirKind::Current)
        else {
            return Ok(false);
        };
        let is_trimmed = catalog.topics.contains_key(name)
            && log.log_start_offset()?.0 > run.offsets_of(name, number).unwrap_or_default().start;
        // A broker writes in a leader epoch above those of all copied batches, unless it has created the topic.
        let is_written = |epoch| epoch >= catalog.leader_epoch || is_added(name, catalog);
        if is_trimmed || last_epoch(&log)?.is_some_and(is_written) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn last_epoch(log: &LogReader) -> Result<Option<i32>, CopyError> {
    if log.size_bytes()? == 0 {
        return Ok(None);
    }
    let end = log.log_end_offset()?;
    let last = log.cursor(end.previous()).read(1, end)?;
    Ok(last.as_deref().map(BatchHeader::parse).transpose()?.map(|header| header.leader_epoch.0))
}

/// Whether the metadata log has only what a broker writes to start and to stop, and coordinator topics.
fn has_unchanged_metadata(disk: &Arc<dyn Disk>, path: &Path, catalog: &Catalog) -> Result<bool, CopyError> {
    if disk.stat(&path.join(metadata::snapshot_path()))?.is_none() {
        return Ok(false);
    }
    let log = LogReader::in_dir(Arc::clone(disk), &path.join(metadata::partition_dir()));
    let Some(first) = log.segments()?.first().map(|segment| segment.base) else { return Ok(true) };
    if first > Offset(1) {
        return Ok(false);
    }
    let mut cursor = log.cursor(first);
    let end = log.log_end_offset()?;
    let mut scratch = Scratch::new();
    let mut created = BTreeSet::new();
    while let Some(bytes) = cursor.read(READ_BYTES, end)? {
        for batch in batches(&bytes) {
            let batch = batch?;
            if batch.header.is_control() {
                continue;
            }
            let mut records = batch.records(&DecompressionLimits::default(), &mut scratch)?;
            while let Some(record) = records.next() {
                let value = Bytes::copy_from_slice(record?.value.unwrap_or_default());
                if !is_routine(&MetadataRecord::decode(value)?, catalog, &mut created) {
                    return Ok(false);
                }
            }
        }
    }
    Ok(true)
}

/// `created` collects the coordinator topics that the broker has added.
fn is_routine(record: &MetadataRecord, catalog: &Catalog, created: &mut BTreeSet<Uuid>) -> bool {
    match record {
        MetadataRecord::RegisterController(_)
        | MetadataRecord::RegisterBroker(_)
        | MetadataRecord::BrokerRegistrationChange(_)
        | MetadataRecord::FenceBroker(_)
        | MetadataRecord::UnfenceBroker(_)
        | MetadataRecord::PartitionChange(_)
        | MetadataRecord::ProducerIds(_)
        | MetadataRecord::BeginTransaction(_)
        | MetadataRecord::EndTransaction(_)
        | MetadataRecord::NoOp(_) => true,
        MetadataRecord::Topic(topic) => is_added(&topic.name, catalog) && created.insert(topic.topic_id),
        MetadataRecord::Partition(partition) => created.contains(&partition.topic_id),
        MetadataRecord::Config(config) => {
            config.resource_type == ConfigResourceType::Topic.id() && is_added(&config.resource_name, catalog)
        }
        _ => false,
    }
}

/// Whether this is a coordinator's topic that the backup did not have.
fn is_added(topic: &str, catalog: &Catalog) -> bool {
    TopicName::new(topic).is_ok_and(|name| name.is_internal())
        && !catalog.coordinator_topics.contains_key(topic)
}

/// The caller holds the lock, and has found the directory unchanged. Durable on return.
pub(super) fn remove_traces(disk: &Arc<dyn Disk>, path: &Path) -> Result<(), CopyError> {
    let catalog = Backup::open(Arc::clone(disk), path)?.ok_or(CopyError::MarkerMissing)?.catalog;
    let added = |dir: &PartitionDir| is_added(dir.partition.topic.as_str(), &catalog);
    for dir in DirectoryReader::open(Arc::clone(disk), path)?.dirs()?.into_iter().filter(added) {
        disk.remove_dir(&dir.path)?;
    }
    disk.sync_dir(path)?;
    let dir = path.join(metadata::partition_dir());
    let mut names: Vec<String> = disk.list(&dir)?.into_iter().map(|entry| entry.name).collect();
    names.retain(|name| !metadata::snapshot_path().ends_with(name));
    // The first segment goes last, so that what a crash leaves is still the beginning of the log.
    names.order_by_key(|name| {
        parse_file_name(name)
            .filter(|(_, suffix)| *suffix == Suffix::Log)
            .map(|(base, _)| std::cmp::Reverse(base))
    });
    for name in names {
        disk.remove_file(&dir.join(name))?;
        disk.sync_dir(&dir)?;
    }
    Ok(())
}
