//! Tells the controller in which log directories the replicas of this broker are, where the metadata has another
//! directory or none: after somebody moved folders, after a move, or for a new replica.
//!
//! It repeats this until the controller has accepted it. Until then, the controller would not remove these replicas
//! from the ISR if their directory failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::ReplicaDirectory;
use klamm_types::Uuid;
use tracing::{debug, warn};

use crate::core::Core;

/// The pause before what could not be told is told again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// What is to be told: of each replica the directory that it was found in last.
#[derive(Default)]
pub(crate) struct Untold {
    replicas: BTreeMap<(Uuid, i32), Uuid>,
}

impl Untold {
    /// Takes what has come up; whether everything is told.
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

/// Follows the images until the broker begins to stop. Nobody waits for it: a controller may be away for long.
pub(crate) async fn run(core: Arc<Core>, mut untold: Untold) {
    let mut applied = core.partitions.applied();
    loop {
        let is_told = tokio::select! {
            is_told = untold.tell(&core) => is_told,
            () = core.stopping() => break,
        };
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            () = core.clock.wait(RETRY_PAUSE), if !is_told => {}
            () = core.stopping() => break,
        }
    }
    if !core.controller.is_member() {
        // Its own controller answers at once, and the next start has to know on which disk each partition is.
        untold.tell(&core).await;
    }
}
