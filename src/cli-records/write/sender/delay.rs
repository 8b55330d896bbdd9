//! `--delay` and `--at`: computes the header that delays delivery to share groups, and checks that the topic honors it.

use std::time::Duration;

use anyhow::bail;
use klamm_cli_base::configs::required::{create_topic_with, has_topic, is_unknown_key};
use klamm_cli_base::output::Output;
use klamm_client::Cluster;
use klamm_client::admin::ConfigResource;
use klamm_config::DELAY_ENABLE;
use klamm_protocol::ErrorCode;
use klamm_types::{print_duration, suggest};

use crate::retention::retention_ms;

const NOT_KLAMM: &str = "this cluster would deliver the records immediately: only klamm brokers support \
     delayed delivery. Send the records when they are due, without '--delay' and '--at'";

#[derive(Debug, Clone, Copy)]
pub(crate) enum Due {
    /// Relative to the time each record is read.
    After(Duration),
    AtMs(i64),
}

impl Due {
    /// The due time of a record read at `now_ms`, in milliseconds since the Unix epoch.
    pub(super) fn at_ms(self, now_ms: i64) -> i64 {
        match self {
            Self::After(delay) => now_ms.saturating_add(delay.as_millis().try_into().unwrap_or(i64::MAX)),
            Self::AtMs(at_ms) => at_ms.max(0),
        }
    }
}

/// Creates a missing topic with delayed delivery enabled, and rejects a topic without it: a job that runs early cannot
/// be undone.
pub(super) async fn prepare_topic(
    cluster: &Cluster,
    topic: &str,
    due: Due,
    output: &mut Output,
) -> anyhow::Result<()> {
    // A Kafka broker would deliver the records early whenever it leads.
    klamm_cli_base::programs::check_topic_keys(cluster, &[(DELAY_ENABLE, "true")]).await?;
    if !has_topic(cluster, topic).await? {
        if cluster.broker_configs().await?.is("auto.create.topics.enable", "false") {
            bail!(
                "topic {topic} does not exist; create it with {}",
                suggest!("topics create {} --config {}=true", topic, DELAY_ENABLE)
            );
        }
        match create_topic_with(cluster, topic, &[(DELAY_ENABLE, "true")]).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => bail!(NOT_KLAMM),
            created => created?,
        }
    }
    match cluster.configs_of(None, ConfigResource::topic(topic)).await {
        Ok(settings) if settings.is(DELAY_ENABLE, "true") => {
            let now_ms = cluster.clock().now_ms();
            if let Some(kept) = retention_ms(&settings).filter(|kept| *kept <= due.at_ms(now_ms) - now_ms) {
                bail!(
                    "topic {topic} retains records for {} and may delete these before they are due; extend \
                     retention with {}",
                    print_duration(Duration::from_millis(kept.unsigned_abs())),
                    suggest!("configs set topic:{} retention.ms=MILLISECONDS", topic)
                );
            }
        }
        Ok(_) if is_unknown_key(cluster, topic, DELAY_ENABLE).await => bail!(NOT_KLAMM),
        Ok(_) => bail!(
            "topic {topic} would deliver the records immediately; enable delayed delivery with {}",
            suggest!("configs set topic:{} {}=true", topic, DELAY_ENABLE)
        ),
        // The WRITE permission does not imply DESCRIBE_CONFIGS.
        Err(error) => {
            output.warn(format_args!(
                "{error}; the records are delayed only if the topic has {DELAY_ENABLE}=true"
            ));
        }
    }
    Ok(())
}
