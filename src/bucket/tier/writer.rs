//! Changes a partition in the tier. No rule needs a clock:
//!
//! 1. An object never changes, and no key is used twice. The exception is the manifest, which is replaced only on the
//!    condition that it is the one that this writer knows.
//! 2. Objects are uploaded before the manifest that names them. After any error the writer is dropped with its upload, and the
//!    next one reads the manifest again: a replacement that seemed to fail may have succeeded.
//! 3. Every replacement raises the manifest's number.
//! 4. An object is deleted only if it was listed before a replacement that succeeded, and does not name it. Whoever uploaded
//!    it knew an earlier manifest, and can no longer add it.
//! 5. That a manifest does not name an object proves nothing, because the store may have gone back. The object must also be
//!    retired, this process's own upload, or redundant (`objects`).

use std::collections::HashSet;
use std::sync::Arc;

use klamm_types::Offset;
use object_store::UpdateVersion;

use super::manifest::{PartitionKey, TierManifest, parts_of};
use super::objects::Objects;
use super::{SegmentUpload, Tier, read_manifest};
use crate::error::BucketError;
use crate::manifest::{FORMAT, render_checked};
use crate::store::Store;

#[derive(Debug)]
pub struct PartitionWriter {
    store: Arc<Store>,
    key: PartitionKey,
    known: Option<(Arc<TierManifest>, UpdateVersion)>,
}

/// What a broker knows of a partition whose topic its metadata log has deleted, or no longer tiers.
#[derive(Debug, Clone)]
pub struct Unwanted {
    pub is_deleted: bool,
    /// The end of the metadata that says so.
    pub metadata_offset: i64,
    /// The broker's incarnation ID.
    pub incarnation: Option<String>,
}

impl Tier {
    /// Reads the partition's manifest.
    pub fn writer(&self, key: &PartitionKey) -> Result<PartitionWriter, BucketError> {
        let asked = key.clone();
        let known = self.store.run(|store| async move { read_manifest(&store, &asked).await })?;
        Ok(PartitionWriter { store: Arc::clone(&self.store), key: key.clone(), known })
    }

    /// Deletes a folder with everything in it, also if its manifest is damaged. The manifest goes last, so that a second attempt
    /// still finds the folder's state.
    pub fn delete_folder(&self, key: &PartitionKey) -> Result<(), BucketError> {
        let writer = PartitionWriter { store: Arc::clone(&self.store), key: key.clone(), known: None };
        let manifest = key.manifest_key();
        writer.delete(writer.list()?.iter().filter(|it| **it != manifest))?;
        writer.delete([&manifest])
    }
}

impl PartitionWriter {
    /// As last read or written.
    pub fn manifest(&self) -> Option<&Arc<TierManifest>> {
        self.known.as_ref().map(|(manifest, _)| manifest)
    }

    /// Replaces the manifest by a changed copy, or creates it.
    pub fn replace(
        &mut self,
        change: impl FnOnce(&mut TierManifest),
    ) -> Result<Arc<TierManifest>, BucketError> {
        let mut manifest = self.manifest().map(|it| TierManifest::clone(it)).unwrap_or_default();
        change(&mut manifest);
        manifest.klamm_bucket = FORMAT;
        manifest.number += 1;
        let bytes = render_checked(&manifest)?;
        let key = self.key.manifest_key();
        let known = self.known.as_ref().map(|(_, version)| version.clone());
        let version = self.store.run(|store| async move { store.replace(&key, bytes, known).await })?;
        let version = version.ok_or(BucketError::Superseded)?;
        Ok(Arc::clone(&self.known.insert((Arc::new(manifest), version)).0))
    }

    pub fn upload(&self) -> SegmentUpload {
        SegmentUpload::new(&self.store, self.key.folder())
    }

    /// Like [`Self::replace`], and then deletes the garbage. `failed` has the IDs of this process's uploads that it could not
    /// publish; none may be in progress. Also returns whether unnamed objects remain.
    pub fn collect(
        &mut self,
        failed: &[String],
        change: impl FnOnce(&mut TierManifest),
    ) -> Result<(Arc<TierManifest>, bool), BucketError> {
        let keys = self.list()?;
        let retired = self.manifest().into_iter().flat_map(|it| it.retired.keys());
        let proven: HashSet<String> = retired.chain(failed).cloned().collect();
        let manifest = self.replace(change)?;
        let objects = Objects::new(&keys, &manifest);
        let (known, unknown): (Vec<_>, Vec<_>) = objects.unnamed().partition(|(id, _)| proven.contains(*id));
        self.delete(known.into_iter().flat_map(|(_, keys)| keys))?;
        let mut has_unnamed = false;
        for (_, keys) in unknown {
            if objects.are_redundant(&self.store, keys)? {
                self.delete(keys)?;
            } else {
                has_unnamed = true;
            }
        }
        Ok((manifest, has_unnamed))
    }

    /// Deletes the objects of these segments, which no manifest can name again. It writes nothing, so it works in a full bucket.
    pub fn delete_segments(&self, ids: &[String]) -> Result<(), BucketError> {
        let is_meant = |key: &&String| parts_of(key).is_some_and(|(_, id)| ids.iter().any(|it| it == id));
        if ids.is_empty() { Ok(()) } else { self.delete(self.list()?.iter().filter(is_meant)) }
    }

    /// Marks the partition, and removes its records once it has been marked for `delay_ms`. A leader that claims the manifest
    /// meanwhile clears the mark. Returns whether this call has marked it.
    pub fn sweep(mut self, unwanted: &Unwanted, now_ms: i64, delay_ms: i64) -> Result<bool, BucketError> {
        // A writer creates the manifest before any other object, so these are late uploads for a partition that was removed.
        let Some(found) = self.manifest().cloned() else {
            return if unwanted.is_deleted { self.remove(now_ms).map(|()| false) } else { Ok(false) };
        };
        // The topic may have been tiered again since.
        if found.metadata_offset >= unwanted.metadata_offset {
            return Ok(false);
        }
        if found.deleted_ms.is_none() {
            self.replace(|manifest| {
                manifest.deleted_ms = Some(now_ms);
                manifest.incarnation.clone_from(&unwanted.incarnation);
            })?;
        }
        let is_due = now_ms.saturating_sub(found.deleted_ms.unwrap_or(now_ms)) >= delay_ms;
        if is_due && unwanted.is_deleted {
            self.remove(now_ms)?;
        } else if is_due && found.has_objects() {
            // The manifest stays: its deletion could arrive after the topic has been tiered again.
            self.clear(now_ms)?;
        }
        Ok(found.deleted_ms.is_none())
    }

    /// Deletes the partition with its manifest. Its topic must be deleted, so that no leader can come again.
    fn remove(mut self, now_ms: i64) -> Result<(), BucketError> {
        self.clear(now_ms)?;
        self.delete([&self.key.manifest_key()])
    }

    /// Gives up all records, without retiring their segments.
    fn clear(&mut self, now_ms: i64) -> Result<(), BucketError> {
        let keys = self.list()?;
        self.replace(|manifest| {
            manifest.deleted_ms.get_or_insert(now_ms);
            manifest.advance_start(Offset(manifest.end_offset), 0);
            manifest.retired.clear();
        })?;
        self.delete(keys.iter().filter(|key| parts_of(key).is_some()))
    }

    fn delete<'a>(&self, keys: impl IntoIterator<Item = &'a String>) -> Result<(), BucketError> {
        let keys = keys.into_iter().cloned().collect();
        self.store.run(|store| async move { store.delete(keys).await })
    }

    fn list(&self) -> Result<Vec<String>, BucketError> {
        let folder = self.key.folder();
        let objects = self.store.run(|store| async move { store.find(&folder, |_| true).await })?;
        Ok(objects.into_iter().map(|it| it.key).collect())
    }
}
