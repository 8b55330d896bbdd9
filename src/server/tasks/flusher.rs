//! Group commit: a pool of threads flushes the logs that have requested it, one log per thread.
//!
//! The file system merges concurrent syncs, so sixteen logs take hardly longer than one. The pool grows only when
//! flushes queue up.

use std::io;
use std::sync::Arc;
use std::thread;

use klamm_replication::{Partition, ReplicaContext};
use klamm_storage::StorageError;
use parking_lot::Mutex;
use tracing::error;

/// Called when a log cannot be flushed. There is no retry, because it is unknown what reached the disk.
pub type OnFailure = dyn Fn(&Partition, &StorageError) + Send + Sync;

/// The initial and the maximum number of threads.
const THREADS: usize = 2;
const THREADS_MAX: usize = 16;

pub struct Flusher {
    pool: Arc<Pool>,
}

struct Pool {
    surroundings: Arc<ReplicaContext>,
    on_failure: Arc<OnFailure>,
    threads: Mutex<Vec<thread::JoinHandle<()>>>,
}

impl Flusher {
    /// Starts serving the flush queue of `surroundings`.
    pub fn start(surroundings: &Arc<ReplicaContext>, on_failure: &Arc<OnFailure>) -> io::Result<Self> {
        let surroundings = Arc::clone(surroundings);
        let on_failure = Arc::clone(on_failure);
        let flusher = Self { pool: Arc::new(Pool { surroundings, on_failure, threads: Mutex::default() }) };
        for _ in 0..THREADS {
            flusher.pool.grow()?;
        }
        Ok(flusher)
    }

    /// Flushes what is queued and joins the threads.
    pub fn close(&self) {
        self.pool.surroundings.flushes().close();
        // A thread may spawn another while one is being joined.
        while let Some(thread) = self.pool.take_thread() {
            if thread.join().is_err() {
                error!("a log flusher thread panicked");
            }
        }
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.pool.surroundings.flushes().close();
    }
}

impl Pool {
    /// Adds a thread, up to the maximum.
    fn grow(self: &Arc<Self>) -> io::Result<()> {
        let mut threads = self.threads.lock();
        if threads.len() < THREADS_MAX {
            let pool = Arc::clone(self);
            let builder = thread::Builder::new().name("flush".to_owned()).stack_size(256 << 10);
            threads.push(builder.spawn(move || pool.work())?);
        }
        Ok(())
    }

    fn take_thread(&self) -> Option<thread::JoinHandle<()>> {
        self.threads.lock().pop()
    }

    fn work(self: &Arc<Self>) {
        let queue = self.surroundings.flushes();
        while let Some(partition) = queue.next() {
            if queue.is_behind() {
                // If no thread can be spawned, the existing ones do the work.
                let _ = self.grow();
            }
            if let Err(error) = partition.flush() {
                (self.on_failure)(&partition, &error);
            }
        }
    }
}
