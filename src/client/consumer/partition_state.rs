//! The fetch state of one partition, including the identity of its topic, which can be recreated under the same name.

use std::sync::Arc;
use std::time::Duration;

use klamm_types::{BrokerId, Uuid};

use super::Assignment;
use super::epoch_history::EpochHistory;
use super::recent::RecentBatches;
use super::transaction_wait::TransactionWait;
use crate::empty_fetch::EmptyFetches;
use crate::error::ClientError;

/// After this many consecutive failures, a lower leader epoch is no longer attributed to stale metadata.
const STALE_METADATA_MAX: u32 = 5;

#[derive(Debug, Clone)]
pub(super) struct PartitionState {
    pub(super) assignment: Assignment,
    pub(super) topic: Arc<str>,
    /// The topic that the position belongs to; zero if not yet known, or before Kafka 2.8.
    pub(super) topic_id: Uuid,
    /// Earlier topics with this name. Metadata that mentions one of them is stale.
    pub(super) previous_ids: Vec<Uuid>,
    pub(super) position: i64,
    /// The leader epochs of the records read.
    pub(super) history: EpochHistory,
    /// The highest leader epoch seen in metadata, sent as the current leader epoch for fencing.
    pub(super) leader_epoch: i32,
    /// The preferred read replica, and when the preference expires (KIP-392).
    pub(super) preferred_replica: Option<(BrokerId, Duration)>,
    /// The leader epoch in which the log was last checked for a truncation, if Fetch does not do that.
    pub(super) checked_epoch: i32,
    /// Kept only if Fetch does not report a truncation.
    pub(super) recent: Option<RecentBatches>,
    /// The log may have changed since `recent` was read.
    pub(super) is_rerouted: bool,
    /// Consecutive failures, and when the first of those attempts began.
    pub(super) failures: u32,
    pub(super) failing_since: Option<Duration>,
    pub(super) last_failure: Option<ClientError>,
    /// Whether there was a failure since the last data.
    pub(super) has_failed: bool,
    /// Since when the broker cannot read the position from its tier.
    pub(super) tier_failed_at: Option<Duration>,
    /// Whether the partition has ever appeared in metadata.
    pub(super) was_found: bool,
    /// When the partition disappeared from metadata.
    pub(super) missing_since: Option<Duration>,
    /// Whether the current delay has been reported.
    pub(super) is_delayed: bool,
    /// Until data arrives from a recreated topic, an offset reset goes to the earliest offset regardless of
    /// `auto.offset.reset`.
    pub(super) resets_to_earliest: bool,
    /// Those below the end offset.
    pub(super) empty_fetches: EmptyFetches,
    /// Whether the log has reached the assignment's end, which may also lie in the future.
    pub(super) has_seen_end: bool,
    /// Since when a quota keeps the partition out of every response.
    pub(super) throttled_since: Option<Duration>,
    /// The fetch size, raised above the configured one if a single batch is larger.
    pub(super) bytes_max: i32,
    /// Consecutive responses that contained only part of a batch.
    pub(super) partial_responses: u32,
    pub(super) transaction_wait: TransactionWait,
}

/// How a topic in the metadata relates to the one being read under the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicMatch {
    Same,
    Recreated,
    /// An earlier topic with this name: the metadata is stale.
    Previous,
}

impl PartitionState {
    pub(super) fn new(assignment: Assignment, bytes_max: i32) -> Self {
        Self {
            topic: assignment.partition.topic.as_str().into(),
            topic_id: assignment.topic_id,
            was_found: !assignment.topic_id.is_zero(),
            previous_ids: Vec::new(),
            position: assignment.start,
            history: EpochHistory::from(&assignment),
            leader_epoch: -1,
            preferred_replica: None,
            assignment,
            checked_epoch: -1,
            recent: None,
            is_rerouted: false,
            failures: 0,
            failing_since: None,
            last_failure: None,
            has_failed: false,
            tier_failed_at: None,
            missing_since: None,
            is_delayed: false,
            resets_to_earliest: false,
            empty_fetches: EmptyFetches::default(),
            has_seen_end: false,
            throttled_since: None,
            bytes_max,
            partial_responses: 0,
            transaction_wait: TransactionWait::default(),
        }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.assignment.end.is_some_and(|end| self.position >= end)
    }

    /// Whether there is nothing to fetch. A position beyond the end is still fetched, to find out if it is out of
    /// range.
    pub(super) fn is_read(&self) -> bool {
        self.assignment.end == Some(self.position)
    }

    /// Compares a topic in the metadata with the one being read. Without topic ids, a recreation is detected only if
    /// the topic was missing for a while or its leader epoch went back.
    pub(super) fn match_topic(&self, topic_id: Uuid, leader_epoch: i32) -> TopicMatch {
        if !topic_id.is_zero() && !self.topic_id.is_zero() {
            return if self.previous_ids.contains(&topic_id) {
                TopicMatch::Previous
            } else if topic_id == self.topic_id {
                TopicMatch::Same
            } else {
                TopicMatch::Recreated
            };
        }
        let is_back = self.missing_since.is_some() && self.was_found && leader_epoch <= self.leader_epoch;
        let has_epoch_restarted = leader_epoch < self.leader_epoch && self.failures >= STALE_METADATA_MAX;
        if is_back || has_epoch_restarted { TopicMatch::Recreated } else { TopicMatch::Same }
    }

    /// A response without an error ends the failures, except an empty one from a broker that is asking its tier again.
    pub(super) fn note_response(&mut self, has_records: bool) {
        self.has_failed |= self.failures > 0;
        if has_records || self.tier_failed_at.is_none() {
            self.failures = 0;
            self.failing_since = None;
            self.is_delayed = false;
            self.tier_failed_at = None;
        }
        self.throttled_since = None;
    }

    /// `began` is when the attempt did.
    pub(super) fn note_failure(&mut self, error: &ClientError, began: Duration) {
        self.failures += 1;
        self.failing_since.get_or_insert(began);
        self.last_failure = Some(error.clone());
    }

    /// Updates the state from current metadata.
    pub(super) fn found(&mut self, topic_id: Uuid, leader_epoch: i32) {
        if !topic_id.is_zero() {
            self.topic_id = topic_id;
        }
        self.leader_epoch = self.leader_epoch.max(leader_epoch);
        self.was_found = true;
        self.missing_since = None;
    }

    /// Switches to a recreated topic, at offset 0.
    pub(super) fn restart_for_new_topic(&mut self) {
        if !self.topic_id.is_zero() {
            self.previous_ids.push(self.topic_id);
        }
        self.topic_id = Uuid::ZERO;
        self.leader_epoch = -1;
        self.position = 0;
        self.history = EpochHistory::default();
        self.preferred_replica = None;
        self.checked_epoch = -1;
        self.recent = None;
        self.failures = 0;
        self.failing_since = None;
        self.last_failure = None;
        self.tier_failed_at = None;
        self.empty_fetches = EmptyFetches::default();
        self.resets_to_earliest = true;
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::{TopicName, TopicPartition};

    use super::*;

    const OLD: Uuid = Uuid([1; 16]);
    const NEW: Uuid = Uuid([2; 16]);

    fn state() -> PartitionState {
        let partition = TopicPartition::new(TopicName::new("t").unwrap(), 0);
        let assignment =
            Assignment { partition, topic_id: Uuid::ZERO, start: 5, start_epoch: None, end: None };
        PartitionState::new(assignment, 1)
    }

    #[test]
    fn by_its_id_a_topic_is_known_whatever_its_epoch_and_no_former_one_is_taken_for_new() {
        let mut state = state();
        assert_eq!(state.match_topic(OLD, 3), TopicMatch::Same);
        state.found(OLD, 3);
        assert_eq!(
            (state.match_topic(OLD, 0), state.match_topic(NEW, 9)),
            (TopicMatch::Same, TopicMatch::Recreated)
        );
        state.restart_for_new_topic();
        state.found(NEW, 0);
        assert_eq!((state.position, state.match_topic(OLD, 3)), (0, TopicMatch::Previous));
    }

    #[test]
    fn without_ids_a_topic_is_another_once_it_was_missing_or_its_epochs_begin_again() {
        let mut state = state();
        state.found(Uuid::ZERO, 3);
        assert_eq!(state.match_topic(Uuid::ZERO, 2), TopicMatch::Same, "a broker that lags says so, too");
        state.failures = STALE_METADATA_MAX;
        assert_eq!(state.match_topic(Uuid::ZERO, 2), TopicMatch::Recreated);
        state.failures = 1;
        state.missing_since = Some(Duration::ZERO);
        assert_eq!(
            state.match_topic(Uuid::ZERO, 4),
            TopicMatch::Same,
            "a broker that has just started lacked it"
        );
        assert_eq!(state.match_topic(Uuid::ZERO, 0), TopicMatch::Recreated);
    }
}
