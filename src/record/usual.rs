//! The usual records at the front of an uncompressed batch, stepped over in a loop that keeps all it knows in registers.
//!
//! A usual record is whole, has the next offset, is no older than the batch's base, and its numbers have one or two bytes.
//! The loop names no fault: it stops at any other record, and whoever called it goes on from there.
//!
//! Records of one size and time are compared with the first of them instead: where the next one begins then waits for no load.

use super::walk::are_headers;

/// Length, attributes, timestamp delta, offset delta and the key's length, at their longest.
const HEAD_SIZE: usize = 9;

/// Offset deltas differ in their first byte alone within so many records.
const BLOCK_RECORDS: i32 = 64;
/// A comparison that ends sooner has cost more than it saved; after so many of those a batch gets no more.
const ALIKE_MIN: i32 = 4;
const DISAPPOINTMENTS_MAX: u8 = 3;

/// What was stepped over.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Usual {
    pub(super) count: i32,
    pub(super) size: usize,
    /// The largest timestamp delta, and the first record that has it.
    pub(super) latest: (i64, i32),
    pub(super) lacks_key: bool,
}

/// Steps over at most `count` records.
#[inline(always)]
pub(super) fn step_usual(records: &[u8], count: i32) -> Usual {
    let (mut rest, mut index, mut latest, mut keys) = (records, 0, (0, 0), 0);
    let mut tries = if count > 4 * ALIKE_MIN { DISAPPOINTMENTS_MAX } else { 0 };
    while index < count
        && let Some((after, time, key)) = step_one(rest, index)
    {
        if time > latest.0 {
            latest = (time, index);
        }
        keys |= key;
        let before = std::mem::replace(&mut rest, after);
        index += 1;
        if tries > 0 {
            let model = &before[..before.len() - after.len()];
            let most = (count - index).min(-index & (BLOCK_RECORDS - 1));
            let alike = count_alike(model, rest, most as usize).unwrap_or(0);
            tries -= u8::from((alike as i32) < ALIKE_MIN.min(most));
            (rest, index) = (&rest[alike * model.len()..], index + alike as i32);
        }
    }
    let latest = (latest.0 as i64 >> 1, latest.1);
    Usual { count: index, size: records.len() - rest.len(), latest, lacks_key: keys & 1 != 0 }
}

/// What follows the record, its timestamp delta and its key's length. Numbers stay zig-zag: doubled, and odd where negative.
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

/// How many records at the front of `rest` have the numbers of the usual record `model`, with the next offset each. `None` where
/// the model has headers, or its first numbers do not fit one word.
#[inline(never)]
fn count_alike(model: &[u8], rest: &[u8], most: usize) -> Option<usize> {
    let (_, at) = number(model, 0)?;
    let (_, offset_at) = number(model, at + 1)?;
    let (_, at) = number(model, offset_at)?;
    let (key, key_at) = number(model, at)?;
    let length_at = key_at + field_size(key);
    let (value, value_at) = number(model, length_at)?;
    let last = model.len() - 1;
    if key_at > 8 || value_at + field_size(value) != last {
        return None;
    }
    let head_mask = u64::MAX >> (64 - 8 * key_at);
    let length_mask = if value_at - length_at == 1 { 0x00ff } else { 0xffff };
    let numbers = |record: &[u8]| {
        let head = u64::from_le_bytes(*record.first_chunk()?) & head_mask;
        let length = u16::from_le_bytes(*record.get(length_at..)?.first_chunk()?) & length_mask;
        Some((head, length, *record.get(last)?))
    };
    let mut expected = numbers(model)?;
    let is_next = |record: &&[u8]| {
        expected.0 += 2 << (8 * offset_at);
        numbers(record) == Some(expected)
    };
    Some(rest.chunks_exact(model.len()).take(most).take_while(is_next).count())
}

/// The varint of one or two bytes at `at`, and where it ends.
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
    use crate::{BATCH_HEADER_SIZE, BatchBuilder, Codec, Compression};

    /// Count, size, the latest time with its record, and whether a key is missing, found without comparing.
    fn one_by_one(records: &[u8], count: i32) -> (i32, usize, (i64, i32), bool) {
        let (mut rest, mut index, mut latest, mut lacks_key) = (records, 0, (0, 0), false);
        while let Some((after, time, key)) = step_one(rest, index).filter(|_| index < count) {
            latest = if time as i64 / 2 > latest.0 { (time as i64 / 2, index) } else { latest };
            (rest, index, lacks_key) = (after, index + 1, lacks_key || key & 1 != 0);
        }
        (index, records.len() - rest.len(), latest, lacks_key)
    }

    #[test]
    fn comparing_records_finds_what_reading_each_finds_whichever_byte_is_changed() {
        for (key, value) in [(None, 3), (Some(&[0; 2][..]), 1), (None, 64)] {
            let mut builder = BatchBuilder::new(Compression::new(Codec::None));
            for index in 0..135 {
                builder.append(index / 50 * 40, key, Some(&vec![0; value]), []);
            }
            let mut records = builder.build().unwrap()[BATCH_HEADER_SIZE..].to_vec();
            assert_eq!(step_usual(&records, 135).size, records.len());
            let (model, rest) = records.split_at(step_usual(&records, 1).size);
            assert_eq!(count_alike(model, rest, 63), Some(49));
            for (at, bit) in (0..records.len()).flat_map(|at| [0x01, 0x02, 0x80].map(|bit| (at, bit))) {
                records[at] ^= bit;
                let Usual { count, size, latest, lacks_key } = step_usual(&records, 133);
                assert_eq!((count, size, latest, lacks_key), one_by_one(&records, 133), "byte {at} ^ {bit}");
                records[at] ^= bit;
            }
        }
    }
}
