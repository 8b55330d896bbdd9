//! Logs warnings while the quorum has no leader, naming the controllers that are unreachable. A normal election takes
//! under a second and is not logged.

use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, ControllerAddress, QuorumConfig};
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

/// Runs until the controller thread ends. Returns immediately on a standalone node.
pub async fn watch(controller: Controller, config: Arc<BrokerConfig>, calls: ConnectionOptions) {
    let Some(quorum) = &config.quorum else { return };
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
                match silent(&controller, quorum, config.node_id, &calls).await {
                    names if names.is_empty() => warn!("waiting for the quorum to elect a leader; all controllers are reachable"),
                    names => warn!("waiting for the quorum: {}", names.join("; ")),
                }
                if lines == WAY_OUT_LINE && quorum.is_broker {
                    warn!("the quorum still has no leader. {}", rescue::after_lost_majority(&config.all_dirs()));
                }
            }
        }
    }
}

/// The unreachable controllers, each with its error.
async fn silent(
    controller: &Controller,
    quorum: &QuorumConfig,
    own: Option<i32>,
    calls: &ConnectionOptions,
) -> Vec<String> {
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
    let mut silent = Vec::new();
    for (id, ControllerAddress { host, port }) in controllers {
        let address = Address::Tcp { host: host.clone(), port: *port };
        let options =
            ConnectionOptions { expected: id.map(|id| controller.expected_node(id)), ..options.clone() };
        if let Err(error) = Connection::connect(&address, &options).await {
            let id = id.map(|id| format!("{id}@")).unwrap_or_default();
            silent.push(format!("{id}{host}:{port} is unreachable ({})", reason(error)));
        }
    }
    silent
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
