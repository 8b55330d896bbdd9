//! Copies of tiered topics in the prefix of their tier. A *tail* has only what the tier lacks: it begins where the tier ends,
//! and gives up the batches that the tier has since got. A copy from before the topic was tiered may outlive the tier's
//! records, so it stays an ordinary one.

use std::sync::Arc;

use klamm_log_reader::{LogCursor, LogReader, backup as lists};
use klamm_record::Batch;
use klamm_storage::gaps::is_filler;
use klamm_types::{Offset, TopicPartition};

use super::Store;
use super::logs::Slot;
use crate::{Bounds, CopyError, Description, Notice, Prepared, SkippedItem, SkippedKind, Topic, Uploaded};

const READ_BYTES: usize = 1 << 20;

impl Store {
    pub(super) fn follow_tier(&mut self, description: &Description) -> Result<Prepared, CopyError> {
        let mut prepared = Prepared::default();
        // Without its settings, it is unknown whether a topic is tiered.
        for topic in description.topics.iter().filter(|topic| topic.settings.is_some()) {
            let tier = description.tiered.get(&topic.name);
            let is_empty = |(partition, _)| self.logs.get(&partition).is_ok_and(Slot::is_empty);
            if tier.is_some() && topic.topic_partitions().all(is_empty) {
                self.set_tail(topic, true)?;
            }
            let is_tail = self.catalog.topics.get(topic.name.as_str()).is_some_and(|copy| copy.is_tail);
            if tier.is_some() {
                self.notify_once(Notice::TopicTiered { topic: topic.name.to_string(), is_tail });
            }
            if !is_tail {
                continue;
            }
            for (partition, bounds) in topic.topic_partitions() {
                let Some(bounds) = bounds else { continue };
                let uploaded = tier.and_then(|tier| tier.get(&partition.partition));
                let may_copy_again = tier.is_none() || self.settings.cuts_at_losses;
                self.join_tier(&partition, bounds, uploaded, may_copy_again, &mut prepared)?;
            }
            if tier.is_none() && topic.partitions.iter().all(Option::is_some) {
                self.set_tail(topic, false)?;
            }
            let created_at = tier.and_then(|tier| tier.values().next()).map(|it| it.log.key().created_at);
            self.change_copy(topic, |copy| copy.tier_created_at = created_at)?;
        }
        Ok(prepared)
    }

    fn set_tail(&mut self, topic: &Topic, is_tail: bool) -> Result<(), CopyError> {
        if is_tail && !self.marker.has_tails {
            self.marker.has_tails = true;
            self.marker.write(&*self.directory.context().disk, self.directory.path())?;
        }
        self.change_copy(topic, |copy| copy.is_tail = is_tail)
    }

    /// Writes the catalog only if `change` changes something.
    fn change_copy(
        &mut self,
        topic: &Topic,
        change: impl FnOnce(&mut lists::Topic),
    ) -> Result<(), CopyError> {
        let Some(before) = self.catalog.topics.get(topic.name.as_str()) else { return Ok(()) };
        let mut copy = before.clone();
        change(&mut copy);
        if copy == *before {
            return Ok(());
        }
        let mut catalog = self.catalog.clone();
        catalog.topics.insert(topic.name.to_string(), copy);
        self.update(catalog)
    }

    /// Makes a tail begin where the tier ends, as far as that loses no record.
    fn join_tier(
        &mut self,
        partition: &TopicPartition,
        bounds: Bounds,
        uploaded: Option<&Uploaded>,
        may_copy_again: bool,
        prepared: &mut Prepared,
    ) -> Result<(), CopyError> {
        let source_start = Offset(bounds.start);
        let seam = uploaded.map_or(source_start, |it| Offset(it.seam).max(source_start));
        let tier_end = uploaded.map_or(seam, |it| Offset(it.log.manifest().end_offset).max(seam));
        let slot = self.logs.get_mut(partition)?;
        let (start, end) = (slot.start(), slot.log.log_end_offset());
        // The tier is about to expire what the source has deleted.
        let verified = match uploaded.filter(|_| (source_start..seam).contains(&start)) {
            Some(uploaded) => slot.first_offset_not_in(uploaded, seam.min(end)),
            None => start,
        };
        let is_spare = verified >= end;
        if start > tier_end && !is_spare && !may_copy_again {
            let why = format!(
                "offsets {tier_end} to {} are not in its copy, and the tier no longer has them or has other records; see 'A \
                 log that does not fit its tier' in the manual, or run again with '--cut' to copy them from the source",
                start.previous()
            );
            prepared.skipped.push(SkippedItem::failure(SkippedKind::Records, partition, why));
            return Ok(());
        }
        let is_passed = end < seam || (end == seam && is_spare && !slot.is_empty());
        if start <= tier_end && !is_passed {
            slot.pending_start = slot.pending_start.max(verified);
            return Ok(());
        }
        if !is_spare {
            self.copy_again(partition)?;
        }
        // The source's start may lie inside a batch, so the first write finds it.
        let offset = if seam > source_start { seam } else { Offset::ZERO };
        let slot = self.logs.get_mut(partition)?;
        if !slot.is_empty() || slot.log.log_end_offset() != offset {
            slot.restart_at(offset, self.now_ms)?;
        }
        prepared.restarted.push(partition.clone());
        Ok(())
    }
}

impl Slot {
    /// Compares the batches before `limit` with the tier's, byte for byte. What cannot be read counts as different.
    fn first_offset_not_in(&self, uploaded: &Uploaded, limit: Offset) -> Offset {
        let mut verified = self.start();
        let remote = LogReader::new(Arc::new(uploaded.log.clone()));
        let mut in_tier = batches_before(remote.cursor(verified), limit).peekable();
        for own in batches_before(self.reader().cursor(verified), limit) {
            while in_tier.next_if(|it| it.header.base_offset < own.header.base_offset).is_some() {}
            let is_there = is_filler(&own.header) || in_tier.peek().is_some_and(|it| it.bytes == own.bytes);
            if !is_there || own.header.next_offset() > limit {
                break;
            }
            verified = own.header.next_offset();
        }
        verified
    }
}

/// Ends at the first error.
pub(super) fn batches_before(mut cursor: LogCursor, limit: Offset) -> impl Iterator<Item = Batch> {
    let mut bytes = bytes::Bytes::new();
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            bytes = cursor.read(READ_BYTES, limit).ok()??;
        }
        let batch = Batch::first(&bytes).ok()?;
        bytes = bytes.slice(batch.bytes.len()..);
        Some(batch)
    })
    .fuse()
}
