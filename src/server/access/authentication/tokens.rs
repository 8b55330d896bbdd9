//! Authentication with delegation tokens. Deriving a token's SCRAM credential takes milliseconds, so it is cached for
//! the life of the token.

use std::collections::HashMap;

use klamm_metadata::tokens::is_expired;
use klamm_security::scram::{Credential, Hash};
use klamm_security::{AuthenticationError, Principal, TokenKey};
use parking_lot::Mutex;

use super::exchange::{ExchangeContext, Subject};

pub(crate) struct DelegationTokenCache {
    /// `None` if delegation tokens are disabled.
    key: Option<TokenKey>,
    credentials: Mutex<HashMap<(i8, String), Credential>>,
}

impl DelegationTokenCache {
    pub(crate) fn new(key: Option<TokenKey>) -> Self {
        Self { key, credentials: Mutex::default() }
    }

    /// The credential for the challenge, and the token's owner if the token is valid. The first use of an existing
    /// token takes longer than an unknown id. That is harmless: ids are random, and an attacker who guesses one still
    /// lacks its HMAC.
    pub(crate) fn find(
        &self,
        hash: Hash,
        id: &str,
        context: &ExchangeContext<'_>,
    ) -> (Credential, Result<Subject, AuthenticationError>) {
        let Some(key) = &self.key else {
            let why = "delegation tokens are disabled: delegation.token.secret.key is not set";
            return (Credential::mock(hash, id, None), Err(AuthenticationError::new(why)));
        };
        let rejected = |why: &str| (key.mock_credential(hash, id), Err(AuthenticationError::new(why)));
        let Some(token) = context.image.delegation_tokens().get(id) else {
            return rejected("unknown delegation token");
        };
        if is_expired(token, context.now_ms) {
            return rejected("the delegation token has expired");
        }
        let Ok(owner) = token.owner.parse::<Principal>() else {
            return rejected("the delegation token has an invalid owner");
        };
        let subject = Subject {
            principal: Principal { by_token: true, ..owner },
            expires_ms: Some(token.expiration_timestamp.min(token.max_timestamp)),
        };
        (self.credential(key, hash, id, context), Ok(subject))
    }

    fn credential(&self, key: &TokenKey, hash: Hash, id: &str, context: &ExchangeContext<'_>) -> Credential {
        let cache_key = (hash.id(), id.to_owned());
        if let Some(known) = self.credentials.lock().get(&cache_key) {
            return known.clone();
        }
        // Derive it without holding the lock.
        let credential = key.credential(hash, id);
        let mut credentials = self.credentials.lock();
        credentials.retain(|(_, id), _| context.image.delegation_tokens().contains_key(id));
        credentials.insert(cache_key, credential.clone());
        credential
    }
}
