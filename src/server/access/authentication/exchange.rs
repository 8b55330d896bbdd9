//! The server side of a SASL exchange, for every mechanism: client tokens in, challenges out, and finally a principal.

use std::collections::HashMap;

use klamm_config::{NODE_PASSWORD_HINT, NODE_USER};
use klamm_metadata::Image;
use klamm_metadata::tokens::is_expired;
use klamm_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use klamm_security::oauthbearer::{Bearer, INVALID_TOKEN};
use klamm_security::scram::{self, ClientFirst, Credential, Hash};
use klamm_security::{AuthenticationError, Mechanism, Principal, Secret, TokenKey, jwt, plain};
use klamm_types::random;
use parking_lot::Mutex;

use super::rules::{Check, MechanismRules};
use super::shown;

/// What credentials are verified against.
pub(crate) struct ExchangeContext<'a> {
    pub image: &'a Image,
    /// The nodes' own SCRAM credential, which takes precedence over the image.
    pub nodes: Option<&'a (Hash, Credential)>,
    pub tokens: &'a DelegationTokenCache,
    pub now_ms: i64,
}

/// The state of an exchange.
pub(crate) enum Exchange {
    Plain,
    Scram(Hash),
    /// The server-first message has been sent.
    ScramChallenged {
        /// For log messages.
        user: String,
        subject: Result<Subject, AuthenticationError>,
        server: Box<scram::Server>,
    },
    Bearer,
    /// The token was rejected, and the client must acknowledge the error.
    BearerRejected(AuthenticationError),
}

/// The identity behind a SCRAM exchange.
pub(crate) struct Subject {
    pub principal: Principal,
    /// When the credential expires, in milliseconds since the Unix epoch.
    pub expires_ms: Option<i64>,
}

/// The result of processing a client token.
pub(crate) enum Step {
    /// A challenge for the client.
    Challenge(Vec<u8>, Exchange),
    Authenticated {
        /// The server's final message.
        last: Vec<u8>,
        principal: Principal,
        /// When the credential expires, in milliseconds since the Unix epoch.
        expires_ms: Option<i64>,
    },
}

impl Step {
    /// Fails if re-authentication would change the principal.
    pub(crate) fn by(self, before: Option<&Principal>) -> Result<Self, AuthenticationError> {
        match (&self, before) {
            (Self::Authenticated { principal, .. }, Some(before)) if !principal.is_same_as(before) => {
                let principal = shown(&principal.to_string());
                Err(AuthenticationError::new(format!(
                    "re-authentication cannot change the principal from {before} to {principal}"
                )))
            }
            _ => Ok(self),
        }
    }
}

/// The error message for the client. It is the same whatever the cause.
pub(crate) fn failure_message(mechanism: Mechanism, is_again: bool) -> String {
    if mechanism == Mechanism::OAuthBearer {
        return String::from_utf8_lossy(INVALID_TOKEN).into_owned();
    }
    let what = if is_again { "re-authentication" } else { "authentication" };
    format!("Authentication failed during {what} due to invalid credentials with SASL mechanism {mechanism}")
}

impl Exchange {
    pub(crate) fn begin(mechanism: Mechanism) -> Self {
        match mechanism {
            Mechanism::Plain => Self::Plain,
            Mechanism::Scram(hash) => Self::Scram(hash),
            Mechanism::OAuthBearer => Self::Bearer,
        }
    }

    /// Processes the client's next token.
    pub(crate) fn step(
        self,
        token: &[u8],
        rules: &MechanismRules,
        context: &ExchangeContext<'_>,
    ) -> Result<Step, AuthenticationError> {
        match self {
            Self::Plain => {
                let login = plain::Credentials::read(token)?;
                check_password(&login, &rules.check)?;
                Ok(proved(Vec::new(), Principal::user(&login.user), None))
            }
            Self::Scram(hash) => {
                let first = ClientFirst::read(token)?;
                let user = first.user.clone();
                let (credential, subject) = if first.by_token {
                    context.tokens.find(hash, &user, context)
                } else {
                    find_user(hash, &user, context)
                };
                let (server, question) =
                    scram::Server::challenge(hash, first, credential, subject.is_ok(), &random::nonce());
                Ok(Step::Challenge(
                    question,
                    Self::ScramChallenged { user, subject, server: Box::new(server) },
                ))
            }
            Self::ScramChallenged { user, subject, server } => {
                let checked = server.check(token);
                let subject = subject.map_err(|rejected| about(&user, &rejected))?;
                let signature = checked.map_err(|rejected| about(&user, &rejected))?;
                Ok(proved(signature, subject.principal, subject.expires_ms))
            }
            Self::Bearer => {
                let bearer = Bearer::read(token)?;
                match accept(&bearer, &rules.check, context.now_ms) {
                    Ok(accepted) => {
                        Ok(proved(Vec::new(), Principal::user(&accepted.subject), Some(accepted.expires_ms)))
                    }
                    Err(rejected) => {
                        Ok(Step::Challenge(INVALID_TOKEN.to_vec(), Self::BearerRejected(rejected)))
                    }
                }
            }
            Self::BearerRejected(rejected) => Err(rejected),
        }
    }
}

fn proved(last: Vec<u8>, principal: Principal, expires_ms: Option<i64>) -> Step {
    Step::Authenticated { last, principal, expires_ms }
}

fn about(user: &str, rejected: &AuthenticationError) -> AuthenticationError {
    let hint = if user == NODE_USER { NODE_PASSWORD_HINT } else { "" };
    AuthenticationError::new(format!("{:?}: {rejected}{hint}", shown(user)))
}

/// An unknown user is compared against a dummy password, so that timing does not reveal who exists.
fn check_password(login: &plain::Credentials, check: &Check) -> Result<(), AuthenticationError> {
    let Check::Passwords(passwords) = check else {
        return Err(AuthenticationError::new("no passwords are configured for PLAIN"));
    };
    let nobodys = Secret::default();
    let known = passwords.get(&login.user);
    let is_right = known.unwrap_or(&nobodys).is(login.password.reveal());
    match (known.is_some(), is_right) {
        (true, true) => Ok(()),
        (true, false) => Err(about(&login.user, &AuthenticationError::new("wrong password"))),
        (false, _) => Err(about(&login.user, &AuthenticationError::new("unknown user"))),
    }
}

/// The credential for the challenge, and the user if it exists. An unknown user gets a fake credential at the same
/// cost.
fn find_user(
    hash: Hash,
    user: &str,
    context: &ExchangeContext<'_>,
) -> (Credential, Result<Subject, AuthenticationError>) {
    let found = || Ok(Subject { principal: Principal::user(user), expires_ms: None });
    if let Some((_, known)) = context.nodes.filter(|(of, _)| *of == hash && user == NODE_USER) {
        return (known.clone(), found());
    }
    let image = context.image;
    let neighbour = image.scram_neighbor(hash.id(), user).map(of_record);
    let nobodys = Credential::mock(hash, user, neighbour.as_ref());
    match image.scram_credential(hash.id(), user) {
        Some(known) => (of_record(known), found()),
        None => (nobodys, Err(AuthenticationError::new("unknown user"))),
    }
}

fn of_record(record: &UserScramCredentialRecord) -> Credential {
    Credential {
        salt: record.salt.to_vec(),
        stored_key: record.stored_key.to_vec(),
        server_key: record.server_key.to_vec(),
        iterations: u32::try_from(record.iterations).unwrap_or(0),
    }
}

fn accept(bearer: &Bearer, check: &Check, now_ms: i64) -> Result<jwt::Accepted, AuthenticationError> {
    let accepted = match check {
        Check::Tokens(keys, rules) => keys.check(&bearer.token, rules, now_ms),
        Check::UnsecuredTokens(rules) => jwt::check_unsecured(&bearer.token, rules, now_ms),
        Check::Passwords(_) | Check::Users => {
            Err(AuthenticationError::new("no keys are configured for OAUTHBEARER"))
        }
    }?;
    if !bearer.authzid.is_empty() && bearer.authzid != accepted.subject {
        let user = shown(&accepted.subject);
        let requested = shown(&bearer.authzid);
        return Err(AuthenticationError::new(format!(
            "authorization id {requested:?} differs from the token's subject {user:?}"
        )));
    }
    Ok(accepted)
}

/// Deriving a token's SCRAM credential takes milliseconds, so it is cached for the life of the token.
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
