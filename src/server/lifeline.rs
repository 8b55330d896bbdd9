//! Detects crashed brokers before their session times out. A process that dies closes its connections and its listening
//! sockets. So if a broker's heartbeat connection has closed and its port refuses connections, the active controller
//! fences it immediately. A newly active controller has no heartbeat connections yet, so it probes every broker once.
//!
//! An unreachable or suspended broker refuses no connections, and is fenced when its session times out.

use std::io::ErrorKind;
use std::time::Duration;

use klamm_controller::Controller;
use klamm_metadata::BrokerRegistration;
use klamm_net::outgoing::{Address, knock};
use klamm_types::{Clock as _, SystemClock, task};
use tokio::runtime::Handle;
use tracing::info;

/// A probe that times out does not count as refused.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Probes are repeated because a dying process closes its sockets one at a time.
const PROBES: usize = 5;
const PROBE_PAUSE: Duration = Duration::from_millis(100);

/// Stored in the session of a heartbeat connection. Dropping it probes the broker.
#[derive(Debug)]
pub struct Lifeline {
    controller: Controller,
    broker: i32,
    epoch: i64,
}

impl Lifeline {
    /// Records that the connection which owns `current` carries the heartbeats of this broker.
    pub(crate) fn track(current: &mut Option<Self>, controller: &Controller, broker: i32, epoch: i64) {
        let known = current.as_ref().map(|lifeline| (lifeline.broker, lifeline.epoch));
        // A client that falsely names a broker causes no more than a probe of that broker's port.
        if known != Some((broker, epoch)) && is_current_epoch(controller, broker, epoch) {
            *current = Some(Self { controller: controller.clone(), broker, epoch });
        }
    }
}

impl Drop for Lifeline {
    fn drop(&mut self) {
        // The runtime may be shutting down.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(probe(self.controller.clone(), self.broker, self.epoch));
        }
    }
}

fn is_current_epoch(controller: &Controller, broker: i32, epoch: i64) -> bool {
    controller.image().broker(broker).is_some_and(|registered| registered.epoch == epoch)
}

/// Probes every broker whenever this node becomes the active controller. Runs until aborted.
pub async fn watch(controller: Controller, own: i32) {
    let mut leader = controller.leader();
    loop {
        if leader.borrow_and_update().is_active {
            for broker in controller.image().brokers().values().filter(|broker| broker.id != own) {
                task::spawn(probe(controller.clone(), broker.id, broker.epoch));
            }
        }
        if leader.changed().await.is_err() {
            return;
        }
    }
}

/// Fences this incarnation of the broker if its port refuses connections.
async fn probe(controller: Controller, broker: i32, epoch: i64) {
    let unfenced = |registered: &&BrokerRegistration| registered.epoch == epoch && !registered.fenced;
    let image = controller.image();
    let Some(registered) = image.broker(broker).map(AsRef::as_ref).filter(unfenced) else { return };
    let endpoint = registered.endpoints.first();
    let address =
        endpoint.and_then(|endpoint| Address::from_metadata(&endpoint.host, i32::from(endpoint.port)));
    let Some(address) = address else { return };
    let clock = SystemClock::new();
    for _ in 0..PROBES {
        if is_gone(&address).await {
            if is_current_epoch(&controller, broker, epoch) {
                info!(
                    broker,
                    "fencing the broker: its heartbeat connection closed and its port refuses connections"
                );
                controller.connection_lost(broker);
            }
            return;
        }
        clock.wait(PROBE_PAUSE).await;
    }
}

/// Whether nothing listens at `address`. A silent or misbehaving peer counts as alive.
async fn is_gone(address: &Address) -> bool {
    let clock = SystemClock::new();
    tokio::select! {
        answer = knock(address) => {
            answer.is_err_and(|error| matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound))
        }
        () = clock.wait(TIMEOUT) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_that_refuses_is_given_up_and_one_that_answers_nonsense_is_not() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address::Tcp { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port() };
        let accepted = tokio::spawn(async move {
            // Closes immediately, like a listener at its connection limit.
            drop(listener.accept().await.unwrap());
        });
        assert!(!is_gone(&address).await);
        accepted.await.unwrap();
        assert!(is_gone(&address).await, "its listener is closed by now");
    }
}
