//! Detects crashed brokers before their session times out. A process that dies closes its connections and its listening
//! sockets. So if a broker's heartbeat connection has closed and its port refuses connections, the active controller
//! fences it immediately. A newly active controller has no heartbeat connections yet, so it probes every broker once.
//!
//! An unreachable or suspended broker refuses no connections, and is fenced when its session times out. So is one whose
//! addresses may mean something else on the controller's machine.

use std::io::ErrorKind;
use std::time::Duration;

use klamm_config::ListenAddress;
use klamm_controller::Controller;
use klamm_metadata::{BrokerEndpoint, BrokerRegistration};
use klamm_net::outgoing::{Address, probe_port};
use klamm_types::{Clock as _, SystemClock, task};
use tokio::runtime::Handle;
use tracing::info;

/// A probe that times out does not count as refused.
const TIMEOUT: Duration = Duration::from_secs(2);
/// A firewall may drop connections to a listener for clients, and that must not delay a failover for long.
const OTHER_LISTENER_TIMEOUT: Duration = Duration::from_millis(500);
/// Probes are repeated because a dying process closes its sockets one at a time.
const PROBES: usize = 5;
const PROBE_PAUSE: Duration = Duration::from_millis(100);

/// Stored in the session of a heartbeat connection. Dropping it probes the broker.
#[derive(Debug)]
pub struct CrashDetector {
    controller: Controller,
    broker: i32,
    epoch: i64,
}

impl CrashDetector {
    /// Records that the connection which owns `current` carries the heartbeats of this broker.
    pub(crate) fn track(current: &mut Option<Self>, controller: &Controller, broker: i32, epoch: i64) {
        let known = current.as_ref().map(|crash_detector| (crash_detector.broker, crash_detector.epoch));
        // A client that falsely names a broker causes no more than a probe of that broker's port.
        if known != Some((broker, epoch)) && is_current_epoch(controller, broker, epoch) {
            *current = Some(Self { controller: controller.clone(), broker, epoch });
        }
    }
}

impl Drop for CrashDetector {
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
    let controller_host = controller.leader().borrow().endpoint.as_ref().map(|own| own.host.clone());
    let addresses = addresses(&registered.endpoints, controller_host.is_some_and(is_loopback));
    let clock = SystemClock::new();
    for _ in 0..PROBES {
        if is_dead(&addresses).await {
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

fn is_loopback(host: String) -> bool {
    ListenAddress::Tcp { host, port: 0 }.is_local()
}

/// The addresses to probe, in the order of registration. A loopback address or Unix socket leads to the broker only if
/// the whole cluster `is_on_one_machine`.
fn addresses(endpoints: &[BrokerEndpoint], is_on_one_machine: bool) -> Vec<Address> {
    let is_local = |endpoint: &BrokerEndpoint| endpoint.port == 0 || is_loopback(endpoint.host.clone());
    let meaningful = endpoints.iter().filter(|endpoint| is_on_one_machine || !is_local(endpoint));
    meaningful
        .filter_map(|endpoint| Address::from_metadata(&endpoint.host, i32::from(endpoint.port)))
        .collect()
}

/// Whether the first address refuses connections and no other accepts one. klamm registers its inter-broker listener
/// first, but Apache Kafka need not.
async fn is_dead(addresses: &[Address]) -> bool {
    let Some((first, others)) = addresses.split_first() else { return false };
    if try_connect(first, TIMEOUT).await != Some(false) {
        return false;
    }
    for address in others {
        if try_connect(address, OTHER_LISTENER_TIMEOUT).await == Some(true) {
            return false;
        }
    }
    true
}

/// Whether something listens at `address`; `None` if that is unknown.
async fn try_connect(address: &Address, timeout: Duration) -> Option<bool> {
    let clock = SystemClock::new();
    let response = tokio::select! {
        response = probe_port(address) => response,
        () = clock.wait(timeout) => return None,
    };
    match response.map_err(|error| error.kind()) {
        Ok(()) => Some(true),
        Err(ErrorKind::ConnectionRefused | ErrorKind::NotFound) => Some(false),
        Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_refused_connection_means_a_crash_and_an_invalid_response_does_not() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address::Tcp { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port() };
        let accepted = tokio::spawn(async move {
            // Closes immediately, like a listener at its connection limit.
            drop(listener.accept().await.unwrap());
        });
        assert!(!is_dead(std::slice::from_ref(&address)).await);
        accepted.await.unwrap();
        assert!(is_dead(std::slice::from_ref(&address)).await, "its listener is closed by now");
        let open = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let other = Address::Tcp { host: "127.0.0.1".into(), port: open.local_addr().unwrap().port() };
        assert!(!is_dead(&[address, other]).await, "another listener of the broker accepts");
    }

    #[test]
    fn a_loopback_address_is_probed_only_by_a_controller_on_loopback() {
        let endpoint = |host: &str| BrokerEndpoint {
            name: "PLAINTEXT".to_owned(),
            host: host.to_owned(),
            port: 9092,
            security_protocol: 0,
        };
        let endpoints = [endpoint("localhost"), endpoint("broker.example")];
        assert_eq!(addresses(&endpoints, true).len(), 2);
        assert_eq!(
            addresses(&endpoints, false),
            [Address::Tcp { host: "broker.example".into(), port: 9092 }]
        );
    }
}
