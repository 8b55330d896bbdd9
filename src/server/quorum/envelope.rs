//! Envelope (58): a request that a broker forwards, handled as if the client had sent it here.
//!
//! A node that is not the active controller returns NOT_CONTROLLER on the envelope itself. Apache Kafka's brokers do not
//! read the response inside, and look for another controller only after that error.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use klamm_controller::envelope::client_of;
use klamm_net::{Peer, Piece, Reply, RequestOutcome};
use klamm_protocol::messages::envelope_request::EnvelopeRequest;
use klamm_protocol::messages::envelope_response::EnvelopeResponse;
use klamm_protocol::{ApiKey, DecodeError, ErrorCode};
use tracing::warn;

use super::{APIS, ControllerService};
use crate::request::call::{Call, Rejection};
use crate::request::session::Session;

/// The length prefix of a response frame.
const SIZE_BYTES: usize = 4;

/// Envelope, version 0.
pub(super) fn handle(
    service: &Arc<ControllerService>,
    session: &mut Session,
    mut call: Call,
) -> Result<Reply, DecodeError> {
    let request: EnvelopeRequest = call.decode()?;
    call.forget_frame();
    let (principal, host) = match client_of(&request) {
        Ok(client) => client,
        Err(code) => return Ok(call.reply(&rejected(code))),
    };
    let ip = Some(host);
    let address = format!("{host} by {}", session.peer.address).into();
    let client = Arc::new(Peer { principal, ip, address, ..(*session.peer).clone() });
    let inner = Call::parse(request.request_data, &client);
    let controller = service.controller.for_envelope();
    let served = match inner {
        Ok(inner) if inner.key != ApiKey::Envelope && inner.key.api().forwarded => {
            if !controller.leader().borrow().is_active {
                return Ok(call.reply(&rejected(ErrorCode::NotController)));
            }
            let service = ControllerService { controller: controller.clone(), ..(**service).clone() };
            APIS.serve(&Arc::new(service), session, inner)
        }
        Ok(inner) => Err(Rejection::UnknownApi(inner.key as i16)),
        Err(rejection) => Err(rejection),
    };
    Ok(match served {
        Ok(Reply::Now(response)) => call.reply(&wrapped(response)),
        Ok(Reply::Later(response)) => Reply::Later(Box::pin(async move {
            let response = response.await;
            if controller.has_rejected_as_inactive() {
                call.respond(&rejected(ErrorCode::NotController))
            } else {
                call.respond(&wrapped(response))
            }
        })),
        Err(rejection) => {
            warn!(peer = &*call.peer.address, %rejection, "rejected a forwarded request (Envelope)");
            call.reply(&rejected(ErrorCode::InvalidRequest))
        }
    })
}

fn wrapped(response: RequestOutcome) -> EnvelopeResponse {
    // The forwarding broker throttles its client.
    let (RequestOutcome::Send(pieces) | RequestOutcome::Hold { pieces, .. }) = response else {
        return rejected(ErrorCode::UnknownServerError);
    };
    let mut bytes = BytesMut::new();
    for piece in pieces {
        match piece {
            Piece::Bytes(piece) => bytes.extend_from_slice(&piece),
            // Controller responses contain no file ranges.
            Piece::File { .. } => return rejected(ErrorCode::UnknownServerError),
        }
    }
    let bytes: Bytes = bytes.freeze();
    match bytes.len() {
        SIZE_BYTES.. => {
            EnvelopeResponse { response_data: Some(bytes.slice(SIZE_BYTES..)), ..Default::default() }
        }
        _ => rejected(ErrorCode::UnknownServerError),
    }
}

fn rejected(code: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse { error_code: code.code(), ..Default::default() }
}
