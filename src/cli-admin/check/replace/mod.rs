//! `check --replace`: lists what stands in the way of replacing one node now. It only reads.

mod credentials;
mod for_kafka;
mod for_klamm;
mod identity;
mod running;

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_cli_base::programs::{self, Program};
use klamm_client::{ClientError, ClientOptions, Cluster};
use klamm_config::BrokerConfig;
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, Collect as _, TopicPartition, plural, suggest};

use self::running::Settings;
use super::report::{Finding, Report};
use crate::cluster::snapshot::{Blocker, Snapshot, TopicConfigs, topic_configs};

/// So that a node that does not answer is reported soon.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// What `klamm serve` would make of a node's file and directories.
#[derive(Debug, Default)]
pub struct NodeReview {
    /// The settings as written.
    pub settings: BTreeMap<String, String>,
    /// Whether Java would read other keys from the file, because of its byte-order mark or UTF-16.
    pub is_misread_by_java: bool,
    /// Without the refused settings; `None` if it is invalid even so.
    pub config: Option<BrokerConfig>,
    pub node_id: Option<i32>,
    /// From the directories.
    pub cluster_id: Option<String>,
    /// The partitions with messages of formats 0 and 1.
    pub old_formats: Vec<TopicPartition>,
    /// The features that klamm supports: name, minimum and maximum level.
    pub features: Vec<(&'static str, i16, i16)>,
    /// The partitions in a separate `metadata.log.dir`.
    pub beside_metadata: Vec<TopicPartition>,
    /// The keys that only the cluster's metadata sets, so that Kafka's seven days do not apply. Kafka ignores that.
    pub kept_by_cluster: Vec<&'static str>,
    /// With the certificate and the login that the node presents to other brokers.
    pub broker_client: Option<ClientOptions>,
    /// The same for controllers.
    pub controller_client: Option<ClientOptions>,
    /// What holds for either program.
    pub findings: Vec<Finding>,
    /// What holds only if klamm is to run next.
    pub klamm_findings: Vec<Finding>,
}

impl NodeReview {
    fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    fn id(&self) -> Option<i32> {
        self.node_id.or_else(|| self.setting("node.id").or(self.setting("broker.id"))?.parse().ok())
    }
}

/// The program that is to run next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Successor {
    Klamm,
    Kafka,
}

/// What the checks know of the running cluster.
struct Subject<'a> {
    cluster: &'a Cluster,
    review: &'a NodeReview,
    /// The node, if it is a running broker.
    broker: Option<BrokerId>,
    /// The finalized feature levels.
    levels: BTreeMap<String, i16>,
    topics: TopicConfigs,
    settings: Settings,
}

pub(super) struct Replacement<'a> {
    pub connection: &'a Connection,
    pub successor: Successor,
    pub allows_downtime: bool,
    pub is_json: bool,
}

impl Replacement<'_> {
    pub(super) fn check(&self, review: &NodeReview, output: &mut Output) -> anyhow::Result<Exit> {
        block_on(0, async {
            let mut findings = match self.successor {
                Successor::Klamm => for_klamm::of_file(review),
                Successor::Kafka => for_kafka::of_file(review),
            };
            let timeout = self.connection.timeout.time.max(REQUEST_TIMEOUT);
            let examined = match self.connection.cluster_with(output, |options| options.limit(timeout)).await
            {
                Ok(cluster) => self.examine(&cluster, review, &mut findings, output).await,
                Err(error) => Err(error.downcast::<ClientError>()?),
            };
            if let Err(error) = examined {
                findings.push(Finding::failed("cluster", error.to_string(), Some(remedy_for(&error))));
            }
            let mut report = Report::new(output, self.is_json);
            findings.iter().try_for_each(|finding| report.add(finding))?;
            let exit = report.exit();
            let node = review.id().map_or_else(|| "the node".to_owned(), |id| format!("node {id}"));
            match findings.iter().filter(|finding| !finding.is_ok).count() {
                0 => output.info(format_args!("{node} can be replaced now")),
                count => {
                    output.info(format_args!("{node} cannot be replaced now: {}", plural(count, "obstacle")));
                }
            }
            Ok(exit)
        })
    }

    async fn examine(
        &self,
        cluster: &Cluster,
        review: &NodeReview,
        findings: &mut Vec<Finding>,
        output: &mut Output,
    ) -> Result<(), ClientError> {
        let connection = cluster.any_connection().await?;
        let levels = connection.versions().finalized_features().map(|(name, _, max)| (name.to_owned(), max));
        let levels: BTreeMap<String, i16> = levels.collect_map();
        if !levels.contains_key(for_klamm::METADATA_VERSION) {
            findings.push(for_klamm::zookeeper(
                "cluster",
                "the cluster runs in ZooKeeper mode, or before Kafka 3.3",
            ));
            return Ok(());
        }
        let snapshot = Snapshot::take(cluster).await?;
        snapshot.disk_troubles.iter().for_each(|trouble| output.warn(trouble));
        let identity = identity::check(review, &snapshot);
        let node = review.id().filter(|_| identity.is_member);
        let broker = node.map(BrokerId).filter(|id| snapshot.is_responding(*id));
        let program = match node {
            Some(id) => program_of(cluster, &snapshot, id).await,
            None => None,
        };
        if let Some(id) = node {
            let program =
                program.as_ref().map_or_else(|| "an unknown program".to_owned(), ToString::to_string);
            let cluster_id = snapshot.metadata.cluster_id.as_deref().unwrap_or_default();
            findings.push(Finding::ok("node", format!("node {id} of cluster {cluster_id} runs {program}")));
        }
        findings.extend(identity.findings);
        findings.extend(snapshot.blockers.iter().map(failed));
        let mut directories = snapshot.check_complete(cluster).await?;
        let topics = topic_configs(cluster, broker, &snapshot.metadata, None).await?;
        if node.is_some() {
            self.add_interruptions(
                &snapshot.interruptions(node, &snapshot.min_in_sync(cluster).await?),
                snapshot.blockers.is_empty(),
                findings,
            );
        }
        let settings = running::settings(cluster, broker).await?;
        if let (Some(id), Some(config)) = (node, &review.config) {
            findings.extend(running::log_dirs(config, &directories.remove(&id).unwrap_or_default()));
            findings.extend(running::differences(review, config, &settings, self.successor));
            if snapshot.has_other_node_than(id) {
                findings.extend(running::controller_ports(config, &settings, &snapshot, id));
                let connect_to = &cluster.options().connect_to;
                findings.extend(credentials::check(review, config, &snapshot, id, connect_to).await);
            }
        }
        let subject = Subject { cluster, review, broker, levels, topics, settings };
        if self.successor == Successor::Kafka {
            findings.extend(for_kafka::of_cluster(&subject).await?);
            return Ok(());
        }
        findings.extend(for_klamm::of_cluster(&subject));
        if program.is_some_and(|program| program != Program::Kafka) {
            let back = for_kafka::of_cluster(&subject).await?.into_iter().filter(|finding| !finding.is_ok);
            findings.extend(back.map(|finding| Finding::warning("way back", finding.found, finding.remedy)));
        }
        Ok(())
    }

    fn add_interruptions(&self, interruptions: &[Blocker], is_at_rest: bool, findings: &mut Vec<Finding>) {
        if interruptions.is_empty() && is_at_rest {
            findings.push(Finding::ok("stop", "every partition and the quorum stay available"));
        }
        findings.extend(interruptions.iter().map(|it| {
            if self.allows_downtime {
                Finding::warning(&it.subject, &it.found, Some(it.remedy.clone()))
            } else {
                Finding::failed(
                    &it.subject,
                    &it.found,
                    Some(format!("{}; or give --allow-downtime", it.remedy)),
                )
            }
        }));
    }
}

async fn program_of(cluster: &Cluster, snapshot: &Snapshot, id: i32) -> Option<Program> {
    let mut nodes: BTreeMap<i32, Option<String>> =
        snapshot.brokers.iter().map(|&id| (id, None)).collect_map();
    let voter = snapshot.quorum.iter().flat_map(|quorum| quorum.voters()).find(|voter| voter.id == id);
    nodes.extend(voter.map(|voter| (id, voter.address.clone())));
    programs::of_nodes(cluster, &nodes).await.remove(&id)
}

fn remedy_for(error: &ClientError) -> String {
    match error.code() {
        Some(ErrorCode::ClusterAuthorizationFailed | ErrorCode::TopicAuthorizationFailed) => {
            "allow this user to describe the cluster, every topic, and their configurations".to_owned()
        }
        _ => {
            format!(
                "check that the brokers of -b are running and reachable; {} shows which step of the \
                 connection fails",
                suggest!("check")
            )
        }
    }
}

fn failed(blocker: &Blocker) -> Finding {
    Finding::failed(&blocker.subject, &blocker.found, Some(blocker.remedy.clone()))
}
