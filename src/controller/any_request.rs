//! A type-erased controller request, so that the forwarding code is compiled once for all APIs.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use klamm_net::outgoing::{Connection, ConnectionError};
use klamm_protocol::{AnyMessage, ApiError, ApiKey, Request};

use super::decision::{Context, Decision, DecisionResponse};

type Decide = dyn Fn(&mut Context<'_>) -> Decision<AnyResponse> + Send + Sync;

pub(super) struct AnyRequest {
    pub(super) key: ApiKey,
    pub(super) message: Arc<dyn AnyMessage + Send + Sync>,
    /// Handles the request on this node.
    pub(super) decide: Arc<Decide>,
    /// Decodes another node's response frame in the given version.
    pub(super) read: fn(&Connection, Bytes, i16) -> Result<AnyResponse, ConnectionError>,
}

impl AnyRequest {
    pub(super) fn new<R: Request<Response: DecisionResponse> + Send + Sync + 'static>(
        request: R,
        decide: impl Fn(&mut Context<'_>, &R) -> Decision<R::Response> + Send + Sync + 'static,
    ) -> Self {
        let request = Arc::new(request);
        Self {
            key: R::KEY,
            message: Arc::<R>::clone(&request),
            decide: Arc::new(move |context| {
                let Decision { records, response } = decide(context, &request);
                Decision { records, response: AnyResponse(Box::new(response)) }
            }),
            read: |connection, frame, version| {
                Ok(AnyResponse(Box::new(connection.decode::<R>(frame, version)?)))
            },
        }
    }
}

pub(super) struct AnyResponse(Box<dyn DecisionResponse>);

impl AnyResponse {
    /// Downcasts to the response type of the original request.
    pub(super) fn into_response<A: DecisionResponse>(self) -> A {
        let response: Box<dyn Any> = self.0;
        *response.downcast().unwrap_or_else(|_| unreachable!("a request has one response type"))
    }
}

impl DecisionResponse for AnyResponse {
    fn reject(&mut self, rejection: &ApiError) {
        self.0.reject(rejection);
    }

    fn codes(&self) -> Vec<i16> {
        self.0.codes()
    }
}
