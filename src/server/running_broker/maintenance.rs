//! On-demand flushing and housekeeping, for commands that work on a log directory (`-d DIR`). Their broker may not run
//! long enough for the periodic tasks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_coordinator::transactions::{Request, Response, Shard};
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;
use klamm_protocol::{ErrorCode, Str};
use klamm_replication::Partition;
use klamm_storage::last_command::{LastCommand, LogSummary};
use klamm_storage::{Checkpoint, Log, StorageError};
use klamm_types::Boxed;
use klamm_types::shipping::POSITIONS_TOPIC;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use super::RunningBroker;
use crate::broker::Broker;
use crate::core::Core;
use crate::groups::GroupCoordinator;
use crate::tasks::cleaner;
use crate::tasks::housekeeping::{self, Expiry};
use crate::transactions::TransactionCoordinator;

/// No further log is compacted after this time.
const COMPACTION_TIME: Duration = Duration::from_secs(1);
/// The most that a command compacts in one log: a segment of the default size, plus as many clean bytes.
const COMPACTION_BYTES_MAX: u64 = 2 << 30;
/// How long, and how many, expired transactional ids are left to a command with transactions.
const EXPIRY_DELAY_MS: i64 = 86_400_000;
const EXPIRED_IDS_MAX: usize = 250;
/// A transaction log mostly has expired ids if it exceeds the first size, plus the second for each remaining id.
const TRANSACTION_LOG_BYTES: (u64, u64) = (32 << 10, 512);
/// The timeout and the polling interval for the markers of prepared transactions.
const MARKERS_WAIT: Duration = Duration::from_secs(10);
const MARKERS_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// For how long a stopping broker may promise that no housekeeping is due. The coordinators' expiry must run now and then.
const IDLE_MS_MAX: i64 = 86_400_000;

/// Resolves when the work is done, or with `None` if the broker began to stop first; the caller must then ask the next
/// process that locks the directory. The work continues if this future is dropped, and shutdown waits for it.
pub type Work<T> = Boxed<'static, Option<T>>;

impl RunningBroker {
    /// Flushes everything that has been acknowledged, and frees the space of deleted topics and records. With
    /// `retention`, also applies retention.
    pub fn sync(&mut self, retention: bool) -> Work<Result<(), StorageError>> {
        if retention {
            self.allow_expiry();
        }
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

    /// Lets retention, expiry and compaction run in a broker that was started without them.
    pub fn allow_expiry(&self) {
        self.broker.core.note_writer();
    }

    /// Stops retention, expiry and compaction in the broker of a command, unless it has stored records.
    pub fn hold_unless_written(&self) {
        let core = &self.broker.core;
        let is_written = |partition: &Arc<Partition>| {
            let topic = &partition.id().topic;
            // A shipper writes to the topic of the positions before it checks its arguments.
            !topic.is_internal() && topic.as_str() != POSITIONS_TOPIC && core.has_appended_to(partition)
        };
        if !core.partitions.all().iter().any(is_written) {
            core.has_only_readers.store(true, Ordering::Relaxed);
        }
    }

    /// Housekeeping for a broker that is about to stop: retention, the coordinators' expiry, a bounded amount of compaction, a
    /// metadata snapshot if one is due, and removal of deleted files.
    pub fn maintain(&mut self, expiry: Expiry) -> Work<()> {
        self.work(move |broker| async move {
            settle(&broker).await?;
            let core = Arc::clone(&broker.core);
            core.controller.maintain();
            if !core.holds_records() {
                expire_transactions(&broker.transactions).await;
                expire_offsets(&broker.groups).await;
                broker.share_states.prune_now().await;
            }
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

    /// Removes the members of share groups from the logs that this command has written. None may be connected. A worker need not
    /// wait for the session of one that was killed, so these would fill the group. A member that is alive joins again.
    pub fn expire_share_members(&self) {
        let groups = &self.broker.groups;
        for slot in groups.all().iter().filter(|slot| groups.core.has_appended_to(&slot.partition)) {
            for request in slot.look(klamm_coordinator::Shard::share_leave_requests).unwrap_or_default() {
                let group_id = request.group_id.clone();
                let request = klamm_coordinator::Request::ShareGroupHeartbeat(request);
                drop(groups.submit_as_broker(&group_id, 1, request));
            }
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

/// Aborts the transactions that have timed out, and removes expired transactional ids. The shards must be loaded.
async fn expire_transactions(transactions: &TransactionCoordinator) {
    let core = &transactions.core;
    let slots = transactions.all();
    slots.iter().for_each(|slot| slot.tick());
    markers_written(transactions).await;
    if !is_expiry_due(transactions) {
        return;
    }
    for slot in slots {
        let before = slot.look(Shard::transaction_count);
        slot.expire_now();
        let Some(left) = slot.look(Shard::transaction_count).filter(|left| Some(*left) < before) else {
            continue;
        };
        // Tombstones are too small to raise the dirty ratio, so every command would still read the expired ids.
        let bytes_max = TRANSACTION_LOG_BYTES.0 + TRANSACTION_LOG_BYTES.1 * left as u64;
        if (bytes_max..COMPACTION_BYTES_MAX).contains(&slot.partition.peek_log(Log::size_bytes)) {
            cleaner::compact_fully(Arc::clone(core), Arc::clone(&slot.partition)).await;
        }
    }
}

/// The removal costs a command without transactions the syncs of another log. So that one acts only if transactions are no longer
/// used, or the expired ids slow its start.
fn is_expiry_due(transactions: &TransactionCoordinator) -> bool {
    let core = &transactions.core;
    let expired_ms = core.clock.now_ms() - core.config().transactions.id_expiration_ms;
    let unchanged_since =
        |time_ms| transactions.look(|shard| shard.count_unchanged_since(time_ms)).into_iter().sum::<usize>();
    if transactions.all().iter().any(|slot| core.has_appended_to(&slot.partition)) {
        return unchanged_since(expired_ms) > 0;
    }
    let overdue = unchanged_since(expired_ms - EXPIRY_DELAY_MS);
    overdue > EXPIRED_IDS_MAX || (overdue > 0 && overdue == unchanged_since(core.clock.now_ms()))
}

/// Applies an `offsets.retention.minutes` that `serve` has recorded. Without one, even groups without offsets stay.
async fn expire_offsets(groups: &GroupCoordinator) {
    if !groups.core.config().expires_offsets() {
        return;
    }
    for slot in groups.all() {
        slot.until_loaded().await;
        slot.expire_now();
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
    let producer_ids = broker.transactions.services.producer_ids.unassigned(core);
    let broker_epoch = core.controller.broker_epoch();
    let mut last = LastCommand { broker_epoch, producer_ids, idle_until_ms: 0, logs: BTreeMap::new() };
    if core.partitions.needs_full_start() {
        return Some(last);
    }
    last.logs = core.partitions.closed_summaries().into_iter().collect();
    // The next start opens the logs without a summary, which removes their deleted files.
    if directories.iter().any(|it| !it.context().deletions.is_empty()) {
        return Some(last);
    }
    let now_ms = core.clock.now_ms();
    // A start warns of defaults that are unknown.
    let mut may_be_idle = !core.config().lacks_defaults();
    for partition in core.partitions.all() {
        let settings = partition.config();
        match partition
            .with_log(-1, |log| Ok(LogSummary::of(log, &settings, last.producer_ids.start, now_ms)?))
        {
            Ok(summary) => _ = last.logs.insert(partition.id().clone(), summary),
            Err(_) => may_be_idle = false,
        }
    }
    if may_be_idle {
        last.idle_until_ms = last.logs.values().map(|log| log.due_ms).fold(now_ms + IDLE_MS_MAX, i64::min);
    }
    Some(last)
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
            partition.request_flush(klamm_storage::FlushKind::Whole);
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
