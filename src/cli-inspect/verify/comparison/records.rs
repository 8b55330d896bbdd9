//! Compares the replicas of a compacted topic. Each replica is cleaned independently, so batches may differ, but three
//! invariants hold: records at the same offset are identical; every replica has the last record of each key, unless it is a
//! tombstone or was aborted; and a replica that lacks a tombstone lacks the key's earlier values too.
//!
//! A record that some replica lacks is tracked by its key until later records with that key make the replicas agree. The number
//! tracked is bounded; the excess is counted but not checked. So a missed tombstone is not seen while all replicas have the value.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use klamm_record::{ControlKey, ControlType, DecompressionLimits, Record};
use siphasher::sip128::SipHasher13;

use crate::verify::comparison::erased;
use crate::verify::comparison::read::{Checked, Finding, Kind, Read, describe_bytes};

/// The maximum number of tracked records, which takes about 100 MiB.
const PENDING_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct Records {
    decoded: Vec<VecDeque<Entry>>,
    /// For each replica, the offsets of its last unreadable batch. They are not reported as missing.
    blind: Vec<(i64, i64)>,
    /// For each replica, the offsets of its erased batches that the comparison has not passed yet.
    erased: Vec<VecDeque<Range<i64>>>,
    pending: HashMap<u128, Pending>,
    /// The keys in `pending`, by the producer whose transaction is still open.
    undecided: HashMap<i64, Vec<u128>>,
    /// The number of missing records that exceeded [`PENDING_MAX`].
    pub(crate) untracked: u64,
    /// The number and total size of the first replica's batches.
    pub(crate) same: (u64, u64),
}

/// A record, with the fields of its batch that matter here.
#[derive(Debug, Clone)]
struct Entry {
    record: Record,
    producer: Option<i64>,
    is_control: bool,
}

/// The last record of a key on which the copies have disagreed.
#[derive(Debug, Clone)]
struct Pending {
    /// The first record of the key that some copy lacks.
    first_offset: i64,
    offset: i64,
    is_tombstone: bool,
    copies: Vec<(i32, Holds)>,
    /// Set while the record's transaction is open.
    producer: Option<i64>,
    /// What holds again if that transaction is aborted.
    before: Option<Box<Self>>,
}

/// What a copy has of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Holds {
    Record,
    EarlierValue,
    Nothing,
}

impl Pending {
    fn has_value(&self, copy: i32) -> bool {
        self.copies.contains(&(copy, Holds::EarlierValue))
            || (!self.is_tombstone && self.copies.contains(&(copy, Holds::Record)))
    }

    /// The copies that give the key another value than this record does.
    fn wrong(&self) -> impl Iterator<Item = i32> {
        let is_wrong =
            |holds| holds == Holds::EarlierValue || (holds == Holds::Nothing && !self.is_tombstone);
        self.copies.iter().filter(move |(_, holds)| is_wrong(*holds)).map(|(copy, _)| *copy)
    }

    /// Whether the copies disagree, or may do so after an abort.
    fn matters(&self) -> bool {
        self.wrong().next().is_some() || self.before.is_some()
    }

    fn finding(&self) -> Option<Finding> {
        let wrong: Vec<i32> = self.wrong().collect();
        if wrong.is_empty() {
            return None;
        }
        let has = self.copies.iter().filter(|(_, holds)| *holds == Holds::Record).map(|(copy, _)| *copy);
        let (offset, what, lacks) = if self.is_tombstone {
            (
                self.first_offset,
                "the tombstone of a key is not in every copy",
                "lacks it, and keeps the value",
            )
        } else {
            (self.offset, "the last record of its key is not in every copy", "lacks it")
        };
        let held = vec![(has.collect(), "has it".to_owned()), (wrong, lacks.to_owned())];
        Some(Finding {
            kind: Kind::Difference,
            offset,
            last_offset: self.offset,
            what: what.to_owned(),
            held,
        })
    }
}

impl Records {
    /// Compares as far as all replicas have been read, adding findings to `found`.
    pub(crate) fn compare(&mut self, reads: &mut [Read], found: &mut Vec<Finding>) {
        self.decoded.resize_with(reads.len(), VecDeque::new);
        self.blind.resize(reads.len(), (0, 0));
        self.erased.resize_with(reads.len(), VecDeque::new);
        loop {
            let is_empty = |index: usize| self.decoded[index].is_empty();
            let all_taken = (0..reads.len()).all(is_empty);
            if all_taken && self.skip_same(reads, found) {
                continue;
            }
            for (index, read) in reads.iter_mut().enumerate().filter(|(_, read)| !read.is_lost) {
                while self.decoded[index].is_empty()
                    && let Some(checked) = read.batches.pop_front()
                {
                    self.decode(index, read.id, &checked, found);
                }
            }
            let waits = |(index, read): (usize, &Read)| {
                !read.is_lost && !read.is_at_end && self.decoded[index].is_empty()
            };
            if reads.iter().enumerate().any(waits) || !self.take_one(reads, found) {
                return;
            }
        }
    }

    /// Whether some replica lacks the last record of a key, as far as has been read.
    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Reports all records that are still tracked as missing.
    pub(crate) fn finish(&mut self, found: &mut Vec<Finding>) {
        let mut findings: Vec<Finding> = self.pending.drain().filter_map(|(_, it)| it.finding()).collect();
        findings.sort_unstable_by_key(|finding| finding.offset);
        found.append(&mut findings);
    }

    /// Consumes the next batch if all replicas have the same one. Returns whether it did.
    fn skip_same(&mut self, reads: &mut [Read], found: &mut Vec<Finding>) -> bool {
        let mut fronts = reads.iter().filter(|read| !read.is_lost).map(|read| read.batches.front());
        let Some(Some(first)) = fronts.clone().next() else { return false };
        if !fronts.all(|front| front.is_some_and(|front| front.is_same(first))) {
            return false;
        }
        let mut taken = None;
        for read in reads.iter_mut().filter(|read| !read.is_lost) {
            taken = read.batches.pop_front().map(|checked| (read.id, checked));
        }
        if let Some((broker, checked)) = taken {
            self.same.0 += 1;
            self.same.1 += checked.batch.bytes.len() as u64;
            if self.has_pending() {
                for entry in entries(&checked).unwrap_or_else(|why| {
                    found.push(broken(&checked, broker, why));
                    VecDeque::new()
                }) {
                    self.track(&entry, &[], &[]);
                }
            }
        }
        true
    }

    fn decode(&mut self, index: usize, broker: i32, checked: &Checked, found: &mut Vec<Finding>) {
        if index == 0 {
            self.same.0 += 1;
            self.same.1 += checked.batch.bytes.len() as u64;
        }
        self.erased[index].extend(checked.batch.header.is_erased().then(|| checked.base()..checked.next()));
        match entries(checked) {
            Ok(entries) => self.decoded[index].extend(entries),
            Err(why) => {
                self.blind[index] = (checked.base(), checked.next());
                found.push(broken(checked, broker, why));
            }
        }
    }

    /// Compares the records at the lowest offset; false if there is none.
    fn take_one(&mut self, reads: &[Read], found: &mut Vec<Finding>) -> bool {
        let live = |index: &usize| !reads[*index].is_lost;
        let indexes: Vec<usize> = (0..reads.len()).filter(live).collect();
        let front = |index: usize| self.decoded[index].front().map(|entry| entry.record.offset.0);
        let Some(offset) = indexes.iter().filter_map(|&index| front(index)).min() else { return false };
        let (has, lacks): (Vec<usize>, Vec<usize>) =
            indexes.into_iter().partition(|&index| front(index) == Some(offset));
        let taken: Vec<(i32, Entry)> = has
            .iter()
            .filter_map(|&index| Some((reads[index].id, self.decoded[index].pop_front()?)))
            .collect();
        let Some((_, first)) = taken.first() else { return false };
        if taken.iter().any(|(_, entry)| !is_same(&entry.record, &first.record)) {
            found.push(Finding {
                kind: Kind::Difference,
                offset,
                last_offset: offset,
                what: "records differ".to_owned(),
                held: Finding::group(taken.iter().map(|(broker, entry)| (*broker, describe(&entry.record)))),
            });
        }
        let (have_erased, lacks): (Vec<usize>, Vec<usize>) =
            lacks.into_iter().partition(|&index| self.has_erased(index, offset));
        let has: Vec<i32> = taken.iter().map(|(broker, _)| *broker).collect();
        if !have_erased.is_empty() {
            erased::add(
                found,
                offset,
                has.clone(),
                have_erased.into_iter().map(|index| reads[index].id).collect(),
            );
        }
        let is_blind = |index: usize| (self.blind[index].0..self.blind[index].1).contains(&offset);
        let lacks: Vec<i32> =
            lacks.into_iter().filter(|&index| !is_blind(index)).map(|index| reads[index].id).collect();
        self.track(first, &has, &lacks);
        true
    }

    /// `offset` must not decrease from call to call.
    fn has_erased(&mut self, index: usize, offset: i64) -> bool {
        let batches = &mut self.erased[index];
        batches.drain(..batches.partition_point(|offsets| offsets.end <= offset));
        batches.front().is_some_and(|offsets| offsets.contains(&offset))
    }

    /// Lets a record replace the earlier ones of its key, except in the copies that lack it.
    fn track(&mut self, entry: &Entry, has: &[i32], lacks: &[i32]) {
        if entry.is_control {
            return self.end_transaction(entry);
        }
        let Some(key) = entry.record.key.as_deref().map(hash) else { return };
        let earlier = self.pending.remove(&key);
        if earlier.is_none() && lacks.is_empty() {
            return;
        }
        let instead = |copy| match &earlier {
            Some(earlier) if earlier.has_value(copy) => (copy, Holds::EarlierValue),
            _ => (copy, Holds::Nothing),
        };
        let copies = has.iter().map(|&copy| (copy, Holds::Record)).chain(lacks.iter().copied().map(instead));
        let offset = entry.record.offset.0;
        let pending = Pending {
            first_offset: earlier.as_ref().map_or(offset, |earlier| earlier.first_offset),
            offset,
            is_tombstone: entry.record.value.is_none(),
            copies: copies.collect(),
            producer: entry.producer,
            before: match earlier {
                Some(earlier) if entry.producer.is_some() && earlier.producer.is_none() => {
                    Some(earlier.into())
                }
                Some(earlier) if entry.producer.is_some() && earlier.producer == entry.producer => {
                    earlier.before
                }
                _ => None,
            },
        };
        if !pending.matters() {
            return;
        }
        if self.pending.len() >= PENDING_MAX {
            self.untracked += 1;
            return;
        }
        if let Some(producer) = entry.producer {
            self.undecided.entry(producer).or_default().push(key);
        }
        self.pending.insert(key, pending);
    }

    /// An aborted record replaces and deletes nothing.
    fn end_transaction(&mut self, marker: &Entry) {
        let kind = marker.record.key.as_deref().and_then(ControlKey::parse).map(|key| key.kind);
        for key in marker.producer.and_then(|producer| self.undecided.remove(&producer)).unwrap_or_default() {
            let Some(pending) = self.pending.get_mut(&key).filter(|it| it.producer == marker.producer) else {
                continue;
            };
            pending.producer = None;
            match (kind == Some(ControlType::Abort), pending.before.take()) {
                (true, Some(before)) => *pending = *before,
                (false, _) if pending.matters() => {}
                _ => drop(self.pending.remove(&key)),
            }
        }
    }
}

fn broken(checked: &Checked, broker: i32, why: String) -> Finding {
    Finding {
        kind: Kind::Damage,
        offset: checked.base(),
        last_offset: (checked.next() - 1).max(checked.base()),
        what: "a batch is corrupt".to_owned(),
        held: vec![(vec![broker], why)],
    }
}

fn entries(checked: &Checked) -> Result<VecDeque<Entry>, String> {
    if let Some(problem) = &checked.error {
        return Err(problem.clone());
    }
    let header = &checked.batch.header;
    let producer = (header.is_transactional()).then_some(header.producer_id.0);
    let records =
        checked.batch.records(&DecompressionLimits::default()).map_err(|error| error.to_string())?;
    let entry = |record| Entry { record, producer, is_control: header.is_control() };
    records.map(|record| record.map(entry).map_err(|error| error.to_string())).collect()
}

/// Ignores sequence numbers, which derive from batches that compaction rewrites.
fn is_same(one: &Record, other: &Record) -> bool {
    one.timestamp_ms == other.timestamp_ms
        && one.key == other.key
        && one.value == other.value
        && one.headers == other.headers
}

fn describe(record: &Record) -> String {
    let key = describe_bytes(record.key.as_deref());
    let value = describe_bytes(record.value.as_deref());
    format!("key {key}, value {value}, {} headers, timestamp {}", record.headers.len(), record.timestamp_ms)
}

fn hash(key: &[u8]) -> u128 {
    SipHasher13::new().hash(key).as_u128()
}

#[cfg(test)]
mod tests {
    use klamm_record::{Batch, BatchBuilder, Compression, ProducerState};
    use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

    use super::*;

    type Pair<'a> = (i64, &'a str, Option<&'a str>);

    /// A batch for each record, as a cleaner may leave them; a producer's are transactional.
    fn copy(producer: Option<i64>, records: &[Pair<'_>]) -> Vec<Batch> {
        let batch = |&(offset, key, value): &Pair<'_>| {
            let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(offset), LeaderEpoch(0));
            if let Some(id) = producer {
                let id = ProducerId(id);
                let epoch = ProducerEpoch(0);
                builder = builder.by(ProducerState { id, epoch, base_sequence: 0, is_transactional: true });
            }
            builder.append(offset, Some(key.as_bytes()), value.map(str::as_bytes), []);
            Batch::first(&builder.build().unwrap()).unwrap()
        };
        records.iter().map(batch).collect()
    }

    fn marker(offset: i64, producer: i64, commits: bool) -> Batch {
        let marker = BatchBuilder::end_marker(ProducerId(producer), ProducerEpoch(0), 1, commits, 0).unwrap();
        let mut marker = marker.to_vec();
        klamm_record::assign_offsets(&mut marker, Offset(offset), LeaderEpoch(0));
        Batch::first(&marker.into()).unwrap()
    }

    fn findings(copies: &[Vec<Batch>]) -> Vec<(i64, String)> {
        let read = |(index, batches): (usize, &Vec<Batch>)| {
            let mut read = Read::new(i32::try_from(index).unwrap() + 1);
            read.batches.extend(batches.iter().cloned().map(Checked::new));
            read.is_at_end = true;
            read
        };
        let mut reads: Vec<Read> = copies.iter().enumerate().map(read).collect();
        let mut found = Vec::new();
        let mut records = Records::default();
        records.compare(&mut reads, &mut found);
        records.finish(&mut found);
        found.into_iter().map(|finding| (finding.offset, finding.what)).collect()
    }

    #[test]
    fn copies_that_were_cleaned_to_different_points_are_the_same() {
        let whole =
            copy(None, &[(0, "a", Some("1")), (1, "b", Some("1")), (2, "a", Some("2")), (3, "c", None)]);
        let cleaned = copy(None, &[(1, "b", Some("1")), (2, "a", Some("2"))]);
        assert_eq!(findings(&[whole.clone(), cleaned.clone()]), []);
        assert_eq!(findings(&[cleaned, whole.clone(), whole]), []);
    }

    #[test]
    fn a_last_record_that_is_missing_and_one_that_differs_are_found() {
        let whole = copy(None, &[(0, "a", Some("1")), (1, "b", Some("1")), (2, "a", Some("2"))]);
        let without = copy(None, &[(0, "a", Some("1")), (2, "a", Some("2"))]);
        let missing = "the last record of its key is not in every copy".to_owned();
        assert_eq!(findings(&[whole.clone(), without]), [(1, missing)]);
        let other = copy(None, &[(1, "b", Some("x")), (2, "a", Some("2"))]);
        assert_eq!(findings(&[whole, other]), [(1, "records differ".to_owned())]);
    }

    #[test]
    fn records_of_a_transaction_that_was_taken_back_may_be_missing_and_committed_ones_may_not() {
        for (commits, wrong) in [(true, 1), (false, 0)] {
            let mut whole = copy(Some(7), &[(0, "a", Some("1"))]);
            whole.push(marker(1, 7, commits));
            let mut cleaned = vec![marker(1, 7, commits)];
            let rest = copy(None, &[(2, "b", Some("1"))]);
            whole.extend(rest.clone());
            cleaned.extend(rest);
            assert_eq!(findings(&[whole, cleaned]).len(), wrong, "commits: {commits}");
        }
    }

    const MISSED: &str = "the tombstone of a key is not in every copy";

    #[test]
    fn a_copy_that_keeps_a_value_without_its_tombstone_is_found() {
        let [first, second, tombstone] = [(0, "a", Some("1")), (1, "a", Some("2")), (2, "a", None)];
        let of = |copies: &[&[Pair<'_>]]| findings(&Vec::from_iter(copies.iter().map(|it| copy(None, it))));
        let missed = [(0, MISSED.to_owned())];
        assert_eq!(of(&[&[tombstone], &[first]]), missed);
        assert_eq!(of(&[&[second, tombstone], &[first]]), missed, "it has missed a value too");
        assert_eq!(of(&[&[first, tombstone], &[first], &[]]), missed, "one of two with the value");
        assert_eq!(of(&[&[first, second, tombstone], &[tombstone], &[]]), [], "cleaned to three points");
        let again = (3, "a", Some("3"));
        assert_eq!(of(&[&[tombstone, again], &[first, again]]), [], "the key has a value again");
    }

    #[test]
    fn only_a_committed_tombstone_deletes_a_value() {
        let value = copy(None, &[(0, "a", Some("1"))]);
        let of = |commits| {
            let tombstones = copy(Some(7), &[(1, "a", None), (2, "a", None)]);
            [tombstones, vec![marker(3, 7, commits)]].concat()
        };
        let whole = |commits| [value.clone(), of(commits)].concat();
        assert_eq!(findings(&[whole(true), of(true)]), []);
        assert_eq!(findings(&[of(true), value.clone()]), [(0, MISSED.to_owned())]);
        assert_eq!(findings(&[whole(false), value.clone()]), []);
        let lost = [(0, "the last record of its key is not in every copy".to_owned())];
        assert_eq!(findings(&[whole(false), of(false)]), lost);
        assert_eq!(findings(&[of(false), value]), lost);
    }

    #[test]
    fn a_broken_batch_is_damage_and_its_records_are_not_missing_too() {
        let whole = copy(None, &[(0, "a", Some("1")), (1, "b", Some("1"))]);
        let mut bytes = whole[0].bytes.to_vec();
        let last = bytes.len() - 1;
        bytes[last - 1] ^= 1;
        let bad = vec![Batch::first(&bytes.into()).unwrap(), whole[1].clone()];
        assert_eq!(findings(&[whole, bad]), [(0, "a batch is corrupt".to_owned())]);
    }
}
