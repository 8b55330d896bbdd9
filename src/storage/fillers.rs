//! The batches that cover the offsets of lost records: empty ones, and markers for the transactions that lost theirs.
//! Neither has a timestamp, which tells them from the batches of a producer or the cleaner.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use klamm_record::{
    BATCH_HEADER_SIZE, BatchBuilder, BatchHeader, LOG_OVERHEAD, NO_SEQUENCE, NO_TIMESTAMP, assign_offsets,
    empty_batch,
};
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use crate::epoch_at;
use crate::gaps::is_filler;

/// The size of a marker batch: the header, and one record with a 4-byte key and a 6-byte value.
pub const MARKER_BYTES: usize = 78;

pub type MarkerBatch = [u8; MARKER_BYTES];

/// Whether this is one of those batches.
pub fn stands_for_loss(header: &BatchHeader) -> bool {
    is_filler(header) || (header.is_control() && header.max_timestamp_ms == NO_TIMESTAMP)
}

/// A marker in place of a lost one. With the epoch of the transaction's records and the lowest coordinator epoch, it
/// fences neither the producer nor a coordinator.
pub fn new_marker(producer_id: ProducerId, epoch: ProducerEpoch, commits: bool) -> io::Result<MarkerBatch> {
    let bytes =
        BatchBuilder::end_marker(producer_id, epoch, NO_TIMESTAMP, commits, 0).map_err(io::Error::other)?;
    MarkerBatch::try_from(&bytes[..]).map_err(io::Error::other)
}

/// The batches for lost offsets: those of `markers` that are among them, and empty batches for the rest.
pub fn fill_offsets(
    offsets: Range<Offset>,
    epochs: &[(LeaderEpoch, Offset)],
    markers: &BTreeMap<Offset, MarkerBatch>,
) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut next = offsets.start;
    for (&offset, marker) in markers.range(offsets.start..offsets.end.max(offsets.start)) {
        bytes.extend(fillers(next, offset.previous(), epochs).concat());
        let mut marker = *marker;
        assign_offsets(&mut marker, offset, epoch_at(epochs, offset).unwrap_or(LeaderEpoch::UNKNOWN));
        bytes.extend(marker);
        next = offset.next();
    }
    bytes.extend(fillers(next, offsets.end.previous(), epochs).concat());
    bytes
}

/// As [`fill_offsets`], with `markers` at the first offsets. `None` if they do not fit: a later marker would then decide a
/// transaction that is not its own.
pub fn fill_with_markers(
    offsets: Range<Offset>,
    epochs: &[(LeaderEpoch, Offset)],
    markers: Vec<MarkerBatch>,
) -> Option<Vec<u8>> {
    let markers: BTreeMap<_, _> = (offsets.start.0..).map(Offset).zip(markers).collect();
    markers.range(offsets.end..).next().is_none().then(|| fill_offsets(offsets, epochs, &markers))
}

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
        let epoch_end = epochs.get(after).map_or(last, |(_, start)| start.previous());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_offsets_are_filled_only_if_every_marker_has_one() {
        let markers = [1, 2].map(|id| new_marker(ProducerId(id), ProducerEpoch(0), false).unwrap());
        let filled =
            |end| fill_with_markers(Offset(5)..Offset(end), &[], markers.to_vec()).map(|it| it.len());
        assert_eq!(filled(6), None);
        assert_eq!(filled(7), Some(2 * MARKER_BYTES));
        assert_eq!(filled(9), Some(2 * MARKER_BYTES + BATCH_HEADER_SIZE));
    }
}
