//! Makes a writer's changes durable and visible, all at once.
//!
//! 1. An object never changes, and no key is used twice. The exception is the manifest, which is replaced only on the
//!    condition that it is the one that this writer knows.
//! 2. Objects are uploaded before the manifest that names them.
//! 3. A new writer replaces the manifest before it uploads anything, so the former one fails at its next replacement.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use klamm_types::random;

use super::content::Content;
use super::garbage::Leftovers;
use super::upload::Uploads;
use super::{BucketDirectory, Folder, Head};
use crate::error::BucketError;
use crate::manifest::{self, BACKUP_FOLDER, Files, MANIFEST_KEY, Manifest, Subdirectory};

impl BucketDirectory {
    /// The size of the local file that has the changes.
    pub fn staged_bytes(&self) -> u64 {
        self.staging.as_ref().map_or(0, |staging| staging.lock().bytes)
    }

    /// Becomes the only writer. Fails if the store ignores conditions, or another writer has published since this was opened.
    /// Returns the numbers of objects that a later manifest than the present one may have named.
    pub fn claim(&self) -> Result<Option<RangeInclusive<u64>>, BucketError> {
        let mut head = self.head.lock();
        if head.is_claimed {
            return Ok(None);
        }
        let consequence =
            "two backups could overwrite each other; back up into a local directory, and copy that";
        self.store.run(|store| async move {
            store.probe(manifest::new_key(BACKUP_FOLDER, "probe", 0), consequence).await
        })?;
        let Leftovers { abandoned, spared } = self.find_leftovers(head.manifest.number)?;
        let mut manifest =
            Manifest { writer: random::id().to_string(), is_open: true, ..head.manifest.clone() };
        if head.version.is_none() {
            manifest.garbage.time_ms = self.store.clock.now_ms();
        }
        if let Some(numbers) = &spared {
            manifest.garbage.spared.push((*numbers.start(), *numbers.end()));
            manifest.number = *numbers.end();
        }
        self.replace_manifest(&mut head, manifest)?;
        self.store.run(|store| async move { store.delete(abandoned).await })?;
        Ok(spared)
    }

    /// Whether [`Self::claim`] has failed because another manifest arrived first. A writer that was killed may have sent it.
    pub fn has_lost_claim(&self) -> bool {
        self.head.lock().has_lost_claim
    }

    /// Nothing may write to the files meanwhile. After an error, the bucket has either all changes or none.
    pub fn publish(&self, is_last: bool) -> io::Result<()> {
        // A read that has failed may have been taken for an absent file.
        self.failures.check()?;
        self.failures.damage().cloned().map_or(Ok(()), Err)?;
        self.claim()?;
        let mut head = self.head.lock();
        let mark = self.mark_unpublished(head.manifest.number + 1)?;
        let mut uploads = Uploads::new(self, head.manifest.number + 1);
        let mut uploaded = Vec::new();
        let mut directories = BTreeMap::new();
        let subdirectories = self.subdirectories.lock().clone();
        for (name, folder) in subdirectories {
            let before = head.manifest.directories.get(&name.whole);
            let cuts = before.map_or(0, |it| it.cuts + u64::from(is_cut(&folder)));
            let files = uploads.folder(&folder)?;
            let list = folder.list.lock().clone().filter(|_| files == *folder.published.lock());
            let list = match list {
                Some(list) => list,
                None => uploads.object(&folder.key, "files.json", serde_json::to_vec(&files)?.into(), 0)?,
            };
            directories.insert(
                name.whole,
                Subdirectory { folder: folder.key.clone(), list: Arc::clone(&list), cuts },
            );
            uploaded.push((folder, list, files));
        }
        let files = uploads.folder(&self.root)?;
        uploads.finish()?;
        let manifest =
            Manifest { is_open: !is_last, files: files.clone(), directories, ..head.manifest.clone() };
        self.replace_manifest(&mut head, manifest)?;
        for (folder, list, files) in uploaded {
            *folder.list.lock() = Some(list);
            adopt(&folder, files);
        }
        adopt(&self.root, files);
        *self.staging()?.lock() = Default::default();
        self.store.run(|store| async move { store.delete(vec![mark]).await })?;
        self.collect_garbage(&mut head)
    }

    /// Gives `manifest` the next number, and stores it in place of `head`.
    pub(super) fn replace_manifest(
        &self,
        head: &mut Head,
        mut manifest: Manifest,
    ) -> Result<(), BucketError> {
        manifest.number += 1;
        let bytes = manifest.render()?;
        let known = head.version.clone();
        let version =
            self.store.run(|store| async move { store.replace(MANIFEST_KEY, bytes, known).await })?;
        head.has_lost_claim = version.is_none() && !head.is_claimed;
        let version = version.ok_or(BucketError::Superseded)?;
        *head = Head {
            manifest,
            version: Some(version),
            read_ms: self.store.clock.now_ms(),
            is_claimed: true,
            has_lost_claim: false,
        };
        Ok(())
    }
}

/// Whether the log lacks records that it has published, other than whole segments at its start.
fn is_cut(folder: &Folder) -> bool {
    let nodes = folder.files.lock();
    let Some(nodes) = nodes.as_ref() else { return false };
    let published = folder.published.lock();
    let segments = published.iter().filter(|(name, file)| name.ends_with(".log") && !file.objects.is_empty());
    let mut kept = segments.skip_while(|(name, _)| !nodes.contains_key(*name));
    kept.any(|(name, file)| {
        nodes.get(name).is_none_or(|node| !node.lock().whole_objects().starts_with(&file.objects))
    })
}

/// From now on the files are read from their objects, which frees the local file.
fn adopt(folder: &Folder, files: Files) {
    for (name, node) in folder.files.lock().iter().flatten() {
        let mut content = node.lock();
        if let Some(file) = files.get(name).filter(|_| content.is_changed) {
            *content = Content::of(file);
        }
    }
    *folder.published.lock() = files;
}
