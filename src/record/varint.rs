//! Kafka's zigzag varints. The one- and two-byte forms, by far the most common, are decoded inline.

use super::error::RecordErrorKind;

/// The longest varint and varlong.
pub(super) const VARINT_SIZE_MAX: usize = 5;
pub(super) const VARLONG_SIZE_MAX: usize = 10;

#[inline(always)]
pub(super) fn unzigzag(raw: u64) -> i64 {
    (raw >> 1) as i64 ^ -((raw & 1) as i64)
}

#[inline(always)]
pub(super) fn unzigzag_32(raw: u32) -> i32 {
    (raw >> 1) as i32 ^ -((raw & 1) as i32)
}

/// Decodes a one- or two-byte varint from the low end of `word`. Returns its zigzag value, the rest of the word, and
/// its size.
#[inline(always)]
pub(super) fn short_varint(word: u64) -> Option<(u32, u64, usize)> {
    let low = word as u32;
    if low & 0x80 == 0 {
        Some((low & 0x7f, word >> 8, 1))
    } else if low & 0x8000 == 0 {
        Some(((low & 0x7f) | ((low >> 1) & 0x3f80), word >> 16, 2))
    } else {
        None
    }
}

#[inline(always)]
pub(super) fn take_varint(input: &mut &[u8]) -> Result<i32, RecordErrorKind> {
    match **input {
        [first, ..] if first < 0x80 => {
            *input = &input[1..];
            Ok(unzigzag_32(u32::from(first)))
        }
        [first, second, ..] if second < 0x80 => {
            *input = &input[2..];
            Ok(unzigzag_32(u32::from(first & 0x7f) | u32::from(second) << 7))
        }
        // Bits beyond the 32nd are dropped, as in Kafka.
        _ => take_long_form(input, VARINT_SIZE_MAX).map(|raw| unzigzag_32(raw as u32)),
    }
}

/// Decodes a varint or varlong at the start of `input`, and advances past it.
#[inline(always)]
pub fn take_varlong(input: &mut &[u8]) -> Result<i64, RecordErrorKind> {
    match **input {
        [first, ..] if first < 0x80 => {
            *input = &input[1..];
            Ok(unzigzag(u64::from(first)))
        }
        [first, second, ..] if second < 0x80 => {
            *input = &input[2..];
            Ok(unzigzag(u64::from(first & 0x7f) | u64::from(second) << 7))
        }
        _ => take_long_form(input, VARLONG_SIZE_MAX).map(unzigzag),
    }
}

#[inline(never)]
fn take_long_form(input: &mut &[u8], size_max: usize) -> Result<u64, RecordErrorKind> {
    let mut raw = 0u64;
    for (index, &byte) in input.iter().take(size_max).enumerate() {
        raw |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            *input = &input[index + 1..];
            return Ok(raw);
        }
    }
    Err(if input.len() < size_max { RecordErrorKind::OutOfBytes } else { RecordErrorKind::VarintTooLong })
}

/// A varint has the same encoding as a varlong of the same value.
#[inline]
pub(super) fn put_varlong(out: &mut Vec<u8>, value: i64) {
    let mut raw = ((value << 1) ^ (value >> 63)) as u64;
    while raw >= 0x80 {
        out.push(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.push(raw as u8);
}

#[inline]
pub(super) fn varlong_size(value: i64) -> usize {
    let raw = ((value << 1) ^ (value >> 63)) as u64;
    // Seven bits per byte, and one byte for zero.
    ((70 - (raw | 1).leading_zeros()) / 7) as usize
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn varints_match_the_bytes_that_protobuf_documents() {
        for (value, bytes) in
            [(0i64, &[0u8][..]), (-1, &[1]), (1, &[2]), (-65, &[0x81, 1]), (300, &[0xd8, 4])]
        {
            let mut out = Vec::new();
            put_varlong(&mut out, value);
            assert_eq!(out, bytes);
            assert_eq!(take_varlong(&mut &*out), Ok(value));
            assert_eq!(take_varint(&mut &*out), Ok(value as i32));
        }
    }

    #[test]
    fn an_overlong_varint_is_rejected() {
        assert_eq!(take_varint(&mut &[0xff; 5][..]), Err(RecordErrorKind::VarintTooLong));
        assert_eq!(take_varlong(&mut &[0xff; 10][..]), Err(RecordErrorKind::VarintTooLong));
        assert_eq!(take_varint(&mut &[0xff; 4][..]), Err(RecordErrorKind::OutOfBytes));
        assert_eq!(take_varint(&mut &[][..]), Err(RecordErrorKind::OutOfBytes));
    }

    proptest! {
        #[test]
        fn varlongs_round_trip(value: i64, tail: Vec<u8>) {
            let mut out = Vec::new();
            put_varlong(&mut out, value);
            prop_assert_eq!(out.len(), varlong_size(value));
            out.extend(&tail);
            let mut rest = &*out;
            prop_assert_eq!(take_varlong(&mut rest), Ok(value));
            prop_assert_eq!(rest, &*tail);
        }

        #[test]
        fn varints_round_trip(value: i32) {
            let mut out = Vec::new();
            put_varlong(&mut out, i64::from(value));
            prop_assert_eq!(take_varint(&mut &*out), Ok(value));
        }
    }
}
