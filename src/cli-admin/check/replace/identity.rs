//! Checks that a file and its directories are those of a node of the running cluster.

use std::collections::BTreeSet;

use klamm_config::{BrokerConfig, ListenAddress};
use klamm_types::{BrokerId, Collect as _};

use super::NodeReview;
use crate::check::report::Finding;
use crate::cluster::snapshot::{Snapshot, some_of};

const STEP: &str = "node";
const OWN_FILE: &str = "give the file that the node runs with, and a broker of its cluster with -b";

pub(super) struct Identity {
    /// Whether the cluster has this node.
    pub is_member: bool,
    pub findings: Vec<Finding>,
}

pub(super) fn check(review: &NodeReview, snapshot: &Snapshot) -> Identity {
    let stranger = |found: String| Identity { is_member: false, findings: vec![mismatch(found)] };
    if let (Some(own), Some(running)) = (&review.cluster_id, &snapshot.metadata.cluster_id)
        && own != running
    {
        return stranger(format!("the directories belong to cluster {own}, but -b is cluster {running}"));
    }
    let Some(id) = review.id() else { return stranger("the file has no node.id".to_owned()) };
    let members = snapshot.quorum.iter().flat_map(|quorum| &quorum.nodes).map(|member| member.id);
    let nodes: BTreeSet<i32> = snapshot.brokers.iter().copied().chain(members).collect_set();
    // Without the quorum, the controllers are unknown.
    if !nodes.contains(&id) && snapshot.quorum.is_some() {
        return stranger(format!("the cluster has no node {id}; its nodes are {}", some_of(nodes)));
    }
    let of_config = |config| [voters(config, snapshot, id), address(config, snapshot, id)];
    Identity { is_member: true, findings: review.config.iter().flat_map(of_config).flatten().collect() }
}

fn mismatch(found: String) -> Finding {
    Finding::failed(STEP, found, Some(OWN_FILE.to_owned()))
}

fn voters(config: &BrokerConfig, snapshot: &Snapshot, id: i32) -> Option<Finding> {
    let running: BTreeSet<i32> = snapshot.quorum.as_ref()?.voters().map(|voter| voter.id).collect_set();
    let quorum = config.quorum.as_ref()?;
    if running.contains(&id) && !quorum.is_controller {
        return Some(mismatch(format!("node {id} is a voter, but process.roles lacks controller")));
    }
    if snapshot.brokers.contains(&id) && !quorum.is_broker {
        return Some(mismatch(format!("node {id} is a broker, but process.roles lacks broker")));
    }
    let listed: BTreeSet<i32> = quorum.voters.iter().map(|(id, _)| *id).collect_set();
    (!listed.is_empty() && listed != running).then(|| {
        let listed = some_of(listed);
        let running = some_of(running);
        let found = format!("controller.quorum.voters lists {listed}, but the voters are {running}");
        Finding::warning(STEP, found, Some("bring the list up to date".to_owned()))
    })
}

fn address(config: &BrokerConfig, snapshot: &Snapshot, id: i32) -> Option<Finding> {
    let broker = snapshot.metadata.brokers.get(&BrokerId(id))?;
    let is_kept = config.advertised_listeners.iter().any(|listener| match &listener.address {
        ListenAddress::Tcp { host, port } => {
            (host.is_empty() || *host == broker.host) && (*port == 0 || i32::from(*port) == broker.port)
        }
        ListenAddress::Unix(_) => broker.port == 0,
    });
    (!is_kept).then(|| {
        let found = format!("the node advertises {}:{}, and the file does not", broker.host, broker.port);
        let remedy = "give the overrides that the node runs with as --set KEY=VALUE";
        Finding::warning(STEP, found, Some(remedy.to_owned()))
    })
}
