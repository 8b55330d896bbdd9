//! A tokio runtime whose `block_on` is compiled once instead of for each command's future.

use std::io;
use std::ops::Deref;
use std::pin::{Pin, pin};
use std::time::Duration;

use tokio::runtime::Builder;

#[derive(Debug)]
pub struct Runtime(tokio::runtime::Runtime);

impl Runtime {
    /// With 0 worker threads, everything runs on the thread that calls [`Self::block_on`].
    pub fn new(threads: usize) -> io::Result<Self> {
        let built = match threads {
            0 => Builder::new_current_thread().enable_all().build(),
            _ => Builder::new_multi_thread().worker_threads(threads).enable_all().build(),
        };
        built.map(Self)
    }

    pub fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let mut outcome = None;
        self.finish(pin!(std::future::poll_fn(|context| {
            work.as_mut().poll(context).map(|done| outcome = Some(done))
        })));
        outcome.unwrap_or_else(|| unreachable!("the work has ended"))
    }

    /// Waits at most `timeout` for blocking threads.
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
