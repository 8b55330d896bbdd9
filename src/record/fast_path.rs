//! The fast path for validating the leading records of an uncompressed batch, in a loop whose state fits in registers.
//!
//! It handles a record that is well-formed, has the next offset, is not older than the batch's base timestamp, and has
//! varints of at most two bytes. It reports no errors: it stops at any other record, and the caller continues with the
//! general parser.

use super::skipping::are_headers;

/// The longest length, attributes, timestamp delta, offset delta and key length that the fast path accepts.
const HEAD_SIZE: usize = 9;

/// The records that the fast path has skipped.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct FastPathRun {
    pub(super) count: i32,
    pub(super) size: usize,
    /// The largest timestamp delta.
    pub(super) latest: i64,
    pub(super) lacks_key: bool,
}

/// Steps over at most `count` records.
#[inline(always)]
pub(super) fn step_fast_path(records: &[u8], count: i32) -> FastPathRun {
    let mut rest = records;
    let mut index = 0;
    let mut latest = 0;
    let mut keys = 0;
    while index < count
        && let Some((after, time, key)) = step_one(rest, index)
    {
        latest = latest.max(time);
        keys |= key;
        rest = after;
        index += 1;
    }
    let latest = latest as i64 >> 1;
    FastPathRun { count: index, size: records.len() - rest.len(), latest, lacks_key: keys & 1 != 0 }
}

/// Returns the bytes after the record, its timestamp delta and its key length. The numbers stay zigzag-encoded:
/// doubled, and odd if negative.
#[inline(always)]
fn step_one(rest: &[u8], index: i32) -> Option<(&[u8], usize, usize)> {
    let head: &[u8; HEAD_SIZE] = rest.first_chunk()?;
    let (length, at) = number(head, 0)?;
    let (record, after) = rest.split_at_checked(at + length / 2)?;
    let (time, at) = number(head, at + 1)?;
    let (offset, at) = number(head, at)?;
    if (length | time) & 1 != 0 || offset != index as usize * 2 {
        return None;
    }
    let (key, at) = number(head, at)?;
    let (value, at) = number(record, at + field_size(key))?;
    let headers = record.get(at + field_size(value)..)?;
    (headers == [0] || are_headers(headers)).then_some((after, time, key))
}

/// The one- or two-byte varint at `at`, and its end position.
#[inline(always)]
fn number(bytes: &[u8], at: usize) -> Option<(usize, usize)> {
    let low = usize::from(*bytes.get(at)?);
    if low < 0x80 {
        return Some((low, at + 1));
    }
    let high = usize::from(*bytes.get(at + 1)?);
    (high < 0x80).then_some((low - 0x80 + (high << 7), at + 2))
}

#[inline(always)]
fn field_size(length: usize) -> usize {
    if length & 1 == 0 { length / 2 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::validate::step;
    use crate::{BATCH_HEADER_SIZE, BatchBuilder, Codec, Compression};

    /// The count, the max timestamp delta and its first record, and whether a key is null, by the general parser.
    fn step_slowly(mut records: &[u8]) -> (i32, i64, bool) {
        let mut count = 0;
        let mut latest = 0;
        let mut lacks_key = false;
        while !records.is_empty() {
            let record = step(&mut records).unwrap();
            assert_eq!(record.offset_delta, count);
            latest = latest.max(record.timestamp_delta);
            count += 1;
            lacks_key |= !record.has_key;
        }
        (count, latest, lacks_key)
    }

    #[test]
    fn the_fast_path_agrees_with_the_general_parser_whichever_byte_is_changed() {
        for (key, value) in [(None, 3), (Some(&[0; 2][..]), 1), (None, 64)] {
            let mut builder = BatchBuilder::new(Compression::new(Codec::None));
            for index in 0..135 {
                builder.append(index / 50 * 40, key, Some(&vec![0; value]), []);
            }
            let mut records = builder.build().unwrap()[BATCH_HEADER_SIZE..].to_vec();
            assert_eq!(step_fast_path(&records, 135).size, records.len());
            for (at, bit) in (0..records.len()).flat_map(|at| [0x01, 0x02, 0x80].map(|bit| (at, bit))) {
                records[at] ^= bit;
                let FastPathRun { count, size, latest, lacks_key } = step_fast_path(&records, 133);
                assert_eq!((count, latest, lacks_key), step_slowly(&records[..size]), "byte {at} ^ {bit}");
                records[at] ^= bit;
            }
        }
    }
}
