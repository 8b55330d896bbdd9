//! Removes the partitions of topics that are deleted or no longer tiered. They are marked first, and go after
//! `klamm.tier.delete.delay.ms`.

use std::sync::Arc;
use std::time::Duration;

use klamm_bucket::{PartitionKey, Unwanted};
use klamm_metadata::Image;
use klamm_types::{Uuid, duration_of_ms};
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::Shared;
use crate::core::remote::TierError;

pub(super) struct Sweep {
    shared: Arc<Shared>,
    image: Arc<Image>,
}

fn tiered_ids(image: &Image) -> Vec<Uuid> {
    image.tiered_topics().filter_map(|name| Some(image.topic(name)?.id)).collect()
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
                let sweep = Self { shared: Arc::clone(&shared), image };
                let work = move || if is_chosen { sweep.sweep() } else { sweep.shared.tier().map(drop) };
                let error =
                    spawn_blocking(work).await.ok().and_then(Result::err).filter(TierError::is_notable);
                let retry = duration_of_ms(core.config().tier.task_interval_ms);
                due_at =
                    core.clock.elapsed() + if error.is_some() { retry } else { shared.collection_interval() };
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

    fn sweep(&self) -> Result<(), TierError> {
        let keys = self.shared.tier()?.partitions()?;
        let unwanted = keys
            .iter()
            .filter(|key| !self.exists(key) || !self.image.is_tiered(key.partition.topic.as_str()));
        // One damaged manifest does not keep the others.
        let errors: Vec<TierError> = unwanted.filter_map(|key| self.remove(key).err()).collect();
        errors.into_iter().next().map_or(Ok(()), Err)
    }

    fn exists(&self, key: &PartitionKey) -> bool {
        let topic = self.image.topic_by_id(key.topic_id);
        topic.is_some_and(|it| it.name == key.partition.topic && it.created_at() == key.created_at)
    }

    fn remove(&self, key: &PartitionKey) -> Result<(), TierError> {
        let core = &self.shared.core;
        let unwanted = Unwanted { is_deleted: !self.exists(key), metadata_offset: self.image.end_offset().0 };
        let writer = self.shared.tier()?.writer(key)?;
        if writer.sweep(unwanted, core.clock.now_ms(), core.config().tier.delete_delay_ms)? {
            info!(partition = %key.partition, "the topic is deleted or no longer tiered, so its records will leave the tier");
        }
        Ok(())
    }
}
