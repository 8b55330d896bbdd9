//! Keeps a broker of a cluster from leading a partition whose folder it has lost. The other replicas would truncate their logs
//! to its empty one.

use std::collections::BTreeMap;
use std::path::PathBuf;

use klamm_metadata::{Image, PartitionRegistration};
use klamm_storage::log_files::UNFINISHED_REPAIR_FILE;
use klamm_storage::{LogDirectories, PartitionDir};
use klamm_types::TopicPartition;

use super::scan::DirectoryScan;
use crate::error::Incomplete;

/// The missing and the half-repaired folders of the partitions that had records, according to the checkpoints.
#[derive(Debug, Default)]
pub(super) struct LostReplicas(BTreeMap<TopicPartition, PathBuf>);

impl LostReplicas {
    pub(super) fn find(directories: &LogDirectories) -> Self {
        let mut lost = BTreeMap::new();
        let mut present = Vec::new();
        for directory in directories.log_dirs() {
            let disk = &*directory.context().disk;
            // The partitions of a directory that cannot be read go offline.
            let Ok(scan) = DirectoryScan::read(disk, directory.path()) else { continue };
            for (partition, _) in scan.checkpointed(disk) {
                let folder = scan.path.join(partition.to_string());
                lost.insert(partition, folder);
            }
            let is_whole = |log: &PartitionDir| {
                matches!(disk.stat(&log.path.join(UNFINISHED_REPAIR_FILE)), Ok(None) | Err(_))
            };
            present.extend(scan.logs.into_iter().filter(is_whole));
        }
        for log in present {
            lost.remove(&log.partition);
        }
        Self(lost)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Fails if this broker could be elected for one of them. `image` must have its registration.
    pub(super) fn check(mut self, image: &Image, node_id: i32) -> Result<(), Incomplete> {
        self.0.retain(|partition, _| {
            let registered = image.partition(partition.topic.as_str(), partition.partition);
            registered.is_some_and(|it| it.assignment().is_replicated() && is_only_candidate(it, node_id))
        });
        if self.is_empty() {
            return Ok(());
        }
        Err(Incomplete::LeaderLost { dirs: self.0.into_values().collect() })
    }
}

fn is_only_candidate(partition: &PartitionRegistration, node_id: i32) -> bool {
    // The controller compares the logs if it has noted another replica that had all committed records.
    partition.leader_candidates() == [node_id] && partition.last_known_elr.len() <= 1
}
