//! The JSON of a backup's catalog and of the lists of its runs. Fields may be added, and unknown ones are ignored.

use std::collections::BTreeMap;

use klamm_config::{CLEANUP_POLICY, CleanupPolicy};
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
    /// Those of `acls` and `quotas` that the source lost together with all its topics. They stay until it has them again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_acls: Vec<Acl>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_quotas: Vec<Quota>,
    /// The IDs of the topics that were being uploaded to the tier beside the backup. Version 0.2.0 did not copy them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tiered_topics: BTreeMap<String, String>,
}

impl Catalog {
    /// The ID of the topic that the groups' offsets for this name belong to.
    pub fn id_of(&self, name: &str) -> Option<Uuid> {
        let tiered = self.tiered_topics.get(name).and_then(|id| id.parse().ok());
        tiered.or_else(|| Some(self.topics.get(name)?.id))
    }

    /// The cuts of a topic, each with its superseded log and that log's name.
    pub fn cuts_of(&self, topic_id: Uuid) -> impl Iterator<Item = (&str, &SupersededLog, &Cut)> {
        let logs = self.topics.iter().filter_map(|(name, topic)| Some((name, topic.superseded.as_ref()?)));
        let cuts = logs.flat_map(|(name, log)| log.cuts().map(move |cut| (name.as_str(), log, cut)));
        cuts.filter(move |(_, _, cut)| cut.topic_id == topic_id)
    }

    /// Whether a partition was emptied after that run, to be copied again.
    pub fn is_recopied_after(&self, run: u64, topic_id: Uuid, partition: i32) -> bool {
        self.cuts_of(topic_id)
            .any(|(_, log, cut)| cut.is_recopy && cut.partition == partition && log.last_run >= run)
    }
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
    /// The settings that apply only in the source's cluster, such as `min.insync.replicas`. A served backup does not have them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub local_settings: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<Gap>,
    /// The empty batches that came from the source, which look like those that a repair leaves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub empty_at_source: Vec<Gap>,
    /// In a superseded log, what a repair had dropped before the cut. Its `.kept` files stay in the partition that was cut.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<Gap>,
    /// Where the copy differs from what the source had, in a way that no run can make up for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defects: Vec<Defect>,
    /// Whether its older records were left to the tier beside the backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_tail: bool,
    /// The number in the names of those folders. A topic that is restored has its ID again, but other folders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tier_created_at: Option<i64>,
    /// Whether the last run could not read the settings. `settings` are then an earlier run's, or else keep every record.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unread_settings: bool,
    /// Whether it is no longer compacted. To empty such a topic, operators change its policy for a while.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_compacted: bool,
    /// The `delete.retention.ms` that the source had before it raised it, until a run has copied the topic to its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier_delete_retention_ms: Option<i64>,
    /// When a run began to copy it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found_ms: Option<i64>,
    /// The partitions from this number on were created between two runs, so all their records should be in the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_new_partition: Option<i32>,
    /// When a run first found that the source no longer has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "old_line")]
    pub superseded: Option<SupersededLog>,
}

impl Topic {
    pub fn is_compacted(&self) -> bool {
        self.settings.get(CLEANUP_POLICY).is_some_and(|value| CleanupPolicy::parse(value).compact)
    }

    /// Whether `settings` include the source's defaults that differ from Kafka's. The versions that lack
    /// `first_new_partition` did not store them.
    pub fn has_inherited_settings(&self) -> bool {
        self.first_new_partition.is_some()
    }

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

/// What a gap has done to the records before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Defect {
    #[serde(flatten)]
    pub gap: Gap,
    #[serde(flatten)]
    pub kind: DefectKind,
    /// The time of the last run before the gap that had copied the partition to its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complete_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum DefectKind {
    /// The marker of a transaction may have been in the gap. An abort marker stands there, so that no later one decides it.
    LostMarker { producer_id: i64, first_offset: i64 },
    /// The topic is compacted, and tombstones may have been in the gap.
    LostTombstones,
}

impl Defect {
    pub fn describe(&self, topic: &str) -> String {
        let Gap { partition, start, end, .. } = self.gap;
        let gap = format!("the gap at offsets {start} to {}", end - 1);
        match self.kind {
            DefectKind::LostMarker { producer_id, first_offset } => format!(
                "{topic}-{partition} has a defect: the transaction of producer {producer_id} from offset {first_offset} \
                 on may have lost its marker in {gap}, and counts as aborted"
            ),
            DefectKind::LostTombstones => format!(
                "{topic}-{partition} has a defect: tombstones may be lost in {gap}, so deleted keys may have values"
            ),
        }
    }
}

/// Marks a topic `old.NUMBER.TOPIC`, which has records that the source has replaced: all those of a topic that was
/// recreated, under its old ID, or those that were cut from partitions.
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
    /// The partitions that one run copies again share a superseded log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_cuts: Vec<Cut>,
}

impl SupersededLog {
    pub fn cuts(&self) -> impl Iterator<Item = &Cut> {
        self.cut.iter().chain(&self.further_cuts)
    }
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
    /// Whether the whole partition is copied again. The source has replaced no record, so its offsets keep their meaning.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_recopy: bool,
    /// The time of the last run that had copied the partition to its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub complete_ms: Option<i64>,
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
    /// What those sentences are about; see [`Run::omissions`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<Omitted>,
    /// The partitions that it could not copy to their ends.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped: Vec<StoppedPartition>,
    /// Whether something that it should have copied could not be read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failed: bool,
    /// The number and the time of the last earlier run that has succeeded, whose list may no longer be kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier_success: Option<(u64, i64)>,
    /// Its `TOPIC` arguments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub selected: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded: Vec<String>,
    /// The time since the previous run, without those of a wrong clock that has returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_jump: Option<ClockJump>,
}

/// A step between the times of two runs that a wrong clock would explain. The later runs store it until the clock has returned
/// or is trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockJump {
    pub from_ms: i64,
    pub to_ms: i64,
    /// That of the run before the step.
    pub interval_ms: Option<i64>,
    /// The time to keep at the step, for later runs without `--keep`.
    pub keep_ms: i64,
}

impl ClockJump {
    /// Such a jump suspends `--keep`.
    pub fn is_forward(&self) -> bool {
        self.to_ms > self.from_ms
    }

    /// The later of `time_ms` and what the clock would show without the jump.
    pub fn latest_ms(&self, time_ms: i64) -> i64 {
        time_ms.max(self.from_ms.saturating_add(time_ms.saturating_sub(self.to_ms).max(1)))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoppedPartition {
    pub topic: String,
    pub partition: i32,
    pub error: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omitted {
    pub kind: OmittedKind,
    /// Empty if all of this kind are meant.
    pub name: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OmittedKind {
    Topic,
    TopicSettings,
    User,
    #[default]
    #[serde(other)]
    Other,
}

impl Run {
    /// Each sentence of `skipped`, with its subject.
    pub fn omissions(&self) -> impl Iterator<Item = (&Omitted, &str)> {
        self.omitted.iter().zip(self.skipped.iter().map(String::as_str))
    }

    pub fn has_succeeded(&self) -> bool {
        self.is_complete && !self.has_failed
    }

    /// The number and the time of this run if it has succeeded, or else of the last one that has.
    pub fn last_success(&self) -> Option<(u64, i64)> {
        self.has_succeeded().then_some((self.number, self.time_ms)).or(self.earlier_success)
    }

    pub fn offsets_of(&self, topic: &str, partition: i32) -> Option<Offsets> {
        self.offsets.get(topic)?.get(usize::try_from(partition).ok()?).copied()
    }
}

/// A partition's log start offset and log end offset.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offsets {
    pub start: i64,
    pub end: i64,
    /// Where the source's deletions had ended, if that was known and above `start`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_start: Option<i64>,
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
        assert_eq!(serde_json::to_value(&run).unwrap(), written);
        let run = Run { earlier_success: Some((1, 2)), ..run }.upgrade();
        let anna = Omitted { kind: OmittedKind::User, name: "anna".to_owned() };
        assert_eq!(Vec::from_iter(run.omissions()), [(&anna, "user anna is not copied")]);
        assert_eq!(run.interval_ms, Some(3));
    }
}
