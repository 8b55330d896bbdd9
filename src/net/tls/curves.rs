//! The elliptic curve algorithms that ring lacks, from RustCrypto: P-521, and ECDSA with SHA-512. All others stay with
//! ring, which is faster.

use std::sync::OnceLock;

use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use p521::elliptic_curve::sec1::ToSec1Point as _;
use ring::digest::{self, SHA256, SHA384, SHA512};
use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup, WebPkiSupportedAlgorithms};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};
use rustls::{Error, NamedGroup, PeerMisbehaved, SignatureScheme};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
struct Ecdsa {
    curve: Curve,
    hash: &'static digest::Algorithm,
    id: AlgorithmIdentifier,
    /// In TLS 1.2 a scheme fixes only the hash. In TLS 1.3 it also fixes the curve, and rustls takes its first algorithm.
    scheme: SignatureScheme,
}

static ADDED: [Ecdsa; 5] = {
    use SignatureScheme::{ECDSA_NISTP256_SHA256, ECDSA_NISTP384_SHA384, ECDSA_NISTP521_SHA512};
    [
        Ecdsa { curve: Curve::P521, hash: &SHA512, id: alg_id::ECDSA_SHA512, scheme: ECDSA_NISTP521_SHA512 },
        Ecdsa { curve: Curve::P384, hash: &SHA512, id: alg_id::ECDSA_SHA512, scheme: ECDSA_NISTP521_SHA512 },
        Ecdsa { curve: Curve::P256, hash: &SHA512, id: alg_id::ECDSA_SHA512, scheme: ECDSA_NISTP521_SHA512 },
        Ecdsa { curve: Curve::P521, hash: &SHA384, id: alg_id::ECDSA_SHA384, scheme: ECDSA_NISTP384_SHA384 },
        Ecdsa { curve: Curve::P521, hash: &SHA256, id: alg_id::ECDSA_SHA256, scheme: ECDSA_NISTP256_SHA256 },
    ]
};

/// ring's algorithms, followed by these.
pub(super) fn added_to(ring: WebPkiSupportedAlgorithms) -> WebPkiSupportedAlgorithms {
    static ALGORITHMS: OnceLock<WebPkiSupportedAlgorithms> = OnceLock::new();
    *ALGORITHMS.get_or_init(|| {
        let all = ring.all.iter().copied().chain(ADDED.iter().map(|ecdsa| ecdsa as Algorithm));
        let schemes = ring.mapping.iter().copied().chain([(SignatureScheme::ECDSA_NISTP521_SHA512, &[][..])]);
        let mapping = schemes.map(|(scheme, of_ring)| {
            let added = ADDED.iter().filter(|ecdsa| ecdsa.scheme == scheme).map(|ecdsa| ecdsa as Algorithm);
            (scheme, &*Vec::leak(of_ring.iter().copied().chain(added).collect()))
        });
        WebPkiSupportedAlgorithms { all: Vec::leak(all.collect()), mapping: Vec::leak(mapping.collect()) }
    })
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.hash, message);
        macro_rules! verify_on {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    key.verify_prehash(hash.as_ref(), &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let verified = match self.curve {
            Curve::P256 => verify_on!(p256),
            Curve::P384 => verify_on!(p384),
            Curve::P521 => verify_on!(p521),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.curve {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}

/// Ephemeral Diffie-Hellman on P-521.
#[derive(Debug)]
pub(super) struct Secp521r1;

struct Exchange {
    secret: p521::SecretKey,
    public: p521::Sec1Point,
}

impl SupportedKxGroup for Secp521r1 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let mut bytes = p521::FieldBytes::default();
        SystemRandom::new().fill(&mut bytes).map_err(|_| Error::FailedToGetRandomBytes)?;
        // 521 of the 528 bits. They exceed the group's order with a probability of 2^-262.
        bytes[0] &= 1;
        let secret = p521::SecretKey::from_bytes(&bytes).map_err(|_| Error::FailedToGetRandomBytes)?;
        let public = secret.public_key().to_sec1_point(false);
        Ok(Box::new(Exchange { secret, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        // TLS allows only uncompressed points.
        let point = p521::PublicKey::from_sec1_bytes(peer).ok().filter(|_| peer.len() == self.public.len());
        let point = point.ok_or(PeerMisbehaved::InvalidKeyShare)?;
        let shared = p521::ecdh::diffie_hellman(self.secret.to_nonzero_scalar(), point.as_affine());
        Ok(SharedSecret::from(&shared.raw_secret_bytes()[..]))
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_bytes()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
