//! Runs work that blocks on the disk, or may.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use crate::runtime::{is_worker, with_thread};
use crate::stalls::{Operand, Timer};

/// Runs `work`, which is expected to block, while another thread serves the runtime.
pub fn wait_for_disk<T>(work: impl FnOnce() -> T) -> T {
    if !Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
        return work();
    }
    let was_in_turn = with_thread(|thread| {
        thread.deferred.wake();
        if is_worker() {
            thread.watchdog.pace_handover();
        }
        thread.has_unparked.set(false);
        thread.is_in_turn.replace(false)
    });
    let result = block_in_place(work);
    with_thread(|thread| thread.is_in_turn.set(was_in_turn == Some(true)));
    result
}

/// Runs an operation that is usually too quick for [`wait_for_disk`], and reports it if it stalls.
pub fn disk_operation<T>(name: &'static str, file: Operand<'_>, operation: impl FnOnce() -> T) -> T {
    let timer = Timer::start(name, file);
    let on_worker = OnWorker::begin();
    let result =
        if on_worker.as_ref().is_some_and(|it| it.is_last) { wait_for_disk(operation) } else { operation() };
    drop(on_worker);
    drop(timer);
    result
}

/// An operation that the watchdog knows of.
struct OnWorker {
    is_last: bool,
}

impl OnWorker {
    fn begin() -> Option<Self> {
        if !is_worker() {
            return None;
        }
        with_thread(|thread| Self { is_last: !thread.watchdog.begin_operation() })
    }
}

impl Drop for OnWorker {
    fn drop(&mut self) {
        with_thread(|thread| thread.watchdog.end_operation(self.is_last));
    }
}
