//! What the records of `__transaction_state` mean to a shard, and the batches that they are written in.

use bytes::Bytes;
use klamm_record::{Compression, ProducerState};
use klamm_types::Offset;
use tracing::warn;

use super::records::TransactionRecord;
use super::shard::Shard;
use crate::log::{LogError, build_batches, read_batches};

/// Records as batches, each of at most `batch_bytes_max`, or of the one record that is larger. They are never
/// compressed.
pub fn batches_of(
    records: &[TransactionRecord],
    now_ms: i64,
    batch_bytes_max: usize,
) -> Result<Vec<Bytes>, LogError> {
    let encoded = records.iter().map(TransactionRecord::encode);
    build_batches(ProducerState::NONE, encoded, (now_ms, Compression::NONE, batch_bytes_max))
}

/// Makes the batches in `bytes` that stand at `from` or behind it hold in a shard; one that is cut off at the end
/// is left for the next call. Returns the offset behind the last batch.
///
/// A record that is none of this topic's is passed over with a line in the log, as Kafka does.
pub fn replay(shard: &mut Shard, bytes: &Bytes, from: Offset) -> Result<Offset, LogError> {
    read_batches(bytes, from, |header, record| {
        if header.is_control() {
            return;
        }
        match TransactionRecord::decode(record.key.as_ref(), record.value.as_ref()) {
            Ok(decoded) => shard.replay(&decoded),
            Err(error) => {
                warn!(offset = record.offset.0, "ignored a malformed record of __transaction_state: {error}");
                shard.skip_record();
            }
        }
    })
}
