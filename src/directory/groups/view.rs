//! Descriptions of groups, independent of whether they come from a cluster or a log directory.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_protocol::Str;
use klamm_types::{Collect as _, Order as _, TopicPartition};
use serde::{Serialize, Serializer};

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GroupListing {
    pub group: String,
    /// `classic`, `consumer`, `share`, `streams`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Kafka's name for the state: `Stable`, `Empty`, …
    pub state: String,
    /// The protocol type of a classic group; empty if its offsets were committed without group membership.
    pub protocol_type: String,
    pub coordinator: Option<i32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GroupView {
    pub group: String,
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub state: String,
    pub assignor: String,
    pub coordinator: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub assignment_epoch: Option<i32>,
    pub members: Vec<MemberView>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct MemberView {
    pub member: String,
    pub instance: Option<String>,
    pub client: String,
    pub host: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// In a group of type `consumer`, the rebalance protocol that this member uses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i32>,
    pub topics: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub regex: Option<String>,
    pub assignment: BTreeMap<String, Vec<i32>>,
    /// The target assignment, if the member has not yet reached it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<BTreeMap<String, Vec<i32>>>,
    /// In a streams group, where `assignment` has the partitions that the active tasks read.
    #[serde(flatten)]
    pub streams: Option<StreamsMember>,
}

/// Partition numbers by subtopology id.
pub type Tasks = BTreeMap<String, Vec<i32>>;

/// The source and repartition topics that each subtopology reads.
#[derive(Debug, Clone, Default)]
pub struct Inputs(BTreeMap<String, Vec<String>>);

impl Inputs {
    pub fn add<'a>(&mut self, subtopology: &str, topics: impl Iterator<Item = &'a Str>) {
        self.0.insert(subtopology.to_owned(), topics.map(ToString::to_string).collect());
    }

    pub fn topics(&self) -> Vec<String> {
        self.0.values().flatten().cloned().collect_set().into_iter().collect()
    }

    /// The partitions that these tasks read: task `0_3` reads partition 3 of each input of subtopology 0.
    pub fn partitions_of(&self, tasks: &Tasks) -> BTreeMap<String, Vec<i32>> {
        let mut partitions = BTreeMap::new();
        for (subtopology, numbers) in tasks.iter().filter(|(_, numbers)| !numbers.is_empty()) {
            for topic in self.0.get(subtopology).into_iter().flatten() {
                partitions.insert(topic.clone(), numbers.clone());
            }
        }
        partitions
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct StreamsMember {
    /// The threads of one instance of the application share this id.
    pub process: String,
    /// The instance's `application.server`.
    pub endpoint: Option<String>,
    pub active_tasks: Tasks,
    pub standby_tasks: Tasks,
    pub warmup_tasks: Tasks,
}

/// A group's position in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Progress {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// The committed offset; for a share group, the start offset.
    pub current: Option<i64>,
    /// The log start offset; `None` if the partition no longer exists.
    pub start: Option<i64>,
    pub end: Option<i64>,
    /// Records after the committed offset, or all records if nothing is committed. For a share group, the unfinished
    /// records.
    pub lag: Option<i64>,
    /// A request failed, which may be the only reason why `start` and `end` are unknown.
    #[serde(skip)]
    pub lookup_failed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<String>,
    /// The open transaction that blocks the group at the last stable offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<String>,
    pub member: Option<String>,
    pub client: Option<String>,
    pub host: Option<String>,
    /// The time lag, or why it is unknown; `None` if it was not requested.
    #[serde(rename = "lag_seconds", serialize_with = "seconds", skip_serializing_if = "Option::is_none")]
    pub age: Option<Result<Duration, String>>,
}

fn seconds<S: Serializer>(age: &Option<Result<Duration, String>>, to: S) -> Result<S::Ok, S::Error> {
    let known = age.as_ref().and_then(|age| age.as_ref().ok());
    known.map(Duration::as_secs_f64).serialize(to)
}

impl GroupView {
    /// Whether the group has members, or is rebalancing.
    pub fn is_active(&self) -> bool {
        !(self.state.eq_ignore_ascii_case("Empty") || self.state.eq_ignore_ascii_case("Dead"))
    }

    pub fn is_share(&self) -> bool {
        self.kind == "share"
    }

    /// The member that is assigned `partition`; in a share group, the first one.
    pub fn member_of(&self, partition: &TopicPartition) -> Option<&MemberView> {
        let has = |member: &&MemberView| {
            let of_topic = member.assignment.get(partition.topic.as_str());
            of_topic.is_some_and(|partitions| partitions.contains(&partition.partition))
        };
        self.members.iter().find(has)
    }

    /// A short list of the members, for error messages.
    pub fn member_summary(&self) -> String {
        let name =
            |member: &MemberView| format!("{} at {}", member.client, member.host.trim_start_matches('/'));
        let mut names: Vec<String> = self.members.iter().map(name).collect();
        names.order();
        names.dedup();
        let more = names.len().saturating_sub(3);
        names.truncate(3);
        if more > 0 {
            names.push(format!("{more} more"));
        }
        names.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_member_list_is_abbreviated() {
        let member = |client: &str| MemberView {
            client: client.to_owned(),
            host: "/10.0.0.1".to_owned(),
            ..Default::default()
        };
        let group = GroupView {
            group: "g".to_owned(),
            kind: "classic",
            state: "Stable".to_owned(),
            assignor: String::new(),
            coordinator: None,
            epoch: None,
            assignment_epoch: None,
            members: ["e", "a", "b", "b", "c", "d"].map(member).to_vec(),
        };
        assert!(group.is_active());
        assert_eq!(group.member_summary(), "a at 10.0.0.1, b at 10.0.0.1, c at 10.0.0.1, 2 more");
    }
}
