//! Compares replicas batch by batch. All must have the same batches, byte for byte.

use crate::verify::comparison::erased;
use crate::verify::comparison::read::{Checked, Finding, Kind, Read};

/// The maximum number of batches described for each replica in a divergence.
const DESCRIBED_MAX: usize = 3;

/// The comparison state. A divergence is accumulated until the replicas agree again.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    open: Option<Divergence>,
    /// The number and total size of the batches that all replicas share.
    pub(crate) same: (u64, u64),
}

/// An offset range in which replicas differ, and what each replica has in it.
#[derive(Debug)]
struct Divergence {
    from: i64,
    to: i64,
    held: Vec<Vec<String>>,
    counts: Vec<usize>,
    is_damaged: bool,
}

impl Divergence {
    fn new(from: i64, to: i64, copies: usize) -> Self {
        Self { from, to, held: vec![Vec::new(); copies], counts: vec![0; copies], is_damaged: false }
    }
}

impl Batches {
    /// Compares as far as all replicas have been read, adding findings to `found`.
    pub(crate) fn compare(&mut self, reads: &mut [Read], found: &mut Vec<Finding>) {
        loop {
            let went_on = match self.open.take() {
                Some(open) => self.scan_divergence(open, reads, found),
                None => self.next(reads, found),
            };
            if !went_on {
                return;
            }
        }
    }

    /// Discards the current divergence, before it is read again.
    pub(crate) fn begin_again(&mut self) {
        self.open = None;
    }

    /// Compares the first batch of each replica. Returns false if more must be read, or nothing is left.
    fn next(&mut self, reads: &mut [Read], found: &mut Vec<Finding>) -> bool {
        let copies = reads.len();
        let mut fronts = reads.iter().filter(|read| !read.is_lost).map(|read| read.batches.front());
        let waits = reads.iter().any(|read| !read.is_lost && !read.is_at_end && read.batches.is_empty());
        if waits {
            return false;
        }
        let Some(Some(first)) = fronts.clone().find(Option::is_some) else { return false };
        let is_same = fronts.all(|front| front.is_some_and(|front| front.is_same(first)));
        if let Some(erasures) = if is_same { Some(Vec::new()) } else { erasures(reads) } {
            found.extend(erasures);
            self.same.0 += 1;
            self.same.1 += first.batch.bytes.len() as u64;
            for read in reads.iter_mut().filter(|read| !read.is_lost) {
                read.batches.pop_front();
            }
            return true;
        }
        let fronts = || reads.iter().filter(|read| !read.is_lost).filter_map(|read| read.batches.front());
        let from = fronts().map(Checked::base).min().unwrap_or(0);
        let sound = fronts().filter(|front| front.base() == from && front.error.is_none());
        let to = sound.map(Checked::next).max().unwrap_or(from + 1);
        self.open = Some(Divergence::new(from, to, copies));
        true
    }

    /// Consumes the batches of a divergence, which ends once no batch crosses its end.
    fn scan_divergence(
        &mut self,
        mut open: Divergence,
        reads: &mut [Read],
        found: &mut Vec<Finding>,
    ) -> bool {
        let mut went_on = true;
        while went_on {
            went_on = false;
            for (index, read) in reads.iter_mut().enumerate().filter(|(_, read)| !read.is_lost) {
                while read.batches.front().is_some_and(|front| front.base() < open.to)
                    && let Some(front) = read.batches.pop_front()
                {
                    open.counts[index] += 1;
                    if open.counts[index] <= DESCRIBED_MAX {
                        open.held[index].push(front.describe());
                    }
                    open.is_damaged |= front.error.is_some();
                    // A corrupt header can claim any last offset, so it must not extend the divergence.
                    if front.error.is_none() {
                        open.to = open.to.max(front.next());
                    }
                    went_on = true;
                }
            }
        }
        let waits = reads.iter().any(|read| !read.is_lost && !read.is_at_end && read.batches.is_empty());
        if waits {
            self.open = Some(open);
            return false;
        }
        found.push(conclude(open, reads));
        true
    }

    /// Reports the current divergence, if any, at the end of the partition.
    pub(crate) fn finish(&mut self, reads: &[Read], found: &mut Vec<Finding>) {
        if let Some(open) = self.open.take() {
            found.push(conclude(open, reads));
        }
    }
}

/// `None` unless there are two copies, whose first batches differ only by erased records.
fn erasures(reads: &[Read]) -> Option<Vec<Finding>> {
    let [one, other] = reads else { return None };
    erased::between([(one.id, one.batches.front()?), (other.id, other.batches.front()?)])
}

fn conclude(open: Divergence, reads: &[Read]) -> Finding {
    let Divergence { from, to, held, counts, is_damaged } = open;
    let describe = |index: usize| match counts[index] {
        0 => "nothing".to_owned(),
        count if count > DESCRIBED_MAX => {
            format!("{}; and {} more batches", held[index].join("; "), count - DESCRIBED_MAX)
        }
        _ => held[index].join("; "),
    };
    let there = reads.iter().enumerate().filter(|(index, read)| !read.is_lost || counts[*index] > 0);
    let held = Finding::group(there.map(|(index, read)| (read.id, describe(index))));
    let (kind, what) = match (held.len(), is_damaged) {
        (..2, _) => (Kind::Damage, "a batch is corrupt"),
        (_, true) => (Kind::Difference, "a copy is corrupt"),
        (_, false) => (Kind::Difference, "copies differ"),
    };
    Finding { kind, offset: from, last_offset: (to - 1).max(from), what: what.to_owned(), held }
}

#[cfg(test)]
mod tests {
    use klamm_record::{Batch, BatchBuilder, Compression};
    use klamm_types::{LeaderEpoch, Offset};

    use super::*;

    fn batch(offset: i64, values: &[&str]) -> Batch {
        let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(offset), LeaderEpoch(3));
        for value in values {
            builder.append(1, None, Some(value.as_bytes()), []);
        }
        Batch::first(&builder.build().unwrap()).unwrap()
    }

    fn flipped(batch: &Batch) -> Batch {
        let mut bytes = batch.bytes.to_vec();
        let last = bytes.len() - 1;
        bytes[last - 1] ^= 1;
        Batch::first(&bytes.into()).unwrap()
    }

    fn reads(copies: &[&[Batch]]) -> Vec<Read> {
        let read = |(index, batches): (usize, &&[Batch])| {
            let mut read = Read::new(i32::try_from(index).unwrap() + 1);
            read.batches.extend(batches.iter().cloned().map(Checked::new));
            read.is_at_end = true;
            read
        };
        copies.iter().enumerate().map(read).collect()
    }

    fn findings(copies: &[&[Batch]]) -> Vec<Finding> {
        let mut found = Vec::new();
        let mut reads = reads(copies);
        let mut batches = Batches::default();
        batches.compare(&mut reads, &mut found);
        batches.finish(&reads, &mut found);
        assert!(reads.iter().all(|read| read.batches.is_empty()));
        found
    }

    #[test]
    fn copies_that_hold_the_same_batches_are_the_same() {
        let all = [batch(0, &["a", "b"]), batch(2, &["c"])];
        assert_eq!(findings(&[&all, &all, &all]), []);
        assert_eq!(findings(&[&all]), []);
        assert_eq!(findings(&[&[], &[]]), []);
    }

    #[test]
    fn a_copy_with_a_flipped_bit_is_named_and_the_rest_is_compared() {
        let all = [batch(0, &["a", "b"]), batch(2, &["c"]), batch(3, &["d"])];
        let bad = [all[0].clone(), flipped(&all[1]), all[2].clone()];
        let found = findings(&[&all, &bad, &all]);
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].kind, found[0].offset, found[0].last_offset), (Kind::Difference, 2, 2));
        assert_eq!(
            found[0].held.iter().map(|held| held.0.clone()).collect::<Vec<_>>(),
            [vec![1, 3], vec![2]]
        );
        assert!(found[0].held[1].1.contains("CRC-32C"), "{found:?}");
        let alone = findings(&[&bad]);
        assert_eq!((alone.len(), alone[0].kind), (1, Kind::Damage));
    }

    #[test]
    fn a_missing_or_differently_split_batch_is_one_difference() {
        let all = [batch(0, &["a", "b", "c"]), batch(3, &["d"]), batch(4, &["e"])];
        let split = [batch(0, &["a"]), batch(1, &["b", "c"]), batch(3, &["d"]), batch(4, &["e"])];
        let found = findings(&[&all, &split]);
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].offset, found[0].last_offset), (0, 2));
        let hole = [all[0].clone(), all[2].clone()];
        let found = findings(&[&all, &hole]);
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].offset, found[0].last_offset), (3, 3));
        assert_eq!(found[0].held[1], (vec![2], "nothing".to_owned()));
        let short = findings(&[&all, &all[..1]]);
        assert_eq!((short.len(), short[0].offset), (2, 3));
    }

    #[test]
    fn nothing_is_concluded_before_all_copies_were_read() {
        let all = [batch(0, &["a"]), batch(1, &["b"])];
        let mut reads = reads(&[&all, &all[..1]]);
        reads[1].is_at_end = false;
        let mut found = Vec::new();
        let mut batches = Batches::default();
        batches.compare(&mut reads, &mut found);
        assert_eq!((found.len(), batches.same.0, reads[0].batches.len()), (0, 1, 1));
        reads[1].is_lost = true;
        batches.compare(&mut reads, &mut found);
        assert_eq!((found.len(), batches.same.0), (0, 2));
    }
}
