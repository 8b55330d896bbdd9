//! Logs warnings while the quorum has no leader, naming the controllers that are unreachable. A normal election takes
//! under a second and is not logged.

use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, ControllerAddress};
use klamm_controller::Controller;
use klamm_net::outgoing::{Address, Connection, ConnectionError, ConnectionOptions};
use klamm_storage::rescue;
use tracing::{info, warn};

/// The delays before successive warnings; the last one repeats.
const PAUSES: [Duration; 4] =
    [Duration::from_secs(1), Duration::from_secs(10), Duration::from_secs(30), Duration::from_secs(120)];
/// The warning after which the log says what to do if the voters never return.
const WAY_OUT_LINE: usize = 2;
/// How long a controller may take to respond before it counts as unreachable.
const TIMEOUT: Duration = Duration::from_secs(1);

const SLOW_DISKS: &str = "A majority of the voters is reachable. If their disks are slow, raise controller.quorum.election.timeout.ms, \
    controller.quorum.fetch.timeout.ms and controller.quorum.request.timeout.ms on every node";

/// Runs until the controller thread ends. Returns immediately on a standalone node.
pub async fn watch(controller: Controller, config: Arc<BrokerConfig>, calls: ConnectionOptions) {
    if config.quorum.is_none() {
        return;
    }
    let clock = Arc::clone(&calls.clock);
    let mut leader = controller.hears_leader();
    let mut lines = 0;
    loop {
        if *leader.borrow_and_update() {
            if std::mem::take(&mut lines) > 0 {
                info!("the quorum has a leader");
            }
            if leader.changed().await.is_err() {
                return;
            }
            continue;
        }
        tokio::select! {
            changed = leader.changed() => if changed.is_err() { return },
            () = clock.wait(PAUSES[PAUSES.len().min(lines + 1) - 1]) => {
                lines += 1;
                let probed = probe(&controller, &config, &calls).await;
                probed.warn();
                if lines == WAY_OUT_LINE && let Some(advice) = probed.advice(&config) {
                    warn!("the quorum still has no leader. {advice}");
                }
            }
        }
    }
}

/// What a node sees of the controllers.
#[derive(Debug, Default)]
pub struct Probed {
    /// Each with its error.
    unreachable: Vec<String>,
    /// A controller runs, but TLS or the login fails.
    is_rejected: bool,
    has_majority: bool,
}

impl Probed {
    fn warn(&self) {
        if self.unreachable.is_empty() {
            warn!("waiting for the quorum to elect a leader; all controllers are reachable");
        } else {
            warn!("waiting for the quorum: {}", self.unreachable.join("; "));
        }
    }

    /// What to do if no leader comes. A restore is advised only if a majority may be lost.
    pub fn advice(&self, config: &BrokerConfig) -> Option<String> {
        if self.is_rejected {
            let unreachable = self.unreachable.join("; ");
            return Some(format!(
                "A controller runs, but TLS or the login fails: {unreachable}. Give all nodes the same authority and credentials"
            ));
        }
        if self.has_majority {
            return Some(SLOW_DISKS.to_owned());
        }
        let is_broker = config.quorum.as_ref().is_some_and(|quorum| quorum.is_broker);
        is_broker.then(|| rescue::after_lost_majority(&config.all_dirs()))
    }
}

pub async fn probe(controller: &Controller, config: &BrokerConfig, calls: &ConnectionOptions) -> Probed {
    let Some(quorum) = &config.quorum else { return Probed::default() };
    let own = config.node_id;
    let named = quorum.voters.iter().filter(|(id, _)| Some(*id) != own);
    let mut controllers: Vec<(Option<i32>, &ControllerAddress)> =
        named.map(|(id, address)| (Some(*id), address)).collect();
    if quorum.voters.is_empty() {
        controllers.extend(quorum.bootstrap.iter().map(|address| (None, address)));
    }
    let options = ConnectionOptions {
        client_id: "klamm-waiting".into(),
        connect_timeout: TIMEOUT,
        request_timeout: TIMEOUT,
        ..calls.clone()
    };
    let mut probed = Probed::default();
    for (id, ControllerAddress { host, port }) in controllers {
        let address = Address::Tcp { host: host.clone(), port: *port };
        let options =
            ConnectionOptions { expected: id.map(|id| controller.expected_node(id)), ..options.clone() };
        if let Err(error) = Connection::connect(&address, &options).await {
            let id = id.map(|id| format!("{id}@")).unwrap_or_default();
            probed.is_rejected |=
                matches!(error, ConnectionError::Security { .. } | ConnectionError::Login { .. });
            probed.unreachable.push(format!("{id}{host}:{port} is unreachable ({})", reason(error)));
        }
    }
    // The voters of a dynamic quorum are not in the configuration, but usually are its bootstrap servers.
    let voters = if quorum.voters.is_empty() { quorum.bootstrap.len() } else { quorum.voters.len() };
    probed.has_majority = probed.unreachable.len() * 2 < voters;
    probed
}

/// Describes a connection error without repeating the address.
pub fn reason(error: ConnectionError) -> String {
    match error {
        // Without an OS error code, as for an unknown host name, the message says more than the kind.
        ConnectionError::Connect { source, .. } if source.raw_os_error().is_some() => {
            source.kind().to_string()
        }
        ConnectionError::Connect { source, .. } => source.to_string(),
        ConnectionError::WrongNode { found, .. } => format!("it leads to {found}"),
        error => error.to_string(),
    }
}
