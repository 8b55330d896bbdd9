//! The format of a partition in the tier.
//!
//! ```text
//! PREFIX/tiered/
//!   cluster.json                                      the ID of the only cluster that may write
//!   orders-0.TOPIC_ID/
//!     manifest.json                                   the only object that is ever replaced
//!     00000000000000003001.SEGMENT_ID.json            the files of one segment
//!     00000000000000003001.SEGMENT_ID.log             whole batches of that segment, from this offset on
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use klamm_storage::epochs_to_append;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_types::{LeaderEpoch, Offset, TopicPartition, Uuid};
use serde::{Deserialize, Serialize};

pub use crate::address::TIER_FOLDER;
use crate::manifest::Object;

/// A partition's folder in the tier.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionKey {
    pub partition: TopicPartition,
    pub topic_id: Uuid,
    /// A restore can create a topic with the ID of a deleted one. This is its metadata offset, or else 0.
    pub created_at: i64,
}

impl PartitionKey {
    pub fn new(partition: &TopicPartition, topic_id: Uuid, created_at: i64) -> Self {
        Self { partition: partition.clone(), topic_id, created_at }
    }

    /// From the name of its folder.
    pub fn parse(name: &str) -> Option<Self> {
        let (name, created_at) = name.split_once('+').unwrap_or((name, "0"));
        let (partition, topic_id) = name.rsplit_once('.')?;
        Some(Self {
            partition: TopicPartition::from_dir_name(partition)?,
            topic_id: topic_id.parse().ok()?,
            created_at: created_at.parse().ok()?,
        })
    }

    pub(super) fn folder(&self) -> String {
        format!("{TIER_FOLDER}/{self}")
    }

    pub(crate) fn manifest_key(&self) -> String {
        format!("{}/manifest.json", self.folder())
    }
}

impl fmt::Display for PartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.partition, self.topic_id)?;
        if self.created_at == 0 { Ok(()) } else { write!(f, "+{}", self.created_at) }
    }
}

/// What a restore needs to create the topic again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TieredTopic {
    pub partitions: usize,
    pub replication_factor: usize,
    pub settings: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct TierManifest {
    pub(super) klamm_bucket: u64,
    /// Rises with every replacement. An ETag is a hash of the content, so equal content would let a former writer in.
    pub number: u64,
    /// Of the last leader that has claimed it.
    pub leader_epoch: i32,
    /// That leader's process.
    pub writer: String,
    /// The incarnation ID of the broker that has last claimed or marked it. Version 0.2.0 and `klamm tier unlock` leave none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
    /// How often the topic's tiering had ended before that claim.
    #[serde(default)]
    pub endings: i32,
    /// The topic existed at this offset of the cluster's metadata.
    pub metadata_offset: i64,
    pub topic: TieredTopic,
    /// The log start offset. The first segment may begin before it.
    pub start_offset: i64,
    pub end_offset: i64,
    /// Each leader epoch with its first offset.
    pub epochs: Vec<(i32, i64)>,
    /// Contiguous, up to `end_offset`.
    pub segments: Vec<Arc<RemoteSegment>>,
    /// The IDs of expired segments whose objects remain, with the times of their expiry.
    pub retired: BTreeMap<String, i64>,
    /// When a broker found that the topic was deleted, or is no longer tiered.
    pub deleted_ms: Option<i64>,
    /// Of the object, as it was read.
    #[serde(skip)]
    pub(crate) etag: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RemoteSegment {
    /// Random, and in the keys of all its objects.
    pub(super) id: String,
    pub base_offset: i64,
    pub end_offset: i64,
    /// -1 if no batch has a timestamp.
    pub max_timestamp_ms: i64,
    pub modified_ms: i64,
    /// The lowest first offset in its transaction index.
    pub first_aborted_offset: Option<i64>,
    /// Of its last batch. Two logs that a disk image has parted may agree in their leader epochs.
    pub last_crc: Option<u32>,
    /// Start and end offsets that cover its empty batches in place of lost records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub emptied: Vec<(i64, i64)>,
    /// The sizes of its files, by extension.
    pub(super) sizes: BTreeMap<String, u64>,
    /// Its [`Files`](crate::manifest::Files).
    pub(super) list: Arc<Object>,
}

impl RemoteSegment {
    pub fn bytes(&self) -> u64 {
        self.size_of(Suffix::Log).unwrap_or(0)
    }

    pub(crate) fn size_of(&self, suffix: Suffix) -> Option<u64> {
        self.sizes.get(&suffix.as_str()[1..]).copied()
    }

    pub(crate) fn file_name(&self, suffix: Suffix) -> String {
        name_of(self.base_offset..self.end_offset, suffix)
    }
}

/// A segment has the producer snapshot at its end.
pub(super) fn name_of(offsets: Range<i64>, suffix: Suffix) -> String {
    file_name(Offset(if suffix == Suffix::Snapshot { offsets.end } else { offsets.start }), suffix)
}

/// The offset and the segment ID in the key of an object.
pub(super) fn parts_of(key: &str) -> Option<(i64, &str)> {
    let (offset, rest) = key.rsplit('/').next()?.split_once('.')?;
    Some((offset.parse().ok()?, rest.split_once('.')?.0))
}

impl TierManifest {
    /// The size of its segments.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes()).sum()
    }

    /// Whether it names any object.
    pub fn has_objects(&self) -> bool {
        !(self.segments.is_empty() && self.retired.is_empty())
    }

    /// Whether it is all that a sweep has left.
    pub fn is_swept(&self) -> bool {
        self.deleted_ms.is_some() && !self.has_objects()
    }

    /// The index of the first segment that ends after `offset`.
    pub fn slot_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.end_offset <= offset.0)
    }

    pub fn leader_epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        self.epochs.iter().map(|&(epoch, offset)| (LeaderEpoch(epoch), Offset(offset))).collect()
    }

    /// Retires the segments that end at or before `start`. If that is beyond the end, the next segment begins there.
    pub fn advance_start(&mut self, start: Offset, now_ms: i64) {
        self.start_offset = self.start_offset.max(start.0);
        self.end_offset = self.end_offset.max(start.0);
        let expired = self.slot_of(start);
        self.retired.extend(self.segments.drain(..expired).map(|segment| (segment.id.clone(), now_ms)));
        let holder = self.epochs.partition_point(|(_, offset)| *offset <= start.0).saturating_sub(1);
        self.epochs.drain(..if self.segments.is_empty() { self.epochs.len() } else { holder });
        if let Some((_, first)) = self.epochs.first_mut() {
            *first = self.start_offset.max(*first);
        }
    }

    /// Adds the segment that follows the end. `epochs` are those of the log that it comes from.
    pub fn append(&mut self, segment: RemoteSegment, epochs: &[(LeaderEpoch, Offset)]) {
        let is_next = segment.base_offset == self.end_offset
            || (self.segments.is_empty() && segment.base_offset < self.end_offset);
        assert!(
            is_next && segment.end_offset > self.end_offset,
            "{segment:?} does not follow {}",
            self.end_offset
        );
        let latest = self.epochs.last().map(|(epoch, _)| LeaderEpoch(*epoch));
        let added = epochs_to_append(epochs, Offset(self.end_offset)..Offset(segment.end_offset), latest);
        self.epochs.extend(added.iter().map(|(epoch, start)| (epoch.0, start.0)));
        self.end_offset = segment.end_offset;
        self.segments.push(Arc::new(segment));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_names_its_partition_whatever_the_topic() {
        for (name, created_at) in [("a.b-c.-7", 0), ("t-0", 12)] {
            let partition = TopicPartition::from_dir_name(name).unwrap();
            let key = PartitionKey { partition, topic_id: Uuid([0xfb; 16]), created_at };
            assert_eq!(PartitionKey::parse(&key.to_string()), Some(key));
        }
        assert_eq!(parts_of("tiered/a.b-0.id/00000000000000000003.ab12.log"), Some((3, "ab12")));
        assert_eq!(parts_of("tiered/a.b-0.id/manifest.json"), None);
    }
}
