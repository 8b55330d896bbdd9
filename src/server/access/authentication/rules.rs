//! The SASL configuration, validated at startup: the mechanisms of each listener, and what each verifies credentials
//! against. The passwords of users, and the one with which this node authenticates to other nodes, come from
//! Kafka's JAAS configuration.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::{
    BrokerConfig, CONTROLLER_MECHANISM, INTER_BROKER_MECHANISM, ListenerSasl, NODE_USER, SaslMechanism,
};
use klamm_net::outgoing::Login;
use klamm_security::client::ClientCredentials;
use klamm_security::jaas::{self, Entry, JaasError, Module};
use klamm_security::scram::{Credential, Hash, ITERATIONS};
use klamm_security::{Mechanism, Secret, jwt, plain};
use klamm_types::{Clock, duration_of_ms, random};
use thiserror::Error;
use tracing::warn;

use super::keys::{KeyEndpoint, Keys, KeysError};

const KERBEROS: &str = "GSSAPI";

/// Kafka's callback handlers that validate tokens.
const SIGNED_TOKENS: &str = "OAuthBearerValidatorCallbackHandler";
const UNSECURED_TOKENS: &str = "OAuthBearerUnsecuredValidatorCallbackHandler";

/// A listener's SASL configuration is unusable.
#[derive(Debug, Error)]
#[error("listener {listener}: {why}")]
pub struct SaslConfigError {
    pub listener: String,
    pub why: SaslConfigProblem,
}

#[derive(Debug, Error)]
pub enum SaslConfigProblem {
    #[error(
        "klamm does not support GSSAPI (Kerberos), and no other mechanism is enabled: set \
        sasl.enabled.mechanisms=SCRAM-SHA-512, and add users with 'klamm users add'"
    )]
    KerberosAlone,
    #[error(
        "unsupported SASL mechanism {0:?}; klamm supports PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER"
    )]
    UnknownMechanism(String),
    #[error(
        "PLAIN is enabled without any passwords: set {key}=org.apache.kafka.common.security.plain.PlainLoginModule \
        required user_NAME=\"PASSWORD\";"
    )]
    NoPasswords {
        /// The configuration key that defines users.
        key: String,
    },
    #[error("{key}: {error}")]
    Jaas { key: String, error: JaasError },
    /// A custom login module or callback handler.
    #[error("{key}={class} is a Java class, which klamm cannot run")]
    JavaClass { key: String, class: String },
    #[error("OAUTHBEARER is enabled without keys to validate tokens: set sasl.oauthbearer.jwks.endpoint.url")]
    NoKeys,
    #[error(
        "OAUTHBEARER cannot validate the token's {1} without {0}: set it to the {1} that the identity provider puts in its tokens"
    )]
    Unverified(&'static str, &'static str),
    /// The mechanism is not supported between nodes.
    #[error(
        "nodes authenticate to each other with SCRAM-SHA-512, SCRAM-SHA-256 or PLAIN, not {mechanism}: set {key}"
    )]
    NotAmongNodes {
        /// The configuration key that selects the mechanism.
        key: &'static str,
        mechanism: String,
    },
    #[error(
        "this node has no credentials to authenticate to other nodes: set {key}=org.apache.kafka.common.security.{module} required \
        username=\"NAME\" password=\"PASSWORD\";"
    )]
    NoName { key: String, module: &'static str },
    #[error("sasl.oauthbearer.jwks.endpoint.url: {0}")]
    Keys(#[from] KeysError),
}

/// The SASL configuration of a node.
pub struct SaslConfig {
    listeners: Vec<Arc<ListenerRules>>,
    /// The credential of the [`NODE_USER`] user. Every node derives it from its own configuration, so that no change to the
    /// cluster's users can lock nodes out.
    pub(crate) nodes: Option<(Hash, Credential)>,
    /// `sasl.server.max.receive.size`
    pub(crate) receive_bytes_max: usize,
    /// `connection.failed.authentication.delay.ms`
    pub(crate) rejection_delay: Duration,
}

/// The SASL configuration of one listener.
pub(crate) struct ListenerRules {
    name: String,
    mechanisms: Vec<Arc<MechanismRules>>,
}

pub(crate) struct MechanismRules {
    pub(crate) mechanism: Mechanism,
    pub(crate) check: Check,
    /// `connections.max.reauth.ms`
    reauthentication: Option<Duration>,
}

/// What credentials are verified against.
pub(crate) enum Check {
    /// The passwords in the JAAS configuration.
    Passwords(BTreeMap<String, Secret>),
    /// The SCRAM credentials in the metadata.
    Users,
    Tokens(Keys, jwt::Rules),
    /// Unsigned tokens.
    UnsecuredTokens(jwt::Rules),
}

impl SaslConfig {
    pub fn read(config: &BrokerConfig) -> Result<Self, SaslConfigError> {
        let listeners = config.sasl.iter().map(|(name, sasl)| {
            let rules = ListenerRules::read(name, sasl);
            rules.map(Arc::new).map_err(|why| SaslConfigError { listener: name.clone(), why })
        });
        Ok(Self {
            listeners: listeners.collect::<Result<_, _>>()?,
            nodes: credential_of_nodes(config),
            receive_bytes_max: config.sasl_receive_bytes_max,
            rejection_delay: Duration::from_millis(config.failed_authentication_delay_ms),
        })
    }

    /// All JWKS endpoints in use.
    pub(crate) fn key_endpoints(&self) -> impl Iterator<Item = &Arc<KeyEndpoint>> {
        let mechanisms = self.listeners.iter().flat_map(|listener| &listener.mechanisms);
        mechanisms.filter_map(|rules| match &rules.check {
            Check::Tokens(Keys::Endpoint(endpoint), _) => Some(endpoint),
            _ => None,
        })
    }

    /// Fetches the keys from all JWKS endpoints. Failures are retried later.
    pub async fn fetch_keys(&self, clock: &dyn Clock) {
        for endpoint in self.key_endpoints() {
            endpoint.fetch(clock).await;
        }
    }

    /// `None` if the listener does not use SASL.
    pub(crate) fn of(&self, listener: &str) -> Option<&Arc<ListenerRules>> {
        self.listeners.iter().find(|rules| rules.name == listener)
    }
}

impl ListenerRules {
    fn read(name: &str, sasl: &ListenerSasl) -> Result<Self, SaslConfigProblem> {
        let mut mechanisms = Vec::new();
        for settings in &sasl.mechanisms {
            if settings.name.eq_ignore_ascii_case(KERBEROS) {
                continue;
            }
            let mechanism = Mechanism::from_name(&settings.name)
                .ok_or_else(|| SaslConfigProblem::UnknownMechanism(settings.name.clone()))?;
            mechanisms.push(Arc::new(MechanismRules::read(name, mechanism, settings)?));
        }
        if mechanisms.is_empty() {
            return Err(SaslConfigProblem::KerberosAlone);
        }
        if mechanisms.len() < sasl.mechanisms.len() {
            warn!(
                listener = name,
                "klamm does not support GSSAPI (Kerberos): clients that use it are rejected"
            );
        }
        Ok(Self { name: name.to_owned(), mechanisms })
    }

    pub(crate) fn mechanism(&self, name: &str) -> Option<&Arc<MechanismRules>> {
        self.mechanisms.iter().find(|rules| rules.mechanism.name() == name)
    }

    /// The enabled mechanisms, for the SaslHandshake response.
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.mechanisms.iter().map(|rules| rules.mechanism.name())
    }
}

impl MechanismRules {
    fn read(
        listener: &str,
        mechanism: Mechanism,
        settings: &SaslMechanism,
    ) -> Result<Self, SaslConfigProblem> {
        let key = |name: &str| own_key(listener, settings, name);
        let jaas = jaas_of(listener, settings)?;
        let foreign = jaas.iter().find_map(|entry| match &entry.module {
            Module::Other(class) => Some((key("sasl.jaas.config"), class.clone())),
            _ => None,
        });
        let handler = settings.callback_handler.as_deref().unwrap_or_default();
        let handler = handler.rsplit('.').next().unwrap_or_default();
        let is_kafkas = match mechanism {
            Mechanism::OAuthBearer => matches!(handler, "" | SIGNED_TOKENS | UNSECURED_TOKENS),
            Mechanism::Plain | Mechanism::Scram(_) => {
                matches!(handler, "" | "PlainServerCallbackHandler" | "ScramServerCallbackHandler")
            }
        };
        let foreign = foreign.or_else(|| {
            let class = settings.callback_handler.clone().filter(|_| !is_kafkas)?;
            Some((key("sasl.server.callback.handler.class"), class))
        });
        if let Some((key, class)) = foreign {
            return Err(SaslConfigProblem::JavaClass { key, class });
        }
        let check = match mechanism {
            Mechanism::Plain => {
                let entries = jaas.iter().filter(|entry| entry.module == Module::Plain);
                let passwords: BTreeMap<String, Secret> = entries
                    .flat_map(Entry::users)
                    .map(|(user, password)| (user.to_owned(), password.clone()))
                    .collect();
                if passwords.is_empty() {
                    return Err(SaslConfigProblem::NoPasswords { key: key("sasl.jaas.config") });
                }
                Check::Passwords(passwords)
            }
            Mechanism::Scram(_) => Check::Users,
            Mechanism::OAuthBearer => tokens(listener, settings, &jaas, handler)?,
        };
        let reauthentication = settings.reauthentication_ms.map(Duration::from_millis);
        Ok(Self { mechanism, check, reauthentication })
    }

    /// The session lifetime for a credential that expires after `expires_after_ms`. `None` means unlimited.
    pub(crate) fn lifetime(&self, expires_after_ms: Option<i64>) -> Option<Duration> {
        let expires_after = expires_after_ms.map(duration_of_ms);
        self.reauthentication.into_iter().chain(expires_after).min()
    }
}

/// `None` if brokers use other credentials. Invalid ones are reported when the outgoing connections are configured.
fn credential_of_nodes(config: &BrokerConfig) -> Option<(Hash, Credential)> {
    let listener = config.replication.inter_broker_listener.as_deref()?;
    match &*login(config, listener).ok()?? {
        Login::By(ClientCredentials::Scram { hash, user, password, by_token: false })
            if user == NODE_USER =>
        {
            let salt = random::bytes::<16>();
            Some((*hash, Credential::new(*hash, password.reveal(), &salt, *ITERATIONS.start())))
        }
        _ => None,
    }
}

/// The most specific form of a configuration key: for one mechanism on one listener.
pub(crate) fn own_key(listener: &str, settings: &SaslMechanism, name: &str) -> String {
    let listener = listener.to_ascii_lowercase();
    let mechanism = settings.name.to_ascii_lowercase();
    format!("listener.name.{listener}.{mechanism}.{name}")
}

/// Parses the JAAS configuration of a mechanism.
pub(crate) fn jaas_of(listener: &str, settings: &SaslMechanism) -> Result<Vec<Entry>, SaslConfigProblem> {
    let Some(line) = &settings.jaas else { return Ok(Vec::new()) };
    let key = || own_key(listener, settings, "sasl.jaas.config");
    jaas::parse(line.reveal()).map_err(|error| SaslConfigProblem::Jaas { key: key(), error })
}

fn tokens(
    listener: &str,
    settings: &SaslMechanism,
    jaas: &[Entry],
    handler: &str,
) -> Result<Check, SaslConfigProblem> {
    let oauth = &settings.oauthbearer;
    let module = jaas.iter().find(|entry| entry.module == Module::OAuthBearer);
    if let Some(url) = oauth.jwks_url.as_deref().filter(|_| handler != UNSECURED_TOKENS) {
        if oauth.audiences.is_empty() && !oauth.allow_unverified_audience {
            return Err(SaslConfigProblem::Unverified("sasl.oauthbearer.expected.audience", "audience"));
        }
        if oauth.issuer.is_none() && !oauth.allow_unverified_issuer {
            return Err(SaslConfigProblem::Unverified("sasl.oauthbearer.expected.issuer", "issuer"));
        }
        let rules = jwt::Rules {
            audiences: oauth.audiences.clone(),
            issuer: oauth.issuer.clone(),
            subject_claim: oauth.subject_claim.clone(),
            scope_claim: oauth.scope_claim.clone(),
            required_scopes: Vec::new(),
            clock_skew_ms: oauth.clock_skew_ms,
        };
        return Ok(Check::Tokens(Keys::open(url, oauth.jwks_refresh, module)?, rules));
    }
    // As in Kafka, the login module without a JWKS accepts unsigned tokens, which is meant for tests.
    let Some(module) = module.filter(|_| handler != SIGNED_TOKENS) else {
        return Err(SaslConfigProblem::NoKeys);
    };
    warn!(
        listener,
        "OAUTHBEARER accepts unsigned tokens, so a client can authenticate as any user: set \
        sasl.oauthbearer.jwks.endpoint.url"
    );
    let option = |name: &str| module.option(&format!("unsecuredValidator{name}")).map(Secret::reveal);
    let default = jwt::Rules::default();
    Ok(Check::UnsecuredTokens(jwt::Rules {
        subject_claim: option("PrincipalClaimName").map_or(default.subject_claim, str::to_owned),
        scope_claim: option("ScopeClaimName").map_or(default.scope_claim, str::to_owned),
        required_scopes: option("RequiredScope")
            .unwrap_or_default()
            .split_whitespace()
            .map(str::to_owned)
            .collect(),
        clock_skew_ms: option("AllowableClockSkewMs").and_then(|ms| ms.parse().ok()).unwrap_or(0),
        ..default
    }))
}

/// The credentials with which this node authenticates to other nodes on `listener`; `None` if it does not use SASL.
pub(crate) fn login(config: &BrokerConfig, listener: &str) -> Result<Option<Arc<Login>>, SaslConfigError> {
    let Some(settings) = config.sasl_client.get(listener) else { return Ok(None) };
    let is_of_controllers = config.controller_listener.as_deref() == Some(listener);
    let key = if is_of_controllers { CONTROLLER_MECHANISM } else { INTER_BROKER_MECHANISM };
    let proof = proof(listener, settings, key);
    let proof = proof.map_err(|why| SaslConfigError { listener: listener.to_owned(), why })?;
    Ok(Some(Arc::new(Login::By(proof))))
}

fn proof(
    listener: &str,
    settings: &SaslMechanism,
    key: &'static str,
) -> Result<ClientCredentials, SaslConfigProblem> {
    let (mechanism, module, class) = match Mechanism::from_name(&settings.name) {
        Some(it @ Mechanism::Plain) => (it, Module::Plain, "plain.PlainLoginModule"),
        Some(it @ Mechanism::Scram(_)) => (it, Module::Scram, "scram.ScramLoginModule"),
        _ => return Err(SaslConfigProblem::NotAmongNodes { key, mechanism: settings.name.clone() }),
    };
    let lines = jaas_of(listener, settings)?;
    let line = lines.iter().find(|line| line.module == module);
    let option = |name: &str| line.and_then(|line| line.option(name)).cloned();
    let (Some(user), Some(password)) = (option("username"), option("password")) else {
        return Err(SaslConfigProblem::NoName {
            key: own_key(listener, settings, "sasl.jaas.config"),
            module: class,
        });
    };
    let user = user.reveal().to_owned();
    Ok(match mechanism {
        Mechanism::Scram(hash) => {
            ClientCredentials::Scram { hash, user, password, by_token: line.is_some_and(Entry::is_by_token) }
        }
        _ => ClientCredentials::Plain(plain::Credentials { user, password }),
    })
}
