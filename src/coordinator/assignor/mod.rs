//! Server-side partition assignors. The previous assignment is part of the input, so that a partition moves only if it
//! must. The results match Kafka's: every subscribed partition has exactly one owner, which subscribes to it. Only in a
//! share group (`simple`) may it have several.
//!
//! Where Kafka's result depends on hash table order, members and topics are processed in id order, so the result is
//! deterministic.

mod heterogeneous;
mod partitions;
mod range;
pub(crate) mod simple;
mod uniform;

use std::collections::BTreeMap;
use std::rc::Rc;

use klamm_types::Uuid;
pub use partitions::Partitions;
use thiserror::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignor {
    /// As many partitions for each member, give or take one, moving as few as possible.
    Uniform,
    /// Consecutive partitions of each topic, in the order of members, so that topics are co-partitioned.
    Range,
}

impl Assignor {
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The target assignment. A member that is absent from the result owns nothing.
    pub fn assign<'a>(self, group: &GroupSpec<'a>) -> Result<BTreeMap<&'a str, Partitions>, AssignorError> {
        if let Some(id) = group.unknown_topic() {
            return Err(AssignorError::UnknownTopic(id));
        }
        if group.members.is_empty() {
            return Ok(BTreeMap::new());
        }
        match self {
            Self::Range => Ok(range::assign(group)),
            Self::Uniform if group.homogeneous => uniform::assign(group),
            Self::Uniform => Ok(heterogeneous::assign(group)),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AssignorError {
    #[error("a member is subscribed to topic {0}, which does not exist")]
    UnknownTopic(Uuid),
    #[error("some partitions were left unassigned")]
    LeftOver,
}

#[derive(Debug, Clone)]
pub struct Subscriber<'a> {
    /// The id of a static member.
    pub instance_id: Option<&'a str>,
    /// The topics that it subscribes to, by id, each once.
    pub topics: Rc<[Uuid]>,
    /// Its previous target assignment.
    pub assigned: &'a Partitions,
}

#[derive(Debug, Clone, Default)]
pub struct GroupSpec<'a> {
    pub members: BTreeMap<&'a str, Subscriber<'a>>,
    /// Whether all of them subscribe to the same topics.
    pub homogeneous: bool,
    pub partition_counts: BTreeMap<Uuid, i32>,
}

impl GroupSpec<'_> {
    fn unknown_topic(&self) -> Option<Uuid> {
        let topics = self.members.values().flat_map(|member| member.topics.iter().copied());
        topics.into_iter().find(|id| !self.partition_counts.contains_key(id))
    }

    fn partition_count(&self, topic: Uuid) -> i32 {
        self.partition_counts.get(&topic).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests;
