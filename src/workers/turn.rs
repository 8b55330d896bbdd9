//! One poll of a task that uses the disk.
//!
//! tokio keeps the last task that a worker has woken for that worker alone. A follower's fetch that an append has woken would be
//! stuck if the next append stalled. So tasks are woken at the end of the turn, or by the watchdog before that.

use std::marker::PhantomData;
use std::task::Waker;

use crate::runtime::with_thread;

/// Lasts until it is dropped. It has no effect outside a serving runtime.
#[derive(Debug)]
pub struct Turn(PhantomData<*const ()>);

impl Turn {
    #[must_use]
    pub fn begin() -> Self {
        with_thread(|thread| thread.is_in_turn.set(true));
        Self(PhantomData)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        with_thread(|thread| {
            thread.is_in_turn.set(false);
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
