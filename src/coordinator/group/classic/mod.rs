//! A classic group: its members, their selected protocol, and the leader's assignment.
//!
//! ```text
//!            join                  all joined, or timeout               the leader has synced
//!  Empty ----------> PreparingRebalance ----------> CompletingRebalance ----------> Stable
//!    ^                 ^         | no members left           |                        |
//!    +-----------------|---------+                           |  join, leave, expiry   |
//!                      +-------------------------------------+------------------------+
//! ```

mod invariants;
mod join;
mod members;
mod rebalance;
mod requests;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use bytes::Bytes;
pub(crate) use join::Join;
use klamm_protocol::Str;
use klamm_protocol::messages::group_metadata_value::{GroupMetadataValue, MemberMetadata};
pub(crate) use members::{join_error, sync_error};
pub use rebalance::InitialDelay;

use crate::api::Token;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClassicState {
    /// No members; it may have offsets.
    Empty,
    /// Waiting for members to send JoinGroup.
    PreparingRebalance,
    /// Waiting for the leader's assignment in SyncGroup.
    CompletingRebalance,
    Stable,
    /// The group is being deleted.
    Dead,
}

impl ClassicState {
    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

/// An assignment strategy that a member supports, with the member's metadata for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClassicProtocol {
    /// `range`, `cooperative-sticky`.
    pub name: Str,
    /// The member's subscription, for the leader.
    pub metadata: Bytes,
}

#[derive(Debug, Clone)]
pub struct ClassicMember {
    pub id: Str,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<Str>,
    pub client_id: Str,
    pub client_host: Str,
    /// How long a rebalance waits for it to rejoin.
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// In order of preference.
    pub protocols: Vec<ClassicProtocol>,
    /// The leader's assignment in this generation.
    pub assignment: Bytes,
    /// Its JoinGroup, pending until the join phase completes.
    pub waiting_join: Option<Token>,
    /// Its SyncGroup, pending until the leader's assignment arrives.
    pub waiting_sync: Option<Token>,
    /// It joins for the first time.
    pub is_new: bool,
}

#[derive(Debug)]
pub struct ClassicGroup {
    pub id: Str,
    pub state: ClassicState,
    /// The time of the last state transition.
    pub state_timestamp_ms: Option<i64>,
    /// `consumer`, `connect`.
    pub protocol_type: Option<Str>,
    /// The selected assignment strategy.
    pub protocol_name: Option<Str>,
    pub leader: Option<Str>,
    /// Incremented by each rebalance.
    pub generation: i32,
    /// Boxed, because a map node has space for eleven entries and most groups are small.
    pub members: BTreeMap<Str, Box<ClassicMember>>,
    /// Member ids by instance id.
    pub static_members: HashMap<Str, Str>,
    /// Ids sent with MEMBER_ID_REQUIRED that have not joined yet.
    pub pending_members: BTreeSet<Str>,
    /// Members that have yet to sync in this generation.
    pub pending_sync: BTreeSet<Str>,
    /// A member joined during the initial rebalance delay.
    pub new_member_added: bool,
    /// Set during the initial rebalance delay.
    pub initial_delay: Option<InitialDelay>,
    /// `None` if the subscriptions cannot be parsed.
    pub subscribed_topics: Option<HashSet<Str>>,
}

impl ClassicGroup {
    pub fn new(id: Str) -> Self {
        Self {
            id,
            state: ClassicState::Empty,
            state_timestamp_ms: None,
            protocol_type: None,
            protocol_name: None,
            leader: None,
            generation: 0,
            members: BTreeMap::new(),
            static_members: HashMap::new(),
            pending_members: BTreeSet::new(),
            pending_sync: BTreeSet::new(),
            new_member_added: false,
            initial_delay: None,
            subscribed_topics: None,
        }
    }

    /// Applies a group metadata record: generation, members and assignments. Existing members retain their in-memory
    /// state.
    pub fn apply(&mut self, value: &GroupMetadataValue) {
        self.protocol_type = Some(value.protocol_type.detached()).filter(|it| !it.is_empty());
        self.protocol_name = value.protocol.as_ref().map(Str::detached);
        self.leader = value.leader.as_ref().map(Str::detached);
        self.generation = value.generation;
        self.state_timestamp_ms =
            Some(value.current_state_timestamp).filter(|timestamp_ms| *timestamp_ms != -1);
        let mut before = std::mem::take(&mut self.members);
        self.static_members.clear();
        for recorded in &value.members {
            let mut member = match before.remove(&recorded.member_id) {
                Some(member) => member,
                None => Box::new(loaded(recorded, self.protocol_name.as_ref())),
            };
            member.assignment = Bytes::copy_from_slice(&recorded.assignment);
            if let Some(instance_id) = &member.instance_id {
                self.static_members.insert(instance_id.clone(), member.id.clone());
            }
            self.members.insert(member.id.clone(), member);
        }
        self.state = if self.members.is_empty() { ClassicState::Empty } else { ClassicState::Stable };
    }

    /// Assumes `true` for consumers whose subscriptions cannot be parsed.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribed_topics
            .as_ref()
            .map_or_else(|| self.is_of_consumers(), |topics| topics.contains(topic))
    }
}

fn loaded(recorded: &MemberMetadata, protocol: Option<&Str>) -> ClassicMember {
    let metadata = Bytes::copy_from_slice(&recorded.subscription);
    ClassicMember {
        id: recorded.member_id.detached(),
        instance_id: recorded.group_instance_id.as_ref().map(Str::detached),
        client_id: recorded.client_id.detached(),
        client_host: recorded.client_host.detached(),
        rebalance_timeout_ms: match recorded.rebalance_timeout {
            -1 => recorded.session_timeout,
            timeout_ms => timeout_ms,
        },
        session_timeout_ms: recorded.session_timeout,
        protocols: protocol
            .map(|name| ClassicProtocol { name: name.clone(), metadata })
            .into_iter()
            .collect(),
        assignment: Bytes::new(),
        waiting_join: None,
        waiting_sync: None,
        is_new: false,
    }
}
