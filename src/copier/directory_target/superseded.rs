//! Keeps what the source has replaced, as topics named `old.NUMBER.TOPIC`: the whole of a topic that was recreated, the end
//! of a partition that diverged, or the whole of one that is copied again.

use std::ops::Range;
use std::path::{Path, PathBuf};

use klamm_log_reader::backup::{self as lists, Catalog, SupersededLog};
use klamm_record::batches;
use klamm_storage::backup::CATALOG_FILE;
use klamm_storage::dir_name_for_delete;
use klamm_storage::disk::Access;
use klamm_storage::kept::copy_range;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_types::{Offset, TopicName, TopicPartition, random};

use super::logs::{Slot, partitions_of};
use super::{Store, metadata};
use crate::{Context as _, CopyError, Cut, CutCause, Notice};

const READ_BYTES: usize = 1 << 20;
/// The files that replace the catalog and the metadata together with a rename. The next start of a broker lists them as
/// left over if a crash came first.
const NEXT_CATALOG: &str = "backup-catalog.next";
const NEXT_METADATA: &str = "backup-metadata.next";

impl Store {
    /// Renames a topic whose name now belongs to another one.
    pub(super) fn set_aside(&mut self, name: &str) -> Result<(), CopyError> {
        let (old_name, superseded) = self.new_superseded_log(name, None);
        let mut topic = self.topic(name)?.clone();
        topic.superseded.get_or_insert(superseded);
        self.move_topic(name, Some((&old_name, topic)))?;
        self.notices.push(Notice::TopicRecreated { topic: name.to_owned(), kept_as: old_name });
        Ok(())
    }

    pub(super) fn bring_back(&mut self, old_name: &str, name: &str) -> Result<(), CopyError> {
        let topic = lists::Topic { superseded: None, ..self.topic(old_name)?.clone() };
        self.move_topic(old_name, Some((name, topic)))?;
        self.notices.push(Notice::TopicReturned { topic: name.to_owned(), kept_as: old_name.to_owned() });
        Ok(())
    }

    fn topic(&self, name: &str) -> Result<&lists::Topic, CopyError> {
        self.catalog.topics.get(name).ok_or_else(|| CopyError::UnknownTopic(name.to_owned()))
    }

    fn new_superseded_log(&self, topic: &str, cut: Option<lists::Cut>) -> (String, SupersededLog) {
        let numbers =
            self.catalog.topics.values().filter_map(|topic| Some(topic.superseded.as_ref()?.number));
        let mut number = numbers.max().unwrap_or(0);
        loop {
            number += 1;
            let name = TopicName::superseded(topic, number);
            if !self.catalog.topics.contains_key(&name) {
                let topic = topic.to_owned();
                let last_run = self.runs.last_number();
                return (
                    name,
                    SupersededLog {
                        number,
                        topic,
                        found_ms: self.now_ms,
                        last_run,
                        cut,
                        further_cuts: Vec::new(),
                    },
                );
            }
        }
    }

    /// Renames or removes a topic: its partitions, the catalog and the metadata change together or not at all.
    pub(super) fn move_topic(
        &mut self,
        name: &str,
        to: Option<(&str, lists::Topic)>,
    ) -> Result<(), CopyError> {
        self.groups.forget_topic(name);
        self.stopped.retain(|partition, _| partition.topic.as_str() != name);
        self.write_groups()?;
        self.logs.sync(self.now_ms)?;
        let new_name = to.as_ref().map(|(name, _)| TopicName::new(name)).transpose()?;
        let mut renames = Vec::new();
        let mut points = Vec::new();
        let mut moved = Vec::new();
        for partition in partitions_of(name, self.topic(name)?)? {
            let (mut point, complete_ms) = self.logs.take(&partition)?;
            points.push(point.clone());
            let dir = match &new_name {
                Some(new_name) => {
                    point.partition.topic = new_name.clone();
                    points.push(point.clone());
                    moved.push((point.clone(), complete_ms));
                    point.partition.to_string()
                }
                None => dir_name_for_delete(&partition, random::id()),
            };
            renames.push((PathBuf::from(partition.to_string()), PathBuf::from(dir)));
        }
        // With entries for both names, the checkpoints are right before and after the renames.
        self.logs.write_checkpoints(points)?;
        let mut catalog = self.catalog.clone();
        catalog.topics.remove(name);
        catalog.tiered_topics.remove(name);
        catalog.topics.extend(to.map(|(name, topic)| (name.to_owned(), topic)));
        self.rename_with_catalog(renames.clone(), catalog)?;
        for (point, complete_ms) in moved {
            self.logs.reopen(&point, complete_ms, self.now_ms)?;
        }
        self.logs.write_checkpoints(Vec::new())?;
        for (_, dir) in renames.iter().filter(|_| new_name.is_none()) {
            let dir = self.path().join(dir);
            match self.disk().remove_dir(&dir) {
                // A reader has one of its files open. The next start removes it.
                Err(error) if klamm_storage::is_refusal(&error) => {}
                removed => removed.cannot("remove", &dir)?,
            }
        }
        Ok(())
    }

    fn rename_with_catalog(
        &mut self,
        mut renames: Vec<(PathBuf, PathBuf)>,
        catalog: Catalog,
    ) -> Result<(), CopyError> {
        self.replace(Path::new(NEXT_CATALOG), &serde_json::to_vec(&catalog)?)?;
        self.replace(
            Path::new(NEXT_METADATA),
            &metadata::render(&catalog, self.directory.id().unwrap_or_default())?,
        )?;
        renames.extend([
            (NEXT_CATALOG.into(), CATALOG_FILE.into()),
            (NEXT_METADATA.into(), metadata::snapshot_path()),
        ]);
        let disk = &*self.directory.context().disk;
        let path = self.directory.path();
        self.marker.renames = renames;
        self.marker.write(disk, path)?;
        self.marker.finish_renames(disk, path)?;
        self.catalog = catalog;
        Ok(())
    }

    pub(super) fn cut(&mut self, cut: &Cut) -> Result<(), CopyError> {
        self.logs.sync(self.now_ms)?;
        let partition = &cut.partition;
        let name = cut.partition.topic.as_str();
        let slot = self.logs.get_mut(partition)?;
        let offset = slot.end_after(cut)?;
        let is_recopy = cut.cause == CutCause::Recopy;
        let complete_ms = slot.complete_ms.take_if(|_| is_recopy);
        if offset >= slot.log.log_end_offset() {
            return Ok(());
        }
        if slot.is_empty() {
            return slot.restart_at(offset, self.now_ms);
        }
        let topic = self.topic(name)?;
        let mut lost = self.losses(partition)?;
        lost.retain(|it| it.end > offset.0);
        let loss = |it: Range<i64>| lists::Gap {
            partition: partition.partition,
            start: it.start,
            end: it.end,
            found_ms: self.now_ms,
        };
        let cut = lists::Cut {
            topic_id: topic.id,
            partition: partition.partition,
            offset: offset.0,
            is_done: false,
            is_recopy,
            complete_ms,
        };
        let (old_name, mut kept) = self.log_to_keep(name, topic, cut);
        kept.partitions = kept.partitions.max(partition.partition + 1);
        kept.losses.extend(lost.into_iter().map(loss));
        let mut catalog = self.catalog.clone();
        catalog.topics.insert(old_name, kept);
        self.update(catalog)?;
        self.finish_cuts()
    }

    /// The superseded log that takes the records of `cut`, with its name.
    fn log_to_keep(&self, name: &str, topic: &lists::Topic, cut: lists::Cut) -> (String, lists::Topic) {
        let has_room = |(_, log, other): &(&str, &SupersededLog, &lists::Cut)| {
            cut.is_recopy
                && other.is_recopy
                && log.last_run == self.runs.last_number()
                && log.cuts().all(|other| other.partition != cut.partition)
        };
        // The numbers of the superseded logs give the order of a partition's cuts, so only the latest can be shared.
        let latest = self.catalog.cuts_of(topic.id).max_by_key(|(_, log, _)| log.number).filter(has_room);
        if let Some((old_name, shared)) =
            latest.and_then(|(old_name, ..)| self.catalog.topics.get_key_value(old_name))
        {
            let mut shared = shared.clone();
            shared.superseded.iter_mut().for_each(|log| log.further_cuts.push(cut.clone()));
            return (old_name.clone(), shared);
        }
        let (old_name, superseded) = self.new_superseded_log(name, Some(cut));
        let kept = lists::Topic {
            id: random::id(),
            replication_factor: topic.replication_factor,
            settings: topic.settings.clone(),
            superseded: Some(superseded),
            ..lists::Topic::default()
        };
        (old_name, kept)
    }

    /// Moves the records of each unfinished cut to its superseded log. Every step can be repeated after a crash.
    pub(super) fn finish_cuts(&mut self) -> Result<(), CopyError> {
        let unfinished = self.catalog.topics.iter().filter_map(|(name, topic)| {
            let superseded = topic.superseded.as_ref()?;
            let cut = superseded.cuts().find(|cut| !cut.is_done)?;
            Some((name.clone(), superseded.topic.clone(), cut.clone()))
        });
        for (old_name, name, cut) in unfinished.collect::<Vec<_>>() {
            let [from, to] = [&name, &old_name]
                .map(|name| TopicName::new(name).map(|it| TopicPartition::new(it, cut.partition)));
            let from = from?;
            let to = to?;
            let offset = Offset(cut.offset);
            self.copy_end(&from, &to, offset)?;
            let unclamped = cut.is_recopy.then(|| self.groups.clone());
            self.groups.clamp(&from, offset.0);
            self.write_groups()?;
            self.truncate(&from, offset)?;
            if let Some(groups) = unclamped {
                self.groups = groups;
            }
            self.update(with_finished_cut(self.catalog.clone(), &name, &old_name, &cut))?;
            self.notices.push(Notice::PartitionCut { partition: from, offset: offset.0, kept_in: to });
        }
        Ok(())
    }

    fn copy_end(
        &mut self,
        from: &TopicPartition,
        to: &TopicPartition,
        offset: Offset,
    ) -> Result<(), CopyError> {
        let source = self.logs.get(from)?;
        let reader = source.reader();
        let start = source.start();
        let end = source.log.log_end_offset();
        let first = offset.max(source.log.first_segment_base_offset());
        let is_compacted = source.log.cleaner_point().is_some();
        let target = self.logs.get_mut(to)?;
        if target.is_empty() && first > target.log.log_end_offset() {
            target.restart_at(first, self.now_ms)?;
        }
        if is_compacted {
            self.logs.note_compacted(std::slice::from_ref(to))?;
        }
        let target = self.logs.get_mut(to)?;
        let mut cursor = reader.cursor(target.log.log_end_offset());
        while let Some(bytes) = cursor.read(READ_BYTES, end)? {
            target.append(&bytes, self.now_ms)?;
        }
        target.pending_start = start.min(target.log.log_end_offset());
        self.logs.sync(self.now_ms)
    }

    /// The segment that is shortened is first replaced by a copy, so that a hard link to it keeps its records.
    fn truncate(&mut self, partition: &TopicPartition, offset: Offset) -> Result<(), CopyError> {
        let log = &self.logs.get(partition)?.log;
        let holder = log.segment_base_offsets().filter(|base| *base <= offset).last();
        let dir = log.dir().to_owned();
        let (point, complete_ms) = self.logs.take(partition)?;
        for suffix in [Suffix::Log, Suffix::OffsetIndex, Suffix::TimeIndex, Suffix::TransactionIndex] {
            let Some(path) = holder.map(|base| dir.join(file_name(base, suffix))) else { break };
            self.replace_by_copy(&path).cannot("copy", &path)?;
        }
        self.logs.reopen(&point, complete_ms, self.now_ms)?;
        self.logs.get_mut(partition)?.log.truncate_to(offset, self.now_ms)?;
        // Closing syncs the shortened files, which a flush skips when nothing was appended.
        let (point, complete_ms) = self.logs.take(partition)?;
        self.logs.reopen(&point, complete_ms, self.now_ms)?;
        self.logs.sync(self.now_ms)
    }

    fn replace_by_copy(&self, path: &Path) -> std::io::Result<()> {
        let disk = self.disk();
        if disk.stat(path)?.is_none() {
            return Ok(());
        }
        let mut draft = path.as_os_str().to_owned();
        draft.push(".tmp");
        let from = disk.open(path, Access::Read)?;
        copy_range(&*from, 0..from.len()?, disk, draft.as_ref())?;
        disk.rename(draft.as_ref(), path)?;
        disk.sync_dir(path.parent().unwrap_or(path))
    }
}

/// Gives the superseded log what the catalog knows about the records that it has taken.
fn with_finished_cut(mut catalog: Catalog, name: &str, old_name: &str, cut: &lists::Cut) -> Catalog {
    let is_moved = |gap: &lists::Gap| gap.partition == cut.partition && gap.start >= cut.offset;
    let mut moved = lists::Topic::default();
    if let Some(topic) = catalog.topics.get_mut(name) {
        moved.gaps.extend(topic.gaps.extract_if(.., |gap| is_moved(gap)));
        moved.empty_at_source.extend(topic.empty_at_source.extract_if(.., |gap| is_moved(gap)));
        moved.defects.extend(topic.defects.extract_if(.., |defect| is_moved(&defect.gap)));
    }
    if let Some(kept) = catalog.topics.get_mut(old_name) {
        kept.gaps.extend(moved.gaps);
        kept.empty_at_source.extend(moved.empty_at_source);
        kept.defects.extend(moved.defects);
        let cuts = kept.superseded.iter_mut().flat_map(|log| log.cut.iter_mut().chain(&mut log.further_cuts));
        cuts.filter(|it| it.partition == cut.partition).for_each(|it| it.is_done = true);
    }
    catalog
}

impl Slot {
    /// Where the log ends after the cut: after a whole batch, because an end inside a hole would not survive reopening.
    fn end_after(&self, cut: &Cut) -> Result<Offset, CopyError> {
        let epochs = self.log.leader_epochs().entries();
        let later = epochs.iter().find(|(epoch, _)| cut.leader_epoch.is_some_and(|last| epoch.0 > last));
        let offset = later.map_or(cut.offset, |(_, start)| start.0.min(cut.offset));
        let offset = Offset(offset.max(0));
        let Some(mut end) = self.log.segment_base_offsets().filter(|base| *base <= offset).last() else {
            return Ok(offset);
        };
        let mut cursor = self.reader().cursor(end);
        while let Some(bytes) = cursor.read(READ_BYTES, offset)? {
            let ends = batches(&bytes).map_while(Result::ok).map(|batch| batch.header.next_offset());
            end = ends.take_while(|next| *next <= offset).last().unwrap_or(end);
        }
        Ok(end)
    }
}
