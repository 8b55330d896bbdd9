//! The settings of each way to authenticate, and the credentials of its clients.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_config::STANDARD_AUTHORIZER;
use klamm_net::outgoing::{ConnectionOptions, Login};
use klamm_net::tls::Authority;
use klamm_security::Secret;
use klamm_security::client::ClientCredentials;
use klamm_security::scram::Hash;
use serde_json::json;

use super::node::Settings;
use crate::schemas::supervised_registry::Client;
use crate::security::authentication::bearers::Issuer;
use crate::security::authentication::sasl_broker::{plain, scram};
use crate::support::in_process::now_ms;

const PLAIN_USERS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" \
    password=\"secret\" user_node=\"secret\"";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    Plain,
    Scram,
    OAuthBearer,
    MutualTls,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Who {
    Anonymous,
    /// Claims to be the authorized user, with a wrong password, signature or issuer.
    Impostor,
    Unauthorized,
    Authorized,
}

pub struct Security {
    pub mechanism: Mechanism,
    pub directory: PathBuf,
    /// The trusted one, and another.
    authorities: [Authority; 2],
    issuers: [Issuer; 2],
}

impl Security {
    pub fn new(mechanism: Mechanism, directory: &Path) -> Self {
        let authorities = [(); 2].map(|()| Authority::generate(now_ms()).unwrap().0);
        fs::write(directory.join("ca.pem"), authorities[0].certificate()).unwrap();
        let node = authorities[0].issue("node", &["127.0.0.1".to_owned()], now_ms()).unwrap();
        fs::write(directory.join("node.pem"), node).unwrap();
        let issuers = ["keys.json", "other.json"].map(|name| Issuer::new(&directory.join(name), "key"));
        Self { mechanism, directory: directory.to_owned(), authorities, issuers }
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    /// What secures the listeners CLIENT, INTERNAL and CONTROLLER. With SASL, the nodes themselves use PLAIN.
    pub fn settings(&self) -> Settings {
        let mut settings = Settings::new();
        let mut set = |key: &str, value: &str| settings.push((key.to_owned(), value.to_owned()));
        let protocol = if self.mechanism == Mechanism::MutualTls { "SSL" } else { "SASL_SSL" };
        set(
            "listener.security.protocol.map",
            &format!("CLIENT:{protocol},INTERNAL:{protocol},CONTROLLER:{protocol}"),
        );
        set("inter.broker.listener.name", "INTERNAL");
        set("ssl.keystore.type", "PEM");
        set("ssl.keystore.location", &self.path("node.pem"));
        set("ssl.truststore.type", "PEM");
        set("ssl.truststore.location", &self.path("ca.pem"));
        set("ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/");
        set("authorizer.class.name", STANDARD_AUTHORIZER);
        set("super.users", "User:node");
        let (mechanisms, users) = match self.mechanism {
            Mechanism::MutualTls => {
                set("ssl.client.auth", "required");
                return settings;
            }
            Mechanism::Plain => ("PLAIN", " user_anna=\"secret\" user_bert=\"secret\""),
            Mechanism::Scram => ("PLAIN,SCRAM-SHA-512", ""),
            Mechanism::OAuthBearer => {
                set("sasl.oauthbearer.jwks.endpoint.url", &format!("file://{}", self.path("keys.json")));
                set("sasl.oauthbearer.expected.audience", "kafka");
                set("sasl.oauthbearer.expected.issuer", "id");
                ("PLAIN,OAUTHBEARER", "")
            }
        };
        set("sasl.enabled.mechanisms", mechanisms);
        set("sasl.mechanism.inter.broker.protocol", "PLAIN");
        set("sasl.mechanism.controller.protocol", "PLAIN");
        for listener in ["client", "internal", "controller"] {
            set(
                &format!("listener.name.{listener}.plain.sasl.jaas.config"),
                &format!("{PLAIN_USERS}{users};"),
            );
        }
        settings
    }

    /// Writes the client properties of the super user.
    pub fn write_admin_file(&self, address: &str) {
        let login = match self.mechanism {
            Mechanism::MutualTls => {
                format!(
                    "security.protocol=SSL\nssl.keystore.type=PEM\nssl.keystore.location={}",
                    self.path("node.pem")
                )
            }
            _ => "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=node\nsasl.password=secret"
                .to_owned(),
        };
        let text = format!("bootstrap.servers={address}\nssl.ca.location={}\n{login}\n", self.path("ca.pem"));
        fs::write(self.directory.join("client.properties"), text).unwrap();
    }

    /// How `who` connects to a Kafka listener, and to the registry at `url`.
    pub fn clients(&self, who: Who, url: &str) -> (ConnectionOptions, Client) {
        let user = if who == Who::Unauthorized { "bert" } else { "anna" };
        let (password, signer) = if who == Who::Impostor { ("guess", 1) } else { ("secret", 0) };
        let mechanism = (who != Who::Anonymous).then_some(self.mechanism);
        let certificate = (mechanism == Some(Mechanism::MutualTls))
            .then(|| self.authorities[signer].issue_to_client(user, now_ms()).unwrap());
        let mut http = Client::of(url).with_tls(&self.directory.join("ca.pem"), certificate);
        let login = match mechanism {
            None | Some(Mechanism::MutualTls) => None,
            Some(by @ (Mechanism::Plain | Mechanism::Scram)) => {
                http = http.as_user(&format!("{user}:{password}"));
                Some(if by == Mechanism::Plain {
                    plain(user, password)
                } else {
                    scram(Hash::Sha512, user, password)
                })
            }
            Some(Mechanism::OAuthBearer) => {
                let now = now_ms() / 1_000;
                let claims =
                    json!({ "sub": user, "aud": "kafka", "iss": "id", "iat": now, "exp": now + 600 });
                let token = self.issuers[signer].sign("key", &claims);
                http.authorization = Some(format!("Bearer {token}"));
                Some(Login::By(ClientCredentials::Bearer {
                    token: Secret::new(token),
                    extensions: Vec::new(),
                }))
            }
        };
        let tls = http.tls.clone();
        let login = login.map(Arc::new);
        let options = ConnectionOptions::default();
        (ConnectionOptions { tls, login, connect_timeout: options.request_timeout, ..options }, http)
    }
}
