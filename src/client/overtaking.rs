//! The rule for a read of a compacted log up to the end that the log had at the start.
//!
//! Meanwhile the cleaner may remove a value whose successor lies beyond that end, and the read then gets neither. That takes both:
//!
//! 1. The read has found offsets without a record.
//! 2. Afterward, the cleaner can have seen records beyond that end. It never sees the active segment.
//!
//! Such a read is *overtaken*. It reads on to the new end, where the same rule applies, or it fails.

use std::ops::Range;

use klamm_record::batches;

/// What a read has got since it was last known to be whole.
#[derive(Debug, Clone, Copy, Default)]
pub struct Coverage {
    lacks_offsets: bool,
}

impl Coverage {
    /// Notes that `bytes` were all the batches for `offsets`.
    pub fn add(&mut self, offsets: Range<i64>, bytes: &[u8]) {
        let mut next = offsets.start;
        for header in batches(bytes).map_while(Result::ok).map(|batch| batch.header) {
            if self.lacks_offsets || next >= offsets.end {
                return;
            }
            if header.next_offset().0 > next {
                self.lacks_offsets = header.base_offset.0 > next || !header.is_full();
                next = header.next_offset().0;
            }
        }
        self.lacks_offsets |= next < offsets.end;
    }

    /// Whether [`Self::is_overtaken`] can be true at all, so that the log has to be asked.
    pub fn lacks_offsets(self) -> bool {
        self.lacks_offsets
    }

    /// `cleanable_end` is taken after the read: the first offset of the active segment if that is known, or else the log's end.
    pub fn is_overtaken(self, end: i64, cleanable_end: i64) -> bool {
        self.lacks_offsets && cleanable_end > end
    }
}

#[cfg(test)]
mod tests {
    use klamm_record::{BatchBuilder, Compression};
    use klamm_types::{LeaderEpoch, Offset};

    use super::*;

    /// With a batch of two records at each of `bases`.
    fn coverage(offsets: Range<i64>, bases: &[i64]) -> Coverage {
        let batch = |base: &i64| {
            let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(*base), LeaderEpoch(0));
            builder.append(0, None, None, []);
            builder.append(0, None, None, []);
            builder.build().unwrap()
        };
        let mut coverage = Coverage::default();
        coverage.add(offsets, &Vec::from_iter(bases.iter().map(batch)).concat());
        coverage
    }

    #[test]
    fn a_read_is_overtaken_only_if_it_lacks_offsets_and_the_cleaner_has_passed_its_end() {
        assert!(!coverage(3..6, &[0, 2, 4, 8]).is_overtaken(6, 100));
        for bases in [&[2, 4][..], &[0, 4], &[0, 2], &[]] {
            assert!(coverage(0..6, bases).is_overtaken(6, 7), "{bases:?}");
            assert!(!coverage(0..6, bases).is_overtaken(6, 6), "{bases:?}");
        }
    }
}
