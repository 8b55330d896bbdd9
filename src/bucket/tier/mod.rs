//! A broker's tier: the older segments of its tiered topics, with a manifest for each partition. Every call blocks.

mod manifest;
mod reader;
mod rules;
mod upload;
mod writer;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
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
use crate::manifest::{Files, new_key, parse_checked};
use crate::store::{Fetched, Store};

pub(crate) const CLUSTER_KEY: &str = "tiered/cluster.json";
const CONCURRENT_READS: usize = 32;

#[derive(Serialize, Deserialize)]
struct Owner {
    cluster_id: String,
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
        Ok(Self::in_store(Store::open(Address::parse(url)?, patience)?))
    }

    /// A tier in `objects` that repeats no request, for simulations.
    pub fn simulated(url: &Path, objects: Arc<dyn ObjectStore>) -> Result<Arc<Self>, BucketError> {
        Ok(Self::in_store(Store::simulated(Address::parse(url)?, objects)?))
    }

    pub(crate) fn in_store(store: Arc<Store>) -> Arc<Self> {
        Arc::new(Self { cache: Cache::new(Arc::clone(&store)), store, lists: Mutex::default() })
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
        owner_in(&self.store, self.store.run(|store| async move { store.get(CLUSTER_KEY, None).await })?)
    }

    /// Must precede all writes. Fails if the store ignores conditions, or another cluster writes here.
    pub fn acquire(&self, cluster_id: &str) -> Result<(), BucketError> {
        let check = |owner: Option<String>| match owner {
            Some(owner) if owner != cluster_id => Err(BucketError::Rejected(format!(
                "it is the tier of cluster {owner}, and this is {cluster_id}; give a prefix of its own, and use 'klamm restore' \
                 to get that cluster's records"
            ))),
            owner => Ok(owner.is_some()),
        };
        let is_acquired = check(self.cluster_id()?)?;
        let consequence = "a former leader could overwrite records; use another store";
        self.store
            .run(|store| async move { store.probe(new_key(TIER_FOLDER, "probe", 0), consequence).await })?;
        if !is_acquired {
            let bytes = serde_json::to_vec(&Owner { cluster_id: cluster_id.to_owned() }).unwrap_or_default();
            self.store.run(|store| async move { store.replace(CLUSTER_KEY, bytes.into(), None).await })?;
            check(self.cluster_id()?)?;
        }
        Ok(())
    }

    /// The partitions that have objects.
    pub fn partitions(&self) -> Result<Vec<PartitionKey>, BucketError> {
        let (_, folders) = self.store.run(|store| async move { store.list(TIER_FOLDER).await })?;
        Ok(folders.iter().filter_map(|name| PartitionKey::parse(name)).collect())
    }

    pub fn manifest(&self, key: &PartitionKey) -> Result<Option<Arc<TierManifest>>, BucketError> {
        Ok(self.writer(key)?.manifest().cloned())
    }

    /// Reads the manifests of many partitions at a time.
    pub fn manifests(&self, keys: Vec<PartitionKey>) -> Result<Vec<Option<Arc<TierManifest>>>, BucketError> {
        self.store.run(|store| async move {
            let read = |key| {
                let store = Arc::clone(&store);
                async move { Ok(read_manifest(&store, &key).await?.map(|(manifest, _)| manifest)) }
            };
            stream::iter(keys).map(read).buffered(CONCURRENT_READS).try_collect().await
        })
    }
}

/// The cluster ID in the object at [`CLUSTER_KEY`].
pub(crate) fn owner_in(store: &Store, fetched: Option<Fetched>) -> Result<Option<String>, BucketError> {
    let owner = fetched.map(|fetched| serde_json::from_slice::<Owner>(&fetched.bytes)).transpose();
    Ok(owner.map_err(|_| store.damage(CLUSTER_KEY, "has changed"))?.map(|owner| owner.cluster_id))
}

async fn read_manifest(
    store: &Store,
    key: &PartitionKey,
) -> Result<Option<(Arc<TierManifest>, UpdateVersion)>, BucketError> {
    let key = key.manifest_key();
    let Some(fetched) = store.get(&key, None).await? else { return Ok(None) };
    let manifest = parse_checked(&fetched.bytes).map_err(|why| why.into_error(store, &key))?;
    Ok(Some((Arc::new(manifest), fetched.version)))
}
