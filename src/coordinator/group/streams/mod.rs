//! A streams group (KIP-1071): a consumer group whose unit of assignment is the **task**, a subtopology's id and a
//! partition number. The first member sends the topology; the coordinator derives the internal topics and the tasks
//! from it, and assigns each task to one member as active and to others as standby. The three epochs are those of a
//! consumer group.
//!
//! ```text
//! the topology's topics are missing or do not fit   NotReady      every target is empty
//! group epoch > assignment epoch                    Assigning
//! a member is not reconciled                        Reconciling
//! all members are reconciled                        Stable
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `validation` | all that can reject a heartbeat |
//! | `heartbeat` | joining and heartbeats |
//! | `response` | statuses, tasks and endpoints in the response |
//! | `leaving` | leaving, fencing, timers |
//! | `topology`, `partition_counts` | the topology, and what it requires of the topics |
//! | `assignor` | the sticky assignor |
//! | `reconcile` | one member's next step toward its target |
//! | `offset_checks` | member epoch checks of offset commits and fetches |
//! | `records`, `replay` | the records, and applying them: the only way persistent state changes |

mod assignor;
mod describe;
mod heartbeat;
mod invariants;
mod leaving;
mod member;
mod offset_checks;
mod partition_counts;
mod reconcile;
mod records;
mod replay;
mod response;
mod status;
mod tasks;
mod topology;
mod validation;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

use klamm_config::StreamsGroupSettings;
use klamm_protocol::messages::streams_group_metadata_value::StreamsGroupMetadataValue;
use klamm_protocol::{ApiError, ErrorCode, Str};
use member::Member;
use partition_counts::ConfiguredTopology;
pub use status::{MISSING_INTERNAL_TOPICS, summarize};
use tasks::{Role, Task, Tasks};
use topology::Topology;

use super::heartbeats::group_overrides;
use super::{Group, State};
use crate::group::memory;
use crate::step::Step;

/// The validated topology epoch of a group that is not ready.
const NOT_VALIDATED: i32 = -1;

/// Only [`StreamsGroup::apply`] changes the fields that are stored in records.
#[derive(Debug)]
pub struct StreamsGroup {
    id: Str,
    /// The group epoch, and what the group was like when it was bumped.
    metadata: StreamsGroupMetadataValue,
    topology: Option<Topology>,
    assignment_epoch: i32,
    assignment_timestamp_ms: i64,
    members: BTreeMap<Str, Box<Member>>,
    targets: BTreeMap<Str, Tasks>,
    static_members: BTreeMap<Str, Str>,
    /// The role and process id of each member that holds a task, including tasks pending revocation.
    holders: HashMap<Task, Vec<(Role, Str)>>,
    /// The topology as of the last heartbeat. In memory only, as are the fields below.
    configured: Option<ConfiguredTopology>,
    /// One of the topology's topics has changed since then.
    metadata_is_stale: bool,
    /// Bumped when the partitions of the members' endpoints change.
    endpoint_epoch: i32,
    /// The member that has asked the application to shut down.
    shutdown_by: Option<Str>,
}

impl StreamsGroup {
    fn new(id: Str) -> Self {
        Self {
            id,
            metadata: StreamsGroupMetadataValue { epoch: 1, ..Default::default() },
            topology: None,
            assignment_epoch: 1,
            assignment_timestamp_ms: 0,
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
            static_members: BTreeMap::new(),
            holders: HashMap::new(),
            configured: None,
            metadata_is_stale: true,
            endpoint_epoch: 0,
            shutdown_by: None,
        }
    }

    pub fn state_name(&self) -> &'static str {
        let validated = self.metadata.validated_topology_epoch;
        if self.members.is_empty() {
            "Empty"
        } else if self.topology.as_ref().is_none_or(|topology| topology.epoch != validated) {
            "NotReady"
        } else if self.metadata.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.members.values().all(|member| member.progress.is_reconciled_to(self.assignment_epoch))
        {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn assignment_bytes(&self) -> usize {
        self.holders.len() * memory::TASK_BYTES
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether the group has members, and a subtopology reads the topic.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.topology.as_ref().is_some_and(|topology| topology.reader_of(topic).is_some())
    }

    /// Has the next heartbeat check the topology again if it uses one of these topics.
    pub(crate) fn on_topic_changes(&mut self, topics: &[Str]) {
        let Some(topology) = &self.topology else { return };
        self.metadata_is_stale |= topics.iter().any(|topic| topology.required_topics.contains(topic));
    }

    fn settings(&self, step: &Step<'_>) -> StreamsGroupSettings {
        step.settings.streams.of_group(&group_overrides(step, &self.id))
    }
}

impl State {
    fn streams_group(&self, group_id: &str) -> Result<&StreamsGroup, ApiError> {
        match self.groups.get(group_id) {
            Some(Group::Streams(group)) => Ok(group),
            other => Err(not_found(group_id, other.is_some())),
        }
    }

    fn streams_group_mut(&mut self, group_id: &str) -> Result<&mut StreamsGroup, ApiError> {
        match self.groups.get_mut(group_id) {
            Some(Group::Streams(group)) => Ok(group),
            other => Err(not_found(group_id, other.is_some())),
        }
    }
}

fn not_found(group_id: &str, has_other_type: bool) -> ApiError {
    let why = if has_other_type { "is not a streams group" } else { "does not exist" };
    ApiError::new(ErrorCode::GroupIdNotFound, format!("group {group_id} {why}"))
}
