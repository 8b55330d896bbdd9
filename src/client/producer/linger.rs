//! When a batch that is not full is due.
//!
//! A `linger.ms` that is given runs from the batch's first record. The default runs only while the caller waits for input, so that
//! batches fill up while input is ready. A batch is then due once it has stopped growing, or has been held for a second.

use std::time::Duration;

use crate::config::{LINGER, ProducerOptions};

/// A batch that gets no record for so long has a rare key.
const GROWTH_WAIT: Duration = Duration::from_millis(100);
const HOLD_MAX: Duration = Duration::from_secs(1);
/// Holding a batch uses up at most this fraction of its delivery timeout.
const TIMEOUT_DIVISOR: u32 = 10;

/// Whether the caller has more records at hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputState {
    Ready,
    Awaited,
}

pub(super) struct Linger {
    given: Option<Duration>,
    hold_max: Duration,
    /// The sum of the caller's finished waits for input, and the start of the current one.
    waited: Duration,
    waiting_since: Option<Duration>,
}

/// The times of one open batch.
pub(super) struct Age {
    opened_at: Duration,
    /// It is not due before this, by `linger.ms` and the send interval.
    earliest: Duration,
    /// [`Linger::waited`] when it was opened.
    waited_before: Duration,
    /// Its records when it was last seen to have grown.
    records: i32,
    grown_at: Duration,
}

impl Linger {
    pub(super) fn new(options: &ProducerOptions) -> Self {
        Self {
            given: options.linger,
            hold_max: HOLD_MAX.min(options.delivery_timeout / TIMEOUT_DIVISOR),
            waited: Duration::ZERO,
            waiting_since: None,
        }
    }

    pub(super) fn set_input(&mut self, state: InputState, now: Duration) {
        self.waited = self.waited(now);
        self.waiting_since = (state == InputState::Awaited).then_some(now);
    }

    fn waited(&self, now: Duration) -> Duration {
        self.waited + self.waiting_since.map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }

    /// For a batch that gets its first record, and may be sent unfilled from `allowed_at` on.
    pub(super) fn open(&self, allowed_at: Duration, now: Duration) -> Age {
        Age {
            opened_at: now,
            earliest: now.saturating_add(self.given.unwrap_or(LINGER)).max(allowed_at),
            waited_before: self.waited(now),
            records: 1,
            grown_at: now,
        }
    }

    /// When the batch is due, unless it grows or the state of the input changes.
    pub(super) fn due_at(&self, age: &Age, now: Duration) -> Duration {
        if self.given.is_some() {
            return age.earliest;
        }
        let mut due_at = (age.grown_at + GROWTH_WAIT).min(age.opened_at + self.hold_max);
        let wait_left = LINGER.saturating_sub(self.waited(now).saturating_sub(age.waited_before));
        if wait_left.is_zero() || self.waiting_since.is_some() {
            due_at = due_at.min(now + wait_left);
        }
        due_at.max(age.earliest)
    }

    /// When the batch is due while the buffer is full. No batch can grow then, and an outage must time it out.
    pub(super) fn due_without_capacity_at(&self, age: &Age) -> Duration {
        let held_until = age.opened_at + self.hold_max;
        if self.given.is_some() { held_until.min(age.earliest) } else { held_until }
    }

    /// The part of the batch's delivery timeout that has passed while it was open.
    pub(super) fn held(&self, age: &Age, now: Duration) -> Duration {
        now.saturating_sub(age.earliest).min(self.hold_max)
    }
}

impl Age {
    pub(super) fn note_records(&mut self, records: i32, now: Duration) {
        if records > self.records {
            self.records = records;
            self.grown_at = now;
        }
    }
}
