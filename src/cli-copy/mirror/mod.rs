//! `klamm mirror`: keeps read-only copies of another cluster's topics, with the same offsets, and promotes them.

mod direction;
mod fail_back;
mod positions;
mod promote;
mod readiness;
mod run;
mod starts;
mod status;

use std::path::{Path, PathBuf};

use std::collections::BTreeSet;

use anyhow::bail;
use clap::Subcommand;
use klamm_cli_base::args::{CONNECTION_HEADING, ClientProperties, Connection, SecondCluster};
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::partition_hint;
use klamm_client::mirror::{MirrorTopic, Mirrors};
use klamm_client::{ClientError, ClientOptions, Cluster, ConnectionError, Topics};
use klamm_copier::cluster_source::{ClusterSource, hidden_topics};
use klamm_copier::{Description, Selection, SkippedKind, Source as _};
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Collect as _, Order as _, TopicName, suggest};

/// Copy another cluster's topics continuously, with identical offsets, and fail over to the copies.
///
/// The source is any Kafka from 2.4 on, or klamm. The target (-b) is a klamm cluster, in which the mirrored topics are
/// replicated as usual, can be consumed, and reject producers until they are promoted. Group offsets are copied too, so
/// consumers continue in the target where they were.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm mirror run --from kafka1:9092 -b standby:9092
  klamm mirror status --from @main -b @standby
  klamm mirror promote --from @main -b @standby --execute    # planned
  klamm mirror promote -b @standby --force --execute         # the source is lost
  klamm mirror run --from @standby -b @main --fail-back --once")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Run(run::Args),
    Status(status::Args),
    Promote(promote::Args),
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    match &args.action {
        Action::Run(args) => run::run(args, output),
        Action::Status(args) => status::run(args, output),
        Action::Promote(args) => promote::run(args, output),
    }
}

/// The two clusters. `-F`, `-X` and the environment apply only to the target.
#[derive(Debug, Clone, clap::Args)]
struct Clusters {
    /// The source's bootstrap servers, unix:PATH, or @NAME for ~/.config/klamm/NAME.properties
    #[arg(long, value_name = "HOST:PORT[,…]", help_heading = CONNECTION_HEADING)]
    from: Option<String>,

    /// Read the source's client properties from a file; -F and -X apply only to the target
    #[arg(long, value_name = "FILE", requires = "from", help_heading = CONNECTION_HEADING)]
    from_config: Option<PathBuf>,

    #[command(flatten)]
    target: Connection,
}

impl Clusters {
    async fn source(&self, target: &Cluster, output: &mut Output) -> anyhow::Result<Option<Cluster>> {
        let Some(from) = &self.from else { return Ok(None) };
        // A host may have the name of some directory.
        let path = Path::new(from);
        let is_dir = path.is_dir() && (from.contains('/') || path.join("meta.properties").exists());
        if is_dir || klamm_bucket::is_bucket(path) {
            return Err(usage(format!(
                "'--from' takes a running cluster, but {from} is a directory; 'klamm restore' copies a backup or a \
                 log directory into a cluster"
            )));
        }
        let flags = SecondCluster { servers_flag: "--from", file_flag: "--from-config" };
        let properties = ClientProperties::of_second_cluster(flags, self.from_config.as_deref())?;
        let connection =
            Connection { bootstrap: Some(from.clone()), dir: None, timeout: self.target.timeout, properties };
        let source = connection.cluster(output).await.map_err(|error| {
            let is_insecure = matches!(
                error.downcast_ref(),
                Some(ClientError::Connection(
                    ConnectionError::Login { .. } | ConnectionError::Security { .. }
                ))
            );
            error.context(if is_insecure && !from.starts_with('@') {
                "cannot connect to the source, whose client properties come only from '--from-config FILE'"
            } else {
                "cannot connect to the source"
            })
        })?;
        match source.latest().cluster_id.clone() {
            Some(id) if target.latest().cluster_id.as_ref() == Some(&id) => {
                bail!(
                    "'--from' and '-b' are the same cluster, {id}; a mirror needs two clusters with different IDs"
                )
            }
            _ => Ok(Some(source)),
        }
    }

    async fn target(&self, output: &mut Output) -> anyhow::Result<Cluster> {
        self.target_with(output, |_| ()).await
    }

    async fn target_with(
        &self,
        output: &mut Output,
        adjust: impl FnOnce(&mut ClientOptions),
    ) -> anyhow::Result<Cluster> {
        let cluster = self.target.cluster_with(output, adjust).await?;
        if let Some(why) = Mirrors::new(cluster.clone()).unsupported_reason().await? {
            bail!("{} cannot be the target of a mirror: {why}", cluster.bootstrap());
        }
        Ok(cluster)
    }
}

/// The topics of the target that are or were copies, sorted. With `source`, only those of that cluster. Fails if a topic
/// or a pattern of `selection` is not among them.
async fn copies(
    target: &Cluster,
    source: Option<&Cluster>,
    selection: &Selection,
) -> anyhow::Result<Vec<(TopicName, MirrorTopic)>> {
    let source_id = source.map(|source| source.latest().cluster_id.clone().unwrap_or_default());
    let all = Mirrors::new(target.clone()).describe(None).await?.into_iter();
    let mut found: Vec<_> =
        all.filter_map(|topic| Some((TopicName::new(&topic.name).ok()?, topic))).collect();
    if let Some(pattern) =
        selection.unmatched(&found.iter().map(|(name, _)| name).collect::<Vec<_>>()).first()
    {
        bail!(
            "the target has no mirror that matches {pattern}; {} lists its mirrors",
            suggest!("mirror status")
        );
    }
    found.retain(|(name, _)| {
        (selection.topics.is_empty() || selection.names(name)) && !selection.excludes(name)
    });
    found.order_by(|(one, _), (other, _)| one.cmp(other));
    for name in selection.named() {
        let Some((_, topic)) = found.iter().find(|(found, _)| *found == name) else {
            bail!(
                "the target has no mirror of topic {name}{}; {} lists its mirrors",
                partition_hint(name.as_str()),
                suggest!("mirror status")
            );
        };
        if let Some(id) = source_id.as_ref().filter(|id| **id != topic.source.cluster_id) {
            bail!(
                "topic {name} is a copy from cluster {}, but '--from' is cluster {id}",
                topic.source.cluster_id
            );
        }
    }
    found.retain(|(_, topic)| source_id.as_ref().is_none_or(|id| *id == topic.source.cluster_id));
    Ok(found)
}

/// Whether the topic is read-only as a copy from that cluster.
fn is_mirror_of(topic: &MirrorTopic, cluster_id: &str) -> bool {
    topic.state.is_read_only() && topic.source.cluster_id == cluster_id
}

/// The topics that are mirrored in the other direction.
async fn mirrors_in_source(target: &Cluster, source: &Cluster) -> BTreeSet<String> {
    let target_id = target.latest().cluster_id.clone().unwrap_or_default();
    // Apache Kafka has no mirrors, and the client may lack the right to describe them.
    let all = source.or_warn("the source's mirror topics", Mirrors::new(source.clone()).describe(None).await);
    let all = all.unwrap_or_default();
    all.into_iter().filter(|it| is_mirror_of(it, &target_id)).map(|it| it.name).collect_set()
}

/// The selected topics that the source has now.
async fn source_topics(source: &Cluster, selection: &Selection) -> Result<Vec<TopicName>, ClientError> {
    let metadata = source.metadata(Topics::All).await?;
    let names = metadata.topics.keys().filter_map(|name| TopicName::new(name).ok());
    Ok(names.filter(|name| selection.includes(name)).collect())
}

async fn warn_of_hidden_topics(source: &Cluster, selection: &Selection, output: &mut Output) {
    // The command's own requests report a source that fails.
    if let Ok(Some(warning)) = hidden_topics(source, selection, &[]).await {
        output.warn(warning);
    }
}

/// A message for each selected topic of the source that the target has no copy of.
async fn unmirrored(
    target: &Cluster,
    source: &Cluster,
    selection: &Selection,
) -> anyhow::Result<Vec<String>> {
    let copies = copies(target, Some(source), selection).await?;
    let mut names = source_topics(source, selection).await?;
    names.retain(|name| selection.topics.is_empty() || selection.names(name));
    names.retain(|name| name.as_str() != POSITIONS_TOPIC);
    names.retain(|name| copies.binary_search_by(|(copied, _)| copied.cmp(name)).is_err());
    let reversed = mirrors_in_source(target, source).await;
    names.retain(|name| !reversed.contains(name.as_str()));
    let message = |name: &TopicName| {
        format!(
            "topic {name} of the source has no mirror; copy it with {}, or leave it out with '--exclude' \
             or by naming the other topics",
            suggest!("mirror run {} --from {}", name, source.bootstrap())
        )
    };
    Ok(names.iter().map(message).collect())
}

/// The bounds and the groups of some topics, of which there is at least one. Fails if a group cannot be read.
async fn snapshot(cluster: &Cluster, topics: &Selection) -> anyhow::Result<Description> {
    let description = ClusterSource::new(cluster.clone(), topics.clone()).without_access().describe().await?;
    let mut skipped = description.skipped.iter();
    if let Some(failed) = skipped.find(|it| it.is_failure && it.kind == SkippedKind::Group) {
        bail!("cannot read the groups of {}: {} {}", cluster.bootstrap(), failed.name, failed.reason);
    }
    Ok(description)
}
