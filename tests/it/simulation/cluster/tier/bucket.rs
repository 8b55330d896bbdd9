//! The objects in the store, and what must be true after each write. It reads them by the layout in the manual.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use bytes::Bytes;
use klamm_bucket::PartitionKey;
use klamm_record::{BatchBuilder, Compression};
use klamm_types::{TopicName, TopicPartition, Uuid};
use object_store::PutMode;
use serde_json::Value;

use crate::simulation::cluster::flaw::Flaw;
use crate::simulation::cluster::replica::{Record, chain};
use crate::simulation::cluster::world::{PARTITIONS, TOPIC, World};

pub const URL: &str = "s3://b/p";
pub const MANIFEST: &str = "manifest.json";
/// A batch ends with the value of its record, and the count of that record's headers.
const VALUE_BYTES: usize = 12;

#[derive(Debug)]
pub enum Write {
    Put(String, Bytes),
    Delete(String),
}

#[derive(Default)]
pub struct Bucket {
    objects: BTreeMap<String, Bytes>,
    /// By their folders.
    pub partitions: BTreeMap<String, Stored>,
    pub away_until: i64,
}

/// What the manifest of a partition says.
#[derive(Default)]
pub struct Stored {
    leader_epoch: i64,
    start: i64,
    /// From offset 0 on, also those that have expired.
    pub records: Vec<Record>,
    /// The IDs of its segments.
    segments: BTreeSet<String>,
    retired: BTreeSet<String>,
}

pub fn key_of(topic_id: Uuid, partition: usize) -> PartitionKey {
    PartitionKey::new(&TopicPartition::new(TopicName::new(TOPIC).unwrap(), partition as i32), topic_id, 0)
}

pub fn folder_of(key: &PartitionKey) -> String {
    format!("p/tiered/{key}")
}

/// The folder, the offset, the segment ID and the extension in the key of a segment's object.
fn parts_of(key: &str) -> Option<[&str; 4]> {
    let (folder, name) = key.rsplit_once('/')?;
    let [offset, id, extension] = name.split('.').collect::<Vec<_>>().try_into().ok()?;
    Some([folder, offset, id, extension])
}

pub fn batch_of(offset: i64, record: &Record) -> Vec<u8> {
    let value = [&record.epoch.to_be_bytes()[..], &record.value.to_be_bytes()].concat();
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.append(0, None, Some(&value), []);
    let mut bytes = builder.build().unwrap().to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes
}

impl Bucket {
    pub fn keys(&self, prefix: &str) -> Vec<String> {
        self.objects.keys().filter(|key| key.starts_with(prefix)).cloned().collect()
    }

    pub fn folders(&self) -> BTreeSet<String> {
        self.objects.keys().map(|key| key.rsplit_once('/').unwrap().0.to_owned()).collect()
    }

    fn is_in_segment(&self, key: &str) -> bool {
        parts_of(key).is_some_and(|[folder, _, id, _]| {
            self.partitions.get(folder).is_some_and(|stored| stored.segments.contains(id))
        })
    }

    pub fn has_garbage(&self, folder: &str) -> bool {
        let is_retired = |id: &str| self.partitions.get(folder).is_some_and(|it| it.retired.contains(id));
        let is_garbage = |key: &String| {
            parts_of(key).is_some_and(|[_, offset, id, _]| {
                !self.is_in_segment(key) && !is_retired(id) && !self.reaches_beyond_end(folder, offset, id)
            })
        };
        self.keys(&format!("{folder}/")).iter().any(is_garbage)
    }

    /// Such an upload is kept: it could be a segment that the manifest has lost.
    fn reaches_beyond_end(&self, folder: &str, offset: &str, id: &str) -> bool {
        let batch_bytes = |log: &Bytes| 12 + u32::from_be_bytes(log[8..12].try_into().unwrap()) as usize;
        let log = self.objects.get(&format!("{folder}/{offset}.{id}.log"));
        let end = offset.parse::<usize>().unwrap() + log.map_or(1, |log| log.len() / batch_bytes(log));
        end > self.partitions.get(folder).map_or(0, |stored| stored.records.len())
    }

    /// Adds the records of a segment that a manifest names.
    fn read_segment(&self, folder: &str, segment: &Value, records: &mut Vec<Record>) -> Result<(), String> {
        let [base, end] = ["base_offset", "end_offset"].map(|name| segment[name].as_i64().unwrap());
        let object = |extension: &str| {
            let key = format!("{folder}/{base:020}.{}.{extension}", segment["id"].as_str().unwrap());
            self.objects.get(&key).ok_or(format!("the manifest names {key}, which is missing"))
        };
        let (_, log) = (object("json")?, object("log")?);
        if base != records.len() as i64 {
            return Err(format!(
                "the tier has lost records: a segment from {base} on follows {}",
                records.len()
            ));
        }
        for batch in log.chunks(log.len() / (end - base) as usize) {
            let (epoch, value) = batch[batch.len() - VALUE_BYTES - 1..][..VALUE_BYTES].split_at(4);
            let epoch = i32::from_be_bytes(epoch.try_into().unwrap());
            let value = u64::from_be_bytes(value.try_into().unwrap());
            let chain = chain(records.last().map_or(0, |last| last.chain), epoch, value);
            records.push(Record { epoch, is_whole: true, value, chain });
        }
        Ok(())
    }

    fn follow(&self, folder: &str, manifest: &Value, stored: &mut Stored) -> Result<(), String> {
        let [leader_epoch, start, end] =
            ["leader_epoch", "start_offset", "end_offset"].map(|name| manifest[name].as_i64().unwrap());
        if !manifest["deleted_ms"].is_null() {
            return Err("a topic that exists is marked as deleted".to_owned());
        }
        if end < stored.records.len() as i64 {
            return Err(format!(
                "the tier has lost records: it ends at {end}, after {}",
                stored.records.len()
            ));
        }
        if leader_epoch < stored.leader_epoch || start < stored.start {
            return Err(format!("a former leader has replaced the manifest, in epoch {leader_epoch}"));
        }
        let known = std::mem::take(&mut stored.segments);
        for segment in manifest["segments"].as_array().unwrap() {
            let id = segment["id"].as_str().unwrap().to_owned();
            if !known.contains(&id) {
                self.read_segment(folder, segment, &mut stored.records)?;
            }
            stored.segments.insert(id);
        }
        stored.retired = manifest["retired"].as_object().unwrap().keys().cloned().collect();
        (stored.leader_epoch, stored.start) = (leader_epoch, start);
        Ok(())
    }
}

impl World {
    /// The partition with this folder, unless its topic has been deleted.
    pub fn partition_in(&self, folder: &str) -> Option<usize> {
        let topic_id = self.agreed.newest().topic(TOPIC)?.id;
        (0..PARTITIONS).find(|partition| folder_of(&key_of(topic_id, *partition)) == folder)
    }

    /// A hash of the content, as in S3.
    fn e_tag(&self, bytes: &Bytes) -> String {
        let mut hasher = DefaultHasher::new();
        match serde_json::from_slice(bytes).ok().filter(|_| self.flaw == Some(Flaw::KeepsManifestNumber)) {
            Some(Value::Object(mut fields)) => {
                fields.retain(|name, _| name != "number" && name != "crc32c");
                Value::Object(fields).to_string().hash(&mut hasher);
            }
            _ => bytes.hash(&mut hasher),
        }
        hasher.finish().to_string()
    }

    pub fn get_object(&self, key: &str) -> Option<(Bytes, String)> {
        self.bucket.objects.get(key).map(|bytes| (bytes.clone(), self.e_tag(bytes)))
    }

    /// Returns the new ETag, or `None` if the condition does not hold.
    pub fn put_manifest(&mut self, key: &str, bytes: Bytes, mode: &PutMode) -> Option<String> {
        let current = self.get_object(key).map(|(_, e_tag)| e_tag);
        let holds = match mode {
            PutMode::Overwrite => true,
            PutMode::Create => current.is_none(),
            PutMode::Update(known) => current == known.e_tag,
        };
        if !holds && self.flaw != Some(Flaw::ReplacesUnconditionally) {
            return None;
        }
        let folder = key.rsplit_once('/').unwrap().0;
        let mut stored = self.bucket.partitions.remove(folder).unwrap_or_default();
        if let Some(partition) = self.partition_in(folder) {
            let followed = self.bucket.follow(folder, &serde_json::from_slice(&bytes).unwrap(), &mut stored);
            followed.unwrap_or_else(|why| self.broken(&format!("{folder}: {why}")));
            self.check_committed(partition, &stored.records);
            let (epoch, offsets) = (stored.leader_epoch, stored.start..stored.records.len() as i64);
            self.note(|| format!("the tier of {TOPIC}-{partition} has {offsets:?}, in epoch {epoch}"));
        }
        self.bucket.partitions.insert(folder.to_owned(), stored);
        let e_tag = self.e_tag(&bytes);
        self.bucket.objects.insert(key.to_owned(), bytes);
        Some(e_tag)
    }

    fn check_committed(&self, partition: usize, records: &[Record]) {
        let committed = &self.truths.last().unwrap().1[partition].committed;
        if let Some(last) = records.last().filter(|_| self.tracks_commits())
            && committed.get(records.len() - 1) != Some(last)
        {
            self.broken(&format!("the tier of partition {partition} has records that were not committed"));
        }
    }

    pub fn apply_writes(&mut self, writes: Vec<Write>) {
        for write in writes {
            match write {
                Write::Put(key, bytes) => {
                    for key in self.keys_replaced_by(&key) {
                        self.change_object(key, Some(bytes.clone()));
                    }
                    self.change_object(key, Some(bytes));
                }
                Write::Delete(key) => self.change_object(key, None),
            }
        }
    }

    /// Without a segment ID, the keys with the same offset and extension would be one.
    fn keys_replaced_by(&self, key: &str) -> Vec<String> {
        let Some([folder, offset, _, "log"]) = parts_of(key).filter(|_| self.flaw == Some(Flaw::ReusesKeys))
        else {
            return Vec::new();
        };
        self.bucket
            .keys(&format!("{folder}/{offset}."))
            .into_iter()
            .filter(|it| it.ends_with(".log"))
            .collect()
    }

    fn change_object(&mut self, key: String, bytes: Option<Bytes>) {
        let is_needed = self.bucket.is_in_segment(&key) || key.ends_with(MANIFEST);
        let is_live = self.partition_in(key.rsplit_once('/').unwrap().0).is_some();
        if is_needed && is_live && self.bucket.objects.get(&key) != bytes.as_ref() {
            let fate = if bytes.is_some() { "has changed" } else { "is missing" };
            self.broken(&format!("the manifest names {key}, which {fate}"));
        }
        match bytes {
            Some(bytes) => self.bucket.objects.insert(key, bytes),
            None => self.bucket.objects.remove(&key),
        };
    }
}
