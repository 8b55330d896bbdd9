//! Whether the prefix is this cluster's. A cluster ID does not prove that: an empty cluster with the same command lines has it too.

use std::sync::Arc;

use klamm_bucket::{PartitionKey, Tier};
use klamm_metadata::{Image, TierUse};
use klamm_types::{abbreviated_list, suggest};

use super::Shared;
use crate::core::remote::TierError;

impl Shared {
    /// The tier, once it is known to be safe for this cluster's writes.
    pub(super) fn tier(&self) -> Result<&Arc<Tier>, TierError> {
        let tier = self.core.remote.tier()?;
        let image = self.core.image();
        if !image.has_own_tiering() {
            return Err(TierError::Cluster("a broker runs Apache Kafka".to_owned()));
        }
        if !*self.is_acquired.lock() {
            self.acquire(tier, &image)?;
            *self.is_acquired.lock() = true;
        }
        Ok(tier)
    }

    /// This broker's incarnation ID, as the cluster's metadata will remember it.
    pub(super) fn incarnation(&self, image: &Image) -> Option<String> {
        let id = self.core.id.0;
        image.tier_of(id).and(image.broker(id)).map(|broker| broker.incarnation_id.to_string())
    }

    fn acquire(&self, tier: &Tier, image: &Image) -> Result<(), TierError> {
        let owner = tier.owner()?;
        if let Some(owner) = &owner {
            owner.check(&self.core.cluster_id)?;
        } else if let Some(other) = image.broker_with_other_tier(self.core.id.0) {
            // A misspelled prefix is an empty one.
            let why = format!("broker {other} has another --tier; give every node the same");
            return Err(TierError::Cluster(why));
        } else if let Some(source) = tier.backup_source()?.filter(|id| *id != self.core.cluster_id) {
            return Err(TierError::Cluster(format!(
                "it has a backup of cluster {source}, and this is {}; give every node a prefix of its own, and \
                 delete its tier-url files",
                self.core.cluster_id
            )));
        }
        let incarnation = owner.and_then(|it| it.incarnation?.parse().ok());
        let is_own = incarnation.is_some_and(|id| image.knows_incarnation(id));
        if !is_own {
            self.check_folders(tier)?;
        }
        Ok(tier.acquire(&self.core.cluster_id, self.incarnation(image).filter(|_| !is_own).as_deref())?)
    }

    /// Fails if the tier has records, and none of its topics is in this cluster's metadata.
    fn check_folders(&self, tier: &Tier) -> Result<(), TierError> {
        let keys = tier.partitions()?;
        let image = self.core.image();
        let is_known = |key: &PartitionKey| {
            image.topic_by_id(key.topic_id).is_some_and(|it| it.created_at() == key.created_at)
                || image.tier_use(key.topic_id, key.created_at) != TierUse::Unknown
        };
        if keys.iter().any(is_known) {
            return Ok(());
        }
        let manifests = tier.manifests(keys.clone())?;
        let in_use = keys
            .into_iter()
            .zip(manifests)
            .filter(|(_, it)| it.as_ref().is_none_or(|it| it.deleted_ms.is_none()));
        let in_use: Vec<PartitionKey> = in_use.map(|(key, _)| key).collect();
        if in_use.is_empty() {
            return Ok(());
        }
        self.core.remote.note_unknown_folders(in_use.len());
        Err(TierError::Cluster(format!(
            "it is the tier of an earlier cluster: it has {}, which this cluster's metadata does not know. \
             Nothing there is changed. Give every node a prefix of its own, delete its tier-url files, and \
             get the records with {}",
            abbreviated_list(in_use.iter().map(|key| &key.partition)),
            suggest!("restore {}", tier.url().display())
        )))
    }
}
