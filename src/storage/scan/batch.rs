//! What the header of a batch tells, in any message format.

use klamm_record::{
    BATCH_HEADER_SIZE, BatchFrame, BatchHeader, BatchRef, FRAME_SIZE, LegacyMessage, MAGIC, NO_TIMESTAMP,
};
use klamm_types::Offset;

use super::ScanError;

/// A batch and its position in the file.
#[derive(Debug, Clone, Copy)]
pub struct ScannedBatch {
    pub position: u64,
    pub size: u64,
    /// For a compressed message set of magic 0 or 1, this is the last offset.
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub max_timestamp_ms: i64,
    /// `None` for magic 0 and 1, which only logs from before Kafka 0.11 hold.
    pub header: Option<BatchHeader>,
}

impl ScannedBatch {
    /// Parses the batch at the start of `bytes`, which is `left` bytes before the end of its file.
    #[inline]
    pub(super) fn parse(bytes: &[u8], position: u64, left: u64) -> Result<Self, ScanError> {
        let truncated = |why| ScanError::Broken { position, why, is_truncated: true };
        if bytes.len() < FRAME_SIZE {
            return Err(truncated(format!("{} bytes are too few for a batch", bytes.len())));
        }
        let frame = BatchFrame::parse(bytes).map_err(|error| ScanError::invalid(position, error))?;
        let size = frame.size() as u64;
        if size > left {
            return Err(truncated(format!("the batch has {size} bytes, only {left} are left")));
        }
        let base_offset = frame.base_offset;
        if frame.magic != MAGIC {
            let max_timestamp_ms = old_timestamp(frame.magic, bytes);
            let last_offset = base_offset;
            return Ok(Self { position, size, base_offset, last_offset, max_timestamp_ms, header: None });
        }
        let header = BatchHeader::parse(bytes).map_err(|error| truncated(error.to_string()))?;
        let last_offset = header.last_offset();
        let max_timestamp_ms = header.max_timestamp_ms;
        Ok(Self { position, size, base_offset, last_offset, max_timestamp_ms, header: Some(header) })
    }

    /// Fails for offsets that no log has.
    #[inline]
    pub(super) fn check_offsets(self) -> Result<Self, ScanError> {
        match self.header {
            Some(BatchHeader { base_offset, last_offset_delta: delta, .. })
                if delta < 0 || base_offset < Offset::ZERO =>
            {
                Err(ScanError::invalid(self.position, format_args!("offset {base_offset} + {delta}")))
            }
            _ => Ok(self),
        }
    }

    /// The complete batches at the start of `bytes`, each with its bytes.
    pub fn all_in(mut bytes: &[u8]) -> impl Iterator<Item = (Self, &[u8])> {
        std::iter::from_fn(move || {
            let header = &bytes[..bytes.len().min(BATCH_HEADER_SIZE)];
            let scanned = Self::parse(header, 0, bytes.len() as u64).and_then(Self::check_offsets).ok()?;
            Some((scanned, bytes.split_off(..scanned.size as usize)?))
        })
    }

    pub fn check_crc(&self, bytes: &[u8]) -> Result<(), String> {
        match self.header {
            Some(header) => BatchRef { header, bytes }.check_crc().map_err(|error| error.to_string()),
            None if LegacyMessage::first(bytes).is_ok_and(|message| message.is_valid()) => Ok(()),
            // A torn write may resemble an old message format: zeros parse as magic 0.
            None => Err("neither a record batch nor a valid message of format v0 or v1".to_owned()),
        }
    }

    /// The position after the batch.
    pub fn end(&self) -> u64 {
        self.position + self.size
    }

    pub(crate) fn at(self, base_offset: Offset) -> Self {
        let header = self.header.map(|header| BatchHeader { base_offset, ..header });
        let last_offset = header.map_or(base_offset, |header| header.last_offset());
        Self { base_offset, last_offset, header, ..self }
    }
}

/// Magic 1 has the timestamp after CRC, magic and attributes. Magic 0 has none.
fn old_timestamp(magic: i8, bytes: &[u8]) -> i64 {
    match bytes.get(18..26).and_then(|field| field.first_chunk::<8>()) {
        Some(field) if magic == 1 => i64::from_be_bytes(*field),
        _ => NO_TIMESTAMP,
    }
}
