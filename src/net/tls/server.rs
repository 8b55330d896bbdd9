//! TLS of one listener.

use std::sync::Arc;

use arc_swap::ArcSwap;
use klamm_config::{ClientAuth, ListenerTls};
use klamm_security::Principal;
use klamm_security::certificate::CertificateInfo;
use klamm_security::mapping::MappingRules;
use rustls::{ServerConfig, ServerConnection};
use tokio::net::TcpStream;
use tokio::sync::watch;

use super::handshake_error::HandshakeError;
use super::stream::{Failure, TlsStream};
use super::trust::{ClientTrust, Trust};
use super::validity::ChainValidity;
use super::{ReadFile, SERVER_GROUPS, TlsError, provider, signing, stores, versions};

/// Performs the server side of handshakes, and requests client certificates if the listener is configured to.
#[derive(Debug)]
pub struct TlsServer {
    current: ArcSwap<Current>,
    /// `ssl.principal.mapping.rules`; `None` with SASL, where the certificate does not determine the principal.
    rules: Option<MappingRules>,
    inlined: watch::Sender<ListenerTls>,
}

#[derive(Debug)]
struct Current {
    config: Arc<ServerConfig>,
    holder: CertificateInfo,
    validity: ChainValidity,
    inlined: ListenerTls,
}

impl TlsServer {
    pub fn new(tls: &ListenerTls, read: &ReadFile<'_>) -> Result<Self, TlsError> {
        let rules = tls.principal_rules.as_deref().map(MappingRules::parse).transpose()?;
        let current = configure(tls, read)?;
        let inlined = watch::Sender::new(current.inlined.clone());
        Ok(Self { current: ArcSwap::from_pointee(current), rules, inlined })
    }

    /// The settings in effect, updated by each renewal. The key and the certificates are PEM text in place of files, so that
    /// another process can serve exactly what this one has accepted.
    pub fn watch_settings(&self) -> watch::Receiver<ListenerTls> {
        self.inlined.subscribe()
    }

    /// Uses new certificates for new connections. Nothing changes if they are unusable, or if they change the subject
    /// or drop hosts and the settings do not allow that.
    pub fn renew(&self, tls: &ListenerTls, read: &ReadFile<'_>) -> Result<(), TlsError> {
        let next = self.successor(tls, read)?;
        self.inlined.send_replace(next.inlined.clone());
        self.current.store(Arc::new(next));
        Ok(())
    }

    /// Whether [`TlsServer::renew`] would succeed.
    pub fn check(&self, tls: &ListenerTls, read: &ReadFile<'_>) -> Result<(), TlsError> {
        self.successor(tls, read).map(drop)
    }

    pub fn validity(&self) -> ChainValidity {
        self.current.load().validity.clone()
    }

    fn successor(&self, tls: &ListenerTls, read: &ReadFile<'_>) -> Result<Current, TlsError> {
        let next = configure(tls, read)?;
        let current = self.current.load();
        let old = &current.holder;
        let new = &next.holder;
        if !tls.allow_dn_changes && !old.name.eq_ignore_ascii_case(&new.name) {
            return Err(TlsError::OtherName { old: old.name.clone(), new: new.name.clone() });
        }
        let missing: Vec<&str> =
            old.alternative_names.difference(&new.alternative_names).map(String::as_str).collect();
        if !tls.allow_san_changes && !missing.is_empty() {
            return Err(TlsError::FewerHosts(missing.join(", ")));
        }
        Ok(next)
    }

    /// Performs the handshake on an accepted connection, and returns the client's principal.
    pub async fn greet(&self, tcp: TcpStream) -> Result<(TlsStream, Principal), HandshakeError> {
        let mut stream = TlsStream::new(tcp, self.session().map_err(HandshakeError::Tls)?);
        stream.handshake().await.map_err(|failure| match failure {
            Failure::Io(error) => HandshakeError::Io(error),
            Failure::Closed { has_begun: false } => HandshakeError::Nothing,
            Failure::Closed { has_begun: true } => HandshakeError::Half,
            Failure::NotTls(first) => {
                HandshakeError::PlainText { is_http: is_http(first), has_sasl: self.rules.is_none() }
            }
            Failure::Tls(error) => HandshakeError::Tls(error),
        })?;
        let principal = self.principal(&stream)?;
        Ok((stream, principal))
    }

    pub(super) fn session(&self) -> Result<ServerConnection, rustls::Error> {
        ServerConnection::new(Arc::clone(&self.current.load().config))
    }

    fn principal(&self, stream: &TlsStream) -> Result<Principal, HandshakeError> {
        let certificate = stream.session().peer_certificates().and_then(<[_]>::first);
        let (Some(rules), Some(certificate)) = (&self.rules, certificate) else {
            return Ok(Principal::anonymous());
        };
        // It was checked during the handshake.
        let name = CertificateInfo::of(certificate).map(|holder| holder.name).unwrap_or_default();
        match rules.apply(&name) {
            Some(user) => Ok(Principal::user(&user)),
            None => Err(HandshakeError::Nameless(name)),
        }
    }
}

fn is_http(first: [u8; 4]) -> bool {
    first.iter().all(|byte| byte.is_ascii_uppercase() || *byte == b' ')
}

fn configure(tls: &ListenerTls, read: &ReadFile<'_>) -> Result<Current, TlsError> {
    let settings = &tls.settings;
    let provider = provider(settings, SERVER_GROUPS)?;
    let missing = || TlsError::Missing { location: "ssl.keystore.location".to_owned(), what: "value" };
    let identity = stores::identity(settings.key_store.as_ref().ok_or_else(missing)?, read)?;
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions(settings))?;
    let authorities = settings.trust_store.as_ref().map(|store| stores::authorities(store, read));
    let mut inlined = tls.clone();
    inlined.settings.key_store = Some(stores::inline_key_store(&identity));
    inlined.settings.trust_store =
        authorities.as_ref().and_then(|read| read.as_deref().ok()).map(stores::inline_trust_store);
    let builder = match (tls.client_auth, authorities) {
        (ClientAuth::None, _) | (_, None) => builder.with_no_client_auth(),
        (auth, Some(authorities)) => {
            let trust = Trust::new(authorities?, &provider);
            builder.with_client_cert_verifier(Arc::new(ClientTrust::new(trust, auth)))
        }
    };
    let holder = identity.holder()?;
    let validity = ChainValidity::of(&identity.certificates, &[]);
    let config = builder.with_cert_resolver(signing::certified(identity, &provider)?);
    Ok(Current { config: Arc::new(config), holder, validity, inlined })
}
