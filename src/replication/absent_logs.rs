//! When a replica may get an empty log in place of one that is in none of the broker's directories, and how that is
//! reported.

use std::collections::BTreeSet;

use klamm_config::{Tiering, TopicConfig};
use klamm_metadata::{Image, LeaderRecoveryState, PartitionRegistration};
use klamm_storage::LogDirectories;
use klamm_types::{BrokerId, TopicPartition, abbreviated_list};
use tracing::{info, warn};

const UNLESS_NEW: &str =
    "Unless the node stopped before it had created the partition, the records that it had here are lost";

/// Whether the log may be in an offline directory, in which case it must not be recreated.
pub(crate) fn may_be_in_offline_dir(
    directories: &LogDirectories,
    node: BrokerId,
    registration: &PartitionRegistration,
) -> bool {
    if registration.directory_of(node.0).is_reserved() {
        return !directories.failed().is_empty();
    }
    is_in_absent_dir(directories, node, registration) && !is_wiped(directories, node, registration)
}

/// Whether an offline replica starts again with an empty log: another replica has begun to lead, or a requested unclean election
/// has taken its directory from it, so that it continues after the tier.
pub(crate) fn is_given_up(
    directories: &LogDirectories,
    node: BrokerId,
    config: &TopicConfig,
    registration: &PartitionRegistration,
) -> bool {
    let continues_from_tier = config.tier.tiering == Tiering::On
        && registration.leader_id() == node
        && registration.leader_recovery_state == LeaderRecoveryState::Recovering
        && registration.directory_of(node.0).is_zero();
    continues_from_tier
        || (is_in_absent_dir(directories, node, registration) && is_wiped(directories, node, registration))
}

/// Whether the last run had no log of the partition, as when that did not fit.
pub(crate) fn was_never_created(directories: &LogDirectories, id: &TopicPartition) -> bool {
    directories.failed().is_empty() && directories.log_dirs().all(|directory| directory.had_no_log(id))
}

/// Names the partitions that got an empty log at the start. Nothing may show whether they had one before.
pub(crate) fn log_created(image: &Image, created: impl Iterator<Item = TopicPartition>) {
    let is_replicated = |id: &TopicPartition| {
        image.partition(id.topic.as_str(), id.partition).is_some_and(|it| it.assignment().is_replicated())
    };
    let (replicated, alone): (BTreeSet<_>, BTreeSet<_>) = created.partition(is_replicated);
    if !replicated.is_empty() {
        info!(
            "created the missing folder of {}; the records are fetched from the other replicas",
            abbreviated_list(replicated.iter())
        );
    }
    if !alone.is_empty() {
        warn!(
            "the folder of {} was missing, and is created empty. {UNLESS_NEW}",
            abbreviated_list(alone.iter())
        );
    }
}

/// Names a partition whose folder was found without a segment.
pub(crate) fn log_emptied(id: &TopicPartition) {
    warn!("the folder of {id} had no segment, and gets an empty one. {UNLESS_NEW}");
}

fn is_in_absent_dir(
    directories: &LogDirectories,
    node: BrokerId,
    registration: &PartitionRegistration,
) -> bool {
    let directory = registration.directory_of(node.0);
    !directory.is_reserved() && !directories.all().iter().any(|known| known.id() == Some(directory))
}

/// If all directories are online and another broker leads, an absent directory was wiped, and the records are fetched again.
fn is_wiped(directories: &LogDirectories, node: BrokerId, registration: &PartitionRegistration) -> bool {
    registration.leader >= 0 && registration.leader_id() != node && directories.failed().is_empty()
}
