//! The deadlines of a connection: for its first request, its login, each frame, and idleness.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use klamm_types::Clock;

use super::Closed;
use crate::Limits;
use crate::frames::FrameReader;

/// What a connection is waiting for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// The broker owes a response or memory; there is no deadline.
    Serving,
    /// A frame is partly received.
    Receiving,
    /// The peer must read or send.
    Quiet,
}

/// Enforces the timeouts with one timer, which is reset only when it fires or when an idle connection becomes active.
pub(super) struct Timeouts {
    pub(super) clock: Arc<dyn Clock>,
    timer: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    opened_at: Duration,
    pub(super) moved: u64,
    pub(super) frames: u64,
    /// The peer has not authenticated yet.
    pub(super) is_unauthenticated: bool,
    /// The last observed progress, unchanged since `since`.
    seen: (State, u64, u64),
    since: Duration,
    /// There was no progress between two checks, so the timer waits for the whole idle timeout.
    is_idle: bool,
}

impl Timeouts {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        let now = clock.elapsed();
        Self {
            clock,
            timer: None,
            opened_at: now,
            moved: 0,
            frames: 0,
            is_unauthenticated: false,
            seen: (State::Quiet, 0, 0),
            since: now,
            is_idle: false,
        }
    }

    /// Begins the deadlines anew after a wait for memory, which is not the peer's fault.
    pub(super) fn restart(&mut self) {
        self.since = self.clock.elapsed();
        self.opened_at = self.since;
    }

    /// Resolves when a deadline has passed; otherwise arms the timer for the next check.
    pub(super) fn poll_expired(
        &mut self,
        context: &mut Context<'_>,
        state: State,
        limits: &Limits,
        reader: &FrameReader,
    ) -> Poll<Closed> {
        if self.is_idle && self.seen != (state, self.moved, self.frames) {
            self.timer = None;
        }
        loop {
            if let Some(timer) = &mut self.timer
                && timer.as_mut().poll(context).is_pending()
            {
                return Poll::Pending;
            }
            let now = self.clock.elapsed();
            let deadline = match self.deadline(now, state, limits, reader) {
                Ok(deadline) => deadline,
                Err(closed) => return Poll::Ready(closed),
            };
            let clock = Arc::clone(&self.clock);
            self.timer = Some(Box::pin(async move { clock.wait_until(deadline).await }));
        }
    }

    /// When to check again, or why the connection has timed out.
    fn deadline(
        &mut self,
        now: Duration,
        state: State,
        limits: &Limits,
        reader: &FrameReader,
    ) -> Result<Duration, Closed> {
        // Progress is counted in frames, so that trickling bytes do not extend a frame's deadline.
        let seen = match state {
            State::Receiving => (state, 0, self.frames),
            _ => (state, self.moved, self.frames),
        };
        self.is_idle = state == State::Quiet && seen == self.seen;
        if seen != self.seen {
            self.seen = seen;
            self.since = now;
        }
        if self.frames == 0 && state != State::Serving {
            let deadline = self.opened_at + limits.first_request_max.max(reader.time_allowed(Duration::ZERO));
            return if now >= deadline { Err(Closed::NoRequest(now - self.opened_at)) } else { Ok(deadline) };
        }
        if self.is_unauthenticated {
            let deadline = self.opened_at + limits.first_request_max;
            return if now >= deadline { Err(Closed::NoLogin(now - self.opened_at)) } else { Ok(deadline) };
        }
        let (allowed, look_again) = match state {
            State::Serving => return Ok(now + limits.idle_max.min(limits.partial_frame_max)),
            State::Receiving => (reader.time_allowed(limits.partial_frame_max), limits.partial_frame_max),
            State::Quiet if self.is_idle => (limits.idle_max, limits.idle_max),
            State::Quiet => (limits.idle_max, limits.idle_max.min(limits.partial_frame_max)),
        };
        let quiet = now.saturating_sub(self.since);
        match (quiet >= allowed, state) {
            (true, State::Receiving) => Err(Closed::SlowFrame(quiet)),
            (true, _) => Err(Closed::Idle(limits.idle_max)),
            (false, _) => Ok((self.since + allowed).min(now + look_again)),
        }
    }
}
