//! Deals with records that a repair has replaced by empty batches. As long as the source has them, their partition stops
//! until it is cut there and copied again.

use std::ops::Range;

use klamm_types::TopicPartition;

use super::Store;
use crate::{CopyError, Cut, CutCause, Description, Notice, losses};

impl Store {
    pub(super) fn check_for_losses(&mut self, description: &Description) -> Result<(), CopyError> {
        for (partition, bounds) in description.topics.iter().flat_map(|topic| topic.topic_partitions()) {
            let source_start = bounds.map_or(0, |bounds| bounds.start);
            let (gone, available): (Vec<_>, Vec<_>) =
                self.losses(&partition)?.into_iter().partition(|lost| lost.end <= source_start);
            self.notices.extend(
                gone.into_iter().map(|offsets| Notice::RecordsLost { partition: partition.clone(), offsets }),
            );
            let Some(first) = available.first() else { continue };
            if self.settings.cuts_at_losses {
                self.cut(&Cut {
                    partition,
                    offset: first.start,
                    leader_epoch: None,
                    cause: CutCause::Diverged,
                })?;
            } else {
                let what = losses::describe(&partition, first);
                let why = format!(
                    "{what}; the source still has them, so run again with '--cut' to copy from there on"
                );
                self.stopped.insert(partition, why);
            }
        }
        Ok(())
    }

    pub(super) fn losses(&self, partition: &TopicPartition) -> Result<Vec<Range<i64>>, CopyError> {
        let Some(topic) = self.catalog.topics.get(partition.topic.as_str()) else { return Ok(Vec::new()) };
        let slot = self.logs.get(partition)?;
        let offsets = slot.start()..slot.log.log_end_offset();
        losses::find(self.disk(), &slot.reader(), &offsets, topic, partition.partition)
    }
}
