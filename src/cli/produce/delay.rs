//! `--delay` and `--at`: the header that keeps a record from share groups until its time, and a topic that honours it.

use std::time::Duration;

use anyhow::bail;

use crate::client::Cluster;
use crate::config::DELAY_ENABLE;
use crate::configs::needed::{Settings, create_topic_with, has_topic};
use crate::metadata::ConfigResourceType;
use crate::output::Output;
use crate::protocol::ErrorCode;

const NOT_KLAMM: &str = "this cluster would deliver the records at once: only klamm's brokers delay records. Send them \
    when they are due, without '--delay' and '--at'";

/// When records are due.
#[derive(Debug, Clone, Copy)]
pub(super) enum Due {
    /// So long after each was read.
    After(Duration),
    AtMs(i64),
}

impl Due {
    /// The header's value for a record that is read now.
    pub(super) fn header(self, now_ms: i64) -> String {
        let due_ms = match self {
            Self::After(delay) => now_ms.saturating_add(delay.as_millis().try_into().unwrap_or(i64::MAX)),
            Self::AtMs(at_ms) => at_ms,
        };
        due_ms.max(0).to_string()
    }
}

/// Creates a missing topic so that it delays, and refuses one that does not: a job that runs early cannot be called back.
pub(super) async fn prepare_topic(cluster: &Cluster, topic: &str, output: &mut Output) -> anyhow::Result<()> {
    if !has_topic(cluster, topic).await? {
        if Settings::of_brokers(cluster).await.is("auto.create.topics.enable", "false") {
            bail!(
                "topic {topic} does not exist; 'klamm topics create {topic} --config {DELAY_ENABLE}=true' makes it"
            );
        }
        match create_topic_with(cluster, topic, DELAY_ENABLE).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => bail!(NOT_KLAMM),
            created => created?,
        }
    }
    match Settings::of(cluster, (ConfigResourceType::Topic, topic), None).await {
        Ok(settings) if settings.is(DELAY_ENABLE, "true") => {}
        Ok(settings) if settings.value(DELAY_ENABLE).is_none() => bail!(NOT_KLAMM),
        Ok(_) => bail!(
            "topic {topic} would deliver the records at once; 'klamm configs set topic:{topic} {DELAY_ENABLE}=true' lets it delay them"
        ),
        // The right to write does not include the right to look.
        Err(error) => {
            output.warn(format_args!("{error}; the records wait only if it has {DELAY_ENABLE}=true"))
        }
    }
    Ok(())
}
