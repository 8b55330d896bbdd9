//! Changes a partition in the tier. No rule needs a clock:
//!
//! 1. An object never changes, and no key is used twice. The exception is the manifest, which is replaced only on the
//!    condition that it is the one that this writer knows.
//! 2. Objects are uploaded before the manifest that names them. After any error the writer is dropped with its upload, and the
//!    next one reads the manifest again: a replacement that seemed to fail may have succeeded.
//! 3. Every replacement raises the manifest's number.
//! 4. An object is deleted only if it was listed before a replacement that succeeded, and does not name it. Whoever uploaded
//!    it knew an earlier manifest, and can no longer add it.

use std::collections::HashSet;
use std::sync::Arc;

use object_store::UpdateVersion;

use super::manifest::{PartitionKey, TierManifest, segment_id_in};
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

/// What a broker knows of a partition whose topic is deleted or no longer tiered.
#[derive(Debug, Clone, Copy)]
pub struct Unwanted {
    pub is_deleted: bool,
    /// The end of the metadata that says so.
    pub metadata_offset: i64,
}

impl Tier {
    /// Reads the partition's manifest.
    pub fn writer(&self, key: &PartitionKey) -> Result<PartitionWriter, BucketError> {
        let asked = key.clone();
        let known = self.store.run(|store| async move { read_manifest(&store, &asked).await })?;
        Ok(PartitionWriter { store: Arc::clone(&self.store), key: key.clone(), known })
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

    /// Like [`Self::replace`], and then deletes the objects that are neither in a segment nor retired. No upload of this writer
    /// may be in progress.
    pub fn collect(
        &mut self,
        change: impl FnOnce(&mut TierManifest),
    ) -> Result<Arc<TierManifest>, BucketError> {
        let mut keys = self.list()?;
        let manifest = self.replace(change)?;
        let named: HashSet<&String> =
            manifest.segments.iter().map(|it| &it.id).chain(manifest.retired.keys()).collect();
        keys.retain(|key| segment_id_in(key).is_some_and(|id| !named.contains(&id.to_owned())));
        self.store.run(|store| async move { store.delete(keys).await })?;
        Ok(manifest)
    }

    /// Marks the partition, and removes its records once it has been marked for `delay_ms`. A leader that claims the manifest
    /// meanwhile clears the mark. Returns whether this call has marked it.
    pub fn sweep(mut self, unwanted: Unwanted, now_ms: i64, delay_ms: i64) -> Result<bool, BucketError> {
        // A writer creates the manifest before any other object, so these are late uploads for a partition that was removed.
        let Some(found) = self.manifest().cloned() else {
            return if unwanted.is_deleted { self.remove(now_ms).map(|()| false) } else { Ok(false) };
        };
        // The broker may not know the topic yet.
        if found.metadata_offset >= unwanted.metadata_offset {
            return Ok(false);
        }
        if found.deleted_ms.is_none() {
            self.replace(|manifest| manifest.deleted_ms = Some(now_ms))?;
        }
        let is_due = now_ms.saturating_sub(found.deleted_ms.unwrap_or(now_ms)) >= delay_ms;
        if is_due && unwanted.is_deleted {
            self.remove(now_ms)?;
        } else if is_due && !(found.segments.is_empty() && found.retired.is_empty()) {
            // The manifest stays: its deletion could arrive after the topic has been tiered again.
            self.collect(TierManifest::clear)?;
        }
        Ok(found.deleted_ms.is_none())
    }

    /// Deletes the partition with its manifest. Its topic must be deleted, so that no leader can come again.
    fn remove(mut self, now_ms: i64) -> Result<(), BucketError> {
        self.collect(|manifest| {
            manifest.deleted_ms.get_or_insert(now_ms);
            manifest.clear();
        })?;
        let key = self.key.manifest_key();
        self.store.run(|store| async move { store.delete(vec![key]).await })
    }

    fn list(&self) -> Result<Vec<String>, BucketError> {
        let folder = self.key.folder();
        self.store.run(|store| async move { store.find(&folder, |_| true).await })
    }
}

impl TierManifest {
    /// Gives up all records, without retiring their segments.
    fn clear(&mut self) {
        self.advance_start(klamm_types::Offset(self.end_offset), 0);
        self.retired.clear();
    }
}
