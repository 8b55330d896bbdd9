//! Requests that are on their way, and the wait for their responses.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::{ApiKey, Request};
use klamm_types::Boxed;
use tokio::sync::oneshot;

use super::{ResponseFrame, Shared};
use crate::outgoing::error::ConnectionError;

pub type PendingFrame = Boxed<'static, ResponseFrame>;

/// An in-flight request. Dropping it discards the response.
pub struct Pending<R: Request> {
    pub(super) in_flight: InFlight,
    pub(super) request: PhantomData<fn() -> R>,
}

/// The part of [`Pending`] that does not depend on the request type.
pub(super) struct InFlight {
    pub(super) api: ApiKey,
    pub(super) shared: Arc<Shared>,
    pub(super) receiver: oneshot::Receiver<ResponseFrame>,
    pub(super) version: i16,
    pub(super) timeout: Duration,
}

impl<R: Request> Pending<R> {
    /// The version that was sent.
    pub fn version(&self) -> i16 {
        self.in_flight.version
    }

    /// Waits for the response. A timeout breaks the connection, because later responses would queue behind this one.
    pub async fn response(self) -> Result<R::Response, ConnectionError> {
        self.response_timed_from(None).await
    }

    /// Like [`Pending::response`], but the timeout starts only when `start` resolves.
    pub async fn response_timed_from(
        self,
        start: Option<Boxed<'static, ()>>,
    ) -> Result<R::Response, ConnectionError> {
        let shared = Arc::clone(&self.in_flight.shared);
        let version = self.version();
        let frame = self.in_flight.frame(start).await?;
        Ok(shared.decode::<R>(frame, version)?.0)
    }

    /// Like [`Pending::response`], but undecoded, so that the code which awaits it is compiled once for all requests.
    pub fn frame(self) -> PendingFrame {
        self.in_flight.frame(None)
    }
}

impl InFlight {
    pub(super) fn frame(self, start: Option<Boxed<'static, ()>>) -> PendingFrame {
        Box::pin(async move {
            let timer = async {
                if let Some(start) = start {
                    start.await;
                }
                self.shared.time_out(self.timeout).await
            };
            tokio::select! {
                biased;
                response = self.receiver => response.unwrap_or_else(|_| Err(self.shared.gone())),
                after = timer => {
                    let late = ConnectionError::TimedOut {
                        peer: Arc::clone(&self.shared.peer),
                        api: self.api,
                        after,
                    };
                    self.shared.break_with(&late);
                    Err(late)
                }
            }
        })
    }
}

/// A request without a response, which may not have been written yet.
pub struct Written {
    pub(super) shared: Arc<Shared>,
    pub(super) receiver: oneshot::Receiver<()>,
}

impl Written {
    /// Waits until the last byte has been written.
    pub async fn done(self) -> Result<(), ConnectionError> {
        self.receiver.await.map_err(|_| self.shared.gone())
    }
}
