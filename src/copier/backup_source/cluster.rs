//! A cluster as the origin of a backup.

use std::collections::BTreeMap;

use klamm_bucket::PartitionKey;
use klamm_client::Topics;
use klamm_client::denial::not_authorized_message;
use klamm_protocol::ErrorCode;
use klamm_record::BatchRef;
use klamm_types::{Boxed, TopicPartition};

use super::{LocalBatch, Origin};
use crate::batch_search::find;
use crate::cluster_source::{ClusterSource, ELECTION_WAIT, add_bounds};
use crate::{CopyError, PartitionError, SkippedItem, SkippedKind, SourceLoss, Topic};

impl Origin for ClusterSource {
    /// A broker does not list a topic that the user may not describe, so these are requested by name.
    fn unlisted<'a>(&'a self, names: &'a [&'a str]) -> Boxed<'a, Result<Vec<SkippedItem>, CopyError>> {
        Box::pin(async move {
            let metadata = self.cluster().metadata(Topics::Named { names, create: false }).await?;
            let item = |name: &&str| match metadata.topics.get(*name).map(|topic| topic.error) {
                Some(ErrorCode::UnknownTopicOrPartition) => None,
                Some(ErrorCode::TopicAuthorizationFailed) => {
                    let denial = not_authorized_message(
                        self.cluster().options(),
                        "describe",
                        &format!("topic:{name}"),
                    );
                    let why = format!("{denial}. Its copy is kept, and '--exclude {name}' leaves it out");
                    Some(SkippedItem::failure(SkippedKind::Topic, name, why))
                }
                _ => Some(SkippedItem::warning(
                    SkippedKind::Topic,
                    name,
                    "it exists, but the source has not listed it",
                )),
            };
            Ok(names.iter().filter_map(item).collect())
        })
    }

    fn update_bounds<'a>(&'a self, topics: &'a mut [Topic]) -> Boxed<'a, ()> {
        Box::pin(add_bounds(self.cluster(), topics))
    }

    fn losses<'a>(&'a self, topics: &'a [Topic]) -> Boxed<'a, BTreeMap<TopicPartition, SourceLoss>> {
        Box::pin(async move {
            let partitions: Vec<_> =
                topics.iter().flat_map(Topic::topic_partitions).map(|(it, _)| it).collect();
            let mut losses = BTreeMap::new();
            for (partition, found) in
                self.cluster().retrying_for(ELECTION_WAIT).first_lost_offsets(&partitions).await
            {
                let loss = match found {
                    Ok(found) => found.offset.map(|offset| SourceLoss::From(offset.0)),
                    Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => None,
                    Err(_) => Some(SourceLoss::Unknown),
                };
                losses.extend(loss.map(|loss| (partition, loss)));
            }
            losses
        })
    }

    fn local_batch<'a>(
        &'a self,
        key: &'a PartitionKey,
        offset: i64,
    ) -> Boxed<'a, Result<LocalBatch, PartitionError>> {
        Box::pin(async move {
            if self.cluster().is_remote(&key.partition, offset).await? {
                return Ok(LocalBatch::OnlyInTier);
            }
            let header = |batch: &BatchRef<'_>| Some(batch.header).filter(|it| it.next_offset().0 > offset);
            let found =
                find(self.cluster(), &key.partition, key.topic_id, offset..offset + 1, header).await?;
            Ok(found.map_or(LocalBatch::Absent, LocalBatch::Found))
        })
    }
}
