//! Partition leader elections when a broker leaves, returns or has shut down uncleanly, and periodic preferred and
//! unclean elections.

use klamm_metadata::{MetadataRecord, PartitionRegistration, Topic};
use klamm_types::Uuid;

use super::decision::ClusterState;
use super::partition_change::{Election, NO_LEADER, PartitionChange, may_elect_uncleanly};
use super::placement::is_online;

/// The most leaders that one automatic rebalance moves.
const BALANCED_MAX: usize = 1_000;

/// Removes a broker that is fenced, shutting down or unregistered from all ISRs.
pub(super) fn leave(cluster: ClusterState<'_>, broker: i32) -> Vec<MetadataRecord> {
    leave_where(cluster, broker, |_, _, partition| partition.isr.contains(&broker))
}

/// Like [`leave`], for the partitions that `concerns` selects. A partition without another candidate becomes
/// leaderless.
pub(super) fn leave_where(
    cluster: ClusterState<'_>,
    broker: i32,
    concerns: impl Fn(&Topic, i32, &PartitionRegistration) -> bool,
) -> Vec<MetadataRecord> {
    changes(cluster, concerns, |change| {
        change.leaving = Some(broker);
        change.isr.retain(|replica| *replica != broker);
    })
}

/// Removes `broker` as the leader of partitions whose replica is not in an `online` directory.
pub(super) fn stop_leading(cluster: ClusterState<'_>, broker: i32, online: &[Uuid]) -> Vec<MetadataRecord> {
    leave_where(cluster, broker, |_, _, partition| {
        partition.leader == broker && !is_online(partition.directory_of(broker), online)
    })
}

/// Elects leaders for leaderless partitions when a broker is unfenced.
pub(super) fn arrive(cluster: ClusterState<'_>, broker: i32) -> Vec<MetadataRecord> {
    let concerns = |_: &Topic, _: i32, partition: &PartitionRegistration| partition.leader == NO_LEADER;
    changes(cluster, concerns, |change| change.arriving = Some(broker))
}

/// Removes a broker from all ISRs and ELRs, because its logs may have lost records.
pub(super) fn handle_unclean_shutdown(cluster: ClusterState<'_>, broker: i32) -> Vec<MetadataRecord> {
    let concerns = |_: &Topic, _: i32, partition: &PartitionRegistration| {
        partition.isr.contains(&broker) || partition.eligible_leader_replicas.contains(&broker)
    };
    changes(cluster, concerns, |change| {
        change.stopped_uncleanly = Some(broker);
        change.isr.retain(|replica| *replica != broker);
    })
}

/// Moves leadership to preferred replicas that are in sync, unless their broker `is_new`. Returns the records, and whether more
/// moves remain.
pub(super) fn balance(
    cluster: ClusterState<'_>,
    is_new: impl Fn(i32) -> bool,
) -> (Vec<MetadataRecord>, bool) {
    let away = |_: &Topic, _: i32, partition: &PartitionRegistration| {
        partition.leader != NO_LEADER
            && partition.replicas.first().is_some_and(|first| *first != partition.leader && !is_new(*first))
    };
    let mut records = changes(cluster, away, |change| change.election = Election::Preferred);
    let has_more = records.len() > BALANCED_MAX;
    records.truncate(BALANCED_MAX);
    (records, has_more)
}

/// Elects leaders for leaderless partitions that allow unclean election, which may have been enabled after the leader
/// was lost.
pub(super) fn elect_uncleanly(cluster: ClusterState<'_>) -> Vec<MetadataRecord> {
    let concerns = |topic: &Topic, _: i32, partition: &PartitionRegistration| {
        partition.leader == NO_LEADER && may_elect_uncleanly(cluster.image, cluster.config, topic)
    };
    changes(cluster, concerns, |_| {})
}

fn changes(
    cluster: ClusterState<'_>,
    concerns: impl Fn(&Topic, i32, &PartitionRegistration) -> bool,
    set: impl Fn(&mut PartitionChange<'_>),
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in cluster.image.topics().iter() {
        for (&partition_id, partition) in &topic.partitions {
            if concerns(topic, partition_id, partition) {
                let mut change = PartitionChange::new(cluster, topic, partition_id, partition);
                set(&mut change);
                records.extend(change.build());
            }
        }
    }
    records
}
