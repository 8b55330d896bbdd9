//! Waiting for a condition, with pauses that leave the processor to the broker, and a deadline that turns a hang into a failure.

use std::time::{Duration, Instant};

/// Only a test that fails waits this long.
pub const PATIENCE: Duration = Duration::from_secs(120);

const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(32);

/// Bounds a loop that must not pause, because it provokes a race or blocks by itself. Other loops use [`eventually`].
pub struct Deadline<'a> {
    what: &'a str,
    started: Instant,
}

impl<'a> Deadline<'a> {
    pub fn new(what: &'a str) -> Self {
        Self { what, started: Instant::now() }
    }

    pub fn has_passed(&self) -> bool {
        self.started.elapsed() > PATIENCE
    }

    #[track_caller]
    pub fn check(&self) {
        assert!(!self.has_passed(), "waited {PATIENCE:?} in vain: {}", self.what);
    }

    /// Grows with the time waited, so that short waits stay short and long ones are cheap.
    #[track_caller]
    fn next_pause(&self) -> Duration {
        self.check();
        (self.started.elapsed() / 4).clamp(FIRST_PAUSE, LONGEST_PAUSE)
    }
}

/// The result of one attempt: `true` or `Some` ends the wait.
pub trait Attempt {
    type Value;

    fn into_value(self) -> Option<Self::Value>;
}

impl Attempt for bool {
    type Value = ();

    fn into_value(self) -> Option<()> {
        self.then_some(())
    }
}

impl<T> Attempt for Option<T> {
    type Value = T;

    fn into_value(self) -> Self {
        self
    }
}

/// Repeats `attempt` until it succeeds.
pub async fn eventually<A: Attempt>(what: &str, mut attempt: impl AsyncFnMut() -> A) -> A::Value {
    let deadline = Deadline::new(what);
    loop {
        match attempt().await.into_value() {
            Some(value) => return value,
            None => tokio::time::sleep(deadline.next_pause()).await,
        }
    }
}

/// [`eventually`] for a test that has no broker on its own thread.
#[track_caller]
pub fn eventually_blocking<A: Attempt>(what: &str, mut attempt: impl FnMut() -> A) -> A::Value {
    let deadline = Deadline::new(what);
    loop {
        match attempt().into_value() {
            Some(value) => return value,
            None => std::thread::sleep(deadline.next_pause()),
        }
    }
}
