//! The offset map: the latest offset of each key in the dirty part of a log.
//!
//! Keys are stored as 128-bit hashes under a random secret, so that a producer cannot choose colliding keys. An entry
//! takes 24 bytes, as in Kafka, and the table never exceeds its memory limit.

use std::hash::Hasher;

use klamm_types::Offset;
use siphasher::sip128::{Hasher128, SipHasher13};

/// An entry is the hash and the offset plus one, so that all zeros marks a free slot.
pub(super) const ENTRY_BYTES: u64 = 24;

#[derive(Debug)]
pub(super) struct OffsetMap {
    hasher: SipHasher13,
    slots: Vec<[u64; 3]>,
    entries: usize,
    entries_max: usize,
    latest: Offset,
}

impl OffsetMap {
    /// Allocates at most `bytes`, and no more than `records` keys need at `load_factor`.
    pub(super) fn new(bytes: u64, load_factor: f64, records: u64, secret: [u8; 16]) -> Self {
        let load_factor = load_factor.clamp(0.01, 0.95);
        // There cannot be more distinct keys than records.
        let useful = (records as f64 / load_factor).ceil() as u64 + 2;
        let slots = (bytes / ENTRY_BYTES).min(useful).max(1) as usize;
        Self {
            hasher: SipHasher13::new_with_key(&secret),
            slots: vec![[0; 3]; slots],
            entries: 0,
            entries_max: ((slots as f64 * load_factor) as usize).min(slots - 1),
            latest: Offset::UNKNOWN,
        }
    }

    /// Returns `false` if the map is full.
    pub(super) fn put(&mut self, key: &[u8], offset: Offset) -> bool {
        if self.entries >= self.entries_max {
            return false;
        }
        let (slot, hash) = self.find(key);
        if self.slots[slot][2] == 0 {
            self.entries += 1;
        }
        self.slots[slot] = [hash[0], hash[1], offset.0 as u64 + 1];
        true
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Offset> {
        let (slot, _) = self.find(key);
        self.slots[slot][2].checked_sub(1).map(|offset| Offset(offset as i64))
    }

    /// The slot that holds `key`, or the free slot where it belongs. A free slot always exists.
    fn find(&self, key: &[u8]) -> (usize, [u64; 2]) {
        let mut hasher = self.hasher;
        hasher.write(key);
        let hash = hasher.finish128();
        let hash = [hash.h1, hash.h2];
        let mut slot = (hash[0] % self.slots.len() as u64) as usize;
        while self.slots[slot][2] != 0 && self.slots[slot][..2] != hash {
            slot = if slot + 1 == self.slots.len() { 0 } else { slot + 1 };
        }
        (slot, hash)
    }

    /// The last offset that the map covers; `UNKNOWN` at first.
    pub(super) fn latest(&self) -> Offset {
        self.latest
    }

    pub(super) fn advance(&mut self, offset: Offset) {
        self.latest = self.latest.max(offset);
    }

    pub(super) fn len(&self) -> usize {
        self.entries
    }

    /// The memory used.
    pub(super) fn bytes(&self) -> u64 {
        self.slots.len() as u64 * ENTRY_BYTES
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_agrees_with_a_plain_map() {
        let mut map = OffsetMap::new(24 * 1_000, 0.9, u64::MAX / 4, [7; 16]);
        let mut plain = BTreeMap::new();
        for offset in 0..5_000_i64 {
            let key = format!("key-{}", offset * 7_919 % 700).into_bytes();
            assert!(map.put(&key, Offset(offset)));
            plain.insert(key, Offset(offset));
        }
        assert_eq!(map.len(), plain.len());
        for (key, offset) in &plain {
            assert_eq!(map.get(key), Some(*offset));
        }
        assert_eq!(map.get(b"other"), None);
    }

    #[test]
    fn it_takes_no_more_memory_than_it_may_or_can_use() {
        let mut full = OffsetMap::new(240, 0.9, 1 << 40, [0; 16]);
        assert_eq!(full.bytes(), 240);
        let taken = (0..20_u8).filter(|key| full.put(&[*key], Offset(0))).count();
        assert_eq!((taken, full.len()), (9, 9));
        assert_eq!(full.get(&[8]), Some(Offset(0)));
        assert_eq!(full.get(&[9]), None);
        assert!(OffsetMap::new(1 << 40, 0.9, 90, [0; 16]).bytes() < 110 * 24);
    }

    #[test]
    fn one_distinct_key_per_record_fits() {
        for records in 0..200_u64 {
            let mut map = OffsetMap::new(1 << 30, 0.9, records, [1; 16]);
            assert!((0..records).all(|key| map.put(&key.to_be_bytes(), Offset(key as i64))), "{records}");
        }
    }
}
