//! Keeps the ACLs and quotas of a mirror's target in step with its source, from round to round.

use std::collections::BTreeSet;

use klamm_client::Cluster;
use klamm_types::{Collect as _, Uuid};

use super::access::{Access, Scope};
use super::surplus;
use crate::{CopyError, Description, SkippedItem, SkippedKind};

#[derive(Default)]
pub(super) struct MirroredAccess {
    /// The ACLs and quotas as they were last stored.
    stored: Access,
    /// The topics that the source had then.
    topic_ids: BTreeSet<Uuid>,
    /// Whether the target may no longer have what was stored.
    pub(super) may_be_lost: bool,
    /// What the target did not take.
    skipped: Vec<SkippedItem>,
    /// Warnings about the ACLs and quotas that only the target had in the first round, or when the source returned empty.
    /// Other removals follow the source.
    surplus: Option<Vec<SkippedItem>>,
}

impl MirroredAccess {
    pub(super) async fn store(
        &mut self,
        target: &Cluster,
        source: &Description,
        scope: Scope,
    ) -> Result<Vec<SkippedItem>, CopyError> {
        if scope == Scope::Topics {
            // A topic that is no longer copied, as after its promotion, keeps its ACLs.
            self.stored.acls.retain(|acl| source.topic(&acl.resource_name).is_some());
        }
        if scope == Scope::Cluster
            && source.has_lost_all(&self.topic_ids, &self.stored.acls, &self.stored.quotas)
        {
            let why = "the source has lost them together with all its topics, as when a cluster starts again without its disks";
            let mut warnings =
                vec![SkippedItem::warning(SkippedKind::Removal, "the copied ACLs and quotas are kept", why)];
            warnings.extend(surplus::find(target, source, scope).await?);
            self.surplus = Some(warnings);
            self.stored = Access::default();
        } else if self.surplus.is_none() {
            self.surplus = Some(surplus::find(target, source, scope).await?);
        }
        let desired = Access::of(source, scope, &self.stored);
        if desired != self.stored || self.may_be_lost {
            self.skipped = desired.apply(target, &self.stored).await?;
            if self.may_be_lost && self.skipped.is_empty() {
                self.skipped = desired.apply(target, &Access::default()).await?;
            }
            if !self.skipped.iter().any(|item| item.is_failure) {
                self.stored = desired;
                self.may_be_lost = false;
            }
        }
        if !source.topics.is_empty() {
            self.topic_ids = source.topics.iter().filter_map(|topic| topic.id).collect_set();
        }
        Ok(self.skipped.iter().chain(self.surplus.iter().flatten()).cloned().collect())
    }
}
