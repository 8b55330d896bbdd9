//! What the record of a delegation token says: until when the token is good, and who may keep it so.

use klamm_protocol::messages::delegation_token_record::DelegationTokenRecord;

/// Whether nobody can log in by the token any more. It is there until the active controller removes it.
#[must_use]
pub fn is_expired(token: &DelegationTokenRecord, now_ms: i64) -> bool {
    token.max_timestamp.min(token.expiration_timestamp) < now_ms
}

/// Whether this principal, as it is written, may renew the token and end it.
#[must_use]
pub fn may_renew(token: &DelegationTokenRecord, principal: &str) -> bool {
    *token.owner == *principal || token.renewers.iter().any(|renewer| **renewer == *principal)
}
