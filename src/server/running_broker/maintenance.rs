//! On-demand flushing and housekeeping, for commands that work on a log directory (`-d DIR`). Their broker may not run
//! long enough for the periodic tasks.

use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::transactions::{Request, Response};
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;
use klamm_protocol::{ErrorCode, Str};
use klamm_replication::Partition;
use klamm_storage::cleaner::CompactionRules;
use klamm_storage::last_command::LastCommand;
use klamm_storage::{Checkpoint, StorageError};
use klamm_types::Boxed;
use klamm_types::shipping::POSITIONS_TOPIC;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use super::RunningBroker;
use crate::broker::Broker;
use crate::core::Core;
use crate::tasks::cleaner;
use crate::tasks::housekeeping::{self, Expiry};
use crate::transactions::TransactionCoordinator;

/// No further log is compacted after this time.
const COMPACTION_TIME: Duration = Duration::from_secs(1);
/// The most that a command compacts in one log: a segment of the default size, plus as many clean bytes.
const COMPACTION_BYTES_MAX: u64 = 2 << 30;
/// The timeout and the polling interval for the markers of prepared transactions.
const MARKERS_WAIT: Duration = Duration::from_secs(10);
const MARKERS_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// For how long a stopping broker may promise that no housekeeping is due.
const IDLE_TIMES_MS: [i64; 5] = [86_400_000, 3_600_000, 300_000, 60_000, 5_000];

/// Resolves when the work is done, or with `None` if the broker began to stop first; the caller must then ask the next
/// process that locks the directory. The work continues if this future is dropped, and shutdown waits for it.
pub type Work<T> = Boxed<'static, Option<T>>;

impl RunningBroker {
    /// Flushes everything that has been acknowledged, and frees the space of deleted topics and records. With
    /// `retention`, also applies retention.
    pub fn sync(&mut self, retention: bool) -> Work<Result<(), StorageError>> {
        self.broker.core.note_writer();
        self.work(move |broker| async move {
            settle(&broker).await?;
            let core = Arc::clone(&broker.core);
            let synced = spawn_blocking(move || {
                housekeeping::free_space(&core, retention.then_some(Expiry::OfEarlierRecords));
                flush_all(&core)
            });
            synced.await.ok()
        })
    }

    /// Housekeeping for a broker that is about to stop: retention, a bounded amount of compaction and pruning, a metadata
    /// snapshot if one is due, and removal of deleted files.
    pub fn maintain(&mut self, expiry: Expiry) -> Work<()> {
        self.work(move |broker| async move {
            settle(&broker).await?;
            let core = Arc::clone(&broker.core);
            core.controller.maintain();
            broker.share_states.prune_now().await;
            cleaner::catch_up(Arc::clone(&core), COMPACTION_TIME, COMPACTION_BYTES_MAX).await;
            spawn_blocking(move || housekeeping::free_space(&core, Some(expiry))).await.ok()
        })
    }

    /// Expires the idempotent producers that have their ids from this standalone broker. All of them must have ended.
    pub fn expire_own_producers(&self) {
        let ids = self.broker.transactions.services.producer_ids.assigned();
        for partition in self.broker.core.partitions.all() {
            partition.with_log_unchecked(|log| log.expire_idempotent_producers(&ids));
        }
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

/// What the next command can continue from. No request may be running.
pub(super) fn last_command(broker: &Broker) -> Option<LastCommand> {
    let core = &broker.core;
    let directories = core.directories.all();
    // Only `klamm backup` adds files to a backup.
    if !core.config().is_command() || directories.iter().any(|it| it.is_backup()) {
        return None;
    }
    let now_ms = core.clock.now_ms();
    let partitions = core.partitions.all();
    let has_deleted_files = directories.iter().any(|it| !it.context().deletions.is_empty());
    // Only a shipper asks. A start warns of defaults that are unknown.
    let may_be_idle = core.image().topic(POSITIONS_TOPIC).is_some() && !core.config().lacks_defaults();
    let is_idle = |at_ms: &i64| {
        may_be_idle && !has_deleted_files && partitions.iter().all(|it| is_idle_until(it, *at_ms))
    };
    Some(LastCommand {
        broker_epoch: core.controller.broker_epoch(),
        producer_ids: broker.transactions.services.producer_ids.unassigned(),
        idle_until_ms: IDLE_TIMES_MS.iter().map(|time_ms| now_ms + time_ms).find(is_idle).unwrap_or(0),
        files_checksum: 0,
    })
}

fn is_idle_until(partition: &Partition, at_ms: i64) -> bool {
    let config = partition.config();
    let rules = CompactionRules::from(&*config);
    let is_due = partition.with_log(-1, |log| {
        Ok(log.last_stable_offset() < log.log_end_offset()
            || log.is_retention_due(at_ms)?
            || (config.cleanup_policy.compact && log.dirtiness(&rules, at_ms)?.is_due(&rules)))
    });
    matches!(is_due, Ok(false))
}

/// Waits until the logs reflect all acknowledged requests; `None` if the broker begins to stop.
async fn settle(broker: &Broker) -> Option<()> {
    let core = &broker.core;
    tokio::select! {
        biased;
        () = core.stopping() => None,
        () = async { core.metadata_applied().await; markers_written(&broker.transactions).await } => Some(()),
    }
}

fn flush_all(core: &Core) -> Result<(), StorageError> {
    let partitions = core.partitions.all();
    // The flusher threads work in parallel; this thread then waits for each log or finds it flushed.
    for partition in &partitions {
        if partition.peek_log(|log| log.flushed_offset() < log.log_end_offset()) {
            partition.flush_soon();
        }
    }
    let flushed = partitions.iter().try_for_each(|partition| partition.flush());
    core.failures.check_if_changed();
    flushed?;
    // Otherwise recovery after a kill would take damage to these records for a torn write, and reuse their offsets.
    housekeeping::checkpoint(core, Checkpoint::RecoveryPoint);
    // Logs in a failed directory are skipped without an error above.
    let failure = core.directories.all().iter().find_map(|directory| directory.health().failure());
    failure.map_or(Ok(()), |offline| Err(offline.clone().into()))
}

/// Waits until every prepared transaction has its markers. Readers of the directory rely on markers alone, and the
/// process that prepared the transaction may have been killed.
async fn markers_written(transactions: &TransactionCoordinator) {
    let core = &transactions.core;
    let state_filters = ["PrepareCommit", "PrepareAbort"].map(Str::from_static).to_vec();
    let request = ListTransactionsRequest { state_filters, ..Default::default() };
    let deadline = core.clock.elapsed() + MARKERS_WAIT;
    while core.clock.elapsed() < deadline {
        let mut is_pending = false;
        for pending in transactions.submit_to_all(0, || Request::ListTransactions(request.clone())) {
            is_pending |= match pending.outcome().await {
                Ok(Response::ListTransactions(listed)) => !listed.transaction_states.is_empty(),
                Ok(_) => false,
                Err(code) => code == ErrorCode::CoordinatorLoadInProgress,
            };
        }
        if !is_pending {
            return;
        }
        core.clock.wait(MARKERS_POLL_INTERVAL).await;
    }
}
