//! Converts between coordinator records and record batches, and replays `__consumer_offsets` into a shard.

use bytes::Bytes;
use klamm_protocol::EncodeError;
use klamm_record::{
    BatchBuilder, BatchError, BatchHeader, Compression, ControlKey, ControlType, DecompressionLimits,
    ProducerState, Record, first_as_batch,
};
use klamm_types::Offset;
use thiserror::Error;
use tracing::{error, warn};

use super::api::Effects;
use super::records::GroupRecord;
use super::shard::Shard;

#[derive(Debug, Error)]
pub enum LogError {
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("the batch at offset {offset} is corrupt: {source}")]
    Corrupt { offset: Offset, source: BatchError },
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
/// call. Returns the offset after the last batch. A corrupt batch is an error, unless `skips` accepts it.
pub(crate) fn read_batches(
    bytes: &Bytes,
    from: Offset,
    skips: fn(&BatchHeader) -> bool,
    mut take: impl FnMut(&BatchHeader, Record),
) -> Result<Offset, LogError> {
    let mut next = from;
    let mut rest = bytes.clone();
    loop {
        let (batch, size) = match first_as_batch(&rest) {
            Ok(found) => found,
            Err(BatchError::Truncated { .. }) => return Ok(next),
            Err(source) => return Err(LogError::Corrupt { offset: next, source }),
        };
        rest = rest.slice(size..);
        if let Err(source) = batch.as_ref().check_crc() {
            let offset = batch.header.base_offset;
            if offset >= from && !skips(&batch.header) {
                return Err(LogError::Corrupt { offset, source });
            }
            // Its last offset may be what is corrupt.
            next = next.max(offset).next();
        } else if batch.header.next_offset() > from {
            for record in batch.records(&DecompressionLimits::default())? {
                let record = record?;
                if record.offset >= from {
                    take(&batch.header, record);
                }
            }
            next = batch.header.next_offset();
        }
    }
}

/// Reports a corrupt batch of plain commits, and returns whether it is one. Any field of its header may be wrong, so both
/// the attributes and the producer ID must say that it belongs to no transaction.
fn skip_plain_commits(header: &BatchHeader) -> bool {
    let is_plain =
        !header.is_control() && !header.is_transactional() && header.producer_id == ProducerState::NONE.id;
    if is_plain {
        error!(
            offset = header.base_offset.0,
            "skipped a corrupt batch of __consumer_offsets: its groups may repeat records, or lose their offset. \
             'klamm verify DIR' names the file"
        );
    }
    is_plain
}

/// Applies the records at or after `from` to a shard. A truncated last batch is left for the next call. Returns the
/// offset after the last batch.
///
/// A malformed record is logged and skipped, as in Kafka.
pub fn replay(shard: &mut Shard, bytes: &Bytes, from: Offset) -> Result<Offset, LogError> {
    read_batches(bytes, from, skip_plain_commits, |header, record| {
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
