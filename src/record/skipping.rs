//! Steps over the fields of an uncompressed record, checking only their lengths.

use super::error::RecordErrorKind;
use super::varint::take_varint;

/// Steps over `length` bytes; a negative length is null and takes none.
#[inline(always)]
pub(super) fn skip(rest: &mut &[u8], length: i32) -> Result<(), RecordErrorKind> {
    *rest = rest.get(length.max(0) as usize..).ok_or(RecordErrorKind::OutOfBytes)?;
    Ok(())
}

/// Whether `bytes` is exactly a header count followed by that many headers.
#[inline(never)]
pub(super) fn are_headers(mut bytes: &[u8]) -> bool {
    take_varint(&mut bytes).and_then(|count| step_headers(&mut bytes, count)).is_ok() && bytes.is_empty()
}

pub(super) fn step_headers(rest: &mut &[u8], count: i32) -> Result<(), RecordErrorKind> {
    // A header takes at least two bytes.
    if count < 0 || count as usize > rest.len() / 2 {
        return Err(RecordErrorKind::InvalidHeaderCount(count));
    }
    for _ in 0..count {
        let key_length = take_varint(rest)?;
        if key_length < 0 {
            return Err(RecordErrorKind::InvalidHeaderKeyLength(key_length));
        }
        skip(rest, key_length)?;
        let value_length = take_varint(rest)?;
        skip(rest, value_length)?;
    }
    Ok(())
}
