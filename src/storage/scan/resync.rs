//! Finds the next intact batch after invalid bytes, so that one corrupt batch does not hide the rest of its file.

use std::io;

use klamm_record::{BATCH_HEADER_SIZE, BatchFrame, BatchHeader, Codec};
use klamm_types::Offset;

use super::{ScanError, ScannedBatch, Scanner};

/// The position of the magic byte in a batch.
const MAGIC_AT: u64 = 16;
const MAGIC_BYTE: u8 = 2;
/// The defined attribute bits.
const KNOWN_ATTRIBUTES: i16 = 0b111_1111;

impl Scanner<'_> {
    /// The first intact batch after the invalid bytes at `bad`, with offsets from `expected` on and below `limit`. These
    /// bounds rule out a batch that is embedded in a record's value. The scanner's position does not change.
    ///
    /// Tries the position given by the corrupt batch's length first, then searches byte by byte.
    pub fn find_intact(
        &mut self,
        bad: u64,
        expected: Option<Offset>,
        limit: Option<Offset>,
    ) -> io::Result<Option<ScannedBatch>> {
        if let Ok(frame) = BatchFrame::parse(self.window.bytes(bad, BATCH_HEADER_SIZE)?)
            && let Some(intact) = self.intact_at(bad + frame.size() as u64, expected, limit)?
        {
            return Ok(Some(intact));
        }
        let mut position = bad + 1;
        while position + (BATCH_HEADER_SIZE as u64) <= self.end() {
            // Read from the batch's start, so that the window never has to move back.
            self.window.bytes(position, BATCH_HEADER_SIZE)?;
            let chunk = self.buffered_from(position + MAGIC_AT);
            if chunk.is_empty() {
                break;
            }
            let Some(skipped) = memchr::memchr(MAGIC_BYTE, chunk) else {
                position += chunk.len() as u64;
                continue;
            };
            position += skipped as u64;
            if let Some(intact) = self.intact_at(position, expected, limit)? {
                return Ok(Some(intact));
            }
            position += 1;
        }
        Ok(None)
    }

    fn intact_at(
        &mut self,
        position: u64,
        expected: Option<Offset>,
        limit: Option<Offset>,
    ) -> io::Result<Option<ScannedBatch>> {
        let left = self.end().saturating_sub(position);
        let bytes = self.window.bytes(position, BATCH_HEADER_SIZE)?;
        if !BatchHeader::parse(bytes).is_ok_and(|header| is_plausible(&header, expected, limit)) {
            return Ok(None);
        }
        let Ok(scanned) = ScannedBatch::parse(bytes, position, left) else { return Ok(None) };
        match self.check_crc(&scanned) {
            Ok(()) => Ok(Some(scanned)),
            Err(ScanError::Broken { .. }) => Ok(None),
            Err(ScanError::Io(error)) => Err(error),
        }
    }
}

fn is_plausible(header: &BatchHeader, expected: Option<Offset>, limit: Option<Offset>) -> bool {
    let is_near = |expected: Offset| (0..=i64::from(i32::MAX)).contains(&(header.base_offset - expected));
    expected.map_or(header.base_offset >= Offset::ZERO, is_near)
        && limit.is_none_or(|limit| header.last_offset() < limit)
        && header.attributes & !KNOWN_ATTRIBUTES == 0
        && matches!(header.codec(), Ok(Codec::None | Codec::Gzip | Codec::Snappy | Codec::Lz4 | Codec::Zstd))
        && header.last_offset_delta >= 0
        && (0..=header.last_offset_delta.saturating_add(1)).contains(&header.record_count)
}
