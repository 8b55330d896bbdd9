//! A partition, how far it was read, and in which topic that was: the name may be another topic's by now.

use std::sync::Arc;
use std::time::Duration;

use klamm_types::{BrokerId, Uuid};

use super::Assignment;
use super::epoch_history::EpochHistory;
use crate::error::ClientError;

/// So many failures in a row, and it is no lagging broker that names an older epoch than before.
const STALE_METADATA_MAX: u32 = 5;

/// A partition and how far it was read.
#[derive(Debug, Clone)]
pub(super) struct PartitionState {
    pub(super) assignment: Assignment,
    pub(super) topic: Arc<str>,
    /// The topic that the position counts in; zero where the cluster gives none (before Kafka 2.8), or not yet known.
    pub(super) topic_id: Uuid,
    /// Topics that had the name before. Who still speaks of one of them is behind the times.
    pub(super) previous_ids: Vec<Uuid>,
    pub(super) position: i64,
    /// The leader epochs of what was read, each with where it began.
    pub(super) history: EpochHistory,
    /// The newest epoch that the metadata had: another leader, or one that knows of a newer one, refuses.
    pub(super) leader_epoch: i32,
    /// The replica in the same rack that the leader has named, and until when it is read from (KIP-392).
    pub(super) preferred_replica: Option<(BrokerId, Duration)>,
    /// Failures in a row.
    pub(super) failures: u32,
    /// What the last one was.
    pub(super) last_failure: Option<ClientError>,
    /// Whether the cluster has ever had the partition.
    pub(super) was_found: bool,
    /// Since when there is no such partition.
    pub(super) missing_since: Option<Duration>,
    /// The caller was told that it is not read for now.
    pub(super) is_delayed: bool,
    /// It is read from the first offset there is, until something came: `auto.offset.reset` has no say in it.
    pub(super) resets_to_earliest: bool,
    /// Answers in a row that had no records where there should be some, and since when.
    pub(super) empty_fetches: u32,
    pub(super) empty_since: Duration,
    /// How much is asked for: more than the option says where a batch alone is larger.
    pub(super) bytes_max: i32,
    /// Answers in a row that had only part of a batch.
    pub(super) partial_responses: u32,
}

/// What a topic of the same name is to what was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicMatch {
    Same,
    /// The old one was deleted and this one made since.
    Recreated,
    /// The one before: whoever said so has not heard of the new one yet.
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
            failures: 0,
            last_failure: None,
            missing_since: None,
            is_delayed: false,
            resets_to_earliest: false,
            empty_fetches: 0,
            empty_since: Duration::ZERO,
            bytes_max,
            partial_responses: 0,
        }
    }

    /// Whether everything up to the end is passed.
    pub(super) fn is_at_end(&self) -> bool {
        self.assignment.end.is_some_and(|end| self.position >= end)
    }

    /// Whether nothing is to be asked. A position beyond the end is: the log may never have reached there.
    pub(super) fn is_read(&self) -> bool {
        self.assignment.end == Some(self.position)
    }

    /// Whether the topic that now has the name is the one that was read. Where topics have no ids that can only be told
    /// after it was missing, or where its leaders' epochs count from the beginning again.
    pub(super) fn match_topic(&self, topic_id: Uuid, leader_epoch: i32) -> TopicMatch {
        if !topic_id.is_zero() && !self.topic_id.is_zero() {
            return match self.previous_ids.contains(&topic_id) {
                true => TopicMatch::Previous,
                false if topic_id == self.topic_id => TopicMatch::Same,
                false => TopicMatch::Recreated,
            };
        }
        let is_back = self.missing_since.is_some() && self.was_found && leader_epoch <= self.leader_epoch;
        let has_epoch_restarted = leader_epoch < self.leader_epoch && self.failures >= STALE_METADATA_MAX;
        if is_back || has_epoch_restarted { TopicMatch::Recreated } else { TopicMatch::Same }
    }

    /// The topic is as the cluster says now.
    pub(super) fn found(&mut self, topic_id: Uuid, leader_epoch: i32) {
        if !topic_id.is_zero() {
            self.topic_id = topic_id;
        }
        self.leader_epoch = self.leader_epoch.max(leader_epoch);
        (self.was_found, self.missing_since) = (true, None);
    }

    /// From now on another topic of the same name is read, from its beginning.
    pub(super) fn restart_for_new_topic(&mut self) {
        if !self.topic_id.is_zero() {
            self.previous_ids.push(self.topic_id);
        }
        (self.topic_id, self.leader_epoch) = (Uuid::ZERO, -1);
        (self.position, self.history) = (0, EpochHistory::default());
        (self.preferred_replica, self.failures, self.last_failure) = (None, 0, None);
        (self.empty_fetches, self.resets_to_earliest) = (0, true);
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
        (state.failures, state.missing_since) = (1, Some(Duration::ZERO));
        assert_eq!(
            state.match_topic(Uuid::ZERO, 4),
            TopicMatch::Same,
            "a broker that has just started lacked it"
        );
        assert_eq!(state.match_topic(Uuid::ZERO, 0), TopicMatch::Recreated);
    }
}
