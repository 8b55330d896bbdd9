//! The broker's side of a login, whichever mechanism: tokens in, questions out, and in the end a principal.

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

/// What a login is judged by.
pub(crate) struct World<'a> {
    pub image: &'a Image,
    /// What the cluster's nodes log in by, whatever the image says of them.
    pub nodes: Option<&'a (Hash, Credential)>,
    pub tokens: &'a TokenLogins,
    pub now_ms: i64,
}

/// How far a login is.
pub(crate) enum Exchange {
    Plain,
    Scram(Hash),
    /// The question is asked.
    ScramAsked {
        /// The name that was given, for the log.
        user: String,
        subject: Result<Subject, Refused>,
        server: Box<scram::Server>,
    },
    Bearer,
    /// The client has been told that its token is not accepted, and is to say that it has understood.
    BearerRefused(Refused),
}

/// Whom a login by SCRAM is for.
pub(crate) struct Subject {
    pub principal: Principal,
    /// When what proves it expires, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
}

/// What becomes of a token.
pub(crate) enum Step {
    /// The client has to answer this.
    Asked(Vec<u8>, Exchange),
    Proved {
        /// What the client still has to hear.
        last: Vec<u8>,
        principal: Principal,
        /// When what it proved itself by expires, in milliseconds since 1970.
        expires_ms: Option<i64>,
    },
}

impl Step {
    /// The same, unless it makes somebody else of whoever is in already.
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

/// What a client hears that is refused: the same, whatever was wrong.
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

    /// Takes the client's next token.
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

/// Whoever does not exist has a password too, which nobody can give.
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

/// What a user's client is asked by, and who the user is, if there is one. The work is the same for both.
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
