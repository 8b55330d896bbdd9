//! One poll of a task that uses the disk.
//!
//! tokio keeps the last task that a worker has woken for that worker alone. A follower's fetch that an append has woken would be
//! stuck if the next append stalled. So tasks are woken at the end of the turn, or by the watchdog before that.

use std::marker::PhantomData;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Duration;

use crate::runtime::{TICK, with_thread};

/// How long a turn may take beside others.
const SHARED_TURN: Duration = Duration::from_millis(1);

/// Lasts until it is dropped. It has no effect outside a serving runtime.
#[derive(Debug)]
pub struct Turn(PhantomData<*const ()>);

impl Turn {
    #[must_use]
    pub fn begin() -> Self {
        with_thread(|thread| {
            thread.is_in_turn.set(true);
            thread.watchdog.turns.fetch_add(1, Ordering::Relaxed);
        });
        Self(PhantomData)
    }

    /// The time after which the task should yield; tokio's own budget counts reads and writes, however long they take. A yield
    /// wakes another worker, so a task that runs alone has as long as the watchdog allows.
    pub fn length(&self) -> Duration {
        let is_alone = with_thread(|thread| thread.watchdog.turns.load(Ordering::Relaxed)) == Some(1);
        if is_alone { TICK } else { SHARED_TURN }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        with_thread(|thread| {
            thread.is_in_turn.set(false);
            thread.watchdog.turns.fetch_sub(1, Ordering::Relaxed);
            thread.deferred.wake();
        });
    }
}

/// Wakes a task, at the end of the turn if there is one.
pub fn wake(waker: Waker) {
    if with_thread(|thread| thread.is_in_turn.get()) == Some(true) {
        with_thread(|thread| thread.deferred.push(waker));
    } else {
        waker.wake();
    }
}
