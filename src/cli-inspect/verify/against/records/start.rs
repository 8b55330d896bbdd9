//! Finds where two logs begin to have the same records, if one has older records than the other.
//!
//! A log may have the same record many times, even with the same timestamp. So a whole run of one log's first records is
//! sought in the other, with the algorithm of Knuth, Morris and Pratt, which reads each record once.

use std::collections::VecDeque;

use super::stream::{Log, Stream};
use crate::verify::against::fields::{Field, fingerprint};
use crate::verify::against::partition::Stop;

/// The length of the run.
const SOUGHT_MAX: usize = 1 << 14;

/// Where a log has the first records of the other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Place {
    offset: i64,
    /// How many of those records follow each other there.
    length: usize,
}

struct Search {
    sought: Vec<u64>,
    /// For each length of a match, the length of the longest shorter match that it ends with.
    fallbacks: Vec<usize>,
    /// The offsets of the latest records, which equal the first sought ones.
    matched: VecDeque<i64>,
}

/// The side that has older records, and its offset of the other's first record.
/// The `streams` are at the starts of `logs`, and stay there.
pub(super) fn find(
    logs: &[Log; 2],
    streams: &mut [Stream; 2],
    is_overlap: bool,
) -> Result<Option<(usize, i64)>, Stop> {
    let [one, other] = streams;
    let (Some(one), Some(other)) = (one.peek()?, other.peek()?) else { return Ok(None) };
    let begin_alike = matches!(Field::first_differing([&one, &other]), None | Some(Field::Timestamp));
    if begin_alike && logs.iter().all(|log| log.offsets.start == 0) {
        return Ok(None);
    }
    let firsts = [one.offset.0, other.offset.0];
    // Whichever has lost less to retention is more likely to have the older records.
    let likely = usize::from(logs[1].offsets.start < logs[0].offsets.start);
    let mut best = (likely, Place::default());
    for side in [likely, 1 - likely] {
        let place = place_in(&logs[side], &logs[1 - side], is_overlap)?;
        if place.length > best.1.length {
            best = (side, place);
        }
        if place.length == SOUGHT_MAX {
            break;
        }
    }
    let (side, place) = best;
    Ok((place.length > 0 && place.offset > firsts[side]).then_some((side, place.offset)))
}

/// The longest run of the first records of `other` in `log`.
fn place_in(log: &Log, other: &Log, is_overlap: bool) -> Result<Place, Stop> {
    let mut sought = Vec::new();
    let mut stream = other.read()?;
    while sought.len() < SOUGHT_MAX
        && let Some(record) = stream.peek()?
    {
        sought.push(fingerprint(&record));
        stream.advance();
    }
    let whole = sought.len();
    // If the logs must end together, a short one belongs at the end of the other.
    let wants_last = !is_overlap && whole < SOUGHT_MAX;
    let mut search = Search::new(sought);
    let mut best = Place::default();
    let mut latest = Place::default();
    stream = log.read()?;
    while (best.length < whole || wants_last)
        && let Some(record) = stream.peek()?
    {
        latest = search.add(record.offset.0, fingerprint(&record));
        if latest.length > best.length || latest.length == whole {
            best = latest;
        }
        stream.advance();
    }
    // A run that breaks off means a difference in any case. It lies at the start, unless records were deleted there.
    let breaks_off = best.length < whole && best != latest;
    if breaks_off && other.offsets.start == 0 {
        return Ok(Place::default());
    }
    Ok(best)
}

impl Search {
    fn new(sought: Vec<u64>) -> Self {
        let mut search = Self { sought, fallbacks: vec![0, 0], matched: VecDeque::new() };
        for index in 1..search.sought.len() {
            let length = search.extended(search.fallbacks[index], search.sought[index]);
            search.fallbacks.push(length);
        }
        search
    }

    /// The length of the match that ends with `next`, after one of `length`.
    fn extended(&self, mut length: usize, next: u64) -> usize {
        while self.sought.get(length) != Some(&next) {
            if length == 0 {
                return 0;
            }
            length = self.fallbacks[length];
        }
        length + 1
    }

    /// The longest match that ends with this record.
    fn add(&mut self, offset: i64, fingerprint: u64) -> Place {
        let length = self.extended(self.matched.len(), fingerprint);
        self.matched.push_back(offset);
        self.matched.drain(..self.matched.len() - length);
        Place { offset: self.matched.front().copied().unwrap_or(offset), length }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_match_is_the_longest_that_ends_at_its_record() {
        let bits = |number: u64, count: u32| Vec::from_iter((0..count).map(|bit| number >> bit & 1));
        for (sought, log) in
            (0..32).flat_map(|sought| (0..256).map(move |log| (bits(sought, 5), bits(log, 8))))
        {
            let mut search = Search::new(sought.clone());
            for (at, record) in log.iter().enumerate() {
                let length = (0..=5).rfind(|length| log[..=at].ends_with(&sought[..*length])).unwrap();
                let offset = (at + 1 - length.max(1)) as i64;
                assert_eq!(search.add(at as i64, *record), Place { offset, length }, "{sought:?} in {log:?}");
            }
        }
    }
}
