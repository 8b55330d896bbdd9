//! Checks a batch read from a log, from the CRC to the bounds of the last record. Whether a producer may send a batch
//! is checked by [`crate::validate()`] instead.
//!
//! Compaction leaves gaps, so offsets only have to increase within the header's range, and there may be fewer records
//! than offsets, or none.

use std::ops::RangeInclusive;

use thiserror::Error;

use super::batch::BatchRef;
use super::codec::Codec;
use super::compression::{DecompressionLimits, Scratch};
use super::error::{BatchError, RecordErrorKind};
use super::fast_path::step_fast_path;
use super::header::{BatchHeader, TimestampType};
use super::validate::{Stepped, step, step_window};

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum StoredBatchError {
    /// The batch is malformed, or its CRC does not match.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The last offset is before the first.
    #[error("its last offset delta is {0}")]
    LastOffsetDelta(i32),
    /// More records than offsets.
    #[error("it has {count} records for {offsets} offsets")]
    Count {
        count: i32,
        /// The number of offsets that the header spans.
        offsets: i64,
    },
    /// The record offsets do not increase, or exceed the header's range.
    #[error("record {index} has the offset delta {delta}; {least} to {most} are possible")]
    OffsetDelta {
        /// The record's index in the batch.
        index: i32,
        delta: i32,
        /// The previous record's delta plus one.
        least: i32,
        /// The last offset delta.
        most: i32,
    },
}

impl StoredBatchError {
    /// Whether the header and the CRC are valid, so that the batch was written this way.
    pub fn is_of_records(&self) -> bool {
        !matches!(
            self,
            Self::Batch(
                BatchError::Truncated { .. }
                    | BatchError::InvalidLength { .. }
                    | BatchError::OldMagic { .. }
                    | BatchError::UnknownMagic { .. }
                    | BatchError::CrcMismatch { .. }
            )
        )
    }
}

/// Checks the CRC, then header and records.
pub fn check_stored(
    batch: &BatchRef<'_>,
    limits: &DecompressionLimits,
    scratch: &mut Scratch,
) -> Result<(), StoredBatchError> {
    batch.check_crc()?;
    check_records(batch, limits, scratch).map(drop)
}

/// Checks everything but the CRC. Returns a range that contains the timestamps of the records.
pub fn check_records(
    batch: &BatchRef<'_>,
    limits: &DecompressionLimits,
    scratch: &mut Scratch,
) -> Result<RangeInclusive<i64>, StoredBatchError> {
    let header = &batch.header;
    let codec = header.codec()?;
    check_counts(header)?;
    let payload = batch.payload();
    if codec == Codec::None || (header.record_count == 0 && payload.is_empty()) {
        return check_plain(header, payload);
    }
    let mut window = scratch.window(codec, payload, limits)?;
    let mut deltas = Deltas::new(header);
    for index in 0..header.record_count {
        let stepped = step_window(&mut window)?;
        deltas.add(index, stepped)?;
    }
    if window.is_at_end()? {
        return Ok(deltas.timestamps(header));
    }
    Err(BatchError::TrailingBytes { count: header.record_count }.into())
}

fn check_counts(header: &BatchHeader) -> Result<(), StoredBatchError> {
    let count = header.record_count;
    let last = header.last_offset_delta;
    if last < 0 {
        return Err(StoredBatchError::LastOffsetDelta(last));
    }
    if count < 0 {
        return Err(BatchError::InvalidCount { count }.into());
    }
    let offsets = i64::from(last) + 1;
    if i64::from(count) > offsets {
        return Err(StoredBatchError::Count { count, offsets });
    }
    Ok(())
}

#[inline(never)]
fn check_plain(header: &BatchHeader, records: &[u8]) -> Result<RangeInclusive<i64>, StoredBatchError> {
    let fast_path = step_fast_path(records, header.record_count);
    let mut rest = &records[fast_path.size..];
    let mut deltas = Deltas { least: fast_path.count, ..Deltas::new(header) };
    if fast_path.count > 0 {
        deltas.add_time(0);
        deltas.add_time(fast_path.latest);
    }
    for index in fast_path.count..header.record_count {
        deltas.add(index, step(&mut rest))?;
    }
    if rest.is_empty() {
        return Ok(deltas.timestamps(header));
    }
    Err(BatchError::TrailingBytes { count: header.record_count }.into())
}

/// The range of valid offset deltas for the next record, and that of the timestamps so far.
struct Deltas {
    base_ms: i64,
    min_ms: i64,
    max_ms: i64,
    least: i32,
    most: i32,
}

impl Deltas {
    fn new(header: &BatchHeader) -> Self {
        Self {
            base_ms: header.base_timestamp_ms,
            min_ms: i64::MAX,
            max_ms: i64::MIN,
            least: 0,
            most: header.last_offset_delta,
        }
    }

    #[inline(always)]
    fn add_time(&mut self, delta_ms: i64) {
        let time_ms = self.base_ms.wrapping_add(delta_ms);
        self.min_ms = self.min_ms.min(time_ms);
        self.max_ms = self.max_ms.max(time_ms);
    }

    fn timestamps(&self, header: &BatchHeader) -> RangeInclusive<i64> {
        match header.timestamp_type() {
            TimestampType::CreateTime => self.min_ms..=self.max_ms,
            TimestampType::LogAppendTime => header.max_timestamp_ms..=header.max_timestamp_ms,
        }
    }

    #[inline(always)]
    fn add(&mut self, index: i32, record: Result<Stepped, RecordErrorKind>) -> Result<(), StoredBatchError> {
        let Stepped { offset_delta: delta, timestamp_delta, .. } =
            record.map_err(|kind| BatchError::Record { index, kind })?;
        self.add_time(timestamp_delta);
        if delta < self.least || delta > self.most {
            return Err(StoredBatchError::OffsetDelta { index, delta, least: self.least, most: self.most });
        }
        self.least = delta.saturating_add(1);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::header::seal;
    use crate::{BatchBuilder, Compression};

    fn batch(codec: Codec) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::new(codec));
        for index in 0..5 {
            builder.append(index, Some(b"key"), Some(b"value"), []);
        }
        builder.build().unwrap().to_vec()
    }

    fn check(bytes: &[u8]) -> Result<(), StoredBatchError> {
        check_stored(&BatchRef::first(bytes)?, &DecompressionLimits::default(), &mut Scratch::new())
    }

    #[test]
    fn every_codec_passes_and_a_flipped_bit_fails() {
        for codec in Codec::ALL {
            let sound = batch(codec);
            check(&sound).unwrap();
            // The CRC does not cover the bytes before the magic.
            for bit in 16 * 8..sound.len() * 8 {
                let mut flipped = sound.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert!(check(&flipped).is_err(), "{codec} bit {bit}");
            }
        }
    }

    #[test]
    fn counts_and_deltas_are_checked_despite_a_valid_crc() {
        for codec in [Codec::None, Codec::Zstd] {
            let changed = |at: usize, value: i32| {
                let mut bytes = batch(codec);
                bytes[at..at + 4].copy_from_slice(&value.to_be_bytes());
                seal(&mut bytes);
                check(&bytes)
            };
            assert_eq!(changed(23, -1), Err(StoredBatchError::LastOffsetDelta(-1)));
            assert_eq!(changed(23, 3), Err(StoredBatchError::Count { count: 5, offsets: 4 }));
            // Compaction may leave a gap at the end.
            assert_eq!(changed(23, 9), Ok(()));
            assert_eq!(changed(57, 4), Err(BatchError::TrailingBytes { count: 4 }.into()));
            assert!(matches!(changed(57, -1), Err(StoredBatchError::Batch(BatchError::InvalidCount { .. }))));
        }
        let mut bytes = batch(Codec::None);
        // Length, attributes, timestamp delta, then the offset delta.
        bytes[61 + 3] = 10;
        seal(&mut bytes);
        let kind = check(&bytes).unwrap_err();
        assert_eq!(kind, StoredBatchError::OffsetDelta { index: 0, delta: 5, least: 0, most: 4 });
        assert!(kind.is_of_records());
    }
}
