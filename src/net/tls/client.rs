//! TLS for outgoing connections.

use std::io::{self, BufRead as _, Read, Write};
use std::sync::Arc;

use arc_swap::ArcSwap;
use klamm_config::{ServerVerification, TlsSettings};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use tokio::net::TcpStream;

use super::handshake_error::{ConnectError, DEAD_TUNNEL};
use super::stream::{Failure, TlsStream};
use super::trust::{ServerTrust, Trust};
use super::validity::{ChainValidity, ValidityProblem};
use super::{CLIENT_GROUPS, ReadFile, TlsError, provider, signing, stores, versions};

/// Verifies the server, and presents a client certificate if it has one and the server requests it.
#[derive(Debug)]
pub struct TlsClient {
    current: ArcSwap<Current>,
}

#[derive(Debug)]
struct Current {
    config: Arc<ClientConfig>,
    verifier: Arc<ServerTrust>,
}

impl TlsClient {
    pub fn new(settings: &TlsSettings, read: &ReadFile<'_>) -> Result<Self, TlsError> {
        Ok(Self { current: ArcSwap::new(configure(settings, read)?) })
    }

    /// Applies to new connections.
    pub fn renew(&self, settings: &TlsSettings, read: &ReadFile<'_>) -> Result<(), TlsError> {
        self.current.store(configure(settings, read)?);
        Ok(())
    }

    pub(super) fn session(&self, host: &str) -> io::Result<ClientConnection> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| rejected(format!("{host:?} is not a valid host name for a certificate")))?;
        ClientConnection::new(Arc::clone(&self.current.load().config), name)
            .map_err(|error| rejected(ConnectError::Tls(error)))
    }

    /// Wraps a blocking socket. The handshake happens on first use.
    pub fn connect_blocking<S: Read + Write>(
        &self,
        host: &str,
        socket: S,
    ) -> io::Result<BlockingTlsStream<S>> {
        Ok(BlockingTlsStream(StreamOwned::new(self.session(host)?, socket)))
    }

    /// Performs the handshake. An error names the setting that may be wrong.
    pub async fn connect(&self, host: &str, tcp: TcpStream) -> io::Result<TlsStream> {
        let mut stream = TlsStream::new(tcp, self.session(host)?);
        stream.handshake().await.map_err(|failure| match failure {
            // A peer that closes without reading resets the connection. That is retried, since a broker may have been killed.
            Failure::Io(error)
                if matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe) =>
            {
                io::Error::new(error.kind(), format!("{error}; it may be {DEAD_TUNNEL}"))
            }
            Failure::Io(error) => error,
            Failure::Closed { .. } | Failure::NotTls(_) => rejected(ConnectError::Closed),
            Failure::Tls(error) => rejected(ConnectError::Tls(error)),
        })?;
        Ok(stream)
    }

    /// Checks the dates of the server's chain, unless verification is off. The handshake ignores those of a trusted
    /// authority, as Java does, but OpenSSL does not.
    pub fn validity_problem(&self, stream: &TlsStream, now_ms: i64) -> Option<ValidityProblem> {
        let current = self.current.load();
        if current.verifier.check == ServerVerification::Nothing {
            return None;
        }
        let trusted = current.verifier.trust.certificates();
        ChainValidity::of(stream.session().peer_certificates()?, &trusted).problem(now_ms)
    }
}

fn rejected(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Rewords a failed handshake of a blocking stream.
fn explained(error: io::Error) -> io::Error {
    let why = error.get_ref().and_then(|inner| inner.downcast_ref()).cloned().map(ConnectError::Tls);
    why.map_or(error, rejected)
}

#[derive(Debug)]
pub struct BlockingTlsStream<S: Read + Write>(StreamOwned<ClientConnection, S>);

impl<S: Read + Write> BlockingTlsStream<S> {
    pub fn socket(&self) -> &S {
        &self.0.sock
    }

    /// Whether decrypted data is buffered, which polling the socket would not show.
    pub fn has_read_ahead(&mut self) -> bool {
        self.0.conn.reader().fill_buf().is_ok_and(|bytes| !bytes.is_empty())
    }
}

impl<S: Read + Write> Read for BlockingTlsStream<S> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(explained)
    }
}

impl<S: Read + Write> Write for BlockingTlsStream<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).map_err(explained)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush().map_err(explained)
    }
}

fn configure(settings: &TlsSettings, read: &ReadFile<'_>) -> Result<Arc<Current>, TlsError> {
    let provider = provider(settings, CLIENT_GROUPS)?;
    let authorities = match &settings.trust_store {
        Some(store) => stores::authorities(store, read)?,
        None if settings.server_check == ServerVerification::Nothing => Vec::new(),
        None => system_authorities()?,
    };
    let trust = Trust::new(authorities, &provider);
    let verifier = Arc::new(ServerTrust { trust, check: settings.server_check });
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions(settings))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::<ServerTrust>::clone(&verifier));
    let config = match &settings.key_store {
        Some(store) => {
            builder.with_client_cert_resolver(signing::certified(stores::identity(store, read)?, &provider)?)
        }
        None => builder.with_no_client_auth(),
    };
    Ok(Arc::new(Current { config: Arc::new(config), verifier }))
}

/// The authorities in the system's truststore.
fn system_authorities() -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found = rustls_native_certs::load_native_certs().certs;
    if found.is_empty() {
        let location = "this machine".to_owned();
        return Err(TlsError::Missing {
            location,
            what: "trusted certificate: name one with ssl.truststore.location",
        });
    }
    Ok(found)
}
