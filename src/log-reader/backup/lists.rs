//! The JSON of a backup's catalog and of the lists of its runs. Fields may be added, and unknown ones are ignored.

use std::collections::BTreeMap;

use klamm_types::Uuid;
use serde::{Deserialize, Serialize};

/// Everything from which the directory's cluster metadata is written.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Catalog {
    /// Above the producer ID of every batch.
    pub next_producer_id: i64,
    /// Above the leader epoch of every batch and committed offset.
    pub leader_epoch: i32,
    /// By their names in the directory, with the superseded logs and without the coordinators' topics.
    pub topics: BTreeMap<String, Topic>,
    /// The topics that have the groups' offsets. They are written from the lists, not copied.
    pub coordinator_topics: BTreeMap<String, Topic>,
    pub group_settings: BTreeMap<String, BTreeMap<String, String>>,
    pub acls: Vec<Acl>,
    pub quotas: Vec<Quota>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topic {
    /// The source's ID, or a random one.
    #[serde(with = "uuid_text")]
    pub id: Uuid,
    /// Whether `id` is the source's. Kafka has no topic IDs before 2.8.
    pub has_source_id: bool,
    /// The ID that the topic got when its source was upgraded, after the first run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub later_source_id: Option<String>,
    pub partitions: i32,
    /// At the source.
    pub replication_factor: i16,
    pub settings: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<Gap>,
    /// The empty batches that came from the source, which look like those that a repair leaves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub empty_at_source: Vec<Gap>,
    /// In a superseded log, what a repair had dropped before the cut. Its `.kept` files stay in the partition that was cut.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<Gap>,
    /// When a run first found that the source no longer has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "old_line")]
    pub superseded: Option<SupersededLog>,
}

impl Topic {
    /// Whether the source still had it, under this name, in the last run.
    pub fn is_current(&self) -> bool {
        self.superseded.is_none() && self.deleted_ms.is_none()
    }
}

/// Offsets for which the log has empty batches, as when the source deleted them before they were copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub partition: i32,
    pub start: i64,
    /// The first offset after the gap.
    pub end: i64,
    pub found_ms: i64,
}

/// Marks a topic `old.NUMBER.TOPIC`, which has records that the source has replaced: all those of a topic that was
/// recreated, under its old ID, or those that were cut from one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SupersededLog {
    /// Counts the superseded logs of the directory.
    pub number: u32,
    /// The name at the source.
    pub topic: String,
    pub found_ms: i64,
    /// The last run before that; 0 if there was none.
    pub last_run: u64,
    /// `None` for a recreated topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut: Option<Cut>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The topic that was cut.
    #[serde(with = "uuid_text")]
    pub topic_id: Uuid,
    pub partition: i32,
    /// The superseded log has the records from this offset on, in the partition of the same number.
    pub offset: i64,
    /// `false` while the records are being moved.
    pub is_done: bool,
}

/// The numbers are those of Kafka's protocol.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Quota {
    /// By entity type; `None` is the default entity.
    pub entity: BTreeMap<String, Option<String>>,
    pub values: BTreeMap<String, f64>,
}

/// What was on disk when a run ended, or at one sync of a run that follows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Run {
    /// Counts from 1.
    pub number: u64,
    /// When it began to read the source.
    pub time_ms: i64,
    /// Whether it has every record of its topics that the source had at that time.
    pub is_complete: bool,
    #[serde(flatten)]
    pub catalog: Catalog,
    /// By topic, in the order of its partitions.
    pub offsets: BTreeMap<String, Vec<Offsets>>,
    /// With the groups that the source has deleted. No offset is beyond its partition's end.
    pub groups: BTreeMap<String, Group>,
    /// What the run could not read or copy, one sentence each.
    #[serde(rename = "omissions")]
    pub skipped: Vec<String>,
}

impl Run {
    pub fn offsets_of(&self, topic: &str, partition: i32) -> Option<Offsets> {
        self.offsets.get(topic)?.get(usize::try_from(partition).ok()?).copied()
    }
}

/// A partition's log start offset and log end offset.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offsets {
    pub start: i64,
    pub end: i64,
    /// The time of the last run that copied the partition to its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complete_ms: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The offsets of a share group are its start offsets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_share: bool,
    pub offsets: Vec<GroupOffset>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffset {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub metadata: String,
    /// When a run first found this offset. A source does not tell when it was committed.
    pub found_ms: i64,
}

mod uuid_text {
    use klamm_types::Uuid;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(id: &Uuid, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(id)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Uuid, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_keep_the_names_that_earlier_releases_wrote() {
        let topic = json!({
            "id": Uuid::ONE.to_string(), "has_source_id": true, "partitions": 1, "replication_factor": 1, "settings": {},
            "old_line": {"number": 1, "topic": "t", "found_ms": 5, "last_run": 1},
        });
        let written = json!({
            "number": 2, "time_ms": 5, "is_complete": true, "next_producer_id": 0, "leader_epoch": 0,
            "topics": {"old.1.t": topic}, "coordinator_topics": {}, "group_settings": {}, "acls": [], "quotas": [],
            "offsets": {}, "groups": {}, "omissions": ["user anna is not copied"],
        });
        let run: Run = serde_json::from_value(written.clone()).unwrap();
        assert!(!run.catalog.topics["old.1.t"].is_current());
        assert_eq!(serde_json::to_value(run).unwrap(), written);
    }
}
