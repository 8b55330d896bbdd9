//! Pairs the subschemas of two combinations. Most are unchanged, so few pairs need to be compared.

use std::collections::{BTreeSet, HashMap, HashSet};

/// Whether each of `left` gets a different one of `right` that it fits (a bipartite matching). Both have the
/// fingerprints of subschemas. `fits` takes two indexes, and returns `None` to give up; the result is then void.
pub(super) fn covers(
    left: &[u64],
    right: &[u64],
    fits: &mut dyn FnMut(usize, usize) -> Option<bool>,
) -> bool {
    let mut matching =
        Matching { fits, free: (0..right.len()).collect(), taken: Vec::new(), tried: HashSet::new() };
    let same: HashMap<_, _> = right.iter().enumerate().map(|(at, fingerprint)| (fingerprint, at)).collect();
    let mut changed = Vec::new();
    for (one, fingerprint) in left.iter().enumerate() {
        match same.get(fingerprint) {
            Some(other) if (matching.fits)(one, *other) == Some(true) && matching.free.remove(other) => {
                matching.taken.push((one, *other));
            }
            _ => changed.push(one),
        }
    }
    changed.into_iter().all(|one| {
        matching.tried = HashSet::new();
        matching.assign(one) == Some(true)
    })
}

struct Matching<'a> {
    fits: &'a mut dyn FnMut(usize, usize) -> Option<bool>,
    /// The right ones without a partner.
    free: BTreeSet<usize>,
    /// The pairs of a left and a right one.
    taken: Vec<(usize, usize)>,
    /// The pairs that the current search has reached, by their index in `taken`.
    tried: HashSet<usize>,
}

impl Matching<'_> {
    /// Searches breadth-first for a chain of pairs that make room for `start` by changing partners.
    fn assign(&mut self, start: usize) -> Option<bool> {
        // A left one, and for all but the first its pair and the entry that would take its partner.
        let mut reached = vec![(start, None)];
        let mut next = 0;
        while let Some(&(one, _)) = reached.get(next) {
            let free = self.free.iter().find(|other| (self.fits)(one, **other) != Some(false)).copied();
            if let Some(mut other) = free {
                self.free.remove(&other);
                while let (_, Some((pair, before))) = reached[next] {
                    let pair: &mut (usize, usize) = &mut self.taken[pair];
                    other = std::mem::replace(&mut pair.1, other);
                    next = before;
                }
                self.taken.push((start, other));
                return Some(true);
            }
            for (pair, &(holder, other)) in self.taken.iter().enumerate() {
                if (self.fits)(one, other)? && self.tried.insert(pair) {
                    reached.push((holder, Some((pair, next))));
                }
            }
            next += 1;
        }
        Some(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_matching_is_found_for_every_graph_that_has_one() {
        let orders = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
        for edges in 0..1 << 9 {
            let fits = |one: usize, other: usize| edges & (1 << (3 * one + other)) != 0;
            let expected = orders.iter().any(|order| (0..3).all(|one| fits(one, order[one])));
            for right in [[4, 5, 6], [2, 1, 3]] {
                assert_eq!(
                    covers(&[1, 2, 3], &right, &mut |one, other| Some(fits(one, other))),
                    expected,
                    "{edges:b}"
                );
            }
        }
    }
}
