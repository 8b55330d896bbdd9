//! SaslHandshake (17) and SaslAuthenticate (36) on a listener without SASL, or after authentication. The response is
//! ILLEGAL_SASL_STATE, as in Kafka, which makes the client stop; if the connection were closed instead, it would retry
//! forever. Authentication itself is in [`crate::request::sasl`].

use klamm_net::Reply;
use klamm_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use klamm_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use klamm_protocol::messages::sasl_handshake_response::SaslHandshakeResponse;
use klamm_protocol::{DecodeError, ErrorCode};

use crate::request::call::{Call, code, text};

/// Rejects SaslHandshake, versions 0 and 1.
pub fn handshake(call: &Call) -> Result<Reply, DecodeError> {
    call.decode::<SaslHandshakeRequest>()?;
    let error_code = code(ErrorCode::IllegalSaslState);
    Ok(call.reply(&SaslHandshakeResponse { error_code, ..SaslHandshakeResponse::default() }))
}

/// Rejects SaslAuthenticate, versions 0 to 2.
pub fn authenticate(call: &Call) -> Result<Reply, DecodeError> {
    call.decode::<SaslAuthenticateRequest>()?;
    Ok(call.reply(&SaslAuthenticateResponse {
        error_code: code(ErrorCode::IllegalSaslState),
        error_message: text("SaslAuthenticate request received after successful authentication"),
        ..SaslAuthenticateResponse::default()
    }))
}
