//! What a copy has achieved, and the exit code that follows from it.

use std::fmt;

use klamm_cli_base::exit::Exit;
use klamm_types::{TopicName, TopicPartition};
use serde::{Deserialize, Serialize};

use super::{Omission, text};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Whether every partition has reached the end that it had at the start of the round.
    pub complete: bool,
    /// Whether a signal ended the copy.
    pub interrupted: bool,
    /// Copied since the copier started. Transaction markers count as records.
    pub records: u64,
    pub bytes: u64,
    pub elapsed_ms: u64,
    /// The number of groups with copied offsets.
    pub groups: usize,
    /// Sorted by topic and partition.
    pub partitions: Vec<PartitionReport>,
    pub gaps: Vec<Gap>,
    /// Those of the source and of the target.
    pub omissions: Vec<Omission>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionReport {
    #[serde(with = "text::topic_name")]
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
    /// The age of the last copied batch while offsets remain, otherwise 0.
    pub lag_ms: Option<i64>,
    /// Why the partition has stopped.
    pub error: Option<String>,
}

impl PartitionReport {
    #[must_use]
    pub fn topic_partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), self.partition)
    }
}

/// Offsets that the source deleted before they were copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    #[serde(with = "text::topic_name")]
    pub topic: TopicName,
    pub partition: i32,
    /// The first missing offset.
    pub from: i64,
    /// The offset after the last missing one.
    pub to: i64,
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

impl Report {
    /// A copy that follows its source can only be ended by a signal, so it need not be complete.
    #[must_use]
    pub fn exit(&self, is_following: bool) -> Exit {
        let has_failed = self.partitions.iter().any(|partition| partition.error.is_some())
            || self.omissions.iter().any(|omission| omission.is_failure);
        if has_failed {
            Exit::Failed
        } else if !self.gaps.is_empty() {
            Exit::Damage
        } else if self.complete || is_following {
            Exit::Done
        } else if self.interrupted {
            Exit::Interrupted
        } else {
            Exit::Failed
        }
    }
}
