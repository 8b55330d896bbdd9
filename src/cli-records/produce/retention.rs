//! Warns of records whose timestamps are older than their topic's retention, which may delete them at any moment.

use std::collections::HashMap;

use klamm_cli_base::configs::required::ResourceConfigs;
use klamm_client::TopicHandle;
use klamm_metadata::ConfigResourceType;
use klamm_types::{duration_of_ms, print_duration};

use super::feed::Run;

/// What a topic probably has if its configuration cannot be read.
const KAFKA_RETENTION_MS: i64 = 7 * 24 * 3_600_000;

/// The retention of each topic that has had a record with a past timestamp. `None` if there is nothing to warn of, or
/// no longer.
pub(super) type Retentions = HashMap<TopicHandle, Option<Retention>>;

#[derive(Debug, Clone, Copy)]
pub(super) struct Retention {
    ms: i64,
    is_known: bool,
}

/// The topic's retention time, if it deletes records by age.
pub(super) fn retention_ms(settings: &ResourceConfigs) -> Option<i64> {
    let deletes = settings.value("cleanup.policy")?.contains("delete");
    settings.value("retention.ms")?.parse().ok().filter(|kept| deletes && *kept >= 0)
}

impl Run<'_> {
    /// Warns once for each topic. `tag` is that of the record.
    #[inline]
    pub(super) fn check_age(&mut self, topic: TopicHandle, timestamp_ms: i64, tag: u64) {
        // Retention takes a record without a timestamp to be as old as its file.
        if !(0..self.now_ms).contains(&timestamp_ms) {
            return;
        }
        let retention = self.retentions.get(&topic).copied().unwrap_or_else(|| self.look_up_retention(topic));
        let age_ms = self.now_ms - timestamp_ms;
        if let Some(retention) = retention.filter(|retention| age_ms > retention.ms) {
            self.retentions.insert(topic, None);
            self.warn_of_age(topic, retention, age_ms, tag);
        }
    }

    fn look_up_retention(&mut self, topic: TopicHandle) -> Option<Retention> {
        let resource = (ConfigResourceType::Topic, self.producer.topic_name(topic));
        let retention = match self.runtime.block_on(ResourceConfigs::of(&self.cluster, resource, None)) {
            Ok(settings) if settings.is("message.timestamp.type", "LogAppendTime") => None,
            Ok(settings) => retention_ms(&settings).map(|ms| Retention { ms, is_known: true }),
            // The WRITE permission does not imply DESCRIBE_CONFIGS.
            Err(_) => Some(Retention { ms: KAFKA_RETENTION_MS, is_known: false }),
        };
        self.retentions.insert(topic, retention);
        retention
    }

    fn warn_of_age(&mut self, topic: TopicHandle, retention: Retention, age_ms: i64, tag: u64) {
        let (place, name) = (self.reporter.inputs.name(tag), self.producer.topic_name(topic));
        let age = print_duration(duration_of_ms(age_ms));
        let limit = print_duration(duration_of_ms(retention.ms));
        let limit = if retention.is_known {
            format!("the retention of topic {name} ({limit})")
        } else {
            format!("Kafka's default retention ({limit}; that of topic {name} could not be read)")
        };
        self.output.warn(format_args!(
            "{place}: the timestamp is {age} old, older than {limit}, so a broker or the next command that writes may \
             delete such records; to keep them, run 'klamm configs set topic:{name} retention.ms=-1{}' now",
            self.feed.target
        ));
    }
}
