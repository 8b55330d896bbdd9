//! The current leader, for clients that asked another broker (KIP-951). They need no further Metadata request.

use std::collections::BTreeSet;

use klamm_metadata::BrokerEndpoint;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::Uuid;

use crate::core::Core;
use crate::request::call::Call;

/// A leader and its epoch; -1 each where nothing is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderHint {
    pub leader: i32,
    pub epoch: i32,
}

impl LeaderHint {
    /// Nothing to say.
    pub const NONE: Self = Self { leader: -1, epoch: -1 };
}

/// The leaders that one answer names.
#[derive(Debug, Default)]
pub struct LeaderHints {
    named: BTreeSet<i32>,
}

impl LeaderHints {
    /// Who leads the partition, where `error_code` says that it is not this broker.
    pub fn look_up(&mut self, core: &Core, (topic, index): (&str, i32), error_code: i16) -> LeaderHint {
        let is_elsewhere = error_code == ErrorCode::NotLeaderOrFollower.code()
            || error_code == ErrorCode::FencedLeaderEpoch.code();
        if !is_elsewhere {
            return LeaderHint::NONE;
        }
        let image = core.image();
        let Some(partition) = image.partition(topic, index) else { return LeaderHint::NONE };
        if partition.leader >= 0 {
            self.named.insert(partition.leader);
        }
        LeaderHint { leader: partition.leader, epoch: partition.leader_epoch }
    }

    /// The same for a topic that is named by its id.
    pub fn look_up_by_id(&mut self, core: &Core, (id, index): (Uuid, i32), error_code: i16) -> LeaderHint {
        match core.image().topic_by_id(id) {
            Some(topic) => self.look_up(core, (topic.name.as_str(), index), error_code),
            None => LeaderHint::NONE,
        }
    }

    /// Where the leaders that were named are reached, each as `make` says it.
    pub fn endpoints<T>(
        &self,
        core: &Core,
        call: &Call,
        make: impl Fn(i32, &BrokerEndpoint, Option<Str>) -> T,
    ) -> Vec<T> {
        if self.named.is_empty() {
            return Vec::new();
        }
        let image = core.image();
        let reached = self.named.iter().filter_map(|id| {
            let broker = image.broker(*id)?;
            Some(make(*id, call.endpoint_of(broker)?, broker.rack.as_deref().map(Str::from)))
        });
        reached.collect()
    }
}
