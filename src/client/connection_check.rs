//! The connection check behind `klamm check`. It performs the steps of connecting to a broker one at a time, each with
//! a timeout, so that the failing step can be named.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use klamm_config::{ServerVerification, TlsSettings};
use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions, Login};
use klamm_net::tls::TlsClient;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use klamm_protocol::{ApiKey, ErrorCode};
use tokio::net::{TcpStream, UnixStream};
use tokio::task::JoinSet;

use crate::metadata::{ClusterMetadata, Topics};
use crate::options::ClientOptions;

/// The steps of connecting, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// DNS resolution.
    Name,
    /// The TCP connection.
    Port,
    /// The TLS handshake, including certificate verification.
    Tls,
    /// ApiVersions, which shows that the peer is a Kafka server.
    Versions,
    /// SaslHandshake.
    Mechanism,
    Login,
    /// A Metadata request.
    Metadata,
}

/// A step that succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PassedStep {
    pub step: Step,
    /// A description of the result.
    pub found: String,
}

/// The step that failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedStep {
    pub step: Step,
    /// The reason, and the client property to change if one would help.
    pub why: String,
}

/// A broker that passed every step.
#[derive(Clone)]
pub struct ReachedBroker {
    pub connection: Connection,
    pub metadata: ClusterMetadata,
}

/// The result of a connection check.
#[derive(Clone)]
pub struct ConnectionCheck {
    pub passed: Vec<PassedStep>,
    /// A certificate of the broker's chain expires soon.
    pub warning: Option<String>,
    pub end: Result<ReachedBroker, FailedStep>,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Name => "name",
            Self::Port => "port",
            Self::Tls => "tls",
            Self::Versions => "versions",
            Self::Mechanism => "mechanism",
            Self::Login => "login",
            Self::Metadata => "metadata",
        })
    }
}

impl ConnectionCheck {
    /// Connects to `address` with these options. Each step is limited to [`ClientOptions::bootstrap_timeout`].
    pub async fn run(address: &Address, options: &ClientOptions) -> Self {
        let mut checker = Checker { address, options, passed: Vec::new(), warning: None };
        let end = checker.run_steps().await;
        Self { passed: checker.passed, warning: checker.warning, end }
    }
}

struct Checker<'a> {
    address: &'a Address,
    options: &'a ClientOptions,
    passed: Vec<PassedStep>,
    warning: Option<String>,
}

impl Checker<'_> {
    async fn run_steps(&mut self) -> Result<ReachedBroker, FailedStep> {
        if let Some(login) = &self.options.login {
            login.prepare(&self.options.clock).await;
        }
        let tcp = self.connect().await?;
        if let (Some(tls), Some(tcp), Address::Tcp { host, .. }) = (&self.options.tls, tcp, self.address) {
            self.encrypt(tls, host, tcp).await?;
        }
        let unauthenticated = self.open(None).await;
        let unauthenticated = match unauthenticated {
            Ok(connection) => connection,
            Err(error) => return Err(failed_step(Step::Versions, self.explain_no_response(&error).await)),
        };
        self.pass(Step::Versions, format!("{} APIs", unauthenticated.versions().ranges().count()));
        let connection = match &self.options.login {
            None => unauthenticated,
            Some(login) => self.authenticate(login, &unauthenticated).await?,
        };
        let response = match connection.call::<MetadataRequest>(&Topics::None.to_request()).await {
            Ok(response) => response,
            Err(error) => {
                let missing = self.missing_authentication().await;
                return Err(failed_step(Step::Metadata, missing.unwrap_or_else(|| reason(&error))));
            }
        };
        let code = ErrorCode::from_wire(response.error_code);
        if code != ErrorCode::None {
            return Err(failed_step(Step::Metadata, describe_code(code)));
        }
        let metadata = ClusterMetadata::new(&response);
        let cluster = metadata.cluster_id.as_deref().unwrap_or("without an id");
        self.pass(
            Step::Metadata,
            format!("cluster {cluster}, {}", klamm_types::plural(metadata.brokers.len(), "broker")),
        );
        Ok(ReachedBroker { connection, metadata })
    }

    fn pass(&mut self, step: Step, found: String) {
        self.passed.push(PassedStep { step, found });
    }

    fn limit(&self) -> Duration {
        self.options.bootstrap_timeout
    }

    async fn with_timeout<T>(&self, work: impl Future<Output = io::Result<T>>) -> Result<T, String> {
        tokio::select! {
            outcome = work => outcome.map_err(|error| error.to_string()),
            () = self.options.clock.wait(self.limit()) => Err("timed out".to_owned()),
        }
    }

    /// Resolves the host and connects to the first address that accepts. A Unix socket needs no resolution.
    async fn connect(&mut self) -> Result<Option<TcpStream>, FailedStep> {
        let described = self.options.connect_to.describe(self.address);
        let (host, port) = match self.options.connect_to.reachable(self.address) {
            Address::Unix(path) => {
                let made = self.with_timeout(UnixStream::connect(path)).await;
                made.map_err(|why| failed_step(Step::Port, format!("{described}: {why}")))?;
                self.pass(Step::Port, described);
                return Ok(None);
            }
            Address::Tcp { host, port } => (host.as_str(), *port),
        };
        let found = self.with_timeout(tokio::net::lookup_host((host, port))).await;
        let found: Vec<SocketAddr> =
            found.map_err(|why| failed_step(Step::Name, format!("cannot resolve {host}: {why}")))?.collect();
        if host.parse::<IpAddr>().is_err() {
            let addresses: Vec<String> = found.iter().map(|address| address.ip().to_string()).collect();
            self.pass(Step::Name, format!("{host} is {}", addresses.join(", ")));
        }
        let mut attempts = JoinSet::new();
        for address in found {
            attempts.spawn(async move { (address, TcpStream::connect(address).await) });
        }
        let mut made = None;
        let mut rejected = Vec::new();
        let all = async {
            while let Some(attempt) = attempts.join_next().await {
                match attempt {
                    Ok((address, Ok(tcp))) => return Ok(made.insert((address, tcp)).0),
                    Ok((address, Err(error))) => rejected.push(format!("{address}: {error}")),
                    // The tasks are not aborted before this ends, and do not panic.
                    Err(_) => {}
                }
            }
            Err(io::ErrorKind::ConnectionRefused.into())
        };
        let outcome = self.with_timeout(all).await;
        let except =
            if rejected.is_empty() { String::new() } else { format!(", but not {}", rejected.join(", ")) };
        match (outcome, made) {
            (Ok(address), Some((_, tcp))) => {
                self.pass(Step::Port, format!("{address}{except}"));
                Ok(Some(tcp))
            }
            (Err(why), _) if rejected.is_empty() => {
                Err(failed_step(Step::Port, format!("{described}: {why}")))
            }
            _ => Err(failed_step(Step::Port, rejected.join(", "))),
        }
    }

    async fn encrypt(&mut self, tls: &TlsClient, host: &str, tcp: TcpStream) -> Result<(), FailedStep> {
        match self.with_timeout(tls.connect(host, tcp)).await {
            Ok(stream) => {
                if let Some(problem) = tls.validity_problem(&stream, self.options.clock.now_ms()) {
                    if problem.is_invalid {
                        return Err(failed_step(Step::Tls, problem.message));
                    }
                    self.warning = Some(problem.message);
                }
                self.pass(Step::Tls, "the connection is encrypted".to_owned());
                Ok(())
            }
            Err(why) => {
                let why = match self.properties_for(None).await {
                    Some(properties) => format!(
                        "this listener does not use TLS (it serves clients with {properties}): connect to a listener \
                        with TLS, or enable TLS on this one"
                    ),
                    None => why,
                };
                Err(failed_step(Step::Tls, why))
            }
        }
    }

    fn connection_options(&self, login: Option<Arc<Login>>) -> ConnectionOptions {
        let limit = self.limit();
        ConnectionOptions {
            connect_timeout: limit,
            request_timeout: limit,
            transfer_timeout: limit,
            login,
            ..self.options.connection_options()
        }
    }

    async fn open(&self, login: Option<Arc<Login>>) -> Result<Connection, ConnectionError> {
        Connection::connect(self.address, &self.connection_options(login)).await
    }

    /// Explains a failed ApiVersions request. A TLS listener gives a plaintext client no hint, so probe for TLS.
    async fn explain_no_response(&self, error: &ConnectionError) -> String {
        let reachable = self.options.connect_to.reachable(self.address);
        let (Some(name), Address::Tcp { host, port }) = (self.address.host(), reachable) else {
            return reason(error);
        };
        if self.options.tls.is_some() {
            return reason(error);
        }
        let settings = TlsSettings { server_check: ServerVerification::Nothing, ..TlsSettings::default() };
        let Ok(tls) = TlsClient::new(&settings, &|path| std::fs::read(path)) else { return reason(error) };
        let tls_handshake = async {
            let tcp = TcpStream::connect((host.as_str(), *port)).await?;
            tls.connect(name, tcp).await
        };
        if self.with_timeout(tls_handshake).await.is_err() {
            return reason(error);
        }
        let properties = self.properties_for(Some(Arc::new(tls))).await;
        // A listener that requires a client certificate reveals nothing more.
        let properties = properties.unwrap_or_else(|| match self.options.login {
            Some(_) => "security.protocol=SASL_SSL".to_owned(),
            None => "security.protocol=SSL".to_owned(),
        });
        format!("this listener requires TLS: set {properties}")
    }

    /// The client properties that this listener requires, found by connecting with `tls` and sending a SaslHandshake.
    /// No credentials are sent. `None` if no broker responds.
    async fn properties_for(&self, tls: Option<Arc<TlsClient>>) -> Option<String> {
        let has_tls = tls.is_some();
        let options = ConnectionOptions { tls, ..self.connection_options(None) };
        let unauthenticated = Connection::connect(self.address, &options).await.ok()?;
        let offered = mechanisms(&unauthenticated).await.unwrap_or_default();
        let protocol = match (has_tls, offered.is_empty()) {
            (true, true) => "SSL",
            (true, false) => "SASL_SSL",
            (false, true) => "PLAINTEXT",
            (false, false) => "SASL_PLAINTEXT",
        };
        let login = match &self.options.login {
            None if !offered.is_empty() => {
                format!(", sasl.mechanism to one of {offered}, and sasl.username and sasl.password")
            }
            _ => String::new(),
        };
        Some(format!("security.protocol={protocol}{login}"))
    }

    async fn authenticate(
        &mut self,
        login: &Arc<Login>,
        unauthenticated: &Connection,
    ) -> Result<Connection, FailedStep> {
        let mechanism = login.mechanism().name();
        let handshake = unauthenticated.call(&SaslHandshakeRequest { mechanism: mechanism.into() }).await;
        let handshake = handshake.map_err(|error| failed_step(Step::Mechanism, reason(&error)))?;
        let offered: Vec<&str> = handshake.mechanisms.iter().map(|name| &**name).collect();
        let offered = offered.join(", ");
        let protocol = if self.options.tls.is_some() { "SSL" } else { "PLAINTEXT" };
        let rejected = match ErrorCode::from_wire(handshake.error_code) {
            ErrorCode::None => None,
            ErrorCode::UnsupportedSaslMechanism => Some(format!(
                "SASL mechanism {mechanism} is not enabled on this listener: set sasl.mechanism to one of {offered}"
            )),
            ErrorCode::IllegalSaslState => Some(format!(
                "this listener does not use SASL authentication (it serves clients with security.protocol={protocol}): \
                connect to a listener with SASL, or enable SASL on this one"
            )),
            code => Some(describe_code(code)),
        };
        if let Some(why) = rejected {
            return Err(failed_step(Step::Mechanism, why));
        }
        self.pass(Step::Mechanism, format!("{mechanism} is among {offered}"));
        let connection = self.open(Some(Arc::clone(login))).await;
        let connection = connection.map_err(|error| failed_step(Step::Login, reason(&error)))?;
        self.pass(Step::Login, login.described());
        Ok(connection)
    }

    /// If the listener closed the connection because it requires SASL, the properties to set.
    async fn missing_authentication(&self) -> Option<String> {
        if self.options.login.is_some() {
            return None;
        }
        let unauthenticated = self.open(None).await.ok()?;
        let offered = mechanisms(&unauthenticated).await.filter(|offered| !offered.is_empty())?;
        let protocol = if self.options.tls.is_some() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        Some(format!(
            "this listener requires SASL authentication: set security.protocol={protocol}, sasl.mechanism to one of \
             {offered}, and sasl.username and sasl.password"
        ))
    }
}

/// The listener's SASL mechanisms; empty if it does not use SASL.
async fn mechanisms(unauthenticated: &Connection) -> Option<String> {
    // A SASL listener lists all its enabled mechanisms, whichever one is requested.
    let handshake = unauthenticated.call(&SaslHandshakeRequest { mechanism: "PLAIN".into() }).await.ok()?;
    let offered: Vec<&str> = handshake.mechanisms.iter().map(|name| &**name).collect();
    Some(offered.join(", "))
}

fn failed_step(step: Step, why: String) -> FailedStep {
    FailedStep { step, why }
}

fn describe_code(code: ErrorCode) -> String {
    format!("{} ({})", code.message(), code.name())
}

/// What an error says, without the address.
fn reason(error: &ConnectionError) -> String {
    match error {
        ConnectionError::Connect { source, .. } => source.to_string(),
        ConnectionError::Security { why, .. } | ConnectionError::Disconnected { why, .. } => why.to_string(),
        ConnectionError::Login { by, why, .. } | ConnectionError::LoginPostponed { by, why, .. } => {
            format!("{by}: {why}")
        }
        ConnectionError::UnsupportedVersion { api: ApiKey::Metadata, .. } => {
            "the server does not support Metadata requests; this may be a controller listener".to_owned()
        }
        error => error.to_string(),
    }
}
