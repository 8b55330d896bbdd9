//! The leader epochs of the records consumed, used to find where a truncated log diverges (KIP-320).

use super::Assignment;

/// The number of epochs to remember. Older records are assumed never to be truncated.
const EPOCHS_MAX: usize = 64;

/// Epochs in ascending order, each with the first offset read in it.
#[derive(Debug, Clone, Default)]
pub(super) struct EpochHistory {
    epochs: Vec<(i32, i64)>,
    /// The position never rewinds below this offset.
    floor: i64,
    /// The position and the leader's answer at the last rewind.
    last_rewind: Option<(i64, (i32, i64))>,
}

impl EpochHistory {
    /// The epoch of the last record, or -1 if unknown.
    pub(super) fn last_epoch(&self) -> i32 {
        self.epochs.last().map_or(-1, |(epoch, _)| *epoch)
    }

    /// Records that `offset` was read in `epoch`.
    pub(super) fn read(&mut self, offset: i64, epoch: i32) {
        if self.last_epoch() != epoch {
            self.epochs.push((epoch, offset));
            if self.epochs.len() > EPOCHS_MAX {
                self.epochs.remove(0);
            }
        }
    }

    /// Clears the history after an offset reset.
    pub(super) fn forget(&mut self) {
        self.epochs.clear();
    }

    /// The offset to resume from after the leader reports a diverging epoch: its log matches ours at most up to offset
    /// `end` of `epoch`. The remaining history is kept, because the next response may diverge earlier still. This
    /// terminates, since each step drops an epoch or lowers the position.
    pub(super) fn rewind(&mut self, position: i64, (epoch, end): (i32, i64)) -> i64 {
        // The leader has sent the same records again, so its epochs are wrong, and its log was not truncated.
        if self.last_rewind.replace((position, (epoch, end))) == Some((position, (epoch, end))) {
            self.forget();
            self.floor = position;
            return position;
        }
        let later = self.epochs.iter().find(|(own, _)| *own > epoch).map_or(position, |(_, first)| *first);
        let to = end.min(later).max(self.floor).min(position);
        self.epochs.retain(|(own, first)| *own <= epoch && *first < to);
        to
    }
}

impl From<&Assignment> for EpochHistory {
    /// Without a committed epoch, the caller chose the start offset and does not want earlier records.
    fn from(assignment: &Assignment) -> Self {
        match assignment.start_epoch {
            Some(epoch) => Self { epochs: vec![(epoch, assignment.start)], floor: 0, last_rewind: None },
            None => Self { epochs: Vec::new(), floor: assignment.start, last_rewind: None },
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::{TopicName, TopicPartition};

    use super::*;

    fn history(start: i64, start_epoch: Option<i32>) -> EpochHistory {
        let partition = TopicPartition::new(TopicName::new("t").unwrap(), 0);
        let topic_id = klamm_types::Uuid::ZERO;
        EpochHistory::from(&Assignment { partition, topic_id, start, start_epoch, end: None })
    }

    #[test]
    fn steps_go_back_to_where_the_logs_agree_epoch_by_epoch() {
        let mut history = history(10, None);
        for (offset, epoch) in [(10, 1), (11, 1), (15, 2), (20, 5)] {
            history.read(offset, epoch);
        }
        assert_eq!(history.last_epoch(), 5);
        // The leader has epochs 1, up to 13, and 3.
        assert_eq!((history.rewind(25, (3, 40)), history.last_epoch()), (20, 2));
        assert_eq!((history.rewind(20, (1, 13)), history.last_epoch()), (13, 1));
        // The position never rewinds below the requested start.
        assert_eq!((history.rewind(13, (1, 4)), history.last_epoch()), (10, -1));
    }

    #[test]
    fn a_committed_offset_that_was_taken_back_leads_to_the_end_of_its_epoch() {
        let mut shorter = history(100, Some(4));
        assert_eq!((shorter.rewind(100, (4, 90)), shorter.last_epoch()), (90, -1));
        let mut without_the_epoch = history(100, Some(4));
        assert_eq!((without_the_epoch.rewind(100, (3, 200)), without_the_epoch.last_epoch()), (100, -1));
    }
}
