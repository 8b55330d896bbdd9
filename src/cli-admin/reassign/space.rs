//! Warns of a broker that has less free space than a reassignment sends it. Replicas that leave it can make room, so this is
//! no reason to refuse.

use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::output::Output;
use klamm_client::Cluster;
use klamm_storage::disk::DiskSpace;
use klamm_types::{BrokerId, ByteSize, Collect as _};

use super::Targets;
use super::queue::moving;
use super::snapshot::{Sizes, Snapshot};
use crate::disks::Disk;

/// Two directories of one disk are measured at different moments.
const SAME_DISK_BYTES_MAX: u64 = 1 << 20;

/// A broker's space for new replicas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Room {
    pub(super) free_bytes: u64,
    /// Whether directories with the same size and free space were counted once.
    has_shared_disk: bool,
}

impl Room {
    /// `None` if the broker does not tell its free space.
    pub(super) fn of(sizes: &Sizes, broker: i32) -> Option<Self> {
        let mut room = Self::default();
        let mut counted: Vec<DiskSpace> = Vec::new();
        let takes_replicas = |disk: &&Disk| !disk.has_failed && !disk.is_cordoned;
        for disk in sizes.disks.get(&broker)?.iter().filter(takes_replicas) {
            let space = disk.space?;
            let is_same = |other: &DiskSpace| {
                other.total_bytes == space.total_bytes
                    && other.usable_bytes.abs_diff(space.usable_bytes) <= SAME_DISK_BYTES_MAX
            };
            if counted.iter().any(is_same) {
                room.has_shared_disk = true;
            } else {
                counted.push(space);
                room.free_bytes = room.free_bytes.saturating_add(disk.free_bytes()?);
            }
        }
        Some(room)
    }
}

/// Measures the partitions that `targets` copies, and warns of the brokers that lack the space.
pub(super) async fn measure_and_warn(
    cluster: &Cluster,
    snapshot: &Snapshot,
    targets: &Targets,
    output: &mut Output,
) {
    let moves = moving(snapshot, targets);
    let concerned = BTreeSet::from_iter(moves.iter().flat_map(|one| one.sources.iter().chain(&one.adding)));
    let alive =
        Vec::from_iter(concerned.into_iter().filter(|id| snapshot.is_alive(**id)).map(|id| BrokerId(*id)));
    let sizes =
        Sizes::query(cluster, alive, targets.keys().chain(snapshot.ongoing.keys()).collect_set()).await;
    let measured = Snapshot { sizes, ..snapshot.clone() };
    warnings(&measured, targets).iter().for_each(|warning| output.warn(warning));
}

/// One for each broker to which `targets` adds more than fits beside the other moves in `snapshot`.
pub(super) fn warnings(snapshot: &Snapshot, targets: &Targets) -> Vec<String> {
    let receivers = BTreeSet::from_iter(moving(snapshot, targets).into_iter().flat_map(|one| one.adding));
    let mut all: Targets = snapshot.ongoing.iter().map(|(it, one)| (it.clone(), one.target())).collect_map();
    all.extend(targets.clone());
    let (mut incoming, mut outgoing) = (BTreeMap::<i32, u64>::new(), BTreeMap::<i32, u64>::new());
    for (partition, target) in &all {
        // This is only the local part of a tiered partition, which is all that is copied.
        let whole = snapshot.sizes.of_partition(partition, snapshot.leader(partition));
        let has = |broker| snapshot.sizes.of(partition, broker).unwrap_or(0);
        let before = snapshot.replicas_before(partition);
        for &broker in target.iter().filter(|id| !before.contains(id)) {
            *incoming.entry(broker).or_default() += whole.saturating_sub(has(broker));
        }
        for &broker in before.iter().filter(|id| !target.contains(id)) {
            *outgoing.entry(broker).or_default() += has(broker);
        }
    }
    let warning = |broker: i32| {
        let (room, bytes) = (Room::of(&snapshot.sizes, broker)?, *incoming.get(&broker)?);
        let shared = if room.has_shared_disk { ", if its log directories share a disk" } else { "" };
        let relief = match outgoing.get(&broker) {
            Some(&bytes) if bytes > 0 => {
                format!(", unless the {} that leave it make room in time", ByteSize(bytes))
            }
            _ => String::new(),
        };
        (bytes > room.free_bytes).then(|| {
            format!(
                "broker {broker} is to receive {}, but has only {} free{shared}: the move can fill its disk and stall{relief}",
                ByteSize(bytes),
                ByteSize(room.free_bytes)
            )
        })
    };
    receivers.into_iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::super::snapshot::tests::partition;
    use super::*;
    use crate::disks::tests::{MIB, disk};

    fn room(disks: Vec<Disk>) -> Option<(u64, bool)> {
        let mut sizes = Sizes::default();
        sizes.disks.insert(1, disks);
        Room::of(&sizes, 1).map(|room| (room.free_bytes / MIB, room.has_shared_disk))
    }

    #[test]
    fn each_disk_that_takes_replicas_counts_once_and_without_its_reserve() {
        assert_eq!(room(vec![disk(0)]), Some((0, false)));
        assert_eq!(room(vec![disk(50), disk(70)]), Some((120, false)));
        assert_eq!(room(vec![disk(50), disk(51)]), Some((50, true)));
        let failed = Disk::new(String::new(), true, false, None);
        assert_eq!(room(vec![disk(50), Disk { is_cordoned: true, ..disk(70) }, failed]), Some((50, false)));
        assert_eq!(room(vec![Disk { space: None, ..disk(50) }]), None);
    }

    #[test]
    fn a_broker_is_warned_of_if_the_bytes_still_to_copy_exceed_its_free_space() {
        let mut snapshot = Snapshot::of_moves(&[(&[1], 3), (&[2], 3), (&[3], 4)]);
        [(0, 1, 40), (1, 2, 37), (2, 3, 5)]
            .into_iter()
            .for_each(|(it, id, mib)| snapshot.grow(it, id, mib * MIB));
        snapshot.sizes.disks.insert(3, vec![disk(58)]);
        let targets: Targets = [(partition(0), vec![3]), (partition(2), vec![4])].into();
        let said = warnings(&snapshot, &targets).concat();
        assert!(said.starts_with("broker 3 is to receive 77MiB, but has only 58MiB free:"), "{said}");
        assert!(said.ends_with("the 5MiB that leave it make room in time"), "{said}");
        assert_eq!(warnings(&snapshot, &[(partition(2), vec![4])].into()), [""; 0]);
        snapshot.grow(0, 3, 19 * MIB);
        assert_eq!(warnings(&snapshot, &targets), [""; 0]);
    }
}
