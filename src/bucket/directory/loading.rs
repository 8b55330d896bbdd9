//! Loads the files of a directory from its manifest and lists, or from a listing of the bucket, and keeps them current.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_types::Collect as _;
use parking_lot::Mutex;

use super::content::Content;
use super::{BucketDirectory, Folder, Head, Name, Node};
use crate::error::BucketError;
use crate::manifest::{self, BACKUP_FOLDER, Files, MANIFEST_KEY, Object, Subdirectory, parse_checked};
use crate::store::{Listed, Store};

/// A follower looks for a new manifest this often. In a plain copy or a tier, that is a request for every partition that it reads.
const REFRESH_MS: i64 = 1_000;
pub(crate) const PLAIN_REFRESH_MS: i64 = 5_000;

pub(super) fn read_head(store: &Arc<Store>) -> Result<Head, BucketError> {
    let fetched = store.run(|store| async move { store.get(MANIFEST_KEY, None).await })?;
    let read_ms = store.clock.now_ms();
    let Some(fetched) = fetched else { return Ok(Head { read_ms, ..Head::default() }) };
    let manifest = parse_checked(&fetched.bytes).map_err(|why| why.into_error(store, MANIFEST_KEY))?;
    Ok(Head { manifest, version: Some(fetched.version), read_ms, ..Head::default() })
}

fn plain_files(objects: Vec<Listed>) -> Files {
    let file = |Listed { key, bytes, modified_ms, .. }| {
        let name = key.rsplit('/').next().unwrap_or_default().to_owned();
        let objects = Vec::from_iter((bytes > 0).then(|| Arc::new(Object::listed(key, bytes, modified_ms))));
        (name, manifest::File { modified_ms, objects, ..manifest::File::default() })
    };
    objects.into_iter().map(file).collect_map()
}

impl BucketDirectory {
    /// Makes the files of the root, and the set of subdirectories, those of `head`.
    pub(super) fn load_root(&self, head: &Head) -> Result<(), BucketError> {
        let (files, folders) = if self.is_plain {
            self.list_plain_root()?
        } else {
            let named = head.manifest.directories.iter();
            let folders =
                named.map(|(name, it)| (name.clone(), it.folder.clone(), Some(Arc::clone(&it.list))));
            (head.manifest.files.clone(), folders.collect())
        };
        let known = self.subdirectories.lock().clone();
        let mut current = BTreeMap::new();
        for (name, key, list) in folders {
            let name = Name::of(&name);
            let folder = known.get(&name).filter(|folder| folder.key == key).cloned();
            let folder = folder.unwrap_or_else(|| Folder::new(key, list.clone(), None));
            let is_stale = std::mem::replace(&mut *folder.list.lock(), list.clone()) != list || self.is_plain;
            // Its open files must show what has been added.
            if is_stale && folder.files.lock().is_some() {
                let files = self.read_files(&folder)?;
                self.replace_files(&folder, &mut folder.files.lock(), files);
            }
            current.insert(name, folder);
        }
        *self.subdirectories.lock() = current;
        self.replace_files(&self.root, &mut self.root.files.lock(), files);
        Ok(())
    }

    #[allow(
        clippy::type_complexity,
        reason = "each subdirectory's name, key and list, which only the caller uses"
    )]
    fn list_plain_root(&self) -> Result<(Files, Vec<(String, String, Option<Arc<Object>>)>), BucketError> {
        let (objects, mut folders) = self.store.run(|store| async move { store.list("").await })?;
        if folders.iter().any(|name| name == BACKUP_FOLDER) {
            // A writer creates the manifest before any object but its probe.
            let is_named = |key: &str| manifest::number_in(key).is_some_and(|number| number > 0);
            let found = self.store.run(|store| async move { store.find(BACKUP_FOLDER, is_named).await })?;
            if !found.is_empty() {
                return Err(match read_head(&self.store)?.version {
                    Some(_) => {
                        BucketError::Rejected("a first backup has begun meanwhile; run again".to_owned())
                    }
                    None => self.store.damage(MANIFEST_KEY, "is missing"),
                });
            }
            folders.retain(|name| name != BACKUP_FOLDER);
        }
        folders.retain(|name| name != crate::address::TIER_FOLDER);
        Ok((plain_files(objects), folders.into_iter().map(|name| (name.clone(), name, None)).collect()))
    }

    fn read_files(&self, folder: &Folder) -> Result<Files, BucketError> {
        let Some(list) = folder.list.lock().clone() else {
            let key = folder.key.clone();
            return Ok(plain_files(self.store.run(|store| async move { store.list(&key).await })?.0));
        };
        let files = serde_json::from_slice(&self.cache.read_whole(&list)?);
        files.map_err(|error| self.store.damage(&list.key, format!("is no list of files: {error}")))
    }

    /// A segment grows in place. Any other file that differs is replaced, as by a rename.
    fn replace_files(&self, folder: &Folder, nodes: &mut Option<BTreeMap<String, Node>>, files: Files) {
        let mut old = nodes.take().unwrap_or_default();
        let mut node = |name: &String, file: &manifest::File| match old.remove(name) {
            Some(node) if name.ends_with(".log") || node.lock().entry() == *file => {
                *node.lock() = Content::of(file);
                node
            }
            replaced => {
                replaced.into_iter().for_each(|node| node.lock().is_removed = true);
                Arc::new(Mutex::new(Content::of(file)))
            }
        };
        *nodes = Some(files.iter().map(|(name, file)| (name.clone(), node(name, file))).collect_map());
        old.values().for_each(|node| node.lock().is_removed = true);
        if self.staging.is_some() {
            *folder.published.lock() = files;
        }
    }

    /// Calls `work` with the files of `folder`, which it loads first.
    pub(super) fn with_files<T>(
        &self,
        folder: &Folder,
        work: impl FnOnce(&mut BTreeMap<String, Node>) -> T,
    ) -> Result<T, BucketError> {
        let is_loaded = folder.files.lock().is_some();
        if !is_loaded {
            self.look_at_neighbors(folder);
            self.noted(self.load(folder))?;
        }
        Ok(work(folder.files.lock().get_or_insert_default()))
    }

    pub(super) fn load(&self, folder: &Folder) -> Result<(), BucketError> {
        let files = self.read_files(folder)?;
        // Another thread may have loaded and changed them.
        let mut nodes = folder.files.lock();
        if nodes.is_none() {
            self.replace_files(folder, &mut nodes, files);
        }
        Ok(())
    }

    /// Shows what has been published since the last call, unless that was a moment ago. Returns whether there is
    /// something. After a failure, every call on the directory fails.
    pub(crate) fn refresh(&self) -> bool {
        let mut head = self.head.lock();
        let age_ms = self.store.clock.now_ms().abs_diff(head.read_ms) as i64;
        if age_ms < if self.is_plain { PLAIN_REFRESH_MS } else { REFRESH_MS } || self.is_empty() {
            return false;
        }
        let number = head.manifest.number;
        self.noted(self.reload(&mut head)).is_ok() && head.manifest.number != number
    }

    fn reload(&self, head: &mut Head) -> Result<(), BucketError> {
        let read_ms = self.store.clock.now_ms();
        let new = if self.is_plain { Head { read_ms, ..Head::default() } } else { read_head(&self.store)? };
        if new.version.is_none() && !self.is_plain {
            return Err(self.store.damage(MANIFEST_KEY, "is missing"));
        }
        let was_cut = |(name, now): &(&String, &Subdirectory)| {
            let is_read =
                self.subdirectories.lock().get(&Name::of(name)).is_some_and(|it| it.files.lock().is_some());
            is_read && head.manifest.directories.get(*name).is_some_and(|before| before.cuts != now.cuts)
        };
        if let Some((name, _)) = new.manifest.directories.iter().find(was_cut) {
            return Err(BucketError::Rejected(format!(
                "a backup has cut {name}, so that other records may have the offsets that were read; read it again"
            )));
        }
        let is_same = !self.is_plain && new.version == head.version;
        *head = new;
        if is_same {
            return Ok(());
        }
        self.has_changed.store(true, Ordering::Relaxed);
        self.load_root(head)
    }
}
