//! What a gap does to the records before it. The markers of their transactions and their tombstones may have been in it, and
//! the source no longer knows. The catalog keeps that as a defect, until the partition is copied again.

use klamm_log_reader::backup::{Defect, DefectKind, Gap, Topic};
use klamm_record::assign_offsets;
use klamm_storage::fillers::new_marker;
use klamm_types::{LeaderEpoch, Offset, TopicPartition};

use super::Store;
use super::append::beginning_of;
use super::logs::Slot;
use crate::{CopyError, Cut, CutCause, Description, Run, SkippedItem, SkippedKind};

impl Store {
    /// Those of the topics that the source still has.
    pub(super) fn defects(&self) -> Vec<SkippedItem> {
        let remedy = "'--cut' copies the partition again, and keeps its records in a topic of their own";
        let mut items = Vec::new();
        for (name, topic) in self.catalog.topics.iter().filter(|(_, topic)| topic.is_current()) {
            items.extend(topic.defects.iter().map(|defect| {
                let partition = format!("{name}-{}", defect.gap.partition);
                SkippedItem::warning(
                    SkippedKind::Defect,
                    partition,
                    format_args!("{}; {remedy}", defect.describe(name)),
                )
            }));
        }
        items
    }

    pub(super) fn copy_defective_again(&mut self, description: &Description) -> Result<(), CopyError> {
        for (partition, _) in description.topics.iter().flat_map(|topic| topic.topic_partitions()) {
            let topic = self.catalog.topics.get(partition.topic.as_str());
            if topic
                .is_some_and(|topic| topic.defects.iter().any(|it| it.gap.partition == partition.partition))
            {
                self.copy_again(&partition)?;
            }
        }
        Ok(())
    }

    /// Moves all records of a partition to a superseded log.
    pub(super) fn copy_again(&mut self, partition: &TopicPartition) -> Result<(), CopyError> {
        let offset = self.logs.get(partition)?.start().0;
        self.cut(&Cut { partition: partition.clone(), offset, leader_epoch: None, cause: CutCause::Recopy })
    }
}

impl Slot {
    /// The defects that `gap` causes at the end of this log.
    pub(super) fn defects_of(&self, gap: &Gap, topic: &Topic) -> Vec<Defect> {
        let open = self.log.open_transactions().into_iter();
        let markers = open.map(|(producer, first)| DefectKind::LostMarker {
            producer_id: producer.0,
            first_offset: first.0,
        });
        let is_compacted = topic.is_compacted() || topic.was_compacted;
        let tombstones = (is_compacted && !self.is_empty()).then_some(DefectKind::LostTombstones);
        markers
            .chain(tombstones)
            .map(|kind| Defect { gap: gap.clone(), kind, complete_ms: self.complete_ms })
            .collect()
    }

    /// Whether the offsets that the source has deleted before `run` can hold a marker for each open transaction.
    pub(super) fn has_room_for_markers(&self, run: &Run) -> bool {
        let room = usize::try_from(beginning_of(run) - self.log.log_end_offset()).unwrap_or(0);
        room == 0 || self.log.open_transactions().len() <= room
    }

    /// Aborts the open transactions if there is a gap before `end`, so that their producers' later markers do not decide them.
    pub(super) fn abort_in_gap(&mut self, end: Offset, now_ms: i64) -> Result<(), CopyError> {
        if end <= self.log.log_end_offset() {
            return Ok(());
        }
        let epoch = self.log.leader_epochs().latest().unwrap_or(LeaderEpoch(0));
        let mut markers = Vec::new();
        let open = self.log.active_producers().filter(|producer| producer.transaction_first_offset.is_some());
        for (distance, producer) in (0..).zip(open) {
            let mut marker = new_marker(producer.producer_id, producer.epoch, false)?;
            assign_offsets(&mut marker, self.log.log_end_offset() + distance, epoch);
            markers.extend(marker);
        }
        self.append(&markers, now_ms)
    }
}
