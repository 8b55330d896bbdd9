//! Certificate verification. As in Java, a certificate that is itself in the truststore needs no trusted issuer, and
//! one without subject alternative names is matched by its common name.

use std::collections::HashSet;

use klamm_config::{ClientAuth, ServerVerification};
use klamm_security::certificate::CertificateInfo;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::KeyUsage;

use super::leaf::Leaf;
use super::rejection::{self, may_issue, parse};

#[derive(Debug)]
pub(super) struct Trust {
    /// Those certificates of the truststore that may sign others.
    authorities: Vec<TrustAnchor<'static>>,
    /// The others, which vouch only for their own subject and key.
    peers: Vec<TrustAnchor<'static>>,
    known: HashSet<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>, provider: &CryptoProvider) -> Self {
        let mut authorities = Vec::new();
        let mut peers = Vec::new();
        for der in &certificates {
            // The system's truststore may contain unusable certificates.
            let (Ok(anchor), Ok(parsed)) = (webpki::anchor_from_trusted_cert(der), parse(der)) else {
                continue;
            };
            if may_issue(&parsed) { &mut authorities } else { &mut peers }.push(anchor.to_owned());
        }
        let algorithms = provider.signature_verification_algorithms;
        Self { authorities, peers, known: certificates.into_iter().collect(), algorithms }
    }

    pub(super) fn certificates(&self) -> Vec<CertificateDer<'static>> {
        self.known.iter().cloned().collect()
    }

    fn verify(
        &self,
        leaf: &Leaf<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.known.contains(&leaf.original().clone().into_owned()) {
            return check_validity(&holder(leaf.original())?, now);
        }
        leaf.check_key_usage()?;
        let verify = |anchors| leaf.verify_chain(anchors, intermediates, usage, now, self.algorithms.all);
        let Err(error) = verify(&self.authorities) else { return Ok(()) };
        // A self-signed certificate that was renewed with its old key stays trusted.
        let own = self.peers.iter().find(|peer| leaf.has_subject_and_key_of(peer));
        if own.is_some_and(|own| verify(std::slice::from_ref(own)).is_ok()) {
            return Ok(());
        }
        Err(rejection::of_chain(&error, leaf.original(), intermediates, &self.known))
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, Leaf::new(certificate, None)?.readable(), signed, &self.algorithms)
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, Leaf::new(certificate, None)?.readable(), signed, &self.algorithms)
    }
}

fn holder(certificate: &CertificateDer<'_>) -> Result<CertificateInfo, Error> {
    CertificateInfo::of(certificate).map_err(|_| CertificateError::BadEncoding.into())
}

fn check_validity(holder: &CertificateInfo, now: UnixTime) -> Result<(), Error> {
    let (from, until) = holder.valid;
    match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
        now if now < from => Err(CertificateError::NotValidYet.into()),
        now if now > until => Err(CertificateError::Expired.into()),
        _ => Ok(()),
    }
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
        let checks_name = self.check == ServerVerification::Name;
        let holder = holder(certificate)?;
        let by_common_name = host_by_common_name(&holder, name).filter(|_| checks_name);
        let leaf = Leaf::new(certificate, by_common_name)?;
        self.trust.verify(&leaf, intermediates, KeyUsage::server_auth(), now)?;
        if checks_name {
            verify_server_name(&ParsedCertificate::try_from(leaf.readable())?, name)
                .map_err(|error| with_common_name(error, &holder))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// rustls lists only the alternative names for which a certificate is valid.
fn with_common_name(mut error: Error, holder: &CertificateInfo) -> Error {
    if let Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }) = &mut error
        && let Some(common) = holder.common_name.as_ref().filter(|_| !holder.names_hosts)
    {
        presented.push(format!(
            "its common name {common:?}, which counts as a DNS name and never as an IP address"
        ));
    }
    error
}

/// The host, if the certificate names no hosts and is for this one by its common name.
fn host_by_common_name<'a>(holder: &CertificateInfo, name: &'a ServerName<'_>) -> Option<&'a str> {
    let (ServerName::DnsName(host), Some(common)) = (name, &holder.common_name) else { return None };
    let host = host.as_ref();
    let matches = match common.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        None => common.eq_ignore_ascii_case(host),
    };
    (matches && !holder.names_hosts).then_some(host)
}

#[derive(Debug)]
pub(super) struct ClientTrust {
    trust: Trust,
    auth: ClientAuth,
    /// A Java client presents a certificate only if one of these has issued it.
    issuers: Vec<DistinguishedName>,
}

impl ClientTrust {
    pub(super) fn new(trust: Trust, auth: ClientAuth) -> Self {
        let anchors = trust.authorities.iter().chain(&trust.peers);
        let issuers = anchors.map(|anchor| DistinguishedName::in_sequence(&anchor.subject)).collect();
        Self { trust, auth, issuers }
    }
}

impl ClientCertVerifier for ClientTrust {
    fn client_auth_mandatory(&self) -> bool {
        self.auth == ClientAuth::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        holder(certificate)?;
        self.trust.verify(&Leaf::new(certificate, None)?, intermediates, KeyUsage::client_auth(), now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
