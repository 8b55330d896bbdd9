//! The runtime of a command, with one copy of tokio's code for all that commands wait for.

use std::io;
use std::ops::Deref;
use std::pin::{Pin, pin};
use std::time::Duration;

use tokio::runtime::Builder;

#[derive(Debug)]
pub struct Runtime(tokio::runtime::Runtime);

impl Runtime {
    /// One with so many threads of its own; with none, everything runs on the thread that waits.
    pub fn new(threads: usize) -> io::Result<Self> {
        let built = match threads {
            0 => Builder::new_current_thread().enable_all().build(),
            _ => Builder::new_multi_thread().worker_threads(threads).enable_all().build(),
        };
        built.map(Self)
    }

    /// Waits for `work`.
    pub fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        let (mut work, mut outcome) = (pin!(work), None);
        self.finish(pin!(std::future::poll_fn(|context| {
            work.as_mut().poll(context).map(|done| outcome = Some(done))
        })));
        outcome.unwrap_or_else(|| unreachable!("the work has ended"))
    }

    /// Ends it, and waits for threads that block no longer than `timeout`.
    pub fn shutdown_timeout(self, timeout: Duration) {
        self.0.shutdown_timeout(timeout);
    }

    fn finish(&self, work: Pin<&mut dyn Future<Output = ()>>) {
        self.0.block_on(work);
    }
}

impl Deref for Runtime {
    type Target = tokio::runtime::Runtime;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
