//! Empty batches that cover the offsets of lost records.

use klamm_record::{BATCH_HEADER_SIZE, BatchHeader, LOG_OVERHEAD, NO_SEQUENCE, NO_TIMESTAMP, empty_batch};
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

/// Empty batches for `first` to `last`, one per leader epoch, in the form that the cleaner leaves.
pub fn fillers(
    first: Offset,
    last: Offset,
    epochs: &[(LeaderEpoch, Offset)],
) -> Vec<[u8; BATCH_HEADER_SIZE]> {
    let mut batches = Vec::new();
    let mut from = first;
    while from <= last {
        let after = epochs.partition_point(|(_, start)| *start <= from);
        let leader_epoch = after.checked_sub(1).map_or(LeaderEpoch::UNKNOWN, |slot| epochs[slot].0);
        let epoch_end = epochs.get(after).map_or(last, |(_, start)| *start + -1);
        let until = last.min(epoch_end).min(from + i64::from(i32::MAX));
        batches.push(empty_batch(&BatchHeader {
            base_offset: from,
            length: (BATCH_HEADER_SIZE - LOG_OVERHEAD) as i32,
            leader_epoch,
            crc: 0,
            attributes: 0,
            last_offset_delta: (until - from) as i32,
            base_timestamp_ms: NO_TIMESTAMP,
            max_timestamp_ms: NO_TIMESTAMP,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: NO_SEQUENCE,
            record_count: 0,
        }));
        from = until.next();
    }
    batches
}
