//! Reports the log directory of a replica to the controller (AssignReplicasToDirs) if the metadata has another one or
//! none: for a new replica, after a move, or after an operator moved partition directories.
//!
//! It retries until the controller accepts. Until then, the controller would not remove these replicas from the ISR if
//! their directory failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::ReplicaDirectory;
use klamm_types::Uuid;
use tracing::{debug, warn};

use crate::core::Core;

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The directory assignments that the controller has not recorded yet.
#[derive(Default)]
pub(crate) struct PendingAssignments {
    replicas: BTreeMap<(Uuid, i32), Uuid>,
}

impl PendingAssignments {
    /// Sends the pending assignments, including new ones. Returns whether all were recorded.
    pub(crate) async fn tell(&mut self, core: &Core) -> bool {
        for replica in core.partitions.take_misplaced() {
            self.replicas.insert((replica.topic_id, replica.partition), replica.directory);
        }
        let told = self.replicas.iter().map(|((topic_id, partition), directory)| ReplicaDirectory {
            topic_id: *topic_id,
            partition: *partition,
            directory: *directory,
        });
        let count = self.replicas.len();
        match core.controller.assign_directories(told.collect()).await {
            Ok(()) => {
                if count > 0 {
                    debug!(partitions = count, "the controller recorded the log directories of replicas");
                }
                self.replicas.clear();
                true
            }
            Err(code) => {
                warn!(partitions = count, "the controller rejected AssignReplicasToDirs: {}", code.message());
                false
            }
        }
    }
}

/// Runs until the broker begins to stop. Nothing else waits for it, because the controller may be unavailable for long.
pub(crate) async fn run(core: Arc<Core>, mut assignments: PendingAssignments) {
    let mut applied = core.partitions.applied();
    loop {
        let is_told = tokio::select! {
            is_told = assignments.tell(&core) => is_told,
            () = core.stopping() => break,
        };
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            () = core.clock.wait(RETRY_PAUSE), if !is_told => {}
            () = core.stopping() => break,
        }
    }
    if !core.controller.is_member() {
        // The local controller responds immediately, and the next start must know each partition's directory.
        assignments.tell(&core).await;
    }
}
