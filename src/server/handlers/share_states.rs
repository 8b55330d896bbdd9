//! The APIs of the share coordinator: InitializeShareGroupState (83), ReadShareGroupState (84) and
//! DeleteShareGroupState (86), version 0; WriteShareGroupState (85) and ReadShareGroupStateSummary (87), versions 0 and
//! 1.

use std::sync::Arc;

use klamm_coordinator::is_group_id;
use klamm_coordinator::share::ShareKey;
use klamm_coordinator::share::state::{Request, StateApi, StateError};
use klamm_net::Reply;
use klamm_protocol::DecodeError;

use super::coordinated::reply_with_all;
use crate::coordinators::PendingOutcome;
use crate::request::call::Call;
use crate::share::ShareCoordinator;

/// Passes each partition of the request to its shard.
pub fn handle<A: StateApi>(coordinator: &ShareCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: A = call.decode()?;
    if !is_group_id(request.group()) {
        // As in Kafka: the response has no top-level error code.
        return Ok(call.reply(&A::build_response(Vec::new())));
    }
    let group: Arc<str> = request.group().into();
    let pending = request.request_entries().into_iter().map(|((topic_id, partition), state)| {
        let key = ShareKey { group: Arc::clone(&group), topic_id, partition };
        let submitted = match state {
            Ok(state) => coordinator
                .submit_operation(&key.to_string(), Request { operation: A::OPERATION, key, state }),
            Err(rejection) => PendingOutcome::Now(Ok(Err(rejection))),
        };
        ((topic_id, partition), submitted)
    });
    Ok(reply_with_all(call, pending.collect(), |outcomes| {
        let responses = outcomes.into_iter().map(|(partition, outcome)| {
            (partition, outcome.unwrap_or_else(|code| Err(StateError::Code(code))))
        });
        A::build_response(responses.collect())
    }))
}
