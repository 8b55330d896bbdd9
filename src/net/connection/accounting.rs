//! How a connection gets, counts and loses the memory for its requests and responses.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::task::yield_now;

use super::stuck::{Awaited, StuckDetector};
use super::{Closed, Connection, memory_bytes};
use crate::memory::{Pool, Pools, RequestKind, Reservation, SMALL_BYTES_MAX, UNRESERVED_BYTES_MAX, Waiter};
use crate::{Reply, Served, Service};

/// Unsent responses up to this size are not charged, and never wait.
const UNCHARGED_RESPONSE_BYTES_MAX: usize = 8 << 10;
/// The approximate memory of a request that waits for replicas or the disk.
const WAITING_REQUEST_BYTES: usize = 1 << 10;

/// What a repeatable request waits for while the pool of responses is short of room.
enum Wait {
    /// Thousands of connections may each build a response in vain, which must leave processor time for other requests.
    Turn(Waiter),
    /// It has its turn, and lets the connections that are ready go first.
    Others {
        _turn: Reservation,
    },
    Room(Waiter),
}

pub(super) struct Account {
    pools: Arc<Pools>,
    /// The peer is another node.
    is_broker: bool,
    /// For the frame that is being received.
    frame_waiter: Option<Waiter>,
    /// No later request is served before this one.
    postponed: Option<(Bytes, Wait)>,
    read_buffer: Reservation,
    /// How many frames had been served when the connection last paused inside one.
    paused_at_frame: Option<u64>,
    responses: Reservation,
    /// Whether `responses` has grown since the connection last paused.
    have_responses_grown: bool,
    stuck: StuckDetector,
}

impl Account {
    pub(super) fn new(pools: &Arc<Pools>) -> Self {
        Self {
            pools: Arc::clone(pools),
            is_broker: false,
            frame_waiter: None,
            postponed: None,
            read_buffer: pools.read_buffers.charge(0),
            paused_at_frame: None,
            responses: pools.responses.charge(0),
            have_responses_grown: false,
            stuck: StuckDetector::default(),
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.frame_waiter.is_some() || self.postponed.is_some()
    }

    /// Leaves the queue when reading pauses, since a reservation would lie unused.
    pub(super) fn stop_waiting_for_frame(&mut self) {
        self.frame_waiter = None;
    }

    /// Leaves all queues when the connection is ending.
    pub(super) fn stop_waiting(&mut self) {
        self.frame_waiter = None;
        self.postponed = None;
    }
}

impl<S: Service> Connection<S> {
    /// Whether the next request must wait for the earlier ones, as it always does in Kafka.
    pub(super) fn lacks_memory(&self) -> bool {
        let Account { pools, responses, .. } = &self.account;
        if self.account.postponed.is_some() {
            return true;
        }
        if self.account.is_broker || self.reader.reservation().is_some() {
            return false;
        }
        if responses.bytes() > 0 && pools.responses.is_full() {
            return true;
        }
        self.in_flight > 0 && !pools.small_requests.is_half_empty()
    }

    /// Gets the reservation that the incomplete frame needs, if any. Returns how much may be read without one.
    pub(super) fn poll_reserve(&mut self, context: &mut Context<'_>) -> Poll<Result<usize, Closed>> {
        let reads_ahead = self.account.frame_waiter.is_none() && self.account.pools.allows_reading_ahead();
        let chunk_bytes = if reads_ahead { SMALL_BYTES_MAX } else { UNRESERVED_BYTES_MAX };
        let Some((size, head)) = self.reader.unreserved_frame() else { return Poll::Ready(Ok(chunk_bytes)) };
        // A frame that arrives slowly gets its own buffer, or it would be copied at each pause.
        let has_paused = self.account.paused_at_frame == Some(self.watch.frames);
        let stays_in_chunk = reads_ahead && size <= SMALL_BYTES_MAX && !has_paused;
        if self.watch.is_unauthenticated || stays_in_chunk {
            return Poll::Ready(Ok(chunk_bytes));
        }
        if self.account.frame_waiter.is_none() {
            self.reserve_frame(self.service.kind(&self.session, head), size)?;
        }
        if let Some(waiter) = &mut self.account.frame_waiter {
            self.reader.allocate(size, ready!(waiter.poll(context)));
            self.account.frame_waiter = None;
            self.watch.restart();
        }
        Poll::Ready(Ok(chunk_bytes))
    }

    /// Allocates the frame's buffer, or joins the queue of its pool.
    fn reserve_frame(&mut self, kind: RequestKind, size: usize) -> Result<(), Closed> {
        let pool = self.account.pools.of_request(kind, size);
        let cost = kind.cost(size);
        let max = self.account.pools.request_bytes_max();
        if cost > max && kind != RequestKind::Broker {
            pool.count_closed();
            return Err(Closed::ExceedsMemory { size, cost, max });
        }
        if kind == RequestKind::Heartbeat && size <= SMALL_BYTES_MAX {
            self.reader.allocate(size, pool.charge(size));
            return Ok(());
        }
        match pool.reserve(cost, self.watch.clock.elapsed()) {
            Ok(reservation) => self.reader.allocate(size, reservation),
            Err(waiter) => self.account.frame_waiter = Some(waiter),
        }
        Ok(())
    }

    /// Serves one complete frame.
    pub(super) fn serve_frame(&mut self, context: &mut Context<'_>, kind: RequestKind, received: &Bytes) {
        if kind == RequestKind::Broker {
            self.account.is_broker = true;
            self.outbox.lift_write_limit();
        }
        // Only records keep their reservation. A name that a handler stores would keep it for ever.
        let frame =
            if kind == RequestKind::Records { received.clone() } else { Bytes::copy_from_slice(received) };
        let pools = &self.account.pools;
        if kind == RequestKind::Repeatable && pools.responses.has_waiters() {
            self.account.postponed = Some((frame, Wait::Turn(pools.turns.join_queue(1))));
            return;
        }
        self.call(context, kind, frame);
    }

    /// Calls the service. Postpones a repeatable request if there is no room for its response.
    fn call(&mut self, context: &mut Context<'_>, kind: RequestKind, frame: Bytes) {
        let reply = self.service.call(&mut self.session, frame.clone());
        if let Some(pause) = self.service.take_pause(&mut self.session) {
            self.throttle_for(pause);
        }
        // It lasts until the response is charged.
        let mut _room = None;
        if let (RequestKind::Repeatable, Reply::Now(response)) = (kind, &reply)
            && memory_bytes(response) > UNCHARGED_RESPONSE_BYTES_MAX
        {
            match self.account.pools.responses.reserve(memory_bytes(response), self.watch.clock.elapsed()) {
                Ok(reservation) => _room = Some(reservation),
                Err(waiter) => {
                    self.account.postponed = Some((frame, Wait::Room(waiter)));
                    return;
                }
            }
        }
        self.enqueue(context, Served { frames: 1, reply }, kind, frame.len());
    }

    /// Serves the postponed request, if its wait is over.
    pub(super) fn serve_postponed(&mut self, context: &mut Context<'_>) {
        let Some((frame, wait)) = &mut self.account.postponed else { return };
        let frame = frame.clone();
        match wait {
            Wait::Turn(waiter) => {
                let Poll::Ready(turn) = waiter.poll(context) else { return };
                *wait = Wait::Others { _turn: turn };
                // This has the task woken once the worker has polled the sockets.
                let _ = std::pin::pin!(yield_now()).poll(context);
            }
            Wait::Others { .. } => {
                // The turn ends before the call, which may wait for the disk.
                self.account.postponed = None;
                self.call(context, RequestKind::Repeatable, frame);
                self.watch.restart();
                // A new wait must be polled to wake the task.
                self.serve_postponed(context);
            }
            Wait::Room(waiter) => {
                let Poll::Ready(_room) = waiter.poll(context) else { return };
                let size = frame.len();
                let reply = self.service.call(&mut self.session, frame);
                self.account.postponed = None;
                self.enqueue(context, Served { frames: 1, reply }, RequestKind::Repeatable, size);
                self.watch.restart();
            }
        }
    }

    /// Charges a request of `size` bytes for the time until its response is ready.
    pub(super) fn charge_waiting(&self, kind: RequestKind, size: usize) -> Option<Reservation> {
        let pools = &self.account.pools;
        let is_first = self.in_flight == 0;
        match kind {
            RequestKind::Broker => None,
            RequestKind::Repeatable | RequestKind::Other if size > UNRESERVED_BYTES_MAX => {
                Some(pools.of_request(kind, size).charge(kind.cost(size)))
            }
            // Thousands of idle consumers must not fill the pool.
            _ if is_first => None,
            _ => Some(pools.small_requests.charge(WAITING_REQUEST_BYTES)),
        }
    }

    /// Charges the unsent responses. The charge does not fall before all are sent, because a buffer is freed as a whole.
    pub(super) fn charge_responses(&mut self) {
        let bytes = self.queued_bytes + self.outbox.memory_bytes();
        let account = &mut self.account;
        if bytes == 0 {
            account.responses.resize(0);
        } else if bytes > account.responses.bytes().max(UNCHARGED_RESPONSE_BYTES_MAX) && !account.is_broker {
            account.responses.resize(bytes);
            account.have_responses_grown = true;
        }
    }

    /// Charges what the connection keeps while it pauses. Resolves if it must be closed to free memory.
    pub(super) fn poll_memory(&mut self, context: &mut Context<'_>) -> Poll<Closed> {
        if let Err(closed) = self.charge_read_buffer().and_then(|()| self.check_responses()) {
            return Poll::Ready(closed);
        }
        let Account { read_buffer, responses, stuck, .. } = &mut self.account;
        let request = self.reader.reservation().unwrap_or(read_buffer);
        let held = match self.awaited {
            Some(Awaited::Reading) if responses.bytes() > 0 && !request.pool().has_waiters() => {
                (Awaited::Reading, &**responses.pool())
            }
            Some(awaited) if request.bytes() > 0 => (awaited, &**request.pool()),
            _ => {
                stuck.reset();
                return Poll::Pending;
            }
        };
        stuck.poll(context, held, self.watch.moved, &self.socket, &self.watch.clock)
    }

    fn charge_read_buffer(&mut self) -> Result<(), Closed> {
        let mut bytes = self.reader.release_room();
        self.account.paused_at_frame = (bytes > 0).then_some(self.watch.frames);
        if let Some((frame, _)) = &self.account.postponed {
            bytes += frame.len();
        }
        if self.account.frame_waiter.is_some() {
            bytes += self.socket.release_room();
        }
        let charged = &mut self.account.read_buffer;
        if bytes <= UNRESERVED_BYTES_MAX || self.account.is_broker {
            charged.resize(0);
            return Ok(());
        }
        let has_grown = bytes > charged.bytes();
        charged.resize(bytes);
        let pool = &self.account.pools.read_buffers;
        // Strangers cannot take the room of authenticated clients.
        let is_full = if self.watch.is_unauthenticated { !pool.is_half_empty() } else { pool.is_full() };
        if has_grown && is_full { Err(self.no_memory(pool)) } else { Ok(()) }
    }

    /// Fails if the socket has not taken a new response, and those that could not be postponed fill the pool twice.
    fn check_responses(&mut self) -> Result<(), Closed> {
        let has_grown = std::mem::take(&mut self.account.have_responses_grown);
        let own = self.account.responses.bytes();
        if !has_grown || own == 0 {
            return Ok(());
        }
        let pool = &self.account.pools.responses;
        let usage = pool.usage();
        if usage.used - own > 2 * usage.capacity { Err(self.no_memory(pool)) } else { Ok(()) }
    }

    fn no_memory(&self, pool: &Pool) -> Closed {
        pool.note_shortage(self.watch.clock.elapsed());
        pool.count_closed();
        Closed::NoMemory(pool.usage().name)
    }
}
