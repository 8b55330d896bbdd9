//! What clients have used of their quotas, each for whoever shares it.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use super::{Quota, Share};

/// A `T` for each quota and whoever uses it up together, found by a hash of them: a client chooses its own id, and how
/// long that is.
#[derive(Debug)]
pub struct Shares<T> {
    hasher: RandomState,
    found: HashMap<u64, T>,
    swept_ms: i64,
}

impl<T> Default for Shares<T> {
    fn default() -> Self {
        Self { hasher: RandomState::new(), found: HashMap::new(), swept_ms: 0 }
    }
}

impl<T> Shares<T> {
    /// What `share` has of `quota`; `new` where nothing is known of it.
    pub fn of(&mut self, quota: Quota, share: &Share<'_>, new: impl FnOnce() -> T) -> &mut T {
        let hash = self.hasher.hash_one((quota, share.user, share.client_id));
        self.found.entry(hash).or_insert_with(new)
    }

    /// Forgets, once in `every_ms`, all that say no more than new ones would, and gives the memory back.
    pub fn sweep(&mut self, now_ms: i64, every_ms: i64, is_active: impl Fn(&T) -> bool) {
        if now_ms - self.swept_ms >= every_ms {
            self.swept_ms = now_ms;
            self.found.retain(|_, value| is_active(value));
            self.found.shrink_to_fit();
        }
    }

    /// How many are known.
    #[must_use]
    pub fn len(&self) -> usize {
        self.found.len()
    }

    /// Whether nobody has used anything.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_entries_are_swept_periodically() {
        let mut shares = Shares::default();
        for id in 0..1_000_i64 {
            let name = id.to_string();
            let share = Share { rate: 1.0, user: None, client_id: Some(&name) };
            *shares.of(Quota::ProducerByteRate, &share, || 0) += id;
            assert_eq!(*shares.of(Quota::ProducerByteRate, &share, || -1), id);
            assert_eq!(*shares.of(Quota::ConsumerByteRate, &share, || -1), -1, "each quota has its own");
        }
        shares.sweep(999, 1_000, |_| false);
        assert_eq!(shares.len(), 2_000, "it is not yet time");
        shares.sweep(1_000, 1_000, |used| *used == 7);
        assert_eq!(shares.len(), 1);
        assert!(shares.found.capacity() < 100);
    }
}
