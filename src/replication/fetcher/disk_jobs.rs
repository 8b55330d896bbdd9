//! The work of a fetcher that waits for the disk. Truncations and second logs run on blocking threads, and the sync of new
//! batches needs none. The fetcher leaves the partition out of the session meanwhile.

use std::collections::HashSet;
use std::sync::Arc;

use klamm_storage::disk::concurrent_syncs_max;
use klamm_types::{LeaderEpoch, Offset};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};

use crate::follower_session::Key;
use crate::partition::{Partition, PartitionError};
use crate::refetch::Refetch;
use crate::waiters::Waiter;

const THREADS_MAX: usize = 64;

pub(super) type Outcome = Result<Next, PartitionError>;

/// How a partition continues after a response.
pub(super) enum Next {
    Fetch,
    /// The new batches need a sync, and the leader had reached this high watermark.
    Sync(Committed),
    /// Fetch into the second log.
    Refetch(Box<Refetch>),
    BackOff,
    DiskJob(Box<dyn FnOnce() -> Outcome + Send>),
}

/// Within its epoch, a leader's high watermark does not fall.
#[derive(Debug, Clone, Copy)]
pub(super) struct Committed {
    pub(super) epoch: LeaderEpoch,
    pub(super) high_watermark: Offset,
}

/// Limits the disk jobs of all fetchers.
#[derive(Clone)]
pub(crate) struct DiskThreads {
    permits: Arc<Semaphore>,
    count: usize,
}

impl DiskThreads {
    pub(crate) fn new() -> Self {
        let count = concurrent_syncs_max(THREADS_MAX);
        Self { permits: Arc::new(Semaphore::new(count)), count }
    }

    /// Waits for the jobs that are running, and lets no other begin.
    pub(crate) async fn close(&self) {
        let _all = self.permits.acquire_many(self.count as u32).await;
        self.permits.close();
    }
}

/// At most one for each partition.
pub(super) struct DiskJobs {
    threads: DiskThreads,
    keys: HashSet<Key>,
    running: JoinSet<(Key, Outcome)>,
}

impl DiskJobs {
    pub(super) fn new(threads: DiskThreads) -> Self {
        Self { threads, keys: HashSet::new(), running: JoinSet::new() }
    }

    pub(super) fn start(&mut self, key: Key, job: Box<dyn FnOnce() -> Outcome + Send>) {
        let permits = Arc::clone(&self.threads.permits);
        self.keys.insert(key);
        self.running.spawn(async move {
            let Ok(permit) = permits.acquire_owned().await else { return (key, Ok(Next::BackOff)) };
            let outcome = spawn_blocking(move || {
                let _permit = permit;
                job()
            });
            (key, outcome.await.unwrap_or(Ok(Next::BackOff)))
        });
    }

    pub(super) fn wait_for_sync(&mut self, key: Key, partition: Arc<Partition>) {
        self.keys.insert(key);
        self.running.spawn(async move {
            loop {
                let waiter = Waiter::new(i64::MAX);
                if !partition.wait_for_sync(&waiter) {
                    return (key, Ok(Next::Fetch));
                }
                waiter.await;
            }
        });
    }

    pub(super) fn has(&self, key: &Key) -> bool {
        self.keys.contains(key)
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Waits for a job to finish; `None` if there is none.
    pub(super) async fn next(&mut self) -> Option<(Key, Outcome)> {
        let (key, outcome) = self.running.join_next().await?.ok()?;
        self.keys.remove(&key);
        Some((key, outcome))
    }

    pub(super) fn try_next(&mut self) -> Option<(Key, Outcome)> {
        let (key, outcome) = self.running.try_join_next()?.ok()?;
        self.keys.remove(&key);
        Some((key, outcome))
    }
}
