//! Group commit: threads sync the logs that have asked for it, each its own.
//!
//! The file system joins syncs that come together, so that sixteen logs are safe hardly later than one. A broker that never
//! needs more than two threads has no more.

use std::io;
use std::sync::Arc;
use std::thread;

use klamm_replication::{Partition, Surroundings};
use klamm_storage::StorageError;
use parking_lot::Mutex;
use tracing::error;

/// Told about a log that could not be synced. Nobody tries again: what reached the disk is unknown.
pub type OnFailure = dyn Fn(&Partition, &StorageError) + Send + Sync;

/// How many logs are synced at the same time: at first, and where more are waiting.
const THREADS: usize = 2;
const THREADS_MAX: usize = 16;

/// The threads.
pub struct Flusher {
    crew: Arc<Crew>,
}

struct Crew {
    surroundings: Arc<Surroundings>,
    on_failure: Arc<OnFailure>,
    threads: Mutex<Vec<thread::JoinHandle<()>>>,
}

impl Flusher {
    /// Serves the queue of `surroundings` from now on.
    pub fn start(surroundings: &Arc<Surroundings>, on_failure: &Arc<OnFailure>) -> io::Result<Self> {
        let (surroundings, on_failure) = (Arc::clone(surroundings), Arc::clone(on_failure));
        let flusher = Self { crew: Arc::new(Crew { surroundings, on_failure, threads: Mutex::default() }) };
        for _ in 0..THREADS {
            flusher.crew.grow()?;
        }
        Ok(flusher)
    }

    /// Syncs what is queued and ends the threads.
    pub fn close(&self) {
        self.crew.surroundings.flushes().close();
        // While one is waited for, another may still make one more.
        while let Some(thread) = self.crew.take_thread() {
            if thread.join().is_err() {
                error!("a log flusher thread panicked");
            }
        }
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.crew.surroundings.flushes().close();
    }
}

impl Crew {
    /// One more thread, unless there are enough.
    fn grow(self: &Arc<Self>) -> io::Result<()> {
        let mut threads = self.threads.lock();
        if threads.len() < THREADS_MAX {
            let crew = Arc::clone(self);
            let builder = thread::Builder::new().name("flush".to_owned()).stack_size(256 << 10);
            threads.push(builder.spawn(move || crew.work())?);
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
                // Those that there are do the work where the system gives no more.
                let _ = self.grow();
            }
            if let Err(error) = partition.flush() {
                (self.on_failure)(&partition, &error);
            }
        }
    }
}
