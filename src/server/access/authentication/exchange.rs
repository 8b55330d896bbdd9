//! The server side of a SASL exchange, for every mechanism: client tokens in, challenges out, and finally a principal.

use klamm_config::NODES;
use klamm_metadata::Image;
use klamm_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use klamm_security::oauthbearer::{Bearer, INVALID_TOKEN};
use klamm_security::scram::{self, ClientFirst, Credential, Hash};
use klamm_security::{Mechanism, Principal, Refused, Secret, jwt, plain};
use klamm_types::random;

use super::rules::{Check, MechanismRules};
use super::shown;
use super::tokens::TokenLogins;

/// What credentials are verified against.
pub(crate) struct World<'a> {
    pub image: &'a Image,
    /// The nodes' own SCRAM credential, which takes precedence over the image.
    pub nodes: Option<&'a (Hash, Credential)>,
    pub tokens: &'a TokenLogins,
    pub now_ms: i64,
}

/// The state of an exchange.
pub(crate) enum Exchange {
    Plain,
    Scram(Hash),
    /// The server-first message has been sent.
    ScramAsked {
        /// For log messages.
        user: String,
        subject: Result<Subject, Refused>,
        server: Box<scram::Server>,
    },
    Bearer,
    /// The token was rejected, and the client must acknowledge the error.
    BearerRefused(Refused),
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
    Asked(Vec<u8>, Exchange),
    Proved {
        /// The server's final message.
        last: Vec<u8>,
        principal: Principal,
        /// When the credential expires, in milliseconds since the Unix epoch.
        expires_ms: Option<i64>,
    },
}

impl Step {
    /// Fails if re-authentication would change the principal.
    pub(crate) fn by(self, before: Option<&Principal>) -> Result<Self, Refused> {
        match (&self, before) {
            (Self::Proved { principal, .. }, Some(before)) if !principal.is_same_as(before) => {
                let principal = shown(&principal.to_string());
                Err(Refused::new(format!(
                    "re-authentication cannot change the principal from {before} to {principal}"
                )))
            }
            _ => Ok(self),
        }
    }
}

/// The error message for the client. It is the same whatever the cause.
pub(crate) fn told(mechanism: Mechanism, is_again: bool) -> String {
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
        world: &World<'_>,
    ) -> Result<Step, Refused> {
        match self {
            Self::Plain => {
                let login = plain::Login::read(token)?;
                check_password(&login, &rules.check)?;
                Ok(proved(Vec::new(), Principal::user(&login.user), None))
            }
            Self::Scram(hash) => {
                let first = ClientFirst::read(token)?;
                let user = first.user.clone();
                let (credential, subject) = if first.by_token {
                    world.tokens.find(hash, &user, world)
                } else {
                    find_user(hash, &user, world)
                };
                let (server, question) =
                    scram::Server::ask(hash, first, credential, subject.is_ok(), &random::nonce());
                Ok(Step::Asked(question, Self::ScramAsked { user, subject, server: Box::new(server) }))
            }
            Self::ScramAsked { user, subject, server } => {
                let checked = server.check(token);
                let subject = subject.map_err(|refused| about(&user, &refused))?;
                let signature = checked.map_err(|refused| about(&user, &refused))?;
                Ok(proved(signature, subject.principal, subject.expires_ms))
            }
            Self::Bearer => {
                let bearer = Bearer::read(token)?;
                match accept(&bearer, &rules.check, world.now_ms) {
                    Ok(accepted) => {
                        Ok(proved(Vec::new(), Principal::user(&accepted.subject), Some(accepted.expires_ms)))
                    }
                    Err(refused) => Ok(Step::Asked(INVALID_TOKEN.to_vec(), Self::BearerRefused(refused))),
                }
            }
            Self::BearerRefused(refused) => Err(refused),
        }
    }
}

fn proved(last: Vec<u8>, principal: Principal, expires_ms: Option<i64>) -> Step {
    Step::Proved { last, principal, expires_ms }
}

fn about(user: &str, refused: &Refused) -> Refused {
    Refused::new(format!("{:?}: {refused}", shown(user)))
}

/// An unknown user is compared against a dummy password, so that timing does not reveal who exists.
fn check_password(login: &plain::Login, check: &Check) -> Result<(), Refused> {
    let Check::Passwords(passwords) = check else {
        return Err(Refused::new("no passwords are configured for PLAIN"));
    };
    let nobodys = Secret::default();
    let known = passwords.get(&login.user);
    let is_right = known.unwrap_or(&nobodys).is(login.password.reveal());
    match (known.is_some(), is_right) {
        (true, true) => Ok(()),
        (true, false) => Err(about(&login.user, &Refused::new("wrong password"))),
        (false, _) => Err(about(&login.user, &Refused::new("unknown user"))),
    }
}

/// The credential for the challenge, and the user if it exists. An unknown user gets a fake credential at the same
/// cost.
fn find_user(hash: Hash, user: &str, world: &World<'_>) -> (Credential, Result<Subject, Refused>) {
    let found = || Ok(Subject { principal: Principal::user(user), expires_ms: None });
    if let Some((_, known)) = world.nodes.filter(|(of, _)| *of == hash && user == NODES) {
        return (known.clone(), found());
    }
    let image = world.image;
    let neighbour = image.scram_neighbour(hash.id(), user).map(of_record);
    let nobodys = Credential::of_nobody(hash, user, neighbour.as_ref());
    match image.scram_credential(hash.id(), user) {
        Some(known) => (of_record(known), found()),
        None => (nobodys, Err(Refused::new("unknown user"))),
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

fn accept(bearer: &Bearer, check: &Check, now_ms: i64) -> Result<jwt::Accepted, Refused> {
    let accepted = match check {
        Check::Tokens(keys, rules) => keys.check(&bearer.token, rules, now_ms),
        Check::UnsecuredTokens(rules) => jwt::check_unsecured(&bearer.token, rules, now_ms),
        Check::Passwords(_) | Check::Users => Err(Refused::new("no keys are configured for OAUTHBEARER")),
    }?;
    if !bearer.authzid.is_empty() && bearer.authzid != accepted.subject {
        let (user, wanted) = (shown(&accepted.subject), shown(&bearer.authzid));
        return Err(Refused::new(format!(
            "authorization id {wanted:?} differs from the token's subject {user:?}"
        )));
    }
    Ok(accepted)
}
