//! What a client can learn of the brokers' disks: their free space, and which are full or have failed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use klamm_client::admin::{LogDir, concurrently};
use klamm_client::{Cluster, ClusterMetadata};
use klamm_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use klamm_storage::disk::DiskSpace;
use klamm_types::{BrokerId, Collect as _, suggest};

/// How long to wait for one broker's response.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The disk of one log directory.
#[derive(Debug, Clone)]
pub(crate) struct Disk {
    pub path: String,
    pub has_failed: bool,
    pub is_cordoned: bool,
    /// `None` if it has failed, and from Kafka before 3.3.
    pub space: Option<DiskSpace>,
}

fn space_of(total_bytes: i64, usable_bytes: i64) -> Option<DiskSpace> {
    Some(DiskSpace { total_bytes: total_bytes.try_into().ok()?, usable_bytes: usable_bytes.try_into().ok()? })
}

impl From<&LogDir> for Disk {
    fn from(dir: &LogDir) -> Self {
        let has_failed = dir.error.is_some();
        let space = space_of(dir.total_bytes.unwrap_or(-1), dir.usable_bytes.unwrap_or(-1));
        Self::new(dir.path.clone(), has_failed, dir.is_cordoned, space)
    }
}

impl From<&DescribeLogDirsResult> for Disk {
    fn from(dir: &DescribeLogDirsResult) -> Self {
        let space = space_of(dir.total_bytes, dir.usable_bytes);
        Self::new(dir.log_dir.to_string(), dir.error_code != 0, dir.is_cordoned, space)
    }
}

impl Disk {
    pub(crate) fn new(path: String, has_failed: bool, is_cordoned: bool, space: Option<DiskSpace>) -> Self {
        // Java reports a size of 0 for a file system that it cannot measure.
        let space = space.filter(|space| !has_failed && space.total_bytes > 0);
        Self { path, has_failed, is_cordoned, space }
    }

    /// The space for records. A broker also reports its reserve as usable.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        let space = self.space?;
        Some(space.usable_bytes.saturating_sub(space.reserved_bytes()))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Full {
        path: String,
    },
    Failed {
        path: String,
    },
    /// The log directories do not tell why: the user may not describe them, a quota is reached, or one log is damaged.
    OfflineReplicas,
}

/// A running broker that cannot store all of its replicas' records.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DiskTrouble {
    pub broker: i32,
    fault: Fault,
}

impl DiskTrouble {
    pub(crate) fn found(&self) -> String {
        match &self.fault {
            Fault::Full { path } => format!("the disk of {path} is full, or nearly so"),
            Fault::Failed { path } => format!("the log directory {path} has failed"),
            Fault::OfflineReplicas => {
                "it is running, but has offline replicas, so its disk may be full or have failed".to_owned()
            }
        }
    }

    pub(crate) fn remedy(&self) -> String {
        let log_dirs = suggest!("log-dirs --broker {}", self.broker);
        match &self.fault {
            Fault::Full { .. } => {
                format!(
                    "free space there, or move partitions away with 'klamm reassign'; {log_dirs} shows the sizes"
                )
            }
            Fault::Failed { .. } => {
                "the broker's log has the cause; free, mend or replace the disk, and restart the broker"
                    .to_owned()
            }
            Fault::OfflineReplicas => format!("see {log_dirs}, and the broker's log"),
        }
    }
}

impl fmt::Display for DiskTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broker {}: {}; {}", self.broker, self.found(), self.remedy())
    }
}

/// Asks `brokers` for their disks. A broker that does not tell them is judged by `metadata` alone.
pub(crate) async fn query(
    cluster: &Cluster,
    metadata: &ClusterMetadata,
    brokers: impl IntoIterator<Item = BrokerId>,
) -> Vec<DiskTrouble> {
    let running = brokers.into_iter().filter(|broker| metadata.brokers.contains_key(broker));
    let disks = concurrently(Vec::from_iter(running), |broker| {
        let cluster = cluster.briefly();
        async move {
            let no_topics = BTreeMap::new();
            let dirs = tokio::select! {
                dirs = cluster.log_dirs(broker, Some(&no_topics)) => dirs.unwrap_or_default(),
                () = cluster.clock().wait(RESPONSE_TIMEOUT) => Vec::new(),
            };
            (broker, dirs.iter().map(Disk::from).collect())
        }
    });
    troubles(metadata, &disks.await.into_iter().collect_map())
}

/// Examines the running brokers in `disks`. The metadata alone would miss the full disk of a sole replica, which stays online.
pub(crate) fn troubles(
    metadata: &ClusterMetadata,
    disks: &BTreeMap<BrokerId, Vec<Disk>>,
) -> Vec<DiskTrouble> {
    let partitions = metadata.topics.values().flat_map(|topic| &topic.partitions);
    let with_offline: BTreeSet<BrokerId> =
        partitions.flat_map(|one| one.offline.iter().copied()).collect_set();
    let mut found = Vec::new();
    for (broker, disks) in disks.iter().filter(|(broker, _)| metadata.brokers.contains_key(broker)) {
        let has_offline = with_offline.contains(broker);
        // A broker hands its leaderships over at one eighth, and takes them back at two.
        let eighths = if has_offline { 2 } else { 1 };
        let mut faults = Vec::new();
        for disk in disks {
            if disk.has_failed {
                faults.push(Fault::Failed { path: disk.path.clone() });
            } else if disk.space.is_some_and(|space| space.is_nearly_full(eighths)) {
                faults.push(Fault::Full { path: disk.path.clone() });
            }
        }
        if has_offline && faults.is_empty() {
            faults.push(Fault::OfflineReplicas);
        }
        found.extend(faults.into_iter().map(|fault| DiskTrouble { broker: broker.0, fault }));
    }
    found
}

#[cfg(test)]
pub(crate) mod tests {
    use klamm_protocol::messages::metadata_response::{
        MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };

    use super::*;

    pub(crate) const MIB: u64 = 1 << 20;

    /// A disk of 1,600 MiB, whose reserve is 64 MiB.
    pub(crate) fn disk(free_mib: u64) -> Disk {
        let space = DiskSpace { total_bytes: 1_600 * MIB, usable_bytes: (64 + free_mib) * MIB };
        Disk::new("/d".to_owned(), false, false, Some(space))
    }

    /// Brokers 1 to 4, and the topic `t`.
    pub(crate) fn metadata(partitions: Vec<MetadataResponsePartition>) -> ClusterMetadata {
        let broker =
            |node_id| MetadataResponseBroker { node_id, host: "h".into(), port: 1, ..Default::default() };
        ClusterMetadata::new(&MetadataResponse {
            brokers: (1..=4).map(broker).collect(),
            topics: vec![MetadataResponseTopic { name: Some("t".into()), partitions, ..Default::default() }],
            ..Default::default()
        })
    }

    fn faults(broker: i32, disks: Vec<Disk>, offline_replicas: Vec<i32>) -> Vec<Fault> {
        let metadata = metadata(vec![MetadataResponsePartition { offline_replicas, ..Default::default() }]);
        troubles(&metadata, &[(BrokerId(broker), disks)].into()).into_iter().map(|it| it.fault).collect()
    }

    #[test]
    fn the_log_directories_tell_a_full_disk_from_a_failed_one() {
        let path = || "/d".to_owned();
        assert_eq!(faults(1, vec![disk(500), disk(0)], vec![]), [Fault::Full { path: path() }]);
        assert_eq!(faults(1, vec![disk(10)], vec![1]), [Fault::Full { path: path() }]);
        assert_eq!(faults(1, vec![disk(10)], vec![2]), []);
        let failed = Disk::new(path(), true, false, None);
        assert_eq!(faults(1, vec![failed], vec![1]), [Fault::Failed { path: path() }]);
        assert_eq!(faults(1, vec![Disk::new(path(), false, false, space_of(0, 0))], vec![]), []);
        assert_eq!(faults(1, vec![Disk::new(path(), false, false, space_of(-1, -1))], vec![]), []);
    }

    #[test]
    fn an_offline_replica_counts_only_on_a_running_broker() {
        assert_eq!(faults(1, vec![], vec![1]), [Fault::OfflineReplicas]);
        assert_eq!(faults(5, vec![], vec![5]), []);
    }

    #[test]
    fn the_free_space_ends_where_a_broker_rejects_records() {
        for total_bytes in [32 * MIB, 1 << 40] {
            let space = DiskSpace { total_bytes, usable_bytes: total_bytes };
            let free = Disk::new(String::new(), false, false, Some(space)).free_bytes().unwrap();
            let after = |bytes| DiskSpace { total_bytes, usable_bytes: total_bytes - bytes };
            assert!(after(free).is_full() && !after(free - 8_192).is_full());
        }
    }
}
