//! The schema registry as a supervised child process (`serve --registry`), so that no schema parser can end the broker.
//!
//! The broker keeps the listening socket and restarts the child when it exits; connections wait in the backlog meanwhile. The
//! child reaches the cluster only through the [`gateway`], and has its HTTP clients checked by the broker ([`security`]). The
//! broker validates records against its own index of the schemas topic ([`subjects`]), which does not depend on the child.

mod child;
mod gateway;
mod security;
mod subjects;
mod upstream;

use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use child::{Child, Event};
use klamm_net::tls::TlsServer;
use klamm_types::{Backoff, Clock, SystemClock, print_duration};
use parking_lot::Mutex;
use security::ClientChecker;
pub use security::RegistrySecurity;
use subjects::Subjects;
use thiserror::Error;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tracing::{info, warn};
use upstream::Upstream;

use crate::RunningNode;

const RESTART_BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), max: Duration::from_secs(5) };
/// A child that has run this long resets the backoff.
const STABLE_UPTIME: Duration = Duration::from_secs(10);

pub struct RegistryConfig {
    /// `HOST:PORT`; port 0 chooses a free port.
    pub address: String,
    pub security: RegistrySecurity,
}

#[derive(Debug, Error)]
pub enum RegistryStartError {
    #[error("cannot listen on {address}: choose another address with '--registry': {error}")]
    Listen { address: String, error: io::Error },
    #[error("the schema registry needs a broker, and this node is only a controller")]
    NoBroker,
    #[error("cannot start the schema registry process: {0}")]
    Spawn(#[from] io::Error),
    #[error("the schema registry cannot start: {0}")]
    Failed(String),
}

/// What outlives each child.
struct Supervisor {
    program: PathBuf,
    listener: TcpListener,
    advertised_host: Option<String>,
    tls: Option<Arc<TlsServer>>,
    clients: ClientChecker,
    upstream: Upstream,
    subjects: Arc<Subjects>,
    /// The last child's id in the election group.
    member_id: Mutex<String>,
    clock: Arc<dyn Clock>,
}

/// Dropping it kills the child.
pub struct SupervisedRegistry {
    url: String,
    stop: oneshot::Sender<()>,
    supervising: JoinSet<()>,
}

impl SupervisedRegistry {
    /// Returns when the registry serves requests and `node` validates records against its schemas.
    pub async fn start(node: &RunningNode, config: RegistryConfig) -> Result<Self, RegistryStartError> {
        let RegistryConfig { address, security } = config;
        let attacher = node.attacher().ok_or(RegistryStartError::NoBroker)?;
        let listener =
            tokio::net::TcpListener::bind(&address).await.and_then(tokio::net::TcpListener::into_std);
        let listener = listener.map_err(|error| RegistryStartError::Listen { address, error })?;
        let local = listener.local_addr()?;
        if !local.ip().is_loopback() && !security.restricts_clients() {
            warn!(
                "the schema registry ({local}) has no authentication: anyone who reaches it can read and change schemas. \
                --user NAME enables authentication"
            );
        }
        let url = format!("{}://{local}", security.scheme());
        let supervisor = Arc::new(Supervisor {
            program: child::program()?,
            listener,
            advertised_host: security.advertised_host.clone().filter(|_| local.ip().is_unspecified()),
            tls: node.listener_tls(security.listener()),
            upstream: Upstream::new(&attacher, node.inter_broker()),
            clients: ClientChecker { security, attacher },
            subjects: Arc::default(),
            member_id: Mutex::default(),
            clock: SystemClock::new(),
        });
        let mut indexing = JoinSet::new();
        indexing.spawn(Arc::clone(&supervisor.subjects).follow(supervisor.upstream.clone()));
        let mut child = Child::spawn(&supervisor).await?;
        match child.next_event().await {
            Event::Started(Ok(())) => {}
            Event::Started(Err(why)) => return Err(RegistryStartError::Failed(why)),
            Event::Exited => return Err(RegistryStartError::Failed(child.reap().await)),
        }
        // The child has waited for the index to reach the end of the topic.
        node.set_schema_validator(Arc::<Subjects>::clone(&supervisor.subjects));
        let (stop, stopped) = oneshot::channel();
        let mut supervising = JoinSet::new();
        supervising.spawn(async move {
            supervisor.supervise(child, stopped).await;
            indexing.shutdown().await;
        });
        Ok(Self { url, stop, supervising })
    }

    /// With the real port.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Stops the child. Call it while the broker still runs, so that the child can leave its election group.
    pub async fn stop(mut self) {
        // The task ends only on this signal.
        let _ = self.stop.send(());
        self.supervising.join_next().await;
    }
}

impl Supervisor {
    async fn supervise(self: Arc<Self>, mut child: Child, mut stop: oneshot::Receiver<()>) {
        let mut failures = 0;
        loop {
            let spawned = self.clock.elapsed();
            tokio::select! {
                biased;
                _ = &mut stop => return child.stop().await,
                () = log_until_exit(&mut child) => {}
            }
            if self.clock.elapsed() >= spawned + STABLE_UPTIME {
                failures = 0;
            }
            let mut why = child.reap().await;
            child = loop {
                failures += 1;
                let backoff = RESTART_BACKOFF.after(failures);
                warn!("restarting the schema registry in {}: {why}", print_duration(backoff));
                tokio::select! {
                    _ = &mut stop => return,
                    () = self.clock.wait(backoff) => {}
                }
                match Child::spawn(&self).await {
                    Ok(child) => break child,
                    Err(error) => why = format!("cannot run {}: {error}", self.program.display()),
                }
            };
        }
    }
}

async fn log_until_exit(child: &mut Child) {
    loop {
        match child.next_event().await {
            Event::Started(Ok(())) => info!(pid = child.pid(), "the schema registry has restarted"),
            Event::Started(Err(why)) => warn!("{}", RegistryStartError::Failed(why)),
            Event::Exited => return,
        }
    }
}
