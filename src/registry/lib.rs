//! The registry of schemas as a service: an HTTP API before the topic `_schemas` of any Kafka cluster.
//!
//! What is answered is decided in `schemas::registry`; here are its log ([`log`]), the election of the process that writes
//! ([`office`]), the users ([`users`]) and the connections ([`serve`]). A change is in the log, and read back from there, before
//! anybody hears of it. Each process has all schemas in memory and answers questions itself; changes go to the one that writes.

mod deep_stacks;
mod log;
mod office;
mod serve;
mod topic;
mod users;

use std::net::SocketAddr;
use std::sync::Arc;

use klamm_client::{ClientConfig, ClientError, Cluster};
use klamm_net::tls::TlsServer;
use klamm_schemas::prefix;
use klamm_schemas::registry::State;
use klamm_types::Boxed;
use log::Log;
use office::{Identity, Office};
use parking_lot::RwLock;
use serve::Service;
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use users::Users;

/// The topic where Confluent's registry keeps its schemas, too.
pub const TOPIC: &str = "_schemas";
/// The group in which the processes of one registry elect who writes; Confluent's name.
pub const GROUP: &str = "schema-registry";

/// What a registry needs to know.
pub struct RegistryOptions {
    pub cluster: Cluster,
    /// How users of the cluster log in, where the registry asks them to.
    pub logins: Option<ClientConfig>,
    pub tls: Option<Arc<TlsServer>>,
    /// Under which host name the others reach this process; else the address that it listens at, or the machine's name.
    pub host: Option<String>,
    pub topic: String,
    pub group: String,
}

/// What keeps a change out of the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// No record may be so long.
    TooLarge,
    /// The brokers did not acknowledge it in time.
    Late,
    Other,
}

/// Why a registry cannot work.
#[derive(Debug, Error)]
pub enum RegistryError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("topic {topic} has {count} partitions; a registry needs one")]
    Partitions { topic: String, count: usize },
    #[error(
        "topic {0} is not compacted, so that it would lose schemas: 'klamm configs set topic:{0} cleanup.policy=compact'"
    )]
    NotCompacted(String),
    #[error("cannot write to topic {topic}: {why}")]
    Unwritable { topic: String, obstacle: Obstacle, why: String },
    #[error("cannot read topic {topic}: {why}")]
    Unreadable { topic: String, why: String },
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// What the topic has said so far.
type SharedState = Arc<RwLock<Arc<State>>>;

/// The schemas, as of now at any time.
#[derive(Clone)]
pub struct Schemas(SharedState);

impl Schemas {
    /// Why a topic's key or value does not name one of its schemas, by its first bytes or a header.
    #[must_use]
    pub fn objection(
        &self,
        topic: &str,
        is_key: bool,
        bytes: &[u8],
        header: Option<&[u8]>,
    ) -> Option<String> {
        let (part, subject) =
            if is_key { ("key", format!("{topic}-key")) } else { ("value", format!("{topic}-value")) };
        let Some((id, _)) = header.and_then(prefix::split).or_else(|| prefix::split(bytes)) else {
            return Some(format!("the {part} names no schema"));
        };
        let is_known = self.0.read().has_schema(&subject, id);
        (!is_known).then(|| format!("the {part} names schema {id}, which subject {subject} does not have"))
    }
}

/// How others reach a listener: 0.0.0.0 would lead each of them to itself.
fn reached_at(address: SocketAddr) -> String {
    let name = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    name.filter(|_| address.ip().is_unspecified()).unwrap_or_else(|| address.ip().to_string())
}

/// A registry that answers.
pub struct RunningRegistry {
    address: SocketAddr,
    tasks: JoinSet<()>,
    office: Arc<Office>,
    state: SharedState,
}

impl RunningRegistry {
    /// Reads the topic, and then answers at `listener`.
    ///
    /// # Errors
    /// [`RegistryError`]: the topic cannot be read or written.
    pub fn start(
        options: RegistryOptions,
        listener: TcpListener,
    ) -> Boxed<'static, Result<Self, RegistryError>> {
        Box::pin(async move {
            let address = listener.local_addr()?;
            let RegistryOptions { cluster, logins, tls, host, topic, group } = options;
            topic::prepare(&cluster, &topic).await?;
            let mut tasks = JoinSet::new();
            let (log, reading) = Log::open(&cluster, &topic).await?;
            tasks.spawn(reading);
            log.catch_up().await?;
            let identity = Identity {
                host: host.unwrap_or_else(|| reached_at(address)),
                port: address.port(),
                scheme: if tls.is_some() { "https" } else { "http" },
            };
            let office = Arc::new(Office::new(identity));
            tasks.spawn(Arc::clone(&office).run(cluster.clone(), group));
            let users = logins.map(|config| Users::new(config, cluster.bootstrap().clone(), topic));
            let turn = tokio::sync::Mutex::default();
            let state = log.shared();
            let service = Service { log, office: Arc::clone(&office), users, tls, cluster, turn };
            tasks.spawn(Arc::new(service).accept(listener));
            Ok(Self { address, tasks, office, state })
        })
    }

    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// What it knows, for somebody in the same process.
    #[must_use]
    pub fn schemas(&self) -> Schemas {
        Schemas(Arc::clone(&self.state))
    }

    /// Resolves when it has ended by itself, which is no good sign.
    pub async fn failed(&mut self) {
        self.tasks.join_next().await;
    }

    /// Ends it; another process may write at once.
    pub async fn stop(mut self) {
        self.office.leave().await;
        self.tasks.shutdown().await;
    }
}
