//! Authentication and authorization of HTTP clients. The cluster decides both: credentials are valid if a broker accepts them,
//! and a client may read or change schemas if it may read or write the schemas topic.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_client::admin::describe_topic_at;
use klamm_client::{Bootstrap, ClientConfig, ClientError, Cluster, Connection, ConnectionError};
use klamm_net::http::server::HttpPeer;
use klamm_net::outgoing::Login;
use klamm_protocol::ErrorCode;
use klamm_security::Secret;
use klamm_security::authorization::Operation;
use klamm_security::client::ClientCredentials;
use klamm_types::{Boxed, Clock};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

/// A changed password or ACL takes effect after this time at the latest.
const CACHE_TTL: Duration = Duration::from_secs(1);
const CACHE_ENTRIES_MAX: usize = 10_000;
/// Each check takes a connection to a broker.
const CONCURRENT_CHECKS_MAX: usize = 64;

/// What an HTTP client has presented.
#[derive(Clone, Serialize, Deserialize)]
pub struct Credentials {
    pub header: Option<AuthorizationHeader>,
    /// The user name from the client certificate, or `ANONYMOUS`.
    pub tls_user: String,
    pub ip: IpAddr,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum AuthorizationHeader {
    Basic { user: String, password: String },
    Bearer(String),
}

impl Credentials {
    pub(crate) fn new(header: Option<&str>, peer: &HttpPeer) -> Self {
        let header = header.and_then(AuthorizationHeader::parse);
        Self { header, tls_user: peer.principal.name.clone(), ip: peer.ip }
    }
}

impl AuthorizationHeader {
    fn parse(text: &str) -> Option<Self> {
        let (scheme, value) = text.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Self::Bearer(value.trim().to_owned()));
        }
        let decoded = STANDARD.decode(value.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        let (user, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
        Some(Self::Basic { user: user.to_owned(), password: password.to_owned() })
    }
}

/// What a principal may do to the schemas topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permissions {
    pub read: bool,
    pub write: bool,
}

impl Permissions {
    /// Queries the permissions of the principal of `connection`.
    pub async fn query(connection: &Connection, topic: &str) -> Result<Self, ConnectionError> {
        // Without the permission to describe the topic, the response has an error for it.
        let topic = describe_topic_at(connection, topic)
            .await?
            .filter(|topic| topic.metadata.error == ErrorCode::None);
        let allows = |operation| topic.as_ref().is_some_and(|topic| topic.operations.allows(operation));
        Ok(Self { read: allows(Operation::Read), write: allows(Operation::Write) })
    }
}

/// `Ok(None)`: authentication failed. `Err`: why the credentials could not be checked.
pub type AuthResult = Result<Option<Permissions>, String>;

pub trait Authenticator: Send + Sync {
    fn check<'a>(&'a self, credentials: &'a Credentials) -> Boxed<'a, AuthResult>;
}

/// Checks a name and password, or a bearer token, by connecting to the cluster with them.
pub struct ClusterAuthenticator {
    /// The registry's own settings, which supply TLS and the SASL mechanism.
    pub config: ClientConfig,
    pub bootstrap: Bootstrap,
    pub topic: String,
}

impl ClusterAuthenticator {
    async fn connect_as(&self, header: &AuthorizationHeader) -> Result<Option<Permissions>, ClientError> {
        let mut config = self.config.clone();
        match header {
            AuthorizationHeader::Basic { user, password } => {
                if config.set_credentials(user, password).is_err() {
                    return Ok(None);
                }
            }
            AuthorizationHeader::Bearer(token) => {
                let bearer = ClientCredentials::Bearer { token: Secret::new(token), extensions: Vec::new() };
                config.client.login = Some(Arc::new(Login::By(bearer)));
            }
        }
        let cluster = match Cluster::connect(self.bootstrap.clone(), config.client).await {
            Err(ClientError::Connection(ConnectionError::Login { .. })) => return Ok(None),
            cluster => cluster?,
        };
        Ok(Some(Permissions::query(&cluster.any_connection().await?, &self.topic).await?))
    }
}

impl Authenticator for ClusterAuthenticator {
    fn check<'a>(&'a self, credentials: &'a Credentials) -> Boxed<'a, AuthResult> {
        Box::pin(async move {
            let Some(header) = &credentials.header else { return Ok(None) };
            self.connect_as(header).await.map_err(|error| error.to_string())
        })
    }
}

/// A result and the time at which it expires.
type CacheEntry = (Option<Permissions>, Duration);

pub(crate) struct CachingAuthenticator {
    inner: Arc<dyn Authenticator>,
    clock: Arc<dyn Clock>,
    /// Keyed by a hash, so that no password is retained.
    cache: Mutex<HashMap<Vec<u8>, CacheEntry>>,
    checks: Semaphore,
}

impl CachingAuthenticator {
    pub(crate) fn new(inner: Arc<dyn Authenticator>, clock: Arc<dyn Clock>) -> Self {
        Self { inner, clock, cache: Mutex::default(), checks: Semaphore::new(CONCURRENT_CHECKS_MAX) }
    }

    pub(crate) async fn check(&self, credentials: &Credentials) -> AuthResult {
        let encoded = serde_json::to_vec(credentials).map_err(|error| error.to_string())?;
        let key = digest(&SHA256, &encoded).as_ref().to_vec();
        let cached = self.cache.lock().get(&key).copied();
        if let Some((permissions, _)) = cached.filter(|(_, expiry)| *expiry > self.clock.elapsed()) {
            return Ok(permissions);
        }
        let _permit = self.checks.acquire().await;
        let permissions = self.inner.check(credentials).await?;
        let mut cache = self.cache.lock();
        if cache.len() >= CACHE_ENTRIES_MAX {
            cache.clear();
        }
        cache.insert(key, (permissions, self.clock.elapsed() + CACHE_TTL));
        Ok(permissions)
    }
}
