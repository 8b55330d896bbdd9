//! Checks the connection to the bootstrap servers, and then to every advertised address, which is where clients go
//! next.

use std::collections::BTreeMap;

use klamm_client::{
    Address, BrokerMetadata, ClientOptions, ClusterMetadata, ConnectTo, Connection, ConnectionCheck,
    ConnectionError, FailedStep, ReachedBroker, Step, check_broker, tunnel_advice,
};
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_types::{BrokerId, Collect as _};
use tokio::task::JoinSet;

use super::report::{Finding, Report};

pub(super) type ReachableBrokers = BTreeMap<BrokerId, Connection>;

/// Connects to `address` and reports each step.
pub(super) async fn check_bootstrap(
    address: &Address,
    options: &ClientOptions,
    report: &mut Report<'_>,
) -> anyhow::Result<Option<ReachedBroker>> {
    let approach = ConnectionCheck::run(address, options).await;
    for passed in &approach.passed {
        report.add(&Finding::ok(passed.step.to_string(), &passed.found))?;
    }
    if let Some(warning) = &approach.warning {
        report.warn_once(&address.to_string(), warning);
    }
    match approach.end {
        Ok(arrival) => Ok(Some(arrival)),
        Err(FailedStep { step, why }) => {
            let remedy = match step {
                Step::Name => {
                    Some("check the host name and this machine's name resolution (DNS, /etc/hosts)")
                }
                Step::Port => {
                    Some("check the host and port, that the broker is running, and the firewall rules")
                }
                _ => None,
            };
            let is_mapped = options.connect_to.reachable(address) != address;
            let why = if is_mapped { at_address(&options.connect_to.describe(address), &why) } else { why };
            report.add(&Finding::failed(step.to_string(), why, remedy.map(str::to_owned)))?;
            Ok(None)
        }
    }
}

/// Connects concurrently to all brokers that `home`, one of the `bootstrap` servers, lists.
pub(super) async fn check_brokers(
    bootstrap: &[Address],
    home: &ReachedBroker,
    options: &ClientOptions,
    report: &mut Report<'_>,
) -> anyhow::Result<ReachableBrokers> {
    let cluster = &home.metadata;
    let mut approaches = JoinSet::new();
    for (id, broker) in &cluster.brokers {
        let id = *id;
        let address = broker.address.clone();
        let options = options.clone();
        approaches.spawn(async move {
            let approach = match &address {
                Some(address) => Some(ConnectionCheck::run(address, &options).await),
                None => None,
            };
            (id, approach)
        });
    }
    let mut ends: BTreeMap<BrokerId, Option<ConnectionCheck>> =
        approaches.join_all().await.into_iter().collect_map();
    let advice = advice_if_unreachable(bootstrap, home, &ends, options);
    let mut reached = ReachableBrokers::new();
    for (id, broker) in &cluster.brokers {
        let approach = ends.remove(id).flatten();
        if let Some(warning) = approach.as_ref().and_then(|approach| approach.warning.as_ref()) {
            report.warn_once(&format!("{}:{}", broker.host, broker.port), warning);
        }
        let end = approach.map(|approach| approach.end);
        let other =
            end.as_ref().map(|end| end.as_ref().map(|arrival| arrival.metadata.cluster_id.as_deref()));
        let mut finding = evaluate(*id, broker, other, cluster.cluster_id.as_deref(), &options.connect_to);
        if let Some(remedy) = &mut finding.remedy {
            match (pair_remedy(broker, &options.connect_to), &advice) {
                (Some(of_pair), _) => *remedy = of_pair,
                (None, Some(advice)) => *remedy = format!("{remedy}; or, {advice}"),
                (None, None) => {}
            }
        }
        if let Some(Ok(arrival)) = end {
            if finding.is_ok
                && options.checks_nodes
                && let Err(error @ ConnectionError::WrongNode { .. }) =
                    check_broker(&arrival.connection, cluster, *id).await
            {
                finding = Finding::failed(
                    finding.step,
                    error.to_string(),
                    pair_remedy(broker, &options.connect_to),
                );
            } else {
                reached.insert(*id, arrival.connection);
            }
        }
        report.add(&finding)?;
    }
    Ok(reached)
}

/// What to do about a broker that cannot be reached, for a user who maps addresses.
fn pair_remedy(broker: &BrokerMetadata, connect_to: &ConnectTo) -> Option<String> {
    let address = broker.address.as_ref().filter(|_| *connect_to != ConnectTo::default())?;
    let property = ConnectTo::PROPERTY;
    Some(match connect_to.reachable(address) {
        same if same == address => {
            format!("add the pair {address}=localhost:PORT to {property}, with its forwarded port")
        }
        reachable => format!("forward {reachable} to this broker, or correct its pair in {property}"),
    })
}

/// The setting for a tunnel, if no advertised address leads to the cluster of `home`.
fn advice_if_unreachable(
    bootstrap: &[Address],
    home: &ReachedBroker,
    checks: &BTreeMap<BrokerId, Option<ConnectionCheck>>,
    options: &ClientOptions,
) -> Option<String> {
    let answers = |check: &ConnectionCheck| match &check.end {
        Ok(arrival) => arrival.metadata.cluster_id == home.metadata.cluster_id,
        Err(failed) => !matches!(failed.step, Step::Name | Step::Port | Step::Versions),
    };
    if checks.values().flatten().any(answers) {
        return None;
    }
    let advertised = Vec::from_iter(home.metadata.brokers.values().filter_map(|it| it.address.clone()));
    tunnel_advice(bootstrap, home.connection.address()?, &advertised, options)
}

/// Reports brokers of `cluster` that keep listing different brokers. One that is cut off still answers with what it knew.
pub(super) async fn check_agreement(
    connections: &[&Connection],
    cluster: &ClusterMetadata,
    options: &ClientOptions,
    report: &mut Report<'_>,
) -> anyhow::Result<()> {
    let deadline = options.clock.elapsed() + options.bootstrap_timeout;
    let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    loop {
        let mut views: BTreeMap<Vec<String>, &str> = BTreeMap::new();
        for connection in connections {
            let metadata = connection.call(&request).await.ok().map(|it| ClusterMetadata::new(&it));
            if let Some(metadata) = metadata.filter(|it| it.cluster_id == cluster.cluster_id) {
                views.insert(metadata.brokers.keys().map(ToString::to_string).collect(), connection.peer());
            }
        }
        if views.len() < 2 {
            return Ok(());
        }
        if options.clock.elapsed() >= deadline {
            let views =
                Vec::from_iter(views.iter().map(|(ids, peer)| format!("{peer} lists {}", ids.join(","))));
            let why = format!("the brokers disagree about which of them are up: {}", views.join("; "));
            let remedy = "check the network between the controllers and the broker that some do not list";
            return report.add(&Finding::failed("metadata", why, Some(remedy.to_owned())));
        }
        options.clock.wait(options.backoff.first).await;
    }
}

/// Evaluates a connection attempt. `end` is the cluster id that was reached or the step that failed; `None` if the
/// address is invalid.
fn evaluate(
    id: BrokerId,
    broker: &BrokerMetadata,
    end: Option<Result<Option<&str>, &FailedStep>>,
    cluster_id: Option<&str>,
    connect_to: &ConnectTo,
) -> Finding {
    let step = format!("broker {id}");
    let address = match &broker.address {
        Some(address) => connect_to.describe(address),
        None => format!("{}:{}", broker.host, broker.port),
    };
    let why = match end {
        Some(Ok(other)) if other == cluster_id => return Finding::ok(step, address),
        Some(Ok(other)) => {
            let other = other.unwrap_or("without an id");
            format!("{address} leads to another cluster, {other}")
        }
        Some(Err(FailedStep { step: Step::Name | Step::Port, why })) => at_address(&address, why),
        // A dead tunnel, or another program, accepts connections too.
        Some(Err(FailedStep { step: at @ Step::Versions, why })) => format!("{address}: {at}: {why}"),
        // The address is reachable, so the problem is not `advertised.listeners`.
        Some(Err(FailedStep { step: at, why })) => {
            return Finding::failed(step, format!("{address}: {at}: {why}"), None);
        }
        None => format!("{address} is not a valid address"),
    };
    let remedy = format!(
        "the cluster advertises this address to clients: set advertised.listeners of broker {id} to an address that this \
         machine can reach"
    );
    Finding::failed(step, why, Some(remedy))
}

/// `why`, beginning with the address once.
fn at_address(address: &str, why: &str) -> String {
    if why.starts_with(address) { why.to_owned() } else { format!("{address}: {why}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_advertised_address_must_lead_to_the_same_cluster() {
        let address: Address = "kafka2:9092".parse().unwrap();
        let broker =
            BrokerMetadata { host: "kafka2".to_owned(), port: 9092, address: Some(address), rack: None };
        let blockers =
            [Step::Name, Step::Port, Step::Tls].map(|step| FailedStep { step, why: "no".to_owned() });
        let judged = |end| evaluate(BrokerId(2), &broker, end, Some("c"), &ConnectTo::default());
        assert_eq!(judged(Some(Ok(Some("c")))), Finding::ok("broker 2", "kafka2:9092"));
        let elsewhere = judged(Some(Ok(Some("d"))));
        assert_eq!(elsewhere.found, "kafka2:9092 leads to another cluster, d");
        let [unknown, shut, untrusted] = blockers.each_ref().map(|blocker| judged(Some(Err(blocker))));
        for finding in [&elsewhere, &unknown, &shut, &judged(None)] {
            assert!(
                !finding.is_ok
                    && finding.remedy.as_ref().unwrap().contains("advertised.listeners of broker 2")
            );
        }
        assert_eq!((untrusted.found.as_str(), untrusted.remedy), ("kafka2:9092: tls: no", None));
    }
}
