//! `controller_mutation_rate` (KIP-599): how many partitions a client may create and delete a second. The active
//! controller counts, so that the limit holds however many brokers a client asks. Its successor begins anew.
//!
//! Whoever only asks whether something could be created pays nothing, although Kafka charges for that too.

use std::sync::Arc;

use klamm_metadata::Image;
use klamm_protocol::{ApiKey, ErrorCode};
use klamm_security::quotas::{Bucket, Limits, Quota, QuotaUsage, Refill, Settings};
use klamm_types::RateWindow;

use super::decision::{Context, Rejection};
use super::envelope::Client;

/// What clients have left of their quotas.
#[derive(Debug, Default)]
pub(super) struct MutationQuotas {
    limits: Limits,
    /// What the limits were made from.
    settings: Arc<Settings>,
    buckets: QuotaUsage<Bucket>,
}

impl MutationQuotas {
    /// Takes over what the cluster has agreed on. What was used until now stays used.
    fn follow(&mut self, image: &Image) {
        if !Arc::ptr_eq(&self.settings, image.client_quotas()) {
            self.settings = Arc::clone(image.client_quotas());
            self.limits = Limits::of(&self.settings);
        }
    }

    /// Charges a client with `partitions`: for how many milliseconds it is over its quota. A strict quota then takes
    /// nothing, and one that was not used up yet takes everything.
    fn charge(&mut self, client: &Client, partitions: usize, window: RateWindow, now_ms: i64) -> i64 {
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

/// Whether the client understands THROTTLING_QUOTA_EXCEEDED. One that asked in an older version gets what it asked for,
/// and is held back afterwards.
fn is_strict(client: &Client) -> bool {
    client.version
        >= match client.origin.api {
            ApiKey::CreateTopics => 6,
            ApiKey::DeleteTopics => 5,
            ApiKey::CreatePartitions => 3,
            // A topic that is created because somebody asked about it: the client asks again by itself.
            _ => 0,
        }
}

impl Context<'_> {
    /// Charges whoever asks for partitions that are to be created or deleted, after everything else about them was found
    /// to be right.
    pub(super) fn charge(&mut self, partitions: usize) -> Result<(), Rejection> {
        let Some(client) = &self.client else { return Ok(()) };
        self.mutations.follow(self.builder.image());
        let window = self.static_config.quota_windows.controller;
        let excess_ms = self.mutations.charge(client, partitions, window, self.elapsed_ms);
        self.throttle_time_ms = self.throttle_time_ms.max(i32::try_from(excess_ms).unwrap_or(i32::MAX));
        if excess_ms == 0 || !is_strict(client) {
            return Ok(());
        }
        let message = format!(
            "The quota {} is exceeded: try again in {excess_ms} ms.",
            Quota::ControllerMutationRate.name()
        );
        Err(Rejection::new(ErrorCode::ThrottlingQuotaExceeded, message))
    }
}
