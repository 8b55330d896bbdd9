//! DescribeDelegationToken (41), versions 1 to 3: the tokens that the caller owns, requested or may renew, and those
//! that its ACLs allow. The response contains the HMACs, so a caller that sees a token can authenticate with it. Also
//! adapts CreateDelegationToken (38) responses for older clients.

use klamm_controller::Controller;
use klamm_metadata::tokens::may_renew;
use klamm_net::Reply;
use klamm_protocol::messages::create_delegation_token_request::CreateDelegationTokenRequest;
use klamm_protocol::messages::create_delegation_token_response::CreateDelegationTokenResponse;
use klamm_protocol::messages::delegation_token_record::DelegationTokenRecord;
use klamm_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenRequest;
use klamm_protocol::messages::describe_delegation_token_response::{
    DescribeDelegationTokenResponse, DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use klamm_protocol::{DecodeError, ErrorCode, Str};
use klamm_security::TokenKey;
use klamm_security::authorization::{Operation, ResourceType};

use super::decided::ControllerRequest;
use crate::request::call::{Call, code};

/// The first version of both responses that names the token's requester.
const REQUESTERS_FROM: i16 = 3;

impl ControllerRequest for CreateDelegationTokenRequest {
    async fn submit(self, controller: &Controller, version: i16) -> CreateDelegationTokenResponse {
        let mut response = controller.create_delegation_token(self).await;
        if version < REQUESTERS_FROM {
            response.token_requester_principal_type = Str::default();
            response.token_requester_principal_name = Str::default();
        }
        response
    }
}

pub fn describe(controller: &Controller, call: &Call) -> Result<Reply, DecodeError> {
    let request: DescribeDelegationTokenRequest = call.decode()?;
    let rejected = |error| {
        let error_code = code(error);
        Ok(call.reply(&DescribeDelegationTokenResponse { error_code, ..Default::default() }))
    };
    if !call.peer.principal.allows_token_requests() {
        return rejected(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    let Some(key) = controller.token_key() else {
        return rejected(ErrorCode::DelegationTokenAuthDisabled);
    };
    let owners = request.owners.map(|owners| {
        let written =
            owners.iter().map(|it| format!("{}:{}", it.principal_type.as_str(), it.principal_name.as_str()));
        written.collect::<Vec<_>>()
    });
    let asker = call.peer.principal.to_string();
    let is_seen = |token: &&DelegationTokenRecord| {
        owners.as_ref().is_none_or(|owners| owners.iter().any(|owner| concerns(token, owner)))
            && (concerns(token, &asker)
                || call
                    .authorization
                    .allows(Operation::Describe, (ResourceType::DelegationToken, &token.token_id))
                || call.authorization.allows(Operation::DescribeTokens, (ResourceType::User, &token.owner)))
    };
    let image = controller.image();
    let tokens = image.delegation_tokens().values().filter(is_seen);
    let tokens = tokens.map(|token| described(token, &key, call.version)).collect();
    Ok(call.reply(&DescribeDelegationTokenResponse { tokens, ..Default::default() }))
}

/// Whether `principal` is the token's owner, requester or renewer.
fn concerns(token: &DelegationTokenRecord, principal: &str) -> bool {
    may_renew(token, principal) || *token.requester == *principal
}

fn described(token: &DelegationTokenRecord, key: &TokenKey, version: i16) -> DescribedDelegationToken {
    let (principal_type, principal_name) = parts(&token.owner);
    let requester = (version >= REQUESTERS_FROM).then(|| parts(&token.requester));
    let (token_requester_principal_type, token_requester_principal_name) = requester.unwrap_or_default();
    let renewer = |renewer: &Str| {
        let (principal_type, principal_name) = parts(renewer);
        DescribedDelegationTokenRenewer { principal_type, principal_name, ..Default::default() }
    };
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: key.sign(&token.token_id).into(),
        renewers: token.renewers.iter().map(renewer).collect(),
        ..Default::default()
    }
}

/// A principal's type and name.
fn parts(principal: &str) -> (Str, Str) {
    let (kind, name) = principal.split_once(':').unwrap_or(("", principal));
    (kind.into(), name.into())
}
