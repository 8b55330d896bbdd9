//! Removes the partitions of topics that this cluster's metadata log has deleted, or no longer tiers. They are marked first, and go
//! after `klamm.tier.delete.delay.ms`. Other folders are only reported.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_bucket::{PartitionKey, Unwanted};
use klamm_metadata::{Image, TierUse};
use klamm_types::{Uuid, abbreviated_list, duration_of_ms, suggest};
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::Shared;
use crate::core::remote::TierError;

pub(super) struct Sweep {
    shared: Arc<Shared>,
}

fn tiered_ids(image: &Image) -> Vec<Uuid> {
    image.tiered_topics().filter_map(|name| Some(image.topic(name)?.id)).collect()
}

impl Shared {
    /// Shorter while there are unknown folders, so that their alert ends soon after an operator has deleted them.
    fn sweep_interval(&self) -> Duration {
        let has_unknown = self.core.remote.counts.unknown_folders.load(Ordering::Relaxed) > 0;
        let limit = duration_of_ms(self.core.config().tier.task_interval_ms).saturating_mul(10);
        if has_unknown { self.collection_interval().min(limit) } else { self.collection_interval() }
    }
}

impl Sweep {
    /// Every broker checks the tier at its start. Only the unfenced one with the lowest ID sweeps.
    pub(super) async fn run(shared: Arc<Shared>) {
        let core = Arc::clone(&shared.core);
        let mut applied = core.partitions.applied();
        let mut swept = None;
        let mut due_at = Duration::ZERO;
        let mut last_error = None;
        while !core.is_stopping() {
            let image = core.image();
            let is_chosen =
                image.brokers().values().find(|it| !it.fenced).is_some_and(|it| it.id == core.id.0);
            let state = Some((is_chosen, tiered_ids(&image)));
            if swept != state || core.clock.elapsed() >= due_at {
                swept = state;
                let sweep = Self { shared: Arc::clone(&shared) };
                let work = move || if is_chosen { sweep.sweep() } else { sweep.check() };
                let error =
                    spawn_blocking(work).await.ok().and_then(Result::err).filter(TierError::is_notable);
                let retry = duration_of_ms(core.config().tier.task_interval_ms);
                due_at = core.clock.elapsed() + if error.is_some() { retry } else { shared.sweep_interval() };
                let error = error.map(|error| error.to_string());
                if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                    warn!(
                        "cannot use the tier {}: {error}",
                        core.config().tier.url.as_deref().unwrap_or_default()
                    );
                }
                last_error = error;
            }
            tokio::select! {
                () = core.clock.wait_until(due_at) => {}
                _ = applied.changed() => {}
                () = core.stopping() => {}
            }
        }
    }

    fn check(&self) -> Result<(), TierError> {
        self.shared.tier()?;
        self.shared.core.remote.note_unknown_folders(0);
        Ok(())
    }

    fn sweep(&self) -> Result<(), TierError> {
        let (core, tier) = (&self.shared.core, self.shared.tier()?);
        let keys = tier.partitions()?;
        // After the listing, so that it has the topics of the newest folders.
        let image = core.image();
        let (mut unknown, mut first_error) = (Vec::new(), None);
        for key in keys {
            match self.sweep_folder(&image, &key) {
                Ok(true) => {}
                Ok(false) => unknown.push(key),
                // One damaged manifest does not keep the others.
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        if core.remote.note_unknown_folders(unknown.len()) != unknown.len() && !unknown.is_empty() {
            warn!(
                "the tier has folders that this cluster's metadata does not account for, as after a start \
                 from an older copy: {}. They are kept, and can be read and restored; see {}",
                abbreviated_list(unknown.iter()),
                suggest!("tier list {}", tier.url().display()).without_target()
            );
        }
        tier.note_unknown(&core.cluster_id, &unknown)?;
        first_error.map_or(Ok(()), Err)
    }

    /// Returns whether the metadata accounts for the folder.
    fn sweep_folder(&self, image: &Image, key: &PartitionKey) -> Result<bool, TierError> {
        let core = &self.shared.core;
        let tier_use = image.tier_use(key.topic_id, key.created_at);
        if tier_use == TierUse::Tiered {
            return Ok(image.partition(key.partition.topic.as_str(), key.partition.partition).is_some());
        }
        let writer = self.shared.tier()?.writer(key)?;
        let is_proven = tier_use != TierUse::Unknown
            && writer.manifest().is_none_or(|found| {
                found.endings < image.tier_endings(key.topic_id, key.created_at)
                    && !found.is_of_other_cluster(|id| image.knows_incarnation(id))
            });
        if !is_proven {
            return Ok(writer.manifest().is_some_and(|found| found.is_swept()));
        }
        let unwanted = Unwanted {
            is_deleted: tier_use == TierUse::Deleted,
            metadata_offset: image.end_offset().0,
            incarnation: self.shared.incarnation(image),
        };
        if writer.sweep(&unwanted, core.clock.now_ms(), core.config().tier.delete_delay_ms)? {
            info!(partition = %key.partition, "the topic is deleted or no longer tiered, so its records will leave the tier");
        }
        Ok(true)
    }
}
