//! The log start offsets that a fetcher reports. The leader acknowledges DeleteRecords by them, so they must be durable. A
//! new one is checkpointed in the background, and the previous one is reported until then.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_types::Offset;
use tokio::task::{JoinHandle, spawn_blocking};

use super::FetcherContext;
use crate::follower_session::Key;

#[derive(Default)]
pub(super) struct LogStarts {
    /// Without an entry, only 0 is known to be durable: the previous fetcher may have stopped before its checkpoint.
    stored: HashMap<Key, Offset>,
    /// The offsets that `checkpoint` covers.
    storing: HashMap<Key, Offset>,
    unstored: HashMap<Key, Offset>,
    checkpoint: Option<JoinHandle<()>>,
}

impl LogStarts {
    /// What to report for a log that begins at `start`.
    pub(super) fn durable(&mut self, key: Key, start: Offset) -> Offset {
        let stored = self.stored.get(&key).copied().unwrap_or_default();
        if start < stored {
            self.stored.insert(key, start);
        } else if start > stored && self.storing.get(&key) != Some(&start) {
            self.unstored.insert(key, start);
        }
        start.min(stored)
    }

    /// Begins a checkpoint, if one is needed and none is running.
    pub(super) fn store(&mut self, context: &Arc<dyn FetcherContext>) {
        if !self.is_storing() && !self.unstored.is_empty() {
            self.storing = std::mem::take(&mut self.unstored);
            let context = Arc::clone(context);
            self.checkpoint = Some(spawn_blocking(move || context.store_log_starts()));
        }
    }

    pub(super) fn is_storing(&self) -> bool {
        self.checkpoint.is_some()
    }

    /// The partitions whose offsets have become durable since the last call.
    pub(super) fn take_stored(&mut self) -> Vec<Key> {
        if self.checkpoint.take_if(|checkpoint| checkpoint.is_finished()).is_none() {
            return Vec::new();
        }
        self.stored.extend(&self.storing);
        self.storing.drain().map(|(key, _)| key).collect()
    }

    pub(super) fn forget(&mut self, key: &Key) {
        self.stored.remove(key);
        self.storing.remove(key);
        self.unstored.remove(key);
    }
}
