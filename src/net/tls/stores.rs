//! Keystores and truststores in PEM or PKCS12. The format is detected from the content.

use klamm_config::{KeyStore, Password, Source, TrustStore};
use klamm_security::certificate::CertificateInfo;
use p12_keystore::{KeyStore as Pkcs12, Pkcs12Archive, Pkcs12ImportPolicy};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::pem::{self, Section};
use super::{ReadFile, TlsError};

/// How a keystore of Java's own format begins.
const JKS: &[u8] = b"\xfe\xed\xfe\xed";

/// A private key with its certificate chain, leaf first.
pub(super) struct Identity {
    pub certificates: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
    /// The key's file or configuration key, for messages.
    pub key_place: String,
    /// The same for the certificates.
    pub place: String,
}

enum Content {
    Pem(Vec<Section>),
    Pkcs12(Vec<u8>),
}

pub(super) fn identity(store: &KeyStore, read: &ReadFile<'_>) -> Result<Identity, TlsError> {
    let (place, content) = open(&store.certificates, "ssl.keystore.certificate.chain", read)?;
    let sections = match content {
        Content::Pkcs12(bytes) => return unpack(&bytes, place, store),
        Content::Pem(sections) => sections,
    };
    let certificates = certificates(&sections, &place)?;
    let (key_place, key) = if store.key == store.certificates {
        (place.clone(), private_key(&sections, &place, store)?)
    } else {
        let (key_place, content) = open(&store.key, "ssl.keystore.key", read)?;
        let Content::Pem(sections) = content else {
            return Err(TlsError::Missing { place: key_place, what: "private key in PEM" });
        };
        let key = private_key(&sections, &key_place, store)?;
        (key_place, key)
    };
    Ok(Identity { certificates, key, key_place, place })
}

pub(super) fn authorities(
    store: &TrustStore,
    read: &ReadFile<'_>,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let (place, content) = open(&store.certificates, "ssl.truststore.certificates", read)?;
    let bytes = match content {
        Content::Pem(sections) => return certificates(&sections, &place),
        Content::Pkcs12(bytes) => bytes,
    };
    let password = store.password.as_ref().map_or("", Password::reveal);
    let archive = Pkcs12Archive::from_pkcs12(&bytes, password)
        .map_err(|error| locked(&place, "ssl.truststore.password", error))?;
    // Java marks trusted certificates. OpenSSL does not, but a file without keys can have no other purpose.
    let is_trusted = |trusted: bool| trusted || archive.keys.is_empty();
    let trusted = archive.certs.iter().filter(|bag| is_trusted(bag.trusted));
    let trusted: Vec<_> = trusted.map(|bag| CertificateDer::from(bag.cert.as_der().to_vec())).collect();
    if trusted.is_empty() {
        return Err(TlsError::Missing { place, what: "trusted certificate" });
    }
    Ok(trusted)
}

/// A key store that holds `identity` itself, unencrypted.
pub(super) fn inline_key_store(identity: &Identity) -> KeyStore {
    let label = match identity.key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    let key = Source::Text(Password::new(pem::encode(label, identity.key.secret_der())));
    KeyStore { certificates: inline(&identity.certificates), key, password: None, key_password: None }
}

pub(super) fn inline_trust_store(authorities: &[CertificateDer<'_>]) -> TrustStore {
    TrustStore { certificates: inline(authorities), password: None }
}

fn inline(certificates: &[CertificateDer<'_>]) -> Source {
    let text: String = certificates.iter().map(|der| pem::encode("CERTIFICATE", der)).collect();
    Source::Text(Password::new(text))
}

fn open(source: &Source, key: &str, read: &ReadFile<'_>) -> Result<(String, Content), TlsError> {
    let path = match source {
        Source::Text(text) => return Ok((key.to_owned(), Content::Pem(pem::sections(text.reveal())))),
        Source::File(path) => path,
    };
    let file = path.display().to_string();
    let bytes = read(path).map_err(|error| TlsError::Read { file: file.clone(), error })?;
    if bytes.starts_with(JKS) {
        return Err(TlsError::Jks { file });
    }
    // DER, as all of PKCS12, begins with a sequence; text does not.
    if bytes.first() == Some(&0x30) {
        return Ok((file, Content::Pkcs12(bytes)));
    }
    let content = Content::Pem(pem::sections(&String::from_utf8_lossy(&bytes)));
    Ok((file, content))
}

fn certificates(sections: &[Section], place: &str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let ours = |section: &&Section| matches!(section.label.as_str(), "CERTIFICATE" | "TRUSTED CERTIFICATE");
    let mut certificates = Vec::new();
    for section in sections.iter().filter(ours) {
        let unusable = || TlsError::Unusable {
            place: place.to_owned(),
            why: "a certificate in it is damaged".to_owned(),
        };
        let der = section.der.as_ref().filter(|der| CertificateInfo::of(der).is_ok()).ok_or_else(unusable)?;
        certificates.push(CertificateDer::from(der.clone()));
    }
    if certificates.is_empty() {
        return Err(TlsError::Missing { place: place.to_owned(), what: "certificate in PEM" });
    }
    Ok(certificates)
}

fn private_key(
    sections: &[Section],
    place: &str,
    store: &KeyStore,
) -> Result<PrivateKeyDer<'static>, TlsError> {
    let unusable = |why: &str| TlsError::Unusable { place: place.to_owned(), why: why.to_owned() };
    let found = sections.iter().find(|section| section.label.ends_with("PRIVATE KEY"));
    let section =
        found.ok_or_else(|| TlsError::Missing { place: place.to_owned(), what: "private key in PEM" })?;
    let der = section.der.clone().ok_or_else(|| {
        unusable(
            "its private key is damaged, or encrypted in a format that klamm does not read; 'openssl pkcs8 -topk8 \
            -in OLD -out NEW' converts it",
        )
    })?;
    match section.label.as_str() {
        "PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs8(der.into())),
        "RSA PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs1(der.into())),
        "EC PRIVATE KEY" => Ok(PrivateKeyDer::Sec1(der.into())),
        "ENCRYPTED PRIVATE KEY" => {
            let password = store.key_password.as_ref().or(store.password.as_ref());
            let password = password.ok_or_else(|| unusable("its private key needs ssl.key.password"))?;
            let opened = EncryptedPrivateKeyInfoRef::try_from(&*der)
                .and_then(|encrypted| encrypted.decrypt(password.reveal().as_bytes()));
            let opened = opened.map_err(|_| unusable("ssl.key.password does not decrypt its private key"))?;
            Ok(PrivateKeyDer::Pkcs8(opened.as_bytes().to_vec().into()))
        }
        other => Err(unusable(&format!("klamm does not read a key of type {other}"))),
    }
}

fn unpack(bytes: &[u8], place: String, store: &KeyStore) -> Result<Identity, TlsError> {
    let password = store.password.as_ref().or(store.key_password.as_ref()).map_or("", Password::reveal);
    let opened = Pkcs12::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Strict)
        .map_err(|error| locked(&place, "ssl.keystore.password", error))?;
    let Some((_, chain)) = opened.private_key_chain() else {
        return Err(TlsError::Missing { place, what: "private key with a certificate" });
    };
    let certificates = chain.certs().iter().map(|certificate| certificate.as_der().to_vec().into()).collect();
    let key = PrivatePkcs8KeyDer::from(chain.key().as_der().to_vec());
    Ok(Identity { certificates, key: key.into(), key_place: place.clone(), place })
}

fn locked(place: &str, key: &str, error: impl std::fmt::Display) -> TlsError {
    let why = format!("it cannot be opened as PKCS12 with {key}: {error}");
    TlsError::Unusable { place: place.to_owned(), why }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testdata/tls");

    fn read(path: &Path) -> std::io::Result<Vec<u8>> {
        std::fs::read(Path::new(FOLDER).join(path))
    }

    fn file(name: &str) -> Source {
        Source::File(name.into())
    }

    fn key_store(certificates: &str, key: &str, password: &str) -> KeyStore {
        let password = Some(Password::new(password));
        KeyStore { certificates: file(certificates), key: file(key), password, key_password: None }
    }

    fn holder(certificates: &[CertificateDer<'static>]) -> String {
        CertificateInfo::of(&certificates[0]).unwrap().name
    }

    #[test]
    fn keystores_of_java_and_openssl_are_read() {
        for (certificates, key, name) in [
            ("keytool.p12", "keytool.p12", "CN=localhost,OU=Brokers,O=klamm"),
            ("openssl.p12", "openssl.p12", "CN=localhost,O=klamm"),
            ("legacy.p12", "legacy.p12", "CN=localhost,O=klamm"),
            ("openssl.pem", "encrypted.pem", "CN=localhost,O=klamm"),
            ("version1.pem", "version1.pem", "CN=localhost"),
        ] {
            let identity = identity(&key_store(certificates, key, "sesame"), &read).unwrap();
            assert_eq!((holder(&identity.certificates).as_str(), identity.certificates.len()), (name, 1));
        }
        for (certificates, name) in [
            ("trusted.p12", "CN=localhost,OU=Brokers,O=klamm"),
            ("openssl-trusted.p12", "CN=localhost,O=klamm"),
            ("openssl.pem", "CN=localhost,O=klamm"),
        ] {
            let store =
                TrustStore { certificates: file(certificates), password: Some(Password::new("sesame")) };
            assert_eq!(holder(&authorities(&store, &read).unwrap()), name);
        }
    }

    #[test]
    fn what_cannot_be_read_is_said_with_the_remedy_and_without_a_password() {
        for (certificates, key, password, word) in [
            ("keytool.jks", "keytool.jks", "sesame", "keytool -importkeystore -srckeystore keytool.jks"),
            ("keytool.p12", "keytool.p12", "secret", "ssl.keystore.password"),
            ("openssl.pem", "encrypted.pem", "secret", "ssl.key.password does not decrypt"),
            ("openssl.pem", "openssl.pem", "secret", "openssl.pem has no private key"),
            ("README.md", "README.md", "secret", "README.md has no certificate"),
            ("none.pem", "none.pem", "secret", "cannot read none.pem"),
        ] {
            let said = identity(&key_store(certificates, key, password), &read).err().unwrap().to_string();
            assert!(said.contains(word) && !said.contains("secret"), "{certificates}: {said}");
        }
        let store = TrustStore { certificates: file("keytool.p12"), password: Some(Password::new("sesame")) };
        let said = authorities(&store, &read).unwrap_err().to_string();
        assert!(said.contains("no trusted certificate"), "a keystore is no truststore: {said}");
    }
}
