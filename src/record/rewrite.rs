//! Rewrites batches. A broker changes only three things in a produced batch: a wrong max timestamp, LogAppendTime, and
//! a codec that differs from the topic's. Also builds the empty batches that compaction leaves.

use super::batch::BatchRef;
use super::builder::ProducerState;
use super::compression::{Compression, Compressor, DecompressionLimits, Scratch, decompress_to_vec};
use super::error::BatchError;
use super::header::{
    ATTRIBUTES_AT, BATCH_HEADER_SIZE, BatchHeader, CODEC_MASK, DELETE_HORIZON_BIT, LENGTH_AT,
    LOG_APPEND_TIME_BIT, LOG_OVERHEAD, MAX_TIMESTAMP_AT, NO_TIMESTAMP, PRODUCER_ID_AT, TimestampType, seal,
};
use super::validate::{Rewrite, ValidatedBatch, ValidationError, ValidationRules, check_size};

/// Applies the change to a copy of the batch. Fails with `RecordTooLarge` if recompression exceeds `max.message.bytes`.
pub fn rewrite(
    batch: &[u8],
    validated: &ValidatedBatch,
    rules: &ValidationRules,
    scratch: &mut Scratch,
) -> Result<Vec<u8>, ValidationError> {
    let batch = &batch[..validated.header.size()];
    let mut out = match validated.rewrite {
        Rewrite::None => return Ok(batch.to_vec()),
        Rewrite::Stamp => batch.to_vec(),
        Rewrite::Recompress(compression) => recompress(batch, compression, &rules.inflate, scratch)?,
    };
    check_size(out.len(), rules)?;
    stamp(&mut out, validated.timestamp_type, validated.max_timestamp_ms);
    Ok(out)
}

/// Sets timestamp type and max timestamp of a whole batch in place, and its CRC.
pub fn stamp(batch: &mut [u8], timestamp_type: TimestampType, max_timestamp_ms: i64) {
    assert!(batch.len() >= BATCH_HEADER_SIZE, "only whole batches are stamped");
    let low = &mut batch[ATTRIBUTES_AT + 1];
    match timestamp_type {
        TimestampType::CreateTime => *low &= !(LOG_APPEND_TIME_BIT as u8),
        TimestampType::LogAppendTime => *low |= LOG_APPEND_TIME_BIT as u8,
    }
    batch[MAX_TIMESTAMP_AT..MAX_TIMESTAMP_AT + 8].copy_from_slice(&max_timestamp_ms.to_be_bytes());
    seal(batch);
}

/// Sets the producer fields and the CRC in place, to resend a batch that no broker has appended under a new producer id
/// or epoch.
pub fn assign_producer(batch: &mut [u8], producer: ProducerState) {
    assert!(batch.len() >= BATCH_HEADER_SIZE, "only whole batches have a producer");
    batch[PRODUCER_ID_AT..PRODUCER_ID_AT + 8].copy_from_slice(&producer.id.0.to_be_bytes());
    batch[PRODUCER_ID_AT + 8..PRODUCER_ID_AT + 10].copy_from_slice(&producer.epoch.0.to_be_bytes());
    batch[PRODUCER_ID_AT + 10..PRODUCER_ID_AT + 14].copy_from_slice(&producer.base_sequence.to_be_bytes());
    seal(batch);
}

/// Recompresses a batch. Offsets, timestamps and producer are unchanged.
pub fn recompress(
    batch: &[u8],
    compression: Compression,
    limits: &DecompressionLimits,
    scratch: &mut Scratch,
) -> Result<Vec<u8>, BatchError> {
    let batch = BatchRef::first(batch)?;
    let plain = decompress_to_vec(batch.header.codec()?, batch.payload(), limits, scratch)?;
    let mut out = Vec::with_capacity(BATCH_HEADER_SIZE + plain.len());
    out.extend_from_slice(&batch.bytes[..BATCH_HEADER_SIZE]);
    Compressor::new(compression).compress_into(&plain, &mut out)?;
    let length = (out.len() - LOG_OVERHEAD) as i32;
    out[LENGTH_AT..LENGTH_AT + 4].copy_from_slice(&length.to_be_bytes());
    out[ATTRIBUTES_AT + 1] = out[ATTRIBUTES_AT + 1] & !(CODEC_MASK as u8) | compression.codec().id();
    seal(&mut out);
    Ok(out)
}

/// An empty batch with the offsets, producer, epoch and max timestamp of `header`.
pub fn empty_batch(header: &BatchHeader) -> [u8; BATCH_HEADER_SIZE] {
    let mut batch = BatchHeader {
        length: (BATCH_HEADER_SIZE - LOG_OVERHEAD) as i32,
        attributes: header.attributes & !(CODEC_MASK | DELETE_HORIZON_BIT),
        base_timestamp_ms: NO_TIMESTAMP,
        record_count: 0,
        ..*header
    }
    .to_bytes();
    seal(&mut batch);
    batch
}

#[cfg(test)]
mod tests {
    use klamm_types::{ProducerEpoch, ProducerId};

    use super::*;
    use crate::BatchBuilder;

    #[test]
    fn assigning_a_producer_changes_nothing_else() {
        let producer = ProducerState {
            id: ProducerId(77),
            epoch: ProducerEpoch(3),
            base_sequence: 12,
            is_transactional: false,
        };
        let batch = |producer| {
            let mut builder = BatchBuilder::new(Compression::NONE).by(producer);
            builder.append(1_000, Some(b"k"), Some(b"v"), []);
            builder.build().unwrap()
        };
        let mut changed = batch(ProducerState::NONE).to_vec();
        assign_producer(&mut changed, producer);
        assert_eq!(changed, batch(producer));
    }

    #[test]
    fn build_with_gives_the_bytes_of_build() {
        for compression in [Compression::NONE, Compression::new(crate::Codec::Lz4)] {
            let mut one = BatchBuilder::new(compression);
            let mut other = BatchBuilder::new(compression);
            for round in 0..3 {
                for builder in [&mut one, &mut other] {
                    builder.append(round, None, Some(b"value"), []);
                    builder.append(round + 1, Some(b"key"), None, []);
                }
                let spare = vec![0xaa; 500];
                assert_eq!(one.build_with(spare).unwrap(), other.build().unwrap());
            }
        }
    }
}
