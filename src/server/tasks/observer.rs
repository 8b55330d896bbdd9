//! Warns while a node that is listed among the voters stays an observer. The list only starts a new cluster, so the quorum
//! survives fewer failures than it suggests.

use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, ControllerAddress};
use klamm_controller::Controller;
use klamm_controller::quorum::VoterState;
use klamm_net::outgoing::Address;
use klamm_types::{Clock, suggest};
use tracing::warn;

use crate::core::suggestions::bootstrap_flag;

const FIRST_WARNING: Duration = Duration::from_secs(5);
/// The leader first waits for the earlier directory to stay silent. One that runs Apache Kafka never replaces it.
const FIRST_WARNING_WHILE_REPLACING: Duration = Duration::from_secs(60);
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// Runs until aborted. Returns immediately unless `controller.quorum.voters` lists the node.
pub async fn watch(controller: Controller, config: Arc<BrokerConfig>, id: i32, clock: Arc<dyn Clock>) {
    let listed =
        config.quorum.as_ref().and_then(|quorum| quorum.voters.iter().find(|(voter, _)| *voter == id));
    let Some((_, ControllerAddress { host, port })) = listed.cloned() else { return };
    let address = Address::Tcp { host, port };
    let listener = config.controller_listener.clone().unwrap_or_default();
    let mut state = controller.voter_state();
    let mut has_warned = false;
    loop {
        let current = *state.borrow_and_update();
        let pause = match current {
            VoterState::Observer | VoterState::Replacing if has_warned => WARNING_INTERVAL,
            VoterState::Observer => FIRST_WARNING,
            VoterState::Replacing => FIRST_WARNING_WHILE_REPLACING,
            _ => Duration::ZERO,
        };
        tokio::select! {
            // The sender lives as long as `controller`.
            _ = state.changed() => continue,
            () = clock.wait(pause), if !pause.is_zero() => has_warned = true,
        }
        let target = bootstrap_flag(&controller.image(), id);
        let removal = match current {
            VoterState::Replacing => {
                format!(", after {}", suggest!("cluster remove-voter {} --execute", id).at(&target))
            }
            _ => String::new(),
        };
        warn!(
            "--quorum (controller.quorum.voters) lists this node, but it is only an observer, and does not help the \
             quorum to survive a failure; {} makes it a voter{removal}",
            suggest!("cluster add-voter {} --listener {}={}", id, listener, address).at(&target)
        );
    }
}
