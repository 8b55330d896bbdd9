//! Checks that the offsets of a log are contiguous. The CRC does not cover a base offset, so only the adjacent batches
//! can confirm it. A batch that does not start where the previous one ended is therefore classified when the next one
//! is seen.

use klamm_types::Offset;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Misplaced {
    /// The offsets `from..to` are missing: compacted or lost.
    Gap { from: Offset, to: Offset },
    /// The adjacent batches agree that this batch should start at `due`.
    Wrong { base: Offset, due: Offset },
    /// It overlaps the previous batch or the next one.
    Overlaps { base: Offset, expected: Offset },
}

/// A batch with an unexpected base offset.
#[derive(Debug, Clone, Copy)]
struct Suspect {
    position: u64,
    base: Offset,
    last: Offset,
    expected: Offset,
}

impl Suspect {
    /// Where the next batch starts if this one really starts at `expected`.
    fn shifted_end(&self) -> Offset {
        self.expected + (self.last - self.base) + 1
    }
}

#[derive(Debug)]
pub(super) struct Order {
    next: Offset,
    suspect: Option<Suspect>,
}

impl Order {
    pub(super) fn new(expected: Offset) -> Self {
        Self { next: expected, suspect: None }
    }

    /// The lowest offset allowed next.
    pub(super) fn next(&self) -> Offset {
        match self.suspect {
            Some(suspect) if suspect.last >= suspect.expected => suspect.last.next(),
            _ => self.next,
        }
    }

    /// Adds the next batch. The result may concern the previous one.
    pub(super) fn batch(&mut self, position: u64, base: Offset, last: Offset) -> Option<(u64, Misplaced)> {
        let verdict = self.resolve_suspect(Some(base));
        if base == self.next {
            self.next = last.next();
        } else {
            self.suspect = Some(Suspect { position, base, last, expected: self.next });
        }
        verdict
    }

    /// Skips a corrupt range, already reported, up to the batch at `base`.
    pub(super) fn skip_to(&mut self, base: Offset) -> Option<(u64, Misplaced)> {
        let verdict = self.resolve_suspect(Some(base));
        self.next = base;
        verdict
    }

    /// Ends the scan. `next` is the next segment's base offset, or the expected log end offset.
    pub(super) fn end(&mut self, next: Option<Offset>) -> Option<(u64, Misplaced)> {
        self.resolve_suspect(next)
    }

    fn resolve_suspect(&mut self, following: Option<Offset>) -> Option<(u64, Misplaced)> {
        let suspect = self.suspect.take()?;
        let Suspect { position, base, last, expected } = suspect;
        let shifted = suspect.shifted_end();
        let is_shifted = following == Some(shifted);
        let reaches_too_far = following.is_some_and(|following| following <= last && following >= shifted);
        let misplaced = if base < expected {
            self.next = if is_shifted { shifted } else { expected.max(last.next()) };
            if is_shifted {
                Misplaced::Wrong { base, due: expected }
            } else {
                Misplaced::Overlaps { base, expected }
            }
        } else if reaches_too_far {
            self.next = shifted;
            if is_shifted {
                Misplaced::Wrong { base, due: expected }
            } else {
                Misplaced::Overlaps { base, expected }
            }
        } else {
            self.next = last.next();
            Misplaced::Gap { from: expected, to: base }
        };
        Some((position, misplaced))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Batches of `(base, last)`, from 0 on; the log should end at `end`.
    fn judge(batches: &[(i64, i64)], end: Option<i64>) -> Vec<(u64, Misplaced)> {
        let mut order = Order::new(Offset(0));
        let mut verdict: Vec<_> = batches
            .iter()
            .enumerate()
            .filter_map(|(index, &(base, last))| order.batch(index as u64, Offset(base), Offset(last)))
            .collect();
        verdict.extend(order.end(end.map(Offset)));
        verdict
    }

    fn wrong(base: i64, due: i64) -> Misplaced {
        Misplaced::Wrong { base: Offset(base), due: Offset(due) }
    }

    #[test]
    fn any_flipped_bit_of_a_base_offset_is_blamed_on_its_own_batch() {
        let sound = [(0, 9), (10, 10), (11, 30), (31, 31)];
        assert_eq!(judge(&sound, Some(32)), []);
        for location in 0..sound.len() {
            for bit in 0..62 {
                let mut batches = sound;
                let (base, last) = batches[location];
                let flipped = base ^ (1 << bit);
                batches[location] = (flipped, flipped + (last - base));
                assert_eq!(
                    judge(&batches, Some(32)),
                    [(location as u64, wrong(flipped, base))],
                    "{location} {bit}"
                );
            }
        }
    }

    #[test]
    fn holes_are_gaps_and_overlaps_have_no_remedy() {
        let gap = |from, to| Misplaced::Gap { from: Offset(from), to: Offset(to) };
        assert_eq!(judge(&[(0, 4), (8, 9), (12, 13)], Some(14)), [(1, gap(5, 8)), (2, gap(10, 12))]);
        assert_eq!(judge(&[(3, 4)], None), [(0, gap(0, 3))]);
        let overlap = Misplaced::Overlaps { base: Offset(2), expected: Offset(5) };
        assert_eq!(judge(&[(0, 4), (2, 6), (7, 9)], Some(10)), [(1, overlap)]);
    }
}
