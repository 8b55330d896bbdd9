//! A pool of memory, from which connections reserve before they allocate.
//!
//! A reservation that exceeds the capacity is granted when the pool is empty. The oldest and the newest waiter take turns:
//! none starves, and a live client does not wait until hundreds of dead ones before it have each been found stuck.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::task::{Context, Poll};
use std::time::Duration;

use klamm_config::MEMORY_LIMIT;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tracing::warn;

use crate::repeats::Repeats;

#[derive(Debug, Default)]
pub struct Pool {
    name: &'static str,
    capacity: usize,
    used: AtomicUsize,
    /// The length of the queue, so that a pool without waiters needs no lock.
    waiters: AtomicUsize,
    queue: Mutex<Queue>,
    shortages: AtomicU64,
    closed: AtomicU64,
    warnings: Repeats,
}

#[derive(Debug, Default)]
struct Queue {
    /// In the order of arrival, each with the bytes that it needs.
    waiters: BTreeMap<u64, (usize, oneshot::Sender<Reservation>)>,
    next_id: u64,
    is_turn_of_newest: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolUsage {
    pub name: &'static str,
    pub capacity: usize,
    pub used: usize,
    pub waiters: usize,
    /// The connections that were closed to free the pool, or for lack of room in it.
    pub closed: u64,
}

/// Memory of a pool; released on drop.
#[derive(Debug)]
pub(crate) struct Reservation {
    pool: Arc<Pool>,
    bytes: usize,
}

/// A place in the queue of a pool; given up on drop.
#[derive(Debug)]
pub(crate) struct Waiter {
    pool: Arc<Pool>,
    id: u64,
    granted: oneshot::Receiver<Reservation>,
}

impl Pool {
    pub(super) fn new(name: &'static str, capacity: usize) -> Arc<Self> {
        Arc::new(Self { name, capacity, ..Self::default() })
    }

    pub fn usage(&self) -> PoolUsage {
        PoolUsage {
            name: self.name,
            capacity: self.capacity,
            used: self.used.load(Relaxed),
            waiters: self.waiters.load(Relaxed),
            closed: self.closed.load(Relaxed),
        }
    }

    pub fn has_waiters(&self) -> bool {
        self.waiters.load(SeqCst) > 0
    }

    pub fn is_full(&self) -> bool {
        self.used.load(Relaxed) >= self.capacity
    }

    /// Whether there is room for what only makes a connection faster. The other half is for what connections need.
    pub(crate) fn is_half_empty(&self) -> bool {
        self.used.load(Relaxed) < self.capacity / 2 && !self.has_waiters()
    }

    /// Notes that a client is slowed for lack of room, and logs that once a minute.
    pub fn note_shortage(&self, now: Duration) {
        self.shortages.fetch_add(1, Relaxed);
        if self.warnings.take((), now).is_some() {
            warn!(
                pool = self.name,
                used_bytes = self.used.load(Relaxed),
                "clients wait for memory. If this lasts, look for stuck clients and followers, or give the node more \
                 ({MEMORY_LIMIT}, queued.max.request.bytes)"
            );
        }
    }

    /// How often [`Self::note_shortage`] was called.
    pub(crate) fn shortages(&self) -> u64 {
        self.shortages.load(Relaxed)
    }

    pub(crate) fn count_closed(&self) {
        self.closed.fetch_add(1, Relaxed);
    }

    /// Counts memory that is allocated already, even beyond the capacity.
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Reservation {
        self.used.fetch_add(bytes, SeqCst);
        Reservation { pool: Arc::clone(self), bytes }
    }

    /// Reserves at once if there is room and nobody waits. Otherwise it joins the queue.
    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize, now: Duration) -> Result<Reservation, Waiter> {
        if !self.has_waiters()
            && let Some(reservation) = self.take(bytes)
        {
            return Ok(reservation);
        }
        self.note_shortage(now);
        Err(self.join_queue(bytes))
    }

    pub(crate) fn join_queue(self: &Arc<Self>, bytes: usize) -> Waiter {
        let (sender, granted) = oneshot::channel();
        let mut queue = self.queue.lock();
        let id = queue.next_id;
        queue.next_id += 1;
        queue.waiters.insert(id, (bytes, sender));
        self.waiters.store(queue.waiters.len(), SeqCst);
        drop(queue);
        // Memory may have been released before this waiter was visible.
        self.grant();
        Waiter { pool: Arc::clone(self), id, granted }
    }

    fn take(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        let add = |used: usize| (used == 0 || used + bytes <= self.capacity).then_some(used + bytes);
        self.used.try_update(SeqCst, SeqCst, add).ok()?;
        Some(Reservation { pool: Arc::clone(self), bytes })
    }

    fn grant(self: &Arc<Self>) {
        while self.has_waiters()
            && let Some((sender, reservation)) = self.next_grant()
        {
            // If the waiter has just left, this releases the reservation, so the queue must not be locked.
            let _ = sender.send(reservation);
        }
    }

    fn next_grant(self: &Arc<Self>) -> Option<(oneshot::Sender<Reservation>, Reservation)> {
        let mut queue = self.queue.lock();
        let next = if queue.is_turn_of_newest {
            queue.waiters.last_entry()?
        } else {
            queue.waiters.first_entry()?
        };
        let reservation = self.take(next.get().0)?;
        let (_, sender) = next.remove();
        queue.is_turn_of_newest = !queue.is_turn_of_newest;
        self.waiters.store(queue.waiters.len(), SeqCst);
        Some((sender, reservation))
    }
}

impl Reservation {
    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.pool
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Growth is counted as by [`Pool::charge`].
    pub(crate) fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            self.pool.used.fetch_add(bytes - before, SeqCst);
        }
        if bytes < before {
            self.pool.used.fetch_sub(before - bytes, SeqCst);
            self.pool.grant();
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl Waiter {
    /// Must not be polled again after it has resolved.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Reservation> {
        match Pin::new(&mut self.granted).poll(context) {
            Poll::Ready(Ok(reservation)) => Poll::Ready(reservation),
            // The sender is dropped only with this waiter.
            Poll::Ready(Err(_)) | Poll::Pending => Poll::Pending,
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut queue = self.pool.queue.lock();
        queue.waiters.remove(&self.id);
        self.pool.waiters.store(queue.waiters.len(), SeqCst);
        drop(queue);
        // The next waiter may need less.
        self.pool.grant();
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    const NOW: Duration = Duration::ZERO;

    fn granted(waiter: &mut Waiter) -> Option<Reservation> {
        match waiter.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(reservation) => Some(reservation),
            Poll::Pending => None,
        }
    }

    #[test]
    fn the_oldest_and_the_newest_waiter_take_turns() {
        let pool = Pool::new("test", 100);
        let mut held = pool.reserve(60, NOW).unwrap();
        let mut waiters = [(); 4].map(|()| pool.reserve(60, NOW).unwrap_err());
        for next in [0, 3, 1, 2] {
            assert!(granted(&mut waiters[next]).is_none());
            drop(held);
            held = granted(&mut waiters[next]).unwrap();
            assert_eq!(pool.usage().used, 60);
        }
    }

    #[test]
    fn smaller_reservations_do_not_starve_one_that_exceeds_the_pool() {
        let pool = Pool::new("test", 100);
        let held = pool.reserve(10, NOW).unwrap();
        let mut large = pool.reserve(500, NOW).unwrap_err();
        let mut small = pool.reserve(10, NOW).unwrap_err();
        drop(held);
        assert!(granted(&mut small).is_none());
        assert!(granted(&mut large).is_some());
        assert!(granted(&mut small).is_some());
    }

    #[test]
    fn a_waiter_that_leaves_frees_its_place_and_its_grant() {
        let pool = Pool::new("test", 100);
        let held = pool.reserve(50, NOW).unwrap();
        let first = pool.reserve(90, NOW).unwrap_err();
        let second = pool.reserve(20, NOW).unwrap_err();
        drop(first);
        assert_eq!((pool.usage().used, pool.usage().waiters), (70, 0));
        drop((second, held));
        assert_eq!(pool.usage().used, 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn concurrent_reservations_stay_within_the_pool_and_all_are_granted() {
        let pool = Pool::new("test", 100);
        let mut tasks = tokio::task::JoinSet::new();
        for bytes in (10..90).step_by(10) {
            let pool = Arc::clone(&pool);
            tasks.spawn(async move {
                for round in 0..500 {
                    let _held = match pool.reserve(bytes, NOW) {
                        Ok(reservation) => reservation,
                        Err(_) if round % 7 == 0 => continue,
                        Err(mut waiter) => std::future::poll_fn(|context| waiter.poll(context)).await,
                    };
                    tokio::task::yield_now().await;
                    assert!(pool.usage().used <= 100);
                }
            });
        }
        tasks.join_all().await;
        assert_eq!((pool.usage().used, pool.usage().waiters), (0, 0));
    }
}
