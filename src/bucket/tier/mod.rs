//! A broker's tier: the older segments of its tiered topics, with a manifest for each partition. Every call blocks.

mod manifest;
mod objects;
mod reader;
mod rules;
mod upload;
mod writer;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use klamm_config::MemoryLimit;
use klamm_storage::backup::{MARKER_FILE, Marker};
use object_store::{ObjectStore, UpdateVersion};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub use self::manifest::{PartitionKey, RemoteSegment, TIER_FOLDER, TierManifest, TieredTopic};
pub use self::reader::RemoteLog;
pub use self::rules::{Claimant, Mismatch, ReplicaLog};
pub use self::upload::SegmentUpload;
pub use self::writer::{PartitionWriter, Unwanted};
use crate::address::Address;
use crate::cache::Cache;
use crate::error::BucketError;
use crate::manifest::{Files, MANIFEST_KEY, Manifest, new_key, parse_checked};
use crate::store::{Fetched, Store};

pub(crate) const CLUSTER_KEY: &str = "tiered/cluster.json";
const CONCURRENT_READS: usize = 32;
const ATTEMPTS_MAX: usize = 8;

/// The object at [`CLUSTER_KEY`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub cluster_id: String,
    /// The incarnation ID of one of its brokers, which an empty cluster with the same ID does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
    /// The folders that its metadata did not account for at the last sweep.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_folders: Vec<String>,
}

impl Owner {
    /// Fails unless it has this ID.
    pub fn check(&self, cluster_id: &str) -> Result<(), BucketError> {
        if self.cluster_id == cluster_id {
            return Ok(());
        }
        Err(BucketError::Rejected(format!(
            "it is the tier of cluster {}, and this is {cluster_id}; give a prefix of its own, delete the file tier-url \
             in each log directory, and use 'klamm restore' to get that cluster's records",
            self.cluster_id
        )))
    }
}

#[derive(Debug)]
pub struct Tier {
    store: Arc<Store>,
    cache: Cache,
    /// The lists of files that were parsed last, by segment ID.
    lists: Mutex<VecDeque<(String, Arc<Files>)>>,
}

impl Tier {
    /// Sends no request. With a `patience`, requests are repeated that long, and signals do not end them.
    pub fn open(url: &Path, patience: Option<Duration>) -> Result<Arc<Self>, BucketError> {
        Self::open_within(url, patience, MemoryLimit::default())
    }

    /// Like [`Self::open`], with a cache that fits a node's memory.
    pub fn open_within(
        url: &Path,
        patience: Option<Duration>,
        memory: MemoryLimit,
    ) -> Result<Arc<Self>, BucketError> {
        Ok(Self::new(Store::open(Address::parse(url)?, patience)?, memory))
    }

    /// A tier in `objects` that repeats no request, for simulations.
    pub fn simulated(url: &Path, objects: Arc<dyn ObjectStore>) -> Result<Arc<Self>, BucketError> {
        Ok(Self::in_store(Store::simulated(Address::parse(url)?, objects)?))
    }

    pub(crate) fn in_store(store: Arc<Store>) -> Arc<Self> {
        Self::new(store, MemoryLimit::default())
    }

    fn new(store: Arc<Store>, memory: MemoryLimit) -> Arc<Self> {
        Arc::new(Self { cache: Cache::new(Arc::clone(&store), memory), store, lists: Mutex::default() })
    }

    pub fn url(&self) -> PathBuf {
        self.store.address.to_string().into()
    }

    /// Makes all calls fail soon.
    pub fn close(&self) {
        self.store.close();
    }

    /// The ID of the cluster that writes here; `None` if none has begun.
    pub fn cluster_id(&self) -> Result<Option<String>, BucketError> {
        Ok(self.owner()?.map(|owner| owner.cluster_id))
    }

    /// `None` if no cluster has begun to write here.
    pub fn owner(&self) -> Result<Option<Owner>, BucketError> {
        self.read_owner()?.map(|fetched| parse_owner(&self.store, &fetched)).transpose()
    }

    /// The ID of the cluster whose backup is in the same prefix, if there is one.
    pub fn backup_source(&self) -> Result<Option<String>, BucketError> {
        let fetched = self.store.run(|store| async move { store.get(MANIFEST_KEY, None).await })?;
        let Some(fetched) = fetched else { return Ok(None) };
        let manifest: Manifest =
            parse_checked(&fetched.bytes).map_err(|why| why.into_error(&self.store, MANIFEST_KEY))?;
        let marker = manifest.files.get(MARKER_FILE).and_then(|file| Marker::from_bytes(&file.base64));
        Ok(marker.map(|it| it.source_cluster_id))
    }

    /// Must precede all writes. Fails if the store ignores conditions, or another cluster writes here.
    pub fn acquire(&self, cluster_id: &str, incarnation: Option<&str>) -> Result<(), BucketError> {
        let consequence = "a former leader could overwrite records; use another store";
        self.store
            .run(|store| async move { store.probe(new_key(TIER_FOLDER, "probe", 0), consequence).await })?;
        self.change_owner(cluster_id, |owner| {
            owner.incarnation = incarnation.map(str::to_owned).or(owner.incarnation.take());
        })
    }

    /// Tells readers of the bucket which folders the cluster's metadata does not account for.
    pub fn note_unknown(&self, cluster_id: &str, folders: &[PartitionKey]) -> Result<(), BucketError> {
        self.change_owner(cluster_id, |owner| {
            owner.unknown_folders = folders.iter().map(ToString::to_string).collect();
        })
    }

    fn read_owner(&self) -> Result<Option<Fetched>, BucketError> {
        self.store.run(|store| async move { store.get(CLUSTER_KEY, None).await })
    }

    /// Writes only if `change` changes something. It is repeated if another broker was faster.
    fn change_owner(&self, cluster_id: &str, change: impl Fn(&mut Owner)) -> Result<(), BucketError> {
        for _ in 0..ATTEMPTS_MAX {
            let fetched = self.read_owner()?;
            let found = fetched.as_ref().map(|it| parse_owner(&self.store, it)).transpose()?;
            let mut owner =
                found.clone().unwrap_or(Owner { cluster_id: cluster_id.to_owned(), ..Owner::default() });
            owner.check(cluster_id)?;
            change(&mut owner);
            let (bytes, known) =
                (serde_json::to_vec(&owner).unwrap_or_default(), fetched.map(|it| it.version));
            let replace =
                |store: Arc<Store>| async move { store.replace(CLUSTER_KEY, bytes.into(), known).await };
            if found == Some(owner) || self.store.run(replace)?.is_some() {
                return Ok(());
            }
        }
        Err(BucketError::Superseded)
    }

    /// The partitions that have objects.
    pub fn partitions(&self) -> Result<Vec<PartitionKey>, BucketError> {
        Ok(self.store.run(|store| async move { Self::folders_in(&store).await })?.1)
    }

    pub fn manifest(&self, key: &PartitionKey) -> Result<Option<Arc<TierManifest>>, BucketError> {
        Ok(self.writer(key)?.manifest().cloned())
    }

    /// Reads the manifests of many partitions at a time.
    pub fn manifests(&self, keys: Vec<PartitionKey>) -> Result<Vec<Option<Arc<TierManifest>>>, BucketError> {
        self.read_each(keys, |store, key| async move {
            Ok(read_manifest(&store, &key).await?.map(|(manifest, _)| manifest))
        })
    }

    /// Calls `read` for many partitions at a time. The results are in the order of `keys`.
    fn read_each<T: Send + 'static, F: Future<Output = Result<T, BucketError>> + Send + 'static>(
        &self,
        keys: Vec<PartitionKey>,
        read: fn(Arc<Store>, PartitionKey) -> F,
    ) -> Result<Vec<T>, BucketError> {
        self.store.run(|store| async move {
            let reads = stream::iter(keys).map(|key| read(Arc::clone(&store), key));
            reads.buffered(CONCURRENT_READS).try_collect().await
        })
    }
}

fn parse_owner(store: &Store, fetched: &Fetched) -> Result<Owner, BucketError> {
    serde_json::from_slice(&fetched.bytes).map_err(|_| store.damage(CLUSTER_KEY, "has changed"))
}

async fn read_manifest(
    store: &Store,
    key: &PartitionKey,
) -> Result<Option<(Arc<TierManifest>, UpdateVersion)>, BucketError> {
    let key = key.manifest_key();
    let Some(fetched) = store.get(&key, None).await? else { return Ok(None) };
    let manifest = parse_checked(&fetched.bytes).map_err(|why| why.into_error(store, &key))?;
    let manifest = TierManifest { etag: fetched.version.e_tag.clone(), ..manifest };
    Ok(Some((Arc::new(manifest), fetched.version)))
}
