//! SaslHandshake (17) and SaslAuthenticate (36) where there is nothing to log in to, or nobody who has not. klamm answers
//! ILLEGAL_SASL_STATE as Kafka does, and the client gives up. If klamm closed the connection instead, the client would
//! retry for ever. Logins are in [`crate::access::authentication`].

use klamm_net::Reply;
use klamm_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use klamm_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use klamm_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;
use klamm_protocol::{DecodeError, ErrorCode};

use crate::request::call::{Call, code, text};

/// Refuses SaslHandshake, versions 0 and 1.
pub fn handshake(call: &Call) -> Result<Reply, DecodeError> {
    call.decode::<SaslHandshakeRequest>()?;
    let error_code = code(ErrorCode::IllegalSaslState);
    Ok(call.reply(&SaslHandshakeResponse { error_code, ..SaslHandshakeResponse::default() }))
}

/// Refuses SaslAuthenticate, versions 0 to 2.
pub fn authenticate(call: &Call) -> Result<Reply, DecodeError> {
    call.decode::<SaslAuthenticateRequest>()?;
    Ok(call.reply(&SaslAuthenticateResponse {
        error_code: code(ErrorCode::IllegalSaslState),
        error_message: text("SaslAuthenticate request received after successful authentication"),
        ..SaslAuthenticateResponse::default()
    }))
}
