//! Readers of a backlog wait for the disk, and nobody else waits with them.
//!
//! `sendfile` blocks on pages that are not in memory, whatever the socket says. A thread of the runtime that blocks holds up
//! its own tasks, and all sockets while the other threads sleep. So it hands its work to another thread first.

use std::fs::File;
use std::io::IoSliceMut;

use rustix::io::{Errno, ReadWriteFlags, preadv2};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

/// So many ranges in a row have to be cached before a reader counts as caught up: the kernel reads ahead of one that is not.
const CACHED_RANGES_MIN: u8 = 32;

/// Does what may wait for the disk, while another thread serves the runtime.
pub fn wait_for_disk<T>(read: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => block_in_place(read),
        _ => read(),
    }
}

/// Whether a connection reads from the disk.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// How many more ranges are expected to.
    ranges_left: u8,
}

impl Backlog {
    /// Calls `send`, which reads `file` up to the byte at `last`. Whoever found the range has read its beginning.
    pub(super) fn send<T>(&mut self, file: &File, last: u64, send: impl FnOnce() -> T) -> T {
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

/// `true` also where the system cannot tell.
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
