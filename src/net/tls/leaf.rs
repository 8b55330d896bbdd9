//! A peer's certificate, in a form that webpki verifies.
//!
//! Java and OpenSSL accept three kinds of certificates that webpki does not: those of X.509 version 1, those with
//! `CA:TRUE`, and those that name their host only in the common name. Such a certificate is encoded again as version 3,
//! without its basic constraints and with the host as an alternative name. webpki applies all its checks to that copy,
//! and the issuer's signature is verified over the original bytes. Issuers are never rewritten.

use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{self, Decode as _, Encode as _, Reader as _, SliceReader, Tag, TagNumber};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, TrustAnchor,
    UnixTime,
};
use rustls::{CertificateError, Error};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, KeyUsage,
    RequiredEkuNotFoundContext,
};
use x509_parser::prelude::{X509Certificate, X509Version};

use super::rejection::{self, NEW_KEY, SIGN_WITHOUT_EXTENSIONS, parse};

const VERSION_3: &[u8] = b"\xa0\x03\x02\x01\x02";
const BASIC_CONSTRAINTS: &[u8] = b"\x06\x03\x55\x1d\x13";
const ALTERNATIVE_NAMES: &[u8] = b"\x06\x03\x55\x1d\x11";
const ANY_EXTENDED_KEY_USAGE: &[u8] = b"\x55\x1d\x25\x00";
const EXTENSIONS: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };
const DNS_NAME: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(2) };
/// Serial number, signature algorithm, issuer, validity, subject and key.
const FIELDS_OF_VERSION_1: usize = 6;

pub(super) struct Leaf<'a> {
    original: &'a CertificateDer<'a>,
    parsed: X509Certificate<'a>,
    rewritten: Option<Rewritten>,
}

struct Rewritten {
    certificate: CertificateDer<'static>,
    /// Its TBSCertificate, the part that a signature covers.
    body: Vec<u8>,
}

impl<'a> Leaf<'a> {
    /// `host` is the name that the caller has matched with the common name. As an alternative name, it is subject to the
    /// issuers' name constraints.
    pub(super) fn new(original: &'a CertificateDer<'a>, host: Option<&str>) -> Result<Self, Error> {
        let parsed = parse(original)?;
        if let Some(key) = rejection::unsupported_key(&parsed) {
            return Err(rejection::because(format!(
                "its key is {key}, which klamm does not support; {NEW_KEY}"
            )));
        }
        let is_version_1 = parsed.version() == X509Version::V1;
        let rewritten = (is_version_1 || parsed.is_ca() || host.is_some()).then(|| rewrite(original, host));
        let rewritten = rewritten.transpose().map_err(|_| CertificateError::BadEncoding)?;
        Ok(Self { original, parsed, rewritten })
    }

    pub(super) fn original(&self) -> &CertificateDer<'a> {
        self.original
    }

    /// For reading its key and names. Only [`Self::verify_chain`] can check its signature.
    pub(super) fn readable(&self) -> &CertificateDer<'a> {
        self.rewritten.as_ref().map_or(self.original, |rewritten| &rewritten.certificate)
    }

    pub(super) fn has_subject_and_key_of(&self, anchor: &TrustAnchor<'_>) -> bool {
        let own = webpki::anchor_from_trusted_cert(self.original);
        own.is_ok_and(|own| {
            own.subject == anchor.subject && own.subject_public_key_info == anchor.subject_public_key_info
        })
    }

    /// As in Java, the certificate of an authority whose key may only sign certificates does not identify a peer.
    pub(super) fn check_key_usage(&self) -> Result<(), Error> {
        let may_sign = self
            .parsed
            .key_usage()
            .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.digital_signature()));
        if may_sign || !self.parsed.is_ca() {
            return Ok(());
        }
        Err(rejection::because(format!(
            "it is an authority's certificate whose key usage lacks digitalSignature; {SIGN_WITHOUT_EXTENSIONS}"
        )))
    }

    pub(super) fn verify_chain(
        &self,
        anchors: &[TrustAnchor<'_>],
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), webpki::Error> {
        let original = self.parsed.tbs_certificate.as_ref();
        let rewritten = self.rewritten.as_ref().map_or(original, |rewritten| &rewritten.body);
        let wrapped: Vec<_> =
            algorithms.iter().map(|&inner| OverOriginal { inner, rewritten, original }).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> = wrapped.iter().map(|it| it as _).collect();
        EndEntityCert::try_from(self.readable())?
            .verify_for_usage(&algorithms, anchors, intermediates, now, UsageOrAny(usage), None, None)
            .map(drop)
    }
}

/// As in Java, `anyExtendedKeyUsage` allows every role, and so does a certificate without the extension.
struct UsageOrAny(KeyUsage);

impl ExtendedKeyUsageValidator for UsageOrAny {
    fn validate(&self, purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let required: Vec<usize> = self.0.oid_values().collect();
        let mut present = Vec::new();
        for purpose in purposes {
            let purpose = purpose?;
            let id = purpose.to_decoded_oid();
            if id == required || purpose == KeyPurposeId::new(ANY_EXTENDED_KEY_USAGE) {
                return Ok(());
            }
            present.push(id);
        }
        if present.is_empty() {
            return Ok(());
        }
        Err(webpki::Error::RequiredEkuNotFoundContext(RequiredEkuNotFoundContext {
            required: self.0,
            present,
        }))
    }
}

/// Verifies a signature on the rewritten certificate over the bytes that were signed. The rewritten body has no basic
/// constraints, so a peer that sends it as an intermediate certificate gains no issuer.
#[derive(Debug)]
struct OverOriginal<'a> {
    inner: &'a dyn SignatureVerificationAlgorithm,
    rewritten: &'a [u8],
    original: &'a [u8],
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let signed = if message == self.rewritten { self.original } else { message };
        self.inner.verify_signature(key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

fn rewrite(certificate: &[u8], host: Option<&str>) -> der::Result<Rewritten> {
    let malformed = || der::Error::from(der::ErrorKind::Failed);
    let [body, algorithm, signature] = children(certificate)?[..] else { return Err(malformed()) };
    let fields = children(body)?;
    let (fields, extensions) = match fields[..] {
        [VERSION_3, ref fields @ .., last] if fields.len() == FIELDS_OF_VERSION_1 => {
            let [list] = children(last)?[..] else { return Err(malformed()) };
            (fields, children(list)?)
        }
        [VERSION_3, ref fields @ ..] => (fields, Vec::new()),
        ref fields => (fields, Vec::new()),
    };
    if fields.len() != FIELDS_OF_VERSION_1 {
        return Err(malformed());
    }
    let extensions = encode(EXTENSIONS, &rewrite_extensions(&extensions, host)?)?;
    let body = encode(Tag::Sequence, &[VERSION_3, &fields.concat(), &extensions].concat())?;
    let certificate = encode(Tag::Sequence, &[&body, algorithm, signature].concat())?;
    Ok(Rewritten { certificate: certificate.into(), body })
}

fn rewrite_extensions(extensions: &[&[u8]], host: Option<&str>) -> der::Result<Vec<u8>> {
    let mut kept = Vec::new();
    let mut names = Vec::new();
    for extension in extensions {
        match children(extension)?[..] {
            [BASIC_CONSTRAINTS, ..] => {}
            [ALTERNATIVE_NAMES, .., value] if host.is_some() => names.extend(content(content(value)?)?),
            _ => kept.extend(*extension),
        }
    }
    if let Some(host) = host {
        names.extend(encode(DNS_NAME, host.trim_end_matches('.').as_bytes())?);
        let value = encode(Tag::OctetString, &encode(Tag::Sequence, &names)?)?;
        kept.extend(encode(Tag::Sequence, &[ALTERNATIVE_NAMES, &value].concat())?);
    }
    encode(Tag::Sequence, &kept)
}

fn content(element: &[u8]) -> der::Result<&[u8]> {
    Ok(AnyRef::from_der(element)?.value())
}

/// The elements within a DER element, each with its tag and length.
fn children(element: &[u8]) -> der::Result<Vec<&[u8]>> {
    let mut reader = SliceReader::new(content(element)?)?;
    let mut children = Vec::new();
    while !reader.is_finished() {
        children.push(reader.tlv_bytes()?);
    }
    Ok(children)
}

fn encode(tag: Tag, content: &[u8]) -> der::Result<Vec<u8>> {
    AnyRef::new(tag, content)?.to_der()
}
