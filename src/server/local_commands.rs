//! What a broker does for commands that work on its log directory (`-d DIR`), in its own process or in another: it serves
//! their requests, syncs before they exit, and does the housekeeping that nobody else may stay long enough for.

use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::transactions::{Answer, Request};
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;
use klamm_protocol::{ErrorCode, Str};
use klamm_security::Principal;
use klamm_storage::StorageError;
use klamm_types::{Boxed, task};
use tokio::net::UnixStream;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use super::node::Node;
use super::running_node::{Part, RunningNode};
use super::tasks::{cleaner, housekeeping};

/// Configured listeners have names in upper case, so that none has this one and asks for a login.
const LISTENER: &str = "directory";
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

impl RunningNode {
    /// Serves a command of the user `uid`, who has proved the right to write the log directory and so has all rights.
    pub fn attach_command(&self, stream: UnixStream, uid: u32) {
        self.attach_at(LISTENER, stream, Principal::directory_writer(uid));
    }

    /// Syncs all that has been acknowledged, and frees the space of what was deleted or trimmed; with `retention` it applies
    /// the topics' retention too.
    pub fn sync(&mut self, retention: bool) -> Work<Result<(), StorageError>> {
        self.work(move |node| async move {
            settle(&node).await?;
            let synced = spawn_blocking(move || {
                housekeeping::free_space(&node, retention);
                flush_all(&node)
            });
            synced.await.ok()
        })
    }

    /// The housekeeping of a broker that is about to stop: retention, a bounded step of compaction, a metadata snapshot where
    /// one is due, and the removal of deleted files.
    pub fn maintain(&mut self) -> Work<()> {
        self.work(|node| async move {
            settle(&node).await?;
            node.controller.maintain();
            cleaner::catch_up(Arc::clone(&node), COMPACTION_TIME, COMPACTION_BYTES_MAX).await;
            spawn_blocking(move || housekeeping::free_space(&node, true)).await.ok()
        })
    }

    fn work<T, F>(&mut self, work: impl FnOnce(Arc<Node>) -> F) -> Work<T>
    where
        T: Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let (done, outcome) = oneshot::channel();
        if let Part::Broker(serving) = &mut self.part {
            let work = work(Arc::clone(&serving.node));
            serving.workers.retain(|worker| !worker.is_finished());
            serving.workers.push(task::spawn(async move { drop(done.send(work.await)) }));
        }
        Box::pin(async { outcome.await.ok().flatten() })
    }
}

/// Waits until the logs are as the acknowledged requests have left them; `None` where the broker begins to stop.
async fn settle(node: &Arc<Node>) -> Option<()> {
    tokio::select! {
        biased;
        () = node.stopping() => None,
        () = async { node.partitions_made().await; markers_written(node).await } => Some(()),
    }
}

fn flush_all(node: &Node) -> Result<(), StorageError> {
    let partitions = node.partitions.all();
    // The flushing threads sync them side by side; this one then waits for each, or finds nothing left to do.
    for partition in &partitions {
        if partition.look(|log| log.flushed_offset() < log.log_end_offset()) {
            partition.flush_soon();
        }
    }
    let flushed = partitions.iter().try_for_each(|partition| partition.flush());
    node.failures.look_again();
    flushed?;
    // A log of a failed directory is not flushed at all.
    let failure = node.directories.all().iter().find_map(|directory| directory.health().failure());
    failure.map_or(Ok(()), |offline| Err(offline.clone().into()))
}

/// Waits until every transaction that is decided has its markers: readers of the directory go by those alone, and the
/// process that decided it may have been killed since.
async fn markers_written(node: &Arc<Node>) {
    let state_filters = ["PrepareCommit", "PrepareAbort"].map(Str::from_static).to_vec();
    let request = ListTransactionsRequest { state_filters, ..Default::default() };
    let deadline = node.clock.elapsed() + MARKERS_WAIT;
    while node.clock.elapsed() < deadline {
        let mut is_pending = false;
        for asking in node.transactions.ask_all(node, 0, || Request::ListTransactions(request.clone())) {
            is_pending |= match asking.outcome().await {
                Ok(Answer::ListTransactions(listed)) => !listed.transaction_states.is_empty(),
                Ok(_) => false,
                Err(code) => code == ErrorCode::CoordinatorLoadInProgress,
            };
        }
        if !is_pending {
            return;
        }
        node.clock.wait(MARKERS_LOOK).await;
    }
}
