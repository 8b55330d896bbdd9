//! A leader's deletions in the bucket. They go on while uploads fail, or a full bucket would stay full.

use std::time::Duration;

use klamm_bucket::PartitionWriter;

use super::leader::Claim;
use super::round::{Progress, Round};
use crate::core::remote::TierError;

/// Garbage is looked for this often even if nothing has expired: a request of a former writer may arrive at any time.
const COLLECTION_INTERVAL_MAX: Duration = Duration::from_secs(6 * 3600);

impl Round<'_> {
    /// Segments that were retired up to this time may be deleted.
    fn due_ms(&self) -> i64 {
        self.core.clock.now_ms().saturating_sub(self.core.config().tier.delete_delay_ms)
    }

    pub(super) fn collect_garbage(
        &self,
        claim: &mut Claim,
        progress: &mut Progress,
    ) -> Result<(), TierError> {
        let (now, due_ms, garbage) = (self.core.clock.elapsed(), self.due_ms(), &mut progress.garbage);
        let has_due = claim.manifest.retired.values().any(|retired_ms| *retired_ms <= due_ms)
            || garbage.kept_at_end.is_some_and(|end| end != claim.manifest.end_offset);
        let since = garbage.collected_at.map_or(Duration::MAX, |at| now.saturating_sub(at));
        let interval = if has_due { self.shared.collection_interval() } else { COLLECTION_INTERVAL_MAX };
        if since >= interval {
            let (manifest, has_unnamed) = claim
                .writer
                .collect(&garbage.failed_uploads, |manifest| manifest.retired.retain(|_, it| *it > due_ms))?;
            self.core.remote.set_manifest(self.key, &manifest);
            garbage.collected_at = Some(now);
            garbage.kept_at_end = has_unnamed.then_some(manifest.end_offset);
            claim.manifest = manifest;
        }
        Ok(())
    }

    /// Deletes the retired segments that are due, for a store that does not even take a manifest.
    pub(super) fn free_space(&self, writer: &PartitionWriter) -> Result<(), TierError> {
        let due_ms = self.due_ms();
        let retired = writer.manifest().into_iter().flat_map(|manifest| &manifest.retired);
        let due: Vec<String> = retired.filter(|(_, it)| **it <= due_ms).map(|(id, _)| id.clone()).collect();
        Ok(writer.delete_segments(&due)?)
    }
}
