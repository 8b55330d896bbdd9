//! A client connection: one task that reads requests, serves them and writes responses.
//!
//! With both halves in one task, an immediate response wakes no other task, and requests that arrived together are
//! answered in one write. Delayed responses are polled from the start, and sent in request order.

mod accounting;
mod closed;
mod stuck;
mod timeouts;
mod wakeup;

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use klamm_types::Clock;
use klamm_workers::Turn;
use tokio::task::yield_now;

use self::accounting::Account;
pub use self::closed::Closed;
use self::stuck::Awaited;
use self::timeouts::{State, Timeouts};
use self::wakeup::Wakeup;
use super::frames::{FrameError, FrameReader};
use super::hold::{Hold, processor_time};
use super::memory::{Pools, RequestKind, Reservation};
use super::outbox::Outbox;
use super::quotas::ConnectionSlot;
use super::socket::Socket;
use super::{Limits, Peer, Piece, Reply, RequestOutcome, Served, Service};

/// The memory that a queued response occupies.
fn memory_bytes(response: &RequestOutcome) -> usize {
    let (RequestOutcome::Send(pieces)
    | RequestOutcome::Hold { pieces, .. }
    | RequestOutcome::Last { pieces, .. }) = response
    else {
        return 0;
    };
    pieces.iter().map(|piece| if let Piece::Bytes(bytes) = piece { bytes.len() } else { 0 }).sum()
}

/// Requests whose response is not ready, or is behind one that is not.
struct InFlight {
    served: Served,
    /// Kept until the response is ready.
    charge: Option<Reservation>,
    /// Only for delayed records, of which thousands can wait.
    wakeup: Option<Arc<Wakeup>>,
}

pub struct Connection<S: Service> {
    socket: Socket,
    reader: FrameReader,
    service: Arc<S>,
    session: S::Session,
    responses: VecDeque<InFlight>,
    /// The number of requests that the queued responses cover.
    in_flight: usize,
    /// Those of them whose records wait for the disk or for replicas.
    delayed_records: usize,
    waiting_count: usize,
    /// The memory of `responses`.
    queued_bytes: usize,
    outbox: Outbox,
    account: Account,
    /// Why the last poll has paused, if the peer was the cause.
    awaited: Option<Awaited>,
    limits: Arc<Limits>,
    watch: Timeouts,
    /// Set while the client is throttled.
    hold: Option<Hold>,
    /// Set when reading has stopped. The connection closes with this reason once the responses are sent.
    ending: Option<Closed>,
}

impl<S: Service> Connection<S> {
    pub fn new(
        socket: Socket,
        peer: &Peer,
        service: Arc<S>,
        limits: Arc<Limits>,
        pools: &Arc<Pools>,
        socket_buffer_bytes: usize,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            socket,
            reader: FrameReader::new(limits.request_bytes_max, Arc::clone(&pools.small_requests)),
            session: service.open(peer),
            service,
            responses: VecDeque::new(),
            in_flight: 0,
            delayed_records: 0,
            waiting_count: 0,
            queued_bytes: 0,
            outbox: Outbox::for_buffer(socket_buffer_bytes),
            account: Account::new(pools),
            awaited: None,
            watch: Timeouts::new(clock),
            limits,
            hold: None,
            ending: None,
        }
    }

    /// Serves until the peer, a limit or `stop` ends the connection. Requests that were read before `stop` still get
    /// their responses; an evicted connection closes at once.
    pub async fn run(
        mut self,
        stop: impl Future<Output = ()> + Send,
        slot: Option<&ConnectionSlot>,
    ) -> Closed {
        let mut stop = std::pin::pin!(stop);
        let mut evicted = std::pin::pin!(slot.map(ConnectionSlot::evicted));
        std::future::poll_fn(|context| {
            if evicted.as_mut().as_pin_mut().is_some_and(|evicted| evicted.poll(context).is_ready()) {
                return Poll::Ready(Closed::Evicted);
            }
            if self.ending.is_none() && stop.as_mut().poll(context).is_ready() {
                self.ending = Some(Closed::Stopping);
            }
            let frames = self.watch.frames;
            let polled = self.poll(context);
            if let Some(slot) = slot.filter(|_| self.watch.frames > frames) {
                slot.touch();
            }
            polled
        })
        .await
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Closed> {
        let begun = self.service.limits_time(&self.session).then(processor_time);
        let served = self.poll_serve(context);
        if let Some(begun) = begun {
            self.service.spent(&self.session, processor_time().saturating_sub(begun));
        }
        match served {
            Ok(Poll::Pending) => {}
            Ok(Poll::Ready(closed)) | Err(closed) => return Poll::Ready(closed),
        }
        if let Poll::Ready(closed) = self.poll_memory(context) {
            self.socket.discard_on_close();
            return Poll::Ready(closed);
        }
        let state = self.state();
        self.watch.poll_expired(context, state, &self.limits, &self.reader)
    }

    /// Reads, serves and writes until no progress is possible, or the turn is over.
    fn poll_serve(&mut self, context: &mut Context<'_>) -> Result<Poll<Closed>, Closed> {
        let turn = Turn::begin();
        let turn_end = self.watch.clock.elapsed() + turn.length();
        let mut has_served = false;
        loop {
            self.serve_postponed(context);
            self.collect_responses(context);
            self.charge_responses();
            let written = self.outbox.poll_send(context, &mut self.socket, &mut self.watch.moved)?;
            self.charge_responses();
            self.awaited = written.is_pending().then_some(Awaited::Reading);
            if self.ending.is_some() {
                self.account.stop_waiting();
                if written.is_pending() || !self.responses.is_empty() {
                    return Ok(Poll::Pending);
                }
                return Ok(Poll::Ready(self.ending.take().unwrap_or(Closed::ByPeer)));
            }
            // A request that has its memory is finished first, so that no throttled client holds any.
            let is_throttled = self.is_throttled(context) && self.reader.reservation().is_none();
            if self.is_full() || is_throttled {
                self.account.stop_waiting_for_frame();
                return Ok(Poll::Pending);
            }
            // The first poll of `yield_now` has this task woken once the worker has polled the sockets.
            if has_served
                && self.watch.clock.elapsed() >= turn_end
                && std::pin::pin!(yield_now()).poll(context).is_pending()
            {
                return Ok(Poll::Pending);
            }
            has_served = self.serve_frames(context, turn_end);
            if !has_served && self.poll_read(context)?.is_pending() {
                return Ok(Poll::Pending);
            }
        }
    }

    /// Whether reading must pause because too many responses or bytes are queued.
    fn is_full(&self) -> bool {
        self.has_too_many_responses() || self.lacks_memory()
    }

    /// Whether reading must pause because the client is throttled.
    fn is_throttled(&mut self, context: &mut Context<'_>) -> bool {
        self.hold.take_if(|hold| hold.poll_end(context).is_ready());
        self.hold.is_some()
    }

    /// Throttles the connection, unless it is throttled for longer already.
    fn throttle_for(&mut self, pause: Duration) {
        let end = self.watch.clock.elapsed().saturating_add(pause);
        if self.hold.as_ref().is_none_or(|hold| hold.end() < end) {
            self.hold = Some(Hold::until(end, &self.watch.clock));
        }
    }

    fn has_too_many_responses(&self) -> bool {
        self.in_flight - self.delayed_records >= self.limits.in_flight_max
            || self.delayed_records >= self.limits.delayed_records_max
            || self.outbox.is_crowded()
            || self.queued_bytes + self.outbox.memory_bytes() > self.limits.response_bytes_max
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Result<Poll<()>, Closed> {
        let Poll::Ready(chunk_bytes) = self.poll_reserve(context)? else { return Ok(Poll::Pending) };
        let (buffer, room) = self.reader.room(chunk_bytes);
        match self.socket.poll_read(context, buffer, room)? {
            Poll::Pending => {
                self.awaited.get_or_insert(Awaited::Sending);
                Ok(Poll::Pending)
            }
            Poll::Ready(0) if self.reader.is_partial() => Err(Closed::InsideFrame),
            Poll::Ready(0) => {
                // A peer that closed only its sending side still gets its responses.
                self.ending = Some(Closed::ByPeer);
                self.service.hang_up(&mut self.session);
                Ok(Poll::Ready(()))
            }
            Poll::Ready(count) => {
                self.watch.moved += count as u64;
                Ok(Poll::Ready(()))
            }
        }
    }

    /// Passes the complete frames in the buffer to the service. Returns whether there were any.
    fn serve_frames(&mut self, context: &mut Context<'_>, turn_end: Duration) -> bool {
        let mut served = false;
        while self.reader.is_partial() && self.ending.is_none() {
            if served && (self.hold.is_some() || self.is_full() || self.watch.clock.elapsed() >= turn_end) {
                break;
            }
            match self.serve_next(context) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => self.ending = Some(error.into()),
            }
            served = true;
        }
        self.watch.is_unauthenticated = self.service.unauthenticated(&self.session).is_some();
        served
    }

    /// Serves the next frame or run of frames. Returns `false` if none is complete.
    fn serve_next(&mut self, context: &mut Context<'_>) -> Result<bool, FrameError> {
        let unauthenticated = self.service.unauthenticated(&self.session);
        let frames = self.reader.frames(self.limits.in_flight_max - (self.in_flight - self.delayed_records));
        if unauthenticated.is_none()
            && let Some(run) = self.service.call_run(&mut self.session, frames)
        {
            for served in run {
                self.reader.skip(served.frames);
                self.enqueue(context, served, RequestKind::Records, 0);
            }
            return Ok(true);
        }
        let is_authenticated = unauthenticated.is_none();
        self.reader.allow(unauthenticated.map(|unauthenticated| unauthenticated.frame_bytes));
        let Some(frame) = self.reader.next_frame()? else { return Ok(false) };
        let kind =
            if is_authenticated { self.service.kind(&self.session, &frame) } else { RequestKind::Login };
        self.serve_frame(context, kind, &frame);
        Ok(true)
    }

    /// `size` is that of the request, if it has no records.
    fn enqueue(&mut self, context: &mut Context<'_>, served: Served, kind: RequestKind, size: usize) {
        let Served { frames, mut reply } = served;
        self.watch.frames += frames as u64;
        if let Reply::Later(future) = &mut reply
            && let Poll::Ready(response) = future.as_mut().poll(context)
        {
            reply = Reply::Now(response);
        }
        match reply {
            Reply::Now(RequestOutcome::Silence) => {}
            Reply::Now(RequestOutcome::Send(pieces)) if self.responses.is_empty() => self.outbox.push(pieces),
            Reply::Now(RequestOutcome::Hold { pieces, pause }) if self.responses.is_empty() => {
                self.outbox.push(pieces);
                self.throttle_for(pause);
            }
            reply => {
                let (mut charge, mut wakeup) = (None, None);
                if let Reply::Now(response) = &reply {
                    self.queued_bytes += memory_bytes(response);
                } else {
                    charge = self.charge_waiting(kind, size);
                    self.waiting_count += 1;
                    if kind == RequestKind::Records {
                        self.delayed_records += frames;
                        wakeup = Some(Wakeup::new(context.waker()));
                    }
                }
                self.in_flight += frames;
                self.responses.push_back(InFlight { served: Served { frames, reply }, charge, wakeup });
            }
        }
        self.charge_responses();
    }

    /// Polls delayed responses, and moves those at the front of the queue to the outbox.
    fn collect_responses(&mut self, context: &mut Context<'_>) {
        if self.waiting_count > 0 {
            for InFlight { served: Served { reply, .. }, charge, wakeup } in &mut self.responses {
                let Reply::Later(future) = reply else { continue };
                let polled = match wakeup.as_ref().map(Wakeup::take) {
                    None => future.as_mut().poll(context),
                    Some(Some(waker)) => future.as_mut().poll(&mut Context::from_waker(&waker)),
                    Some(None) => Poll::Pending,
                };
                if let Poll::Ready(response) = polled {
                    self.queued_bytes += memory_bytes(&response);
                    *reply = Reply::Now(response);
                    *charge = None;
                    self.waiting_count -= 1;
                }
            }
        }
        while let Some(first) = self.responses.pop_front() {
            let Reply::Now(response) = first.served.reply else { return self.responses.push_front(first) };
            self.in_flight -= first.served.frames;
            if first.wakeup.is_some() {
                self.delayed_records -= first.served.frames;
            }
            self.queued_bytes -= memory_bytes(&response);
            match response {
                RequestOutcome::Send(pieces) => self.outbox.push(pieces),
                RequestOutcome::Hold { pieces, pause } => {
                    self.outbox.push(pieces);
                    self.throttle_for(pause);
                }
                RequestOutcome::Silence => {}
                RequestOutcome::Close { reason } => self.end(reason),
                RequestOutcome::Last { pieces, reason } => {
                    self.outbox.push(pieces);
                    self.end(reason);
                }
            }
        }
    }

    /// Closes the connection without responding to later requests.
    fn end(&mut self, reason: String) {
        self.ending = Some(Closed::Rejected(reason));
        self.responses.clear();
        self.in_flight = 0;
        self.delayed_records = 0;
        self.waiting_count = 0;
        self.queued_bytes = 0;
    }

    fn state(&self) -> State {
        let is_owed = !self.responses.is_empty() || self.account.is_waiting();
        if is_owed && self.outbox.is_empty() {
            State::Serving
        } else if self.reader.is_partial() && self.outbox.is_empty() && self.hold.is_none() {
            State::Receiving
        } else {
            State::Quiet
        }
    }
}
