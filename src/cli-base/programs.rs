//! Finds out which program each node of a cluster runs.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use klamm_client::admin::api_versions_at;
use klamm_client::{Address, ClientOptions, Cluster, Connection};
use klamm_config::{Scope, is_klamm_only};
use klamm_protocol::messages::api_versions_response::ApiVersionsResponse;
use klamm_protocol::programs;
use klamm_types::{Boxed, BrokerId, Collect as _, suggest};
use tokio::task::JoinSet;

/// How long a node may take to answer. A controller's listener is often closed to clients.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Program {
    /// With its version, if the node itself answered.
    Klamm(Option<String>),
    Kafka,
}

impl Program {
    /// `klamm` or `kafka`.
    pub fn name(&self) -> &'static str {
        if *self == Self::Kafka { "kafka" } else { "klamm" }
    }

    pub fn version(&self) -> Option<&str> {
        match self {
            Self::Klamm(version) => version.as_deref(),
            Self::Kafka => None,
        }
    }

    fn of(response: &ApiVersionsResponse) -> Self {
        programs::version_in(&response.unknown_tags).map_or(Self::Kafka, |version| Self::Klamm(Some(version)))
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Klamm(Some(version)) => write!(f, "klamm {version}"),
            _ => f.write_str(self.name()),
        }
    }
}

/// The programs of `nodes`, which are brokers and voters, each with the address of its controller listener if that is
/// known. A node is missing from the result if it does not answer and no klamm broker knows it to run klamm.
pub fn of_nodes<'a>(
    cluster: &'a Cluster,
    nodes: &'a BTreeMap<i32, Option<String>>,
) -> Boxed<'a, BTreeMap<i32, Program>> {
    Box::pin(async move {
        let mut running = JoinSet::new();
        for (&id, controller) in nodes {
            let cluster = cluster.briefly();
            let controller = controller.clone();
            running.spawn(async move {
                tokio::select! {
                    program = program_of(&cluster, id, controller) => program.map(|program| (id, program)),
                    () = cluster.clock().wait(RESPONSE_TIMEOUT) => None,
                }
            });
        }
        let mut found: BTreeMap<i32, Program> = running.join_all().await.into_iter().flatten().collect_map();
        if found.len() < nodes.len()
            && let Some(others) = other_nodes(cluster, &found).await
        {
            for &id in nodes.keys().filter(|id| !others.contains(id)) {
                found.entry(id).or_insert(Program::Klamm(None));
            }
        }
        found
    })
}

/// Refuses a topic key that only klamm has, if some brokers run klamm and others Apache Kafka. A Kafka controller would
/// call it unknown. A cluster without klamm decides for itself.
pub async fn check_topic_keys(cluster: &Cluster, settings: &[(&str, &str)]) -> anyhow::Result<()> {
    let own = settings.iter().find(|(name, value)| is_klamm_only(Scope::Topic, name, value));
    let brokers: BTreeMap<i32, _> = cluster.latest().brokers.keys().map(|id| (id.0, None)).collect_map();
    let Some((name, _)) = own.filter(|_| brokers.len() > 1) else { return Ok(()) };
    let found = of_nodes(cluster, &brokers).await;
    let kafkas = found.iter().filter(|(_, program)| **program == Program::Kafka);
    let kafkas: Vec<String> = kafkas.map(|(id, _)| id.to_string()).collect();
    anyhow::ensure!(
        kafkas.is_empty() || kafkas.len() == found.len(),
        "{name} would be lost: only klamm has this key, and Apache Kafka runs on node {}. Set it once \
         every broker and voter runs klamm ({})",
        kafkas.join(", "),
        suggest!("cluster nodes")
    );
    Ok(())
}

/// Asks a klamm broker, which reads the answer from the nodes' registrations.
async fn other_nodes(cluster: &Cluster, found: &BTreeMap<i32, Program>) -> Option<Vec<i32>> {
    let brokers = &cluster.latest().brokers;
    let mut running = brokers.keys().filter(|id| found.get(&id.0).and_then(Program::version).is_some());
    cluster.briefly().nodes_of_other_programs(*running.next()?).await.ok()?
}

async fn program_of(cluster: &Cluster, id: i32, controller: Option<String>) -> Option<Program> {
    if cluster.latest().brokers.contains_key(&BrokerId(id)) {
        return Some(Program::of(&cluster.api_versions(BrokerId(id)).await.ok()?));
    }
    // The controller listener may be plaintext although the clients' listener is not.
    let address: Address = controller?.parse().ok()?;
    let own = cluster.options();
    let plaintext = ClientOptions { tls: None, login: None, ..own.clone() };
    let is_secured = own.tls.is_some() || own.login.is_some();
    for options in [Some(&plaintext), is_secured.then_some(own)].into_iter().flatten() {
        if let Ok(connection) = Connection::connect(&address, &options.connection_options()).await
            && let Ok(response) = api_versions_at(&connection).await
        {
            return Some(Program::of(&response));
        }
    }
    None
}
