//! TLS for listeners ([`TlsServer`]) and outgoing connections ([`TlsClient`]): Kafka's `ssl.*` settings on rustls. Both
//! yield a [`TlsStream`]. [`Authority`] issues bootstrap certificates.
//!
//! The caller supplies the function that reads files. Errors name the setting to change.

mod authority;
mod client;
mod curves;
mod encrypted_key;
mod handshake_error;
mod jks;
mod leaf;
mod pem;
mod rehearsal;
mod rejection;
mod server;
mod signing;
mod stores;
mod stream;
mod trust;
mod validity;

use std::io;
use std::path::Path;
use std::sync::Arc;

pub use authority::Authority;
pub use client::{BlockingTlsStream, TlsClient};
pub(crate) use handshake_error::DEAD_TUNNEL;
pub use handshake_error::{ConnectError, HandshakeError};
use klamm_config::{TlsSettings, TlsVersion};
use klamm_security::mapping::InvalidRules;
pub use rehearsal::{inlined, rehearse_as_client, rehearse_handshake, verify_client};
use rustls::SupportedProtocolVersion;
use rustls::crypto::ring::kx_group;
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::version::{TLS12, TLS13};
pub use server::TlsServer;
pub use stores::trusted_as_pem;
pub use stream::TlsStream;
use thiserror::Error;
use tracing::warn;
pub use validity::{ChainValidity, ValidityProblem};

pub type ReadFile<'a> = dyn Fn(&Path) -> io::Result<Vec<u8>> + 'a;

#[derive(Debug, Error)]
pub enum TlsError {
    #[error("cannot read {file}: {error}")]
    Read { file: String, error: io::Error },
    #[error("{location} has no {what}")]
    Missing {
        /// The file, or the configuration key that holds the PEM text.
        location: String,
        what: &'static str,
    },
    #[error("{location}: {why}")]
    Unusable { location: String, why: String },
    #[error("the private key in {key} does not belong to the certificate in {certificate}")]
    Mismatch { key: String, certificate: String },
    #[error(
        "the new certificate is for {new}, the old one for {old}, and ssl.allow.dn.changes is false: issue it for the same subject, or restart the node"
    )]
    OtherName { old: String, new: String },
    #[error(
        "the new certificate does not cover {0}, which the old one covers, and ssl.allow.san.changes is false: \
        issue it for the same hosts, or restart the node"
    )]
    FewerHosts(String),
    /// A handshake that was rehearsed would fail.
    #[error("{0}")]
    Handshake(String),
    #[error("ssl.cipher.suites={0} names no supported cipher suite; klamm supports {1}")]
    CipherSuites(String, String),
    #[error("ssl.principal.mapping.rules: {0}")]
    Rules(#[from] InvalidRules),
    #[error("the certificate authority: {0}")]
    Authority(#[from] rcgen::Error),
    #[error("inconsistent TLS settings: {0}")]
    Settings(#[from] rustls::Error),
}

/// The key exchange groups of a server. A rustls server prefers P-384 if the client supports it, which costs a millisecond per
/// connection and usually another round trip. No known client supports neither of these two.
const SERVER_GROUPS: &[&dyn SupportedKxGroup] = &[kx_group::X25519, kx_group::SECP256R1];
/// In TLS 1.2, a server uses its certificate only if the client lists that curve here.
const CLIENT_GROUPS: &[&dyn SupportedKxGroup] =
    &[kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1, &curves::Secp521r1];

/// The crypto provider, with the configured cipher suites in their order.
fn provider(
    settings: &TlsSettings,
    groups: &[&'static dyn SupportedKxGroup],
) -> Result<Arc<CryptoProvider>, TlsError> {
    #[expect(
        deprecated,
        reason = "aws-lc has post-quantum algorithms as well, and costs minutes of every build"
    )]
    let mut provider = rustls::crypto::ring::default_provider();
    provider.kx_groups = groups.to_vec();
    provider.signature_verification_algorithms = curves::added_to(provider.signature_verification_algorithms);
    let requested = &settings.cipher_suites;
    if requested.is_empty() {
        return Ok(Arc::new(provider));
    }
    // librdkafka separates them by colons.
    let requested: Vec<&str> = requested.iter().flat_map(|names| names.split(':')).collect();
    let name_of = |suite: &rustls::SupportedCipherSuite| suite.suite().as_str().unwrap_or_default();
    let mut known = Vec::new();
    let mut unknown = Vec::new();
    for name in &requested {
        match provider.cipher_suites.iter().find(|suite| plain_name(name_of(suite)) == plain_name(name)) {
            Some(suite) => known.push(*suite),
            None => unknown.push(*name),
        }
    }
    if known.is_empty() {
        let all = provider.cipher_suites.iter().map(|suite| name_of(suite).replace("TLS13_", "TLS_"));
        return Err(TlsError::CipherSuites(requested.join(","), all.collect::<Vec<_>>().join(",")));
    }
    if !unknown.is_empty() {
        warn!("ssl.cipher.suites: klamm does not support {}, and uses the others", unknown.join(", "));
    }
    provider.cipher_suites = known;
    Ok(Arc::new(provider))
}

/// Normalizes the differences between the cipher suite names of Java, OpenSSL and rustls.
fn plain_name(name: &str) -> String {
    let name = name.to_ascii_uppercase().replace('-', "_");
    let name = name.trim_start_matches("TLS13_").trim_start_matches("TLS_").replace("WITH_", "");
    let name = name.replace("AES_", "AES");
    name.strip_suffix("POLY1305_SHA256").map(|start| format!("{start}POLY1305")).unwrap_or(name)
}

fn versions(settings: &TlsSettings) -> Vec<&'static SupportedProtocolVersion> {
    let version = |version: &TlsVersion| match version {
        TlsVersion::V1_2 => &TLS12,
        TlsVersion::V1_3 => &TLS13,
    };
    settings.versions.iter().map(version).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cipher_suites_go_by_the_names_of_java_and_openssl() {
        let suites = |names: &str| {
            let cipher_suites = names.split(',').map(str::to_owned).collect();
            let provider = provider(&TlsSettings { cipher_suites, ..TlsSettings::default() }, SERVER_GROUPS)?;
            let names = provider.cipher_suites.iter().filter_map(|suite| suite.suite().as_str());
            Ok::<_, TlsError>(names.collect::<Vec<_>>().join(","))
        };
        assert_eq!(
            suites(
                "TLS_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_128_CBC_SHA"
            )
            .unwrap(),
            "TLS13_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"
        );
        assert_eq!(
            suites("ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-CHACHA20-POLY1305").unwrap(),
            "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"
        );
        let message = suites("TLS_RSA_WITH_AES_128_CBC_SHA").unwrap_err().to_string();
        assert!(message.contains("TLS_AES_256_GCM_SHA384,"), "{message}");
    }
}
