//! The one rule for repeating a call: which errors allow it, the pause before it, and the deadline.

use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_types::Backoff;

use crate::error::ClientError;
use crate::options::ClientOptions;
use crate::options::waits::REPORT_FAILURES_AFTER;

/// The backoff after CONCURRENT_TRANSACTIONS. The previous transaction usually completes within milliseconds.
const COMPLETING: Backoff = Backoff { first: Duration::from_millis(10), max: Duration::from_millis(100) };

/// Decides whether a call is tried again. The deadline counts from the creation of this value.
#[derive(Debug)]
pub struct Retry<'a> {
    options: &'a ClientOptions,
    start: Duration,
    timeout: Duration,
    /// Whether the call goes on after a search for any broker has failed.
    outlasts_outages: bool,
    failures: u32,
    is_reported: bool,
}

impl<'a> Retry<'a> {
    /// For a call without a [`crate::Cluster`]; others use [`crate::Cluster::retry`].
    pub fn within(options: &'a ClientOptions, timeout: Duration) -> Self {
        let start = options.clock.elapsed();
        Self { options, start, timeout, outlasts_outages: false, failures: 0, is_reported: false }
    }

    pub(crate) fn outlasting_outages(self, outlasts_outages: bool) -> Self {
        Self { outlasts_outages, ..self }
    }

    pub fn time_left(&self) -> Duration {
        self.timeout.saturating_sub(self.elapsed())
    }

    fn elapsed(&self) -> Duration {
        self.options.clock.elapsed().saturating_sub(self.start)
    }

    fn pause_after(&self, error: &ClientError) -> Duration {
        let is_completing = error.code() == Some(ErrorCode::ConcurrentTransactions);
        let backoff = if is_completing { COMPLETING } else { self.options.backoff };
        backoff.after(self.failures + 1)
    }

    /// Whether `error` may pass, and the next attempt would start before the deadline.
    pub fn allows(&self, error: &ClientError) -> bool {
        if matches!(error, ClientError::NoBroker { .. }) {
            // A process that has been asked to stop does not wait for a cluster to return.
            if !self.outlasts_outages || (self.options.is_stopping)() {
                return false;
            }
        }
        let timeout = self.options.timeout_after(error).unwrap_or(Duration::MAX).min(self.timeout);
        error.is_retriable() && self.elapsed() + self.pause_after(error) < timeout
    }

    /// Backs off before the next attempt. Tells the user once if the call has been failing for long.
    pub async fn pause(&mut self, error: &ClientError) {
        if !self.is_reported && self.elapsed() >= REPORT_FAILURES_AFTER {
            self.is_reported = true;
            self.options.report_wait(format_args!("{error}; retrying"));
        }
        let pause = self.pause_after(error);
        self.failures += 1;
        self.options.clock.wait(pause).await;
    }

    /// Returns false if the call must end with `error`. Otherwise it is time for the next attempt.
    pub async fn continues_after(&mut self, error: &ClientError) -> bool {
        if !self.allows(error) {
            return false;
        }
        self.pause(error).await;
        true
    }
}
