//! A shard's groups, of any type, and the queries that all types support.

mod admin;
mod classic;
mod consumer;
mod counts;
mod heartbeats;
mod memory;
mod metadata_hash;
pub(crate) mod offsets;
mod share;
pub(crate) mod state;
mod streams;

use std::collections::HashMap;

pub use classic::{ClassicGroup, ClassicMember, ClassicProtocol, ClassicState, InitialDelay};
pub(super) use classic::{Join, join_error, sync_error};
pub use consumer::ConsumerGroup;
use klamm_protocol::Str;
use offsets::Offsets;
pub use share::ShareGroup;
pub use streams::{MISSING_INTERNAL_TOPICS, StreamsGroup, summarize};

/// A shard's groups and offsets.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) groups: HashMap<Str, Group>,
    pub(crate) offsets: Offsets,
    /// The highest epoch of a deleted share group. New groups start above it, which fences a partition leader that
    /// still has the state of a deleted group with the same id.
    pub(crate) deleted_share_epoch: i32,
}

/// Boxed, so that a group that only commits offsets stays small.
#[derive(Debug)]
pub enum Group {
    /// The group leader assigns.
    Classic(Box<ClassicGroup>),
    /// The coordinator assigns.
    Consumer(Box<ConsumerGroup>),
    /// Members consume partitions cooperatively.
    Share(Box<ShareGroup>),
    /// The coordinator assigns the tasks of a Kafka Streams application.
    Streams(Box<StreamsGroup>),
}

/// The type of a group, as ListGroups names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupType {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl GroupType {
    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

impl Group {
    pub fn group_type(&self) -> GroupType {
        match self {
            Self::Classic(_) => GroupType::Classic,
            Self::Consumer(_) => GroupType::Consumer,
            Self::Share(_) => GroupType::Share,
            Self::Streams(_) => GroupType::Streams,
        }
    }

    pub fn state_name(&self) -> &'static str {
        match self {
            Self::Classic(group) => group.state.name(),
            Self::Consumer(group) => group.state_name(),
            Self::Share(group) => group.state_name(),
            Self::Streams(group) => group.state_name(),
        }
    }

    pub fn protocol_type(&self) -> Str {
        match self {
            Self::Classic(group) => group.protocol_type.clone().unwrap_or_default(),
            Self::Consumer(_) => Str::from_static("consumer"),
            Self::Share(_) => Str::from_static("share"),
            Self::Streams(_) => Str::from_static("streams"),
        }
    }

    /// Offsets of a subscribed topic neither expire nor can be deleted.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed_to(topic),
            Self::Consumer(group) => group.is_subscribed_to(topic),
            Self::Share(group) => group.is_subscribed_to(topic),
            Self::Streams(group) => group.is_subscribed_to(topic),
        }
    }
}
