//! What a copy has achieved, and the exit code that follows from it.

use std::{fmt, io};

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, Table};
use klamm_types::{ByteSize, TopicName, TopicPartition, duration_of_ms, plural, print_duration};
use serde::{Serialize, Serializer};

use super::Omission;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Whether every partition has reached the end that it had at the start of the round.
    pub complete: bool,
    /// Whether a signal ended the copy. SIGTERM is the regular end of a copy that follows, and does not count there.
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
}

impl PartitionReport {
    #[must_use]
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
        } else if self.interrupted && (is_following || !self.complete) {
            Exit::Interrupted
        } else {
            Exit::failed_if(!self.complete && !is_following)
        }
    }

    /// Prints one row for each topic. Errors, gaps and omissions were printed when they were found.
    pub fn print(&self, json: bool, output: &mut Output) -> io::Result<()> {
        if json {
            return output.json(self);
        }
        let mut table = Table::new(["TOPIC", ">PARTITIONS", ">COPIED", ">LAG", ">BEHIND", "STATE"]);
        for topic in self.partitions.chunk_by(|one, other| one.topic == other.topic) {
            let name = &topic[0].topic;
            let state = if topic.iter().any(|partition| partition.error.is_some()) {
                "stopped"
            } else if self.gaps.iter().any(|gap| gap.topic == *name) {
                "gap"
            } else if topic.iter().all(|partition| partition.complete) {
                "complete"
            } else {
                "incomplete"
            };
            let lag: Option<i64> = topic.iter().map(|partition| partition.lag).sum();
            table.row([
                name.to_string(),
                topic.len().to_string(),
                topic.iter().map(|partition| partition.records).sum::<u64>().to_string(),
                lag.map(|lag| lag.to_string()).unwrap_or_default(),
                topic.iter().filter_map(|partition| partition.lag_ms).max().map(lag_text).unwrap_or_default(),
                state.to_owned(),
            ]);
        }
        output.table(&table)?;
        output.info(format_args!(
            "copied {} ({}) and the offsets of {} in {}",
            plural(self.records, "record"),
            ByteSize(self.bytes),
            plural(self.groups, "group"),
            print_duration(std::time::Duration::from_millis(self.elapsed_ms)),
        ));
        Ok(())
    }
}

/// A lag in whole seconds, rounded up.
#[must_use]
pub fn lag_text(lag_ms: i64) -> String {
    match lag_ms.saturating_add(999) / 1_000 {
        ..=0 => "0s".to_owned(),
        seconds => print_duration(duration_of_ms(seconds * 1_000)),
    }
}
