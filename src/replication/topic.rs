//! A topic and its partitions on this broker.

use std::sync::Arc;

use klamm_protocol::Str;
use klamm_storage::NoSpace;
use klamm_types::{TopicName, Uuid};

use super::first_use::DeferredPartition;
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
    /// Its log was left closed at the start, and may have been opened since.
    Deferred(Arc<DeferredPartition>),
}

impl Slot {
    /// Opens no log.
    pub(super) fn online(&self) -> Option<&Arc<Partition>> {
        match self {
            Self::Online(partition) => Some(partition),
            Self::Deferred(deferred) => deferred.online(),
            Self::Missing | Self::Offline | Self::NoSpace(_) => None,
        }
    }

    /// Like [`Self::online`], and also a partition whose log is open but not served.
    pub(super) fn opened(&self) -> Option<&Arc<Partition>> {
        match self {
            Self::Deferred(deferred) => deferred.opened(),
            other => other.online(),
        }
    }
}

impl Topic {
    /// The partition, if it is here and its log is usable. The broker of a command may open the log only now.
    pub fn partition(&self, index: i32) -> Option<&Arc<Partition>> {
        match self.slot(index)? {
            Slot::Deferred(deferred) => deferred.open(),
            other => other.online(),
        }
    }

    /// Like [`Self::partition`], but opens no log.
    pub fn partition_if_open(&self, index: i32) -> Option<&Arc<Partition>> {
        self.slot(index)?.online()
    }

    /// Whether the partition's log was left closed at the start.
    pub fn is_deferred(&self, index: i32) -> bool {
        matches!(self.slot(index), Some(Slot::Deferred(_)))
    }

    /// Whether the partition is assigned to this broker, but its log is unusable.
    pub fn is_offline(&self, index: i32) -> bool {
        match self.slot(index) {
            Some(Slot::Deferred(deferred)) => deferred.has_failed(),
            other => matches!(other, Some(Slot::Offline)),
        }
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
            Slot::Missing | Slot::Offline | Slot::Online(_) | Slot::Deferred(_) => None,
        }
    }

    pub(super) fn slot(&self, index: i32) -> Option<&Slot> {
        self.slots.get(usize::try_from(index).ok()?)
    }

    /// Opens no log.
    pub fn online_partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.slots.iter().filter_map(Slot::online)
    }

    /// The partitions whose logs must be closed or deleted in the end.
    pub(super) fn opened_partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.slots.iter().filter_map(Slot::opened)
    }

    pub(super) fn deferred(&self) -> impl Iterator<Item = &Arc<DeferredPartition>> {
        self.slots.iter().filter_map(|slot| if let Slot::Deferred(it) = slot { Some(it) } else { None })
    }
}
