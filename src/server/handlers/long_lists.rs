//! Serves the requests that may have a long response in their [turn](crate::request::turns).

use std::sync::Arc;

use klamm_net::{Reply, RequestOutcome};
use klamm_protocol::DecodeError;

use crate::broker::Broker;
use crate::request::call::Call;
use crate::request::turns::in_turn;

/// A request up to this size names only a few groups or topics.
const SHORT_REQUEST_BYTES: usize = 1 << 10;

type Handler = fn(&Arc<Broker>, Call) -> Result<Reply, DecodeError>;

/// For a request that lists everything of a kind.
pub(crate) fn list(broker: &Arc<Broker>, call: Call, handler: Handler) -> Result<Reply, DecodeError> {
    if let Ok(_turn) = broker.turns.lists.try_acquire() {
        return handler(broker, call);
    }
    let own = Arc::clone(broker);
    let close = |error: DecodeError| Reply::Now(RequestOutcome::Close { reason: error.to_string() });
    Ok(in_turn(&broker.turns.lists, move || handler(&own, call).unwrap_or_else(close)))
}

/// For a request that describes what it names.
pub(crate) fn describe(broker: &Arc<Broker>, call: Call, handler: Handler) -> Result<Reply, DecodeError> {
    if call.frame.len() <= SHORT_REQUEST_BYTES { handler(broker, call) } else { list(broker, call, handler) }
}
