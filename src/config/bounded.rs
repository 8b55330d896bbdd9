//! Settings that a group may override within bounds that the broker sets.

use std::collections::BTreeMap;

use super::error::ConfigError;
use super::key::{Scope, Value};
use super::layers::BrokerLayers;
use super::table;

/// The group's key `KIND.NAME`, with the broker's `group.KIND.NAME`, `group.KIND.min.NAME` and `group.KIND.max.NAME`.
/// Not every key has both bounds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Bounded {
    key: &'static str,
    default: i32,
    min: i32,
    max: i32,
}

impl Bounded {
    pub(super) fn build(layers: &BrokerLayers, key: &'static str) -> Result<Self, ConfigError> {
        let bound = |side, none| {
            let name = broker_key(key, side);
            if table::find(Scope::Broker, &name).is_some() { layers.int(&name) } else { Ok(none) }
        };
        let default = layers.int(&broker_key(key, ""))?;
        Ok(Self { key, default, min: bound("min.", i32::MIN)?, max: bound("max.", i32::MAX)? })
    }

    /// The group's effective value, clamped to the current bounds, which may have changed since it was set.
    pub(super) fn of(&self, overrides: &BTreeMap<String, String>) -> i32 {
        self.set_in(overrides).map_or(self.default, |number| number.min(self.max).max(self.min))
    }

    pub(super) fn check(&self, overrides: &BTreeMap<String, String>) -> Result<(), ConfigError> {
        let (side, bound, limit) = match self.set_in(overrides) {
            Some(number) if number < self.min => ("below", "min.", self.min),
            Some(number) if number > self.max => ("above", "max.", self.max),
            _ => return Ok(()),
        };
        let bound = broker_key(self.key, bound);
        Err(ConfigError::Conflict(format!("{} must not be {side} {bound}, {limit}", self.key)))
    }

    fn set_in(&self, overrides: &BTreeMap<String, String>) -> Option<i32> {
        match override_value(overrides, self.key)? {
            Value::Integer(number) => i32::try_from(number).ok(),
            _ => None,
        }
    }
}

fn broker_key(key: &str, bound: &str) -> String {
    let (kind, name) = key.split_once('.').unwrap_or_default();
    // The bound of `streams.num.standby.replicas` is `group.streams.max.standby.replicas`.
    let name = if bound.is_empty() { name } else { name.trim_start_matches("num.") };
    format!("group.{kind}.{bound}{name}")
}

/// A group's override of `key`, if it is valid.
pub(super) fn override_value(overrides: &BTreeMap<String, String>, key: &str) -> Option<Value> {
    let text = overrides.get(key)?;
    table::find(Scope::Group, key)?.parse(text).ok()
}

/// The member timeouts of consumer, share and streams groups.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberTimeouts {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    /// The minimum time between two target assignments.
    pub assignment_interval_ms: i32,
}

/// Defaults and bounds of [`MemberTimeouts`] for one kind of group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct BoundedTimeouts {
    pub session_timeout: Bounded,
    pub heartbeat_interval: Bounded,
    pub assignment_interval: Bounded,
}

impl BoundedTimeouts {
    pub(super) fn of(&self, overrides: &BTreeMap<String, String>) -> MemberTimeouts {
        MemberTimeouts {
            session_timeout_ms: self.session_timeout.of(overrides),
            heartbeat_interval_ms: self.heartbeat_interval.of(overrides),
            assignment_interval_ms: self.assignment_interval.of(overrides),
        }
    }

    /// Checks the bounds, and that the session timeout exceeds the heartbeat interval.
    pub(super) fn check(&self, overrides: &BTreeMap<String, String>) -> Result<(), ConfigError> {
        let Self { session_timeout: session, heartbeat_interval: beat, assignment_interval } = self;
        [session, beat, assignment_interval].iter().try_for_each(|time| time.check(overrides))?;
        if session.of(overrides) <= beat.of(overrides) {
            return Err(ConfigError::Conflict(format!("{} must be greater than {}", session.key, beat.key)));
        }
        Ok(())
    }
}
