//! Finds dead brokers before their session ends. A process that dies closes its connections and its listening
//! sockets. So when a broker's heartbeat connection has ended and its port refuses, the active controller fences it
//! at once. A new active controller has no such connections yet: it tries every broker's port once.
//!
//! A broker that is only unreachable or suspended refuses no connection: its session has to end.

use std::io::ErrorKind;
use std::time::Duration;

use klamm_controller::Controller;
use klamm_metadata::BrokerRegistration;
use klamm_net::outgoing::{Address, knock};
use klamm_types::{Clock as _, SystemClock, task};
use tokio::runtime::Handle;
use tracing::info;

/// How long a port may take to answer; one that takes longer refuses nothing.
const PATIENCE: Duration = Duration::from_secs(2);
/// How often a port is tried: a process that dies closes its sockets one after the other.
const PROBES: usize = 5;
const PROBE_PAUSE: Duration = Duration::from_millis(100);

/// What stands in the session of a connection over which a broker's heartbeats come.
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
        if known != Some((broker, epoch)) && is_its_life(controller, broker, epoch) {
            *current = Some(Self { controller: controller.clone(), broker, epoch });
        }
    }
}

impl Drop for Lifeline {
    fn drop(&mut self) {
        // The runtime may be going down with everything else.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(probe(self.controller.clone(), self.broker, self.epoch));
        }
    }
}

fn is_its_life(controller: &Controller, broker: i32, epoch: i64) -> bool {
    controller.image().broker(broker).is_some_and(|registered| registered.epoch == epoch)
}

/// Looks at every broker's port when this node takes office. Runs until it is stopped.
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

/// Has the broker fenced if nobody is where it was in that life.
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
            if is_its_life(&controller, broker, epoch) {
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

/// Whether nobody listens there. Whoever is silent, or answers nonsense, is there.
async fn is_gone(address: &Address) -> bool {
    let clock = SystemClock::new();
    tokio::select! {
        answer = knock(address) => {
            answer.is_err_and(|error| matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound))
        }
        () = clock.wait(PATIENCE) => false,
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
            // Hangs up at once, as a listener whose connections are all taken.
            drop(listener.accept().await.unwrap());
        });
        assert!(!is_gone(&address).await);
        accepted.await.unwrap();
        assert!(is_gone(&address).await, "its listener is closed by now");
    }
}
