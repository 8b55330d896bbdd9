//! The open logs of a backup: opening, creating, syncing and checkpointing them.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_log_reader::backup::{Catalog, Run};
use klamm_log_reader::{DirectoryReader, LogReader, Situation, backup as lists};
use klamm_storage::backup::{CATALOG_FILE, log_options};
use klamm_storage::disk::try_for_each_overlapped;
use klamm_storage::{
    Checkpoint, DamageKind, Log, LogCheckpoint, LogDirectory, LogOptions, OpenHints, StorageError,
};
use klamm_types::{Collect as _, Offset, TopicName, TopicPartition, Uuid};

use super::Settings;
use crate::{Context as _, CopyError};

pub(super) struct Slot {
    pub(super) log: Log,
    /// Becomes the log start offset once the records after it are synced.
    pub(super) pending_start: Offset,
    /// Whether `--keep` has moved the start since the last run's list was written.
    pub(super) has_unlisted_start: bool,
    pub(super) complete_ms: Option<i64>,
    /// Segments that were closed since the last flush. Flushing opens the files of all of them at once.
    pub(super) unflushed_segments: usize,
}

impl Slot {
    fn new(log: Log) -> Self {
        Self {
            log,
            pending_start: Offset::ZERO,
            has_unlisted_start: false,
            complete_ms: None,
            unflushed_segments: 0,
        }
    }

    pub(super) fn start(&self) -> Offset {
        self.log.log_start_offset().max(self.pending_start)
    }

    /// Includes a log start offset that `--keep` has moved and the last run's list lacks. Otherwise, a restore would report the
    /// expired records as lost.
    fn checkpoint(&self) -> LogCheckpoint {
        let mut point = self.log.checkpoint();
        if self.has_unlisted_start {
            point.log_start_offset = Some(self.log.log_start_offset());
        }
        point
    }

    pub(super) fn is_empty(&self) -> bool {
        self.log.size_bytes() == 0
    }

    /// Holes are no damage to it.
    pub(super) fn reader(&self) -> LogReader {
        LogReader::in_backup(Arc::clone(self.log.disk()), self.log.dir())
    }

    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        self.unflushed_segments = 0;
        self.log.advance_high_watermark(self.log.log_end_offset());
        self.log.flush()?;
        self.log.limit_open_files();
        Ok(())
    }
}

pub(super) struct Logs {
    directory: Arc<LogDirectory>,
    options: LogOptions,
    slots: BTreeMap<TopicPartition, Slot>,
    pub(super) unsynced_bytes: u64,
}

impl Logs {
    /// Opens and recovers the logs that exist. Fails before it changes anything if synced records are missing.
    pub(super) fn open(
        directory: &Arc<LogDirectory>,
        catalog: &Catalog,
        settings: &Settings,
        now_ms: i64,
    ) -> Result<Self, CopyError> {
        let ids = topic_ids(catalog)?;
        check_intact(directory, &ids)?;
        directory.remove_clean_shutdown_file()?;
        let mut logs = Self {
            directory: Arc::clone(directory),
            options: options_of(settings),
            slots: BTreeMap::new(),
            unsynced_bytes: 0,
        };
        for planned in directory.plan(now_ms)? {
            let Some(id) = ids.get(planned.partition()) else {
                planned.ignore();
                continue;
            };
            let (mut log, _) = planned.open(logs.options, now_ms)?;
            log.assign_topic_id(*id)?;
            logs.slots.insert(log.partition().clone(), Slot::new(log));
        }
        Ok(logs)
    }

    pub(super) fn recall_completion(&mut self, run: &Run, catalog: &Catalog) {
        // A topic may have become a superseded log since.
        let names = run.catalog.topics.iter().map(|(name, topic)| (topic.id, name)).collect_map();
        for (partition, slot) in &mut self.slots {
            if let Some(topic) = catalog.topics.get(partition.topic.as_str())
                && let Some(name) = names.get(&topic.id)
                && !catalog.is_recopied_after(run.number, topic.id, partition.partition)
            {
                slot.complete_ms = run.offsets_of(name, partition.partition).and_then(|it| it.complete_ms);
            }
        }
    }

    pub(super) fn note_listed(&mut self) {
        self.slots.values_mut().for_each(|slot| slot.has_unlisted_start = false);
    }

    pub(super) fn limit_completion(&mut self, latest_ms: i64) {
        self.slots.values_mut().for_each(|slot| slot.complete_ms = slot.complete_ms.min(Some(latest_ms)));
    }

    /// New logs are synced at once: a broker refuses records whose `partition.metadata` a power cut has lost.
    pub(super) fn create_missing(&mut self, catalog: &Catalog, now_ms: i64) -> Result<(), CopyError> {
        let mut created = Vec::new();
        for (partition, id) in topic_ids(catalog)?.into_iter().filter(|(it, _)| !self.slots.contains_key(it))
        {
            created.push(Slot::new(self.directory.create_log(partition, Some(id), self.options, now_ms)?));
        }
        if !created.is_empty() {
            try_for_each_overlapped(
                &*self.directory.context().disk,
                created.iter_mut().collect(),
                Slot::flush,
            )?;
            self.directory.sync_entries()?;
            self.slots.extend(created.into_iter().map(|slot| (slot.log.partition().clone(), slot)));
        }
        Ok(())
    }

    pub(super) fn get(&self, partition: &TopicPartition) -> Result<&Slot, CopyError> {
        self.slots.get(partition).ok_or_else(|| CopyError::UnknownPartition(partition.clone()))
    }

    pub(super) fn get_mut(&mut self, partition: &TopicPartition) -> Result<&mut Slot, CopyError> {
        self.slots.get_mut(partition).ok_or_else(|| CopyError::UnknownPartition(partition.clone()))
    }

    /// Makes all records durable, and only then moves log start offsets and deletes the segments below them.
    pub(super) fn sync(&mut self, now_ms: i64) -> Result<(), CopyError> {
        self.with_each(Slot::flush)?;
        self.unsynced_bytes = 0;
        let mut has_moved = false;
        for slot in self.slots.values_mut() {
            slot.log.expire_producers(now_ms);
            has_moved |= slot.pending_start > slot.log.log_start_offset();
            slot.log.delete_records_before(std::mem::take(&mut slot.pending_start))?;
        }
        self.write_checkpoints(Vec::new())?;
        let mut deleted = 0;
        for slot in self.slots.values_mut() {
            deleted += slot.log.delete_expired_segments(now_ms)?.segments;
        }
        if has_moved || deleted > 0 {
            self.with_each(Slot::flush)?;
            self.write_checkpoints(Vec::new())?;
        }
        let context = self.directory.context();
        context.deletions.remove_due(&*context.disk, i64::MAX)?;
        Ok(())
    }

    fn with_each(
        &mut self,
        work: impl Fn(&mut Slot) -> Result<(), StorageError> + Sync,
    ) -> Result<(), StorageError> {
        try_for_each_overlapped(&*self.directory.context().disk, self.slots.values_mut().collect(), work)
    }

    fn points(&self) -> Vec<LogCheckpoint> {
        self.slots.values().map(Slot::checkpoint).collect()
    }

    /// `others` belong to logs that are closed.
    pub(super) fn write_checkpoints(&self, mut others: Vec<LogCheckpoint>) -> Result<(), StorageError> {
        others.extend(self.points());
        self.directory.write_checkpoints(&others)
    }

    /// Notes that the source has compacted a log, so that its holes are no damage whatever its policy becomes. The
    /// cleaner point stays at the start: the backup has records that the source's cleaner has removed since.
    pub(super) fn note_compacted(&mut self, partitions: &[TopicPartition]) -> Result<(), CopyError> {
        let mut is_new = false;
        for partition in partitions {
            let log = &mut self.get_mut(partition)?.log;
            is_new |= log.cleaner_point().is_none();
            log.set_cleaner_point(log.cleaner_point().or(Some(Offset::ZERO)));
        }
        if is_new {
            self.directory.write_checkpoint(Checkpoint::Cleaner, &self.points())?;
        }
        Ok(())
    }

    /// Closes a log, so that its files can be renamed or replaced.
    pub(super) fn take(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<(LogCheckpoint, Option<i64>), CopyError> {
        let mut slot =
            self.slots.remove(partition).ok_or_else(|| CopyError::UnknownPartition(partition.clone()))?;
        slot.log.close_clean()?;
        Ok((slot.log.checkpoint(), slot.complete_ms))
    }

    /// Opens a log that [`Logs::take`] has closed, under the name in `point`.
    pub(super) fn reopen(
        &mut self,
        point: &LogCheckpoint,
        complete_ms: Option<i64>,
        now_ms: i64,
    ) -> Result<(), CopyError> {
        let hints = OpenHints {
            clean: true,
            recovery_point: point.recovery_point,
            log_start_offset: point.log_start_offset,
            high_watermark: Some(point.high_watermark),
            cleaner_point: point.cleaner_point,
            topic_id: None,
            trusts_recovery_snapshot: false,
        };
        let partition = point.partition.clone();
        let context = self.directory.context();
        let dir = self.directory.path().join(partition.to_string());
        let (log, _) = Log::open(context, &dir, partition.clone(), self.options, hints, now_ms)?;
        self.slots.insert(partition, Slot { complete_ms, ..Slot::new(log) });
        Ok(())
    }

    /// Leaves the files as [`Logs::close`] does, and the logs open.
    pub(super) fn close_and_reopen(&mut self, now_ms: i64) -> Result<(), CopyError> {
        self.sync(now_ms)?;
        let modified = self.slots.iter().filter(|(_, slot)| slot.log.is_modified());
        for partition in Vec::from_iter(modified.map(|(partition, _)| partition.clone())) {
            let (point, complete_ms) = self.take(&partition)?;
            self.reopen(&point, complete_ms, now_ms)?;
        }
        Ok(self.write_checkpoints(Vec::new())?)
    }

    pub(super) fn close(&mut self, now_ms: i64) -> Result<(), CopyError> {
        self.sync(now_ms)?;
        self.with_each(|slot| slot.log.close_clean())?;
        Ok(self.write_checkpoints(Vec::new())?)
    }
}

fn options_of(settings: &Settings) -> LogOptions {
    const SEGMENT_MS_MIN: i64 = 60_000;
    let options = log_options();
    // Only whole segments are deleted, so a segment must span much less than the time to keep.
    let keep_ms = settings.keep_ms().unwrap_or(i64::MAX);
    let segment_ms = (keep_ms / 4).clamp(SEGMENT_MS_MIN, options.segment_ms);
    LogOptions { segment_bytes: settings.segment_bytes, segment_ms, ..options }
}

fn topic_ids(catalog: &Catalog) -> Result<BTreeMap<TopicPartition, Uuid>, CopyError> {
    let mut ids = BTreeMap::new();
    for (name, topic) in catalog.topics.iter().chain(&catalog.coordinator_topics) {
        ids.extend(partitions_of(name, topic)?.into_iter().map(|partition| (partition, topic.id)));
    }
    Ok(ids)
}

/// Recovery would go on after lost records, and the run would end as if the backup were whole.
fn check_intact(directory: &LogDirectory, ids: &BTreeMap<TopicPartition, Uuid>) -> Result<(), CopyError> {
    let disk = &directory.context().disk;
    let path = directory.path();
    let reader = DirectoryReader::open(Arc::clone(disk), path)?;
    for dir in reader.dirs()?.into_iter().filter(|it| it.kind == klamm_storage::DirKind::Current) {
        if !ids.contains_key(&dir.partition) && !dir.path.ends_with(super::metadata::partition_dir()) {
            return Err(CopyError::LogNotInCatalog(dir.path));
        }
    }
    for partition in ids.keys() {
        let synced = directory.hints(partition).recovery_point;
        let Some(log) = reader.log(partition, Situation::BACKUP)? else {
            if synced != Offset::ZERO {
                return Err(CopyError::LogMissing(path.join(partition.to_string())));
            }
            continue;
        };
        if let Some(damage) = log.damage_at_end()?.filter(|damage| damage.kind != DamageKind::Possible) {
            return Err(CopyError::LogDamaged(Box::new(damage)));
        }
    }
    Ok(())
}

/// The partitions of a topic of the catalog.
pub(super) fn partitions_of(name: &str, topic: &lists::Topic) -> Result<Vec<TopicPartition>, CopyError> {
    let name = TopicName::new(name).context(|| format!("{CATALOG_FILE} is damaged"))?;
    Ok((0..topic.partitions).map(|number| TopicPartition::new(name.clone(), number)).collect())
}
