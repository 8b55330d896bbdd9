//! The memory that the connections of a node share. `docs/internals/memory.md` explains why no wait for it can deadlock.

mod pool;
pub(crate) mod socket_buffers;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_config::MemoryLimit;

pub use self::pool::{Pool, PoolUsage};
pub(crate) use self::pool::{Reservation, Waiter};

/// A request up to this size needs no reservation.
pub(crate) const UNRESERVED_BYTES_MAX: usize = 1 << 10;
/// Requests up to this size have their own pool, so that large batches do not delay them.
pub(crate) const SMALL_BYTES_MAX: usize = 64 << 10;
/// The approximate memory of a decoded request that has no records, for each of its bytes.
const DECODED_BYTES_PER_BYTE: usize = 8;

/// How a request gets its memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// It precedes authentication, and gets no reservation.
    Login,
    /// It comes from another node, and never waits behind clients.
    Broker,
    /// It keeps a member in its group, and never waits if it is small.
    Heartbeat,
    /// It waits for other members' requests, and so keeps no reservation meanwhile.
    Rebalance,
    /// It has records, which keep the reservation until they are dropped.
    Records,
    /// It changes nothing, so a response for which there is no room is dropped and built again later.
    Repeatable,
    Other,
}

impl RequestKind {
    /// The memory for a request of `size` bytes.
    pub(crate) fn cost(self, size: usize) -> usize {
        if self == Self::Records { size } else { size * DECODED_BYTES_PER_BYTE }
    }
}

#[derive(Debug)]
pub struct Pools {
    pub(crate) small_requests: Arc<Pool>,
    /// Small ones that stay charged while they wait, so that idle consumers delay no producer.
    other_requests: Arc<Pool>,
    large_requests: Arc<Pool>,
    /// Those that exceed the pool of large ones. Without any capacity, it grants one at a time.
    oversized_requests: Arc<Pool>,
    broker_requests: Arc<Pool>,
    /// What connections have read of requests that have no reservation yet.
    pub(crate) read_buffers: Arc<Pool>,
    pub responses: Arc<Pool>,
    /// Not memory, but a queue: while responses wait for room, it lets repeatable requests begin one at a time.
    pub(crate) turns: Arc<Pool>,
    pub(crate) limit: MemoryLimit,
    state_bytes: AtomicUsize,
}

impl Pools {
    /// `large_bytes` is `queued.max.request.bytes`.
    pub fn new(limit: MemoryLimit, large_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            small_requests: Pool::new("small_requests", limit.pool_bytes()),
            other_requests: Pool::new("other_requests", limit.other_request_bytes()),
            large_requests: Pool::new("large_requests", large_bytes),
            oversized_requests: Pool::new("oversized_requests", 0),
            broker_requests: Pool::new("broker_requests", limit.pool_bytes()),
            read_buffers: Pool::new("read_buffers", limit.read_buffer_bytes()),
            responses: Pool::new("responses", limit.pool_bytes()),
            turns: Pool::new("turns", 0),
            limit,
            state_bytes: AtomicUsize::new(0),
        })
    }

    pub fn usage(&self) -> [PoolUsage; 7] {
        [
            &self.small_requests,
            &self.other_requests,
            &self.large_requests,
            &self.oversized_requests,
            &self.broker_requests,
            &self.read_buffers,
            &self.responses,
        ]
        .map(|pool| pool.usage())
    }

    /// Whether a client's request waits for memory.
    pub fn has_waiting_requests(&self) -> bool {
        self.small_requests.has_waiters()
            || self.other_requests.has_waiters()
            || self.large_requests.has_waiters()
            || self.oversized_requests.has_waiters()
    }

    /// Sets the size of the stored state, which lowers that of the largest request.
    pub fn set_state_bytes(&self, bytes: usize) {
        self.state_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The most memory that one request can get.
    pub(crate) fn request_bytes_max(&self) -> usize {
        let free = self.limit.request_bytes_max(self.state_bytes.load(Ordering::Relaxed));
        free.max(self.large_requests.usage().capacity)
    }

    pub(crate) fn of_request(&self, kind: RequestKind, size: usize) -> &Arc<Pool> {
        if kind == RequestKind::Broker {
            &self.broker_requests
        } else if size <= SMALL_BYTES_MAX && matches!(kind, RequestKind::Repeatable | RequestKind::Other) {
            &self.other_requests
        } else if size <= SMALL_BYTES_MAX {
            &self.small_requests
        } else if kind.cost(size) <= self.large_requests.usage().capacity {
            &self.large_requests
        } else {
            &self.oversized_requests
        }
    }

    /// Whether a connection may read several small requests at once, and be charged for them afterwards.
    pub(crate) fn allows_reading_ahead(&self) -> bool {
        self.small_requests.is_half_empty()
            && self.other_requests.is_half_empty()
            && self.read_buffers.is_half_empty()
            && !self.large_requests.has_waiters()
    }
}
