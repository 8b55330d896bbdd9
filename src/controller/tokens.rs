//! CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken, and the removal of expired tokens. The metadata
//! does not store a token's HMAC: each node computes it from the token id and the shared secret key.

use klamm_metadata::tokens::{is_expired, may_renew};
use klamm_metadata::{METADATA_VERSION, MetadataRecord};
use klamm_protocol::messages::create_delegation_token_request::CreateDelegationTokenRequest;
use klamm_protocol::messages::create_delegation_token_response::CreateDelegationTokenResponse;
use klamm_protocol::messages::delegation_token_record::DelegationTokenRecord;
use klamm_protocol::messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use klamm_protocol::messages::expire_delegation_token_response::ExpireDelegationTokenResponse;
use klamm_protocol::messages::remove_delegation_token_record::RemoveDelegationTokenRecord;
use klamm_protocol::messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use klamm_protocol::messages::renew_delegation_token_response::RenewDelegationTokenResponse;
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_security::authorization::Operation;
use klamm_security::principal::USER;
use klamm_security::{Principal, TokenKey};

use super::decision::{Context, Decision, DecisionResponse, SETTINGS_BYTES_MAX, check_text};

/// The first `metadata.version` with delegation token records: 3.6-IV2.
const LEVEL_TOKENS: i16 = 14;

/// The limit on the tokens that one user has requested, which needs no ACL, by their approximate memory.
const REQUESTER_BYTES_MAX: usize = 16 << 20;

/// The timestamp in error responses.
const NO_TIME: i64 = -1;

/// The requesting principal and the current time.
#[derive(Clone, Copy)]
pub(super) struct Requester<'a> {
    pub principal: &'a Principal,
    /// Milliseconds since 1970.
    pub now_ms: i64,
}

fn rejection(code: ErrorCode) -> ApiError {
    ApiError::new(code, code.message())
}

/// Creates a token for the requester, or for a user on whom the requester has CreateTokens.
pub(super) fn create(
    context: &mut Context<'_>,
    request: &CreateDelegationTokenRequest,
    caller: Requester<'_>,
) -> Decision<CreateDelegationTokenResponse> {
    let owner = match request.owner_principal_name.as_deref() {
        None | Some("") => caller.principal.clone(),
        Some(name) => Principal {
            kind: request.owner_principal_type.as_deref().unwrap_or_default().to_owned(),
            ..Principal::user(name)
        },
    };
    let mut response = CreateDelegationTokenResponse {
        principal_type: owner.kind.as_str().into(),
        principal_name: owner.name.as_str().into(),
        token_requester_principal_type: caller.principal.kind.as_str().into(),
        token_requester_principal_name: caller.principal.name.as_str().into(),
        ..Default::default()
    };
    let decided = new_token(context, request, &owner, caller).and_then(|(token, hmac)| {
        response.issue_timestamp_ms = token.issue_timestamp;
        response.expiry_timestamp_ms = token.expiration_timestamp;
        response.max_timestamp_ms = token.max_timestamp;
        response.token_id = token.token_id.clone();
        response.hmac = hmac.into();
        write(context, token.into())
    });
    let records = decided.unwrap_or_else(|rejection| {
        response.reject(&rejection);
        Vec::new()
    });
    Decision { records, response }
}

fn new_token(
    context: &mut Context<'_>,
    request: &CreateDelegationTokenRequest,
    owner: &Principal,
    caller: Requester<'_>,
) -> Result<(DelegationTokenRecord, Vec<u8>), ApiError> {
    if !caller.principal.allows_token_requests() {
        return Err(rejection(ErrorCode::DelegationTokenRequestNotAllowed));
    }
    let owner = owner.to_string();
    let requester = caller.principal.to_string();
    if owner != requester {
        context.authorization.user(Operation::CreateTokens, &owner)?;
        // A token always authenticates as a User principal, so its owner must be one.
        check_kind(request.owner_principal_type.as_deref().unwrap_or_default())?;
    }
    let renewers = request.renewers.iter().map(|renewer| {
        check_kind(&renewer.principal_type)?;
        Ok(Str::from(format!("{}:{}", renewer.principal_type.as_str(), renewer.principal_name.as_str())))
    });
    let renewers = renewers.collect::<Result<Vec<_>, ApiError>>()?;
    let key = key(context)?;
    for name in renewers.iter().map(|renewer| &**renewer).chain([&*owner]) {
        check_text("The principal", name)?;
    }
    if renewers.iter().map(|renewer| renewer.len()).sum::<usize>() > SETTINGS_BYTES_MAX {
        return Err(ApiError::new(ErrorCode::InvalidRequest, "The token has too many renewers."));
    }
    let settings = &context.config.tokens;
    let lifetime_ms = match request.max_lifetime_ms {
        requested @ 1.. => requested.min(settings.lifetime_ms_max),
        _ => settings.lifetime_ms_max,
    };
    let max_timestamp = caller.now_ms.saturating_add(lifetime_ms);
    let expiration_timestamp = caller.now_ms.saturating_add(settings.expiry_time_ms).min(max_timestamp);
    let token_id = (context.generate_id)().to_string();
    let hmac = key.sign(&token_id);
    let token = DelegationTokenRecord {
        owner: owner.into(),
        requester: requester.into(),
        renewers,
        issue_timestamp: caller.now_ms,
        max_timestamp,
        expiration_timestamp,
        token_id: token_id.into(),
        ..Default::default()
    };
    let tokens = context.image().delegation_tokens().values().filter(|it| it.requester == token.requester);
    if tokens.chain([&token]).map(size_bytes).sum::<usize>() > REQUESTER_BYTES_MAX {
        let why =
            format!("{} has requested too many delegation tokens: expire unused ones.", token.requester);
        return Err(ApiError::new(ErrorCode::PolicyViolation, why));
    }
    Ok((token, hmac))
}

fn size_bytes(token: &DelegationTokenRecord) -> usize {
    let texts = token.renewers.iter().chain([&token.owner, &token.requester, &token.token_id]);
    size_of_val(token) + texts.map(|text| size_of_val(text) + text.len()).sum::<usize>()
}

fn check_kind(principal_type: &str) -> Result<(), ApiError> {
    if principal_type == USER { Ok(()) } else { Err(rejection(ErrorCode::InvalidPrincipalType)) }
}

/// The signing key. Fails if tokens are disabled or unsupported.
fn key(context: &Context<'_>) -> Result<TokenKey, ApiError> {
    let key = context.config.tokens.secret_key.as_ref();
    let key = key.ok_or_else(|| rejection(ErrorCode::DelegationTokenAuthDisabled))?;
    if context.image().feature(METADATA_VERSION) < LEVEL_TOKENS {
        return Err(rejection(ErrorCode::UnsupportedVersion));
    }
    Ok(TokenKey::new(key.reveal()))
}

/// Finds the token with this HMAC by a linear search: each comparison takes a microsecond, and these requests are rare.
fn find(
    context: &Context<'_>,
    hmac: &[u8],
    caller: Requester<'_>,
) -> Result<DelegationTokenRecord, ApiError> {
    if !caller.principal.allows_token_requests() {
        return Err(rejection(ErrorCode::DelegationTokenRequestNotAllowed));
    }
    let key = key(context)?;
    let mut tokens = context.image().delegation_tokens().values();
    let token = tokens.find(|token| key.has_signed(&token.token_id, hmac));
    token.cloned().ok_or_else(|| rejection(ErrorCode::DelegationTokenNotFound))
}

fn check_renewer(token: &DelegationTokenRecord, caller: Requester<'_>) -> Result<(), ApiError> {
    if may_renew(token, &caller.principal.to_string()) {
        return Ok(());
    }
    Err(rejection(ErrorCode::DelegationTokenOwnerMismatch))
}

fn check_age(token: &DelegationTokenRecord, caller: Requester<'_>) -> Result<(), ApiError> {
    if is_expired(token, caller.now_ms) { Err(rejection(ErrorCode::DelegationTokenExpired)) } else { Ok(()) }
}

pub(super) fn renew(
    context: &mut Context<'_>,
    request: &RenewDelegationTokenRequest,
    caller: Requester<'_>,
) -> Decision<RenewDelegationTokenResponse> {
    let decided = find(context, &request.hmac, caller).and_then(|token| {
        check_age(&token, caller)?;
        check_renewer(&token, caller)?;
        let period_ms = match request.renew_period_ms {
            requested @ 1.. => requested.min(context.config.tokens.expiry_time_ms),
            _ => context.config.tokens.expiry_time_ms,
        };
        end_after(context, token, period_ms, caller)
    });
    decision(decided, |expiry_timestamp_ms| RenewDelegationTokenResponse {
        expiry_timestamp_ms,
        ..Default::default()
    })
}

/// A negative period removes the token immediately.
pub(super) fn expire(
    context: &mut Context<'_>,
    request: &ExpireDelegationTokenRequest,
    caller: Requester<'_>,
) -> Decision<ExpireDelegationTokenResponse> {
    let decided = find(context, &request.hmac, caller).and_then(|token| {
        check_renewer(&token, caller)?;
        if request.expiry_time_period_ms < 0 {
            return Ok((write(context, removal(&token))?, request.expiry_time_period_ms));
        }
        check_age(&token, caller)?;
        end_after(context, token, request.expiry_time_period_ms, caller)
    });
    decision(decided, |expiry_timestamp_ms| ExpireDelegationTokenResponse {
        expiry_timestamp_ms,
        ..Default::default()
    })
}

fn end_after(
    context: &mut Context<'_>,
    token: DelegationTokenRecord,
    period_ms: i64,
    caller: Requester<'_>,
) -> Result<(Vec<MetadataRecord>, i64), ApiError> {
    let expiration_timestamp = caller.now_ms.saturating_add(period_ms).min(token.max_timestamp);
    let token = DelegationTokenRecord { expiration_timestamp, ..token };
    Ok((write(context, token.into())?, expiration_timestamp))
}

fn removal(token: &DelegationTokenRecord) -> MetadataRecord {
    RemoveDelegationTokenRecord { token_id: token.token_id.clone(), ..Default::default() }.into()
}

fn write(context: &mut Context<'_>, record: MetadataRecord) -> Result<Vec<MetadataRecord>, ApiError> {
    let records = vec![record];
    context.apply(&records)?;
    Ok(records)
}

fn decision<A: DecisionResponse + Default>(
    decided: Result<(Vec<MetadataRecord>, i64), ApiError>,
    response: impl FnOnce(i64) -> A,
) -> Decision<A> {
    match decided {
        Ok((records, expiry_timestamp_ms)) => Decision { records, response: response(expiry_timestamp_ms) },
        Err(rejection) => {
            let mut response = A::default();
            response.reject(&rejection);
            Decision { records: Vec::new(), response }
        }
    }
}

pub(super) fn remove_expired(context: &mut Context<'_>, now_ms: i64) -> Decision<()> {
    let tokens = context.image().delegation_tokens().values();
    let records: Vec<_> = tokens.filter(|token| is_expired(token, now_ms)).map(removal).collect();
    if !records.is_empty() {
        tracing::info!(tokens = records.len(), "removing expired delegation tokens");
    }
    match context.apply(&records) {
        Ok(()) => Decision { records, response: () },
        Err(_) => Decision { records: Vec::new(), response: () },
    }
}

impl DecisionResponse for CreateDelegationTokenResponse {
    /// Clears the id and HMAC of the token that was not created.
    fn reject(&mut self, rejection: &ApiError) {
        if self.error_code == 0 {
            *self = Self {
                error_code: rejection.code.code(),
                issue_timestamp_ms: NO_TIME,
                expiry_timestamp_ms: NO_TIME,
                max_timestamp_ms: NO_TIME,
                token_id: Str::default(),
                hmac: Default::default(),
                ..std::mem::take(self)
            };
        }
    }

    fn codes(&self) -> Vec<i16> {
        vec![self.error_code]
    }
}

macro_rules! reject_with_error_code {
    ($($response:ty,)*) => {$(
        impl DecisionResponse for $response {
            fn reject(&mut self, rejection: &ApiError) {
                if self.error_code == 0 {
                    self.error_code = rejection.code.code();
                    self.expiry_timestamp_ms = NO_TIME;
                }
            }

            fn codes(&self) -> Vec<i16> {
                vec![self.error_code]
            }
        }
    )*};
}

reject_with_error_code! {
    RenewDelegationTokenResponse,
    ExpireDelegationTokenResponse,
}
