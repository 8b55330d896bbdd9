//! Group commit: pools of threads flush the logs that have requested it, one log per thread.
//!
//! The file system merges concurrent syncs, so sixteen logs take hardly longer than one. Each queue has a pool,
//! which starts with one thread and grows on demand. Small writes go to the journal of their log directory instead, which has one
//! thread. The broker of a command has no journal, because it seldom waits for a sync.

use std::io;
use std::sync::Arc;
use std::thread;

use klamm_replication::{FlushQueue, JournalQueue, ReplicaContext};
use klamm_storage::disk::concurrent_syncs_max;
use klamm_storage::{FlushKind, LogDirectories};
use parking_lot::Mutex;
use tracing::error;

use super::journals::JournalWorker;

/// Called when a log cannot be flushed. There is no retry, because it is unknown what reached the disk.
pub type OnFailure = dyn Fn() + Send + Sync;

/// Each queue, and the most threads for it.
const POOLS: [(FlushKind, usize); 2] = [(FlushKind::Records, 128), (FlushKind::Background, 16)];

pub struct Flusher {
    context: Arc<ReplicaContext>,
    pools: [Arc<Pool>; 2],
    pub(crate) journals: Vec<Arc<JournalWorker>>,
    journal_threads: Vec<thread::JoinHandle<()>>,
}

struct Pool {
    context: Arc<ReplicaContext>,
    kind: FlushKind,
    on_failure: Arc<OnFailure>,
    threads: Mutex<Vec<thread::JoinHandle<()>>>,
    threads_max: usize,
    /// Only a thread that takes a partition can start another, so a node keeps one idle in case the others stall.
    spare_threads: usize,
}

impl Flusher {
    /// Starts serving the flush queues of `context`.
    pub fn start(
        context: &Arc<ReplicaContext>,
        directories: &LogDirectories,
        on_failure: &Arc<OnFailure>,
        is_command: bool,
    ) -> io::Result<Self> {
        let pools = POOLS.map(|(kind, threads_max)| {
            Arc::new(Pool {
                context: Arc::clone(context),
                kind,
                on_failure: Arc::clone(on_failure),
                threads: Mutex::default(),
                threads_max: concurrent_syncs_max(threads_max),
                spare_threads: usize::from(!is_command),
            })
        });
        let mut flusher =
            Self { context: Arc::clone(context), pools, journals: Vec::new(), journal_threads: Vec::new() };
        flusher.pools.iter().try_for_each(Pool::grow)?;
        if !is_command {
            context
                .use_journals(directories.log_dirs().map(|directory| JournalQueue::of(directory)).collect());
        }
        for worker in context.journal_queues().iter().map(JournalWorker::of) {
            flusher.journals.push(Arc::clone(&worker));
            let (context, on_failure) = (Arc::clone(context), Arc::clone(on_failure));
            flusher
                .journal_threads
                .push(spawn("journal", move || worker.commit_all(&context, &*on_failure))?);
        }
        Ok(flusher)
    }

    /// Flushes what is queued and joins the threads.
    pub fn close(mut self) {
        // They hand logs on to the pools.
        self.context.journal_queues().iter().for_each(|queue| queue.close());
        self.journal_threads.drain(..).for_each(join);
        for pool in &self.pools {
            pool.queue().close();
            // A thread may spawn another while one is being joined.
            while let Some(thread) = pool.take_thread() {
                join(thread);
            }
        }
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.context.journal_queues().iter().for_each(|queue| queue.close());
        self.pools.iter().for_each(|pool| pool.queue().close());
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<thread::JoinHandle<()>> {
    thread::Builder::new().name(name.to_owned()).stack_size(256 << 10).spawn(work)
}

fn join(thread: thread::JoinHandle<()>) {
    if thread.join().is_err() {
        error!("a log flusher thread panicked");
    }
}

impl Pool {
    fn queue(&self) -> &FlushQueue {
        self.context.flushes(self.kind)
    }

    /// Adds a thread, up to the maximum.
    fn grow(self: &Arc<Self>) -> io::Result<()> {
        let mut threads = self.threads.lock();
        if threads.len() < self.threads_max {
            let pool = Arc::clone(self);
            threads.push(spawn("flush", move || pool.work())?);
        }
        Ok(())
    }

    fn take_thread(&self) -> Option<thread::JoinHandle<()>> {
        self.threads.lock().pop()
    }

    fn work(self: &Arc<Self>) {
        while let Some((partition, kind)) = self.queue().next() {
            if self.queue().is_behind(self.spare_threads) {
                // If no thread can be spawned, the existing ones do the work.
                let _ = self.grow();
            }
            if let Err(error) = partition.flush_as(kind) {
                error!(partition = %partition.id(), "cannot flush the log: {error}");
                (self.on_failure)();
            }
        }
    }
}
