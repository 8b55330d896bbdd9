//! Helpers for requests that go to a coordinator.

use klamm_coordinator::Client;
use klamm_net::Reply;
use klamm_protocol::{ErrorCode, Message, Str};

use crate::coordinators::{Outcome, PendingOutcome};
use crate::request::call::Call;

/// The client as group descriptions show it.
pub fn client_of(call: &Call) -> Client {
    let host = call.peer.ip.map(|ip| format!("/{ip}")).unwrap_or_default();
    Client { id: call.client_id(), host: Str::from(host), authorization: call.authorization.clone() }
}

/// Responds once the coordinator has.
pub fn reply_with<A: Send + 'static, M: Message + Send + 'static>(
    mut call: Call,
    pending: PendingOutcome<A>,
    finish: impl FnOnce(Outcome<A>) -> M + Send + 'static,
) -> Reply {
    match pending {
        PendingOutcome::Now(outcome) => call.reply(&finish(outcome)),
        PendingOutcome::Later(future) => {
            call.forget_frame();
            Reply::Later(Box::pin(async move {
                let outcome = future.await;
                call.respond(&finish(outcome))
            }))
        }
    }
}

/// Responds once every coordinator involved has.
pub fn reply_with_all<T: Send + 'static, A: Send + 'static, M: Message + Send + 'static>(
    mut call: Call,
    pending: Vec<(T, PendingOutcome<A>)>,
    finish: impl FnOnce(Vec<(T, Outcome<A>)>) -> M + Send + 'static,
) -> Reply {
    call.forget_frame();
    if pending.iter().all(|(_, submitted)| matches!(submitted, PendingOutcome::Now(_))) {
        let outcomes = pending.into_iter().filter_map(|(of, submitted)| match submitted {
            PendingOutcome::Now(outcome) => Some((of, outcome)),
            PendingOutcome::Later(_) => None,
        });
        return call.reply(&finish(outcomes.collect()));
    }
    Reply::Later(Box::pin(async move {
        let mut outcomes = Vec::with_capacity(pending.len());
        for (of, submitted) in pending {
            outcomes.push((of, submitted.outcome().await));
        }
        call.respond(&finish(outcomes))
    }))
}

/// The error code for an outcome that is not the expected response.
pub fn failure<A>(outcome: &Outcome<A>) -> i16 {
    match outcome {
        Err(code) => code.code(),
        Ok(_) => ErrorCode::UnknownServerError.code(),
    }
}
