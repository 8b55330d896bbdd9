//! Warns of records whose timestamps are older than their topic's retention, which may delete them at any moment.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use klamm_client::admin::{ConfigResource, Configs};
use klamm_client::{Cluster, TopicHandle};
use klamm_types::{duration_of_ms, print_duration, suggest};

/// What a topic probably has if its configuration cannot be read.
const KAFKA_RETENTION_MS: i64 = 7 * 24 * 3_600_000;

/// The retention of each topic that has had a record with a past timestamp.
#[derive(Default)]
pub(crate) struct Retentions(HashMap<TopicHandle, Retention>);

/// One topic's retention, as far as a writer must warn of it. The default warns of nothing.
#[derive(Debug, Clone, Copy, Default)]
struct Retention {
    /// `None` if there is nothing to warn of, or no longer.
    ms: Option<i64>,
    is_known: bool,
}

/// The topic's retention time, if it deletes records by age.
pub(crate) fn retention_ms(settings: &Configs) -> Option<i64> {
    let deletes = settings.cleanup_policy()?.delete;
    settings.value("retention.ms")?.parse().ok().filter(|kept| deletes && *kept >= 0)
}

/// The age of a record with a past timestamp. Retention takes one without a timestamp to be as old as its file.
#[inline]
pub(crate) fn age_ms(timestamp_ms: i64, now_ms: i64) -> Option<i64> {
    (0..now_ms).contains(&timestamp_ms).then(|| now_ms - timestamp_ms)
}

impl Retentions {
    /// False if [`Self::check`] has nothing to do, which spares a synchronous caller its runtime.
    #[inline]
    pub(crate) fn needs_check(&self, topic: TopicHandle, age_ms: i64) -> bool {
        self.0.get(&topic).is_none_or(|retention| retention.ms.is_some_and(|ms| age_ms > ms))
    }

    /// The warning for the topic's first record that is too old.
    pub(crate) async fn check(
        &mut self,
        cluster: &Cluster,
        topic: TopicHandle,
        name: &str,
        age_ms: i64,
    ) -> Option<String> {
        let retention = match self.0.entry(topic) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => unknown.insert(Retention::of(cluster, name).await),
        };
        retention.check(age_ms, name)
    }
}

impl Retention {
    async fn of(cluster: &Cluster, topic: &str) -> Self {
        let settings = cluster.briefly().configs_of(None, ConfigResource::topic(topic)).await;
        match cluster.or_warn("the topic's retention", settings) {
            Some(settings) if settings.is("message.timestamp.type", "LogAppendTime") => Self::default(),
            Some(settings) => Self { ms: retention_ms(&settings), is_known: true },
            // The WRITE permission does not imply DESCRIBE_CONFIGS.
            None => Self { ms: Some(KAFKA_RETENTION_MS), is_known: false },
        }
    }

    fn check(&mut self, age_ms: i64, topic: &str) -> Option<String> {
        let limit = print_duration(duration_of_ms(self.ms.take_if(|ms| age_ms > *ms)?));
        let limit = if self.is_known {
            format!("the retention of topic {topic} ({limit})")
        } else {
            format!("Kafka's default retention ({limit}; that of topic {topic} could not be read)")
        };
        Some(format!(
            "the timestamp is {} old, older than {limit}, so a broker or the next command that writes may \
             delete such records; to keep them, run {} now",
            print_duration(duration_of_ms(age_ms)),
            suggest!("configs set topic:{} retention.ms=-1", topic)
        ))
    }
}
