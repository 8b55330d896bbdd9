//! Finds out which program each node of a cluster runs.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use klamm_client::admin::api_versions_at;
use klamm_client::{Address, ClientOptions, Cluster, Connection};
use klamm_config::{Scope, is_klamm_only};
use klamm_protocol::messages::api_versions_response::ApiVersionsResponse;
use klamm_protocol::{ApiKey, programs};
use klamm_types::{Boxed, BrokerId, suggest};
use tokio::task::JoinSet;

/// How long a node may take to answer. A controller's listener is often closed to clients.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const STREAMS_GROUP_HEARTBEAT: i16 = 88;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Program {
    /// With its version, if the node itself answered.
    Klamm(Option<String>),
    /// A klamm that does not mark its registrations.
    OlderKlamm,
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
            _ => None,
        }
    }

    /// An older klamm supports `streams.version`, and lacks an API that every Kafka with that feature has.
    fn of(response: &ApiVersionsResponse) -> Self {
        if let Some(version) = programs::version_in(&response.unknown_tags) {
            return Self::Klamm(Some(version));
        }
        let serves = |key: i16| response.api_keys.iter().any(|api| api.api_key == key);
        let is_controller = serves(ApiKey::Vote as i16);
        let kafkas_api =
            if is_controller { ApiKey::DescribeDelegationToken as i16 } else { STREAMS_GROUP_HEARTBEAT };
        let mut features = response.supported_features.iter();
        let has_streams = features.any(|it| it.name == "streams.version" && it.max_version > 0);
        if has_streams && !serves(kafkas_api) { Self::OlderKlamm } else { Self::Kafka }
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Klamm(Some(version)) => write!(f, "klamm {version}"),
            Self::OlderKlamm => f.write_str("klamm (older)"),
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
        let mut found: BTreeMap<i32, Program> = running.join_all().await.into_iter().flatten().collect();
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
/// call it unknown, and an older klamm would store it. A cluster without klamm decides for itself.
pub async fn check_topic_keys(cluster: &Cluster, settings: &[(&str, &str)]) -> anyhow::Result<()> {
    let own = settings.iter().find(|(name, value)| is_klamm_only(Scope::Topic, name, value));
    let brokers: BTreeMap<i32, _> = cluster.latest().brokers.keys().map(|id| (id.0, None)).collect();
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

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::api_versions_response::{ApiVersion, SupportedFeatureKey};

    use super::*;

    fn program(api_keys: &[i16], has_streams: bool) -> Program {
        let api = |&api_key| ApiVersion { api_key, ..Default::default() };
        let feature =
            SupportedFeatureKey { name: "streams.version".into(), max_version: 1, ..Default::default() };
        Program::of(&ApiVersionsResponse {
            api_keys: api_keys.iter().map(api).collect(),
            supported_features: has_streams.then_some(feature).into_iter().collect(),
            ..Default::default()
        })
    }

    #[test]
    fn an_older_klamm_is_distinguished_from_kafka_on_either_listener() {
        assert_eq!(program(&[0, 41], false), Program::Kafka);
        assert_eq!(program(&[0, 41, 88], true), Program::Kafka);
        assert_eq!(program(&[41, 52], true), Program::Kafka);
        assert_eq!(program(&[0, 41], true), Program::OlderKlamm);
        assert_eq!(program(&[52], true), Program::OlderKlamm);
    }
}
