//! Reports the log directory of a replica to the controller (AssignReplicasToDirs) if the metadata has another one or
//! none: for a new replica, after a move, or after an operator moved partition directories.
//!
//! It retries until the controller accepts. Until then, the controller would not remove these replicas from the ISR if
//! their directory failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::record::LEVEL_DIRECTORIES;
use klamm_metadata::{Image, METADATA_VERSION, ReplicaDirectory};
use klamm_protocol::ErrorCode;
use klamm_types::Uuid;
use tracing::{debug, warn};

use crate::core::Core;

pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The directory assignments that the controller has not recorded yet.
#[derive(Default)]
pub(crate) struct PendingAssignments {
    replicas: BTreeMap<(Uuid, i32), Uuid>,
}

impl PendingAssignments {
    /// Sends the pending assignments, including new ones. Returns `false` if some must be sent again after a pause.
    pub(crate) async fn report(&mut self, core: &Core) -> bool {
        for replica in core.partitions.take_misplaced() {
            self.replicas.insert((replica.topic_id, replica.partition), replica.directory);
        }
        let image = core.image();
        self.forget_removed(&image, core.id.0);
        // They stay pending until an upgrade of metadata.version.
        if self.replicas.is_empty() || image.feature(METADATA_VERSION) < LEVEL_DIRECTORIES {
            return true;
        }
        let reported = self.replicas.iter().map(|((topic_id, partition), directory)| ReplicaDirectory {
            topic_id: *topic_id,
            partition: *partition,
            directory: *directory,
        });
        match core.controller.assign_directories(reported.collect()).await {
            Ok(rejected) => self.settle(&rejected),
            Err(code) => {
                let partitions = self.replicas.len();
                warn!(partitions, "the controller rejected AssignReplicasToDirs: {}", code.message());
            }
        }
        self.replicas.is_empty()
    }

    /// Drops the replicas that are no longer on this broker, which the controller would reject forever.
    fn forget_removed(&mut self, image: &Image, broker: i32) {
        self.replicas.retain(|(topic_id, index), _| {
            let partition = image.topic_by_id(*topic_id).and_then(|topic| topic.partitions.get(index));
            partition.is_some_and(|partition| partition.replicas.contains(&broker))
        });
    }

    /// Keeps only the assignments that the controller has rejected.
    fn settle(&mut self, rejected: &[(ReplicaDirectory, ErrorCode)]) {
        let recorded = self.replicas.len().saturating_sub(rejected.len());
        let first_error = rejected.first().map(|(_, code)| code.name());
        debug!(recorded, rejected = rejected.len(), first_error, "reported the log directories of replicas");
        self.replicas = rejected.iter().map(|(it, _)| ((it.topic_id, it.partition), it.directory)).collect();
    }
}

/// Runs until the broker begins to stop. Nothing else waits for it, because the controller may be unavailable for long.
pub(crate) async fn run(core: Arc<Core>, mut assignments: PendingAssignments) {
    let mut applied = core.partitions.applied();
    loop {
        let is_advertised = tokio::select! {
            is_advertised = assignments.report(&core) => is_advertised,
            () = core.stopping() => break,
        };
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            () = core.clock.wait(RETRY_PAUSE), if !is_advertised => {}
            () = core.stopping() => break,
        }
    }
    if !core.controller.is_member() {
        // The local controller responds immediately, and the next start must know each partition's directory.
        assignments.report(&core).await;
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::partition_record::PartitionRecord;
    use klamm_protocol::messages::topic_record::TopicRecord;

    use super::*;

    #[test]
    fn a_rejected_assignment_stays_pending_while_the_broker_has_the_replica() {
        let topic_id = Uuid([1; 16]);
        let directory = Uuid([2; 16]);
        let mut builder = Image::default().builder();
        builder.apply(TopicRecord { name: "t".into(), topic_id, ..Default::default() }.into()).unwrap();
        for (partition_id, broker) in [(0, 1), (1, 1), (2, 9)] {
            let record =
                PartitionRecord { topic_id, partition_id, replicas: vec![broker], ..Default::default() };
            builder.apply(record.into()).unwrap();
        }
        let mut pending =
            PendingAssignments { replicas: (0..3).map(|index| ((topic_id, index), directory)).collect() };
        let rejected =
            |partition| (ReplicaDirectory { topic_id, partition, directory }, ErrorCode::NotLeaderOrFollower);
        pending.settle(&[rejected(1), rejected(2)]);
        pending.forget_removed(builder.image(), 1);
        assert_eq!(pending.replicas, BTreeMap::from([((topic_id, 1), directory)]));
    }
}
