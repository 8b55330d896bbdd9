//! Which gaps between segments compaction can explain: those in the part of a log that a cleaner has been through.

use klamm_record::{BatchHeader, NO_TIMESTAMP};
use klamm_types::{Offset, TopicPartition};

use super::context::State;
use super::facts::{Facts, Known};
use super::finding::Severity;

/// What a log directory and its metadata log say about the compaction of one partition.
#[derive(Debug, Clone, Copy)]
pub struct Compaction {
    /// The topic is compacted, or was once; `None` where nothing says.
    pub is_compacted: Option<bool>,
    cleaned_to: Offset,
    /// How bad a gap is that lies behind that.
    beyond: Option<Severity>,
}

impl Compaction {
    /// Of `partition` in the directory of `facts`.
    #[must_use]
    pub fn of(partition: Option<&TopicPartition>, facts: Option<&Facts>, known: Option<&Known>) -> Self {
        let cleaned = facts.and_then(|facts| facts.cleaned.as_ref()?.get(partition?).copied());
        let policy = known.and_then(|known| Some(known.topic(partition?)?.is_compacted));
        let is_compacted = if cleaned.is_some() || partition.is_some_and(is_compacted_by_kafka) {
            Some(true)
        } else {
            policy
        };
        // A follower takes over its leader's gaps, whatever its own cleaner has done.
        let is_alone = known.is_some_and(|known| known.brokers.len() == 1);
        let beyond = match facts.map(Facts::state) {
            _ if is_compacted != Some(true) => Some(Severity::Damage),
            Some(State::Clean) if is_alone => Some(Severity::Damage),
            // The cleaner's checkpoint is written after its segments.
            Some(State::Unclean) if is_alone => Some(Severity::Note),
            _ => None,
        };
        Self { is_compacted, cleaned_to: cleaned.unwrap_or(Offset::ZERO), beyond }
    }

    /// The same for a log in which a cleaning has left its files: it may have stopped anywhere.
    pub(super) fn interrupted(self) -> Self {
        Self { is_compacted: Some(true), beyond: None, ..self }
    }

    /// How bad a gap is that ends before `end`; `None` where compaction explains it. `traces_to` is where the last
    /// segment ends that shows traces of a cleaning.
    #[must_use]
    pub fn judge(&self, end: Offset, traces_to: Offset) -> Option<Severity> {
        self.beyond.filter(|_| end > self.cleaned_to.max(traces_to))
    }

    /// Whether a cleaner has written this batch. The empty batches of a repair have no timestamp.
    #[must_use]
    pub fn shows_in(header: &BatchHeader) -> bool {
        let is_of_repair = header.record_count == 0 && header.max_timestamp_ms == NO_TIMESTAMP;
        (header.record_count <= header.last_offset_delta && !is_of_repair)
            || header.delete_horizon_ms().is_some()
    }
}

/// Kafka compacts these whatever its configuration says.
fn is_compacted_by_kafka(partition: &TopicPartition) -> bool {
    matches!(partition.topic.as_str(), "__consumer_offsets" | "__transaction_state" | "__share_group_state")
}
