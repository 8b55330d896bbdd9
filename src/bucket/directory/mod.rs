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
mod upload;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use content::Content;
pub(crate) use disk::not_found;
use file::Staging;
use klamm_config::MemoryLimit;
use klamm_storage::disk::DiskStats;
pub(crate) use loading::PLAIN_REFRESH_MS;
use object_store::UpdateVersion;
use parking_lot::Mutex;

use crate::address::Address;
use crate::cache::Cache;
use crate::error::BucketError;
use crate::failures::{FailureListener, Failures};
use crate::manifest::{self, Manifest, Object};
use crate::store::Store;
use crate::tier::{TIER_FOLDER, Tier};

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
    /// Whether its files have changed while it was being read.
    has_changed: AtomicBool,
    failures: Arc<Failures>,
    stats: DiskStats,
}

impl BucketDirectory {
    /// Opens the backup at `path`, or an empty prefix. Nothing reaches the bucket before [`Self::claim`].
    pub fn open_for_writing(
        path: &Path,
        listener: &Arc<dyn FailureListener>,
    ) -> Result<Arc<Self>, BucketError> {
        let failures = Failures::new(path, listener);
        let open = || {
            reject_tier_folder(path)?;
            let store = Store::open(Address::parse(path)?, None)?;
            let head = loading::read_head(&store)?;
            let directory = Self::new(path, store, head, &failures, true)?;
            if directory.is_plain && !directory.is_empty() {
                return Err(BucketError::Rejected(
                    "it has other objects than those of 'klamm backup'; give a prefix that is empty"
                        .to_owned(),
                ));
            }
            Ok(directory)
        };
        failures.noted(open())
    }

    /// Shows the files in `store` at `path`.
    pub(crate) fn open(
        path: &Path,
        store: Arc<Store>,
        failures: &Arc<Failures>,
    ) -> Result<Arc<Self>, BucketError> {
        let head = loading::read_head(&store)?;
        Self::new(path, store, head, failures, false)
    }

    fn new(
        path: &Path,
        store: Arc<Store>,
        head: Head,
        failures: &Arc<Failures>,
        is_writable: bool,
    ) -> Result<Arc<Self>, BucketError> {
        let directory = Arc::new_cyclic(|this| Self {
            this: this.clone(),
            path: path.to_owned(),
            cache: Cache::new(Arc::clone(&store), MemoryLimit::default()),
            store,
            is_plain: head.version.is_none(),
            head: Mutex::new(head),
            root: Folder::new(manifest::BACKUP_FOLDER.to_owned(), None, Some(BTreeMap::new())),
            subdirectories: Mutex::default(),
            staging: is_writable.then(Mutex::default),
            has_changed: AtomicBool::new(false),
            failures: Arc::clone(failures),
            stats: DiskStats::default(),
        });
        directory.load_root(&directory.head.lock())?;
        Ok(directory)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn is_backup(&self) -> bool {
        !self.is_plain
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.subdirectories.lock().is_empty()
            && self.root.files.lock().as_ref().is_none_or(BTreeMap::is_empty)
    }

    fn noted<T>(&self, result: Result<T, BucketError>) -> Result<T, BucketError> {
        self.failures.noted(result)
    }
}

fn reject_tier_folder(path: &Path) -> Result<(), BucketError> {
    let Some((prefix, address)) = Address::around(path, TIER_FOLDER)? else { return Ok(()) };
    match Tier::in_store(Store::open(address, None)?).cluster_id()? {
        Some(_) => {
            Err(BucketError::Rejected(format!("it is the folder of a tier; give {}", prefix.display())))
        }
        None => Ok(()),
    }
}
