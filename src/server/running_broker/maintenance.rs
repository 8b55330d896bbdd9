//! On-demand flushing and housekeeping, for commands that work on a log directory (`-d DIR`). Their broker may not run
//! long enough for the periodic tasks.

use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::transactions::{Answer, Request};
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;
use klamm_protocol::{ErrorCode, Str};
use klamm_storage::StorageError;
use klamm_types::Boxed;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use super::RunningBroker;
use crate::broker::Broker;
use crate::core::Core;
use crate::tasks::{cleaner, housekeeping};
use crate::transactions::Transactions;

/// After so long a command begins to compact no further log.
const COMPACTION_TIME: Duration = Duration::from_secs(1);
/// The most that a command compacts in one log: a segment of the default size, and as much that is clean already.
const COMPACTION_BYTES_MAX: u64 = 2 << 30;
/// How long markers of decided transactions are waited for, and how often they are looked after.
const MARKERS_WAIT: Duration = Duration::from_secs(10);
const MARKERS_LOOK: Duration = Duration::from_millis(5);

/// Resolves when the work is done, or with `None` where the broker has begun to stop before: the directory's next holder has
/// to be asked then. The work goes on where nobody waits for it, and a stop waits for its end.
pub type Work<T> = Boxed<'static, Option<T>>;

impl RunningBroker {
    /// Syncs all that has been acknowledged, and frees the space of what was deleted or trimmed; with `retention` it applies
    /// the topics' retention too.
    pub fn sync(&mut self, retention: bool) -> Work<Result<(), StorageError>> {
        self.work(move |broker| async move {
            settle(&broker).await?;
            let core = Arc::clone(&broker.core);
            let synced = spawn_blocking(move || {
                housekeeping::free_space(&core, retention);
                flush_all(&core)
            });
            synced.await.ok()
        })
    }

    /// The housekeeping of a broker that is about to stop: retention, a bounded step of compaction, a metadata snapshot where
    /// one is due, and the removal of deleted files.
    pub fn maintain(&mut self) -> Work<()> {
        self.work(|broker| async move {
            settle(&broker).await?;
            let core = Arc::clone(&broker.core);
            core.controller.maintain();
            cleaner::catch_up(Arc::clone(&core), COMPACTION_TIME, COMPACTION_BYTES_MAX).await;
            spawn_blocking(move || housekeeping::free_space(&core, true)).await.ok()
        })
    }

    fn work<T, F>(&mut self, work: impl FnOnce(Arc<Broker>) -> F) -> Work<T>
    where
        T: Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let (done, outcome) = oneshot::channel();
        let work = work(Arc::clone(&self.broker));
        self.workers.retain(|worker| !worker.is_finished());
        self.spawn_worker(async move { drop(done.send(work.await)) });
        Box::pin(async { outcome.await.ok().flatten() })
    }
}

/// Waits until the logs are as the acknowledged requests have left them; `None` where the broker begins to stop.
async fn settle(broker: &Broker) -> Option<()> {
    let core = &broker.core;
    tokio::select! {
        biased;
        () = core.stopping() => None,
        () = async { core.partitions_made().await; markers_written(&broker.transactions).await } => Some(()),
    }
}

fn flush_all(core: &Core) -> Result<(), StorageError> {
    let partitions = core.partitions.all();
    // The flushing threads sync them side by side; this one then waits for each, or finds nothing left to do.
    for partition in &partitions {
        if partition.look(|log| log.flushed_offset() < log.log_end_offset()) {
            partition.flush_soon();
        }
    }
    let flushed = partitions.iter().try_for_each(|partition| partition.flush());
    core.failures.look_again();
    flushed?;
    // A log of a failed directory is not flushed at all.
    let failure = core.directories.all().iter().find_map(|directory| directory.health().failure());
    failure.map_or(Ok(()), |offline| Err(offline.clone().into()))
}

/// Waits until every transaction that is decided has its markers: readers of the directory go by those alone, and the
/// process that decided it may have been killed since.
async fn markers_written(transactions: &Transactions) {
    let core = &transactions.core;
    let state_filters = ["PrepareCommit", "PrepareAbort"].map(Str::from_static).to_vec();
    let request = ListTransactionsRequest { state_filters, ..Default::default() };
    let deadline = core.clock.elapsed() + MARKERS_WAIT;
    while core.clock.elapsed() < deadline {
        let mut is_pending = false;
        for asking in transactions.ask_all(0, || Request::ListTransactions(request.clone())) {
            is_pending |= match asking.outcome().await {
                Ok(Answer::ListTransactions(listed)) => !listed.transaction_states.is_empty(),
                Ok(_) => false,
                Err(code) => code == ErrorCode::CoordinatorLoadInProgress,
            };
        }
        if !is_pending {
            return;
        }
        core.clock.wait(MARKERS_LOOK).await;
    }
}
