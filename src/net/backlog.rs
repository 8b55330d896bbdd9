//! Keeps a fetch that misses the page cache from delaying other connections.
//!
//! `sendfile` blocks on uncached pages even on a non-blocking socket. A blocked runtime thread stalls its own tasks,
//! and all sockets if the other threads sleep, so it hands its work to another thread first.

use std::fs::File;
use std::io::IoSliceMut;
use std::os::fd::AsRawFd as _;

use klamm_workers::{Operand, disk_operation, wait_for_disk};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

/// A reader counts as caught up after this many cached ranges in a row. One hit proves nothing, because the kernel
/// reads ahead.
const CACHED_RANGES_MIN: u8 = 32;

/// Tracks whether a connection is reading from the disk.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// How many more ranges are expected to miss the page cache.
    ranges_left: u8,
}

impl Backlog {
    /// Calls `send`, which reads `file` up to position `last`. The start of the range is cached, because the lookup has
    /// read it.
    pub(super) fn send<T>(&mut self, file: &File, last: u64, send: impl FnOnce() -> T) -> T {
        let send = || read_of(file, send);
        if self.ranges_left == 0 && is_cached(file, last) {
            return send();
        }
        wait_for_disk(|| {
            let left = self.ranges_left.checked_sub(1).filter(|_| is_cached(file, last));
            self.ranges_left = left.unwrap_or(CACHED_RANGES_MIN);
            send()
        })
    }
}

/// Runs `read`, which reads `file`, as a disk operation.
pub(super) fn read_of<T>(file: &File, read: impl FnOnce() -> T) -> T {
    disk_operation("read", Operand::Descriptor(file.as_raw_fd()), read)
}

/// Also `true` if the system cannot tell.
fn is_cached(file: &File, position: u64) -> bool {
    preadv2(file, &mut [IoSliceMut::new(&mut [0])], position, ReadWriteFlags::NOWAIT) != Err(Errno::AGAIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_a_reader_of_a_backlog_blocks() {
        let reader = tokio::spawn(async {
            let (done, disk) = std::sync::mpsc::channel();
            tokio::spawn(async move { done.send(()) });
            let mut backlog = Backlog { ranges_left: 1 };
            backlog.send(&tempfile::tempfile().unwrap(), 0, || disk.recv()).unwrap();
            backlog.ranges_left
        });
        assert_eq!(reader.await.unwrap(), 0, "it has caught up");
    }
}
