//! Puts the printed entries of a map in their final order. Of entries with the same key, the last counts.

use std::ops::Range;

use foldhash::HashSet;
use foldhash::fast::RandomState;
use indexmap::IndexMap;

/// Up to so many keys are compared in pairs.
const PAIRED_KEYS_MAX: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// Each key is where it first occurs.
    OfRecord,
    /// For keys that are strings.
    OfKeys,
}

/// An entry, by its positions in the output.
pub(super) struct Entry<'a> {
    /// The key in the record, if it is a string.
    pub(super) name: &'a [u8],
    pub(super) key: Range<usize>,
    /// The end of its value.
    pub(super) end: usize,
}

/// `out` ends with `entries`, separated by commas.
pub(super) fn arrange(entries: &mut [Entry<'_>], order: Order, out: &mut String) {
    let [first, _, ..] = entries else { return };
    let start = first.key.start;
    let key = |entry: &Entry<'_>| &out.as_bytes()[entry.key.clone()];
    match order {
        Order::OfRecord if has_repeated_key(entries, key) => {
            let last: IndexMap<_, _, RandomState> = entries.iter().map(|entry| (key(entry), entry)).collect();
            let kept: Vec<_> = last.into_values().collect();
            replace(start, kept.into_iter(), out);
        }
        Order::OfKeys if !entries.is_sorted_by(|one, next| one.name < next.name) => {
            entries.sort_by_key(|entry| entry.name);
            replace(start, entries.chunk_by(|one, next| one.name == next.name).filter_map(<[_]>::last), out);
        }
        _ => {}
    }
}

fn has_repeated_key<'k>(entries: &[Entry<'_>], key: impl Fn(&Entry<'_>) -> &'k [u8]) -> bool {
    if entries.len() <= PAIRED_KEYS_MAX {
        return (1..entries.len())
            .any(|at| entries[..at].iter().any(|earlier| key(earlier) == key(&entries[at])));
    }
    let mut seen = HashSet::with_capacity_and_hasher(entries.len(), RandomState::default());
    !entries.iter().all(|entry| seen.insert(key(entry)))
}

/// Replaces the text from `start` on with the `kept` entries of it.
fn replace<'a>(start: usize, kept: impl Iterator<Item = &'a Entry<'a>>, out: &mut String) {
    let end = out.len();
    for entry in kept {
        out.extend_from_within(entry.key.start..entry.end);
        out.push(',');
    }
    out.pop();
    out.drain(start..end);
}
