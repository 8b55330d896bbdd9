//! The settings of tiered storage, of a broker and of a topic.

use std::collections::{BTreeMap, BTreeSet};

use super::error::ConfigError;
use super::key::Value;
use super::layers::BrokerLayers;

pub const TIER_URL: &str = "klamm.tier.url";
pub const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";
pub(super) const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";
pub const COPY_DISABLE: &str = "remote.log.copy.disable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
/// A local retention with this value is the total retention.
const SAME_AS_TOTAL: i64 = -2;

/// The total retention, the local retention and the copy lag, by time and by size.
const LIMITS: [[&str; 3]; 2] = [
    ["retention.ms", "local.retention.ms", "remote.copy.lag.ms"],
    ["retention.bytes", "local.retention.bytes", "remote.copy.lag.bytes"],
];

#[derive(Clone, PartialEq, Debug)]
pub struct TierConfig {
    /// `klamm.tier.url`
    pub url: Option<String>,
    /// `klamm.tier.delete.delay.ms`
    pub delete_delay_ms: i64,
    /// `remote.log.manager.task.interval.ms`
    pub task_interval_ms: i64,
    /// `remote.fetch.max.wait.ms`
    pub fetch_wait_ms: i64,
    /// `remote.list.offsets.request.timeout.ms`
    pub list_offsets_timeout_ms: i64,
    /// `remote.log.manager.copy.max.bytes.per.second`
    pub copy_bytes_per_second_max: i64,
    /// `remote.log.manager.fetch.max.bytes.per.second`
    pub fetch_bytes_per_second_max: i64,
    /// `follower.fetch.last.tiered.offset.enable`
    pub starts_followers_at_end: bool,
}

impl TierConfig {
    pub(super) fn resolve(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        let url = layers.text(TIER_URL)?;
        if url.is_none() && layers.boolean(SYSTEM_ENABLE)? {
            return Err(ConfigError::Unsupported {
                name: SYSTEM_ENABLE.to_owned(),
                value: "true".to_owned(),
                part: "plugins for tiered storage".to_owned(),
            });
        }
        Ok(Self {
            url,
            delete_delay_ms: layers.integer("klamm.tier.delete.delay.ms")?,
            task_interval_ms: layers.integer("remote.log.manager.task.interval.ms")?,
            fetch_wait_ms: layers.integer("remote.fetch.max.wait.ms")?,
            list_offsets_timeout_ms: layers.integer("remote.list.offsets.request.timeout.ms")?,
            copy_bytes_per_second_max: layers.integer("remote.log.manager.copy.max.bytes.per.second")?,
            fetch_bytes_per_second_max: layers.integer("remote.log.manager.fetch.max.bytes.per.second")?,
            starts_followers_at_end: layers.boolean("follower.fetch.last.tiered.offset.enable")?,
        })
    }
}

/// Whether a topic's oldest records may be only in the tier.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Tiering {
    #[default]
    Off,
    On,
    /// Off, with `remote.log.delete.on.disable`: the records before the first local segment were given up.
    Ended,
}

/// `None` is no limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AgeOrSize {
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TopicTier {
    pub tiering: Tiering,
    /// The opposite of `remote.log.copy.disable`.
    pub copies: bool,
    pub local_retention: AgeOrSize,
    /// A sealed segment is uploaded once it is this old, or this many bytes follow it.
    pub copy_lag: AgeOrSize,
}

/// The effective values of a topic's keys.
pub(super) struct Values<F>(pub(super) F);

impl<F: Fn(&str) -> Value> Values<F> {
    fn is_on(&self, name: &str) -> bool {
        self.0(name) == Value::Boolean(true)
    }

    fn integer(&self, name: &str) -> i64 {
        if let Value::Integer(number) = self.0(name) { number } else { -1 }
    }

    pub(super) fn resolve(&self, retention: AgeOrSize) -> TopicTier {
        let limit = |name: &str, inherits: i64, inherited: Option<u64>| match self.integer(name) {
            value if value == inherits => inherited,
            value => u64::try_from(value).ok(),
        };
        let totals = [retention.ms.map(i64::unsigned_abs), retention.bytes];
        let local = [0, 1].map(|kind| limit(LIMITS[kind][1], SAME_AS_TOTAL, totals[kind]));
        let lag = [0, 1].map(|kind| limit(LIMITS[kind][2], -1, local[kind]));
        let both = |[ms, bytes]: [Option<u64>; 2]| AgeOrSize { ms: ms.map(u64::cast_signed), bytes };
        TopicTier {
            tiering: match (self.is_on(REMOTE_STORAGE_ENABLE), self.is_on(DELETE_ON_DISABLE)) {
                (true, _) => Tiering::On,
                (false, true) => Tiering::Ended,
                (false, false) => Tiering::Off,
            },
            copies: !self.is_on(COPY_DISABLE),
            local_retention: both(local),
            copy_lag: both(lag),
        }
    }

    /// Kafka's rules for a topic whose `changed` keys have given it these values.
    pub(super) fn check(&self, changed: &BTreeSet<&str>, is_compacted: bool) -> Result<(), ConfigError> {
        let matters = |name: &&str| {
            name.starts_with("remote.") || name.contains("retention.") || *name == "cleanup.policy"
        };
        if !self.is_on(REMOTE_STORAGE_ENABLE) || !changed.iter().any(matters) {
            return Ok(());
        }
        if is_compacted {
            return Err(ConfigError::Conflict(format!(
                "a topic with {REMOTE_STORAGE_ENABLE}=true cannot be compacted: its cleanup.policy must be delete or empty"
            )));
        }
        LIMITS.into_iter().try_for_each(|names| self.check_limits(names).map_err(ConfigError::Conflict))
    }

    fn check_limits(&self, names @ [total_key, local_key, lag_key]: [&str; 3]) -> Result<(), String> {
        let [total, local, lag] = names.map(|name| self.integer(name));
        let local = if local == SAME_AS_TOTAL { total } else { local };
        if total >= 0 && (local < 0 || local > total) {
            return Err(format!("{local_key} ({local}) keeps more than {total_key} ({total})"));
        }
        if local >= 0 && lag > local {
            return Err(format!("{lag_key} ({lag}) is larger than the local retention ({local})"));
        }
        if self.is_on(COPY_DISABLE) && local != total.max(-1) && local != total {
            return Err(format!(
                "with {COPY_DISABLE}=true, {local_key} ({local}) must be -2 or equal to {total_key} ({total})"
            ));
        }
        Ok(())
    }
}

/// Whether the text of a boolean setting turns it on.
pub fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

/// Rejects the change of a topic's overrides that would silently give up the records in its tier.
pub fn check_end_of_tiering(was_tiered: bool, after: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    let is_on = |name| after.get(name).is_some_and(|value| is_true(value));
    if was_tiered && !is_on(REMOTE_STORAGE_ENABLE) && !is_on(DELETE_ON_DISABLE) {
        return Err(ConfigError::Conflict(format!(
            "turning {REMOTE_STORAGE_ENABLE} off deletes the records that are only in the tier. To do that, also set \
             {DELETE_ON_DISABLE}=true; to keep them and stop uploading, set {COPY_DISABLE}=true instead"
        )));
    }
    Ok(())
}
