//! Messages for failed TLS handshakes that name the setting to change. Server and client see different symptoms of the
//! same error.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

use super::rejection::SUPPORTED_KEYS;

/// Also closes each connection that it has accepted, and so looks like a listener of the other protocol.
pub(crate) const DEAD_TUNNEL: &str = "a dead tunnel, or a published port with nothing behind it";

/// A failed handshake, as the server sees it.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("{0}")]
    Io(#[from] io::Error),
    /// Typical of a port probe.
    #[error("the peer closed the connection before the TLS handshake")]
    Nothing,
    #[error("the peer closed the connection in the middle of the TLS handshake")]
    Half,
    #[error(
        "the client sent {}, but this listener uses TLS: set the client's security.protocol to {}",
        if *.is_http { "HTTP" } else { "plain text" },
        if *.has_sasl { "SASL_SSL" } else { "SSL" }
    )]
    PlainText { is_http: bool, has_sasl: bool },
    #[error("{}", explain_to_server(.0))]
    Tls(Error),
    #[error("no rule of ssl.principal.mapping.rules matches the name in the client's certificate, {0}")]
    Nameless(String),
}

impl HandshakeError {
    /// Whether the cause deserves a warning in the log.
    pub fn is_misbehavior(&self) -> bool {
        !matches!(self, Self::Nothing | Self::Io(_))
    }
}

/// A failed handshake, as a client sees it. Its text names the settings of a Kafka client.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error(
        "it closed the connection during the TLS handshake; this may be the port of a PLAINTEXT or SASL_PLAINTEXT listener, \
        and not of one with TLS; or it may be {DEAD_TUNNEL}"
    )]
    Closed,
    #[error("{}", explain_to_client(.0))]
    Tls(Error),
}

impl ConnectError {
    /// Whether another node or cluster at the address, or a proxy whose node is down, would cause it.
    pub(crate) fn may_pass(&self) -> bool {
        matches!(self, Self::Closed | Self::Tls(Error::InvalidCertificate(_)))
    }

    /// Without advice, for a client of something else than Kafka.
    pub fn cause(&self) -> String {
        match self {
            Self::Closed | Self::Tls(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
                "it does not use TLS".to_owned()
            }
            Self::Tls(Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            )) => "its certificate is not signed by a trusted authority".to_owned(),
            Self::Tls(Error::InvalidCertificate(why)) => {
                format!("its certificate is rejected: {}", cause(why))
            }
            Self::Tls(error) => format!("the TLS handshake failed: {error}"),
        }
    }
}

fn cause(error: &CertificateError) -> String {
    match error {
        CertificateError::Other(other) => other.to_string(),
        error => error.to_string(),
    }
}

fn explain_to_server(error: &Error) -> String {
    match error {
        Error::NoCertificatesPresented => {
            format!(
                "the client presented no certificate, but ssl.client.auth=required. It needs one from an authority in \
                ssl.truststore.location, with a key of {SUPPORTED_KEYS}"
            )
        }
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "no authority in ssl.truststore.location has signed the client's certificate".to_owned()
        }
        Error::InvalidCertificate(CertificateError::BadSignature) => {
            "the client's certificate has a bad signature: its authority differs from the one of the same name in ssl.truststore.location, or \
            the client does not have its private key"
                .to_owned()
        }
        Error::InvalidCertificate(why) => format!("the client's certificate is rejected: {}", cause(why)),
        Error::AlertReceived(
            alert @ (AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::CertificateExpired),
        ) => format!(
            "the client does not accept this listener's certificate ({alert:?}): its truststore must contain the \
            authority that signed it, and the certificate must contain the name that the client connects to"
        ),
        // All authorities that `klamm serve --tls` creates have the same name.
        Error::AlertReceived(alert @ AlertDescription::DecryptError) => format!(
            "the client does not accept this listener's certificate ({alert:?}): it trusts another authority of the same \
            name. A client needs this one's ca.pem; nodes of a cluster need one authority for all: give each \
            'klamm serve --tls=DIR' with the same DIR"
        ),
        Error::AlertReceived(alert) => format!("the client ended the TLS handshake ({alert:?})"),
        Error::PeerIncompatible(why) => {
            format!("the client and this listener have no TLS version or cipher suite in common ({why:?})")
        }
        error => format!("the TLS handshake failed: {error}"),
    }
}

pub(super) fn explain_to_client(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "its certificate is not signed by a trusted authority; name the authority's certificate with \
            ssl.truststore.location (ssl.ca.location)"
                .to_owned()
        }
        Error::InvalidCertificate(
            why @ (CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }),
        ) => {
            format!(
                "{why}. Connect by a name that the certificate has, or reissue it for this one ('klamm serve --tls' does \
                for --advertise HOST:PORT). Behind a tunnel, klamm.connect.to maps the certificate's name to the tunnel's address"
            )
        }
        Error::InvalidCertificate(why) => format!("its certificate is rejected: {}", cause(why)),
        Error::AlertReceived(AlertDescription::HandshakeFailure) => format!(
            "it ended the TLS handshake; it may require a client certificate (set ssl.keystore.location), or its own key \
            is not one of {SUPPORTED_KEYS}"
        ),
        Error::AlertReceived(
            AlertDescription::CertificateRequired | AlertDescription::BadCertificate,
        ) => "it ended the TLS handshake; it may require a client certificate: set ssl.keystore.location".to_owned(),
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::CertificateUnknown) => {
            "it does not accept the client certificate of ssl.keystore.location".to_owned()
        }
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "it does not use TLS: this is the port of a PLAINTEXT or SASL_PLAINTEXT listener; connect to one with TLS"
                .to_owned()
        }
        error => format!("the TLS handshake failed: {error}"),
    }
}
