//! The `ssl.*` settings of a listener, of a node's connections to it, and of a client. Files are named here and read
//! elsewhere.

use std::path::PathBuf;

use super::error::ConfigError;
use super::layers::BrokerLayers;
use super::listeners::{Listener, SecurityProtocol};
use super::password::Password;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Source {
    /// PEM text in the configuration itself.
    Text(Password),
    /// A file in any supported format.
    File(PathBuf),
}

/// A private key and its certificate chain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyStore {
    pub certificates: Source,
    pub key: Source,
    /// `ssl.keystore.password`
    pub password: Option<Password>,
    /// `ssl.key.password`
    pub key_password: Option<Password>,
}

/// The trusted certificate authorities.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrustStore {
    pub certificates: Source,
    /// `ssl.truststore.password`
    pub password: Option<Password>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TlsVersion {
    V1_2,
    V1_3,
}

/// What a client verifies in the server's certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ServerVerification {
    /// The chain and the host name.
    #[default]
    Name,
    /// Only the chain (`ssl.endpoint.identification.algorithm=`).
    Authority,
    /// Nothing (librdkafka's `enable.ssl.certificate.verification=false`).
    Nothing,
}

/// `ssl.client.auth`
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClientAuth {
    #[default]
    None,
    /// A certificate is optional, but must be valid if presented.
    Requested,
    Required,
}

/// The settings that clients and servers share.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsSettings {
    pub key_store: Option<KeyStore>,
    /// Without one, clients trust the system's certificate authorities.
    pub trust_store: Option<TrustStore>,
    /// `ssl.enabled.protocols`
    pub versions: Vec<TlsVersion>,
    /// `ssl.cipher.suites`, by Java's names; empty enables all.
    pub cipher_suites: Vec<String>,
    pub server_check: ServerVerification,
}

/// TLS on one listener, and on this node's connections to listeners with that name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListenerTls {
    pub settings: TlsSettings,
    pub client_auth: ClientAuth,
    /// `ssl.principal.mapping.rules`; `None` with SASL, where the certificate does not determine the principal.
    pub principal_rules: Option<String>,
    /// `ssl.allow.dn.changes`
    pub allow_dn_changes: bool,
    /// `ssl.allow.san.changes`
    pub allow_san_changes: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InvalidTlsSetting {
    pub key: &'static str,
    pub why: String,
}

impl Default for TlsSettings {
    fn default() -> Self {
        Self {
            key_store: None,
            trust_store: None,
            versions: vec![TlsVersion::V1_2, TlsVersion::V1_3],
            cipher_suites: Vec::new(),
            server_check: ServerVerification::default(),
        }
    }
}

impl TlsSettings {
    /// Reads the keys that brokers and clients share; `value` returns the text of a key that is set.
    pub fn read(value: impl Fn(&str) -> Option<String>) -> Result<Self, InvalidTlsSetting> {
        let text = |key: &str| value(key).filter(|text| !text.trim().is_empty());
        let password = |key: &str| text(key).map(Password::new);
        check_store_type("ssl.keystore.type", text("ssl.keystore.type"))?;
        check_store_type("ssl.truststore.type", text("ssl.truststore.type"))?;
        let key_store = key_store(&text, &password)?;
        let file = text("ssl.truststore.location").map(|path| Source::File(path.into()));
        let trusted = password("ssl.truststore.certificates").map(Source::Text);
        if file.is_some() && trusted.is_some() {
            return Err(invalid_setting(
                "ssl.truststore.certificates",
                "ssl.truststore.location is also set; set only one",
            ));
        }
        let trust_store = file
            .or(trusted)
            .map(|certificates| TrustStore { certificates, password: password("ssl.truststore.password") });
        let server_check = match value("ssl.endpoint.identification.algorithm") {
            None => ServerVerification::Name,
            Some(text) if text.trim().is_empty() => ServerVerification::Authority,
            Some(text) if text.trim().eq_ignore_ascii_case("https") => ServerVerification::Name,
            Some(_) => {
                let why = "expected https";
                return Err(invalid_setting("ssl.endpoint.identification.algorithm", why));
            }
        };
        let cipher_suites = text("ssl.cipher.suites").map(|text| items(&text)).unwrap_or_default();
        let versions = match text("ssl.enabled.protocols") {
            Some(text) => versions(&text)?,
            None => Self::default().versions,
        };
        Ok(Self { key_store, trust_store, versions, cipher_suites, server_check })
    }

    /// The files that the settings refer to, without duplicates.
    pub fn files(&self) -> Vec<PathBuf> {
        let of_keys = self.key_store.iter().flat_map(|store| [&store.certificates, &store.key]);
        let sources = of_keys.chain(self.trust_store.iter().map(|store| &store.certificates));
        let mut files: Vec<PathBuf> = Vec::new();
        for source in sources {
            if let Source::File(path) = source
                && !files.contains(path)
            {
                files.push(path.clone());
            }
        }
        files
    }
}

fn invalid_setting(key: &'static str, why: &str) -> InvalidTlsSetting {
    InvalidTlsSetting { key, why: why.to_owned() }
}

fn check_store_type(key: &'static str, given: Option<String>) -> Result<(), InvalidTlsSetting> {
    let is_known = |given: String| {
        ["JCEKS", "JKS", "PEM", "PKCS12"].iter().any(|name| name.eq_ignore_ascii_case(given.trim()))
    };
    if given.is_none_or(is_known) {
        Ok(())
    } else {
        Err(invalid_setting(key, "klamm supports only JKS, JCEKS, PEM and PKCS12"))
    }
}

fn items(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

fn key_store(
    text: &impl Fn(&str) -> Option<String>,
    password: &impl Fn(&str) -> Option<Password>,
) -> Result<Option<KeyStore>, InvalidTlsSetting> {
    const KEY: &str = "ssl.keystore.key";
    const CHAIN: &str = "ssl.keystore.certificate.chain";
    let file = text("ssl.keystore.location").map(|path| Source::File(path.into()));
    let (certificates, key) = match (file, password(CHAIN), password(KEY)) {
        (None, None, None) => return Ok(None),
        (Some(file), None, None) => (file.clone(), file),
        (None, Some(chain), Some(key)) => (Source::Text(chain), Source::Text(key)),
        (Some(_), _, _) => {
            return Err(invalid_setting(
                "ssl.keystore.location",
                "ssl.keystore.key or ssl.keystore.certificate.chain is also set",
            ));
        }
        (None, None, Some(_)) => {
            return Err(invalid_setting(CHAIN, "the certificate for ssl.keystore.key is missing"));
        }
        (None, Some(_), None) => {
            return Err(invalid_setting(
                KEY,
                "the private key for ssl.keystore.certificate.chain is missing",
            ));
        }
    };
    let key_password = password("ssl.key.password");
    let password = password("ssl.keystore.password");
    Ok(Some(KeyStore { certificates, key, password, key_password }))
}

/// Obsolete versions are accepted in the list but ignored.
fn versions(text: &str) -> Result<Vec<TlsVersion>, InvalidTlsSetting> {
    const KEY: &str = "ssl.enabled.protocols";
    let mut versions = Vec::new();
    for name in items(text) {
        match name.to_ascii_lowercase().as_str() {
            "tlsv1.2" => versions.push(TlsVersion::V1_2),
            "tlsv1.3" => versions.push(TlsVersion::V1_3),
            "tlsv1" | "tlsv1.1" | "sslv3" | "sslv2hello" => {}
            _ => return Err(invalid_setting(KEY, "expected TLSv1.2 or TLSv1.3")),
        }
    }
    if versions.is_empty() {
        Err(invalid_setting(KEY, "klamm supports TLSv1.2 and TLSv1.3 only"))
    } else {
        Ok(versions)
    }
}

impl ListenerTls {
    /// Resolves `listener.name.<name>.ssl.*`, falling back to `ssl.*`.
    pub(super) fn resolve(
        layers: &BrokerLayers,
        name: &str,
        protocol: SecurityProtocol,
    ) -> Result<Self, ConfigError> {
        let invalid = |InvalidTlsSetting { key, why }: InvalidTlsSetting| {
            let (key, value) = layers.key_and_text_for_listener(name, key);
            ConfigError::InvalidValue { name: key, value, why }
        };
        let settings = TlsSettings::read(|key| layers.text_for_listener(name, key)).map_err(invalid)?;
        let is_true = |key: &str| layers.text_for_listener(name, key).as_deref() == Some("true");
        let has_sasl = protocol == SecurityProtocol::SaslSsl;
        // With SASL, as in Kafka, only the listener's own override enables client certificates.
        let client_auth = if has_sasl {
            layers.listener_override(name, "ssl.client.auth")
        } else {
            layers.text_for_listener(name, "ssl.client.auth")
        };
        let client_auth = match client_auth.as_deref() {
            Some("required") => ClientAuth::Required,
            Some("requested") => ClientAuth::Requested,
            _ => ClientAuth::None,
        };
        if client_auth != ClientAuth::None && settings.trust_store.is_none() {
            let why = "no trust store to verify client certificates: set ssl.truststore.location or \
                ssl.truststore.certificates";
            return Err(invalid(invalid_setting("ssl.client.auth", why)));
        }
        Ok(Self {
            settings,
            client_auth,
            principal_rules: layers
                .text_for_listener(name, "ssl.principal.mapping.rules")
                .filter(|_| !has_sasl),
            allow_dn_changes: is_true("ssl.allow.dn.changes"),
            allow_san_changes: is_true("ssl.allow.san.changes"),
        })
    }

    /// As `resolve`, for a listener of this node, which must have a certificate.
    pub(super) fn of(layers: &BrokerLayers, listener: &Listener) -> Result<Self, ConfigError> {
        let tls = Self::resolve(layers, &listener.name, listener.protocol)?;
        if tls.settings.key_store.is_none() {
            let prefix = format!("listener.name.{}", listener.name.to_ascii_lowercase());
            return Err(ConfigError::Conflict(format!(
                "listener {} uses TLS but has no certificate: set ssl.keystore.location or {prefix}.ssl.keystore.location",
                listener.name
            )));
        }
        Ok(tls)
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::Layers;
    use super::super::{BrokerConfig, Warning};
    use super::*;

    fn load(settings: &[(&str, &str)]) -> Result<(BrokerConfig, Vec<Warning>), String> {
        let listeners = ("listeners", "SSL://:9092,INSIDE://:9093,PLAINTEXT://:9094");
        let map = ("listener.security.protocol.map", "SSL:SSL,INSIDE:SSL,PLAINTEXT:PLAINTEXT");
        let all = [&[listeners, map], settings].concat();
        let file = all.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        BrokerConfig::load(Layers { file, ..Layers::default() }).map_err(|error| error.to_string())
    }

    fn file(path: &str) -> Source {
        Source::File(path.into())
    }

    #[test]
    fn listener_settings_override_global_settings() {
        let (config, warnings) = load(&[
            ("ssl.keystore.location", "/all.pem"),
            ("ssl.keystore.type", "PEM"),
            ("listener.name.inside.ssl.keystore.location", "/inside.p12"),
            ("listener.name.inside.ssl.keystore.password", "sesame"),
            ("listener.name.inside.ssl.client.auth", "required"),
            ("listener.name.inside.ssl.truststore.location", "/ca.pem"),
            ("listener.name.inside.ssl.enabled.protocols", "TLSv1.1,TLSv1.3"),
        ])
        .unwrap();
        assert_eq!(warnings, []);
        assert_eq!(config.tls.keys().collect::<Vec<_>>(), ["INSIDE", "SSL"]);
        let all = &config.tls["SSL"];
        let inside = &config.tls["INSIDE"];
        assert_eq!(all.settings.files(), [PathBuf::from("/all.pem")]);
        assert_eq!((all.client_auth, all.settings.versions.len()), (ClientAuth::None, 2));
        let keys = inside.settings.key_store.as_ref().unwrap();
        assert_eq!((&keys.key, &keys.certificates), (&file("/inside.p12"), &file("/inside.p12")));
        assert_eq!(keys.password.as_ref().unwrap().reveal(), "sesame");
        assert!(!format!("{config:?}").contains("Password(\"sesame"), "cve_2019_12399");
        assert_eq!(
            (inside.client_auth, &*inside.settings.versions),
            (ClientAuth::Required, &[TlsVersion::V1_3][..])
        );
    }

    #[test]
    fn an_incomplete_tls_listener_is_reported_at_startup() {
        let store = ("ssl.keystore.location", "/k.pem");
        for (settings, word) in [
            (&[][..], "listener SSL uses TLS but has no certificate"),
            (&[("ssl.keystore.key", "k")], "the certificate for ssl.keystore.key is missing"),
            (&[store, ("ssl.client.auth", "required")], "ssl.truststore.location"),
            (&[store, ("ssl.enabled.protocols", "TLSv1.1")], "TLSv1.2 and TLSv1.3 only"),
            (&[store, ("ssl.keystore.type", "BCFKS")], "PEM and PKCS12"),
            (
                &[store, ("listener.name.inside.ssl.client.auth", "maybe")],
                "listener.name.inside.ssl.client.auth",
            ),
            (
                &[store, ("listener.name.inside.ssl.endpoint.identification.algorithm", "ldaps")],
                "listener.name.inside.ssl.end",
            ),
        ] {
            let message = load(settings).unwrap_err();
            assert!(message.contains(word), "{settings:?}: {message}");
        }
    }
}
