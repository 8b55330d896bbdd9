//! `controller_mutation_rate` (KIP-599): the partitions per second that a client may create or delete. The active
//! controller tracks usage, so the limit applies across all brokers. A failover resets the usage.
//!
//! Unlike in Kafka, `validate_only` requests are not charged.

use std::sync::Arc;

use klamm_metadata::Image;
use klamm_protocol::ApiKey;
use klamm_security::quotas::{Bucket, Limits, Quota, QuotaUsage, Refill, Settings};
use klamm_types::RateWindow;

use super::envelope::Client;

/// The clients' limits and token buckets.
#[derive(Debug, Default)]
pub(super) struct MutationQuotas {
    limits: Limits,
    /// The quota configs that `limits` was built from.
    settings: Arc<Settings>,
    buckets: QuotaUsage<Bucket>,
}

impl MutationQuotas {
    /// Updates the limits from the image, and keeps the usage.
    pub(super) fn follow(&mut self, image: &Image) {
        if !Arc::ptr_eq(&self.settings, image.client_quotas()) {
            self.settings = Arc::clone(image.client_quotas());
            self.limits = Limits::of(&self.settings);
        }
    }

    /// Charges a client for `partitions` and returns the throttle time in milliseconds. A strict quota charges nothing
    /// if it is already exceeded, and otherwise the full amount.
    pub(super) fn charge(
        &mut self,
        client: &Client,
        partitions: usize,
        window: RateWindow,
        now_ms: i64,
    ) -> i64 {
        let user = &client.origin.principal.name;
        let Some(share) = self.limits.find(Quota::ControllerMutationRate, user, &client.client_id) else {
            return 0;
        };
        let refill = Refill { rate: share.rate, window };
        self.buckets.sweep(now_ms, window.length_ms(), |bucket| !bucket.is_full(now_ms));
        let new = || Bucket::new(refill, now_ms);
        let bucket = self.buckets.of(Quota::ControllerMutationRate, &share, new);
        if !is_strict(client) {
            bucket.take(refill, now_ms, partitions as f64);
            return bucket.excess_ms(refill, now_ms);
        }
        let excess_ms = bucket.excess_ms(refill, now_ms);
        if excess_ms == 0 {
            bucket.take(refill, now_ms, partitions as f64);
        }
        excess_ms
    }
}

/// Whether the client understands THROTTLING_QUOTA_EXCEEDED. Older request versions succeed and are throttled
/// afterward.
pub(super) fn is_strict(client: &Client) -> bool {
    client.version
        >= match client.origin.api {
            ApiKey::CreateTopics => 6,
            ApiKey::DeleteTopics => 5,
            ApiKey::CreatePartitions => 3,
            // Automatic topic creation, which clients retry.
            _ => 0,
        }
}
