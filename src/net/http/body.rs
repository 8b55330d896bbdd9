//! Reads HTTP request bodies, under one memory budget for all connections and with a deadline.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use klamm_types::Clock;

use super::budget::{Budget, Share};

/// A body up to this size is not charged, so that stalled large requests do not delay small ones.
const UNCHARGED_BYTES_MAX: usize = 32 << 10;

#[derive(Debug, PartialEq, Eq)]
pub enum BodyError {
    TooLong,
    TimedOut,
    Broken(String),
}

#[derive(Debug)]
pub struct BodyReader {
    bytes_max: usize,
    budget: Budget,
    timeout: Duration,
}

struct ChargedBody {
    bytes: Vec<u8>,
    share: Share,
}

impl AsRef<[u8]> for ChargedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl BodyReader {
    /// One body has at most `bytes_max`, and all together `budget_bytes` plus one body.
    pub fn new(bytes_max: usize, budget_bytes: usize, timeout: Duration) -> Self {
        Self { bytes_max, budget: Budget::new(budget_bytes), timeout }
    }

    /// Reads a whole body, and pauses while the budget is exhausted. The result is charged until it is dropped.
    pub async fn read(&self, body: Incoming, clock: &dyn Clock) -> Result<Bytes, BodyError> {
        tokio::select! {
            biased;
            collected = self.collect(body) => collected.map(Bytes::from_owner),
            () = clock.wait(self.timeout) => Err(BodyError::TimedOut),
        }
    }

    async fn collect(&self, mut body: Incoming) -> Result<ChargedBody, BodyError> {
        if body.size_hint().lower() > self.bytes_max as u64 {
            return Err(BodyError::TooLong);
        }
        let mut charged = ChargedBody { bytes: Vec::new(), share: self.budget.share() };
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| BodyError::Broken(error.to_string()))?;
            let Ok(data) = frame.into_data() else { continue };
            let size = charged.bytes.len() + data.len();
            if size > self.bytes_max {
                return Err(BodyError::TooLong);
            }
            if size > UNCHARGED_BYTES_MAX {
                let share = &mut charged.share;
                poll_fn(
                    |context| if share.set(size, context.waker()) { Poll::Ready(()) } else { Poll::Pending },
                )
                .await;
            }
            charged.bytes.extend_from_slice(&data);
        }
        Ok(charged)
    }
}
