//! Turns a keystore's private key into one that signs handshakes, and checks that it belongs to its certificate.

use std::sync::Arc;

use p521::ecdsa::signature::Signer as _;
use pkcs8::{DecodePrivateKey as _, EncodePrivateKey as _};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use super::TlsError;
use super::rejection::{NEW_KEY, parse, rsa_bits, unsupported_key};
use super::stores::{Identity, unusable};

/// The sizes that ring signs with.
const RSA_BITS: [usize; 3] = [2048, 3072, 4096];

pub(super) fn certified(
    identity: Identity,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, TlsError> {
    let Identity { certificates, key, key_location, location } = identity;
    let leaf = certificates.first().and_then(|der| parse(der).ok());
    let leaf = leaf.ok_or_else(|| TlsError::Missing { location: location.clone(), what: "certificate" })?;
    let Some(key) = load(&key, provider) else {
        let odd_size = rsa_bits(&leaf).filter(|bits| !RSA_BITS.contains(bits));
        let why = match unsupported_key(&leaf).or(odd_size.map(|bits| format!("RSA with {bits} bits"))) {
            Some(kind) => format!("its key is {kind}, which klamm does not support; {NEW_KEY}"),
            None => format!(
                "its private key is damaged, or has parameters that klamm does not support; {NEW_KEY}"
            ),
        };
        return Err(unusable(&key_location, why));
    };
    if key.public_key().as_deref() != Some(leaf.public_key().raw) {
        return Err(match unsupported_key(&leaf) {
            Some(kind) => {
                unusable(&location, format!("its key is {kind}, which klamm does not support; {NEW_KEY}"))
            }
            None => TlsError::Mismatch { key: key_location, certificate: location },
        });
    }
    Ok(Arc::new(CertifiedKey::new(certificates, key).into()))
}

fn load(key: &PrivateKeyDer<'static>, provider: &CryptoProvider) -> Option<Arc<dyn SigningKey>> {
    macro_rules! on_curve {
        ($curve:ident) => {
            match key {
                PrivateKeyDer::Sec1(_) => $curve::SecretKey::from_sec1_der(key.secret_der()).ok(),
                _ => $curve::SecretKey::from_pkcs8_der(key.secret_der()).ok(),
            }
        };
    }
    let by_ring = |key| provider.key_provider.load_private_key(key).ok();
    // ring needs the public key within an EC key. Java omits it, and encoding the key again adds it.
    let completed = || {
        let p256 = on_curve!(p256).map(|key| key.to_pkcs8_der());
        let document = p256.or_else(|| on_curve!(p384).map(|key| key.to_pkcs8_der()))?.ok()?;
        by_ring(PrivateKeyDer::Pkcs8(document.as_bytes().to_vec().into()))
    };
    let p521 = || on_curve!(p521).map(|key| Arc::new(P521Key(Arc::new(key.into()))) as _);
    by_ring(key.clone_key()).or_else(completed).or_else(p521)
}

#[derive(Debug, Clone)]
struct P521Key(Arc<p521::ecdsa::SigningKey>);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(public_key_to_spki(&alg_id::ECDSA_P521, self.0.verifying_key().to_sec1_point(false)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: p521::ecdsa::DerSignature =
            self.0.try_sign(message).map_err(|error| Error::General(error.to_string()))?;
        Ok(signature.as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
