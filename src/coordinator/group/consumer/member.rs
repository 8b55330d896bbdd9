//! A member of a consumer group: its metadata and the reconciliation state of its assignment.
//!
//! ```text
//!                    must revoke partitions
//!        STABLE ----------------------------------> UNREVOKED_PARTITIONS
//!         ^  |                                          |
//!         |  | others still own some of its partitions  | it revoked them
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// Fully reconciled at its epoch.
    Stable,
    /// It must revoke partitions.
    UnrevokedPartitions,
    /// It waits for other members to revoke partitions.
    UnreleasedPartitions,
    /// Written by a newer Kafka.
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

/// The metadata of a member that uses the classic protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClassicMetadata {
    pub(crate) session_timeout_ms: i32,
    /// In order of preference.
    pub(crate) protocols: Vec<ClassicProtocol>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: Str,
    /// The assignment epoch that it has reached; -2 while a static member is away.
    pub(crate) epoch: i32,
    /// A member whose last response was lost still sends this epoch.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) instance_id: Option<Str>,
    pub(crate) rack_id: Option<Str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) client_id: Str,
    pub(crate) client_host: Str,
    /// Sorted, without duplicates.
    pub(crate) topics: Box<[Str]>,
    /// Empty and `None` both mean no regex subscription.
    pub(crate) regex: Option<Str>,
    pub(crate) assignor: Option<Str>,
    pub(crate) assigned: AssignedPartitions,
    pub(crate) pending_revocation: AssignedPartitions,
    /// Set if it uses the classic protocol.
    pub(crate) classic: Option<Box<ClassicMetadata>>,
}

impl Member {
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

    pub(crate) fn pattern(&self) -> Option<&Str> {
        self.regex.as_ref().filter(|regex| !regex.is_empty())
    }

    pub(crate) fn is_reconciled_to(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assignment_epoch
    }

    pub(crate) fn move_to(&mut self, epoch: i32) {
        self.previous_epoch = self.epoch;
        self.epoch = epoch;
    }

    pub(crate) fn classic_protocols(&self) -> &[ClassicProtocol] {
        self.classic.as_ref().map_or(&[], |classic| &classic.protocols)
    }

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

    pub(super) fn apply_current_assignment(&mut self, value: &ConsumerGroupCurrentMemberAssignmentValue) {
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.state = MemberState::from_number(value.state);
        self.assigned = AssignedPartitions::from_record(&value.assigned_partitions, value.member_epoch);
        self.pending_revocation =
            AssignedPartitions::from_record(&value.partitions_pending_revocation, value.member_epoch);
    }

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
