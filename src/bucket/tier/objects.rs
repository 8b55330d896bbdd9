//! Looks at a partition's objects, for the proof that another copy of their records may be deleted.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use klamm_storage::log_files::Suffix;
use klamm_storage::scan::ScannedBatch;
use klamm_types::{Collect as _, Offset};

use super::manifest::{PartitionKey, RemoteSegment, TierManifest, parts_of};
use super::{CONCURRENT_READS, Tier};
use crate::error::BucketError;
use crate::manifest::{Files, INLINE_BYTES_MAX, Object};
use crate::store::Store;

/// The listing of a partition's folder, sorted by what its manifest says.
pub(super) struct Objects<'a> {
    manifest: &'a TierManifest,
    /// The keys of the records in its segments, by their first offsets.
    records: BTreeMap<i64, &'a String>,
    /// The keys that are neither in a segment nor retired, by segment ID.
    unnamed: BTreeMap<&'a str, Vec<String>>,
}

fn has_records(key: &str) -> bool {
    key.ends_with(Suffix::Log.as_str())
}

impl<'a> Objects<'a> {
    pub(super) fn new(keys: &'a [String], manifest: &'a TierManifest) -> Self {
        let named: HashSet<&str> = manifest.segments.iter().map(|it| it.id.as_str()).collect();
        let mut objects = Self { manifest, records: BTreeMap::new(), unnamed: BTreeMap::new() };
        for (key, (offset, id)) in keys.iter().filter_map(|key| Some((key, parts_of(key)?))) {
            if named.contains(id) {
                objects.records.extend(has_records(key).then_some((offset, key)));
            } else if !manifest.retired.contains_key(id) {
                objects.unnamed.entry(id).or_default().push(key.clone());
            }
        }
        objects
    }

    pub(super) fn unnamed(&self) -> impl Iterator<Item = (&str, &Vec<String>)> {
        self.unnamed.iter().map(|(id, keys)| (*id, keys))
    }

    /// Whether every record in these objects has expired, or is in the manifest's segments.
    pub(super) fn are_redundant(&self, store: &Arc<Store>, keys: &[String]) -> Result<bool, BucketError> {
        if keys.iter().filter_map(|key| parts_of(key)).any(|(offset, _)| offset >= self.manifest.end_offset) {
            return Ok(false);
        }
        let mut named = None;
        // The last object is the most likely to reach beyond the manifest's end.
        for key in keys.iter().rev().filter(|key| has_records(key)) {
            let bytes = read(store, key)?;
            for (batch, bytes) in ScannedBatch::all_in(&bytes) {
                if batch.last_offset.0 >= self.manifest.start_offset
                    && !self.has_batch(store, batch.last_offset, bytes, &mut named)?
                {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// `last_read` is the named object of the call before.
    fn has_batch(
        &self,
        store: &Arc<Store>,
        last_offset: Offset,
        batch: &[u8],
        last_read: &mut Option<(i64, BTreeMap<Offset, Bytes>)>,
    ) -> Result<bool, BucketError> {
        let Some((first_offset, key)) = self.records.range(..=last_offset.0).next_back() else {
            return Ok(false);
        };
        if last_read.as_ref().is_none_or(|(offset, _)| offset != first_offset) {
            let bytes = read(store, key)?;
            let batches =
                ScannedBatch::all_in(&bytes).map(|(it, part)| (it.last_offset, bytes.slice_ref(part)));
            *last_read = Some((*first_offset, batches.collect_map()));
        }
        Ok(last_read
            .as_ref()
            .and_then(|(_, batches)| batches.get(&last_offset))
            .is_some_and(|it| it == batch))
    }
}

/// Empty if the object is gone.
fn read(store: &Arc<Store>, key: &str) -> Result<Bytes, BucketError> {
    let key = key.to_owned();
    Ok(store.run(|store| async move { store.get(&key, None).await })?.map(|it| it.bytes).unwrap_or_default())
}

impl Tier {
    /// The offsets of the first segment that fails [`Self::check_objects`]. To save requests, it checks only the segments whose
    /// total size is wrong in a listing.
    pub fn first_incomplete_segment(
        &self,
        key: &PartitionKey,
        manifest: &TierManifest,
    ) -> Result<Option<Range<Offset>>, BucketError> {
        let folder = key.folder();
        let (objects, _) = self.store.run(|store| async move { store.list(&folder).await })?;
        let mut listed_bytes: HashMap<&str, u64> = HashMap::new();
        for object in &objects {
            *listed_bytes.entry(parts_of(&object.key).unwrap_or_default().1).or_default() += object.bytes;
        }
        for segment in &manifest.segments {
            if listed_bytes.get(segment.id.as_str()) == Some(&object_bytes(segment)) {
                continue;
            }
            let offsets = Offset(segment.base_offset)..Offset(segment.end_offset);
            match self.check_objects(manifest, offsets.clone()) {
                Err(error) if error.is_damage() => {
                    // Retention may have removed it since the manifest was read.
                    let is_named = self.manifest(key)?.is_some_and(|now| {
                        now.deleted_ms.is_none() && now.segments.iter().any(|it| it.id == segment.id)
                    });
                    if is_named {
                        return Ok(Some(offsets));
                    }
                }
                checked => checked?,
            }
        }
        Ok(None)
    }

    /// Checks that the store has every object of the segments with these `offsets`, in its full size. It uses no cache.
    pub fn check_objects(&self, manifest: &TierManifest, offsets: Range<Offset>) -> Result<(), BucketError> {
        let segments = manifest.segments[manifest.slot_of(offsets.start)..].iter();
        let segments: Vec<_> = segments.take_while(|it| it.base_offset < offsets.end.0).cloned().collect();
        self.store.run(|store| async move {
            let list = |segment| objects_of(Arc::clone(&store), segment);
            let lists: Vec<Vec<_>> =
                stream::iter(segments).map(list).buffered(CONCURRENT_READS).try_collect().await?;
            let check = |object| check_size(Arc::clone(&store), object);
            stream::iter(lists.concat()).map(check).buffered(CONCURRENT_READS).try_collect().await
        })
    }
}

/// The total size of a segment's objects. Its list of files contains the small indexes.
fn object_bytes(segment: &RemoteSegment) -> u64 {
    let indexes = [Suffix::OffsetIndex, Suffix::TimeIndex, Suffix::TransactionIndex, Suffix::Snapshot];
    let sizes = indexes.into_iter().filter_map(|suffix| segment.size_of(suffix));
    segment.list.len() + segment.bytes() + sizes.filter(|size| *size > INLINE_BYTES_MAX as u64).sum::<u64>()
}

async fn objects_of(store: Arc<Store>, segment: Arc<RemoteSegment>) -> Result<Vec<Arc<Object>>, BucketError> {
    let list = &segment.list;
    let fetched = store.get(&list.key, None).await?.ok_or_else(|| store.damage(&list.key, "is missing"))?;
    let files: Option<Files> =
        serde_json::from_slice(&fetched.bytes).ok().filter(|_| list.resembles(&fetched.bytes));
    let files = files.ok_or_else(|| store.damage(&list.key, "has changed"))?;
    Ok(files.into_values().flat_map(|file| file.objects).filter(|object| object.len() > 0).collect())
}

async fn check_size(store: Arc<Store>, object: Arc<Object>) -> Result<(), BucketError> {
    match store.get(&object.key, Some(0..1)).await? {
        Some(fetched) if fetched.object_bytes == object.len() => Ok(()),
        Some(_) => Err(store.damage(&object.key, "has changed")),
        None => Err(store.damage(&object.key, "is missing")),
    }
}
