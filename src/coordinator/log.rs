//! Converts between coordinator records and record batches, and replays `__consumer_offsets` into a shard.

use bytes::Bytes;
use klamm_protocol::EncodeError;
use klamm_record::{
    Batch, BatchBuilder, BatchError, BatchHeader, BatchRef, Compression, ControlKey, ControlType,
    DecompressionLimits, ProducerState, Record,
};
use klamm_types::Offset;
use thiserror::Error;
use tracing::warn;

use super::api::Effects;
use super::records::GroupRecord;
use super::shard::Shard;

#[derive(Debug, Error)]
pub enum LogError {
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error(transparent)]
    Batch(#[from] BatchError),
}

/// Each batch has at most `batch_bytes_max` bytes, unless a single record is larger.
pub fn batches_of(
    records: &[GroupRecord],
    now_ms: i64,
    compression: Compression,
    batch_bytes_max: usize,
) -> Result<Vec<Bytes>, LogError> {
    build_batches(
        ProducerState::NONE,
        records.iter().map(GroupRecord::encode),
        now_ms,
        compression,
        batch_bytes_max,
    )
}

impl Effects {
    /// As [`batches_of`], but transactional if the records are part of a transaction.
    pub fn batches(
        &self,
        now_ms: i64,
        compression: Compression,
        batch_bytes_max: usize,
    ) -> Result<Vec<Bytes>, LogError> {
        let in_transaction =
            |(id, epoch)| ProducerState { id, epoch, base_sequence: 0, is_transactional: true };
        let producer = self.producer.map_or(ProducerState::NONE, in_transaction);
        build_batches(
            producer,
            self.records.iter().map(GroupRecord::encode),
            now_ms,
            compression,
            batch_bytes_max,
        )
    }
}

/// Each batch has at most `batch_bytes_max` bytes, unless a single record is larger.
pub(crate) fn build_batches(
    producer: ProducerState,
    records: impl Iterator<Item = Result<(Bytes, Option<Bytes>), EncodeError>>,
    now_ms: i64,
    compression: Compression,
    batch_bytes_max: usize,
) -> Result<Vec<Bytes>, LogError> {
    let mut builder = BatchBuilder::new(compression).by(producer);
    let mut batches = Vec::with_capacity(1);
    for record in records {
        let (key, value) = record?;
        let size = BatchBuilder::record_size_max(Some(&key), value.as_deref());
        if !builder.is_empty() && builder.size_estimate() + size > batch_bytes_max {
            batches.push(builder.build()?);
        }
        builder.append(now_ms, Some(&key), value.as_deref(), []);
    }
    if !builder.is_empty() {
        batches.push(builder.build()?);
    }
    Ok(batches)
}

/// Calls `take` with each record at or after `from` and its batch header. A truncated last batch is left for the next
/// call. Returns the offset after the last batch.
pub(crate) fn read_batches(
    bytes: &Bytes,
    from: Offset,
    mut take: impl FnMut(&BatchHeader, Record),
) -> Result<Offset, LogError> {
    let mut next = from;
    let mut rest = bytes.clone();
    loop {
        match BatchRef::first(&rest) {
            Ok(_) => {}
            Err(BatchError::Truncated { .. }) => return Ok(next),
            Err(error) => return Err(error.into()),
        }
        let batch = Batch::first(&rest)?;
        if batch.header.next_offset() > from {
            for record in batch.records(&DecompressionLimits::default())? {
                let record = record?;
                if record.offset >= from {
                    take(&batch.header, record);
                }
            }
            next = batch.header.next_offset();
        }
        rest = rest.slice(batch.bytes.len()..);
    }
}

/// Applies the records at or after `from` to a shard. A truncated last batch is left for the next call. Returns the
/// offset after the last batch.
///
/// A malformed record is logged and skipped, as in Kafka.
pub fn replay(shard: &mut Shard, bytes: &Bytes, from: Offset) -> Result<Offset, LogError> {
    read_batches(bytes, from, |header, record| {
        if header.is_control() {
            let kind = record.key.as_deref().and_then(ControlKey::parse).map(|key| key.kind);
            match kind {
                Some(ControlType::Commit) => shard.end_transaction(header.producer_id, true),
                Some(ControlType::Abort) => shard.end_transaction(header.producer_id, false),
                _ => {}
            }
            return;
        }
        let transaction = header.is_transactional().then_some(header.producer_id);
        match GroupRecord::decode(record.key.as_ref(), record.value.as_ref()) {
            Ok(decoded) => shard.replay(record.offset, &decoded, transaction),
            Err(error) => {
                warn!(offset = record.offset.0, "ignored a malformed record of __consumer_offsets: {error}");
            }
        }
    })
}
