//! The data of one partition in a Fetch response, and iteration over its records.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use klamm_record::{BatchError, BatchHeader, BatchRef, DecompressionLimits, RecordRef, Scratch, batches};
use klamm_types::{InvalidTopicName, TopicName, TopicPartition};

use super::prefilter::{Prefilter, Steps};

/// Complete batches of one partition, with verified CRCs.
#[derive(Debug, Clone)]
pub struct Fetched {
    pub topic: Arc<str>,
    pub partition: i32,
    /// Records before this offset are skipped.
    pub from: i64,
    /// Records from this offset on are skipped.
    pub end: i64,
    pub batches: Bytes,
    /// The log start offset.
    pub log_start: i64,
    /// The last stable offset.
    pub last_stable: i64,
    pub high_watermark: i64,
    /// Aborted transactions as (producer id, first offset), sorted by offset. Empty with `read_uncommitted`.
    pub aborted: Vec<(i64, i64)>,
    /// Whether a fetch has failed since the data before this, so that the log may have been replaced.
    pub follows_failure: bool,
}

/// Reusable state for decoding batches, one per thread.
#[derive(Default)]
pub struct ReadState {
    scratch: Scratch,
    /// Whether control records are included.
    pub shows_control: bool,
    pub prefilter: Option<Prefilter>,
}

impl Fetched {
    pub fn topic_partition(&self) -> Result<TopicPartition, InvalidTopicName> {
        Ok(TopicPartition::new(TopicName::new(&self.topic)?, self.partition))
    }

    /// The offset after this data, and the leader epoch of the last batch.
    pub fn next_position(&self) -> (i64, i32) {
        let sound = batches(&self.batches).map_while(Result::ok);
        let last = sound.last().map(|batch| (batch.header.next_offset().0, batch.header.leader_epoch.0));
        let (next, epoch) = last.unwrap_or((self.from, -1));
        (next.clamp(self.from, self.end.max(self.from)), epoch)
    }

    /// The timestamp of the first record, if any.
    pub fn first_timestamp(&self) -> Result<Option<i64>, (i64, BatchError)> {
        let mut first = None;
        let _ = self.read(&mut ReadState::default(), |_, record| {
            first = Some(record.timestamp_ms);
            Ok::<_, (i64, BatchError)>(ControlFlow::Break(()))
        })?;
        Ok(first)
    }

    /// Calls `each` with every record in order, skipping aborted transactions. An unreadable batch fails with its
    /// offset.
    pub fn read<E, F>(&self, reading: &mut ReadState, mut each: F) -> Result<ControlFlow<()>, E>
    where
        E: From<(i64, BatchError)>,
        F: FnMut(&BatchHeader, &RecordRef<'_>) -> Result<ControlFlow<()>, E>,
    {
        let limits = DecompressionLimits::default();
        for batch in self.visible_batches(reading.shows_control) {
            let batch = batch?;
            let at = batch.header.base_offset.0;
            let mut records = batch.records(&limits, &mut reading.scratch).map_err(|error| (at, error))?;
            let mut steps = Steps::FIRST;
            let prefilter = reading.prefilter.as_ref().filter(|it| it.applies_to(&records));
            loop {
                if let Some(prefilter) = prefilter {
                    prefilter.skip(&mut records, &mut steps);
                }
                let Some(record) = records.next() else { break };
                let record = record.map_err(|error| (at, error))?;
                if record.offset.0 < self.from {
                    continue;
                }
                if record.offset.0 >= self.end || each(&batch.header, &record)?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// How many records [`Self::read`] would pass, from the batches' headers. `None` if that takes a look at the records.
    pub fn count(&self, reading: &ReadState) -> Option<u64> {
        let count = |batch: Result<BatchRef<'_>, _>| {
            let header = batch.ok()?.header;
            let (first, next) = (header.base_offset.0, header.next_offset().0);
            let is_whole =
                self.from <= first && next <= self.end && i64::from(header.record_count) <= next - first;
            u64::try_from(header.record_count).ok().filter(|_| is_whole)
        };
        self.visible_batches(reading.shows_control).map(count).sum()
    }

    /// Leaves out aborted transactions.
    fn visible_batches(
        &self,
        shows_control: bool,
    ) -> impl Iterator<Item = Result<BatchRef<'_>, (i64, BatchError)>> {
        let mut aborted_producers = BTreeSet::new();
        let mut aborted = self.aborted.iter().peekable();
        let mut at = self.from;
        batches(&self.batches).filter_map(move |batch| {
            let batch = match batch {
                Ok(batch) => batch,
                Err(error) => return Some(Err((at, error))),
            };
            at = batch.header.base_offset.0;
            let last = batch.header.last_offset().0;
            while let Some((producer, _)) = aborted.next_if(|(_, first)| *first <= last) {
                aborted_producers.insert(*producer);
            }
            let producer = batch.header.producer_id.0;
            let is_visible = if batch.header.is_control() {
                if batch.is_abort_marker() {
                    aborted_producers.remove(&producer);
                }
                shows_control
            } else {
                !(batch.header.is_transactional() && aborted_producers.contains(&producer))
            };
            is_visible.then_some(Ok(batch))
        })
    }
}

#[cfg(test)]
mod tests {
    use klamm_record::{BatchBuilder, Compression, ProducerState};
    use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

    use super::*;

    fn batch(offset: i64, producer: Option<i64>, values: &[&str]) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(offset), LeaderEpoch(0));
        if let Some(id) = producer {
            let id = ProducerId(id);
            let epoch = ProducerEpoch(0);
            builder = builder.by(ProducerState { id, epoch, base_sequence: 0, is_transactional: true });
        }
        for value in values {
            builder.append(1, None, Some(value.as_bytes()), []);
        }
        builder.build().unwrap()
    }

    fn marker(offset: i64, producer: i64, commit: bool) -> Bytes {
        let marker = BatchBuilder::end_marker(ProducerId(producer), ProducerEpoch(0), 1, commit, 0).unwrap();
        let mut marker = marker.to_vec();
        klamm_record::assign_offsets(&mut marker, Offset(offset), LeaderEpoch(0));
        marker.into()
    }

    fn fetched(parts: &[Bytes], aborted: &[(i64, i64)]) -> Fetched {
        Fetched {
            topic: "t".into(),
            partition: 0,
            from: 0,
            end: i64::MAX,
            batches: parts.concat().into(),
            log_start: 0,
            last_stable: 100,
            high_watermark: 100,
            aborted: aborted.to_vec(),
            follows_failure: false,
        }
    }

    fn values(fetched: &Fetched) -> Vec<String> {
        let mut found = Vec::new();
        let read = fetched.read(&mut ReadState::default(), |_, record| {
            found.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
            Ok::<_, (i64, BatchError)>(ControlFlow::Continue(()))
        });
        let _ = read.unwrap();
        found
    }

    #[test]
    fn g1a_aborted_records_are_not_read() {
        let parts = [
            batch(0, Some(1), &["a", "b"]),
            batch(2, Some(2), &["c"]),
            batch(3, None, &["d"]),
            marker(4, 1, false),
            batch(5, Some(1), &["e"]),
            marker(6, 1, true),
            marker(7, 2, true),
        ];
        assert_eq!(values(&fetched(&parts, &[(1, 0)])), ["c", "d", "e"]);
        assert_eq!(values(&fetched(&parts, &[])), ["a", "b", "c", "d", "e"]);
    }

    #[test]
    fn only_the_requested_offsets_are_read() {
        let parts = [batch(10, None, &["a", "b", "c"]), batch(13, None, &["d", "e"])];
        let mut some = fetched(&parts, &[]);
        some.from = 11;
        some.end = 14;
        assert_eq!(values(&some), ["b", "c", "d"]);
    }

    #[test]
    fn a_batch_that_cannot_be_read_is_named_by_its_offset() {
        let mut bytes = batch(10, None, &["a", "b"]).to_vec();
        let length = bytes.len();
        bytes[length - 3] = 0x7e;
        let read = fetched(&[bytes.into()], &[])
            .read(&mut ReadState::default(), |_, _| Ok::<_, (i64, BatchError)>(ControlFlow::Continue(())));
        assert_eq!(read.unwrap_err().0, 10);
    }
}
