//! A share group's progress in a partition, as the partition leader and the share coordinator exchange it.

use std::fmt;
use std::sync::Arc;

use klamm_metadata::Image;
use klamm_types::Uuid;

/// The start offset of a share partition whose leader has not chosen one yet.
pub const NO_OFFSET: i64 = -1;

/// Identifies a share partition. Displays as its coordinator key, `group:topicId:partition`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShareKey {
    pub group: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl ShareKey {
    /// The inverse of [`fmt::Display`]. A group id may contain colons.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.rsplitn(3, ':');
        let partition = parts.next()?.parse().ok()?;
        let topic_id = parts.next()?.parse().ok()?;
        let group = parts.next().filter(|group| !group.trim().is_empty())?;
        Some(Self { group: group.into(), topic_id, partition })
    }

    /// Whether the cluster has the partition.
    pub fn is_in(&self, image: &Image) -> bool {
        image.topic_by_id(self.topic_id).is_some_and(|topic| topic.partitions.contains_key(&self.partition))
    }
}

impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}

/// The discriminants are Kafka's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum DeliveryState {
    /// It can be acquired.
    Available = 0,
    /// A member holds its lock.
    Acquired = 1,
    /// A member has accepted it.
    Acknowledged = 2,
    /// Its dead letter is being written.
    Archiving = 3,
    /// It will not be delivered again.
    Archived = 4,
}

impl DeliveryState {
    pub fn from_id(id: i8) -> Option<Self> {
        let all = [Self::Available, Self::Acquired, Self::Acknowledged, Self::Archiving, Self::Archived];
        all.into_iter().find(|state| *state as i8 == id)
    }

    /// Whether nothing more will happen to the record.
    pub fn is_finished(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// Consecutive records with the same state and delivery count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateBatch {
    pub first: i64,
    /// Inclusive.
    pub last: i64,
    pub state: DeliveryState,
    pub delivery_count: i16,
}

/// klamm's extension of Kafka's state, which keeps it small while delayed records pin the start offset.
///
/// Below `scanned_to`, a record without a batch is either finished or still delayed. The leader distinguishes the two
/// by the last record that it released.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DelayMark {
    /// No record below it is delayed.
    pub first_waiting: i64,
    pub scanned_to: i64,
    pub released_ms: i64,
    pub released_offset: i64,
}

/// The result of a read or the content of a write. A write has only the changed batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// Bumped when the group's offsets are reset.
    pub state_epoch: i32,
    /// Everything below it is finished.
    pub start_offset: i64,
    /// Kafka's DeliveryCompleteCount: the finished records from the start offset on, or -1 if unknown.
    pub complete_count: i32,
    pub batches: Vec<StateBatch>,
    pub delay: Option<DelayMark>,
}

impl Default for Progress {
    fn default() -> Self {
        Self { state_epoch: 0, start_offset: NO_OFFSET, complete_count: -1, batches: Vec::new(), delay: None }
    }
}

/// The part of a share partition's state that its lag is computed from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    pub complete_count: i32,
}
