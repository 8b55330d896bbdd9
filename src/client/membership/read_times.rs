//! When a group has last read a partition. OffsetFetch does not return the time of a commit, so it is in the commit's metadata.

use std::collections::BTreeMap;

use klamm_types::{TopicName, TopicPartition};

use super::{Committed, Group};
use crate::IsolationLevel;

/// The timestamp that asks ListOffsets for a log's end.
const LATEST: i64 = -1;
const PREFIX: &str = "klamm.read.ms=";

impl Committed {
    /// When the group has last moved in the partition, or was at its end. Other clients and `groups reset` store none.
    pub fn read_time_ms(&self) -> Option<i64> {
        self.metadata.strip_prefix(PREFIX)?.parse().ok()
    }
}

impl Group {
    /// From now on, the commits of this handle and its clones for `topic` have a [read time](Committed::read_time_ms).
    pub fn store_read_times(&self, topic: &TopicName) {
        self.commits.timed_topics.lock().insert(topic.clone());
    }

    /// `offsets` with the current time as the read time, in the topics that store one.
    pub fn with_read_times(
        &self,
        mut offsets: BTreeMap<TopicPartition, Committed>,
    ) -> BTreeMap<TopicPartition, Committed> {
        let topics = self.commits.timed_topics.lock();
        for (partition, committed) in &mut offsets {
            if topics.contains(&partition.topic) {
                committed.metadata = self.read_now();
            }
        }
        offsets
    }

    /// Updates the read times of the offsets that have nothing left to read. A group that is behind and does not move is paused.
    pub(super) async fn renew_read_times(&self, offsets: &mut BTreeMap<TopicPartition, Committed>) {
        let mut timed = Vec::new();
        for (partition, committed) in &*offsets {
            if committed.read_time_ms().is_some() {
                timed.push(partition.clone());
            }
        }
        if timed.is_empty() {
            return;
        }
        let now = self.read_now();
        for (partition, found) in
            self.cluster().offsets_at(&timed, LATEST, IsolationLevel::ReadCommitted).await
        {
            if let Some(end) = found.ok().and_then(|found| found.offset)
                && let Some(committed) = offsets.get_mut(&partition)
                && committed.offset >= end.0
            {
                committed.metadata.clone_from(&now);
            }
        }
    }

    fn read_now(&self) -> String {
        format!("{PREFIX}{}", self.cluster().clock().now_ms())
    }
}
