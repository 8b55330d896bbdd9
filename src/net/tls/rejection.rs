//! Parses certificates, and explains why one is refused, with the `openssl` command that makes an acceptable one.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use klamm_security::certificate::CertificateInfo;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error, OtherError};
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::oid_registry::{
    OID_EC_P256, OID_KEY_TYPE_DSA, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_NIST_EC_P521,
    OID_PKCS1_RSAENCRYPTION, OID_PKCS1_RSASSAPSS, OID_SIG_ED448, OID_SIG_ED25519, Oid,
};
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

pub(super) const SUPPORTED_KEYS: &str = "RSA with 2048 bits or more, P-256, P-384, P-521 or Ed25519";
pub(super) const NEW_KEY: &str =
    "request a certificate for a new key: openssl req -new -newkey rsa:3072 -keyout NEW.key -out NEW.csr";
pub(super) const SIGN_AGAIN: &str =
    "sign it again: openssl x509 -req -in REQUEST.csr -CA CA.pem -CAkey CA.key -sha256 -copy_extensions copy";
/// For a fault in the extensions, which a copy from the request would repeat.
pub(super) const SIGN_WITHOUT_EXTENSIONS: &str = "sign it again with only its host names: echo subjectAltName=DNS:HOST | \
    openssl x509 -req -in REQUEST.csr -CA CA.pem -CAkey CA.key -days 365 -extfile /dev/stdin -out NEW.pem";
const NEW_AUTHORITY: &str = "use another authority: openssl req -x509 -newkey rsa:3072 -keyout CA.key -out CA.pem \
    -addext basicConstraints=critical,CA:TRUE";

/// The sizes whose signatures ring verifies.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
/// The first byte of an uncompressed point on a curve.
const UNCOMPRESSED: u8 = 4;

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Rejection(String);

pub(super) fn because(why: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(Rejection(why)))).into()
}

/// Whether a certificate of the truststore may sign others, by Java's rule. Version 1 has no way to say so.
pub(super) fn may_issue(certificate: &X509Certificate<'_>) -> bool {
    let may_sign = certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.key_cert_sign()));
    certificate.version() == X509Version::V1 || (certificate.is_ca() && may_sign)
}

pub(super) fn rsa_bits(certificate: &X509Certificate<'_>) -> Option<usize> {
    let Ok(PublicKey::RSA(key)) = certificate.public_key().parsed() else { return None };
    Some(8 * key.modulus.iter().skip_while(|byte| **byte == 0).count())
}

/// The type of the certificate's key, unless klamm can verify its signatures.
pub(super) fn unsupported_key(certificate: &X509Certificate<'_>) -> Option<String> {
    let key = certificate.public_key();
    let kind = &key.algorithm.algorithm;
    if *kind == OID_PKCS1_RSAENCRYPTION {
        let bits = rsa_bits(certificate).unwrap_or_default();
        return (!RSA_BITS.contains(&bits)).then(|| format!("RSA with {bits} bits"));
    }
    if *kind == OID_KEY_TYPE_EC_PUBLIC_KEY {
        let Some(curve) = key.algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok()) else {
            return Some("EC with explicit curve parameters".to_owned());
        };
        if ![OID_EC_P256, OID_NIST_EC_P384, OID_NIST_EC_P521].contains(&curve) {
            return Some(format!("EC on the curve {}", name_of(&curve)));
        }
        let is_compressed = key.subject_public_key.data.first() != Some(&UNCOMPRESSED);
        return is_compressed.then(|| "EC with a compressed point".to_owned());
    }
    let known = [(OID_KEY_TYPE_DSA, "DSA"), (OID_PKCS1_RSASSAPSS, "RSA-PSS"), (OID_SIG_ED448, "Ed448")];
    let name =
        known.iter().find(|(id, _)| id == kind).map_or_else(|| name_of(kind), |(_, name)| (*name).to_owned());
    (*kind != OID_SIG_ED25519).then_some(name)
}

fn name_of(id: &Oid<'_>) -> String {
    let number = id.to_id_string();
    // The registry lacks these.
    let name = match number.rsplit_once('.') {
        Some(("1.2.840.10045.4", "1")) => "ECDSA with SHA-1",
        Some(("2.16.840.1.101.3.4.3", "9" | "10" | "11" | "12")) => "ECDSA with SHA-3",
        Some(("2.16.840.1.101.3.4.3", "13" | "14" | "15" | "16")) => "RSA with SHA-3",
        _ => oid2sn(id, oid_registry()).unwrap_or(number.as_str()),
    };
    name.to_owned()
}

/// Translates webpki's verdict on a chain.
pub(super) fn of_chain(
    error: &webpki::Error,
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    trusted: &HashSet<CertificateDer<'static>>,
) -> Error {
    use webpki::Error as Verdict;
    let of_issuer = || unfit_issuer(leaf, intermediates, trusted).map(because);
    match error {
        &Verdict::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }.into()
        }
        &Verdict::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }.into()
        }
        Verdict::InvalidCertValidity => CertificateError::Expired.into(),
        // The version is that of a certificate in the chain that is not trusted itself.
        Verdict::UnknownIssuer | Verdict::UnsupportedCertVersion | Verdict::EndEntityUsedAsCa => {
            of_issuer().unwrap_or_else(|| CertificateError::UnknownIssuer.into())
        }
        Verdict::InvalidSignatureForPublicKey
        | Verdict::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            of_issuer().unwrap_or_else(|| CertificateError::BadSignature.into())
        }
        Verdict::UnsupportedSignatureAlgorithmContext(context) => of_issuer().unwrap_or_else(|| {
            let name = match Oid::from_der(&context.signature_algorithm_id) {
                Ok((_, id)) if id == OID_PKCS1_RSASSAPSS => "RSASSA-PSS with unusual parameters".to_owned(),
                Ok((_, id)) => name_of(&id),
                Err(_) => "an unknown algorithm".to_owned(),
            };
            because(format!("its chain has a signature by {name}, which klamm does not accept; {SIGN_AGAIN}"))
        }),
        Verdict::RequiredEkuNotFoundContext(_) => because(format!(
            "its extended key usage does not allow this role (serverAuth for a listener, clientAuth for a client or a \
            node that connects); {SIGN_WITHOUT_EXTENSIONS}"
        )),
        Verdict::NameConstraintViolation => {
            because("it has a name that the name constraints of its authority do not permit".to_owned())
        }
        Verdict::PathLenConstraintViolated => {
            because("its chain is longer than the pathlen of an authority permits".to_owned())
        }
        Verdict::UnsupportedCriticalExtension => because(format!(
            "its chain has a critical extension that klamm does not support; {SIGN_WITHOUT_EXTENSIONS}"
        )),
        other => because(format!("its chain is invalid ({other})")),
    }
}

/// Follows the issuers by name, and describes the first that cannot be used.
fn unfit_issuer(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    trusted: &HashSet<CertificateDer<'static>>,
) -> Option<String> {
    /// The longest chain that webpki builds.
    const ISSUERS_MAX: usize = 7;
    let candidates =
        trusted.iter().map(|der| (der, true)).chain(intermediates.iter().map(|der| (der, false)));
    let candidates: Vec<_> =
        candidates.filter_map(|(der, is_trusted)| Some((der, parse(der).ok()?, is_trusted))).collect();
    let leaf = parse(leaf).ok()?;
    let mut issued = &leaf;
    for _ in 0..ISSUERS_MAX {
        let (der, issuer, is_trusted) =
            candidates.iter().find(|(_, candidate, _)| candidate.subject() == issued.issuer())?;
        let is_self_signed =
            |certificate: &X509Certificate<'_>| certificate.subject() == certificate.issuer();
        // An unknown root, or another self-signed certificate of the same name, is simply not trusted.
        if is_self_signed(issued) || (is_self_signed(issuer) && !is_trusted) {
            return None;
        }
        let name = CertificateInfo::of(der).ok()?.name;
        if let Some(key) = unsupported_key(issuer) {
            return Some(format!(
                "the key of its issuer {name:?} is {key}, which klamm does not support; {NEW_AUTHORITY}"
            ));
        }
        if !if *is_trusted { may_issue(issuer) } else { issuer.is_ca() } {
            return Some(format!(
                "its issuer {name:?} may not sign certificates, which takes CA:TRUE and the key usage keyCertSign; \
                {NEW_AUTHORITY}"
            ));
        }
        if *is_trusted {
            return None;
        }
        issued = issuer;
    }
    None
}

pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    let (_, parsed) = X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed)
}
