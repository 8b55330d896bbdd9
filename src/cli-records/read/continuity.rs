//! Notices when the log that a reader follows is replaced by another with the same topic ID.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use klamm_client::{Assignment, ConsumerEvent, Fetched, Mark};
use klamm_record::batches;
use klamm_types::{Collect as _, TopicPartition};

use super::source::Source;
use super::source::marks::Mismatch;

/// A directory is checked after a pause of this length at the end of its log, and of this one before the end. Shorter ones come
/// from a busy writer, and from printing.
const PAUSE_AT_END: Duration = Duration::from_millis(2);
const PAUSE_BEFORE_END: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Continuity(BTreeMap<TopicPartition, Last>);

/// What precedes the position in one partition.
enum Last {
    Marked(Mark),
    /// It is decoded only if that is needed.
    Read {
        batch: Bytes,
        leader_epoch: i32,
        next_offset: i64,
        trusted_until: Duration,
    },
}

impl Continuity {
    /// Marks the starts of the assignments that have no end.
    pub(super) async fn new(source: &Source, assignments: &[Assignment]) -> Self {
        let following = assignments.iter().filter(|it| it.end.is_none() && it.start > 0);
        let starts = following.map(|it| (it.partition.clone(), it.start)).collect_map();
        // The consumer reports a cluster that fails.
        let marks = source.marks_before(&starts).await.unwrap_or_default();
        Self(marks.into_iter().map(|(partition, mark)| (partition, Last::Marked(mark))).collect_map())
    }

    /// The mark to check before `fetched` is printed, if anything suggests that it may not continue what was read.
    pub(super) fn doubt(
        &self,
        partition: &TopicPartition,
        fetched: &Fetched,
        is_directory: bool,
        now: Duration,
    ) -> Option<Mark> {
        match self.0.get(partition)? {
            Last::Marked(mark) => Some(*mark),
            Last::Read { batch, leader_epoch, next_offset, trusted_until } => {
                let first = batches(&fetched.batches).next()?.ok()?.header;
                let continues = !fetched.follows_failure
                    && first.leader_epoch.0 == *leader_epoch
                    && first.base_offset.0 >= *next_offset
                    && !(is_directory && now > *trusted_until);
                if continues { None } else { Mark::last_in(batch, *next_offset) }
            }
        }
    }

    pub(super) fn note_data(&mut self, partition: TopicPartition, fetched: &Fetched, now: Duration) {
        let with_records =
            batches(&fetched.batches).map_while(Result::ok).filter(|it| it.header.record_count > 0);
        if let Some(last) = with_records.last() {
            // A slice would keep the whole response in memory, for each partition.
            let batch = match fetched.batches.slice_ref(last.bytes) {
                small if small.len() * 16 < fetched.batches.len() => Bytes::copy_from_slice(&small),
                large => large,
            };
            let next_offset = last.header.next_offset().0;
            let pause = if next_offset < fetched.high_watermark { PAUSE_BEFORE_END } else { PAUSE_AT_END };
            self.0.insert(
                partition,
                Last::Read {
                    batch,
                    leader_epoch: last.header.leader_epoch.0,
                    next_offset,
                    trusted_until: now + pause,
                },
            );
        }
    }

    /// The consumer has found the change by itself, and says so.
    pub(super) fn note_event(&mut self, event: &ConsumerEvent) {
        if let ConsumerEvent::PositionReset { partition, .. }
        | ConsumerEvent::TopicRecreated { partition, .. } = event
        {
            self.0.remove(partition);
        }
    }
}

/// A log that has become shorter or cannot be read is left to the consumer.
pub(super) async fn check(source: &Source, partition: &TopicPartition, mark: Mark) -> Option<Mismatch> {
    let mut found = source.mismatches(&[(partition.clone(), mark)].into()).await.ok()?;
    found.remove(partition).filter(|mismatch| matches!(mismatch, Mismatch::Differs { .. }))
}
