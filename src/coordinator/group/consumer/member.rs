//! A member of a consumer group: what it said of itself, and where its assignment stands.
//!
//! ```text
//!                    has to give partitions back
//!        STABLE ----------------------------------> UNREVOKED_PARTITIONS
//!         ^  |                                          |
//!         |  | others still have some of its partitions | it gave them back
//!         |  v                                          |
//!   UNRELEASED_PARTITIONS <-----------------------------+--> STABLE
//! ```

use bytes::Bytes;
use klamm_protocol::Str;
use klamm_protocol::messages::consumer_group_current_member_assignment_value::ConsumerGroupCurrentMemberAssignmentValue;
use klamm_protocol::messages::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol as RecordedProtocol, ConsumerGroupMemberMetadataValue,
};

use super::owned::AssignedPartitions;
use crate::group::ClassicProtocol;
use crate::group::heartbeats::sorted;

/// In a heartbeat: the static member leaves and will be back.
pub(crate) const LEAVE_STATIC: i32 = -2;

/// Where a member's assignment stands. Kafka's numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// It has what it should have at its epoch.
    Stable,
    /// It has yet to give partitions back.
    UnrevokedPartitions,
    /// Others have yet to give partitions back that it should have.
    UnreleasedPartitions,
    /// A later Kafka's.
    Unknown,
}

impl MemberState {
    fn from_number(number: i8) -> Self {
        match number {
            0 => Self::Stable,
            1 => Self::UnrevokedPartitions,
            2 => Self::UnreleasedPartitions,
            _ => Self::Unknown,
        }
    }

    fn number(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::UnrevokedPartitions => 1,
            Self::UnreleasedPartitions => 2,
            Self::Unknown => 127,
        }
    }
}

/// What a member that uses the classic protocol said of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicMetadata {
    pub(crate) session_timeout_ms: i32,
    /// The best first.
    pub(crate) protocols: Vec<ClassicProtocol>,
}

/// A member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: Str,
    /// The assignment epoch that it has come to; [`LEAVE_STATIC`] while a static member is away.
    pub(crate) epoch: i32,
    /// The one before: a member whose answer was lost still says this one.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) instance_id: Option<Str>,
    pub(crate) rack_id: Option<Str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) client_id: Str,
    pub(crate) client_host: Str,
    /// In ascending order, each once.
    pub(crate) topics: Box<[Str]>,
    /// A pattern of topics; empty or none: no pattern.
    pub(crate) regex: Option<Str>,
    pub(crate) assignor: Option<Str>,
    pub(crate) assigned: AssignedPartitions,
    pub(crate) pending_revocation: AssignedPartitions,
    /// It uses the classic protocol.
    pub(crate) classic: Option<Box<ClassicMetadata>>,
}

impl Member {
    /// A member of whom nothing is known.
    pub(crate) fn new(id: Str) -> Self {
        Self {
            id,
            epoch: 0,
            previous_epoch: -1,
            state: MemberState::Stable,
            instance_id: None,
            rack_id: None,
            rebalance_timeout_ms: -1,
            client_id: Str::empty(),
            client_host: Str::empty(),
            topics: Box::default(),
            regex: Some(Str::empty()),
            assignor: None,
            assigned: AssignedPartitions::default(),
            pending_revocation: AssignedPartitions::default(),
            classic: None,
        }
    }

    /// The pattern, if it has one.
    pub(crate) fn pattern(&self) -> Option<&Str> {
        self.regex.as_ref().filter(|regex| !regex.is_empty())
    }

    /// Whether it has what it should have at this assignment epoch.
    pub(crate) fn is_reconciled_to(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assignment_epoch
    }

    /// The next epoch; what it was becomes the previous one.
    pub(crate) fn move_to(&mut self, epoch: i32) {
        self.previous_epoch = self.epoch;
        self.epoch = epoch;
    }

    /// The classic strategies that it supports.
    pub(crate) fn classic_protocols(&self) -> &[ClassicProtocol] {
        self.classic.as_ref().map_or(&[], |classic| &classic.protocols)
    }

    /// Takes over what a record says of it.
    pub(super) fn apply_metadata(&mut self, value: &ConsumerGroupMemberMetadataValue) {
        let own = |text: &Option<Str>| text.as_ref().map(Str::detached);
        self.instance_id = own(&value.instance_id);
        self.rack_id = own(&value.rack_id);
        self.client_id = value.client_id.detached();
        self.client_host = value.client_host.detached();
        self.topics = sorted(value.subscribed_topic_names.iter().map(Str::detached).collect());
        self.regex = own(&value.subscribed_topic_regex);
        self.rebalance_timeout_ms = value.rebalance_timeout_ms;
        self.assignor = own(&value.server_assignor);
        self.classic = value.classic_member_metadata.as_ref().map(|classic| {
            let protocols = classic.supported_protocols.iter().map(|protocol| ClassicProtocol {
                name: protocol.name.detached(),
                metadata: Bytes::copy_from_slice(&protocol.metadata),
            });
            Box::new(ClassicMetadata {
                session_timeout_ms: classic.session_timeout_ms,
                protocols: protocols.collect(),
            })
        });
    }

    /// What [`Member::apply_metadata`] takes over.
    pub(super) fn to_metadata_value(&self) -> ConsumerGroupMemberMetadataValue {
        let classic = self.classic.as_ref().map(|classic| ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: classic
                .protocols
                .iter()
                .map(|protocol| RecordedProtocol {
                    name: protocol.name.clone(),
                    metadata: protocol.metadata.clone(),
                    ..RecordedProtocol::default()
                })
                .collect(),
            ..ClassicMemberMetadata::default()
        });
        ConsumerGroupMemberMetadataValue {
            instance_id: self.instance_id.clone(),
            rack_id: self.rack_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            subscribed_topic_names: self.topics.to_vec(),
            subscribed_topic_regex: self.regex.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: self.assignor.clone(),
            classic_member_metadata: classic,
            ..ConsumerGroupMemberMetadataValue::default()
        }
    }

    /// Takes over where a record says that its assignment stands.
    pub(super) fn apply_current_assignment(&mut self, value: &ConsumerGroupCurrentMemberAssignmentValue) {
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.state = MemberState::from_number(value.state);
        self.assigned = AssignedPartitions::from_record(&value.assigned_partitions, value.member_epoch);
        self.pending_revocation =
            AssignedPartitions::from_record(&value.partitions_pending_revocation, value.member_epoch);
    }

    /// What [`Member::apply_current_assignment`] takes over.
    pub(super) fn current_assignment(&self) -> ConsumerGroupCurrentMemberAssignmentValue {
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.number(),
            assigned_partitions: self.assigned.to_record(),
            partitions_pending_revocation: self.pending_revocation.to_record(),
            ..ConsumerGroupCurrentMemberAssignmentValue::default()
        }
    }
}
