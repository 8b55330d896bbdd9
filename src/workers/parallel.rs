//! Runs work that waits for the disk on several threads.

use std::collections::VecDeque;
use std::thread;

use parking_lot::Mutex;

/// Runs `action` for each item on up to `threads` threads, of which this is one. Starting one is worthwhile for `per_thread` items.
pub fn for_each_parallel<T: Send>(
    items: Vec<T>,
    threads: usize,
    per_thread: usize,
    action: impl Fn(T) + Sync,
) {
    let threads = threads.min(items.len().div_ceil(per_thread));
    if threads <= 1 {
        return items.into_iter().for_each(action);
    }
    let queue = Mutex::new(VecDeque::from(items));
    let next = || queue.lock().pop_front();
    let work = || {
        while let Some(item) = next() {
            action(item);
        }
    };
    thread::scope(|scope| {
        for _ in 1..threads {
            // Quick work needs no more threads, and at the limit on processes it gets none.
            if queue.lock().is_empty() || thread::Builder::new().spawn_scoped(scope, work).is_err() {
                break;
            }
        }
        work();
    });
}
