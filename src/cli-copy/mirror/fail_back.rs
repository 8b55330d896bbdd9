//! Finds the offsets at which two clusters' topics parted, from the promotions that either of them has recorded.

use klamm_client::mirror::{MirrorTopic, Promotion};

/// One cluster's topic.
#[derive(Clone, Copy)]
pub(super) struct Side<'a> {
    pub(super) cluster_id: &'a str,
    /// `None` if the cluster is not klamm.
    pub(super) topic: Option<&'a MirrorTopic>,
}

impl Side<'_> {
    /// The last promotion of a copy from `other`.
    fn promotion(&self, partition: usize, other: &Self) -> Option<&Promotion> {
        let promotions = &self.topic?.partitions.get(partition)?.promotions;
        promotions.iter().rfind(|promotion| promotion.source_cluster_id == other.cluster_id)
    }
}

/// For each of the target's partitions, the offset up to which it equals the source. `None` if neither topic was promoted
/// as a copy of the other.
pub(super) fn shared_ends(source: Side<'_>, target: Side<'_>) -> Option<Vec<i64>> {
    // A promotion raises the epoch above all that were copied, so the later one has the higher epoch.
    let latest = |partition| {
        let both =
            source.promotion(partition, &target).into_iter().chain(target.promotion(partition, &source));
        both.max_by_key(|promotion| promotion.leader_epoch).map(|promotion| promotion.offset.0)
    };
    let ends: Vec<Option<i64>> = (0..target.topic?.partitions.len()).map(latest).collect();
    // A partition that was added after the promotion shares nothing.
    ends.iter().any(Option::is_some).then(|| ends.iter().map(|end| end.unwrap_or(0)).collect())
}

#[cfg(test)]
mod tests {
    use klamm_client::mirror::{MirrorPartition, MirrorSource, MirrorState};
    use klamm_types::{LeaderEpoch, Offset, Uuid};

    use super::*;

    /// Each promotion is given by its source, its epoch and its offset.
    fn topic(partitions: &[&[(&str, i32, i64)]]) -> MirrorTopic {
        let promotion = |&(source, epoch, offset): &(&str, i32, i64)| Promotion {
            source_cluster_id: source.to_owned(),
            offset: Offset(offset),
            mirrored_epoch: LeaderEpoch(0),
            leader_epoch: LeaderEpoch(epoch),
        };
        let partitions = partitions.iter().map(|promotions| MirrorPartition {
            leader_epoch: LeaderEpoch(99),
            promotions: promotions.iter().map(promotion).collect(),
        });
        let (state, source) = (MirrorState::Promoted, MirrorSource::default());
        MirrorTopic { name: "t".to_owned(), id: Uuid::ONE, state, source, partitions: partitions.collect() }
    }

    #[test]
    fn the_latest_promotion_between_the_two_clusters_decides() {
        let ends = |source: Option<&MirrorTopic>, target: &MirrorTopic| {
            shared_ends(
                Side { cluster_id: "b", topic: source },
                Side { cluster_id: "a", topic: Some(target) },
            )
        };
        let promoted = topic(&[&[("a", 10, 100), ("c", 40, 900)]]);
        assert_eq!(ends(Some(&promoted), &topic(&[&[], &[]])), Some(vec![100, 0]));
        assert_eq!(ends(Some(&promoted), &topic(&[&[("b", 20, 500)]])), Some(vec![500]));
        assert_eq!(ends(None, &topic(&[&[("b", 20, 500)]])), Some(vec![500]));
        assert_eq!(ends(Some(&topic(&[&[("c", 10, 100)]])), &topic(&[&[]])), None);
    }
}
