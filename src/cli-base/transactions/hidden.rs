//! Warns when a `read_committed` read ends at an open transaction, before the end of the log.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::admin::LATEST;
use klamm_client::{Cluster, IsolationLevel};
use klamm_types::{Collect as _, TargetFlags, TopicPartition};

use klamm_directory::suggestions::open_transaction;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The end offsets that include the records of open transactions.
#[derive(Debug, Default)]
pub struct HighWatermarks(BTreeMap<TopicPartition, i64>);

impl HighWatermarks {
    /// Call it before the lookup of the offsets at which the read ends, so that records written in between do not
    /// appear to be hidden. That lookup reports the partitions that fail.
    pub async fn of(cluster: &Cluster, partitions: &[TopicPartition], isolation: IsolationLevel) -> Self {
        if isolation != IsolationLevel::ReadCommitted {
            return Self::default();
        }
        Self(end_offsets(cluster, partitions, IsolationLevel::ReadUncommitted).await)
    }

    /// The partitions that have records at or after their entry of `ends`, each with that offset.
    pub fn hidden(&self, ends: &BTreeMap<TopicPartition, i64>) -> Vec<(TopicPartition, i64)> {
        let hidden =
            ends.iter().filter(|(partition, end)| self.0.get(*partition).is_some_and(|it| it > *end));
        hidden.map(|(partition, end)| (partition.clone(), *end)).collect()
    }
}

/// The partitions in which a transaction hides records at this moment, each with the first hidden offset. Gives up
/// soon, because a reader may have ended for want of a broker.
pub async fn now(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    isolation: IsolationLevel,
) -> Vec<(TopicPartition, i64)> {
    let look_up = async {
        let written = HighWatermarks::of(cluster, partitions, isolation).await;
        written.hidden(&end_offsets(cluster, partitions, IsolationLevel::ReadCommitted).await)
    };
    tokio::select! {
        hidden = look_up => hidden,
        () = cluster.clock().wait(LOOKUP_TIMEOUT) => Vec::new(),
    }
}

async fn end_offsets(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    isolation: IsolationLevel,
) -> BTreeMap<TopicPartition, i64> {
    let found = cluster.offsets_within(partitions, LATEST, isolation, LOOKUP_TIMEOUT).await.into_iter();
    found.filter_map(|(partition, found)| Some((partition, found.ok()?.offset?.0))).collect_map()
}

pub fn warning(partition: &TopicPartition, offset: i64) -> String {
    format!("{partition}: {}", open_transaction(partition, offset, &TargetFlags::of_process()))
}
