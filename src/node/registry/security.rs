//! The security of the registry's HTTP clients. They are treated as clients of one of the broker's listeners: that listener's
//! TLS, SASL mechanisms and ACLs apply, so a client gains nothing from the privileges of the registry itself.

use std::net::SocketAddr;
use std::sync::Arc;

use klamm_config::{BrokerConfig, ClientAuth, ListenAddress, Listener, SecurityProtocol};
use klamm_net::Peer;
use klamm_net::listener::Attacher;
use klamm_net::outgoing::{Connection, ConnectionError, ConnectionOptions, Login};
use klamm_registry::supervised::CLIENT_ID;
use klamm_registry::{AuthResult, AuthorizationHeader, Credentials, Permissions};
use klamm_security::client::ClientCredentials;
use klamm_security::{Mechanism, Principal, Secret, plain};
use klamm_types::SCHEMAS_TOPIC;

use super::upstream::attach;

/// Which of the broker's listeners the registry follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistrySecurity {
    /// Supplies TLS. Unless it is `sasl`, it also admits clients by certificate or anonymously.
    listener: String,
    has_tls: bool,
    authenticates: bool,
    /// The listener that checks `Authorization` headers, with its mechanisms.
    sasl: Option<(String, Vec<Mechanism>)>,
    has_authorizer: bool,
    /// The host that `listener` advertises. Other registries reach this one there.
    pub(super) advertised_host: Option<String>,
}

impl RegistrySecurity {
    /// Chooses the strictest client listener that has at least the protocol of `--tls` and `--user` (`requested`). The
    /// inter-broker listener, and listeners that fewer clients can reach than the registry, are the last choice.
    ///
    /// A registry on loopback also admits anonymous clients if a plaintext client listener on loopback does: whoever reaches
    /// one reaches the other. If the chosen listener has no SASL, the strictest one that has checks the credentials that clients
    /// send. Returns `None` if no listener qualifies.
    pub fn choose(config: &BrokerConfig, address: &str, requested: SecurityProtocol) -> Option<Self> {
        let is_local = ListenAddress::parse(address).is_ok_and(|address| address.is_local());
        let is_tcp = |listener: &Listener| matches!(listener.address, ListenAddress::Tcp { .. });
        let meets_flags = |listener: &&Listener| {
            listener.protocol.has_sasl() >= requested.has_sasl()
                && listener.protocol.has_tls() >= requested.has_tls()
        };
        let authenticates = |listener: &Listener| {
            let tls = config.tls.get(&listener.name);
            listener.protocol.has_sasl() || tls.is_some_and(|tls| tls.client_auth == ClientAuth::Required)
        };
        let strictness = |listener: &&Listener| {
            let has_tls = listener.protocol.has_tls();
            let has_sasl = listener.protocol.has_sasl();
            let has_same_reach = is_tcp(listener) && (is_local || !listener.address.is_local());
            let is_for_clients = has_same_reach && !is_inter_broker(config, listener);
            (is_for_clients, authenticates(listener), listener.protocol == requested, has_sasl, has_tls)
        };
        let listeners: Vec<&Listener> = config.client_listeners().filter(meets_flags).collect();
        // Reversed, because the last of equals wins.
        let strictest = listeners.iter().copied().rev().max_by_key(strictness)?;
        let is_open_locally = |listener: &&Listener| {
            listener.protocol == SecurityProtocol::Plaintext
                && is_tcp(listener)
                && (listener.address.is_local() || listener.address.is_wildcard())
                && !is_inter_broker(config, listener)
        };
        let open = listeners.into_iter().find(is_open_locally);
        let listener =
            open.filter(|_| is_local && requested == SecurityProtocol::Plaintext).unwrap_or(strictest);
        let sasl = config.sasl.get_key_value(&strictest.name).or_else(|| {
            let all: Vec<&Listener> = config.client_listeners().filter(|it| it.protocol.has_sasl()).collect();
            config.sasl.get_key_value(&all.into_iter().rev().max_by_key(strictness)?.name)
        });
        let sasl = sasl.map(|(name, sasl)| {
            // Anyone can make an unsigned token, so only the listener that the registry follows may accept one.
            let mechanisms = sasl.mechanisms.iter().filter_map(|own| {
                let is_trusted = *name == strictest.name || own.oauthbearer.jwks_url.is_some();
                Mechanism::from_name(&own.name)
                    .filter(|it| is_trusted || !matches!(it, Mechanism::OAuthBearer))
            });
            (name.clone(), mechanisms.collect())
        });
        Some(Self {
            listener: listener.name.clone(),
            has_tls: listener.protocol.has_tls(),
            authenticates: authenticates(listener),
            sasl,
            has_authorizer: config.authorizer.is_some(),
            advertised_host: advertised_host(config, &listener.name),
        })
    }

    pub fn scheme(&self) -> &'static str {
        if self.has_tls { "https" } else { "http" }
    }

    pub(super) fn listener(&self) -> &str {
        &self.listener
    }

    pub(super) fn restricts_clients(&self) -> bool {
        self.authenticates || self.has_authorizer
    }

    /// Whether the broker must be consulted. A client certificate alone is verified by the handshake.
    pub(super) fn checks_clients(&self) -> bool {
        self.sasl.is_some() || self.has_authorizer
    }

    fn requires_sasl(&self) -> bool {
        self.sasl.as_ref().is_some_and(|(listener, _)| *listener == self.listener)
    }
}

fn advertised_host(config: &BrokerConfig, listener: &str) -> Option<String> {
    let address = &config.advertised_listeners.iter().find(|advertised| advertised.name == listener)?.address;
    match address {
        ListenAddress::Tcp { host, .. } if !address.is_wildcard() => Some(host.clone()),
        _ => None,
    }
}

fn is_inter_broker(config: &BrokerConfig, listener: &Listener) -> bool {
    let is_named = config
        .text("inter.broker.listener.name")
        .is_some_and(|name| name.eq_ignore_ascii_case(&listener.name));
    // By default, brokers use a plaintext listener; a standalone node has no such traffic.
    let is_default = config.quorum.is_some()
        && config.replication.inter_broker_listener.is_none()
        && listener.protocol == SecurityProtocol::Plaintext;
    is_named || is_default
}

/// Checks HTTP clients by connecting to the broker in their name.
pub(super) struct ClientChecker {
    pub(super) security: RegistrySecurity,
    pub(super) attacher: Attacher,
}

impl ClientChecker {
    pub(super) async fn check(&self, credentials: Credentials) -> AuthResult {
        let Credentials { header, tls_user, ip } = credentials;
        let peer =
            |listener: &str| Peer::new(listener.into(), SocketAddr::new(ip, 0).to_string().into(), Some(ip));
        if let (Some(header), Some((listener, mechanisms))) = (&header, &self.security.sasl) {
            // A user may have credentials for only some of the mechanisms.
            for proof in mechanisms.iter().filter_map(|mechanism| proof(*mechanism, header)) {
                if let Some(permissions) = self.query(peer(listener), Some(proof)).await? {
                    return Ok(Some(permissions));
                }
            }
            return Ok(None);
        }
        if self.security.requires_sasl() {
            return Ok(None);
        }
        let principal = Arc::new(Principal::user(&tls_user));
        self.query(Peer { principal, ..peer(&self.security.listener) }, None).await
    }

    async fn query(&self, peer: Peer, proof: Option<ClientCredentials>) -> AuthResult {
        let stream = attach(&self.attacher, peer).map_err(|error| error.to_string())?;
        let login = proof.map(|proof| Arc::new(Login::By(proof)));
        let options =
            ConnectionOptions { client_id: CLIENT_ID.into(), login, ..ConnectionOptions::default() };
        let queried = async {
            Permissions::query(&Connection::over("the broker", stream, options).await?, SCHEMAS_TOPIC).await
        };
        match queried.await {
            Ok(permissions) => Ok(Some(permissions)),
            Err(ConnectionError::Login { .. }) => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }
}

fn proof(mechanism: Mechanism, header: &AuthorizationHeader) -> Option<ClientCredentials> {
    match (mechanism, header) {
        (Mechanism::Plain, AuthorizationHeader::Basic { user, password }) => {
            Some(ClientCredentials::Plain(plain::Credentials {
                user: user.clone(),
                password: Secret::new(password),
            }))
        }
        (Mechanism::Scram(hash), AuthorizationHeader::Basic { user, password }) => {
            Some(ClientCredentials::Scram {
                hash,
                user: user.clone(),
                password: Secret::new(password),
                by_token: false,
            })
        }
        (Mechanism::OAuthBearer, AuthorizationHeader::Bearer(token)) => {
            Some(ClientCredentials::Bearer { token: Secret::new(token), extensions: Vec::new() })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use klamm_config::Layers;

    use super::*;

    const OPEN_AND_SASL: &str = "PLAINTEXT://127.0.0.1:1,SASL_PLAINTEXT://127.0.0.1:2";

    fn choose(
        listeners: &str,
        more: &[(&str, &str)],
        address: &str,
        requested: SecurityProtocol,
    ) -> RegistrySecurity {
        let settings = [("listeners", listeners), ("sasl.enabled.mechanisms", "SCRAM-SHA-256")];
        let file = settings
            .iter()
            .chain(more)
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect();
        let (config, _) =
            BrokerConfig::load(Layers { file, dirs: vec!["/d".into()], ..Layers::default() }).unwrap();
        RegistrySecurity::choose(&config, address, requested).unwrap()
    }

    #[test]
    fn a_plaintext_listener_opens_the_registry_only_to_those_who_reach_it() {
        let no_flags = SecurityProtocol::Plaintext;
        assert!(!choose(OPEN_AND_SASL, &[], "127.0.0.1:3", no_flags).requires_sasl());
        assert!(choose(OPEN_AND_SASL, &[], "0.0.0.0:3", no_flags).requires_sasl());
        assert!(choose(OPEN_AND_SASL, &[], "127.0.0.1:3", SecurityProtocol::SaslPlaintext).requires_sasl());
        let acls = [("authorizer.class.name", klamm_config::STANDARD_AUTHORIZER)];
        let with_acls = choose(OPEN_AND_SASL, &acls, "127.0.0.1:3", no_flags);
        assert!(with_acls.checks_clients() && !with_acls.requires_sasl());
        let internal = [("inter.broker.listener.name", "PLAINTEXT")];
        assert!(choose(OPEN_AND_SASL, &internal, "127.0.0.1:3", no_flags).requires_sasl());
        let socket = "PLAINTEXT://unix:/s,SASL_PLAINTEXT://127.0.0.1:2";
        assert!(choose(socket, &[], "127.0.0.1:3", no_flags).requires_sasl());
        let shared = [("inter.broker.listener.name", "SASL_PLAINTEXT")];
        assert!(choose(OPEN_AND_SASL, &shared, "0.0.0.0:3", no_flags).requires_sasl());
    }

    #[test]
    fn acls_apply_without_authentication() {
        let authorizer = [("authorizer.class.name", klamm_config::STANDARD_AUTHORIZER)];
        let security =
            choose("PLAINTEXT://127.0.0.1:1", &authorizer, "127.0.0.1:3", SecurityProtocol::Plaintext);
        assert!(security.checks_clients() && !security.requires_sasl());
    }
}
