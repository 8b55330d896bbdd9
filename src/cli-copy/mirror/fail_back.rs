//! Plans a fail-back. Two clusters' topics parted at the promotions that either of them has recorded.

use std::collections::BTreeMap;
use std::io;

use klamm_cli_base::output::{Output, Table};
use klamm_client::Cluster;
use klamm_client::mirror::{MirrorSource, MirrorTopic, Mirrors, Promotion};
use klamm_config::{REMOTE_STORAGE_ENABLE, is_true};
use klamm_copier::cluster_target::is_copy_of;
use klamm_copier::mirror_target::{Demotion, FailBack, describe};
use klamm_copier::{Description, GroupOffset, Selection};
use klamm_types::TopicPartition;
use serde::Serialize;

use super::readiness::offset_in;
use super::snapshot;
use super::status::{cell, partitions_of};

#[derive(Default)]
pub(super) struct FailBackPlan {
    pub(super) changes: FailBack,
    /// Whether a topic of the target was promoted last, and so is presumably the one in use.
    undoes_promotion: bool,
    rows: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    topic: String,
    partition: i32,
    cut_at_offset: i64,
    /// `None` while the partition has no leader.
    end_offset: Option<i64>,
    /// The number of offsets that are cut.
    cut: Option<i64>,
    /// The number of groups whose offset changes.
    groups: usize,
}

impl FailBackPlan {
    /// Changes nothing.
    pub(super) async fn new(
        target: &Cluster,
        source: &Cluster,
        selection: &Selection,
    ) -> anyhow::Result<Self> {
        let in_source = snapshot(source, selection).await?;
        let mut plan = Self::default();
        plan.find_topics(target, source, &in_source).await?;
        if plan.changes.topics.is_empty() {
            return Ok(plan);
        }
        let in_target =
            snapshot(target, &Selection::exactly(plan.changes.topics.iter().map(|it| &it.name))).await?;
        reject_tiered(&in_target, target)?;
        let mut moved: BTreeMap<TopicPartition, usize> = BTreeMap::new();
        for group in &in_target.groups {
            let moves = |it: &&GroupOffset| {
                offset_in(&in_source, &group.name, it).unwrap_or_else(|| plan.changes.kept_of(it))
                    != it.offset
            };
            let partitions: Vec<_> =
                group.offsets.iter().filter(moves).map(GroupOffset::topic_partition).collect();
            if !partitions.is_empty() {
                plan.changes.groups.push(group.clone());
            }
            for partition in partitions {
                *moved.entry(partition).or_default() += 1;
            }
        }
        for (partition, &cut_at_offset) in &plan.changes.ends {
            let end_offset = in_target.bounds(partition).map(|bounds| bounds.end);
            plan.rows.push(Row {
                topic: partition.topic.to_string(),
                partition: partition.partition,
                cut_at_offset,
                end_offset,
                cut: end_offset.map(|end| (end - cut_at_offset).max(0)),
                groups: moved.get(partition).copied().unwrap_or(0),
            });
        }
        Ok(plan)
    }

    async fn find_topics(
        &mut self,
        target: &Cluster,
        source: &Cluster,
        description: &Description,
    ) -> anyhow::Result<()> {
        let names = || description.topics.iter().map(|topic| &topic.name);
        let in_target = describe(&Mirrors::new(target.clone()), names()).await?;
        let of_source = Mirrors::new(source.clone());
        let in_source = match of_source.unsupported_reason().await? {
            None => describe(&of_source, names()).await?,
            Some(_) => BTreeMap::new(),
        };
        let source_id = description.cluster_id.clone().unwrap_or_default();
        let target_id = target.latest().cluster_id.clone().unwrap_or_default();
        for topic in &description.topics {
            let name = topic.name.as_str();
            let Some(present) = in_target.get(name).filter(|it| !it.state.is_read_only()) else { continue };
            let origin = MirrorSource {
                cluster_id: source_id.clone(),
                topic: name.to_owned(),
                topic_id: topic.id.unwrap_or_default(),
                ..MirrorSource::default()
            };
            let from = Side { cluster_id: &source_id, topic: in_source.get(name) };
            let to = Side { cluster_id: &target_id, topic: Some(present) };
            let is_related = topic.id == Some(present.id) || is_copy_of(present, &origin);
            let Some(ends) = shared_ends(from, to).filter(|_| is_related) else { continue };
            self.changes.ends.extend(partitions_of(&topic.name, ends.len()).zip(ends));
            let epoch = |promotion: Option<&Promotion>| promotion.map(|promotion| promotion.leader_epoch);
            self.changes.topics.push(Demotion {
                name: topic.name.clone(),
                id: present.id,
                source: origin,
                source_partitions: topic.partitions.len(),
            });
            self.undoes_promotion |= epoch(to.promotion(0, &from)) > epoch(from.promotion(0, &to));
        }
        Ok(())
    }

    /// In the wrong direction, such a fail-back would take the cluster that is in use out of service.
    pub(super) fn needs_consent(&self) -> bool {
        self.undoes_promotion || self.rows.iter().any(|row| row.cut != Some(0))
    }

    pub(super) fn print(&self, json: bool, output: &mut Output) -> io::Result<()> {
        if json {
            return self.rows.iter().try_for_each(|row| output.json(row));
        }
        let mut table = Table::new(["TOPIC", ">PARTITION", ">CUT-AT", ">END", ">CUT", ">GROUPS-MOVED"]);
        for row in &self.rows {
            table.row([
                row.topic.clone(),
                row.partition.to_string(),
                row.cut_at_offset.to_string(),
                cell(row.end_offset),
                cell(row.cut),
                row.groups.to_string(),
            ]);
        }
        output.table(&table)
    }
}

/// The target would refuse a tiered topic only after others have become mirrors.
fn reject_tiered(in_target: &Description, target: &Cluster) -> anyhow::Result<()> {
    let tiered = in_target.topics.iter().filter(|it| it.setting(REMOTE_STORAGE_ENABLE).is_some_and(is_true));
    let names: Vec<&str> = tiered.map(|topic| topic.name.as_str()).collect();
    anyhow::ensure!(
        names.is_empty(),
        "nothing was changed: these topics of {} are tiered, so they cannot become mirrors: {}. Save them with 'klamm backup' \
         and delete them there, so that the mirror copies them whole; or leave them out with '--exclude'",
        target.bootstrap(),
        names.join(", ")
    );
    Ok(())
}

/// One cluster's topic.
#[derive(Clone, Copy)]
struct Side<'a> {
    cluster_id: &'a str,
    /// `None` if the cluster is not klamm.
    topic: Option<&'a MirrorTopic>,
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
fn shared_ends(source: Side<'_>, target: Side<'_>) -> Option<Vec<i64>> {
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
    use klamm_client::mirror::{MirrorPartition, MirrorState};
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
        let state = MirrorState::Promoted;
        let source = MirrorSource::default();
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
