//! A topic and its partitions on this broker.

use std::sync::Arc;

use klamm_protocol::Str;
use klamm_storage::NoSpace;
use klamm_types::{TopicName, Uuid};

use super::partition::Partition;

#[derive(Debug, Clone)]
pub struct Topic {
    pub name: TopicName,
    /// The name as a protocol string.
    pub text: Str,
    pub id: Uuid,
    pub(super) slots: Vec<Slot>,
}

#[derive(Debug, Clone)]
pub(super) enum Slot {
    /// Not on this broker, or not created yet.
    Missing,
    /// Its log directory has failed, or its log could not be opened.
    Offline,
    /// Its log did not fit, and is tried again with each image.
    NoSpace(NoSpace),
    Online(Arc<Partition>),
}

impl Topic {
    /// The partition, if it is here and its log is open.
    pub fn partition(&self, index: i32) -> Option<&Arc<Partition>> {
        match self.slot(index)? {
            Slot::Online(partition) => Some(partition),
            Slot::Missing | Slot::Offline | Slot::NoSpace(_) => None,
        }
    }

    /// Whether the partition is assigned to this broker, but its log is unusable.
    pub fn is_offline(&self, index: i32) -> bool {
        matches!(self.slot(index), Some(Slot::Offline))
    }

    /// The partitions whose logs wait for space, in the order in which they are tried.
    pub fn waiting_for_space(&self) -> Vec<i32> {
        let waiting = (0..).zip(&self.slots).filter(|(_, slot)| matches!(slot, Slot::NoSpace(_)));
        waiting.map(|(index, _)| index).collect()
    }

    /// Why the partition has no log yet, if it waits for space.
    pub fn lack_of_space(&self, index: i32) -> Option<NoSpace> {
        match self.slot(index)? {
            Slot::NoSpace(lack) => Some(*lack),
            Slot::Missing | Slot::Offline | Slot::Online(_) => None,
        }
    }

    pub(super) fn slot(&self, index: i32) -> Option<&Slot> {
        self.slots.get(usize::try_from(index).ok()?)
    }

    pub(super) fn online_partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.slots
            .iter()
            .filter_map(|slot| if let Slot::Online(partition) = slot { Some(partition) } else { None })
    }
}
