//! The settings of streams groups, and the overrides that a group may have.

use std::collections::{BTreeMap, BTreeSet};

use super::bounded::{Bounded, BoundedTimeouts, MemberTimeouts, override_value};
use super::error::ConfigError;
use super::key::Value;
use super::layers::BrokerLayers;

/// The name of the one assignor of streams groups.
pub const STREAMS_ASSIGNOR: &str = "sticky";

pub(super) const ASSIGNOR_NAME: &str = "streams.assignor.name";
const TAGS: &str = "streams.rack.aware.assignment.tags";

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsSettings {
    /// `group.streams.max.size`
    pub max_size: usize,
    times: BoundedTimeouts,
    initial_rebalance_delay: Bounded,
    task_offset_interval: Bounded,
    standby_replicas: Bounded,
    warmup_replicas: Bounded,
    acceptable_recovery_lag: i64,
    required_tags: Vec<String>,
}

/// The effective settings of one streams group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsGroupSettings {
    pub times: MemberTimeouts,
    pub initial_rebalance_delay_ms: i32,
    pub task_offset_interval_ms: i32,
    /// `streams.num.standby.replicas`
    pub standby_replicas: usize,
    pub acceptable_recovery_lag: i64,
    /// `streams.rack.aware.assignment.tags`
    pub required_tags: Vec<String>,
}

impl StreamsSettings {
    pub(super) fn build(layers: &BrokerLayers) -> Result<Self, ConfigError> {
        let bounded = |key| Bounded::build(layers, key);
        Ok(Self {
            max_size: layers.size("group.streams.max.size")?,
            times: BoundedTimeouts {
                session_timeout: bounded("streams.session.timeout.ms")?,
                heartbeat_interval: bounded("streams.heartbeat.interval.ms")?,
                assignment_interval: bounded("streams.assignment.interval.ms")?,
            },
            initial_rebalance_delay: bounded("streams.initial.rebalance.delay.ms")?,
            task_offset_interval: bounded("streams.task.offset.interval.ms")?,
            standby_replicas: bounded("streams.num.standby.replicas")?,
            warmup_replicas: bounded("streams.num.warmup.replicas")?,
            acceptable_recovery_lag: layers.integer("group.streams.acceptable.recovery.lag")?,
            required_tags: layers.list("group.streams.rack.aware.assignment.tags")?,
        })
    }

    pub(super) fn check_group(&self, overrides: &BTreeMap<String, String>) -> Result<(), ConfigError> {
        self.times.check(overrides)?;
        let numbers = [self.task_offset_interval, self.standby_replicas, self.warmup_replicas];
        numbers.iter().try_for_each(|number| number.check(overrides))?;
        let invalid = |name: &str, value: &str, why: String| {
            Err(ConfigError::InvalidValue { name: name.to_owned(), value: value.to_owned(), why })
        };
        if let Some(name) = overrides.get(ASSIGNOR_NAME).filter(|name| name.trim() != STREAMS_ASSIGNOR) {
            return invalid(ASSIGNOR_NAME, name, format!("the only assignor is {STREAMS_ASSIGNOR}"));
        }
        let tags = overrides.get(TAGS).map_or("", String::as_str);
        let mut seen = BTreeSet::new();
        match tags.split(',').map(str::trim).find(|tag| !seen.insert(*tag)) {
            Some(tag) => invalid(TAGS, tags, format!("it names {tag} twice")),
            None => Ok(()),
        }
    }

    pub fn of_group(&self, overrides: &BTreeMap<String, String>) -> StreamsGroupSettings {
        StreamsGroupSettings {
            times: self.times.of(overrides),
            initial_rebalance_delay_ms: self.initial_rebalance_delay.of(overrides),
            task_offset_interval_ms: self.task_offset_interval.of(overrides),
            standby_replicas: usize::try_from(self.standby_replicas.of(overrides)).unwrap_or(0),
            acceptable_recovery_lag: match override_value(overrides, "streams.acceptable.recovery.lag") {
                Some(Value::Integer(lag)) => lag,
                _ => self.acceptable_recovery_lag,
            },
            required_tags: match override_value(overrides, TAGS) {
                Some(Value::List(tags)) => tags,
                _ => self.required_tags.clone(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GroupSettings;

    #[test]
    fn a_streams_group_sets_its_own_values_within_the_brokers_bounds() {
        let settings = GroupSettings::default();
        let set = |key: &str, value: &str| BTreeMap::from([(format!("streams.{key}"), value.to_owned())]);
        let of = |key, value| settings.streams.of_group(&set(key, value));
        assert_eq!(of("num.standby.replicas", "1").standby_replicas, 1);
        assert_eq!(of("num.standby.replicas", "3").standby_replicas, 2);
        assert_eq!(of("initial.rebalance.delay.ms", "0").initial_rebalance_delay_ms, 0);
        assert_eq!(of("acceptable.recovery.lag", "7").acceptable_recovery_lag, 7);
        assert_eq!(of("rack.aware.assignment.tags", "zone, row").required_tags, ["zone", "row"]);
        assert!(settings.check_group(&set("assignor.name", "sticky")).is_ok());
        for (key, value, reason) in [
            ("num.standby.replicas", "3", "group.streams.max.standby.replicas, 2"),
            ("num.warmup.replicas", "21", "group.streams.max.warmup.replicas, 20"),
            ("task.offset.interval.ms", "1", "group.streams.min.task.offset.interval.ms"),
            ("session.timeout.ms", "1", "group.streams.min.session.timeout.ms"),
            ("assignor.name", "range", "the only assignor is sticky"),
            ("rack.aware.assignment.tags", "a, b,a", "it names a twice"),
        ] {
            let rejection = settings.check_group(&set(key, value)).unwrap_err().to_string();
            assert!(rejection.contains(reason), "{rejection}");
        }
    }
}
