//! A request for a decision whose type is hidden, so that its way to the active controller is compiled once for all APIs.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use klamm_protocol::{AnyMessage, ApiKey, DecodeError, Request};

use super::decision::{Answer, Context, Decision, Refusal};
use super::envelope::unseal;

type Decide = dyn Fn(&mut Context<'_>) -> Decision<AnyAnswer> + Send + Sync;

pub(super) struct AnyRequest {
    pub(super) key: ApiKey,
    pub(super) message: Arc<dyn AnyMessage + Send + Sync>,
    /// Decides it on this node.
    pub(super) decide: Arc<Decide>,
    /// Reads the frame that another node has answered in this version.
    pub(super) read: fn(Bytes, i16) -> Result<AnyAnswer, DecodeError>,
}

impl AnyRequest {
    pub(super) fn new<R: Request<Response: Answer> + Send + Sync + 'static>(
        request: R,
        decide: impl Fn(&mut Context<'_>, &R) -> Decision<R::Response> + Send + Sync + 'static,
    ) -> Self {
        let request = Arc::new(request);
        Self {
            key: R::KEY,
            message: Arc::<R>::clone(&request),
            decide: Arc::new(move |context| {
                let Decision { records, answer } = decide(context, &request);
                Decision { records, answer: AnyAnswer(Box::new(answer)) }
            }),
            read: |frame, version| Ok(AnyAnswer(Box::new(unseal::<R>(frame, version)?))),
        }
    }
}

/// The answer to an [`AnyRequest`].
pub(super) struct AnyAnswer(Box<dyn Answer>);

impl AnyAnswer {
    /// In the type that belongs to its request.
    pub(super) fn into_response<A: Answer>(self) -> A {
        let answer: Box<dyn Any> = self.0;
        *answer.downcast().unwrap_or_else(|_| unreachable!("a request has one response type"))
    }
}

impl Answer for AnyAnswer {
    fn refuse(&mut self, refusal: &Refusal) {
        self.0.refuse(refusal);
    }

    fn codes(&self) -> Vec<i16> {
        self.0.codes()
    }
}
