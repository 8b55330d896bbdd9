//! Keystores and truststores in PEM, PKCS12, JKS or JCEKS. The format is detected from the content.

use klamm_config::{KeyStore, Password, Source, TrustStore};
use klamm_security::certificate::CertificateInfo;
use p12_keystore::error::Error as Pkcs12Error;
use p12_keystore::{CertificateBag, KeyStore as Pkcs12, Pkcs12Archive, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::encrypted_key::{self, DecryptError};
use super::jks::{self, JksError};
use super::pem::{self, Section};
use super::rejection::NEW_KEY;
use super::{ReadFile, TlsError};

/// A private key with its certificate chain, leaf first.
pub(super) struct Identity {
    pub certificates: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
    /// The key's file or configuration key, for messages.
    pub key_location: String,
    /// The same for the certificates.
    pub location: String,
}

impl Identity {
    pub(super) fn holder(&self) -> Result<CertificateInfo, TlsError> {
        let first = self.certificates.first().and_then(|der| CertificateInfo::of(der).ok());
        first.ok_or_else(|| damaged_certificate(&self.location))
    }
}

enum Content {
    Jks(Vec<u8>),
    Pem(Vec<Section>),
    Pkcs12(Vec<u8>),
}

pub(super) fn identity(store: &KeyStore, read: &ReadFile<'_>) -> Result<Identity, TlsError> {
    let (location, content) = open(&store.certificates, "ssl.keystore.certificate.chain", read)?;
    let sections = match content {
        Content::Pkcs12(bytes) => return pkcs12_identity(&bytes, location, store),
        Content::Jks(bytes) => return jks_identity(&bytes, location, store),
        Content::Pem(sections) => sections,
    };
    let certificates = certificates(&sections, &location)?;
    let (key_location, key) = if store.key == store.certificates {
        (location.clone(), private_key(&sections, &location, store)?)
    } else {
        let (key_location, content) = open(&store.key, "ssl.keystore.key", read)?;
        let Content::Pem(sections) = content else {
            return Err(TlsError::Missing { location: key_location, what: "private key in PEM" });
        };
        let key = private_key(&sections, &key_location, store)?;
        (key_location, key)
    };
    Ok(Identity { certificates, key, key_location, location })
}

pub(super) fn authorities(
    store: &TrustStore,
    read: &ReadFile<'_>,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let (location, content) = open(&store.certificates, "ssl.truststore.certificates", read)?;
    let password = store.password.as_ref().map(Password::reveal);
    let trusted = match content {
        Content::Pem(sections) => return certificates(&sections, &location),
        Content::Pkcs12(bytes) => pkcs12_authorities(&bytes, password.unwrap_or_default())
            .map_err(|error| pkcs12_error(&location, "ssl.truststore.password", &error))?,
        // As in Java, a key entry contributes its own certificate, but not the rest of its chain.
        Content::Jks(bytes) => jks::read(&bytes, password)
            .map_err(|error| jks_error(&location, "ssl.truststore.password", &error))?
            .iter()
            .filter_map(|entry| Some(entry.certificates.first()?.to_vec().into()))
            .collect(),
    };
    if trusted.is_empty() {
        return Err(TlsError::Missing { location, what: "trusted certificate" });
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
    Source::Text(Password::new(to_pem(certificates)))
}

fn to_pem(certificates: &[CertificateDer<'_>]) -> String {
    certificates.iter().map(|der| pem::encode("CERTIFICATE", der)).collect()
}

/// The trusted certificates of a truststore in any format, as PEM.
pub fn trusted_as_pem(store: &TrustStore, read: &ReadFile<'_>) -> Result<String, TlsError> {
    Ok(to_pem(&authorities(store, read)?))
}

fn open(source: &Source, key: &str, read: &ReadFile<'_>) -> Result<(String, Content), TlsError> {
    let path = match source {
        Source::Text(text) => return Ok((key.to_owned(), Content::Pem(pem::sections(text.reveal())))),
        Source::File(path) => path,
    };
    let file = path.display().to_string();
    let bytes = read(path).map_err(|error| TlsError::Read { file: file.clone(), error })?;
    if jks::is_keystore(&bytes) {
        return Ok((file, Content::Jks(bytes)));
    }
    if CertificateInfo::of(&bytes).is_ok() {
        let why = format!(
            "it is a certificate in DER; convert it: openssl x509 -inform DER -in {file} -out NEW.pem"
        );
        return Err(unusable(&file, why));
    }
    // DER, as all of PKCS12, begins with a sequence; text does not.
    if bytes.first() == Some(&0x30) {
        return Ok((file, Content::Pkcs12(bytes)));
    }
    let content = Content::Pem(pem::sections(&String::from_utf8_lossy(&bytes)));
    Ok((file, content))
}

fn certificates(sections: &[Section], location: &str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let ours = |section: &&Section| matches!(section.label.as_str(), "CERTIFICATE" | "TRUSTED CERTIFICATE");
    let mut certificates = Vec::new();
    for section in sections.iter().filter(ours) {
        let der = section.der.as_ref().filter(|der| CertificateInfo::of(der).is_ok());
        let der = der.ok_or_else(|| damaged_certificate(location))?;
        certificates.push(CertificateDer::from(der.clone()));
    }
    if certificates.is_empty() {
        return Err(TlsError::Missing { location: location.to_owned(), what: "certificate in PEM" });
    }
    Ok(certificates)
}

fn private_key(
    sections: &[Section],
    location: &str,
    store: &KeyStore,
) -> Result<PrivateKeyDer<'static>, TlsError> {
    let found = sections.iter().find(|section| section.label.ends_with("PRIVATE KEY"));
    let section = found
        .ok_or_else(|| TlsError::Missing { location: location.to_owned(), what: "private key in PEM" })?;
    let der = section.der.as_deref().ok_or_else(|| unusable(location, "its private key is damaged"))?;
    let der = match &section.encryption {
        Some(header) => {
            decrypt(location, store, |password| encrypted_key::traditional(header, der, password))?
        }
        None if section.label == "ENCRYPTED PRIVATE KEY" => {
            decrypt(location, store, |password| encrypted_key::pkcs8(der, password))?
        }
        None => der.to_vec(),
    };
    match section.label.as_str() {
        "PRIVATE KEY" | "ENCRYPTED PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs8(der.into())),
        "RSA PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs1(der.into())),
        "EC PRIVATE KEY" => Ok(PrivateKeyDer::Sec1(der.into())),
        other => Err(unusable(location, format!("klamm does not read a key of type {other}; {NEW_KEY}"))),
    }
}

/// As in Kafka, the keystore's password also serves for a key that has none of its own.
fn decrypt(
    location: &str,
    store: &KeyStore,
    with: impl Fn(&str) -> Result<Vec<u8>, DecryptError>,
) -> Result<Vec<u8>, TlsError> {
    let password = store.key_password.as_ref().or(store.password.as_ref());
    let password = password.ok_or_else(|| unusable(location, "its private key needs ssl.key.password"))?;
    with(password.reveal()).map_err(|error| unusable(location, error.to_string()))
}

fn pkcs12_identity(bytes: &[u8], location: String, store: &KeyStore) -> Result<Identity, TlsError> {
    let password = store.password.as_ref().or(store.key_password.as_ref()).map_or("", Password::reveal);
    let opened = Pkcs12::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Strict)
        .map_err(|error| pkcs12_error(&location, "ssl.keystore.password", &error))?;
    let Some((_, chain)) = opened.private_key_chain() else {
        return Err(TlsError::Missing { location, what: "private key with a certificate" });
    };
    let certificates = chain.certs().iter().map(|certificate| certificate.as_der().to_vec().into()).collect();
    let key = PrivatePkcs8KeyDer::from(chain.key().as_der().to_vec());
    Ok(Identity { certificates, key: key.into(), key_location: location.clone(), location })
}

/// Java trusts the certificates that it has marked, and those of key entries. OpenSSL marks none, but a file without keys
/// can have no other purpose.
fn pkcs12_authorities(bytes: &[u8], password: &str) -> Result<Vec<CertificateDer<'static>>, Pkcs12Error> {
    let archive = Pkcs12Archive::from_pkcs12(bytes, password)?;
    let has_key = |bag: &CertificateBag| {
        let mut ids = archive.keys.iter().filter_map(|key| key.local_key_id.as_ref());
        ids.any(|id| bag.local_key_id.as_deref() == Some(id.as_ref()))
    };
    let trusted = archive.certs.iter().filter(|bag| bag.trusted || archive.keys.is_empty() || has_key(bag));
    Ok(trusted.map(|bag| bag.cert.as_der().to_vec().into()).collect())
}

fn pkcs12_error(location: &str, password_key: &str, error: &Pkcs12Error) -> TlsError {
    let convert = format!(
        "convert it: openssl pkcs12 -legacy -in {location} -out NEW.pem (add -nokeys for a truststore)"
    );
    let why = match error {
        Pkcs12Error::UnpadError | Pkcs12Error::Pkcs5Error(_) => format!(
            "{password_key} does not decrypt all of it. If a key has a password of its own, convert it: keytool \
            -importkeystore -srckeystore {location} -destkeystore NEW.jks -deststoretype JKS"
        ),
        Pkcs12Error::MacError(_) => {
            format!("it cannot be opened as PKCS12 with {password_key}: the password is wrong or missing")
        }
        Pkcs12Error::UnsupportedEncryptionScheme | Pkcs12Error::UnsupportedMacAlgorithm => {
            format!("it is protected by an algorithm that klamm does not support; {convert}")
        }
        error => format!("it is not PKCS12 that klamm can read ({error}); if it is not damaged, {convert}"),
    };
    unusable(location, why)
}

/// Of several keys, that with the first alias is used, as in a PKCS12 keystore.
fn jks_identity(bytes: &[u8], location: String, store: &KeyStore) -> Result<Identity, TlsError> {
    let entries = jks::read(bytes, store.password.as_ref().map(Password::reveal))
        .map_err(|error| jks_error(&location, "ssl.keystore.password", &error))?;
    let keys = entries.iter().filter_map(|entry| Some((entry, entry.encrypted_key?)));
    let Some((entry, key)) = keys.min_by_key(|(entry, _)| entry.alias) else {
        return Err(TlsError::Missing { location, what: "private key with a certificate" });
    };
    let key = decrypt(&location, store, |password| encrypted_key::pkcs8(key, password))?;
    let certificates = entry.certificates.iter().map(|der| der.to_vec().into()).collect();
    Ok(Identity {
        certificates,
        key: PrivateKeyDer::Pkcs8(key.into()),
        key_location: location.clone(),
        location,
    })
}

fn jks_error(location: &str, password_key: &str, error: &JksError) -> TlsError {
    let why = match error {
        JksError::Damaged => "the keystore is damaged".to_owned(),
        JksError::Checksum => format!("{password_key} is wrong, or the keystore was altered"),
        JksError::SecretKey => format!(
            "it contains a secret key, which only Java can read; convert it: keytool -importkeystore -srckeystore \
            {location} -srcstoretype JCEKS -destkeystore NEW.p12"
        ),
    };
    unusable(location, why)
}

fn damaged_certificate(location: &str) -> TlsError {
    unusable(location, "a certificate in it is damaged")
}

pub(super) fn unusable(location: &str, why: impl Into<String>) -> TlsError {
    TlsError::Unusable { location: location.to_owned(), why: why.into() }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testdata/tls");

    fn read(path: &Path) -> std::io::Result<Vec<u8>> {
        std::fs::read(Path::new(DIR).join(path))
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
            ("keytool.p12", "CN=localhost,OU=Brokers,O=klamm"),
            ("openssl.p12", "CN=localhost,O=klamm"),
            ("openssl-trusted.p12", "CN=localhost,O=klamm"),
            ("openssl.pem", "CN=localhost,O=klamm"),
        ] {
            let store =
                TrustStore { certificates: file(certificates), password: Some(Password::new("sesame")) };
            assert_eq!(holder(&authorities(&store, &read).unwrap()), name);
        }
    }

    #[test]
    fn an_unreadable_store_is_reported_with_the_remedy_and_without_a_password() {
        for (certificates, key, password, word) in [
            ("keytool.jks", "keytool.jks", "secret", "ssl.keystore.password is wrong"),
            ("keytool.p12", "keytool.p12", "secret", "ssl.keystore.password"),
            ("openssl.pem", "encrypted.pem", "secret", "ssl.key.password does not decrypt"),
            ("openssl.pem", "openssl.pem", "secret", "openssl.pem has no private key"),
            ("README.md", "README.md", "secret", "README.md has no certificate"),
            ("none.pem", "none.pem", "secret", "cannot read none.pem"),
        ] {
            let message = identity(&key_store(certificates, key, password), &read).err().unwrap().to_string();
            assert!(message.contains(word) && !message.contains("secret"), "{certificates}: {message}");
        }
    }
}
