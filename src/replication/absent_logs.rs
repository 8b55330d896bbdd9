//! When a replica may get an empty log in place of one that is in none of the broker's directories.

use klamm_config::{Tiering, TopicConfig};
use klamm_metadata::{LeaderRecoveryState, PartitionRegistration};
use klamm_storage::LogDirectories;
use klamm_types::BrokerId;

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
