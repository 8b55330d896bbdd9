//! A consumer group (KIP-848): members send their subscriptions, and the coordinator computes the assignment and
//! rebalances incrementally.
//!
//! The **group epoch** is bumped by changes of members, subscriptions and topics. The **assignment epoch** is the group
//! epoch that the target assignment was computed for. A **member epoch** is the assignment epoch that the member has
//! reached. A partition is assigned only after its previous owner has revoked it.
//!
//! ```text
//! group epoch > assignment epoch   Assigning     a heartbeat computes the target after the assignment interval
//! a member is not reconciled       Reconciling
//! all members are reconciled       Stable
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `heartbeat` | joining and heartbeats |
//! | `leaving` | leaving, fencing, timers |
//! | `target` | the target assignment |
//! | `reconcile` | one member's next step toward it |
//! | `regex_refresh` | resolving regex subscriptions |
//! | `offset_checks` | member epoch checks of offset commits and fetches |
//! | `classic_members` | members that use the classic protocol |
//! | `conversion` | upgrade from and downgrade to a classic group |
//! | `replay` | applying records, the only way persistent state changes |

mod classic_members;
mod consumer_protocol;
mod conversion;
mod describe;
mod heartbeat;
mod invariants;
mod leaving;
mod member;
mod offset_checks;
mod owned;
mod re2;
mod reconcile;
mod records;
mod regex;
mod regex_refresh;
mod replay;
mod target;

#[cfg(test)]
pub(super) mod tests;

use std::collections::{BTreeMap, HashMap};

use klamm_config::MemberTimeouts;
use klamm_metadata::Authorization;
use klamm_protocol::Str;
use klamm_types::Uuid;
use member::Member;
use regex::Resolved;

use super::counts::{Counts, Topics};
use super::heartbeats::group_overrides;
use super::metadata_hash;
use crate::assignor::Partitions;
use crate::group::memory;
use crate::records::GroupRecord;
use crate::step::Step;

/// Only [`ConsumerGroup::apply`] changes the fields that are stored in records.
#[derive(Debug)]
pub struct ConsumerGroup {
    pub id: Str,
    group_epoch: i32,
    metadata_hash: i64,
    assignment_epoch: i32,
    assignment_timestamp_ms: i64,
    members: BTreeMap<Str, Box<Member>>,
    targets: BTreeMap<Str, Partitions>,
    static_members: BTreeMap<Str, Str>,
    /// The subscribed topics, by name or by resolved pattern.
    topics: Topics,
    assignors: Counts,
    patterns: Counts,
    resolved: BTreeMap<Str, Resolved>,
    classic_members: usize,
    classic_protocols: Counts,
    /// The epoch of each partition's owner, including partitions pending revocation.
    partition_epochs: HashMap<(Uuid, i32), i32>,
    /// An older Kafka's partition metadata record still exists.
    has_partition_metadata: bool,
    /// The metadata hash must be recomputed. In memory only.
    metadata_is_stale: bool,
    /// Topics may have been created since the patterns were resolved. In memory only.
    topics_are_new: bool,
    /// That of the member that last triggered a regex refresh. In memory only.
    authorization: Authorization,
}

impl ConsumerGroup {
    pub fn new(id: Str) -> Self {
        Self {
            id,
            group_epoch: 1,
            metadata_hash: metadata_hash::EMPTY,
            assignment_epoch: 1,
            assignment_timestamp_ms: 0,
            members: BTreeMap::new(),
            targets: BTreeMap::new(),
            static_members: BTreeMap::new(),
            topics: Topics::default(),
            assignors: Counts::default(),
            patterns: Counts::default(),
            resolved: BTreeMap::new(),
            classic_members: 0,
            classic_protocols: Counts::default(),
            partition_epochs: HashMap::new(),
            has_partition_metadata: false,
            metadata_is_stale: true,
            topics_are_new: true,
            authorization: Authorization::ALL,
        }
    }

    pub fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.group_epoch > self.assignment_epoch {
            "Assigning"
        } else if self.members.values().all(|member| member.is_reconciled_to(self.assignment_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    pub(super) fn assignment_bytes(&self) -> usize {
        let topics: usize = self.members.values().map(|member| member.topics.len()).sum();
        topics * memory::SUBSCRIBED_TOPIC_BYTES
            + self.partition_epochs.len() * memory::ASSIGNED_PARTITION_BYTES
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.topics.contains(topic)
    }

    /// The tombstones of all records of the group.
    pub fn tombstones(&self) -> Vec<GroupRecord> {
        let members = self.members.keys();
        let mut tombstones: Vec<_> =
            members.clone().map(|member| records::current_assignment_tombstone(&self.id, member)).collect();
        tombstones.extend(members.clone().map(|member| records::target_tombstone(&self.id, member)));
        tombstones.push(records::target_epoch_tombstone(&self.id));
        tombstones.extend(members.map(|member| records::member_tombstone(&self.id, member)));
        tombstones.extend(self.resolved.keys().map(|regex| records::regex_tombstone(&self.id, regex)));
        tombstones.push(records::partition_metadata_tombstone(&self.id));
        tombstones.push(records::epoch_tombstone(&self.id));
        tombstones
    }

    fn static_member(&self, instance_id: &str) -> Option<&Member> {
        self.members.get(self.static_members.get(instance_id)?).map(|member| &**member)
    }

    fn target(&self, member_id: &str) -> Option<&Partitions> {
        self.targets.get(member_id)
    }

    /// Whether a member owns this partition, including pending revocation.
    fn is_owned(&self, topic: Uuid, partition: i32) -> bool {
        self.partition_epochs.contains_key(&(topic, partition))
    }

    /// Whether all members subscribe to the same topics, by name or by one shared pattern.
    fn is_homogeneous(&self) -> bool {
        let count = self.members.len();
        match self.patterns.iter().next() {
            None => self.topics.subscribers().all(|subscribers| subscribers.by_name == count),
            Some((_, subscribers)) if subscribers == count => self
                .topics
                .subscribers()
                .all(|subscribers| subscribers.by_regex == 1 && subscribers.by_name == 0),
            Some(_) => false,
        }
    }

    /// The assignor that most members prefer. Ties resolve as in Kafka.
    fn preferred_assignor(&self) -> Option<&Str> {
        // In Kafka "uniform" wins a tie with "range": the last maximum by name.
        self.assignors.iter().max_by_key(|(_, count)| *count).map(|(name, _)| name)
    }

    fn settings(&self, step: &Step<'_>) -> MemberTimeouts {
        step.settings.consumer_group(&group_overrides(step, &self.id))
    }
}
