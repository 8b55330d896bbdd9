//! Serves the journal of a log directory. A thread commits it. A task retires its files: it flushes their logs in the background,
//! and then has them removed or reused. Both sleep while there is no journal.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klamm_replication::{JournalQueue, ReplicaContext};
use klamm_storage::disk::concurrent_syncs_max;
use klamm_storage::journal::{Journal, Retirement};
use klamm_storage::{FlushKind, StorageError};
use klamm_workers::for_each_parallel;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tracing::error;

use crate::core::Core;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The journal's own writes queue behind theirs.
const THREADS_MAX: usize = 16;

pub struct JournalWorker {
    queue: Arc<JournalQueue>,
    /// Whether the task looks at the files from time to time.
    is_watched: AtomicBool,
    needs_look: Notify,
}

impl JournalWorker {
    pub fn of(queue: &Arc<JournalQueue>) -> Arc<Self> {
        Arc::new(Self {
            queue: Arc::clone(queue),
            is_watched: AtomicBool::new(false),
            needs_look: Notify::new(),
        })
    }

    /// Blocks until the queue is closed and empty.
    pub fn commit_all(&self, context: &ReplicaContext, on_failure: &dyn Fn()) {
        while let Some(committed) = self.queue.commit_next() {
            if let Err(error) = committed {
                error!(directory = %self.queue.directory().display(), "cannot write the journal: {error}");
                on_failure();
            }
            let was_watched = self.is_watched.swap(true, Ordering::SeqCst);
            if !was_watched || self.queue.journal().due_retirement(context.now_ms()).is_some() {
                self.needs_look.notify_one();
            }
        }
    }

    /// Runs until the broker begins to stop, or the directory has failed.
    pub async fn retire_files(self: Arc<Self>, core: Arc<Core>) {
        let journal = self.queue.journal();
        loop {
            tokio::select! {
                () = core.stopping() => return,
                () = self.needs_look.notified() => {}
                () = core.clock.wait(CHECK_INTERVAL), if self.keep_watching() => {}
            }
            let Some(retirement) = journal.due_retirement(core.partitions.context().now_ms()) else {
                continue;
            };
            let (worker, journal) = (Arc::clone(&core), Arc::clone(journal));
            if let Ok(Err(error)) = spawn_blocking(move || retire(&worker, &journal, retirement)).await {
                error!(directory = %self.queue.directory().display(), "cannot retire a file of the journal: {error}");
                return core.failures.check();
            }
        }
    }

    /// The flag is cleared first, so that a commit in between wakes the task.
    fn keep_watching(&self) -> bool {
        self.is_watched.store(false, Ordering::SeqCst);
        let is_in_use = self.queue.journal().is_in_use();
        self.is_watched.fetch_or(is_in_use, Ordering::SeqCst);
        is_in_use
    }
}

/// A file that must stay is tried again with the next one.
fn retire(core: &Core, journal: &Journal, retirement: Retirement) -> Result<(), StorageError> {
    let unsynced = journal.close_file(retirement)?;
    let mut partitions = core.partitions.all();
    partitions.retain(|partition| unsynced.binary_search(partition.id()).is_ok());
    for_each_parallel(partitions, concurrent_syncs_max(THREADS_MAX), 1, |partition| {
        if let Err(error) = partition.flush_as(FlushKind::Background) {
            core.note_failure(&partition, &error.into());
        }
    });
    journal.retire(retirement).map(drop)
}
