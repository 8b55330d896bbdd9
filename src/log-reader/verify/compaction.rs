//! Decides which gaps between segments compaction can explain: those in the part of a log that has been cleaned.

use klamm_record::{BatchHeader, NO_TIMESTAMP};
use klamm_types::{Offset, TopicPartition};

use super::context::State;
use super::finding::Severity;
use super::info::{DirectoryInfo, KnownMetadata};

/// What the log directory and the metadata log show about the compaction of a partition.
#[derive(Debug, Clone, Copy)]
pub struct Compaction {
    /// Whether the topic is or was compacted; `None` if unknown.
    pub is_compacted: Option<bool>,
    cleaned_to: Offset,
    /// The severity of a gap after `cleaned_to`.
    beyond: Option<Severity>,
}

impl Compaction {
    #[must_use]
    pub fn of(
        partition: Option<&TopicPartition>,
        info: Option<&DirectoryInfo>,
        known: Option<&KnownMetadata>,
    ) -> Self {
        let cleaned = info.and_then(|info| info.cleaned.as_ref()?.get(partition?).copied());
        let policy = known.and_then(|known| Some(known.topic(partition?)?.is_compacted));
        let is_compacted = if cleaned.is_some() || partition.is_some_and(is_compacted_by_kafka) {
            Some(true)
        } else {
            policy
        };
        // A follower replicates its leader's gaps, regardless of its own cleaner's progress.
        let is_alone = known.is_some_and(|known| known.brokers.len() == 1);
        let beyond = match info.map(DirectoryInfo::state) {
            _ if is_compacted != Some(true) => Some(Severity::Damage),
            Some(State::Clean) if is_alone => Some(Severity::Damage),
            // The cleaner's checkpoint is written after its segments.
            Some(State::Unclean) if is_alone => Some(Severity::Note),
            _ => None,
        };
        Self { is_compacted, cleaned_to: cleaned.unwrap_or(Offset::ZERO), beyond }
    }

    /// For a log with leftover cleaner files: the cleaning may have stopped anywhere.
    pub(super) fn interrupted(self) -> Self {
        Self { is_compacted: Some(true), beyond: None, ..self }
    }

    /// The severity of a gap that ends before `end`; `None` if compaction explains it. `traces_to` is the end of the
    /// last segment with signs of cleaning.
    #[must_use]
    pub fn judge(&self, end: Offset, traces_to: Offset) -> Option<Severity> {
        self.beyond.filter(|_| end > self.cleaned_to.max(traces_to))
    }

    /// Whether a cleaner wrote this batch. The empty batches from a repair have no timestamp.
    #[must_use]
    pub fn shows_in(header: &BatchHeader) -> bool {
        let is_of_repair = header.record_count == 0 && header.max_timestamp_ms == NO_TIMESTAMP;
        (header.record_count <= header.last_offset_delta && !is_of_repair)
            || header.delete_horizon_ms().is_some()
    }
}

/// Kafka compacts these topics regardless of its configuration.
fn is_compacted_by_kafka(partition: &TopicPartition) -> bool {
    matches!(partition.topic.as_str(), "__consumer_offsets" | "__transaction_state" | "__share_group_state")
}
