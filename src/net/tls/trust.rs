//! Certificate verification. As in Java, a certificate that is itself in the truststore needs no trusted issuer, and
//! one without subject alternative names is matched by its common name.

use std::collections::HashSet;
use std::sync::Arc;

use klamm_config::{ClientAuth, ServerVerification};
use klamm_security::certificate::CertificateInfo;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};

use super::TlsError;

#[derive(Debug)]
pub(super) struct Trust {
    authorities: Arc<RootCertStore>,
    /// The same certificates as DER.
    known: HashSet<Vec<u8>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>, provider: &CryptoProvider) -> Self {
        let known = certificates.iter().map(|certificate| certificate.to_vec()).collect();
        let mut authorities = RootCertStore::empty();
        // The system's truststore may contain unusable certificates.
        authorities.add_parsable_certificates(certificates);
        let algorithms = provider.signature_verification_algorithms;
        Self { authorities: Arc::new(authorities), known, algorithms }
    }

    /// Whether the certificate itself is in the truststore. It must still be within its validity period.
    fn knows(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> Result<bool, Error> {
        if !self.known.contains(certificate.as_ref()) {
            return Ok(false);
        }
        let (from, until) = holder(certificate)?.valid;
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        match now {
            now if now < from => Err(CertificateError::NotValidYet.into()),
            now if now > until => Err(CertificateError::Expired.into()),
            _ => Ok(true),
        }
    }
}

/// Parses a certificate. Versions before 3, which older `openssl x509 -req` creates by default, are rejected.
pub(super) fn holder(certificate: &CertificateDer<'_>) -> Result<CertificateInfo, Error> {
    let holder = CertificateInfo::of(certificate).map_err(|_| CertificateError::BadEncoding)?;
    if holder.is_current_version {
        return Ok(holder);
    }
    let why = "the certificate is X.509 version 1, which is not supported; sign it again with \
        extensions (openssl x509 -req -extfile FILE)";
    Err(Error::General(why.to_owned()))
}

#[derive(Debug)]
pub(super) struct ServerTrust {
    pub trust: Trust,
    pub check: ServerVerification,
}

impl ServerCertVerifier for ServerTrust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.check == ServerVerification::Nothing {
            return Ok(ServerCertVerified::assertion());
        }
        let holder = holder(certificate)?;
        let parsed = ParsedCertificate::try_from(certificate)?;
        if !self.trust.knows(certificate, now)? {
            let (authorities, algorithms) = (&self.trust.authorities, self.trust.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(&parsed, authorities, intermediates, now, algorithms)?;
        }
        if self.check == ServerVerification::Name && !is_common_name(&holder, name) {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.trust.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.trust.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// Whether the certificate names no hosts, and is for this one by its common name.
fn is_common_name(holder: &CertificateInfo, name: &ServerName<'_>) -> bool {
    if holder.names_hosts {
        return false;
    }
    let (ServerName::DnsName(host), Some(common)) = (name, &holder.common_name) else { return false };
    let host = host.as_ref();
    match common.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        None => common.eq_ignore_ascii_case(host),
    }
}

#[derive(Debug)]
pub(super) struct ClientTrust {
    trust: Trust,
    by_authority: Arc<dyn ClientCertVerifier>,
}

impl ClientTrust {
    pub(super) fn new(
        trust: Trust,
        auth: ClientAuth,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<Self>, TlsError> {
        let authorities = Arc::clone(&trust.authorities);
        let builder = WebPkiClientVerifier::builder_with_provider(authorities, Arc::clone(provider));
        let builder = if auth == ClientAuth::Required { builder } else { builder.allow_unauthenticated() };
        let by_authority = builder.build().map_err(|error| TlsError::Unusable {
            place: "the truststore".to_owned(),
            why: error.to_string(),
        })?;
        Ok(Arc::new(Self { trust, by_authority }))
    }
}

impl ClientCertVerifier for ClientTrust {
    fn client_auth_mandatory(&self) -> bool {
        self.by_authority.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.by_authority.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        holder(certificate)?;
        if self.trust.knows(certificate, now)? {
            return Ok(ClientCertVerified::assertion());
        }
        self.by_authority.verify_client_cert(certificate, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_authority.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_authority.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_authority.supported_verify_schemes()
    }
}
