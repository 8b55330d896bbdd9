//! Shows a broker's tier as a log directory, with the partitions of the topics that have not been deleted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_storage::checkpoint::{LOG_START_OFFSET_FILE, render_offsets};
use klamm_types::{Offset, TopicName, Uuid};
use parking_lot::Mutex;

use super::content::{Content, Source};
use super::{BucketDirectory, Folder, Name, Node};
use crate::error::BucketError;
use crate::manifest::File;
use crate::tier::{RemoteLog, Tier};

fn inline(bytes: Vec<u8>) -> Content {
    Content::of(&File { base64: bytes.into(), ..File::default() })
}

/// A topic that was created again is there twice, until a broker has marked the earlier one.
fn current_logs(tier: &Arc<Tier>) -> Result<Vec<RemoteLog>, BucketError> {
    let keys = tier.partitions()?;
    let found = keys.iter().zip(tier.manifests(keys.clone())?);
    let mut logs: Vec<RemoteLog> =
        found.filter_map(|(key, it)| Some(tier.log(key, it.filter(|it| it.deleted_ms.is_none())?))).collect();
    logs.sort_by_key(|log| log.manifest().metadata_offset);
    let identity = |log: &RemoteLog| (log.key().topic_id, log.key().created_at);
    let latest: BTreeMap<TopicName, (Uuid, i64)> =
        logs.iter().map(|log| (log.key().partition.topic.clone(), identity(log))).collect();
    logs.retain(|log| latest.get(&log.key().partition.topic) == Some(&identity(log)));
    Ok(logs)
}

impl BucketDirectory {
    /// Empty unless this shows a tier.
    pub(crate) fn remote_logs(&self) -> Vec<RemoteLog> {
        self.subdirectories.lock().values().filter_map(|folder| folder.remote.lock().clone()).collect()
    }

    pub(super) fn load_tier(&self, tier: &Arc<Tier>) -> Result<(), BucketError> {
        let mut all = BTreeMap::new();
        for log in current_logs(tier)? {
            let folder = Folder::new(log.key().to_string(), None, None);
            let name = Name::of(&log.key().partition.to_string());
            *folder.remote.lock() = Some(log);
            all.insert(name, folder);
        }
        *self.subdirectories.lock() = all;
        self.show_starts();
        Ok(())
    }

    /// Reads the manifests of the partitions that are in use again.
    pub(super) fn reload_tier(&self, tier: &Arc<Tier>) -> Result<(), BucketError> {
        let folders = self.subdirectories.lock().clone().into_values().filter(|it| it.files.lock().is_some());
        let used: Vec<_> = folders
            .filter_map(|folder| folder.remote.lock().clone().map(|log| (Arc::clone(&folder), log)))
            .collect();
        let manifests = tier.manifests(used.iter().map(|(_, log)| log.key().clone()).collect())?;
        for ((folder, log), manifest) in used.into_iter().zip(manifests) {
            let deleted = || BucketError::Rejected(format!("{} has left the tier", log.key().partition));
            let manifest = manifest.filter(|it| it.deleted_ms.is_none()).ok_or_else(deleted)?;
            if manifest.number != log.manifest().number {
                self.has_changed.store(true, Ordering::Relaxed);
                *folder.remote.lock() = Some(tier.log(log.key(), manifest));
                show_segments(&folder);
            }
        }
        self.show_starts();
        Ok(())
    }

    fn show_starts(&self) {
        let logs = self.remote_logs();
        let starts = render_offsets(
            logs.iter().map(|log| (&log.key().partition, Offset(log.manifest().start_offset))),
        );
        show(&self.root, vec![(LOG_START_OFFSET_FILE.to_owned(), inline(starts))]);
    }
}

/// Gives `folder` the files of its remote log. Returns whether it has one.
pub(super) fn show_segments(folder: &Folder) -> bool {
    let Some(log) = folder.remote.lock().clone() else { return false };
    let segments = log.files().map(|(name, modified_ms, file)| {
        let mut content = Content { modified_ms, ..Content::default() };
        let len = file.len;
        content.push(Source::Remote(Arc::new(file)), 0, len);
        (name, content)
    });
    show(
        folder,
        segments.chain(log.checkpoints().map(|(name, bytes)| (name.to_owned(), inline(bytes)))).collect(),
    );
    true
}

/// A file that is open goes on to show what it had, as after a rename over it.
fn show(folder: &Folder, files: Vec<(String, Content)>) {
    let mut nodes = folder.files.lock();
    let mut old = nodes.take().unwrap_or_default();
    let mut node = |name: &String, content: Content| -> Node {
        let is_segment = matches!(content.pieces.first().map(|piece| &piece.source), Some(Source::Remote(_)));
        match old.get(name).filter(|_| is_segment).cloned() {
            Some(node) => {
                old.remove(name);
                *node.lock() = content;
                node
            }
            None => Arc::new(Mutex::new(content)),
        }
    };
    *nodes = Some(files.into_iter().map(|(name, content)| (name.clone(), node(&name, content))).collect());
    old.values().for_each(|node| node.lock().is_removed = true);
}
