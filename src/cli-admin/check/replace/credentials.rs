//! Connects to the other nodes as the node itself would, with the certificate and the login of its file.

use klamm_client::admin::metadata_at;
use klamm_client::{Address, ClientOptions, ConnectTo, Connection, ConnectionError};
use klamm_config::{BrokerConfig, ListenAddress};
use klamm_types::{BrokerId, Order as _};
use tokio::task::JoinSet;

use super::NodeReview;
use super::running::port_of;
use crate::check::report::Finding;
use crate::cluster::snapshot::Snapshot;

const STEP: &str = "credentials";

pub(super) async fn check(
    review: &NodeReview,
    config: &BrokerConfig,
    snapshot: &Snapshot,
    id: i32,
    connect_to: &ConnectTo,
) -> Vec<Finding> {
    let secured = |client: &Option<ClientOptions>| {
        let client = client.as_ref().filter(|client| client.tls.is_some() || client.login.is_some())?;
        Some(ClientOptions { connect_to: connect_to.clone(), ..client.clone() })
    };
    let mut findings = Vec::new();
    if let (Some(client), Some(quorum)) = (&secured(&review.controller_client), &config.quorum) {
        let listed = quorum.voters.iter().map(|(_, address)| address).chain(&quorum.bootstrap);
        let addresses = listed.map(|it| Address::Tcp { host: it.host.clone(), port: it.port });
        findings.extend(connect_to_all("controller", addresses.collect(), client).await);
    }
    if let Some(client) = &secured(&review.broker_client)
        && let Some(own) = inter_broker_address(config, snapshot, id)
    {
        match brokers_behind(&own, client).await {
            Ok(addresses) => findings.extend(connect_to_all("broker", addresses, client).await),
            Err(error) => findings.push(failure("broker", &error)),
        }
    }
    findings
}

fn inter_broker_address(config: &BrokerConfig, snapshot: &Snapshot, id: i32) -> Option<Address> {
    let broker = snapshot.metadata.brokers.get(&BrokerId(id))?;
    let name = config.replication.inter_broker_listener.as_ref()?;
    let address = &config.advertised_listeners.iter().find(|listener| listener.name == *name)?.address;
    let ListenAddress::Tcp { host, .. } = address else { return None };
    let host = if host.is_empty() { &broker.host } else { host };
    Some(Address::Tcp { host: host.clone(), port: port_of(address)? })
}

/// A broker names the others by their listeners of the name on which it is asked.
async fn brokers_behind(address: &Address, client: &ClientOptions) -> Result<Vec<Address>, ConnectionError> {
    let connection = Connection::connect(address, &client.connection_options()).await?;
    let metadata = metadata_at(&connection).await?;
    Ok(metadata.brokers.into_values().filter_map(|broker| broker.address).collect())
}

async fn connect_to_all(role: &str, addresses: Vec<Address>, client: &ClientOptions) -> Vec<Finding> {
    let mut attempts = JoinSet::new();
    for address in addresses {
        let options = client.connection_options();
        attempts.spawn(async move { Connection::connect(&address, &options).await.err() });
    }
    let errors = attempts.join_all().await;
    let mut findings: Vec<Finding> = errors.iter().flatten().map(|error| failure(role, error)).collect();
    findings.order_by(|one, other| one.found.cmp(&other.found));
    if findings.is_empty() && !errors.is_empty() {
        findings.push(Finding::ok(STEP, format!("the {role}s accept those of the file")));
    }
    findings
}

/// An unreachable node is only a warning: if it is stopped, it is a blocker of its own.
fn failure(role: &str, error: &ConnectionError) -> Finding {
    if error.is_retriable() {
        let remedy =
            "check the address and its security protocol, and run this command on the node's machine";
        return Finding::warning(
            STEP,
            format!("cannot try them at a {role}: {error}"),
            Some(remedy.to_owned()),
        );
    }
    let remedy = format!("correct the sasl.* and ssl.* settings with which this node connects to {role}s");
    Finding::failed(STEP, format!("the node could not connect to a {role}: {error}"), Some(remedy))
}
