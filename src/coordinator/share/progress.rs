//! How far a share group has come in a partition, as the partition's leader and the share coordinator tell each other.

use std::fmt;
use std::sync::Arc;

use klamm_metadata::Image;
use klamm_types::Uuid;

/// The start offset of a share partition whose leader has not chosen one yet.
pub const NO_OFFSET: i64 = -1;

/// A share partition: one partition as one share group sees it. It prints as the key that its coordinator is found by,
/// `group:topicId:partition`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShareKey {
    pub group: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl ShareKey {
    /// Reads what [`fmt::Display`] writes. A group's id may have colons.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.rsplitn(3, ':');
        let (partition, topic_id) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let group = parts.next().filter(|group| !group.trim().is_empty())?;
        Some(Self { group: group.into(), topic_id, partition })
    }

    /// Whether the cluster has the partition.
    #[must_use]
    pub fn is_in(&self, image: &Image) -> bool {
        image.topic_by_id(self.topic_id).is_some_and(|topic| topic.partitions.contains_key(&self.partition))
    }
}

impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}

/// What has become of a record, with Kafka's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum DeliveryState {
    /// It may be handed out.
    Available = 0,
    /// A member holds its lock.
    Acquired = 1,
    /// A member has accepted it.
    Acknowledged = 2,
    /// It is on its way to the dead letters.
    Archiving = 3,
    /// It is given up.
    Archived = 4,
}

impl DeliveryState {
    /// The state that has this number.
    #[must_use]
    pub fn from_id(id: i8) -> Option<Self> {
        let all = [Self::Available, Self::Acquired, Self::Acknowledged, Self::Archiving, Self::Archived];
        all.into_iter().find(|state| *state as i8 == id)
    }

    /// Whether nothing more will happen to the record.
    #[must_use]
    pub fn is_finished(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// Records in a row that have fared alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateBatch {
    pub first: i64,
    /// Inclusive.
    pub last: i64,
    pub state: DeliveryState,
    pub delivery_count: i16,
}

/// klamm's addition to Kafka's state, which keeps it small while delayed records pin the start offset.
///
/// Below `scanned_to`, a record without a batch is finished or still waits for its time. The partition's leader tells
/// the two apart by the last record that it has released.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DelayMark {
    /// No record below it waits.
    pub first_waiting: i64,
    pub scanned_to: i64,
    pub released_ms: i64,
    pub released_offset: i64,
}

/// What a read gives and what a write carries. A write has only the batches that have changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// Rises when the group's offsets are set anew.
    pub state_epoch: i32,
    /// Everything below it is finished.
    pub start_offset: i64,
    /// Finished records from the start offset on, -1 where nobody has counted: Kafka's DeliveryCompleteCount.
    pub complete_count: i32,
    pub batches: Vec<StateBatch>,
    pub delay: Option<DelayMark>,
}

impl Default for Progress {
    fn default() -> Self {
        Self { state_epoch: 0, start_offset: NO_OFFSET, complete_count: -1, batches: Vec::new(), delay: None }
    }
}

/// As much of a share partition's state as its lag is worked out from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    pub complete_count: i32,
}
