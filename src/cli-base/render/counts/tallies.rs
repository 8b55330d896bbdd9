//! A hash table of groups, in which a new group needs no allocation of its own.
//!
//! A thread fills one for each part of the log, and that is added to the command's only if the part counts. So no record is counted
//! twice, and memory does not grow with the number of threads.

use std::hash::BuildHasher as _;
use std::sync::LazyLock;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use crate::render::statistics::Numbers;

/// All tables share it, so that a key is hashed only once.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::default);

#[derive(Debug, Default)]
pub(super) struct Tallies {
    /// Into `rows`.
    indexes: HashTable<usize>,
    rows: Vec<Row>,
    /// Those of all rows, in order.
    keys: Vec<u8>,
    /// `measures` for each row.
    numbers: Vec<Numbers>,
    measures: usize,
}

#[derive(Debug)]
struct Row {
    hash: u64,
    /// It begins where that of the row before ends.
    key_end: usize,
    count: u64,
}

impl Tallies {
    /// Counts a record, and returns the numbers of its group. `measures` is the same in every call.
    #[inline]
    pub(super) fn count(&mut self, key: &[u8], measures: usize) -> &mut [Numbers] {
        self.measures = measures;
        self.add_count(HASHER.hash_one(key), key, 1)
    }

    pub(super) fn add(&mut self, mut later: Self) {
        if self.rows.is_empty() {
            *self = later;
            return;
        }
        let mut numbers = std::mem::take(&mut later.numbers).into_iter();
        for (index, row) in later.rows.iter().enumerate() {
            for (known, later) in
                self.add_count(row.hash, later.key(index), row.count).iter_mut().zip(&mut numbers)
            {
                known.merge(later);
            }
        }
    }

    #[inline]
    fn add_count(&mut self, hash: u64, key: &[u8], count: u64) -> &mut [Numbers] {
        let known = self.indexes.find(hash, |index| self.key(*index) == key).copied();
        let index = known.unwrap_or_else(|| self.insert(hash, key));
        self.rows[index].count += count;
        &mut self.numbers[index * self.measures..][..self.measures]
    }

    fn insert(&mut self, hash: u64, key: &[u8]) -> usize {
        let index = self.rows.len();
        self.keys.extend_from_slice(key);
        self.rows.push(Row { hash, key_end: self.keys.len(), count: 0 });
        self.numbers.resize_with(self.rows.len() * self.measures, Numbers::default);
        self.indexes.insert_unique(hash, index, |index| self.rows[*index].hash);
        index
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    #[inline]
    pub(super) fn key(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |before| self.rows[before].key_end);
        &self.keys[start..self.rows[index].key_end]
    }

    #[inline]
    pub(super) fn count_of(&self, index: usize) -> u64 {
        self.rows[index].count
    }

    #[inline]
    pub(super) fn numbers(&self, index: usize) -> &[Numbers] {
        &self.numbers[index * self.measures..][..self.measures]
    }
}
