//! Deletes the objects that no manifest names any more.
//!
//! A key has the number of the only manifest that can be the first to name it. So an object that manifest N does not name, and
//! whose number is N or less, is never named again, whatever other writers do. The clock only spares readers of older manifests.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use super::upload::Uploads;
use super::{BucketDirectory, Head};
use crate::error::BucketError;
use crate::manifest::{FOLDER, Garbage, Manifest, number_in};

/// How long a reader can use a manifest after it has been replaced.
const RETIRED_MS: u64 = 24 * 3_600_000;

impl BucketDirectory {
    /// Deletes what a former writer had uploaded for the manifest whose `number` a claim has taken.
    pub(super) fn delete_abandoned(&self, number: u64) -> Result<(), BucketError> {
        self.store.run(|store| async move {
            store.delete(store.find(FOLDER, |key| number_in(key) == Some(number)).await?).await
        })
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
        let found = self.store.run(|store| async move {
            let is_garbage =
                |key: &str| number_in(key).is_some_and(|it| it <= number) && !named.contains(key);
            store.delete(due.into_iter().filter(|key| is_garbage(key)).collect()).await?;
            store.find(FOLDER, is_garbage).await
        })?;
        let mut uploads = Uploads::new(self, number + 1);
        let list = uploads.object(FOLDER, "garbage.json", serde_json::to_vec(&found)?.into(), 0)?;
        uploads.finish()?;
        let manifest = Manifest { garbage: Garbage { time_ms, list: Some(list) }, ..head.manifest.clone() };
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
