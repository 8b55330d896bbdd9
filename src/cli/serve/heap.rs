//! Keeps the resident memory of a node near what it uses.

use std::time::Duration;

use klamm_cli_base::process::{limit_heaps, return_free_memory};
use klamm_config::MemoryLimit;
use klamm_observe::procfs;
use klamm_types::{Clock as _, SystemClock};
use tokio::task::spawn_blocking;

/// The heaps of a node that has just ample memory.
const HEAPS_MAX: usize = 8;
const TRIM_INTERVAL: Duration = Duration::from_secs(5);
/// Trimming locks a heap, so the pause after it is so many times as long, up to half a minute.
const PAUSE_FACTOR: u32 = 200;
/// A smaller node has nothing to return, and starts no thread for it.
const TRIMMED_FROM_KIB: u64 = 8 << 10;

/// Must precede the start of threads.
pub(super) fn fit_into(limit: MemoryLimit) {
    if !limit.is_ample() {
        limit_heaps(limit.scaled(HEAPS_MAX));
    }
}

/// Never resolves.
pub(super) async fn trim_periodically() {
    let clock = SystemClock::new();
    let mut took = Duration::ZERO;
    loop {
        clock.wait((took * PAUSE_FACTOR).clamp(TRIM_INTERVAL, TRIM_INTERVAL * 6)).await;
        let began = clock.elapsed();
        if anonymous_kib().is_none_or(|kib| kib >= TRIMMED_FROM_KIB) {
            // It fails only when the runtime stops.
            let _ = spawn_blocking(return_free_memory).await;
        }
        took = clock.elapsed() - began;
    }
}

fn anonymous_kib() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    procfs::number(&status, "RssAnon:")
}
