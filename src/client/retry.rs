//! The backoff and the deadline of one call.

use std::time::Duration;

use klamm_types::Backoff;

use crate::error::ClientError;
use crate::options::ClientOptions;

/// Decides whether a call is tried again. The deadline counts from the creation of this value.
#[derive(Debug)]
pub struct Retry<'a> {
    options: &'a ClientOptions,
    start: Duration,
    timeout: Duration,
    backoff: Backoff,
    failures: u32,
}

impl<'a> Retry<'a> {
    /// Retries for up to [`ClientOptions::timeout_after`].
    pub fn new(options: &'a ClientOptions) -> Self {
        Self::within(options, options.api_timeout)
    }

    /// Like [`Retry::new`], but for at most `timeout`.
    pub fn within(options: &'a ClientOptions, timeout: Duration) -> Self {
        Self { options, start: options.clock.elapsed(), timeout, backoff: options.backoff, failures: 0 }
    }

    pub(crate) fn with_backoff(self, backoff: Backoff) -> Self {
        Self { backoff, ..self }
    }

    /// Whether `error` may pass, and the next attempt would start before the deadline. [`ClientError::NoBroker`] is the
    /// result of retries that have already run out of time.
    pub fn allows(&self, error: &ClientError) -> bool {
        let next_attempt = self.options.clock.elapsed() + self.backoff.after(self.failures + 1);
        error.is_retriable()
            && !matches!(error, ClientError::NoBroker { .. })
            && next_attempt < self.start + self.timeout.min(self.options.timeout_after(error))
    }

    /// Backs off before the next attempt.
    pub async fn pause(&mut self) {
        self.failures += 1;
        self.options.clock.wait(self.backoff.after(self.failures)).await;
    }

    /// Repeats `attempt` while its error allows it.
    pub async fn run<T, Fut>(mut self, attempt: impl Fn() -> Fut) -> Result<T, ClientError>
    where
        Fut: Future<Output = Result<T, ClientError>>,
    {
        loop {
            match attempt().await {
                Err(error) if self.allows(&error) => {}
                outcome => return outcome,
            }
            self.pause().await;
        }
    }
}
