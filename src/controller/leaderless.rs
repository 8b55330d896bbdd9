//! What the active controller knows of the partitions without a leader. It is not stored: brokers report again to a new
//! controller.
//!
//! A report counts only for its broker epoch and its leader epoch. Without a leader, a log changes in neither.

use std::collections::BTreeMap;

use klamm_metadata::{Image, MetadataRecord, PartitionRegistration, Topic};
use klamm_protocol::log_ends::ReplicaLog;
use klamm_types::{BrokerId, Uuid};

const CHECK_INTERVAL_MS: i64 = 1_000;

/// A partition without a leader, in one image.
#[derive(Clone, Copy)]
pub(super) struct Leaderless<'a> {
    pub(super) topic: &'a Topic,
    pub(super) index: i32,
    pub(super) registration: &'a PartitionRegistration,
}

impl<'a> Leaderless<'a> {
    pub(super) fn all(image: &'a Image) -> Vec<Self> {
        let mut found = Vec::new();
        for topic in image.topics().iter() {
            for (&index, registration) in &topic.partitions {
                if registration.leader_id() == BrokerId::NONE {
                    found.push(Self { topic, index, registration });
                }
            }
        }
        found
    }

    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic.name, self.index)
    }

    pub(super) fn key(&self) -> OutageKey {
        OutageKey { topic_id: self.topic.id, index: self.index, leader_epoch: self.registration.leader_epoch }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct OutageKey {
    pub(super) topic_id: Uuid,
    pub(super) index: i32,
    pub(super) leader_epoch: i32,
}

/// One leader epoch in which a partition has no leader.
#[derive(Clone, Debug, Default)]
pub(super) struct Outage {
    /// By broker ID and broker epoch.
    pub(super) reports: BTreeMap<(i32, i64), ReplicaLog>,
    /// Since when an election has been allowed, and has waited for reports.
    pub(super) waiting_since_ms: Option<i64>,
    /// Since when only a requested unclean election could choose a leader.
    pub(super) blocked_since_ms: Option<i64>,
    /// Whether the log has named the command for that.
    pub(super) is_logged: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct LeaderlessPartitions {
    outages: BTreeMap<OutageKey, Outage>,
    next_check_ms: Option<i64>,
}

impl LeaderlessPartitions {
    /// `None` while every partition has a leader.
    pub(super) fn next_check_ms(&self) -> Option<i64> {
        self.next_check_ms
    }

    /// Begins the checks if `records` take a partition's leader away.
    pub(super) fn watch(&mut self, records: &[MetadataRecord], now_ms: i64) {
        for record in records {
            if let MetadataRecord::PartitionChange(change) = record
                && BrokerId(change.leader) == BrokerId::NONE
            {
                self.next_check_ms.get_or_insert(now_ms + CHECK_INTERVAL_MS);
            }
        }
    }

    /// Forgets all outages but those of `current`, and schedules the next check.
    pub(super) fn keep_only(&mut self, current: &[Leaderless<'_>], now_ms: i64) {
        let mut earlier = std::mem::take(&mut self.outages);
        for partition in current {
            self.outages.extend(earlier.remove_entry(&partition.key()));
        }
        self.next_check_ms = if current.is_empty() { None } else { Some(now_ms + CHECK_INTERVAL_MS) };
    }

    pub(super) fn outage(&mut self, key: OutageKey) -> &mut Outage {
        self.outages.entry(key).or_default()
    }

    pub(super) fn report(&self, key: OutageKey, broker: i32, broker_epoch: i64) -> Option<ReplicaLog> {
        self.outages.get(&key)?.reports.get(&(broker, broker_epoch)).copied()
    }
}
