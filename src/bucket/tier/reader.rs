//! A partition's segments in the tier, as one manifest names them. A segment's list of files is fetched at its first read.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use klamm_storage::checkpoint::{
    LEADER_EPOCH_FILE, PARTITION_METADATA_FILE, render_epochs, render_partition_metadata,
};
use klamm_storage::disk::ReadFile;
use klamm_storage::log_files::{Suffix, file_name, parse_file_name};
use klamm_storage::source::{SegmentFile, SegmentSource};
use klamm_storage::{AbortedTransaction, StorageError, transaction_index};
use klamm_types::Offset;

use super::manifest::{PartitionKey, RemoteSegment, TIER_FOLDER, TierManifest};
use super::{CLUSTER_KEY, Tier, read_manifest};
use crate::cache::{Block, Found};
use crate::error::BucketError;
use crate::failures::Failures;
use crate::manifest::{BLOCK_BYTES, Files};
use crate::store::Store;

const LISTS_MAX: usize = 256;
/// More than the cache ever fetches ahead for one log.
const BLOCKS_AHEAD_MAX: usize = 64;
const LISTS_AHEAD_MAX: usize = 16;
/// Until a reader has shown that it goes on.
const FIRST_BYTES_AHEAD: u64 = 4 * BLOCK_BYTES;

#[derive(Debug, Clone)]
pub struct RemoteLog {
    tier: Arc<Tier>,
    key: Arc<PartitionKey>,
    manifest: Arc<TierManifest>,
    /// The segments that it shows.
    slots: Range<usize>,
    location: Arc<Path>,
    /// Set for a command.
    failures: Option<Arc<Failures>>,
}

/// A partition's folder, with its manifest or the damage to that.
pub(crate) type Surveyed = (PartitionKey, Result<Arc<TierManifest>, BucketError>);

/// `None` if the folder has just been removed.
async fn survey(store: &Store, key: PartitionKey) -> Result<Option<Surveyed>, BucketError> {
    let mut read = read_manifest(store, &key).await;
    if matches!(read, Ok(None)) {
        if store.list(&key.folder()).await?.0.is_empty() {
            return Ok(None);
        }
        read = read_manifest(store, &key).await;
    }
    match read {
        Err(error) if !error.is_damage() => Err(error),
        read => {
            let missing = || store.damage(&key.manifest_key(), "is missing");
            let manifest = read.and_then(|it| Ok(it.ok_or_else(missing)?.0));
            Ok(Some((key, manifest)))
        }
    }
}

impl Tier {
    pub fn log(self: &Arc<Self>, key: &PartitionKey, manifest: Arc<TierManifest>) -> RemoteLog {
        RemoteLog {
            tier: Arc::clone(self),
            location: self.url().join(TIER_FOLDER).join(key.partition.to_string()).into(),
            key: Arc::new(key.clone()),
            slots: 0..manifest.segments.len(),
            manifest,
            failures: None,
        }
    }

    /// Whether it has the object that names its cluster, and the partitions that have objects.
    pub(crate) async fn folders_in(store: &Store) -> Result<(bool, Vec<PartitionKey>), BucketError> {
        let (objects, folders) = store.list(TIER_FOLDER).await?;
        let keys = folders.iter().filter_map(|name| PartitionKey::parse(name));
        Ok((objects.iter().any(|object| object.key == CLUSTER_KEY), keys.collect()))
    }

    /// Reads the manifests of many partitions at a time. Damage to one of them is no failure.
    pub fn survey(&self, keys: Vec<PartitionKey>) -> Result<Vec<Surveyed>, BucketError> {
        let found = self.read_each(keys, |store, key| async move { survey(&store, key).await })?;
        Ok(found.into_iter().flatten().collect())
    }

    fn files(&self, segment: &RemoteSegment) -> Result<Arc<Files>, BucketError> {
        if let Some((_, files)) = self.lists.lock().iter().rfind(|(id, _)| *id == segment.id) {
            return Ok(Arc::clone(files));
        }
        let parsed = serde_json::from_slice(&self.cache.read_whole(&segment.list)?);
        let invalid = |error| self.store.damage(&segment.list.key, format!("is no list of files: {error}"));
        let files: Arc<Files> = Arc::new(parsed.map_err(invalid)?);
        let mut lists = self.lists.lock();
        lists.push_back((segment.id.clone(), Arc::clone(&files)));
        if lists.len() > LISTS_MAX {
            lists.pop_front();
        }
        Ok(files)
    }

    /// Lets later reads ask the store again.
    pub fn forget_failures(&self) {
        self.cache.forget_failures();
    }
}

impl RemoteLog {
    pub fn key(&self) -> &PartitionKey {
        &self.key
    }

    pub fn manifest(&self) -> &Arc<TierManifest> {
        &self.manifest
    }

    /// The same log for a command, which names it `location`.
    pub(crate) fn shown_at(self, location: &Path, failures: &Arc<Failures>) -> Self {
        Self { location: location.into(), failures: Some(Arc::clone(failures)), ..self }
    }

    /// The log of one segment, by its index in the manifest.
    #[must_use]
    pub fn only(&self, slot: usize) -> Self {
        Self { slots: slot..slot + 1, ..self.clone() }
    }

    fn shown(&self) -> &[Arc<RemoteSegment>] {
        &self.manifest.segments[self.slots.clone()]
    }

    /// The names of the files of its segments.
    fn files(&self) -> impl Iterator<Item = String> {
        self.shown().iter().flat_map(|segment| {
            let suffixes = Suffix::ALL.into_iter().filter(|suffix| segment.size_of(*suffix).is_some());
            suffixes.map(|suffix| segment.file_name(suffix))
        })
    }

    /// The files that the manifest stands for.
    fn checkpoints(&self) -> [(&'static str, Vec<u8>); 2] {
        [
            (LEADER_EPOCH_FILE, render_epochs(self.manifest.leader_epochs().into_iter())),
            (PARTITION_METADATA_FILE, render_partition_metadata(self.key.topic_id)),
        ]
    }

    fn file(&self, slot: usize, suffix: Suffix) -> Option<RemoteFile> {
        let len = self.manifest.segments[slot].size_of(suffix)?;
        Some(RemoteFile { log: self.clone(), slot, suffix, len, lacks_object: false.into() })
    }

    fn find(&self, offset: Offset, suffix: Suffix) -> Option<RemoteFile> {
        let offset_of =
            |it: &Arc<RemoteSegment>| if suffix == Suffix::Snapshot { it.end_offset } else { it.base_offset };
        self.file(self.slots.start + self.shown().binary_search_by_key(&offset.0, offset_of).ok()?, suffix)
    }

    /// The aborted transactions that overlap `offsets`, and whose markers are before `markers_end`. It reads only the indexes
    /// that can have one (KAFKA-16780).
    pub fn aborted_transactions(
        &self,
        offsets: &Range<Offset>,
        markers_end: Offset,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let mut found = Vec::new();
        for segment in &self.manifest.segments[self.manifest.slot_of(offsets.start)..] {
            let base = Offset(segment.base_offset);
            if base < markers_end && segment.first_aborted_offset.is_some_and(|first| first < offsets.end.0) {
                let bytes = self.read(&segment.file_name(Suffix::TransactionIndex))?.unwrap_or_default();
                let invalid = || {
                    StorageError::corrupt(
                        &self.path(base, Suffix::TransactionIndex),
                        "not a transaction index",
                    )
                };
                found.extend(transaction_index::parse(&bytes, base).ok_or_else(invalid)?);
                found.retain(|it| {
                    it.first_offset < offsets.end && (offsets.start..markers_end).contains(&it.last_offset)
                });
            }
        }
        Ok(found)
    }
}

impl SegmentSource for RemoteLog {
    fn location(&self) -> &Path {
        &self.location
    }

    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        self.location.join(file_name(base, suffix))
    }

    fn file_names(&self) -> Result<Vec<String>, StorageError> {
        let checkpoints = [LEADER_EPOCH_FILE, PARTITION_METADATA_FILE].map(str::to_owned);
        Ok(self.files().chain(checkpoints).collect())
    }

    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        Ok(self
            .shown()
            .iter()
            .map(|it| SegmentFile { base: Offset(it.base_offset), bytes: it.bytes() })
            .collect())
    }

    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn ReadFile>>, StorageError> {
        Ok(self.find(base, suffix).map(|file| Arc::new(file) as Arc<dyn ReadFile>))
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        let Some((offset, suffix)) = parse_file_name(name) else {
            return Ok(self.checkpoints().into_iter().find(|(it, _)| *it == name).map(|(_, bytes)| bytes));
        };
        let Some(file) = self.find(offset, suffix) else { return Ok(None) };
        let mut bytes = vec![0; file.len as usize];
        file.read_at(&mut bytes, 0).map_err(StorageError::io("read", &self.path(offset, suffix)))?;
        Ok(Some(bytes))
    }

    fn origin_of(&self, _: Offset) -> Option<&dyn SegmentSource> {
        Some(self)
    }

    fn has_checksums(&self, _: Offset) -> bool {
        !self.failures.as_ref().is_some_and(|it| it.skips_damage())
    }

    fn max_timestamp_ms(&self, base: Offset) -> Option<i64> {
        self.manifest.segments.get(self.manifest.slot_of(base)).map(|segment| segment.max_timestamp_ms)
    }
}

#[derive(Debug)]
struct RemoteFile {
    log: RemoteLog,
    slot: usize,
    suffix: Suffix,
    len: u64,
    lacks_object: AtomicBool,
}

impl RemoteFile {
    /// How far it is from `position` to the end of its block, and those bytes.
    fn bytes_at(&self, position: u64) -> (usize, Result<Bytes, BucketError>) {
        let RemoteLog { tier, manifest, .. } = &self.log;
        let segment = &manifest.segments[self.slot];
        let rest = (self.len - position) as usize;
        let files = match tier.files(segment) {
            Ok(files) => files,
            Err(error) => return (rest, Err(error)),
        };
        let Some(file) = files.get(&segment.file_name(self.suffix)).filter(|it| it.len() == self.len) else {
            return (rest, Err(tier.store.damage(&segment.list.key, "does not match its manifest")));
        };
        let mut position = position;
        for (index, object) in file.objects.iter().enumerate() {
            if position < object.len() {
                let block = Block { object: Arc::clone(object), index: object.block_at(position) };
                let after = file.objects[index..].iter().flat_map(Block::all_of).skip(block.index + 1);
                let bytes = tier.cache.read(&block, |found| self.read_ahead(after, found));
                let Range { start, end } = block.range();
                return (
                    (end - position) as usize,
                    bytes.map(|bytes| bytes.slice((position - start) as usize..)),
                );
            }
            position -= object.len();
        }
        (rest, Ok(file.base64.slice(position as usize..)))
    }

    /// Fetches the blocks `after` the one that is being read, and then the next segments or their lists.
    fn read_ahead(&self, after: impl Iterator<Item = Block>, found: Found) {
        let RemoteLog { tier, manifest, .. } = &self.log;
        if found == Found::ReadBefore || self.suffix != Suffix::Log {
            return;
        }
        let mut blocks: Vec<Block> = after.take(BLOCKS_AHEAD_MAX).collect();
        for segment in manifest.segments[self.slot + 1..].iter().take(LISTS_AHEAD_MAX) {
            if blocks.len() >= BLOCKS_AHEAD_MAX {
                break;
            }
            let list: Vec<Block> = Block::all_of(&segment.list).collect();
            // An error is met again by whoever needs the files.
            match list.iter().all(|it| tier.cache.is_ready(it)).then(|| tier.files(segment)) {
                Some(Ok(files)) => {
                    let wanted =
                        [Suffix::OffsetIndex, Suffix::Log].map(|it| files.get(&segment.file_name(it)));
                    blocks.extend(
                        wanted.into_iter().flatten().flat_map(|it| &it.objects).flat_map(Block::all_of),
                    );
                }
                _ => blocks.extend(list),
            }
        }
        let share = tier.cache.share();
        let bytes_max = if found == Found::FetchedAhead { share } else { share.min(FIRST_BYTES_AHEAD) };
        tier.cache.fetch_ahead(blocks.into_iter(), bytes_max);
    }
}

impl ReadFile for RemoteFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.len)
    }

    fn lacks_object(&self) -> bool {
        self.lacks_object.load(Ordering::Relaxed)
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let bytes = match &self.log.failures {
            _ if position >= self.len => Bytes::new(),
            None => self.bytes_at(position).1?,
            Some(failures) => {
                failures.check()?;
                let (len, bytes) = self.bytes_at(position);
                failures.or_zeros(bytes, len.min(buffer.len()), &self.lacks_object)?
            }
        };
        let count = buffer.len().min(bytes.len());
        buffer[..count].copy_from_slice(&bytes[..count]);
        Ok(count)
    }
}
