//! The settings that `klamm serve --tls` and `--user` imply: bootstrap certificates, SASL and the authorizer. Explicit
//! settings take precedence.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::authorizer::{CLASS, SUPER_USERS};
use super::broker::BrokerConfig;
use super::classes::STANDARD_AUTHORIZER;
use super::error::ConfigError;
use super::layers::{default_text, of_listener};
use super::listeners::{Listener, SecurityProtocol, parse_protocol_map};
use super::sasl::INTER_BROKER_MECHANISM;
use super::tls::ClientAuth;

/// The common name of node certificates and the inter-broker user name. All nodes share it, so that it can be
/// authorized once.
pub const NODE_USER: &str = "klamm-node";

/// Follows the cause of a failed authentication as [`NODE_USER`].
pub const NODE_PASSWORD_HINT: &str = "; all nodes need the same cluster.secret in the directory of --tls";

const NODE_MECHANISM: &str = "SCRAM-SHA-512";

/// The PEM files that klamm generates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate authority that the nodes and their clients trust.
    pub authority: PathBuf,
    /// This node's key and certificate.
    pub node: PathBuf,
}

/// Client certificates are optional, unless a listener requires them.
pub(super) fn add_certificates(fixed: &mut BTreeMap<String, String>, own: &CertificateFiles) {
    let mut add = |location: &str, kind: &str, text: &str, path: &Path| {
        if !fixed.contains_key(location) && !fixed.contains_key(text) {
            fixed.insert(location.to_owned(), path.display().to_string());
            fixed.insert(kind.to_owned(), "PEM".to_owned());
        }
    };
    add("ssl.keystore.location", "ssl.keystore.type", "ssl.keystore.key", &own.node);
    add("ssl.truststore.location", "ssl.truststore.type", "ssl.truststore.certificates", &own.authority);
    fixed.entry("ssl.client.auth".to_owned()).or_insert_with(|| "requested".to_owned());
}

/// Requires client certificates on the controller listeners. The listener keys must be final.
pub(super) fn protect_controllers(fixed: &mut BTreeMap<String, String>) -> Result<(), ConfigError> {
    let current = |name: &str| fixed.get(name).cloned().unwrap_or_else(|| default_text(name));
    let protocols = parse_protocol_map(&current("listener.security.protocol.map"))?;
    let names = current("controller.listener.names").to_ascii_uppercase();
    for name in names.split(',').map(str::trim) {
        // SASL keeps strangers out too, so it needs a certificate only under the name that `--quorum` uses.
        if protocols.get(name) == Some(&SecurityProtocol::Ssl) || name == "CONTROLLER" {
            fixed.entry(of_listener(name, "ssl.client.auth")).or_insert_with(|| "required".to_owned());
        }
    }
    Ok(())
}

/// Enables SCRAM and makes these users super users, along with the nodes if they use bootstrap certificates.
pub(super) fn add_users(
    fixed: &mut BTreeMap<String, String>,
    users: &[String],
    has_bootstrap_certificates: bool,
) {
    let mut add = |name: &str, value: &str| {
        fixed.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    };
    add("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512");
    add(INTER_BROKER_MECHANISM, NODE_MECHANISM);
    add(CLASS, STANDARD_AUTHORIZER);
    let all = fixed.entry(SUPER_USERS.to_owned()).or_default();
    for user in users.iter().map(|user| format!("User:{user}")) {
        if !all.split(';').any(|known| known.trim() == user) {
            *all = if all.is_empty() { user } else { format!("{all};{user}") };
        }
    }
    if has_bootstrap_certificates {
        // Nodes authenticate with SCRAM to brokers, and with their certificate to controllers.
        *all = format!("{all};User:{NODE_USER};User:CN={NODE_USER}");
    }
}

impl BrokerConfig {
    /// Whether `authorizer.class.name` is set, which may turn the authorizer off.
    pub fn decides_authorizer(&self) -> bool {
        self.layers().fixed.contains_key(CLASS)
    }

    /// This configuration with the standard authorizer, whatever its settings say.
    #[must_use]
    pub fn with_standard_authorizer(self) -> Self {
        self.with_static([(CLASS.to_owned(), STANDARD_AUTHORIZER.to_owned())].into())
    }

    /// Whether a listener admits only clients that have a login or a certificate.
    pub fn authenticates(&self, listener: &Listener) -> bool {
        let tls = self.tls.get(&listener.name);
        listener.protocol.has_sasl() || tls.is_some_and(|tls| tls.client_auth == ClientAuth::Required)
    }

    /// Whether the inter-broker listener requires SASL and no credentials are configured.
    pub fn lacks_inter_broker_credentials(&self) -> bool {
        self.inter_broker_credentials().is_some_and(|(_, has_line)| !has_line)
    }

    /// Authenticates to other brokers as [`NODE_USER`], unless credentials are configured. The password must need no
    /// quoting.
    #[must_use]
    pub fn with_inter_broker_password(self, password: &str) -> Self {
        let Some((listener, false)) = self.inter_broker_credentials() else { return self };
        let listener = listener.to_ascii_lowercase();
        let mechanism = NODE_MECHANISM.to_ascii_lowercase();
        let mut layers = self.layers().clone();
        layers.fixed.insert(
            format!("listener.name.{listener}.{mechanism}.sasl.jaas.config"),
            format!(
                "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{NODE_USER}\" \
                password=\"{password}\";"
            ),
        );
        self.rebuilt(layers).unwrap_or(self)
    }

    /// The inter-broker listener if it uses SASL, and whether it has a JAAS configuration.
    fn inter_broker_credentials(&self) -> Option<(&str, bool)> {
        let listener = self.replication.inter_broker_listener.as_deref()?;
        let login = self.sasl_client.get(listener)?;
        Some((listener, login.jaas.is_some()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::Layers;
    use super::*;

    fn own() -> CertificateFiles {
        CertificateFiles { authority: "/d/ca.pem".into(), node: "/d/node.pem".into() }
    }

    fn load(layers: Layers) -> BrokerConfig {
        BrokerConfig::load(layers).unwrap().0
    }

    #[test]
    fn bootstrap_certificates_apply_to_listeners_without_certificates() {
        let with = |layers: Layers| load(Layers { tls: Some(own()), ..layers });
        let config = with(Layers::default());
        let listener = &config.listeners[0];
        assert_eq!((&*listener.name, &*listener.address.to_string()), ("SSL", "127.0.0.1:9092"));
        assert_eq!(config.tls["SSL"].settings.files(), [own().node, own().authority]);
        assert_eq!(config.tls["SSL"].client_auth, ClientAuth::Requested);
        let listen = vec!["0.0.0.0:7".to_owned(), "unix:/run/k".to_owned(), "[::]:8".to_owned()];
        let quorum = Some("1@a:1,2@b:2,3@c:3".to_owned());
        let config = with(Layers { listen, quorum, node: Some(1), ..Layers::default() });
        let names: Vec<&str> = config.listeners.iter().map(|listener| listener.name.as_str()).collect();
        assert_eq!(names, ["SSL", "UNIX", "SSL_2", "CONTROLLER"]);
        assert_eq!(config.tls.keys().collect::<Vec<_>>(), ["CONTROLLER", "SSL", "SSL_2"]);
        assert_eq!(config.tls["CONTROLLER"].client_auth, ClientAuth::Required);
        assert_eq!(config.replication.inter_broker_listener.as_deref(), Some("SSL"));
        let flags = vec![("ssl.keystore.location".to_owned(), "/mine.pem".to_owned())];
        let config = with(Layers { flags, ..Layers::default() });
        assert_eq!(config.tls["SSL"].settings.files()[0], PathBuf::from("/mine.pem"));
    }

    #[test]
    fn a_controller_listener_of_any_name_requires_a_certificate() {
        let file = [
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("controller.quorum.voters", "1@a:1,2@b:2"),
            ("listeners", "B://a:9,CTRL://a:1,SPARE://a:2"),
            ("controller.listener.names", "CTRL, spare"),
            ("listener.security.protocol.map", "B:SSL,CTRL:SSL,SPARE:SSL"),
            ("inter.broker.listener.name", "B"),
        ];
        let file = file.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        let config = load(Layers { file, tls: Some(own()), ..Layers::default() });
        assert_eq!(
            ["B", "CTRL", "SPARE"].map(|name| config.tls[name].client_auth),
            [ClientAuth::Requested, ClientAuth::Required, ClientAuth::Required]
        );
    }

    #[test]
    fn bootstrap_users_are_super_users_on_every_listener() {
        let users = vec!["anna".to_owned(), "bert".to_owned()];
        let listen = vec!["127.0.0.1:0".to_owned(), "unix:/run/k".to_owned()];
        let config = load(Layers { users: users.clone(), listen, ..Layers::default() });
        assert_eq!(config.sasl.keys().collect::<Vec<_>>(), ["SASL_PLAINTEXT", "UNIX"]);
        assert_eq!(config.authorizer.as_ref().unwrap().super_users, ["User:anna", "User:bert"]);
        assert!(!config.lacks_inter_broker_credentials(), "one that is alone calls nobody");
        let given = vec![("super.users".to_owned(), "User:root; User:bert".to_owned())];
        let config = load(Layers { users, flags: given, ..Layers::default() });
        assert_eq!(config.authorizer.unwrap().super_users, ["User:root", "User:bert", "User:anna"]);
    }

    #[test]
    fn the_inter_broker_password_is_set_and_hidden() {
        let quorum = Some("1@a:1,2@b:2,3@c:3".to_owned());
        let users = vec!["anna".to_owned()];
        let layers = Layers { tls: Some(own()), users, quorum, node: Some(1), ..Layers::default() };
        let config = load(layers);
        assert_eq!(config.sasl.keys().collect::<Vec<_>>(), ["SASL_SSL"]);
        assert_eq!(config.tls.keys().collect::<Vec<_>>(), ["CONTROLLER", "SASL_SSL"]);
        let nodes = ["User:anna", "User:klamm-node", "User:CN=klamm-node"];
        assert_eq!(config.authorizer.as_ref().unwrap().super_users, nodes);
        assert!(config.lacks_inter_broker_credentials());
        let config = config.with_inter_broker_password("sesame");
        let line = config.sasl_client["SASL_SSL"].jaas.clone().unwrap();
        assert!(line.reveal().contains("username=\"klamm-node\" password=\"sesame\""));
        assert!(
            !config.lacks_inter_broker_credentials()
                && !format!("{:?}", config.sasl_client).contains("sesame")
        );
    }
}
