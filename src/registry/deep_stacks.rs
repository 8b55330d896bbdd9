//! Threads that parse and compare schemas, with larger stacks than usual. They are started on demand and exit when idle.

use std::io;
use std::sync::LazyLock;

use klamm_schemas::STACK_BYTES;
use tokio::runtime::{Builder, Runtime};

const THREADS_MAX: usize = 64;

/// Only its blocking pool is used.
static POOL: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_current_thread()
        .thread_name("schemas")
        .thread_stack_size(STACK_BYTES)
        .max_blocking_threads(THREADS_MAX)
        .build()
});

pub(super) async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    Ok(POOL.as_ref().map_err(io::Error::other)?.spawn_blocking(work).await?)
}
