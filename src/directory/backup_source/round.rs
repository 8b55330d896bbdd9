//! One round of a backup of a log directory: describes the directory, and passes each read to its partition's log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use klamm_copier::backup_source::LocalBatch;
use klamm_copier::directory_source::StoredLog;
use klamm_copier::{
    Bounds, Cursor, Description, GroupOffset, PartitionError, Read, Selection, SkippedItem, SkippedKind,
    SourceLoss, Topic, absent_topic, positions,
};
use klamm_log_reader::LogReader;
use klamm_log_reader::backup::Catalog;
use klamm_protocol::mirror::MirrorState;
use klamm_record::BatchHeader;
use klamm_storage::DamageKind;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{
    Collect as _, OFFSETS_TOPIC, Offset, Order as _, TargetFlags, TopicName, TopicPartition, Uuid,
};

use super::reading::{SourceLog, classified};
use crate::description::{self, access_of, groups_of};
use crate::findings::{Finding, Severity};
use crate::groups::StoredGroups;
use crate::reader::Directory;

/// Each has a file open. Without one, a read lists the partition's segments again.
const CURSORS_MAX: usize = 128;

pub(super) struct Round {
    pub(super) directory: Arc<Directory>,
    /// `None` for a partition that has no folder yet.
    pub(super) logs: BTreeMap<TopicPartition, Result<Option<SourceLog>, PartitionError>>,
    pub(super) groups: Vec<String>,
}

impl Round {
    pub(super) fn new(directory: Arc<Directory>) -> Self {
        Self { directory, logs: BTreeMap::new(), groups: Vec::new() }
    }

    pub(super) fn describe(
        &mut self,
        stored: &StoredGroups,
        selection: &Selection,
        copies_positions: bool,
        catalog: &Catalog,
    ) -> anyhow::Result<Description> {
        let directory = &*stored.directory;
        let (acls, quotas) = directory.intact_image().map(access_of).unzip();
        let mut description =
            Description { cluster_id: directory.cluster_id(), acls, quotas, ..Description::default() };
        for (name, found) in directory.copied_topics()? {
            if !selection.includes(&name) || (name.as_str() == POSITIONS_TOPIC && !copies_positions) {
                continue;
            }
            // Without an ID, fewer partitions would count as a new topic, but their folders may only be elsewhere.
            let copy = catalog.topics.get(name.as_str()).filter(|it| found.id.is_none_or(|id| id == it.id));
            let copied = copy.filter(|_| directory.intact_image().is_none()).map_or(0, |it| it.partitions);
            let mut topic = description::topic(
                directory,
                &name,
                found.id,
                usize::try_from(found.partitions.max(copied))?,
            );
            topic.partitions = topic
                .topic_partitions()
                .map(|(it, _)| self.add_log(&it, self.directory.look_at(&it)))
                .collect();
            description.skipped.extend(topic.topic_partitions().flat_map(|(it, _)| self.left_out_of(&it)));
            description.skipped.extend(add_mirrored_ends(directory, &mut topic));
            if found.is_unlisted {
                let why = "the metadata log lacks that topic, so it may have been deleted";
                description.skipped.push(SkippedItem::warning(SkippedKind::TopicSettings, &name, why));
            }
            description.topics.push(topic);
        }
        for mut group in groups_of(stored) {
            group.offsets.retain(|it| description.topic(it.topic.as_str()).is_some());
            group.offsets.order_by_key(GroupOffset::topic_partition);
            if !group.offsets.is_empty() || !group.settings.is_empty() {
                self.groups.push(group.name.clone());
                description.groups.push(group);
            }
        }
        description.skipped.extend(unmatched(selection, &description));
        description.skipped.extend(left_out_of_metadata(stored));
        Ok(description)
    }

    /// Looks at the partition's files again. Without bounds, the copier tries again in the next round.
    pub(super) fn open_log(&mut self, partition: &TopicPartition) -> Option<Bounds> {
        self.add_log(partition, self.directory.current_log(partition))
    }

    fn add_log(
        &mut self,
        partition: &TopicPartition,
        reader: anyhow::Result<Option<LogReader>>,
    ) -> Option<Bounds> {
        let log = SourceLog::open(&self.directory, partition, reader);
        let bounds = match &log {
            Ok(Some(log)) => Some(log.bounds),
            Err(PartitionError::Transient(_)) => None,
            // Reading the partition reports the error.
            Ok(None) | Err(_) => Some(Bounds::default()),
        };
        self.logs.insert(partition.clone(), log);
        bounds
    }

    fn left_out_of(&self, partition: &TopicPartition) -> Vec<SkippedItem> {
        let Some(Ok(Some(log))) = self.logs.get(partition) else { return Vec::new() };
        // A backup that follows gets the records later.
        let is_last_run = !self.directory.findings.is_following();
        let warning = |why: &str| SkippedItem::warning(SkippedKind::Records, partition, why);
        let mut items = Vec::new();
        if let Some(beyond) = self.directory.uncommitted(partition, &log.reader) {
            let why = format!(
                "offsets {} to {} are beyond the checkpointed high watermark; back up from a broker with -b. If the cluster \
                 is lost, 'klamm restore' with '--to-log-end' takes them from the node's directory",
                beyond.start,
                beyond.end.previous()
            );
            items.push(SkippedItem { is_failure: is_last_run, ..warning(&why) });
        }
        if self.directory.is_out_of_sync(partition) {
            let why = "this node is not among its in-sync replicas, and may be behind";
            let is_failure = is_last_run && self.directory.is_falling_behind(partition);
            items.push(SkippedItem { is_failure, ..warning(why) });
        }
        items
    }

    /// Warns of lost records, also of those that the backup has. Those that it lacks become gaps, if their offsets are known.
    pub(super) fn report_damage(&self) {
        for log in self.logs.values().flatten().flatten() {
            for damage in log.opened.damage_from(Offset::ZERO).unwrap_or_default() {
                if damage.kind == DamageKind::Missing {
                    let is_gap = !damage.offsets.is_empty() && damage.offsets.end.0 <= log.bounds.end;
                    let mut finding = Finding::of(&damage);
                    finding.severity = if is_gap { Severity::Warning } else { Severity::Damage };
                    self.directory.report(finding);
                }
            }
        }
    }

    pub(super) fn losses(&self, topics: &[Topic]) -> BTreeMap<TopicPartition, SourceLoss> {
        let mut losses = BTreeMap::new();
        for topic in topics {
            for (partition, _) in topic.topic_partitions() {
                let loss = match self.logs.get(&partition) {
                    Some(Ok(Some(log))) => first_loss(&log.reader, topic.is_compacted()),
                    Some(Ok(None)) => None,
                    Some(Err(_)) | None => Some(SourceLoss::Unknown),
                };
                losses.extend(loss.map(|loss| (partition, loss)));
            }
        }
        losses
    }

    /// Whether a shipper has positions for a selected topic. The copy of the positions reports any error.
    pub(super) fn is_shipped_to(&self, selection: &Selection) -> bool {
        let directory = &*self.directory;
        let has_positions = || {
            let name = TopicName::new(POSITIONS_TOPIC)?;
            let Some(reader) = directory.log(&TopicPartition::new(name, 0))? else {
                return Ok(false);
            };
            let offsets = reader.log_start_offset()?..reader.log_end_offset()?;
            let shipped = positions::shipped_topics(&[StoredLog::whole(Uuid::ZERO, reader, offsets)])?;
            let mut selected = directory.copied_topics()?.into_keys().filter(|it| selection.includes(it));
            anyhow::Ok(selected.any(|it| shipped.contains(it.as_str())))
        };
        has_positions().unwrap_or(true)
    }

    pub(super) fn read_all(
        &mut self,
        cursors: &[Cursor],
        bytes_max: usize,
    ) -> Vec<Result<Read, PartitionError>> {
        let mut room = bytes_max.max(1);
        let mut reads = Vec::new();
        for cursor in cursors {
            let read = self.read(cursor, room);
            if let Ok(Read::Batches { bytes, .. }) = &read {
                room = room.saturating_sub(bytes.len());
            }
            reads.push(read);
        }
        let open = self.logs.values_mut().flatten().flatten().filter(|log| log.cursor.is_some());
        open.skip(CURSORS_MAX).for_each(|log| log.cursor = None);
        reads
    }

    fn read(&mut self, cursor: &Cursor, bytes_max: usize) -> Result<Read, PartitionError> {
        let partition = &cursor.partition;
        if matches!(self.logs.get(partition), Some(Ok(None) | Err(PartitionError::Transient(_)))) {
            self.open_log(partition);
        }
        let log = match self.logs.get_mut(partition) {
            Some(Ok(Some(log))) => log,
            Some(Ok(None)) if cursor.offset == 0 => {
                return Ok(Read::Batches { bytes: Bytes::new(), bounds: Bounds::default() });
            }
            Some(Err(error)) => return Err(error.clone()),
            Some(Ok(None)) | None => {
                return Err(PartitionError::Transient("the source no longer has the topic".to_owned()));
            }
        };
        let read = log.read(&self.directory, cursor, bytes_max);
        // Checked last, so that nothing of a new topic with this name is returned.
        let ids = cursor.topic_id.zip(log.reader.topic_id().ok().flatten());
        if ids.is_some_and(|(copied, found)| copied != found) && self.directory.intact_image().is_some() {
            let why = "the source's topic was deleted and created again during the copy";
            return Err(PartitionError::Transient(why.to_owned()));
        }
        if matches!(read, Ok(Read::Diverged(_))) && !self.directory.has_partition_dir(partition) {
            return Err(PartitionError::Transient("the source no longer has the topic".to_owned()));
        }
        read.map_err(|error| classified(&self.directory, partition, &error))
    }

    pub(super) fn local_batch(
        &self,
        partition: &TopicPartition,
        offset: Offset,
    ) -> anyhow::Result<LocalBatch> {
        let local = LogReader::in_dir(self.directory.location().disk(), &self.directory.path_of(partition));
        let bytes = local.cursor(offset).read(1, offset.next())?;
        if offset < local.log_start_offset()? {
            return Ok(LocalBatch::OnlyInTier);
        }
        Ok(bytes
            .as_deref()
            .map(BatchHeader::parse)
            .transpose()?
            .map_or(LocalBatch::Absent, LocalBatch::Found))
    }
}

/// Only a compacted log is searched beyond its start. The backup may copy that again, and expire the earlier copy.
fn first_loss(log: &LogReader, is_compacted: bool) -> Option<SourceLoss> {
    let found =
        if is_compacted { log.damage_from(Offset::ZERO) } else { log.damage_at_start().map(Vec::from_iter) };
    let Ok(found) = found else { return Some(SourceLoss::Unknown) };
    let lost = found.iter().filter(|it| it.kind == DamageKind::Missing && !it.offsets.is_empty());
    if let Some(offset) = lost.map(|it| it.offsets.start.0).min() {
        return Some(SourceLoss::From(offset));
    }
    // The leader epochs show where a deletion has ended. A job that removes old files takes them too.
    let lacks_epochs = log.leader_epochs().is_ok_and(|epochs| epochs.is_empty());
    (lacks_epochs && log.log_start_offset().ok() < log.log_end_offset().ok()).then_some(SourceLoss::Unknown)
}

/// Returns an item if a restore is still writing the topic.
fn add_mirrored_ends(directory: &Directory, topic: &mut Topic) -> Option<SkippedItem> {
    let listed = directory.image()?.topic(topic.name.as_str())?;
    let state = listed.mirror_state();
    for (number, partition) in listed.partitions.iter() {
        let Some(mirror) = &partition.mirror else { continue };
        let promoted_at = mirror.promotions.last().map_or(0, |promotion| promotion.offset);
        topic.mirrored_ends.insert(*number, if state.is_read_only() { i64::MAX } else { promoted_at });
    }
    let why = "its restore into the source has not finished";
    (state == MirrorState::Restore).then(|| SkippedItem::warning(SkippedKind::Records, &topic.name, why))
}

/// The names and patterns that select nothing.
fn unmatched(selection: &Selection, description: &Description) -> Vec<SkippedItem> {
    let mut items = Vec::new();
    for name in selection.named().filter(|name| description.topic(name.as_str()).is_none()) {
        let why = absent_topic(name.as_str(), &TargetFlags::of_process());
        items.push(SkippedItem::failure(SkippedKind::Topic, name, why));
    }
    for pattern in selection.unmatched(&Vec::from_iter(description.topics.iter().map(|it| &it.name))) {
        items.push(SkippedItem::failure(SkippedKind::Topic, pattern, "no topic of the source matches it"));
    }
    items
}

fn left_out_of_metadata(stored: &StoredGroups) -> Vec<SkippedItem> {
    let directory = &*stored.directory;
    let Some(image) = directory.intact_image() else {
        let lost = format!("they {}", directory.where_metadata_was());
        let elsewhere = "other brokers and log directories may have more, and more partitions";
        let kinds = [SkippedKind::GroupSettings, SkippedKind::Acl, SkippedKind::Quota];
        let mut items = Vec::from(kinds.map(|kind| SkippedItem::warning(kind, "", &lost)));
        items.extend([
            SkippedItem::warning(
                SkippedKind::Setting,
                "",
                format!(
                    "{lost}. Topics keep those of earlier runs, and new copies delete and compact nothing"
                ),
            ),
            SkippedItem::warning(SkippedKind::HiddenTopics, "", elsewhere),
            SkippedItem::warning(
                SkippedKind::Group,
                "",
                format!("{OFFSETS_TOPIC} may have partitions elsewhere"),
            ),
        ]);
        return items;
    };
    let users: BTreeSet<&str> = image.scram_credentials().map(|it| it.name.as_str()).collect_set();
    let why = "a backup has no SCRAM credentials; 'klamm users add' creates them in the target";
    let mut items: Vec<_> =
        users.iter().map(|user| SkippedItem::warning(SkippedKind::User, user, why)).collect();
    let is_behind = |partition: &TopicPartition| {
        directory
            .log(partition)
            .ok()
            .flatten()
            .is_some_and(|log| directory.uncommitted(partition, &log).is_some())
    };
    if directory.own_partitions(|topic| topic == OFFSETS_TOPIC).iter().any(is_behind) {
        let why = "the last commits are beyond the checkpointed high watermark, so groups may repeat records";
        items.push(SkippedItem::warning(SkippedKind::Records, OFFSETS_TOPIC, why));
    }
    if !stored.is_complete {
        items.push(SkippedItem::warning(
            SkippedKind::Group,
            "",
            format!("a part of {OFFSETS_TOPIC} is damaged or elsewhere"),
        ));
    }
    items
}
