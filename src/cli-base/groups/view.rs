//! What is known of groups: facts, wherever they come from.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_types::TopicPartition;
use serde::{Serialize, Serializer};

/// One group in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GroupListing {
    pub group: String,
    /// `classic`, `consumer`, `share`, `streams`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Kafka's word: `Stable`, `Empty`, …
    pub state: String,
    /// What a classic group is for; empty where its offsets were committed by nobody's member.
    pub protocol_type: String,
    pub coordinator: Option<i32>,
}

/// One group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GroupView {
    pub group: String,
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub state: String,
    /// What partitions are shared out by.
    pub assignor: String,
    pub coordinator: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub assignment_epoch: Option<i32>,
    pub members: Vec<MemberView>,
}

/// One member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct MemberView {
    pub member: String,
    pub instance: Option<String>,
    pub client: String,
    pub host: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// In a group of type `consumer`: the protocol that this member speaks, and its epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i32>,
    pub topics: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub regex: Option<String>,
    pub assignment: BTreeMap<String, Vec<i32>>,
    /// Where it shall get to, where it is not there yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<BTreeMap<String, Vec<i32>>>,
}

/// How far a group is in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Progress {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// What is committed; of a share group, its start offset.
    pub current: Option<i64>,
    /// The log's first offset; unknown where the partition is gone.
    pub start: Option<i64>,
    /// The log's end.
    pub end: Option<i64>,
    /// What is there and not committed. Where nothing is committed, all that is there. Of a share group, what is not finished.
    pub lag: Option<i64>,
    /// Something failed, and the log's bounds may be unknown for that reason alone.
    #[serde(skip)]
    pub lookup_failed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<String>,
    /// The open transaction that a group waits for that has read all that is committed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<String>,
    pub member: Option<String>,
    pub client: Option<String>,
    pub host: Option<String>,
    /// How long the first record of the lag has waited, or why nobody knows; where that was asked for.
    #[serde(rename = "lag_seconds", serialize_with = "seconds", skip_serializing_if = "Option::is_none")]
    pub age: Option<Result<Duration, String>>,
}

fn seconds<S: Serializer>(age: &Option<Result<Duration, String>>, to: S) -> Result<S::Ok, S::Error> {
    let known = age.as_ref().and_then(|age| age.as_ref().ok());
    known.map(Duration::as_secs_f64).serialize(to)
}

impl GroupView {
    /// Whether somebody is in it, or may be about to be.
    pub fn is_active(&self) -> bool {
        !(self.state.eq_ignore_ascii_case("Empty") || self.state.eq_ignore_ascii_case("Dead"))
    }

    pub fn is_share(&self) -> bool {
        self.kind == "share"
    }

    /// Who has a partition; in a share group, the first of those who have.
    pub fn member_of(&self, partition: &TopicPartition) -> Option<&MemberView> {
        let has = |member: &&MemberView| {
            let of_topic = member.assignment.get(partition.topic.as_str());
            of_topic.is_some_and(|partitions| partitions.contains(&partition.partition))
        };
        self.members.iter().find(has)
    }

    /// Members in a few words, for a refusal.
    pub fn member_summary(&self) -> String {
        let name =
            |member: &MemberView| format!("{} at {}", member.client, member.host.trim_start_matches('/'));
        let mut names: Vec<String> = self.members.iter().map(name).collect();
        names.sort();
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
