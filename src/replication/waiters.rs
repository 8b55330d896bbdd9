//! Delayed operations (Kafka's purgatory): fetches that wait for more bytes, and acknowledgements that wait for an
//! offset.
//!
//! A waiter registers first and then checks the partition; the partition changes first and then notifies. No change is
//! missed, and nothing polls. A fetch session stays registered, through a [`Subscription`] to each of its partitions.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use klamm_types::Offset;
use parking_lot::Mutex;

/// One delayed request. It may be registered with many partitions; dropping it cancels all registrations.
#[derive(Debug)]
pub struct Waiter {
    signal: Arc<Signal>,
}

#[derive(Debug)]
struct Signal {
    /// The bytes still needed before the request should check again.
    missing_bytes: AtomicI64,
    fired: AtomicBool,
    waker: Mutex<Option<Waker>>,
}

impl Signal {
    fn fire(&self) {
        if !self.fired.swap(true, Ordering::AcqRel)
            && let Some(waker) = self.waker.lock().take()
        {
            klamm_workers::wake(waker);
        }
    }

    fn is_over(&self) -> bool {
        self.fired.load(Ordering::Acquire)
    }
}

impl Waiter {
    /// Fires once `missing_bytes` have been appended to its partitions in total, or at the first
    /// [`Waiters::notify_all`].
    pub fn new(missing_bytes: i64) -> Self {
        let signal = Signal {
            missing_bytes: AtomicI64::new(missing_bytes),
            fired: AtomicBool::new(false),
            waker: Mutex::new(None),
        };
        Self { signal: Arc::new(signal) }
    }
}

impl Future for Waiter {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut waker = self.signal.waker.lock();
        if self.signal.is_over() {
            return Poll::Ready(());
        }
        match &mut *waker {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        // `fire` sets the flag before it takes the waker. If the flag is unset here, under the lock, `fire` will wake
        // this task.
        if self.signal.is_over() { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.signal.fired.store(true, Ordering::Release);
    }
}

/// The partitions of a fetch session that have changed, by their slots in it.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    slots: Mutex<BTreeSet<usize>>,
    waiters: Waiters,
}

impl Changes {
    pub(crate) fn take(&self) -> BTreeSet<usize> {
        std::mem::take(&mut *self.slots.lock())
    }

    /// Registers `waiter` for the bytes of all partitions. Returns whether any has already changed.
    pub(crate) fn wait_for_bytes(&self, waiter: &Waiter) -> bool {
        self.waiters.wait_for_bytes(waiter);
        !self.slots.lock().is_empty()
    }
}

/// Adds its slot to `changes` when the partition changes, until it is dropped.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) changes: Arc<Changes>,
    pub(crate) slot: usize,
}

/// The waiters of one partition. Without any, an append costs one atomic load.
#[derive(Debug, Default)]
pub struct Waiters {
    count: AtomicUsize,
    lists: Mutex<Lists>,
}

#[derive(Debug, Default)]
struct Lists {
    bytes: Vec<Arc<Signal>>,
    offsets: Vec<(Offset, Arc<Signal>)>,
    subscriptions: Vec<Weak<Subscription>>,
    /// The length at which completed and dropped waiters are purged.
    sweep_at: usize,
}

impl Lists {
    fn len(&self) -> usize {
        self.bytes.len() + self.offsets.len() + self.subscriptions.len()
    }

    /// Marks the partition in each session, and then calls `notify` with that session's waiters.
    fn mark(&mut self, notify: impl Fn(&Waiters)) {
        self.subscriptions.retain(|subscription| {
            let Some(subscription) = subscription.upgrade() else { return false };
            subscription.changes.slots.lock().insert(subscription.slot);
            notify(&subscription.changes.waiters);
            true
        });
    }

    fn sweep(&mut self) {
        if self.len() >= self.sweep_at {
            self.bytes.retain(|signal| !signal.is_over());
            self.offsets.retain(|(_, signal)| !signal.is_over());
            self.subscriptions.retain(|subscription| subscription.strong_count() > 0);
            self.sweep_at = (self.len() * 2).max(16);
        }
    }
}

impl Waiters {
    /// `waiter` fires when enough bytes are appended here or in its other partitions.
    pub fn wait_for_bytes(&self, waiter: &Waiter) {
        let mut lists = self.lists.lock();
        lists.sweep();
        lists.bytes.push(Arc::clone(&waiter.signal));
        self.count.store(lists.len(), Ordering::Release);
    }

    /// `waiter` fires when `offset` is reached.
    pub fn wait_for_offset(&self, waiter: &Waiter, offset: Offset) {
        let mut lists = self.lists.lock();
        lists.sweep();
        lists.offsets.push((offset, Arc::clone(&waiter.signal)));
        self.count.store(lists.len(), Ordering::Release);
    }

    pub(crate) fn subscribe(&self, subscription: &Arc<Subscription>) {
        let mut lists = self.lists.lock();
        lists.sweep();
        lists.subscriptions.push(Arc::downgrade(subscription));
        self.count.store(lists.len(), Ordering::Release);
    }

    /// Has the sessions read the partition with their next response, and wakes none.
    pub(crate) fn mark_changed(&self) {
        if self.count.load(Ordering::Acquire) > 0 {
            self.lists.lock().mark(|_| {});
        }
    }

    /// Reports that `bytes` more are readable.
    pub fn notify_bytes(&self, bytes: usize) {
        if self.count.load(Ordering::Acquire) == 0 {
            return;
        }
        let mut lists = self.lists.lock();
        lists.mark(|waiters| waiters.notify_bytes(bytes));
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        lists.bytes.retain(|signal| {
            let missing = signal.missing_bytes.fetch_sub(bytes, Ordering::AcqRel);
            if missing <= bytes {
                signal.fire();
            }
            !signal.is_over()
        });
        self.count.store(lists.len(), Ordering::Release);
    }

    /// Wakes the waiters for offsets up to `reached`.
    pub fn notify_offset(&self, reached: Offset) {
        if self.count.load(Ordering::Acquire) == 0 {
            return;
        }
        let mut lists = self.lists.lock();
        lists.offsets.retain(|(offset, signal)| {
            if *offset <= reached {
                signal.fire();
            }
            !signal.is_over()
        });
        self.count.store(lists.len(), Ordering::Release);
    }

    /// Wakes every waiter, because the partition failed, changed leader or was deleted.
    pub fn notify_all(&self) {
        let mut lists = self.lists.lock();
        lists.bytes.drain(..).for_each(|signal| signal.fire());
        lists.offsets.drain(..).for_each(|(_, signal)| signal.fire());
        lists.mark(Self::notify_all);
        self.count.store(lists.len(), Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fired(waiter: &mut Waiter) -> bool {
        Pin::new(waiter).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn bytes_of_several_partitions_add_up() {
        let one = Waiters::default();
        let other = Waiters::default();
        let mut waiter = Waiter::new(100);
        one.wait_for_bytes(&waiter);
        other.wait_for_bytes(&waiter);
        one.notify_bytes(60);
        assert!(!fired(&mut waiter));
        other.notify_bytes(40);
        assert!(fired(&mut waiter));
    }

    #[test]
    fn an_acknowledgement_waits_for_its_offset() {
        let waiters = Waiters::default();
        let mut early = Waiter::new(i64::MAX);
        let mut late = Waiter::new(i64::MAX);
        waiters.wait_for_offset(&early, Offset(5));
        waiters.wait_for_offset(&late, Offset(9));
        waiters.notify_offset(Offset(5));
        assert!(fired(&mut early) && !fired(&mut late));
        waiters.notify_all();
        assert!(fired(&mut late));
    }

    #[test]
    fn dropped_waiters_are_purged() {
        let waiters = Waiters::default();
        for _ in 0..1_000 {
            waiters.wait_for_bytes(&Waiter::new(1));
        }
        assert!(waiters.lists.lock().len() <= 17);
    }
}
