//! What the consumers with an end have got of each partition.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use klamm_client::overtaking::Coverage;
use klamm_client::{Assignment, ConsumerEvent};
use klamm_types::TopicPartition;

use super::held::{PartitionId, id_of};
use super::progress::Direction;

#[derive(Default)]
pub(super) struct Reads {
    by_partition: BTreeMap<PartitionId, Read>,
    has_data: bool,
}

#[derive(Default)]
struct Read {
    /// The offsets that the current consumer has yet to deliver.
    rest: Range<i64>,
    is_forward: bool,
    coverage: Coverage,
    /// The offset after the last record of the consumers that have ended. It can be that of an open transaction.
    reached: Option<i64>,
}

impl Reads {
    pub(super) fn note_consumer(&mut self, assignments: &[Assignment], direction: Direction) {
        for Assignment { partition, start, end, .. } in assignments {
            let Some(end) = *end else {
                self.by_partition.remove(&id_of(partition));
                continue;
            };
            let read = self.by_partition.entry(id_of(partition)).or_default();
            read.rest = *start..end;
            read.is_forward = matches!(direction, Direction::Forward);
        }
    }

    pub(super) fn note_event(&mut self, event: &ConsumerEvent) {
        match event {
            ConsumerEvent::Data(fetched) => {
                self.has_data = true;
                let Some(read) = self.by_partition.get_mut(&(Arc::clone(&fetched.topic), fetched.partition))
                else {
                    return;
                };
                let (next, _) = fetched.next_position();
                read.coverage.add(read.rest.start..next, &fetched.batches);
                read.rest.start = next;
            }
            ConsumerEvent::PositionReset { partition, to, .. } => {
                let Some(read) = self.by_partition.get_mut(&id_of(partition)) else { return };
                read.rest.start = *to;
            }
            ConsumerEvent::Ended(partition) => {
                let Some(read) = self.by_partition.get_mut(&id_of(partition)) else { return };
                read.coverage.add(read.rest.clone(), &[]);
                read.reached = read.reached.max(Some(read.rest.start));
            }
            _ => {}
        }
    }

    /// Forgets a partition. Returns what its reads have covered, and where they have ended, if they have.
    pub(super) fn take(&mut self, partition: &TopicPartition) -> Option<(Coverage, i64)> {
        let read = self.by_partition.remove(&id_of(partition))?;
        Some((read.coverage, read.reached?))
    }

    /// Those of the `deleted` offsets that the result lacks. A read might as well have begun later if it has an end and no
    /// batch yet, or if it follows a partition from offset 0, which stands for the beginning.
    pub(super) fn missed(&self, partition: &TopicPartition, deleted: Range<i64>) -> Option<Range<i64>> {
        let missed = match self.by_partition.get(&id_of(partition)) {
            Some(read) if self.has_data && read.is_forward => deleted.start..read.rest.end.min(deleted.end),
            None if deleted.start > 0 => deleted,
            _ => return None,
        };
        if missed.is_empty() { None } else { Some(missed) }
    }
}
