//! Removes the replicas that the metadata no longer assigns to this broker.

use std::path::PathBuf;
use std::sync::Arc;

use klamm_metadata::{ElectionSafety, Image, Topic as TopicImage};
use klamm_storage::{Log, PlannedLog, StorageError};
use klamm_types::{TopicPartition, random};
use tracing::{error, warn};

use super::Partitions;
use crate::partition::Partition;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    /// A record of the metadata log has deleted or reassigned the replica.
    Delete,
    /// The log may be the only one with some records. Either it has missed an election, or a snapshot only lacks it, as it also
    /// does after most voters have started from older copies.
    RenameAsStray,
}

impl Removal {
    pub(super) fn between(before: &Image, after: &Image) -> Self {
        if after.has_records_since(before) { Self::Delete } else { Self::RenameAsStray }
    }
}

/// Why this broker has no replica of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Absence {
    /// The metadata has the partition, on other brokers.
    Moved,
    NoPartition,
}

impl Absence {
    pub(super) fn of(is_in_metadata: bool) -> Self {
        if is_in_metadata { Self::Moved } else { Self::NoPartition }
    }
}

/// Why a log that was found at the start is not opened.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stray {
    Unassigned(Absence),
    WithoutTopicId,
}

impl Partitions {
    pub(super) fn set_aside(&self, strays: Vec<(PlannedLog, Stray)>) {
        // Otherwise each of them would replace the checkpoints by itself.
        for directory in self.directories.log_dirs() {
            let own = strays.iter().filter(|(planned, _)| Arc::ptr_eq(planned.directory(), directory));
            // The guarded disk has already recorded and logged a failure.
            let _ = directory.forget(&Vec::from_iter(own.map(|(planned, _)| planned.partition().clone())));
        }
        for (planned, stray) in strays {
            match stray {
                Stray::Unassigned(absence) => rename_as_stray(planned, absence),
                Stray::WithoutTopicId => rename_without_topic_id(planned),
            }
        }
    }

    /// Deletes a log that is no longer served: the old log after a move, or the future log of a canceled one.
    pub fn remove_log(&self, log: &mut Log) -> Result<(), StorageError> {
        self.directories.delete_log(log, random::id(), self.clock.now_ms())
    }

    pub(super) fn remove_topic(&self, topic: &TopicImage, removal: Removal) {
        // Opening proves that a folder is this topic's.
        for deferred in self.topic_by_id(topic.id).iter().flat_map(|topic| topic.deferred()) {
            deferred.open();
        }
        let mut map = self.map.write();
        let removed = map.by_id.remove(&topic.id);
        // A new topic may already have this name.
        if map.by_name.get(topic.name.as_str()).is_some_and(|current| current.id == topic.id) {
            map.by_name.remove(topic.name.as_str());
        }
        let gone = removed.iter().flat_map(|topic| topic.online_partitions());
        gone.for_each(|partition| {
            self.context.removed_traffic().add(partition.topic_id(), partition.traffic());
        });
        drop(map);
        let Some(removed) = removed else { return };
        // This ends all of their flushes at once.
        removed.opened_partitions().for_each(|partition| partition.set_deleted());
        self.discard_all(removed.opened_partitions().map(|it| (it, removal, Absence::NoPartition)));
        self.context.removed_traffic().forget(removed.id);
    }

    /// Whether a replica that has moved away may have committed records that a leader elected without it lacks.
    pub(super) fn may_have_only_copy(
        &self,
        partition: &Partition,
        before: Option<&TopicImage>,
        after: &TopicImage,
    ) -> bool {
        let index = partition.id().partition;
        let Some(registration) = after.partitions.get(&index) else { return false };
        let earlier = before.and_then(|topic| topic.partitions.get(&index));
        partition.with_log_exclusive(|log| {
            let agreed_epoch = match earlier {
                Some(earlier) if earlier.isr.contains(&self.node.0) => earlier.epoch(),
                _ => log.last_batch_epoch(),
            };
            match registration.elections.since(agreed_epoch) {
                ElectionSafety::Clean => false,
                ElectionSafety::Unknown => log.high_watermark() < log.log_end_offset(),
                ElectionSafety::Unclean => log.local_log_start_offset() < log.log_end_offset(),
            }
        })
    }

    /// Durably gives up replicas that were removed from the map.
    pub(super) fn discard_all<'a>(
        &self,
        partitions: impl Iterator<Item = (&'a Arc<Partition>, Removal, Absence)>,
    ) {
        let mut strays = Vec::new();
        for (partition, removal, absence) in partitions {
            if self.discard(partition, removal, absence) == Removal::RenameAsStray {
                strays.push(partition.id().clone());
            }
        }
        self.directories.sync_entries();
        self.directories.forget(&strays);
    }

    /// Returns what has become of its log.
    fn discard(&self, partition: &Arc<Partition>, removal: Removal, absence: Absence) -> Removal {
        let mut done = Removal::Delete;
        partition.set_deleted();
        self.changed.lock().push(Arc::clone(partition));
        let removed = partition.with_log_exclusive(|log| match removal {
            Removal::Delete if absence == Absence::NoPartition || spare_kept_files(log) => {
                self.remove_log(log)
            }
            Removal::Delete | Removal::RenameAsStray => {
                log_stray(partition.id(), absence, self.directories.rename_as_stray(log, random::id()));
                done = Removal::RenameAsStray;
                Ok(())
            }
        });
        let future = partition.cancel_move().map_or(Ok(()), |mut future| self.remove_log(&mut future));
        if let Err(error) = removed.and(future) {
            error!(partition = %partition.id(), "cannot delete the log: {error}");
        }
        done
    }
}

/// The other brokers have no copy of the `.kept` files of a replica that has moved to them. Returns whether those are safe.
fn spare_kept_files(log: &Log) -> bool {
    let id = log.partition();
    match log.set_kept_files_aside(random::id()) {
        Ok(None) => true,
        Ok(Some(path)) => {
            warn!(
                partition = %id,
                "the partition has moved to other brokers, and its .kept files are now in {}. Nothing deletes that folder; \
                 unless you miss records, remove it to free its space",
                path.display()
            );
            true
        }
        Err(error) => {
            warn!(partition = %id, "the whole log is kept: {error}");
            false
        }
    }
}

/// For a log that was found at the start.
pub(super) fn rename_as_stray(planned: PlannedLog, absence: Absence) {
    let id = planned.partition().clone();
    log_stray(&id, absence, planned.rename_as_stray(random::id()));
}

/// For a log with batches whose `partition.metadata` is missing or damaged.
fn rename_without_topic_id(planned: PlannedLog) {
    const WHY: &str = "partition.metadata is missing or damaged, so the log may be that of an earlier topic";
    let id = planned.partition().clone();
    match planned.rename_as_stray(random::id()) {
        Ok(path) => warn!(
            partition = %id,
            "{WHY}: stray partition renamed to {}. 'klamm dump-segment' reads it; remove it if the topic lacks none of its records",
            path.display()
        ),
        Err(error) => error!(partition = %id, "{WHY}: cannot rename the stray partition: {error}"),
    }
}

fn log_stray(id: &TopicPartition, absence: Absence, renamed: Result<PathBuf, StorageError>) {
    let why = match absence {
        Absence::Moved => "the partition has moved to other brokers",
        Absence::NoPartition => "the directory belongs to no topic",
    };
    match renamed {
        // The metadata may be an older copy, and this log the only one with some records.
        Ok(path) => warn!(
            partition = %id,
            "{why}: stray partition renamed to {}. Nothing deletes that folder; unless you miss records, remove it to free its space",
            path.display()
        ),
        Err(error) => error!(partition = %id, "{why}: cannot rename the stray partition: {error}"),
    }
}
