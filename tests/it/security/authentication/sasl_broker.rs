//! A broker whose listeners ask for a login, on sockets of its own.

use std::path::PathBuf;
use std::sync::Arc;

use klamm_config::{BrokerConfig, Layers};
use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions, Login};
use klamm_node::{NodeOptions, RunningNode, StartError};
use klamm_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_security::client::ClientCredentials;
use klamm_security::scram::{Hash, salted_password};
use klamm_security::{Secret, plain};
use klamm_types::ManualClock;
use tempfile::TempDir;
use tokio::net::UnixStream;

use crate::support::in_process::{Client, name_of};

pub const USERS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required user_anna=\"annas\" \
    user_x=\"y\";";

/// The broker. Its time stands still until a test moves it.
pub struct SaslBroker {
    _broker: RunningNode,
    pub clock: Arc<ManualClock>,
    /// What speaks plain text.
    pub open: Address,
    /// What asks for a login.
    pub guarded: Address,
    /// The same on a Unix socket.
    socket: PathBuf,
    _dir: TempDir,
}

/// Starts a broker with these settings besides its listeners: OPEN, and GUARDED and SOCKET with SASL.
pub async fn try_start(settings: &[(&str, &str)]) -> Result<SaslBroker, StartError> {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    try_start_on(dir, data, settings).await
}

/// The same on a directory that is there.
pub async fn try_start_on(
    root: TempDir,
    data: PathBuf,
    settings: &[(&str, &str)],
) -> Result<SaslBroker, StartError> {
    let socket = root.path().join("socket");
    let listeners = format!("OPEN://127.0.0.1:0,GUARDED://127.0.0.1:0,SOCKET://unix:{}", socket.display());
    let map = "OPEN:PLAINTEXT,GUARDED:SASL_PLAINTEXT,SOCKET:SASL_PLAINTEXT";
    let own = [("listeners", listeners.as_str()), ("listener.security.protocol.map", map)];
    let layers = Layers {
        flags: own.iter().chain(settings).map(|(key, value)| ((*key).into(), (*value).into())).collect(),
        dirs: vec![data],
        ..Layers::default()
    };
    let (config, _) = BrokerConfig::load(layers).unwrap();
    let clock = ManualClock::new(1_700_000_000_000);
    let options = NodeOptions { clock: Arc::<ManualClock>::clone(&clock), ..NodeOptions::new(config) };
    let broker = RunningNode::start(options).await?;
    let at = |index: usize| broker.ready().listeners[index].to_string().parse().unwrap();
    let open = at(0);
    let guarded = at(1);
    Ok(SaslBroker { _broker: broker, clock, open, guarded, socket, _dir: root })
}

impl SaslBroker {
    pub async fn start(settings: &[(&str, &str)]) -> Self {
        try_start(settings).await.unwrap()
    }

    /// With the mechanisms by password, and anna among the users of PLAIN.
    pub async fn with_passwords(settings: &[(&str, &str)]) -> Self {
        let own =
            [("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"), ("sasl.jaas.config", USERS)];
        Self::start(&[&own, settings].concat()).await
    }

    /// Connects where a login is asked for, and asks for something.
    pub async fn log_in(&self, login: Login) -> Result<Connection, ConnectionError> {
        let clock = Arc::<ManualClock>::clone(&self.clock);
        let options = ConnectionOptions { login: Some(Arc::new(login)), clock, ..Default::default() };
        let connection = Connection::connect(&self.guarded, &options).await?;
        connection.call(&MetadataRequest::default()).await?;
        Ok(connection)
    }

    /// A client that speaks for itself to the listener with a login.
    pub async fn raw(&self) -> Client {
        Client::over(UnixStream::connect(&self.socket).await.unwrap())
    }

    /// A client that need not log in.
    pub async fn friend(&self) -> Connection {
        Connection::connect(&self.open, &ConnectionOptions::default()).await.unwrap()
    }

    /// Gives somebody a password, and returns the code.
    pub async fn add(&self, user: &str, hash: Hash, password: &str, iterations: i32) -> &'static str {
        let rounds = u32::try_from(iterations).unwrap();
        let upsertion = ScramCredentialUpsertion {
            name: user.into(),
            mechanism: hash.id(),
            iterations,
            salt: b"salty salt"[..].into(),
            salted_password: salted_password(hash, password, b"salty salt", rounds).into(),
            ..Default::default()
        };
        self.alter(vec![upsertion], vec![]).await[0].1
    }

    /// What becomes of each user.
    pub async fn alter(
        &self,
        upsertions: Vec<ScramCredentialUpsertion>,
        deletions: Vec<ScramCredentialDeletion>,
    ) -> Vec<(String, &'static str)> {
        let request = AlterUserScramCredentialsRequest { upsertions, deletions, ..Default::default() };
        let response = self.friend().await.call(&request).await.unwrap();
        response.results.iter().map(|result| (result.user.to_string(), name_of(result.error_code))).collect()
    }
}

pub fn plain(user: &str, password: &str) -> Login {
    Login::By(ClientCredentials::Plain(plain::Credentials {
        user: user.to_owned(),
        password: Secret::new(password),
    }))
}

pub fn scram(hash: Hash, user: &str, password: &str) -> Login {
    Login::By(ClientCredentials::Scram {
        hash,
        user: user.to_owned(),
        password: Secret::new(password),
        by_token: false,
    })
}
