//! Hands the leaderships on a full disk over to replicas that have room.
//!
//! The broker assigns such a replica to a directory that it does not have (AssignReplicasToDirs). Any controller, also
//! Kafka's, then removes it from the ISR and does not elect it. The replica keeps its log and goes on fetching, so it
//! rejoins the ISR for as long as it can store what it gets. It is assigned to its real directory again when that has
//! room or fails, when no other replica can lead, and at a restart.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::record::LEVEL_DIRECTORIES;
use klamm_metadata::{FULL_DIRECTORY, METADATA_VERSION, PartitionRegistration, ReplicaDirectory};
use klamm_storage::LogDirectory;
use klamm_types::{Uuid, plural};
use tokio::task::spawn_blocking;
use tracing::{debug, warn};

use crate::core::Core;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
struct FullDisks {
    directories: BTreeSet<Uuid>,
    /// Whether a disk has been full since the start. A request that timed out may take effect at any later time.
    has_been_full: bool,
    /// Kafka's controller elects a replica only at the request after the one that has returned it to its directory.
    to_repeat: BTreeSet<(Uuid, i32)>,
}

/// Runs until the broker begins to stop.
pub(crate) async fn run(core: Arc<Core>) {
    tokio::select! {
        () = watch(&core) => {}
        () = core.stopping() => {}
    }
}

async fn watch(core: &Arc<Core>) {
    core.controller.membership().await;
    let mut disks = FullDisks::default();
    loop {
        core.clock.wait(CHECK_INTERVAL).await;
        let (shared, before) = (Arc::clone(core), std::mem::take(&mut disks.directories));
        disks.directories =
            spawn_blocking(move || full_directories(&shared, &before)).await.unwrap_or_default();
        let assignments = disks.assignments(core);
        let count = assignments.iter().filter(|it| it.directory == FULL_DIRECTORY).count();
        match core.controller.assign_directories(assignments).await {
            Ok(_) if count == 0 => {}
            Ok(_) => warn!(
                "the disk is full or nearly so: other brokers lead {} until it has room",
                plural(count, "partition")
            ),
            // The next check finds the same work in the metadata.
            Err(code) => debug!("the controller rejected AssignReplicasToDirs: {}", code.name()),
        }
    }
}

/// A directory that was full `before` needs more room, so that leaderships do not move back and forth.
fn full_directories(core: &Core, before: &BTreeSet<Uuid>) -> BTreeSet<Uuid> {
    let is_full = |directory: &&Arc<LogDirectory>| {
        let eighths = if directory.id().is_some_and(|id| before.contains(&id)) { 2 } else { 1 };
        // A quota shows only in the second check.
        directory.space().is_ok_and(|it| it.is_nearly_full(eighths))
            || !directory.context().disk.has_space(0, None)
    };
    core.directories.log_dirs().filter(is_full).filter_map(|directory| directory.id()).collect()
}

impl FullDisks {
    fn assignments(&mut self, core: &Core) -> Vec<ReplicaDirectory> {
        let image = core.image();
        let out_of_space = std::mem::take(&mut *core.out_of_space.lock());
        let uncreated = core.partitions.waiting_for_space();
        if (self.directories.is_empty() && uncreated.is_empty() && !self.has_been_full)
            || image.feature(METADATA_VERSION) < LEVEL_DIRECTORIES
        {
            return Vec::new();
        }
        self.has_been_full = true;
        let to_repeat = std::mem::take(&mut self.to_repeat);
        let mut assignments = Vec::new();
        // The creation of the log reports its real directory.
        for (topic_id, partition) in uncreated {
            let state = image.topic_by_id(topic_id).and_then(|topic| topic.partitions.get(&partition));
            // A replica without a log delays all writes.
            let delays_writes = true;
            if state.is_some_and(|state| must_leave(state, core.id.0, delays_writes)) {
                assignments.push(ReplicaDirectory { topic_id, partition, directory: FULL_DIRECTORY });
            }
        }
        for replica in core.partitions.all().iter().filter(|it| !it.is_moving()) {
            let key @ (topic_id, partition) = (replica.topic_id(), replica.id().partition);
            let state = image.topic_by_id(topic_id).and_then(|topic| topic.partitions.get(&partition));
            let own = core.directories.at(&replica.directory()).and_then(|it| it.id());
            let (Some(state), Some(own)) = (state, own) else { continue };
            let is_handed_over = state.directory_of(core.id.0) == FULL_DIRECTORY;
            // Producers would wait for it until it has lagged for long.
            let delays_writes = out_of_space.contains(&key)
                && state.isr.len() > replica.config().min_insync_replicas.of(state.replication_factor());
            let directory = if state.leader < 0 && (is_handed_over || to_repeat.contains(&key)) {
                self.to_repeat.extend(is_handed_over.then_some(key));
                Some(own)
            } else if is_handed_over && state.leader == core.id.0 {
                Some(own)
            } else if self.directories.contains(&own) && replica.check_online().is_ok() {
                must_leave(state, core.id.0, delays_writes).then_some(FULL_DIRECTORY)
            } else {
                is_handed_over.then_some(own)
            };
            assignments.extend(directory.map(|directory| ReplicaDirectory {
                topic_id,
                partition,
                directory,
            }));
        }
        assignments
    }
}

/// Whether the replica of `broker`, whose disk is full, is to leave the ISR. If all disks are full, the last one leads.
fn must_leave(state: &PartitionRegistration, broker: i32, delays_writes: bool) -> bool {
    let may_lead = |id: i32| state.directory_of(id) != FULL_DIRECTORY;
    let would_lead = may_lead(broker) && (state.leader == broker || state.replicas.first() == Some(&broker));
    (would_lead || delays_writes)
        && state.leader >= 0
        && state.isr.contains(&broker)
        && state.isr.iter().any(|&id| id != broker && may_lead(id))
}
