//! Batches the records of `__transaction_state` and replays them into a shard.

use bytes::Bytes;
use klamm_record::{Compression, ProducerState};
use klamm_types::Offset;
use tracing::warn;

use super::records::TransactionRecord;
use super::shard::Shard;
use crate::log::{LogError, build_batches, read_batches};

/// Each batch has at most `batch_bytes_max` bytes, unless a single record is larger. Batches are never compressed.
pub fn batches_of(
    records: &[TransactionRecord],
    now_ms: i64,
    batch_bytes_max: usize,
) -> Result<Vec<Bytes>, LogError> {
    let encoded = records.iter().map(TransactionRecord::encode);
    build_batches(ProducerState::NONE, encoded, now_ms, Compression::NONE, batch_bytes_max)
}

/// Applies the records at or after `from` to a shard. A truncated last batch is left for the next call. Returns the
/// offset after the last batch.
///
/// A malformed record is logged and skipped, as in Kafka.
pub fn replay(shard: &mut Shard, bytes: &Bytes, from: Offset) -> Result<Offset, LogError> {
    read_batches(
        bytes,
        from,
        |_| false,
        |header, record| {
            if header.is_control() {
                return;
            }
            match TransactionRecord::decode(record.key.as_ref(), record.value.as_ref()) {
                Ok(decoded) => shard.replay(&decoded),
                Err(error) => {
                    warn!(
                        offset = record.offset.0,
                        "ignored a malformed record of __transaction_state: {error}"
                    );
                    shard.skip_record();
                }
            }
        },
    )
}
