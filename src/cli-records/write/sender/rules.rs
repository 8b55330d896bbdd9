//! What a topic accepts, as far as its configuration can be read.
//!
//! A dry run predicts the broker's answers from it, and a line with an unacceptable time gets that of the line before it. No
//! content is skipped because of it: only the broker's answer is proof.

use std::time::Duration;

use jiff::Timestamp;
use klamm_client::Cluster;
use klamm_client::admin::ConfigResource;
use klamm_config::{CLEANUP_POLICY, CleanupPolicy};
use klamm_record::ValidationRules;
use klamm_types::{duration_of_ms, print_duration};

use crate::write::session::Session;

const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const AFTER_MAX: &str = "message.timestamp.after.max.ms";
const BEFORE_MAX: &str = "message.timestamp.before.max.ms";
const BYTES_MAX: &str = "max.message.bytes";

/// The input is not read during the request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Older rules are requested again before they change the time of a line.
const AGE_MAX: Duration = Duration::from_secs(5);

/// By default, nothing is known to be rejected.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TopicRules {
    after_max_ms: Option<i64>,
    before_max_ms: Option<i64>,
    pub(crate) requires_key: bool,
    batch_bytes_max: Option<usize>,
}

impl TopicRules {
    pub(crate) fn of<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Self {
        let limit_ms = |key| {
            if value(TIMESTAMP_TYPE) == Some("LogAppendTime") { None } else { value(key)?.parse().ok() }
        };
        Self {
            after_max_ms: limit_ms(AFTER_MAX),
            before_max_ms: limit_ms(BEFORE_MAX),
            requires_key: value(CLEANUP_POLICY).is_some_and(|policy| CleanupPolicy::parse(policy).compact),
            batch_bytes_max: value(BYTES_MAX).and_then(|bytes| bytes.parse().ok()),
        }
    }

    /// Those of a topic with Kafka's defaults.
    pub(crate) fn of_new_topic() -> Self {
        let ValidationRules { timestamp_after_max_ms, batch_bytes_max, .. } = ValidationRules::default();
        Self {
            after_max_ms: Some(timestamp_after_max_ms),
            batch_bytes_max: Some(batch_bytes_max),
            ..Self::default()
        }
    }

    /// `None` if the topic is missing or the broker does not tell. The WRITE permission does not imply DESCRIBE_CONFIGS.
    pub(crate) async fn request(cluster: &Cluster, topic: &str) -> Option<Self> {
        let keys = [TIMESTAMP_TYPE, AFTER_MAX, BEFORE_MAX, CLEANUP_POLICY, BYTES_MAX];
        let settings = tokio::select! {
            settings = cluster.configs_of(None, ConfigResource::topic(topic).only(&keys)) => settings.ok()?,
            () = cluster.clock().wait(REQUEST_TIMEOUT) => return None,
        };
        Some(Self::of(|key| settings.value(key)))
    }

    pub(crate) fn validation(&self, now_ms: i64) -> ValidationRules {
        ValidationRules {
            now_ms,
            timestamp_before_max_ms: self.before_max_ms.unwrap_or(i64::MAX),
            timestamp_after_max_ms: self.after_max_ms.unwrap_or(i64::MAX),
            key_required: self.requires_key,
            batch_bytes_max: self.batch_bytes_max.unwrap_or(usize::MAX),
            ..ValidationRules::default()
        }
    }

    #[inline]
    pub(crate) fn check_time(&self, time_ms: i64, now_ms: i64) -> Result<(), String> {
        let (limit_ms, direction, key) = match (self.after_max_ms, self.before_max_ms) {
            (Some(limit_ms), _) if time_ms.saturating_sub(now_ms) > limit_ms => {
                (limit_ms, "future", AFTER_MAX)
            }
            (_, Some(limit_ms)) if time_ms >= 0 && now_ms - time_ms > limit_ms => {
                (limit_ms, "past", BEFORE_MAX)
            }
            _ => return Ok(()),
        };
        let time = Timestamp::from_millisecond(time_ms).unwrap_or(Timestamp::MAX);
        let limit = print_duration(duration_of_ms(limit_ms));
        Err(format!(
            "its timestamp {time} is out of range: it may be at most {limit} in the {direction} ({key})"
        ))
    }
}

/// The rules of the topic that a running command writes to.
#[derive(Default)]
pub(super) struct KnownRules {
    topic: String,
    pub(super) latest: TopicRules,
    requested_at: Duration,
}

impl KnownRules {
    pub(super) fn request(session: &Session<'_>, topic: &str) -> Self {
        let mut rules = Self { topic: topic.to_owned(), ..Self::default() };
        rules.update(session);
        rules
    }

    fn update(&mut self, Session { runtime, cluster, clock, .. }: &Session<'_>) {
        self.latest = runtime.block_on(TopicRules::request(cluster, &self.topic)).unwrap_or(self.latest);
        self.requested_at = clock.elapsed();
    }

    /// If `check` fails with old rules, and it `may_ask` the broker, it is repeated with the current ones.
    #[inline]
    pub(super) fn check(
        &mut self,
        session: &Session<'_>,
        may_ask: bool,
        check: impl Fn(&TopicRules) -> Result<(), String>,
    ) -> Result<(), String> {
        check(&self.latest).or_else(|why| {
            if !may_ask || session.clock.elapsed() < self.requested_at + AGE_MAX {
                return Err(why);
            }
            self.update(session);
            check(&self.latest)
        })
    }
}
