//! Finds the next intact batch after invalid bytes, so that one corrupt batch does not hide the rest of its file.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use klamm_record::{BATCH_HEADER_SIZE, BatchFrame, BatchHeader, BatchRef, Codec};
use klamm_types::Offset;

use super::window::{Buffer, TRUSTED_SIZE_MAX, Window};
use crate::disk::DiskFile;

/// The position of the magic byte in a batch.
const MAGIC_AT: u64 = 16;
const MAGIC_BYTE: u8 = 2;
/// The defined attribute bits.
const KNOWN_ATTRIBUTES: i16 = 0b111_1111;

/// [`find_intact`] with its own buffer. `bytes` is the range of the file to search, and starts with the invalid bytes.
pub(crate) fn next_intact(
    file: &Arc<dyn DiskFile>,
    bytes: Range<u64>,
    expected: Option<Offset>,
    limit: Option<Offset>,
) -> io::Result<Option<u64>> {
    let mut buffer = Buffer::default();
    let mut window = Window::new(Arc::clone(file), &mut buffer, bytes.end);
    Ok(find_intact(&mut window, bytes.start, expected, limit)?.map(|(position, _)| position))
}

/// The position and base offset of the first intact batch after `bad`, with offsets from `expected` on and below
/// `limit`. Tries the position given by the corrupt batch's length first, then searches byte by byte.
pub(super) fn find_intact(
    window: &mut Window<'_>,
    bad: u64,
    expected: Option<Offset>,
    limit: Option<Offset>,
) -> io::Result<Option<(u64, Offset)>> {
    if let Ok(frame) = BatchFrame::parse(window.bytes(bad, BATCH_HEADER_SIZE)?)
        && let Some(base) = intact_at(window, bad + frame.size() as u64, expected, limit)?
    {
        return Ok(Some((bad + frame.size() as u64, base)));
    }
    let mut position = bad + 1;
    while position + (BATCH_HEADER_SIZE as u64) <= window.end() {
        let held = window.held_from(position + MAGIC_AT)?;
        if held.is_empty() {
            break;
        }
        match memchr::memchr(MAGIC_BYTE, held) {
            None => position += held.len() as u64,
            Some(at) => {
                position += at as u64;
                if let Some(base) = intact_at(window, position, expected, limit)? {
                    return Ok(Some((position, base)));
                }
                position += 1;
            }
        }
    }
    Ok(None)
}

/// The base offset of the batch at `position`, if it is intact.
fn intact_at(
    window: &mut Window<'_>,
    position: u64,
    expected: Option<Offset>,
    limit: Option<Offset>,
) -> io::Result<Option<Offset>> {
    let end = window.end();
    let Ok(header) = BatchHeader::parse(window.bytes(position, BATCH_HEADER_SIZE)?) else { return Ok(None) };
    let size = header.size();
    if !is_plausible(&header, expected, limit) || position + size as u64 > end {
        return Ok(None);
    }
    if size > TRUSTED_SIZE_MAX {
        let crc = window.crc(position + 21, size as u64 - 21)?;
        return Ok((crc == Some(header.crc)).then_some(header.base_offset));
    }
    let is_intact =
        BatchRef::first(window.bytes(position, size)?).is_ok_and(|batch| batch.check_crc().is_ok());
    Ok(is_intact.then_some(header.base_offset))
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
