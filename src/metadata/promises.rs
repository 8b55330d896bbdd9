//! The promises to keep records and committed offsets, which hold on every broker of a cluster.
//!
//! They are supported features of the brokers' registrations, which Apache Kafka stores and ignores. Levels only rise, and the
//! highest one in any registration counts. Every broker repeats them, so they outlive the node that made them.
//!
//! ```text
//! klamm.keep.cluster   1: the cluster was created with klamm's defaults. Releases up to 0.7.0 take it for the next one.
//! klamm.keep.N         odd: node N has disabled the built-in retention; even: it has its server.properties again
//! klamm.hold           1: the cluster was started from a backup; 2: that backup is released
//! ```

use std::collections::BTreeMap;

use klamm_config::{ClusterFacts, Hold, REPLICAS};

use crate::Image;

const KEEP_PREFIX: &str = "klamm.keep.";
const NEW_CLUSTER: &str = "klamm.keep.cluster";
const HOLD: &str = "klamm.hold";

/// The level of each feature.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Promises(BTreeMap<String, i16>);

impl Promises {
    /// Adds those of `features` that are promises. Each comes with its highest level.
    #[must_use]
    pub fn merged<'a>(mut self, features: impl IntoIterator<Item = (&'a str, i16)>) -> Self {
        for (name, level) in features.into_iter().filter(|(name, _)| is_promise(name)) {
            let known = self.0.entry(name.to_owned()).or_default();
            *known = level.max(*known);
        }
        self
    }

    /// Adds what the directories of a node say. `keeps` is `None` if they say nothing of the built-in retention.
    #[must_use]
    pub fn with_own(self, node_id: i32, keeps: Option<bool>, hold: Hold) -> Self {
        let name = format!("{KEEP_PREFIX}{node_id}");
        let level = self.0.get(&name).copied().unwrap_or(0);
        let changed = keeps.filter(|keeps| *keeps != is_in_force(level));
        let keep = changed.map(|_| (name.as_str(), level.saturating_add(1)));
        self.merged(keep.into_iter().chain((hold != Hold::None).then_some((HOLD, hold as i16))))
    }

    /// Names and highest levels. The lowest level is 0.
    pub fn features(&self) -> impl Iterator<Item = (&str, i16)> {
        self.0.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// The ID of a node for whose sake no broker applies the built-in retention.
    pub fn keeper(&self) -> Option<&str> {
        self.features().filter(|(_, level)| is_in_force(*level)).find_map(|it| it.0.strip_prefix(KEEP_PREFIX))
    }

    /// Whether this node is one for whose sake no broker applies the built-in retention.
    pub fn is_keeper(&self, node_id: i32) -> bool {
        self.0.get(&format!("{KEEP_PREFIX}{node_id}")).is_some_and(|level| is_in_force(*level))
    }

    pub fn hold(&self) -> Hold {
        match self.0.get(HOLD) {
            None => Hold::None,
            Some(level) if *level == Hold::Released as i16 => Hold::Released,
            Some(_) => Hold::Held,
        }
    }
}

fn is_in_force(level: i16) -> bool {
    level % 2 == 1
}

pub fn is_promise(feature: &str) -> bool {
    feature == HOLD || feature.starts_with(KEEP_PREFIX)
}

impl Image {
    pub fn promises(&self) -> Promises {
        self.promises_of(self.brokers().keys().copied())
    }

    /// What the controller adds to a broker's registration. The first one of a cluster gives it klamm's defaults for good.
    pub fn promises_to_register(&self) -> Promises {
        if self.brokers().is_empty() && self.topics().is_empty() {
            return Promises::default().merged([(NEW_CLUSTER, 1)]);
        }
        self.promises()
    }

    pub fn facts(&self) -> ClusterFacts {
        let promises = self.promises();
        ClusterFacts {
            is_new: promises.0.contains_key(NEW_CLUSTER),
            keeps_records: promises.keeper().is_some(),
            brokers: self.brokers().len().min(REPLICAS),
        }
    }

    /// What the registrations of these brokers have.
    pub fn promises_of(&self, brokers: impl IntoIterator<Item = i32>) -> Promises {
        let features = brokers.into_iter().filter_map(|id| self.broker(id)).flat_map(|it| &it.features);
        Promises::default().merged(features.map(|(name, range)| (name.as_str(), range.max)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_own_node_ends_a_promise_and_an_older_registration_does_not_renew_it() {
        let made = Promises::default().with_own(1, Some(true), Hold::Held);
        let others = made.clone().with_own(2, Some(false), Hold::None).with_own(1, None, Hold::None);
        assert_eq!((others.keeper(), others.hold()), (Some("1"), Hold::Held));
        let ended = others.with_own(1, Some(false), Hold::Released).merged(made.features());
        assert_eq!((ended.keeper(), ended.hold()), (None, Hold::Released));
        let renewed = ended.with_own(1, Some(true), Hold::Held);
        assert_eq!((renewed.keeper(), renewed.hold()), (Some("1"), Hold::Released));
    }
}
