//! A log directory in a bucket: its files and subdirectories in memory, loaded as they are needed.
//!
//! Locks are taken in this order: `head`, `subdirectories`, a folder's `files`, a file's content, the cache.

mod content;
mod disk;
mod file;
mod garbage;
mod loading;
mod publishing;
mod read_ahead;
mod tiered;
mod upload;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use content::Content;
use file::Staging;
use klamm_storage::disk::DiskStats;
use object_store::UpdateVersion;
use parking_lot::Mutex;

use crate::address::Address;
use crate::cache::Cache;
use crate::error::BucketError;
use crate::manifest::{self, Manifest, Object};
use crate::store::Store;
use crate::tier::{CLUSTER_KEY, RemoteLog, TIER_FOLDER, Tier};

type Node = Arc<Mutex<Content>>;

/// Sorts partitions by topic and number, which is the order in which they are read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Name {
    topic: String,
    partition: Option<u32>,
    whole: String,
}

impl Name {
    fn of(name: &str) -> Self {
        let (topic, partition) = name.rsplit_once('-').unwrap_or((name, ""));
        Self { topic: topic.to_owned(), partition: partition.parse().ok(), whole: name.to_owned() }
    }
}

/// The directory itself, or one of its subdirectories.
#[derive(Debug)]
struct Folder {
    /// Where its objects are, below the prefix.
    key: String,
    /// The object that lists its files, as last loaded or published.
    list: Mutex<Option<Arc<Object>>>,
    /// In a tier, this has its files instead.
    remote: Mutex<Option<RemoteLog>>,
    /// `None` until they are loaded.
    files: Mutex<Option<BTreeMap<String, Node>>>,
    /// The files as they were last published, if that is known. Only a writer keeps them.
    published: Mutex<manifest::Files>,
    /// Whether a segment of several blocks has been read from its start.
    is_read_whole: AtomicBool,
}

impl Folder {
    fn new(key: String, list: Option<Arc<Object>>, files: Option<BTreeMap<String, Node>>) -> Arc<Self> {
        Arc::new(Self {
            key,
            list: Mutex::new(list),
            remote: Mutex::default(),
            files: Mutex::new(files),
            published: Mutex::default(),
            is_read_whole: AtomicBool::new(false),
        })
    }
}

/// The manifest that was last read or written.
#[derive(Debug, Default)]
struct Head {
    manifest: Manifest,
    /// `None` if there is no manifest.
    version: Option<UpdateVersion>,
    read_ms: i64,
    /// Whether this process has written it.
    is_claimed: bool,
    has_lost_claim: bool,
}

#[derive(Debug)]
pub struct BucketDirectory {
    this: Weak<Self>,
    path: PathBuf,
    store: Arc<Store>,
    cache: Cache,
    head: Mutex<Head>,
    root: Arc<Folder>,
    subdirectories: Mutex<BTreeMap<Name, Arc<Folder>>>,
    /// `None` for a reader.
    staging: Option<Mutex<Staging>>,
    /// Without a manifest, each object is a file.
    is_plain: bool,
    /// Set if it shows a tier: the one in its prefix, if there is no backup, or that whose folder it is.
    tier: Option<Arc<Tier>>,
    /// The cluster that has its tier in the prefix.
    tier_owner: Option<String>,
    /// Whether its files have changed while it was being read.
    has_changed: AtomicBool,
    skips_damage: AtomicBool,
    /// Readers take some errors for an absent file, so the first one is kept for the exit code.
    failure: OnceLock<BucketError>,
    /// Kept apart, because a salvage continues after it.
    damage: OnceLock<BucketError>,
    stats: DiskStats,
}

impl BucketDirectory {
    pub(crate) fn open(path: &Path, is_writable: bool) -> Result<Arc<Self>, BucketError> {
        let (store, head, tier_owner) = read_prefix(path, is_writable)?;
        let shows_tier = tier_owner.is_some() && head.version.is_none() && !is_writable;
        let tier = shows_tier.then(|| Tier::in_store(Arc::clone(&store)));
        let is_plain = head.version.is_none() && tier.is_none();
        let directory = Arc::new_cyclic(|this| Self {
            this: this.clone(),
            path: path.to_owned(),
            cache: Cache::new(Arc::clone(&store)),
            store,
            head: Mutex::new(head),
            root: Folder::new(manifest::FOLDER.to_owned(), None, Some(BTreeMap::new())),
            subdirectories: Mutex::default(),
            staging: is_writable.then(Mutex::default),
            is_plain,
            tier,
            tier_owner,
            has_changed: AtomicBool::new(false),
            skips_damage: AtomicBool::new(false),
            failure: OnceLock::new(),
            damage: OnceLock::new(),
            stats: DiskStats::default(),
        });
        directory.load_root(&directory.head.lock())?;
        if is_writable && is_plain && !directory.is_empty() {
            return Err(BucketError::Rejected(
                "it has other objects than those of 'klamm backup'; give a prefix that is empty".to_owned(),
            ));
        }
        Ok(directory)
    }

    /// The cluster that has its tier in the same prefix.
    pub fn tier_owner(&self) -> Option<&str> {
        self.tier_owner.as_deref()
    }

    pub(crate) fn shows_tier(&self) -> bool {
        self.tier.is_some()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The first error that a read has met; damage only if there was no other.
    pub fn failure(&self) -> Option<&BucketError> {
        self.failure.get().or(self.damage.get())
    }

    /// From now on, a block that is missing or changed reads as zeros, so that a salvage finds the batches around it.
    pub(crate) fn skip_damage(&self) {
        self.skips_damage.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.subdirectories.lock().is_empty()
            && self.root.files.lock().as_ref().is_none_or(BTreeMap::is_empty)
    }

    fn noted<T>(&self, result: Result<T, BucketError>) -> Result<T, BucketError> {
        result.inspect_err(|error| {
            let first = if error.is_damage() { &self.damage } else { &self.failure };
            first.get_or_init(|| error.clone());
        })
    }
}

/// The store, the manifest of its backup and the owner of its tier. The folder of a tier has no backup.
fn read_prefix(path: &Path, is_writable: bool) -> Result<(Arc<Store>, Head, Option<String>), BucketError> {
    let address = Address::parse(path)?;
    if let Some(prefix) = path.parent().filter(|_| path.ends_with(TIER_FOLDER) && !address.prefix.is_empty())
    {
        let store = Store::open(Address::parse(prefix)?, None)?;
        match Tier::in_store(Arc::clone(&store)).cluster_id()? {
            Some(_) if is_writable => {
                return Err(BucketError::Rejected(format!(
                    "it is the folder of a tier; give {}",
                    prefix.display()
                )));
            }
            Some(owner) => return Ok((store, Head::default(), Some(owner))),
            None => {}
        }
    }
    let store = Store::open(address, None)?;
    let owner = store.start(|store| Box::pin(async move { store.get(CLUSTER_KEY, None).await }));
    let head = loading::read_head(&store)?;
    let owner = crate::tier::owner_in(&store, owner.wait()?)?;
    Ok((store, head, owner))
}
