//! A share group (KIP-932): its members, and who reads which partitions. What became of each record is with the
//! partitions' leaders and the share coordinators.
//!
//! The epochs are those of a consumer group. Several members may read one partition, so nobody waits for another to give
//! it back: a member has its target with its next heartbeat. A partition is assigned only after its share coordinator has
//! initialised its state.
//!
//! | file | what it is |
//! |---|---|
//! | `heartbeat` | join, stay a member, leave |
//! | `target` | the group epoch, and who should read what |
//! | `inventory` | which partitions have state |
//! | `errands` | what share coordinators are asked, and what follows from their answers |
//! | `offsets` | state that administrators set or delete |
//! | `describe` | a group as it stands |
//! | `records`, `replay` | state to records and back |

mod describe;
mod errands;
mod heartbeat;
mod inventory;
mod offsets;
mod records;
mod replay;
mod target;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use errands::{Retry, Underway};
pub use errands::{StateChange, StateErrand, StateReport};
use inventory::Inventory;
use klamm_config::MemberTimes;
use klamm_protocol::{ErrorCode, Str};

use super::counts::Counts;
use super::heartbeats::own_settings;
use super::{Group, metadata_hash};
use crate::assignor::Partitions;
use crate::exchange::Refusal;
use crate::state::State;
use crate::step::Step;

/// A share group. What is in records changes only by records.
#[derive(Debug)]
pub struct ShareGroup {
    id: Str,
    group_epoch: i32,
    metadata_hash: i64,
    assignment_epoch: i32,
    assignment_timestamp_ms: i64,
    members: BTreeMap<Str, Member>,
    targets: BTreeMap<Str, Partitions>,
    /// The topics that members subscribe to.
    topics: Counts,
    inventory: Inventory,
    /// Its topics are to be looked at again. This and the following are not in records.
    metadata_is_stale: bool,
    underway: Option<Underway>,
    retry: Retry,
    /// The highest state epoch that is known to have been used under this id, by an earlier group.
    used_epoch: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Member {
    description: Description,
    standing: Standing,
}

/// What a member said of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Description {
    rack_id: Option<Str>,
    client_id: Str,
    client_host: Str,
    /// In ascending order, each once.
    topics: Box<[Str]>,
}

/// What a member was told.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Standing {
    epoch: i32,
    /// A member whose answer was lost still says this one.
    previous_epoch: i32,
    assigned: Partitions,
}

impl ShareGroup {
    fn new(id: Str) -> Self {
        Self {
            id,
            group_epoch: 1,
            metadata_hash: metadata_hash::OF_NOTHING,
            assignment_epoch: 1,
            assignment_timestamp_ms: 0,
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
            topics: Counts::default(),
            inventory: Inventory::default(),
            metadata_is_stale: true,
            underway: None,
            retry: Retry::default(),
            used_epoch: 0,
        }
    }

    /// Its state, as Kafka names it.
    #[must_use]
    pub fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// How many members there are.
    #[must_use]
    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Whether a member reads this topic.
    #[must_use]
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.topics.of(topic) > 0
    }

    /// The partitions that have state.
    #[must_use]
    pub fn initialized(&self) -> Partitions {
        self.inventory.initialized()
    }

    fn topic_names(&self) -> impl Iterator<Item = &Str> {
        self.topics.iter().map(|(name, _)| name)
    }

    fn times(&self, step: &Step<'_>) -> MemberTimes {
        step.settings.share.member_times(&own_settings(step, &self.id))
    }
}

impl State {
    /// The share group of this id.
    pub(crate) fn share_group(&mut self, group_id: &str) -> Result<&mut ShareGroup, Refusal> {
        let message = match self.groups.get_mut(group_id) {
            Some(Group::Share(group)) => return Ok(group),
            Some(other) => format!("{group_id} is a {} group, not a share group", other.group_type().name()),
            None => format!("share group {group_id} does not exist"),
        };
        Err(Refusal::new(ErrorCode::GroupIdNotFound, message))
    }

    /// The share group of this id, made where the id is free. The caller then writes a record of it.
    fn share_group_or_new(&mut self, group_id: &Str) -> Result<&mut ShareGroup, Refusal> {
        if !self.groups.contains_key(group_id) {
            let group =
                ShareGroup { used_epoch: self.deleted_share_epoch, ..ShareGroup::new(group_id.detached()) };
            self.groups.insert(group.id.clone(), Group::Share(Box::new(group)));
        }
        self.share_group(group_id)
    }

    /// Whether the group's record of its partitions has room for those of these topics too.
    fn check_share_room<'a>(
        &mut self,
        step: &Step<'_>,
        group_id: &str,
        topics: impl Iterator<Item = &'a Str>,
    ) -> Result<(), Refusal> {
        match self.share_group(group_id) {
            Ok(group) => group.inventory.check_room(step, topics),
            Err(_) => Inventory::default().check_room(step, topics),
        }
    }
}
