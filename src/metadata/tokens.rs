//! The validity and the renewers of a delegation token record.

use klamm_protocol::messages::delegation_token_record::DelegationTokenRecord;

/// An expired token cannot authenticate, but remains until the active controller removes it.
pub fn is_expired(token: &DelegationTokenRecord, now_ms: i64) -> bool {
    token.max_timestamp.min(token.expiration_timestamp) < now_ms
}

/// Whether this principal may renew or expire the token.
pub fn may_renew(token: &DelegationTokenRecord, principal: &str) -> bool {
    *token.owner == *principal || token.renewers.iter().any(|renewer| **renewer == *principal)
}
