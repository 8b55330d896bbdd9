//! The usual records at the front of an uncompressed batch, stepped over in a loop that keeps all it knows in registers.
//!
//! A usual record is whole, has the next offset, is no older than the batch's base, and its numbers have one or two bytes.
//! The loop names no fault: it stops at any other record, and whoever called it goes on from there.

use super::walk::are_headers;

/// Length, attributes, timestamp delta, offset delta and the key's length, at their longest.
const HEAD_SIZE: usize = 9;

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
    while index < count
        && let Some((after, time, key)) = step_one(rest, index)
    {
        if time > latest.0 {
            latest = (time, index);
        }
        keys |= key;
        (rest, index) = (after, index + 1);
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
