//! Compares two copies of a compacted log, which may be cleaned to different points. Both must have the same last record of
//! each key, except that a side may lack a key altogether if that record is a tombstone.
//!
//! A first pass reads the logs side by side, and forgets a key whenever both have shown the same record of it. If keys remain, a
//! second pass finds their last records. If too many keys are in doubt at once, they are split by their hashes into shares, which
//! have passes of their own.

use std::collections::HashMap;
use std::ops::{Range, RangeInclusive};

use klamm_record::RecordRef;
use siphasher::sip128::SipHasher13;

use super::positions::Positions;
use super::stream::Log;
use crate::verify::against::fields::{Field, Mismatch, fingerprint};
use crate::verify::against::partition::Stop;
use crate::verify::against::reader::Unread;
use crate::verify::comparison::read::Finding;

/// The number of keys in doubt, which take up to 100 MiB.
const DOUBTS_MAX: usize = 1 << 19;

/// The hash of a key. A record without a key is its own.
type Key = u128;

/// The last record of a key on one side.
#[derive(Debug, Clone, Copy)]
struct Last {
    fingerprint: u64,
    offset: i64,
    content: Content,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    Value,
    Tombstone,
    Keyless,
}

/// Those keys of a share of which the sides may have different last records.
struct Doubts {
    share: RangeInclusive<Key>,
    keys_max: usize,
    keys: HashMap<Key, [Option<Last>; 2]>,
}

/// What the first pass has seen of one side.
#[derive(Debug, Default)]
struct Seen {
    count: i64,
    /// The sum of all records' keys.
    keys: Key,
    /// The offset and the timestamp of the last record.
    last: Option<(i64, i64)>,
    /// The offsets from the first to the last record that both sides have.
    common: Option<Range<i64>>,
}

/// What a key's last records mean.
enum Case {
    Same,
    /// Only this side has it, before all common records. Retention may have deleted it from the other.
    Older(usize),
    /// This side has written it since the other's end.
    Newer(usize),
    Differs,
}

#[derive(Default)]
pub(super) struct Found {
    /// The number of records that both sides have, and their offsets on the first.
    pub(super) records: u64,
    pub(super) common: Range<i64>,
    /// The number and the size of the first side's batches.
    pub(super) read: (u64, u64),
    /// A side, and its offsets before or after the common records.
    pub(super) older: Option<(usize, Range<i64>)>,
    pub(super) newer: Option<(usize, Range<i64>)>,
    pub(super) difference: Option<Stop>,
    /// Whether each key has as many records on both sides, so that compaction explains nothing.
    pub(super) has_same_keys: bool,
}

pub(super) fn compare(logs: &[Log; 2], positions: &mut Positions) -> Result<Found, Stop> {
    let mut found = Found::default();
    let mut next = Some(Doubts::new(0..=Key::MAX, DOUBTS_MAX));
    while let Some(mut doubts) = next {
        let seen = first_pass(logs, &mut doubts, positions, &mut found)?;
        find_last_records(logs, &mut doubts)?;
        let ahead = side_ahead(logs, &seen);
        let mut differing = Vec::new();
        for lasts in doubts.keys.values() {
            match classify(lasts, logs, &seen, ahead) {
                Case::Same => {}
                Case::Older(side) => {
                    let end = seen[side].common.as_ref().map_or(0, |common| common.start);
                    found.older = Some((side, logs[side].offsets.start..end));
                }
                Case::Newer(side) => found.newer = Some((side, seen[side].tail(&logs[side]))),
                Case::Differs => differing.push(*lasts),
            }
        }
        found.common = seen[0].common.clone().unwrap_or_default();
        found.has_same_keys = seen[0].keys == seen[1].keys;
        let place = |lasts: &[Option<Last>; 2]| lasts.map(|last| last.map_or(i64::MAX, |last| last.offset));
        if let Some(first) = differing.into_iter().min_by_key(place) {
            found.difference = Some(describe(&first, logs)?);
            break;
        }
        next = doubts.next_share();
    }
    Ok(found)
}

fn first_pass(
    logs: &[Log; 2],
    doubts: &mut Doubts,
    positions: &mut Positions,
    found: &mut Found,
) -> Result<[Seen; 2], Stop> {
    let mut seen = [Seen::default(), Seen::default()];
    let (mut one, mut other) = (logs[0].read()?, logs[1].read()?);
    let mut turn = 0;
    found.records = 0;
    loop {
        let records = [one.peek()?, other.peek()?];
        // The sides stay close to each other if the one with the older record goes on.
        let sides = match &records {
            [None, None] => break,
            [Some(_), None] => 0..1,
            [None, Some(_)] => 1..2,
            [Some(one), Some(other)] if Field::first_differing([one, other]).is_none() => 0..2,
            [Some(one), Some(other)] if one.timestamp_ms < other.timestamp_ms => 0..1,
            [Some(one), Some(other)] if one.timestamp_ms > other.timestamp_ms => 1..2,
            [Some(_), Some(_)] => {
                turn = 1 - turn;
                turn..turn + 1
            }
        };
        let mut matched = None;
        if let [Some(one), Some(other)] = &records
            && sides.len() == 2
        {
            let key = key_of(one);
            seen[0].add(key, one);
            seen[1].add(key, other);
            doubts.keys.remove(&key);
            matched = Some([one.offset.0, other.offset.0]);
        } else if let Some(record) = &records[sides.start] {
            let key = key_of(record);
            seen[sides.start].add(key, record);
            matched = doubts.add(sides.start, key, || Last::of(record));
        }
        if let Some(offsets) = matched {
            seen[0].add_common(offsets[0]);
            seen[1].add_common(offsets[1]);
            positions.add(offsets);
            found.records += 1;
        }
        for stream in [&mut one, &mut other][sides].iter_mut() {
            stream.advance();
        }
    }
    found.read = one.batches_read();
    Ok(seen)
}

/// The first pass has forgotten the records that both sides have, and one of those may be a side's last.
fn find_last_records(logs: &[Log; 2], doubts: &mut Doubts) -> Result<(), Stop> {
    for (side, log) in logs.iter().enumerate() {
        if doubts.keys.values().all(|lasts| lasts[side].is_some()) {
            continue;
        }
        log.for_each(|record| {
            if let Some(lasts) = doubts.keys.get_mut(&key_of(record)) {
                lasts[side] = Some(Last::of(record));
            }
        })?;
        // Meanwhile the cleaner may have removed a key's records in favor of one beyond the end.
        log.newer()?.for_each(|record| {
            let key = key_of(record);
            if doubts.keys.get(&key).is_some_and(|lasts| lasts[side].is_none()) {
                doubts.keys.remove(&key);
            }
        })?;
    }
    Ok(())
}

/// The side that has gone on after the end of the other. If both have records after the common ones, it must have compacted
/// away those of the other.
fn side_ahead(logs: &[Log; 2], seen: &[Seen; 2]) -> Option<usize> {
    let tails = [0, 1].map(|side| seen[side].tail(&logs[side]));
    if tails[0].is_empty() || tails[1].is_empty() {
        return tails.iter().position(|tail| !tail.is_empty());
    }
    if (0..2).all(|side| seen[side].has_every_offset(&logs[side])) {
        return None;
    }
    let reach = |side: usize| {
        (seen[side].last.map(|(_, timestamp_ms)| timestamp_ms), tails[side].end - tails[side].start)
    };
    (0..2).find(|side| reach(*side) > reach(1 - side))
}

fn classify(lasts: &[Option<Last>; 2], logs: &[Log; 2], seen: &[Seen; 2], ahead: Option<usize>) -> Case {
    let only = match *lasts {
        [Some(one), Some(other)] if one.fingerprint == other.fingerprint => return Case::Same,
        [None, None] => return Case::Same,
        [Some(last), None] => Some((0, last)),
        [None, Some(last)] => Some((1, last)),
        [Some(_), Some(_)] => None,
    };
    if let Some((side, last)) = only {
        let other = 1 - side;
        if last.content == Content::Tombstone {
            return Case::Same;
        }
        // The cleaner removes records without a key.
        if last.content == Content::Keyless
            && ahead != Some(side)
            && !seen[other].has_every_offset(&logs[other])
        {
            return Case::Same;
        }
        let is_older = seen[side].common.as_ref().is_some_and(|common| last.offset < common.start);
        if is_older && logs[other].offsets.start > 0 {
            return Case::Older(side);
        }
    }
    match ahead {
        Some(side) if lasts[side].is_some_and(|last| seen[side].tail(&logs[side]).contains(&last.offset)) => {
            Case::Newer(side)
        }
        _ => Case::Differs,
    }
}

fn describe(lasts: &[Option<Last>; 2], logs: &[Log; 2]) -> Result<Stop, Stop> {
    let [Some(one), Some(other)] = lasts else {
        let side = usize::from(lasts[0].is_none());
        let offset = lasts[side].map_or(0, |last| last.offset);
        let what = "the last record of its key is not in every copy";
        return Ok(Stop::Found(Finding::of_one_side(side, offset..offset + 1, what, ["has it", "lacks it"])));
    };
    let (mut first, mut second) = (logs[0].read_from(one.offset)?, logs[1].read_from(other.offset)?);
    if let (Some(first), Some(second)) = (first.peek()?, second.peek()?)
        && [first.offset.0, second.offset.0] == [one.offset, other.offset]
        && let Some(field) = Field::first_differing([&first, &second])
    {
        let mut mismatch = Mismatch::new(field, [&first, &second]);
        mismatch.finding.what += " in the last record of a key";
        return Ok(Stop::Mismatch(mismatch));
    }
    let why = "the log was compacted during the comparison; run it again";
    Err(logs[0].stop(one.offset, Unread::Failed(why.to_owned())))
}

fn key_of(record: &RecordRef<'_>) -> Key {
    match record.key {
        Some(key) => SipHasher13::new().hash(key).as_u128(),
        None => SipHasher13::new_with_keys(0, 1).hash(&fingerprint(record).to_le_bytes()).as_u128(),
    }
}

impl Last {
    fn of(record: &RecordRef<'_>) -> Self {
        let content = match (record.key, record.value) {
            (None, _) => Content::Keyless,
            (Some(_), None) => Content::Tombstone,
            (Some(_), Some(_)) => Content::Value,
        };
        Self { fingerprint: fingerprint(record), offset: record.offset.0, content }
    }
}

impl Seen {
    fn add(&mut self, key: Key, record: &RecordRef<'_>) {
        self.count += 1;
        self.keys = self.keys.wrapping_add(key);
        self.last = Some((record.offset.0, record.timestamp_ms));
    }

    fn add_common(&mut self, offset: i64) {
        let common = self.common.get_or_insert(offset..offset);
        *common = common.start.min(offset)..common.end.max(offset + 1);
    }

    /// The offsets from the last common record to the last record.
    fn tail(&self, log: &Log) -> Range<i64> {
        let start = self.common.as_ref().map_or(log.offsets.start, |common| common.end);
        start..self.last.map_or(start, |(offset, _)| offset + 1)
    }

    /// Whether nothing can have been removed.
    fn has_every_offset(&self, log: &Log) -> bool {
        self.count == log.offsets.end
    }
}

impl Doubts {
    fn new(share: RangeInclusive<Key>, keys_max: usize) -> Self {
        Self { share, keys_max, keys: HashMap::new() }
    }

    /// Returns the record's offsets, if it is the last that the other side has shown of its key.
    fn add(&mut self, side: usize, key: Key, last: impl FnOnce() -> Last) -> Option<[i64; 2]> {
        if !self.share.contains(&key) {
            return None;
        }
        let lasts = self.keys.entry(key).or_default();
        lasts[side] = Some(last());
        if let [Some(one), Some(other)] = *lasts
            && one.fingerprint == other.fingerprint
        {
            self.keys.remove(&key);
            return Some([one.offset, other.offset]);
        }
        while self.keys.len() > self.keys_max {
            self.share = *self.share.start()..=self.share.start().midpoint(*self.share.end());
            self.keys.retain(|key, _| self.share.contains(key));
        }
        None
    }

    /// As many keys as have fitted this time.
    fn next_share(self) -> Option<Self> {
        let (start, end) = self.share.into_inner();
        let next = end.checked_add(1)?;
        Some(Self::new(next..=next.saturating_add(end - start), self.keys_max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_keys_than_fit_are_each_in_exactly_one_share() {
        let keys =
            Vec::from_iter((0..1_000_u32).map(|key| SipHasher13::new().hash(&key.to_le_bytes()).as_u128()));
        let last = |fingerprint| move || Last { fingerprint, offset: 0, content: Content::Value };
        let mut doubted = Vec::new();
        let mut next = Some(Doubts::new(0..=Key::MAX, 50));
        while let Some(mut doubts) = next {
            for side in 0..2 {
                for (index, key) in keys.iter().enumerate() {
                    doubts.add(side, *key, last(u64::from(side == 1 && index % 10 == 0)));
                    assert!(doubts.keys.len() <= 50);
                }
            }
            doubted.extend(doubts.keys.keys().copied());
            next = doubts.next_share();
        }
        let mut expected = Vec::from_iter(keys.into_iter().step_by(10));
        expected.sort_unstable();
        doubted.sort_unstable();
        assert_eq!(doubted, expected);
    }
}
