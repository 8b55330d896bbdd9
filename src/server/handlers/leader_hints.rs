//! The current leader in NOT_LEADER_OR_FOLLOWER responses (KIP-951), which saves clients a Metadata request.

use std::collections::BTreeSet;

use klamm_metadata::BrokerEndpoint;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::Uuid;

use crate::core::Core;
use crate::request::call::Call;

/// A leader and its epoch, each -1 if unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderHint {
    pub leader: i32,
    pub epoch: i32,
}

impl LeaderHint {
    pub const NONE: Self = Self { leader: -1, epoch: -1 };
}

/// Collects the leaders that one response names.
#[derive(Debug, Default)]
pub struct LeaderHints {
    named: BTreeSet<i32>,
}

impl LeaderHints {
    /// The partition's leader, if `error_code` says that this broker is not.
    pub fn look_up(&mut self, core: &Core, topic: &str, index: i32, error_code: i16) -> LeaderHint {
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

    pub fn look_up_by_id(&mut self, core: &Core, (id, index): (Uuid, i32), error_code: i16) -> LeaderHint {
        match core.image().topic_by_id(id) {
            Some(topic) => self.look_up(core, topic.name.as_str(), index, error_code),
            None => LeaderHint::NONE,
        }
    }

    /// The endpoints of the collected leaders, each converted by `make`.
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
