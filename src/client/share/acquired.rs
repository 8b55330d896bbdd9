//! The records of one partition that a ShareFetch response acquired.
//!
//! The batches may include records acquired by other members, and need not be contiguous. An acquired offset may have
//! no record, if it was compacted away or is a transaction marker.

use std::ops::ControlFlow;
use std::sync::Arc;

use klamm_protocol::messages::share_fetch_response::PartitionData;
use klamm_record::{BatchError, BatchHeader, RecordRef, batches};

use super::locks::{AcknowledgeType, OffsetRange, PartitionId};
use crate::{Fetched, ReadState};

/// Batches, and the offsets in them that this member has acquired.
#[derive(Debug)]
pub struct Acquired {
    pub fetched: Fetched,
    /// Sorted by offset, each with its delivery count.
    pub spans: Vec<(OffsetRange, i16)>,
}

/// A callback for a record, its offset and its delivery count.
pub(super) type Each<'a> = &'a mut dyn FnMut(&BatchHeader, &RecordRef<'_>, OffsetRange, i16);

impl Acquired {
    /// `None` if nothing was acquired.
    pub(super) fn new(topic: Arc<str>, partition: PartitionId, response: &PartitionData) -> Option<Self> {
        let sound = response.acquired_records.iter().filter(|one| one.first_offset <= one.last_offset);
        let mut spans: Vec<_> = sound
            .map(|one| {
                (
                    OffsetRange { partition, first: one.first_offset, last: one.last_offset },
                    one.delivery_count,
                )
            })
            .collect();
        spans.sort_unstable();
        let fetched = Fetched {
            topic,
            partition: partition.1,
            from: spans.first()?.0.first,
            end: spans.last()?.0.last.saturating_add(1),
            batches: response
                .records
                .as_ref()
                .and_then(|records| records.inline())
                .cloned()
                .unwrap_or_default(),
            log_start: -1,
            last_stable: -1,
            high_watermark: -1,
            // The leader does not acquire aborted records for a `read_committed` group.
            aborted: Vec::new(),
            follows_failure: false,
        };
        Some(Self { fetched, spans })
    }

    /// Calls `each` with every acquired record. Returns the acknowledgements for offsets without a record.
    pub(super) fn read(
        &self,
        reading: &mut ReadState,
        each: Each<'_>,
    ) -> Result<Vec<(OffsetRange, AcknowledgeType)>, (i64, BatchError)> {
        let (whole, end) = self.whole_batches()?;
        let mut unread = self.spans.iter().copied().peekable();
        let mut missing = Vec::new();
        let _ = whole.read(reading, |batch, record| {
            let offset = record.offset.0;
            while let Some((span, _)) = unread.next_if(|(span, _)| span.last < offset) {
                missing.push(span);
            }
            if let Some((span, count)) = unread.peek_mut().filter(|(span, _)| span.first <= offset) {
                if span.first < offset {
                    missing.push(OffsetRange { last: offset - 1, ..*span });
                }
                each(batch, record, OffsetRange { first: offset, last: offset, ..*span }, *count);
                span.first = offset + 1;
            }
            Ok::<_, (i64, BatchError)>(ControlFlow::Continue(()))
        })?;
        missing.extend(unread.map(|(span, _)| span));
        missing.retain(|span| span.first <= span.last);
        // After the last complete batch, a missing record is not proof of a gap.
        let verdict = |span: OffsetRange| {
            (span, if span.last < end { AcknowledgeType::Gap } else { AcknowledgeType::Release })
        };
        Ok(missing.into_iter().map(verdict).collect())
    }

    /// The complete batches with verified CRCs, and the offset after them.
    fn whole_batches(&self) -> Result<(Fetched, i64), (i64, BatchError)> {
        let mut size = 0;
        let mut end = self.fetched.from;
        for batch in batches(&self.fetched.batches) {
            match batch.and_then(|batch| batch.check_crc().map(|()| batch)) {
                Ok(batch) => {
                    size += batch.bytes.len();
                    end = batch.header.next_offset().0;
                }
                Err(BatchError::Truncated { .. }) => break,
                Err(error) => return Err((end, error)),
            }
        }
        Ok((Fetched { batches: self.fetched.batches.slice(..size), ..self.fetched.clone() }, end))
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::Records;
    use klamm_protocol::messages::share_fetch_response::AcquiredRecords;
    use klamm_record::{BatchBuilder, Compression};
    use klamm_types::{LeaderEpoch, Offset};

    use super::*;

    #[test]
    fn only_locked_records_are_read_and_only_offsets_that_have_none_are_gaps() {
        let batch = |first| {
            let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(first), LeaderEpoch(0));
            for _ in 0..4 {
                builder.append(1, None, None, []);
            }
            builder.build().unwrap()
        };
        let locked = [(1, 1, 2), (3, 10, 1), (12, 12, 3), (20, 21, 1)].map(
            |(first_offset, last_offset, delivery_count)| AcquiredRecords {
                first_offset,
                last_offset,
                delivery_count,
                ..Default::default()
            },
        );
        let response = PartitionData {
            records: Some(Records::Inline([batch(0), batch(10), batch(20).slice(..70)].concat().into())),
            acquired_records: locked.into(),
            ..Default::default()
        };
        let acquired = Acquired::new("t".into(), PartitionId::default(), &response).unwrap();
        let mut read = Vec::new();
        let rest =
            acquired.read(&mut ReadState::default(), &mut |_, _, span, count| read.push((span.first, count)));
        assert_eq!(read, [(1, 2), (3, 1), (10, 1), (12, 3)]);
        let rest: Vec<_> = rest.unwrap().iter().map(|(span, kind)| (span.first, span.last, *kind)).collect();
        assert_eq!(rest, [(4, 9, AcknowledgeType::Gap), (20, 21, AcknowledgeType::Release)]);
    }
}
