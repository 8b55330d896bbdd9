//! Writes the groups as the records that a broker's coordinators load, into `__consumer_offsets` and
//! `__share_group_state`.
//!
//! A log gets the records that have changed. When a key has gone, or the log has grown well beyond its current records,
//! all of them are written to a new segment and the older segments are deleted.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher as _, RandomState};

use bytes::Bytes;
use klamm_coordinator::share::ShareKey;
use klamm_coordinator::share::state::{Change, State, StateRecord};
use klamm_coordinator::{GroupRecord, group_partition};
use klamm_log_reader::backup::{Catalog, Group, Topic};
use klamm_protocol::messages::offset_commit_key::OffsetCommitKey;
use klamm_protocol::messages::offset_commit_value::OffsetCommitValue;
use klamm_protocol::messages::share_group_state_partition_metadata_key::ShareGroupStatePartitionMetadataKey;
use klamm_protocol::messages::share_group_state_partition_metadata_value::{
    ShareGroupStatePartitionMetadataValue, TopicPartitionsInfo,
};
use klamm_record::{BatchBuilder, Compression, DecompressionLimits, Scratch, batches};
use klamm_types::{
    Collect as _, LeaderEpoch, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TopicName, TopicPartition, Uuid, random,
};

use super::Store;
use super::logs::{Slot, partitions_of};
use crate::{Context as _, CopyError};

const OFFSETS_SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("compression.type", "producer"), ("segment.bytes", "104857600")];
const SHARE_SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "delete"),
    ("compression.type", "producer"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
    ("segment.bytes", "104857600"),
];
const BATCH_BYTES: usize = 256 << 10;
/// A log is rewritten once it is larger than this, and than four times its current records.
const REWRITE_BYTES_MIN: u64 = 256 << 10;
/// Or once it has more segments than this. They are rolled for their age, however small they are.
const SEGMENTS_MAX: usize = 2;
const RENEWAL_INTERVAL_MS: i64 = 3_600_000;

type Record = (Bytes, Bytes);

/// For each log that was read, the hash of the last value by the hash of its key.
#[derive(Default)]
pub(super) struct CoordinatorLogs {
    hasher: RandomState,
    written: HashMap<TopicPartition, HashMap<u64, u64>>,
}

impl Store {
    /// Durable on return. The records that the offsets point to must be synced.
    pub(super) fn write_groups(&mut self) -> Result<(), CopyError> {
        let offsets = self.groups.0.values().flat_map(|group| &group.offsets);
        self.reserve(0, offsets.map(|offset| offset.leader_epoch).max().unwrap_or(0))?;
        self.add_coordinator_topics()?;
        let mut groups = self.groups.within(|offset| {
            let partition = TopicPartition::new(TopicName::new(&offset.topic).ok()?, offset.partition);
            Some(self.logs.get(&partition).ok()?.log.log_end_offset().0)
        });
        // The offsets of a topic that is only in the tier stay in the lists of the runs.
        groups.retain(|offset| self.catalog.topics.contains_key(&offset.topic));
        // A share group must not be loaded without its state.
        let mut has_changed = false;
        for name in [SHARE_STATE_TOPIC, OFFSETS_TOPIC] {
            let Some(topic) = self.catalog.coordinator_topics.get(name) else { continue };
            let partitions = partitions_of(name, topic)?;
            let mut states = match name {
                SHARE_STATE_TOPIC => share_states(&groups.0, &self.catalog, topic.partitions)?,
                _ => BTreeMap::new(),
            };
            for partition in &partitions {
                let mut records = states.remove(&partition.partition).unwrap_or_default();
                let is_here = |id: &str| {
                    name == OFFSETS_TOPIC && group_partition(id, topic.partitions) == partition.partition
                };
                for (id, group) in groups.0.iter().filter(|(id, _)| is_here(id)) {
                    records.extend(group_records(id, group, &self.catalog, self.now_ms)?);
                }
                let slot = self.logs.get_mut(partition)?;
                let written = self.coordinator_logs.write(slot, &records, self.now_ms);
                has_changed |= written.context(|| format!("cannot write {partition}"))?;
            }
            if std::mem::take(&mut has_changed) {
                self.logs.sync(self.now_ms)?;
            }
        }
        Ok(())
    }

    fn add_coordinator_topics(&mut self) -> Result<(), CopyError> {
        let needed = [
            (OFFSETS_TOPIC, &OFFSETS_SETTINGS[..], !self.groups.0.is_empty()),
            (SHARE_STATE_TOPIC, &SHARE_SETTINGS[..], self.groups.0.values().any(|group| group.is_share)),
        ];
        for (name, settings, is_needed) in needed {
            if is_needed && !self.catalog.coordinator_topics.contains_key(name) {
                let topic = Topic {
                    id: random::id(),
                    partitions: self.settings.coordinator_partitions,
                    replication_factor: 1,
                    settings: settings
                        .iter()
                        .map(|&(key, value)| (key.to_owned(), value.to_owned()))
                        .collect_map(),
                    ..Topic::default()
                };
                let mut catalog = self.catalog.clone();
                catalog.coordinator_topics.insert(name.to_owned(), topic);
                self.update(catalog)?;
            }
        }
        Ok(())
    }
}

impl CoordinatorLogs {
    /// Makes `records` the content of the log. Returns whether that changed it.
    fn write(&mut self, slot: &mut Slot, records: &[Record], now_ms: i64) -> Result<bool, CopyError> {
        let written = match self.written.remove(slot.log.partition()) {
            Some(written) => written,
            None => self.read(slot)?,
        };
        let hashes =
            |(key, value): &Record| (self.hasher.hash_one(&key[..]), self.hasher.hash_one(&value[..]));
        let desired: HashMap<u64, u64> = records.iter().map(hashes).collect();
        let has_changed = desired != written;
        if has_changed {
            let bytes: usize = records.iter().map(|(key, value)| key.len() + value.len()).sum();
            let rewrites = written.keys().any(|key| !desired.contains_key(key))
                || slot.log.segment_count() > SEGMENTS_MAX
                || slot.log.size_bytes() > REWRITE_BYTES_MIN.max(4 * bytes as u64);
            if rewrites {
                slot.log.roll(now_ms)?;
                slot.pending_start = slot.log.log_end_offset();
            }
            let is_new = |record: &&Record| {
                let (key, value) = hashes(record);
                rewrites || written.get(&key) != Some(&value)
            };
            append(slot, records.iter().filter(is_new), now_ms)?;
        }
        self.written.insert(slot.log.partition().clone(), desired);
        Ok(has_changed)
    }

    fn read(&self, slot: &Slot) -> Result<HashMap<u64, u64>, CopyError> {
        let mut found = HashMap::new();
        let mut scratch = Scratch::new();
        let mut cursor = slot.reader().cursor(slot.start());
        while let Some(bytes) = cursor.read(BATCH_BYTES, slot.log.log_end_offset())? {
            for batch in batches(&bytes) {
                let batch = batch?;
                let mut records = batch.records(&DecompressionLimits::default(), &mut scratch)?;
                while let Some(record) = records.next() {
                    let record = record?;
                    let [key, value] =
                        [record.key, record.value].map(|it| self.hasher.hash_one(it.unwrap_or_default()));
                    found.insert(key, value);
                }
            }
        }
        Ok(found)
    }
}

fn append<'a>(
    slot: &mut Slot,
    records: impl Iterator<Item = &'a Record>,
    now_ms: i64,
) -> Result<(), CopyError> {
    let mut batch = BatchBuilder::new(Compression::NONE);
    let mut records = records.peekable();
    while let Some((key, value)) = records.next() {
        batch.append(now_ms, Some(key), Some(value), []);
        if batch.size_estimate() >= BATCH_BYTES || records.peek().is_none() {
            batch.set_position(slot.log.log_end_offset(), LeaderEpoch(0));
            slot.append(&batch.build()?, now_ms)?;
        }
    }
    Ok(())
}

fn topic_id(catalog: &Catalog, topic: &str) -> Uuid {
    catalog.topics.get(topic).map(|topic| topic.id).unwrap_or_default()
}

/// The commit time from which a broker counts an offset's retention. It follows the present in steps, so that most rounds write
/// nothing for an unchanged offset.
fn renewed_ms(found_ms: i64, now_ms: i64) -> i64 {
    now_ms - now_ms.saturating_sub(found_ms) % RENEWAL_INTERVAL_MS
}

/// The records of a group without members, as an offset reset leaves them.
fn group_records(id: &str, group: &Group, catalog: &Catalog, now_ms: i64) -> Result<Vec<Record>, CopyError> {
    let mut records = Vec::new();
    if group.is_share {
        let topics = group.offsets.chunk_by(|one, other| one.topic == other.topic).map(|offsets| {
            TopicPartitionsInfo {
                topic_id: topic_id(catalog, &offsets[0].topic),
                topic_name: offsets[0].topic.as_str().into(),
                partitions: offsets.iter().map(|offset| offset.partition).collect(),
                ..Default::default()
            }
        });
        let value = ShareGroupStatePartitionMetadataValue {
            initialized_topics: topics.collect(),
            ..Default::default()
        };
        records.push(GroupRecord::from((
            ShareGroupStatePartitionMetadataKey { group_id: id.into() },
            Some(value),
        )));
    } else {
        records.extend(group.offsets.iter().map(|offset| {
            let key = OffsetCommitKey {
                group: id.into(),
                topic: offset.topic.as_str().into(),
                partition: offset.partition,
            };
            let value = OffsetCommitValue {
                offset: offset.offset,
                leader_epoch: offset.leader_epoch,
                metadata: offset.metadata.as_str().into(),
                commit_timestamp: renewed_ms(offset.found_ms, now_ms),
                topic_id: topic_id(catalog, &offset.topic),
                ..Default::default()
            };
            GroupRecord::from((key, Some(value)))
        }));
    }
    let encoded =
        records.iter().map(|record| record.encode().map(|(key, value)| (key, value.unwrap_or_default())));
    Ok(encoded.collect::<Result<_, _>>()?)
}

/// By partition of `__share_group_state`.
fn share_states(
    groups: &BTreeMap<String, Group>,
    catalog: &Catalog,
    partitions: i32,
) -> Result<BTreeMap<i32, Vec<Record>>, CopyError> {
    let mut states: BTreeMap<i32, Vec<Record>> = BTreeMap::new();
    for (id, group) in groups.iter().filter(|(_, group)| group.is_share) {
        for offset in &group.offsets {
            let topic_id = topic_id(catalog, &offset.topic);
            let key = ShareKey { group: id.as_str().into(), topic_id, partition: offset.partition };
            let number = group_partition(&key.to_string(), partitions);
            let change = Change::Snapshot {
                snapshot_epoch: 0,
                created_ms: offset.found_ms,
                written_ms: offset.found_ms,
                state: State { leader_epoch: 0, ..State::initial(0, offset.offset) },
            };
            let (key, value) = StateRecord { key, change }.encode()?;
            states.entry(number).or_default().push((key, value.unwrap_or_default()));
        }
    }
    Ok(states)
}
