//! A whole tier as a command sees it: each topic that has objects there, also if it is deleted, replaced or damaged.

mod files;
mod following;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) use files::TierFiles;
use klamm_types::{Order as _, TopicName, TopicPartition, Uuid};
use parking_lot::Mutex;

use self::following::Pace;
use crate::error::BucketError;
use crate::failures::Failures;
use crate::store::Store;
use crate::tier::{CLUSTER_KEY, Owner, PartitionKey, RemoteLog, TIER_FOLDER, Tier, TierManifest};

#[derive(Debug)]
pub struct TierView {
    /// Its folder in the prefix.
    pub path: PathBuf,
    /// Its cluster, or the damage to the object that names it.
    pub owner: Result<Owner, BucketError>,
    pub topics: Vec<Arc<TierTopic>>,
    tier: Arc<Tier>,
    store: Arc<Store>,
    failures: Arc<Failures>,
    read_ms: Mutex<i64>,
    has_changed: AtomicBool,
}

/// The folders with one topic name, ID and number.
#[derive(Debug)]
pub struct TierTopic {
    pub name: TopicName,
    pub id: Uuid,
    /// See [`PartitionKey::created_at`].
    pub created_at: i64,
    /// Whether it comes first among the topics with its name: not deleted, and written last.
    pub is_latest: bool,
    /// The manifest that describes it last, as it was read first; `None` if all are damaged.
    pub manifest: Option<Arc<TierManifest>>,
    /// Set if all its manifests say so.
    pub deleted_ms: Option<i64>,
    /// When its last segment was written; 0 if it has none.
    pub written_ms: i64,
    pub folders: BTreeMap<i32, Result<Arc<TierFolder>, BucketError>>,
}

/// A partition's log, which a follower sees grow.
#[derive(Debug)]
pub struct TierFolder {
    log: Mutex<RemoteLog>,
    is_used: AtomicBool,
    pace: Mutex<Pace>,
}

impl TierFolder {
    pub fn log(&self) -> RemoteLog {
        self.is_used.store(true, Ordering::Relaxed);
        self.log.lock().clone()
    }
}

impl TierTopic {
    /// The name under which it is read if another topic has its own. It stays the same while the others come and go.
    pub fn other_name(&self) -> TopicName {
        let number = if self.created_at == 0 { String::new() } else { format!(".{}", self.created_at) };
        let name = TopicName::superseded(self.name.as_str(), format_args!("{}{number}", self.id));
        TopicName::new(&name).unwrap_or_else(|_| self.name.clone())
    }

    /// Its name in the tier alone.
    pub fn shown_name(&self) -> TopicName {
        if self.is_latest { self.name.clone() } else { self.other_name() }
    }

    pub fn partition_count(&self) -> i32 {
        let described = self.manifest.as_ref().and_then(|it| i32::try_from(it.topic.partitions).ok());
        described.max(self.folders.keys().next_back().map(|last| last.saturating_add(1))).unwrap_or(0)
    }

    pub fn leader_epoch(&self, partition: i32) -> Option<i32> {
        Some(self.folders.get(&partition)?.as_ref().ok()?.log.lock().manifest().leader_epoch)
    }

    pub fn key(&self, partition: i32) -> PartitionKey {
        PartitionKey::new(&TopicPartition::new(self.name.clone(), partition), self.id, self.created_at)
    }

    fn rank(&self) -> impl Ord + use<> {
        (self.deleted_ms.is_none(), self.manifest.as_ref().map(|it| it.metadata_offset), self.written_ms)
    }
}

impl TierView {
    /// `prefix` is the path of `store`. `None` if it has no tier.
    pub(crate) fn open(
        prefix: &Path,
        store: Arc<Store>,
        failures: &Arc<Failures>,
    ) -> Result<Option<Arc<Self>>, BucketError> {
        let (has_owner, keys) = store.run(|store| async move { Tier::folders_in(&store).await })?;
        if !has_owner && keys.is_empty() {
            return Ok(None);
        }
        let tier = Tier::in_store(Arc::clone(&store));
        let owner = match tier.owner() {
            Err(error) if !error.is_damage() => return Err(error),
            owner => owner.and_then(|it| it.ok_or_else(|| store.damage(CLUSTER_KEY, "is missing"))),
        };
        let mut view = Self {
            path: prefix.join(TIER_FOLDER),
            owner,
            topics: Vec::new(),
            read_ms: Mutex::new(store.clock.now_ms()),
            tier,
            store,
            failures: Arc::clone(failures),
            has_changed: AtomicBool::new(false),
        };
        view.load(keys)?;
        Ok(Some(Arc::new(view)))
    }

    fn load(&mut self, keys: Vec<PartitionKey>) -> Result<(), BucketError> {
        let mut found: BTreeMap<_, BTreeMap<i32, _>> = BTreeMap::new();
        for (PartitionKey { partition, topic_id, created_at }, manifest) in self.tier.survey(keys)? {
            found
                .entry((partition.topic, topic_id, created_at))
                .or_default()
                .insert(partition.partition, manifest);
        }
        let described = found.into_iter().map(|((name, id, created_at), manifests)| {
            let intact = || manifests.values().flatten();
            let topic = TierTopic {
                name,
                id,
                created_at,
                is_latest: false,
                manifest: intact().max_by_key(|it| it.metadata_offset).cloned(),
                deleted_ms: intact().map(|it| it.deleted_ms).min().flatten(),
                written_ms: intact()
                    .filter_map(|it| Some(it.segments.last()?.modified_ms))
                    .max()
                    .unwrap_or(0),
                folders: BTreeMap::new(),
            };
            (topic, manifests)
        });
        let mut described: Vec<_> = described.collect();
        described.order_by_key(|(topic, _)| (topic.name.clone(), std::cmp::Reverse(topic.rank())));
        // The offsets of two metadata logs cannot be compared, as after a lost cluster was started again.
        for same in described.chunk_by_mut(|(one, _), (other, _)| one.name == other.name) {
            let (is_deleted, has_segments) = (same[0].0.deleted_ms.is_some(), same[0].0.written_ms > 0);
            let peers = same
                .iter()
                .take_while(|(it, _)| has_segments && it.deleted_ms.is_some() == is_deleted)
                .count();
            same[..peers].order_by_key(|(it, _)| std::cmp::Reverse(it.written_ms));
        }
        for (mut topic, manifests) in described {
            topic.is_latest = self.topics.last().is_none_or(|before| before.name != topic.name);
            for (number, manifest) in manifests {
                let log = |manifest| Mutex::new(self.log(&topic, number, manifest));
                let pace = Mutex::new(Pace::from(*self.read_ms.lock()));
                let folder = manifest
                    .map(|it| Arc::new(TierFolder { log: log(it), is_used: AtomicBool::new(false), pace }));
                topic.folders.insert(number, folder);
            }
            self.topics.push(Arc::new(topic));
        }
        Ok(())
    }

    fn log(&self, topic: &TierTopic, number: i32, manifest: Arc<TierManifest>) -> RemoteLog {
        let location = self.path.join(format!("{}-{number}", topic.shown_name()));
        self.tier.log(&topic.key(number), manifest).shown_at(&location, &self.failures)
    }
}
