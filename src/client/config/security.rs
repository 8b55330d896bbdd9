//! The `security.protocol` and TLS client properties, with the names of Kafka's Java clients and of librdkafka.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use klamm_config::{
    KeyStore, Password, SecurityProtocol, ServerVerification, Source, TlsSettings, TrustStore,
};
use klamm_net::tls::{TlsClient, trusted_as_pem};

use super::properties::Property::{self, Ignored, Sets, Unsupported};
use super::properties::boolean;
use super::{ClientConfig, ConfigError};

const BUILT_IN_TLS: &str = "klamm uses its built-in TLS implementation";

/// The configured values, keyed by their Java names.
#[derive(Clone, Default)]
pub(crate) struct SecurityOptions {
    protocol: Option<SecurityProtocol>,
    texts: BTreeMap<&'static str, String>,
    skips_verification: bool,
}

/// Omits the values, which may be secrets.
impl fmt::Debug for SecurityOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecurityOptions")
            .field("protocol", &self.protocol)
            .field("set", &self.texts.keys())
            .finish_non_exhaustive()
    }
}

/// Sets a key that [`TlsSettings::read`] knows.
macro_rules! ssl {
    ($name:literal) => {
        Sets(|config, value| {
            config.security.texts.insert($name, value.to_owned());
            Ok(())
        })
    };
}

/// Each row has the synonymous names, Java's first, and their effect.
pub(crate) const SECURITY_PROPERTIES: &[(&[&str], Property)] = &[
    (&["security.protocol"], Sets(|c, v| protocol(v).map(|p| c.security.protocol = Some(p)))),
    (&["ssl.truststore.location", "ssl.ca.location"], ssl!("ssl.truststore.location")),
    (&["ssl.truststore.certificates", "ssl.ca.pem"], ssl!("ssl.truststore.certificates")),
    (&["ssl.truststore.password"], ssl!("ssl.truststore.password")),
    (&["ssl.truststore.type"], ssl!("ssl.truststore.type")),
    (&["ssl.keystore.location"], ssl!("ssl.keystore.location")),
    (&["ssl.keystore.password"], ssl!("ssl.keystore.password")),
    (&["ssl.keystore.type"], ssl!("ssl.keystore.type")),
    (&["ssl.keystore.certificate.chain", "ssl.certificate.pem"], ssl!("ssl.keystore.certificate.chain")),
    (&["ssl.keystore.key", "ssl.key.pem"], ssl!("ssl.keystore.key")),
    (&["ssl.certificate.location"], ssl!("ssl.certificate.location")),
    (&["ssl.key.location"], ssl!("ssl.key.location")),
    (&["ssl.key.password"], ssl!("ssl.key.password")),
    (&["ssl.cipher.suites"], ssl!("ssl.cipher.suites")),
    (&["ssl.enabled.protocols"], ssl!("ssl.enabled.protocols")),
    (
        &["ssl.endpoint.identification.algorithm"],
        Sets(|c, v| {
            // librdkafka uses "none" where Java uses an empty value.
            let value = if v.eq_ignore_ascii_case("none") { "" } else { v };
            c.security.texts.insert("ssl.endpoint.identification.algorithm", value.to_owned());
            Ok(())
        }),
    ),
    (
        &["enable.ssl.certificate.verification"],
        Sets(|c, v| boolean(v).map(|verifies| c.security.skips_verification = !verifies)),
    ),
    (
        &[
            "ssl.protocol",
            "ssl.provider",
            "ssl.keymanager.algorithm",
            "ssl.trustmanager.algorithm",
            "ssl.secure.random.implementation",
            "ssl.curves.list",
            "ssl.sigalgs.list",
            "ssl.providers",
            "ssl.ca.certificate.stores",
        ],
        Ignored(BUILT_IN_TLS),
    ),
    (&["ssl.client.auth"], Ignored("it is a setting of brokers")),
    (&["ssl.engine.factory.class", "ssl.engine.location", "ssl.engine.id"], Unsupported(BUILT_IN_TLS)),
    (&["ssl.crl.location"], Unsupported("klamm does not support certificate revocation lists")),
];

fn protocol(text: &str) -> Result<SecurityProtocol, String> {
    SecurityProtocol::from_name(text)
        .ok_or_else(|| "expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".to_owned())
}

impl ClientConfig {
    /// Builds the TLS client and SASL credentials from the properties, reading the files that they name. Returns
    /// warnings about properties that have no effect.
    pub fn secure(&mut self) -> Result<Vec<String>, ConfigError> {
        let protocol = self.security.protocol.unwrap_or(SecurityProtocol::Plaintext);
        let idle = |name: &str| format!("{name} has no effect: security.protocol is {}", protocol.name());
        let mut notes = Vec::new();
        if protocol.has_tls() {
            let client = TlsClient::new(&self.security.tls()?, &|path| std::fs::read(path));
            let client = client.map_err(|error| ConfigError::Conflict(error.to_string()))?;
            self.client.tls = Some(Arc::new(client));
        } else {
            notes.extend(self.security.texts.keys().next().map(|name| idle(name)));
        }
        if protocol.has_sasl() {
            self.client.login = Some(Arc::new(self.login()?));
            notes.extend(self.login.bearer.exposure(self.login.bearer_line()));
        } else if self.login.has_credentials() {
            notes.push(idle("the SASL configuration"));
        }
        Ok(notes)
    }
}

impl ClientConfig {
    /// Whether `security.protocol` needs SASL credentials that the properties do not have.
    pub fn lacks_credentials(&self) -> bool {
        let has_sasl = self.security.protocol.is_some_and(SecurityProtocol::has_sasl);
        has_sasl && !self.login.has_password_or_jaas() && self.login().is_err()
    }

    /// Whether the properties name a client certificate.
    pub fn has_certificate(&self) -> bool {
        self.security.tls().is_ok_and(|settings| settings.key_store.is_some())
    }

    /// The certificates of the configured truststore as PEM; `None` if the system's authorities are trusted.
    pub fn trusted_certificates(&self) -> Result<Option<String>, ConfigError> {
        let store = self.security.tls()?.trust_store;
        let text = store.map(|store| trusted_as_pem(&store, &|path| std::fs::read(path))).transpose();
        text.map_err(|error| ConfigError::Conflict(error.to_string()))
    }

    /// A TLS client for HTTPS, built from the same properties regardless of `security.protocol`.
    pub fn http_tls_client(&self) -> Result<Arc<TlsClient>, ConfigError> {
        let client = TlsClient::new(&self.security.tls()?, &|path| std::fs::read(path));
        client.map(Arc::new).map_err(|error| ConfigError::Conflict(error.to_string()))
    }
}

impl SecurityOptions {
    pub(super) fn trust_store(&self) -> Option<TrustStore> {
        self.tls().ok()?.trust_store
    }

    fn tls(&self) -> Result<TlsSettings, ConfigError> {
        let settings = TlsSettings::read(|key| self.texts.get(key).cloned());
        let mut settings =
            settings.map_err(|wrong| ConfigError::Conflict(format!("{}: {}", wrong.key, wrong.why)))?;
        let file = |key: &str| {
            self.texts.get(key).filter(|path| !path.is_empty()).map(|path| Source::File(path.into()))
        };
        // librdkafka has separate files for the certificate and the key.
        match (file("ssl.certificate.location"), file("ssl.key.location")) {
            (None, None) => {}
            (Some(certificates), Some(key)) => {
                let key_password = self.texts.get("ssl.key.password").map(Password::new);
                settings.key_store = Some(KeyStore { certificates, key, password: None, key_password });
            }
            _ => {
                let why = "ssl.certificate.location and ssl.key.location must be set together";
                return Err(ConfigError::Conflict(why.to_owned()));
            }
        }
        if self.skips_verification {
            settings.server_check = ServerVerification::Nothing;
        }
        Ok(settings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(properties: &[(&str, &str)]) -> Result<TlsSettings, ConfigError> {
        let mut config = ClientConfig::default();
        config.set_all(properties.iter().copied())?;
        config.security.tls()
    }

    #[test]
    fn java_and_librdkafka_name_the_same_files() {
        let java = [("ssl.truststore.location", "ca.pem"), ("ssl.endpoint.identification.algorithm", "")];
        let librdkafka = [("ssl.ca.location", "ca.pem"), ("ssl.endpoint.identification.algorithm", "none")];
        assert_eq!(settings(&java), settings(&librdkafka));
        assert_eq!(settings(&java).unwrap().server_check, ServerVerification::Authority);
        let keys = settings(&[("ssl.certificate.location", "c.pem"), ("ssl.key.location", "k.pem")]).unwrap();
        assert_eq!(keys.files(), ["c.pem", "k.pem"].map(std::path::PathBuf::from));
        assert!(settings(&[("ssl.key.location", "k.pem")]).is_err());
        let trusting = settings(&[("enable.ssl.certificate.verification", "false")]).unwrap();
        assert_eq!(trusting.server_check, ServerVerification::Nothing);
    }

    #[test]
    fn files_are_read_where_the_protocol_needs_them() {
        let mut config = ClientConfig::default();
        config.set_all([("ssl.ca.location", "/nowhere/ca.pem")]).unwrap();
        let notes = config.secure().unwrap();
        assert_eq!(notes, ["ssl.truststore.location has no effect: security.protocol is PLAINTEXT"]);
        config.set_all([("security.protocol", "ssl")]).unwrap();
        let message = config.secure().unwrap_err().to_string();
        assert!(message.contains("cannot read /nowhere/ca.pem"), "{message}");
        assert!(config.client.tls.is_none());
    }

    #[test]
    fn cve_2019_12399_secrets_are_not_shown() {
        let mut config = ClientConfig::default();
        config.set_all([("ssl.key.password", "sesame")]).unwrap();
        assert!(!format!("{config:?}").contains("sesame"));
    }
}
