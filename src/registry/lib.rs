//! The schema registry as a service: an HTTP API in front of the `_schemas` topic of any Kafka cluster.
//!
//! `klamm_schemas::registry` decides the responses; this crate adds the log, the leader election, authentication and HTTP. A
//! change is written to the log and read back before it is acknowledged. Every process holds all schemas in memory and serves
//! reads itself; changes are forwarded to the leader.

mod api;
mod auth;
mod deep_stacks;
mod election;
mod log;
pub mod supervised;
mod topic;

use std::net::SocketAddr;
use std::sync::Arc;

use api::Api;
use auth::CachingAuthenticator;
pub use auth::{
    AuthResult, Authenticator, AuthorizationHeader, ClusterAuthenticator, Credentials, Permissions,
};
use election::{Election, Identity};
use klamm_client::{ClientError, Cluster};
use klamm_net::tls::{TlsClient, TlsError, TlsServer};
use klamm_types::{Boxed, suggest};
use log::Log;
use supervised::Parent;
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
pub use topic::TopicReader;

/// The group in which the leader is elected; the same as in Confluent's registry.
pub const GROUP: &str = "schema-registry";

pub struct RegistryOptions {
    pub cluster: Cluster,
    /// Without one, every client may read and change schemas.
    pub authenticator: Option<Arc<dyn Authenticator>>,
    pub tls: Option<Arc<TlsServer>>,
    /// For forwarding changes to a leader that uses TLS.
    pub forwarding_tls: Option<Arc<TlsClient>>,
    /// The host name that other registries connect to. Defaults to the listening address, or to the machine's name for a wildcard.
    pub host: Option<String>,
    pub topic: String,
    pub group: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteFailure {
    TooLarge,
    TimedOut,
    /// The topic is a mirror, or is being restored.
    ReadOnly,
    Other,
}

#[derive(Debug, Error)]
pub enum RegistryError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("topic {topic} has {count} partitions; a registry needs one")]
    Partitions { topic: String, count: usize },
    #[error(
        "topic {0} is not compacted, so it would lose schemas: {remedy}",
        remedy = suggest!("configs set topic:{} cleanup.policy=compact --execute", .0)
    )]
    NotCompacted(String),
    #[error("cannot write to topic {topic}: {why}")]
    Unwritable { topic: String, failure: WriteFailure, why: String },
    #[error("cannot read topic {topic}: {why}")]
    Unreadable { topic: String, why: String },
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// A wildcard address would lead every other registry to itself.
fn advertised_host(address: SocketAddr) -> String {
    let name = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    name.filter(|_| address.ip().is_unspecified()).unwrap_or_else(|| address.ip().to_string())
}

pub struct RunningRegistry {
    address: SocketAddr,
    tasks: JoinSet<()>,
    election: Arc<Election>,
}

impl RunningRegistry {
    /// Reads the topic to its end, and then serves `listener`.
    pub fn start(
        options: RegistryOptions,
        listener: TcpListener,
    ) -> Boxed<'static, Result<Self, RegistryError>> {
        Self::start_under(None, String::new(), options, listener)
    }

    fn start_under(
        parent: Option<Arc<Parent>>,
        member_id: String,
        options: RegistryOptions,
        listener: TcpListener,
    ) -> Boxed<'static, Result<Self, RegistryError>> {
        Box::pin(async move {
            let address = listener.local_addr()?;
            let RegistryOptions { cluster, authenticator, tls, forwarding_tls, host, topic, group } = options;
            topic::prepare(&cluster, &topic).await?;
            let mut tasks = JoinSet::new();
            let (log, reader) = Log::open(&cluster, &topic, parent.clone()).await?;
            tasks.spawn(reader);
            match log.catch_up().await {
                Err(RegistryError::Unwritable { failure: WriteFailure::ReadOnly, why, .. }) => {
                    tracing::info!("the schema registry serves only reads for now: {why}");
                    log.read_to_end().await?;
                }
                caught_up => caught_up?,
            }
            let identity = Identity {
                host: host.unwrap_or_else(|| advertised_host(address)),
                port: address.port(),
                scheme: if tls.is_some() { "https" } else { "http" },
            };
            let election = Arc::new(Election::new(identity, parent));
            tasks.spawn(Arc::clone(&election).run(cluster.clone(), group, member_id.as_str().into()));
            let api = Api {
                log,
                election: Arc::clone(&election),
                authenticator: authenticator
                    .map(|inner| CachingAuthenticator::new(inner, Arc::clone(cluster.clock()))),
                forwarding_tls,
                cluster,
                write_lock: tokio::sync::Mutex::default(),
            };
            tasks.spawn(api.serve(listener, tls));
            Ok(Self { address, tasks, election })
        })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Resolves if one of its tasks ends, which only a failure causes.
    pub async fn failed(&mut self) {
        self.tasks.join_next().await;
    }

    /// Leaves the group, so that another process can become the leader immediately.
    pub async fn stop(mut self) {
        self.election.leave().await;
        self.tasks.shutdown().await;
    }
}
