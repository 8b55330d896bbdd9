//! Tells which of a connection's delayed responses has woken it, so that the others need not be polled.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

pub(super) struct Wakeup {
    is_woken: AtomicBool,
    /// That of the connection's task.
    task: Waker,
}

impl Wakeup {
    /// It begins as woken, because the future does not know it yet.
    pub(super) fn new(task: &Waker) -> Arc<Self> {
        Arc::new(Self { is_woken: true.into(), task: task.clone() })
    }

    /// The waker to poll the future with, if that is to be polled.
    pub(super) fn take(self: &Arc<Self>) -> Option<Waker> {
        let is_woken = self.is_woken.load(Ordering::Acquire) && self.is_woken.swap(false, Ordering::AcqRel);
        is_woken.then(|| Arc::clone(self).into())
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}
