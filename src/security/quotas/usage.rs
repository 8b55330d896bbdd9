//! Quota usage, tracked per set of clients that share a quota.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use super::{Quota, ResolvedQuota};

/// Beyond this many entries, the further client ids of a user share one.
const ENTRIES_MAX: usize = 100_000;

/// A `T` per quota and entity. Keyed by a hash, because a client chooses its own id, of any length.
#[derive(Debug)]
pub struct QuotaUsage<T> {
    hasher: RandomState,
    found: HashMap<u64, T>,
    swept_ms: i64,
}

impl<T> Default for QuotaUsage<T> {
    fn default() -> Self {
        Self { hasher: RandomState::new(), found: HashMap::new(), swept_ms: 0 }
    }
}

impl<T> QuotaUsage<T> {
    /// The entry for this quota and entity, created with `new` if it is missing.
    pub fn of(&mut self, quota: Quota, share: &ResolvedQuota<'_>, new: impl FnOnce() -> T) -> &mut T {
        let mut hash = self.hasher.hash_one((quota, share.user, share.client_id));
        if self.found.len() >= ENTRIES_MAX && !self.found.contains_key(&hash) {
            hash = self.hasher.hash_one((quota, share.user, None::<&str>));
        }
        self.found.entry(hash).or_insert_with(new)
    }

    /// At most once per `every_ms`, removes the inactive entries and frees their memory.
    pub fn sweep(&mut self, now_ms: i64, every_ms: i64, is_active: impl Fn(&T) -> bool) {
        if now_ms - self.swept_ms >= every_ms {
            self.swept_ms = now_ms;
            self.found.retain(|_, value| is_active(value));
            self.found.shrink_to_fit();
        }
    }

    pub fn len(&self) -> usize {
        self.found.len()
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_ids_beyond_the_limit_share_their_users_entry() {
        let mut usage = QuotaUsage::default();
        let mut count = |user, id: usize| {
            let id = id.to_string();
            let share = ResolvedQuota { rate: 1.0, user: Some(user), client_id: Some(&id) };
            let used = usage.of(Quota::ProducerByteRate, &share, || 0);
            *used += 1;
            *used
        };
        assert_eq!((0..ENTRIES_MAX + 7).map(|id| count("anna", id)).max(), Some(7));
        assert_eq!((count("anna", 0), count("bert", 0)), (2, 1));
        assert_eq!(usage.len(), ENTRIES_MAX + 2);
    }

    #[test]
    fn idle_entries_are_swept_periodically() {
        let mut shares = QuotaUsage::default();
        for id in 0..1_000_i64 {
            let name = id.to_string();
            let share = ResolvedQuota { rate: 1.0, user: None, client_id: Some(&name) };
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
