//! What a copy has achieved.

use std::fmt;

use klamm_types::{TopicName, TopicPartition};
use serde::{Serialize, Serializer};

use super::SkippedItem;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Whether every partition has reached the end that it had at the start of the round.
    pub complete: bool,
    /// Whether the copy was stopped. [`super::Stop::Terminate`] is the regular end of one that follows, and does not count
    /// there.
    pub interrupted: bool,
    /// Copied since the copier started. Transaction markers count as records.
    pub records: u64,
    pub bytes: u64,
    /// Deleted from a backup since the copier started, and counted like `records`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expired_records: Option<u64>,
    pub elapsed_ms: u64,
    /// When the round began to read the source.
    pub time_ms: i64,
    /// The number of groups with copied offsets.
    pub groups: usize,
    /// Sorted by topic and partition.
    pub partitions: Vec<PartitionReport>,
    pub gaps: Vec<Gap>,
    /// Those of the source and of the target.
    #[serde(rename = "omissions")]
    pub skipped: Vec<SkippedItem>,
}

impl Report {
    /// The topics whose partitions were all copied to their ends.
    pub(crate) fn complete_topics(&self) -> impl Iterator<Item = &TopicName> {
        let topics = self.partitions.chunk_by(|one, other| one.topic == other.topic);
        let complete = topics.filter(|all| all.iter().all(|it| it.complete && it.error.is_none()));
        complete.map(|all| &all[0].topic)
    }

    /// Whether a partition has stopped, or something else could not be copied.
    pub fn has_failed(&self) -> bool {
        self.partitions.iter().any(|partition| partition.error.is_some())
            || self.skipped.iter().any(|item| item.is_failure)
    }

    /// Like [`Self::has_failed`], without the partitions that damage has stopped.
    pub fn has_other_failure(&self) -> bool {
        self.partitions.iter().any(|partition| partition.error.is_some() && !partition.is_damaged)
            || self.skipped.iter().any(|item| item.is_failure)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PartitionReport {
    #[serde(serialize_with = "name_as_text")]
    pub topic: TopicName,
    pub partition: i32,
    /// The target's end. `None` if the target has not told it.
    pub end_offset: Option<i64>,
    /// The source's end when it was last seen.
    pub source_end_offset: Option<i64>,
    /// Whether it has reached the end that it had at the start of the round.
    pub complete: bool,
    pub records: u64,
    pub bytes: u64,
    /// The number of offsets that remain.
    pub lag: Option<i64>,
    /// The time since the copy was last complete or, if shorter, the age of its last batch. 0 if no offsets remain.
    pub lag_ms: Option<i64>,
    /// Why the partition has stopped.
    pub error: Option<String>,
    /// Whether that is a corrupt batch, or lost records.
    #[serde(skip)]
    pub is_damaged: bool,
}

impl PartitionReport {
    pub fn topic_partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), self.partition)
    }
}

/// Offsets that the source deleted before they were copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Gap {
    #[serde(serialize_with = "name_as_text")]
    pub topic: TopicName,
    pub partition: i32,
    /// The first missing offset.
    pub from: i64,
    /// The offset after the last missing one.
    pub to: i64,
}

fn name_as_text<S: Serializer>(name: &TopicName, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(name.as_str())
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, from, to } = self;
        write!(
            f,
            "{topic}-{partition} has a gap: the source deleted offsets {from} to {} before they were copied",
            to - 1
        )
    }
}
