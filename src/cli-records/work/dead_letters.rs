//! Makes sure that the brokers write a dead letter for each job that the group gives up. Whatever is missing for that, they
//! drop the job in silence.

use anyhow::{Context as _, bail};
use klamm_cli_base::configs::required::{create_topic_with, has_topic, set_for_group};
use klamm_cli_base::output::Output;
use klamm_cli_base::topics::single_replica_warning;
use klamm_client::admin::{ConfigResource, Configs};
use klamm_client::{Cluster, Group, optional};
use klamm_config::{DEAD_LETTER_TOPIC, DEAD_LETTERS_ENABLE};
use klamm_protocol::ErrorCode;
use klamm_types::{TopicName, suggest};

use super::Args;

const COPY_RECORD: &str = "errors.deadletterqueue.copy.record.enable";
const NAME_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const NAME_PREFIX_DEFAULT: &str = "dlq.";
const FEATURE: &str = "share.version";
/// The first level of [`FEATURE`] with dead letters.
const FEATURE_LEVEL: i16 = 2;
const MESSAGE_BYTES_MAX: &str = "max.message.bytes";
/// What a dead letter needs beyond its job's size.
const HEADER_BYTES_MAX: i32 = 64 << 10;

/// Creates and configures what is missing. The topic is that of `--dead-letters`, or else the group's, or else `dlq.GROUP`.
pub(super) async fn ensure(args: &Args, group: &Group, output: &mut Output) -> anyhow::Result<()> {
    let cluster = group.cluster();
    let settings = cluster.configs_of(None, ConfigResource::group(group.id())).await?;
    check_support(cluster, &settings).await?;
    let brokers = cluster.broker_configs().await?;
    let prefix = brokers.value(NAME_PREFIX);
    let configured = settings.value(DEAD_LETTER_TOPIC).filter(|name| !name.is_empty());
    let default = default_name(prefix.unwrap_or(NAME_PREFIX_DEFAULT), group.id());
    let topic = args.dead_letters.as_deref().or(configured).unwrap_or(&default);
    if topic == args.topic {
        bail!("the group's dead-letter topic {topic} is the job topic; run these jobs in another group");
    }
    if let Some(prefix) = prefix
        && !topic.starts_with(prefix)
    {
        bail!("the topic name must begin with the brokers' {NAME_PREFIX}, such as {prefix}{topic}");
    }
    cluster.forget_topic(topic);
    if !has_topic(cluster, topic).await? {
        create(cluster, topic, &args.topic, output)
            .await
            .with_context(|| format!("cannot create topic {topic}"))?;
    }
    if !cluster.configs_of(None, ConfigResource::topic(topic)).await?.is(DEAD_LETTERS_ENABLE, "true") {
        bail!(
            "topic {topic} does not accept dead letters; enable them with {}",
            suggest!("configs set topic:{} {}=true", topic, DEAD_LETTERS_ENABLE)
        );
    }
    // Whoever has configured the group may want dead letters without copies.
    if args.dead_letters.is_none() && configured.is_some() {
        return Ok(());
    }
    let mut changes = vec![(DEAD_LETTER_TOPIC, topic), (COPY_RECORD, "true")];
    changes.retain(|&(key, value)| settings.value(key) != Some(value));
    set_for_group(cluster, group.id(), &changes).await?;
    if args.dead_letters.is_none() {
        output.info(format_args!("jobs that are given up will be kept in topic {topic}"));
    }
    Ok(())
}

async fn check_support(cluster: &Cluster, settings: &Configs) -> anyhow::Result<()> {
    if settings.value(COPY_RECORD).is_none() {
        bail!(
            "the cluster does not support dead-letter queues: they require klamm, or Apache Kafka 4.4 or later"
        );
    }
    let connection = cluster.await_any_connection().await?;
    let mut features = connection.versions().finalized_features();
    if !features.any(|(name, _, level)| name == FEATURE && level >= FEATURE_LEVEL) {
        bail!(
            "the cluster's dead-letter queues are off; turn them on with {}",
            suggest!("cluster set-feature {}={} --execute", FEATURE, FEATURE_LEVEL)
        );
    }
    Ok(())
}

/// A group's name may have any characters.
fn default_name(prefix: &str, group: &str) -> String {
    let legal =
        |letter: char| if letter.is_ascii_alphanumeric() || "._-".contains(letter) { letter } else { '_' };
    prefix.chars().chain(group.chars()).map(legal).take(TopicName::LENGTH_MAX).collect()
}

/// Creates a topic that takes the largest batch of topic `jobs`.
async fn create(cluster: &Cluster, topic: &str, jobs: &str, output: &mut Output) -> anyhow::Result<()> {
    let of_jobs = optional(cluster.configs_of(None, ConfigResource::topic(jobs)).await)?;
    let bytes_max = of_jobs.and_then(|settings| settings.value(MESSAGE_BYTES_MAX)?.parse::<i32>().ok());
    let bytes_max = bytes_max.map(|bytes| bytes.saturating_add(HEADER_BYTES_MAX).to_string());
    let mut settings = vec![(DEAD_LETTERS_ENABLE, "true")];
    settings.extend(bytes_max.as_deref().map(|bytes| (MESSAGE_BYTES_MAX, bytes)));
    match create_topic_with(cluster, topic, &settings).await {
        // Another worker has met the same failure.
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {
            cluster.await_configs(&ConfigResource::topic(topic), |_| true).await;
            return Ok(());
        }
        created => created?,
    }
    let created = cluster.topic(topic, true).await?;
    if created.partitions.iter().all(|partition| partition.replicas.len() == 1)
        && let Some(warning) = single_replica_warning(cluster, topic)
    {
        output.warn(warning);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_group_has_a_legal_default_topic() {
        assert_eq!(default_name("dlq.", "mail-2"), "dlq.mail-2");
        assert_eq!(default_name("dlq.", "größe / 2"), "dlq.gr__e___2");
        assert!(TopicName::new(&default_name("dlq.", &"g".repeat(300))).is_ok());
    }
}
