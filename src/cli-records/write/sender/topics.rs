//! Opens the destination topics, creating those that are missing.

use anyhow::anyhow;
use klamm_cli_base::configs::required::has_topic;
use klamm_cli_base::denial::explain;
use klamm_cli_base::output::{Output, hint, takes_hints};
use klamm_cli_base::partitions::partition_hint;
use klamm_cli_base::topics::{did_you_mean, names_in, single_replica_warning};
use klamm_client::denial::is_denial;
use klamm_client::{Cluster, Producer, TopicHandle, Topics};
use klamm_types::TopicPartition;

use super::delay::{Due, prepare_topic};
use crate::write::error::SendError;
use crate::write::session::{Session, outlast_outage_while, start_or_give_up};

/// With `due`, the topic must delay its records.
pub(super) async fn open(
    cluster: &Cluster,
    producer: &mut Producer,
    name: &str,
    due: Option<Due>,
    output: &mut Output,
) -> Result<TopicHandle, SendError> {
    let resource = format!("topic:{name}");
    let not_created = |error| SendError::of_request(error, cluster.options(), "create", &resource);
    let exists = has_topic(cluster, name).await.map_err(|error| {
        if !is_denial(error.code()) {
            return SendError::Client(error);
        }
        let denial = explain(error, cluster.options(), "write", &resource);
        anyhow!("{denial}; a topic that does not exist yet also requires the 'create' permission").into()
    })?;
    if let Some(due) = due {
        let prepared = prepare_topic(cluster, name, due, output).await;
        prepared.map_err(|error| error.downcast().map_or_else(SendError::Permanent, not_created))?;
    }
    let topic = producer.open_topic(name).await.map_err(not_created)?;
    if !exists && is_partition(cluster, name).await {
        output.warn(format_args!("created topic {name}{}", partition_hint(name)));
    } else if !exists && takes_hints() {
        let similar = names_in(cluster).await;
        hint(format_args!("created topic {name}{}", did_you_mean(name, &similar)));
    }
    if !exists
        && producer.replication_factor(topic) == 1
        && let Some(warning) = single_replica_warning(cluster, name)
    {
        output.warn(warning);
    }
    Ok(topic)
}

/// Whether messages call a partition of an existing topic by this name.
async fn is_partition(cluster: &Cluster, name: &str) -> bool {
    let Some(TopicPartition { topic, partition }) = TopicPartition::from_dir_name(name) else { return false };
    let metadata = cluster.metadata(Topics::Named { names: &[topic.as_str()], create: false }).await;
    metadata.is_ok_and(|it| {
        it.topics.get(topic.as_str()).is_some_and(|topic| topic.partition(partition).is_some())
    })
}

/// Repeats `open` through an outage for as long as `may_wait`, and after a signal for the time of the drain.
pub(super) async fn open_patiently(
    session: &Session<'_>,
    may_wait: impl Fn() -> bool,
    mut open: impl AsyncFnMut() -> Result<TopicHandle, SendError>,
) -> Result<TopicHandle, SendError> {
    let attempts = async { Ok(outlast_outage_while(may_wait, async || Ok(open().await?)).await) };
    match start_or_give_up(attempts, &session.interrupt).await {
        Ok(opened) => Ok(opened?),
        Err(_) => Err(SendError::Interrupted),
    }
}

/// Checks `-p` against a topic of `count` partitions.
pub(crate) fn check_partition(name: &str, partition: Option<i32>, count: usize) -> anyhow::Result<()> {
    let missing = partition.filter(|it| *it as usize >= count);
    missing
        .map_or(Ok(()), |partition| Err(anyhow!("topic {name} has no partition {partition}: it has {count}")))
}
