//! Removes single records from a batch, which keeps its place in the log even if none remains.
//!
//! Offsets, producer, sequence, epoch, flags and max timestamp stay, so producer state, transactions and copies of the log
//! stay valid. Readers take a batch with fewer records than offsets for a sign of compaction, which would excuse a missing
//! segment. An erased batch therefore gets a base timestamp that no cleaner writes; see [`BatchHeader::is_erased`].

use klamm_types::Offset;

use super::batch::BatchRef;
use super::builder::BatchBuilder;
use super::codec::Codec;
use super::compression::{Compression, DecompressionLimits, Scratch};
use super::error::BatchError;
use super::header::{BATCH_HEADER_SIZE, BatchHeader, seal};
use super::rewrite::empty_batch;

/// Keeps its buffers and codecs from batch to batch.
#[derive(Debug, Default)]
pub struct BatchEraser {
    scratch: Scratch,
    builders: [Option<BatchBuilder>; Codec::ALL.len()],
}

impl BatchEraser {
    /// Appends `batch` to `out`, without the records at `offsets`, which are sorted and not empty.
    pub fn erase(
        &mut self,
        batch: &BatchRef<'_>,
        offsets: &[Offset],
        out: &mut Vec<u8>,
    ) -> Result<(), BatchError> {
        let header = &batch.header;
        // A batch that shows compaction must go on showing it.
        let is_marked = header.is_erased() || (header.is_full() && header.delete_horizon_ms().is_none());
        let mark = is_marked.then(|| header.max_timestamp_ms.wrapping_add(1));
        let base_timestamp_ms = mark.unwrap_or(header.base_timestamp_ms);

        let codec = header.codec()?;
        let builder = self.builders[usize::from(codec.id())]
            .get_or_insert_with(|| BatchBuilder::new(Compression::new(codec)));
        // The builder counts timestamps from a delete horizon. Its own header, which would claim one, is overwritten below.
        builder.replace(header, Some(base_timestamp_ms));
        let mut records = batch.records(&DecompressionLimits::default(), &mut self.scratch)?;
        while let Some(record) = records.next() {
            let record = record?;
            if offsets.binary_search(&record.offset).is_err() {
                let delta = (record.offset - header.base_offset) as i32;
                builder.append_at(
                    delta,
                    record.timestamp_ms,
                    record.key,
                    record.value,
                    record.headers.iter(),
                );
            }
        }

        let at = out.len();
        let erased = if builder.is_empty() {
            out.extend(empty_batch(header));
            let empty = BatchHeader::parse(&out[at..])?;
            BatchHeader { base_timestamp_ms: mark.unwrap_or(empty.base_timestamp_ms), ..empty }
        } else {
            builder.build_into(out)?;
            let BatchHeader { length, record_count, .. } = BatchHeader::parse(&out[at..])?;
            BatchHeader { length, record_count, base_timestamp_ms, ..*header }
        };
        out[at..at + BATCH_HEADER_SIZE].copy_from_slice(&erased.to_bytes());
        seal(&mut out[at..]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use klamm_types::{LeaderEpoch, ProducerEpoch, ProducerId};

    use super::*;
    use crate::{Batch, HeaderRef, ProducerState, Record, check_stored};

    fn builder(codec: Codec) -> BatchBuilder {
        let producer = ProducerState {
            id: ProducerId(7),
            epoch: ProducerEpoch(2),
            base_sequence: 40,
            is_transactional: true,
        };
        BatchBuilder::new(Compression::new(codec)).by(producer).at(Offset(10), LeaderEpoch(5))
    }

    fn with_records(mut builder: BatchBuilder, times_ms: [i64; 3]) -> Batch {
        for (time_ms, value) in times_ms.into_iter().zip([Some(&b"a"[..]), None, Some(b"c")]) {
            builder.append(time_ms, Some(b"key"), value, [HeaderRef { key: b"h", value: None }]);
        }
        Batch::first(&builder.build().unwrap()).unwrap()
    }

    fn erased(batch: &Batch, offsets: &[i64]) -> Batch {
        let mut out = Vec::new();
        let offsets: Vec<Offset> = offsets.iter().copied().map(Offset).collect();
        BatchEraser::default().erase(&batch.as_ref(), &offsets, &mut out).unwrap();
        let erased = Batch::first(&Bytes::from(out)).unwrap();
        check_stored(&erased.as_ref(), &DecompressionLimits::default(), &mut Scratch::new()).unwrap();
        erased
    }

    fn records(batch: &Batch) -> Vec<Record> {
        batch.records(&DecompressionLimits::default()).unwrap().map(Result::unwrap).collect()
    }

    #[test]
    fn the_other_records_and_the_header_stay() {
        for codec in Codec::ALL {
            for (times_ms, is_stamped) in [([1_000, 9_000, 500], false), ([-1; 3], false), ([1, 2, 3], true)]
            {
                let builder = if is_stamped { builder(codec).log_append_time(77) } else { builder(codec) };
                let whole = with_records(builder, times_ms);
                assert!(!whole.header.is_erased());
                let mut batch = whole.clone();
                let mut expected = records(&whole);
                for offset in [11, 12, 10] {
                    batch = erased(&batch, &[offset]);
                    expected.retain(|record| record.offset.0 != offset);
                    assert_eq!(records(&batch), expected, "{codec}");
                    assert!(batch.header.is_erased() && batch.header.is_version_of(&whole.header));
                    assert!(batch.header.is_transactional());
                    assert_eq!(batch.header.timestamp_type(), whole.header.timestamp_type());
                }
                assert_eq!(batch.bytes.len(), BATCH_HEADER_SIZE);
            }
        }
    }

    #[test]
    fn a_compacted_batch_keeps_its_signs_of_compaction() {
        for horizon_ms in [None, Some(5_000)] {
            let mut cleaner = builder(Codec::None);
            cleaner.replace(&with_records(builder(Codec::None), [1, 2, 3]).header, horizon_ms);
            [0, 2]
                .into_iter()
                .for_each(|delta| cleaner.append_at(delta, 100 + i64::from(delta), None, None, []));
            let compacted = Batch::first(&cleaner.build().unwrap()).unwrap();
            let one = erased(&compacted, &[10]);
            assert_eq!(records(&one), records(&compacted)[1..]);
            assert_eq!(one.header.delete_horizon_ms(), horizon_ms);
            assert!([&compacted, &one, &erased(&one, &[12])].iter().all(|it| !it.header.is_erased()));
        }
    }
}
