//! Decides whether a partition takes its source's log start offset.
//!
//! A mirror always does. In a restore, the target may have the last copy of its records, so only an empty partition does.

use klamm_client::Assignment;
use klamm_types::{Offset, TopicPartition};

use super::{ClusterTarget, Mode, last_batches};
use crate::{PartitionError, Run};

impl ClusterTarget {
    /// Notes how far a restore may move the starts of these partitions, before it first writes to them.
    pub(super) async fn limit_starts(&mut self, partitions: &[TopicPartition]) {
        let mut unfinished = Vec::new();
        for partition in partitions {
            let Some(log) = self.logs.get(partition) else { continue };
            if self.starts_max.contains_key(partition) {
                continue;
            }
            let is_empty = log.start >= log.end;
            self.starts_max.insert(partition.clone(), if is_empty { Offset(i64::MAX) } else { log.start });
            if !is_empty && self.promoted_end(partition).is_none_or(|end| end <= log.start) {
                unfinished.push(Assignment {
                    partition: partition.clone(),
                    topic_id: self.id_of(&partition.topic),
                    start: log.start.0,
                    start_epoch: None,
                    end: Some(log.start.0 + 1),
                });
            }
        }
        // A start inside the first batch is set after that is appended. A kill in between must not bring trimmed records back.
        for (partition, first) in last_batches::fetch(&self.topics.cluster, unfinished).await {
            if let Ok(first) = first
                && self.logs.get(&partition).is_some_and(|log| log.start.0 == first.base_offset)
            {
                self.starts_max.insert(partition, Offset(first.next_offset - 1));
            }
        }
    }

    fn promoted_end(&self, partition: &TopicPartition) -> Option<Offset> {
        let copy = self.copies.get(&partition.topic)?;
        copy.promoted_ends.get(usize::try_from(partition.partition).ok()?).copied()
    }

    /// The log start offset that `run` sets, if any. Fails if the partition has to keep records that `run` does not continue.
    pub(super) fn new_start(&self, run: &Run) -> Result<Option<Offset>, PartitionError> {
        let start = Offset(run.source_start);
        if self.logs.get(&run.partition).is_some_and(|log| start <= log.start) {
            return Ok(None);
        }
        let is_within_limit = self.starts_max.get(&run.partition).is_some_and(|max| start <= *max);
        if self.topics.options.mode == Mode::Mirror || is_within_limit {
            return Ok(Some(start));
        }
        if run.source_start > run.from {
            return Err(PartitionError::Permanent(format!(
                "the source begins at offset {start}, after the target's end at {}, and a restore deletes nothing in its \
                 target; restore the topic under another name with '--as'",
                run.from
            )));
        }
        Ok(None)
    }
}
