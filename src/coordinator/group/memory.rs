//! Estimates the memory of groups and committed offsets. The interop suite `memory` fills a real node with them.

use super::Group;
use super::offsets::Offsets;

/// With its entries in the hash tables of groups and offsets, which are under half full after they have grown.
const GROUP_BYTES: usize = 1_700;
/// The first nodes of the maps of a group of the newer protocols. They stay when its last member has left.
const EMPTY_MAPS_BYTES: usize = 1_800;
/// With its timers, its assignment and the nodes of the maps that it begins.
const MEMBER_BYTES: usize = 3_000;
/// Of a KIP-848 or share group's member, with that topic's part of the assignment.
pub(super) const SUBSCRIBED_TOPIC_BYTES: usize = 250;
/// Of a KIP-848 group.
pub(super) const ASSIGNED_PARTITION_BYTES: usize = 70;
pub(super) const TASK_BYTES: usize = 300;
/// The first node of the map of a topic's partitions.
const TOPIC_BYTES: usize = 1_200;
/// The nodes of that map are about half full.
const OFFSET_BYTES: usize = 190;

impl Group {
    pub(crate) fn memory_bytes(&self) -> usize {
        let (members, assignment_bytes) = match self {
            Self::Classic(group) => {
                let mut bytes = 0;
                for member in group.members.values() {
                    bytes += member.assignment.len();
                    bytes += member.protocols.iter().map(|protocol| protocol.metadata.len()).sum::<usize>();
                }
                (group.members.len(), bytes)
            }
            Self::Consumer(group) => (group.member_count(), group.assignment_bytes()),
            Self::Share(group) => (group.member_count(), group.assignment_bytes()),
            Self::Streams(group) => (group.member_count(), group.assignment_bytes()),
        };
        if members == 0 && !matches!(self, Self::Classic(_)) {
            return GROUP_BYTES + EMPTY_MAPS_BYTES + assignment_bytes;
        }
        GROUP_BYTES + members * MEMBER_BYTES + assignment_bytes
    }
}

impl Offsets {
    /// The metadata of a topic's first offset stands for all, so that the time does not grow with the partitions.
    pub(crate) fn memory_bytes(&self, group_id: &str) -> usize {
        let mut bytes = 0;
        for (_, partitions) in self.of_group(group_id).into_iter().flatten() {
            let metadata_bytes = partitions.values().next().map_or(0, |first| first.metadata.len());
            bytes += TOPIC_BYTES + partitions.len() * (OFFSET_BYTES + metadata_bytes);
        }
        bytes
    }
}
