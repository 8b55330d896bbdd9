//! Deletes the objects that no manifest names any more.
//!
//! A key has the number of the only manifest that can be the first to name it. So an object that manifest N does not name, and
//! whose number is N or less, is never named again, whatever other writers do. The clock only spares readers of older manifests.
//!
//! That fails if an earlier manifest is put back. A new writer therefore looks for objects with later numbers, and skips those.

use std::collections::HashSet;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;

use super::upload::Uploads;
use super::{BucketDirectory, Head};
use crate::error::BucketError;
use crate::manifest::{BACKUP_FOLDER, Garbage, Manifest, number_in};

/// How long a reader can use a manifest after it has been replaced.
const RETIRED_MS: u64 = 24 * 3_600_000;

/// An empty object of this name says that the others with its number are not published. It comes before them, and goes
/// after their manifest.
const UNPUBLISHED: &str = "unpublished";

/// The objects that are newer than the manifest.
#[derive(Debug, Default)]
pub(super) struct Leftovers {
    /// Those that a writer is known to have never published, and the marks that say so.
    pub(super) abandoned: Vec<String>,
    /// The numbers of the others, if they have records.
    pub(super) spared: Option<RangeInclusive<u64>>,
}

impl BucketDirectory {
    /// Returns the key of the mark.
    pub(super) fn mark_unpublished(&self, number: u64) -> io::Result<String> {
        let mut uploads = Uploads::new(self, number);
        let mark = uploads.object(BACKUP_FOLDER, UNPUBLISHED, Bytes::new(), 0)?;
        uploads.finish()?;
        Ok(mark.key.clone())
    }

    /// `number` is that of the manifest.
    pub(super) fn find_leftovers(&self, number: u64) -> Result<Leftovers, BucketError> {
        let is_mark = |key: &str| key.starts_with(&format!("{BACKUP_FOLDER}/{UNPUBLISHED}."));
        let is_wanted = move |key: &str| is_mark(key) || number_in(key) > Some(number);
        let found = self.store.run(|store| async move { store.find(BACKUP_FOLDER, is_wanted).await })?;
        let (mut abandoned, later): (Vec<_>, Vec<_>) =
            found.into_iter().map(|it| it.key).partition(|key| is_mark(key));
        let last = later.iter().filter_map(|key| number_in(key)).max().unwrap_or(number);
        if last == number + 1 && abandoned.iter().any(|mark| number_in(mark) == Some(last)) {
            abandoned.extend(later);
            return Ok(Leftovers { abandoned, spared: None });
        }
        let has_records = later.iter().any(|key| key.ends_with(".log"));
        Ok(Leftovers { abandoned, spared: has_records.then_some(number + 1..=last) })
    }

    /// Begins the day that readers of older manifests get again. After a jump of the clock, its passing is not known.
    pub fn postpone_garbage_collection(&self) {
        self.head.lock().manifest.garbage.time_ms = self.store.clock.now_ms();
    }

    /// Once a day, deletes the garbage that was found the day before, and lists the new. All files must be published.
    pub(super) fn collect_garbage(&self, head: &mut Head) -> io::Result<()> {
        let time_ms = self.store.clock.now_ms();
        if time_ms.abs_diff(head.manifest.garbage.time_ms) < RETIRED_MS {
            return Ok(());
        }
        let named = self.named_keys(&head.manifest);
        let due: Vec<String> = match &head.manifest.garbage.list {
            // What a lost list had is found again.
            Some(list) => self.cache.read_whole(list).ok().and_then(|it| serde_json::from_slice(&it).ok()),
            None => None,
        }
        .unwrap_or_default();
        let number = head.manifest.number;
        let spared = head.manifest.garbage.spared.clone();
        let found = self.store.run(|store| async move {
            let is_own =
                |it: u64| it <= number && !spared.iter().any(|&(first, last)| (first..=last).contains(&it));
            let is_garbage = |key: &str| number_in(key).is_some_and(is_own) && !named.contains(key);
            store.delete(due.into_iter().filter(|key| is_garbage(key)).collect()).await?;
            store.find(BACKUP_FOLDER, is_garbage).await
        })?;
        let found: Vec<String> = found.into_iter().map(|it| it.key).collect();
        let mut uploads = Uploads::new(self, number + 1);
        let list = uploads.object(BACKUP_FOLDER, "garbage.json", serde_json::to_vec(&found)?.into(), 0)?;
        uploads.finish()?;
        let garbage = Garbage { time_ms, list: Some(list), ..head.manifest.garbage.clone() };
        let manifest = Manifest { garbage, ..head.manifest.clone() };
        Ok(self.replace_manifest(head, manifest)?)
    }

    fn named_keys(&self, manifest: &Manifest) -> HashSet<String> {
        let mut keys: HashSet<String> = manifest.directories.values().map(|it| it.list.key.clone()).collect();
        let folders: Vec<_> =
            self.subdirectories.lock().values().cloned().chain([Arc::clone(&self.root)]).collect();
        for folder in folders {
            let files = folder.published.lock();
            keys.extend(files.values().flat_map(|file| &file.objects).map(|object| object.key.clone()));
        }
        keys
    }
}
