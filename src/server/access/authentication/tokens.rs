//! Logins by delegation tokens. What such a login is held against follows from the token and takes milliseconds to compute,
//! so it is kept as long as the token.

use std::collections::HashMap;

use klamm_metadata::tokens::is_expired;
use klamm_security::scram::{Credential, Hash};
use klamm_security::{Principal, Refused, TokenKey};
use parking_lot::Mutex;

use super::exchange::{Subject, World};

pub(crate) struct TokenLogins {
    /// `None` where there are no tokens.
    key: Option<TokenKey>,
    credentials: Mutex<HashMap<(i8, String), Credential>>,
}

impl TokenLogins {
    /// Logins by tokens that are signed with this key.
    pub(crate) fn new(key: Option<TokenKey>) -> Self {
        Self { key, credentials: Mutex::default() }
    }

    /// What the client is asked by that has this token, and whom the token stands for, if it is good. The first login by a
    /// token takes longer than one by none: ids are random, and whoever guesses one still lacks its HMAC.
    pub(crate) fn find(
        &self,
        hash: Hash,
        id: &str,
        world: &World<'_>,
    ) -> (Credential, Result<Subject, Refused>) {
        let Some(key) = &self.key else {
            let why = "delegation tokens are disabled: delegation.token.secret.key is not set";
            return (Credential::of_nobody(hash, id, None), Err(Refused::new(why)));
        };
        let refused = |why: &str| (key.credential_of_nobody(hash, id), Err(Refused::new(why)));
        let Some(token) = world.image.delegation_tokens().get(id) else {
            return refused("unknown delegation token");
        };
        if is_expired(token, world.now_ms) {
            return refused("the delegation token has expired");
        }
        let Ok(owner) = token.owner.parse::<Principal>() else {
            return refused("the delegation token has an invalid owner");
        };
        let subject = Subject {
            principal: Principal { by_token: true, ..owner },
            expires_ms: Some(token.expiration_timestamp.min(token.max_timestamp)),
        };
        (self.credential(key, hash, id, world), Ok(subject))
    }

    fn credential(&self, key: &TokenKey, hash: Hash, id: &str, world: &World<'_>) -> Credential {
        let place = (hash.id(), id.to_owned());
        if let Some(known) = self.credentials.lock().get(&place) {
            return known.clone();
        }
        // Others need not wait for it.
        let credential = key.credential(hash, id);
        let mut credentials = self.credentials.lock();
        credentials.retain(|(_, id), _| world.image.delegation_tokens().contains_key(id));
        credentials.insert(place, credential.clone());
        credential
    }
}
