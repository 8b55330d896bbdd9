//! The leader epoch cache (Kafka's `LeaderEpochFileCache`): the start offset of each leader epoch, which determines
//! where a replica's log diverges from its leader's (KIP-101, KIP-279).
//!
//! Epochs and offsets both increase. `leader-epoch-checkpoint` is always replaced whole, and synced before the rename
//! (KAFKA-16541).

use std::ops::Range;

use klamm_types::{LeaderEpoch, Offset};

use super::checkpoint::{LEADER_EPOCH_FILE, parse_epochs, render_epochs};
use super::disk::{SyncSet, read_small};
use super::error::StorageError;
use super::log_files::LogLocation;

#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct LeaderEpochs {
    entries: Vec<(LeaderEpoch, Offset)>,
}

/// The result of OffsetForLeaderEpoch: the largest epoch at or below the requested one, and its end offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    /// -1 if unknown.
    pub epoch: LeaderEpoch,
    /// The offset after the epoch's last record; -1 if unknown.
    pub end_offset: Offset,
}

impl EpochEnd {
    pub const UNKNOWN: Self = Self { epoch: LeaderEpoch::UNKNOWN, end_offset: Offset::UNKNOWN };
}

/// The epoch of `offset` in a list of epochs and their start offsets. Batches of old formats have none.
pub fn epoch_at(epochs: &[(LeaderEpoch, Offset)], offset: Offset) -> Option<LeaderEpoch> {
    let after = epochs.partition_point(|(_, start)| *start <= offset);
    after.checked_sub(1).map(|index| epochs[index].0)
}

/// The entries that a log whose latest epoch is `latest` gains when it takes `offsets` from a log with `epochs`.
pub fn epochs_to_append(
    epochs: &[(LeaderEpoch, Offset)],
    offsets: Range<Offset>,
    mut latest: Option<LeaderEpoch>,
) -> Vec<(LeaderEpoch, Offset)> {
    let first = epochs.partition_point(|(_, start)| *start <= offsets.start).saturating_sub(1);
    let mut added = Vec::new();
    for &(epoch, start) in &epochs[first..] {
        if start < offsets.end && latest < Some(epoch) {
            added.push((epoch, start.max(offsets.start)));
            latest = Some(epoch);
        }
    }
    added
}

impl LeaderEpochs {
    /// Reads the checkpoint. A torn or unordered one yields an empty cache and `false`; recovery then rebuilds it from
    /// the batches.
    pub(super) fn load(location: &LogLocation) -> Result<(Self, bool), StorageError> {
        let path = location.named(LEADER_EPOCH_FILE);
        let bytes = read_small(&*location.disk, &path).map_err(StorageError::io("read", &path))?;
        let Some(bytes) = bytes else { return Ok((Self::default(), true)) };
        let grows = |pair: &[(LeaderEpoch, Offset)]| pair[0].0 < pair[1].0 && pair[0].1 <= pair[1].1;
        match parse_epochs(&bytes) {
            Ok(entries) if entries.windows(2).all(grows) => Ok((Self { entries }, true)),
            Ok(_) => {
                tracing::warn!(path = %path.display(), "leader epochs are out of order; rebuilding them from the log");
                Ok((Self::default(), false))
            }
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "malformed leader epoch checkpoint; rebuilding it from the log");
                Ok((Self::default(), false))
            }
        }
    }

    pub(super) fn store(&self, location: &LogLocation) -> Result<(), StorageError> {
        let mut set = SyncSet::on(&*location.disk);
        self.store_with(&mut set, location)?;
        set.sync().map_err(StorageError::io("replace", &location.named(LEADER_EPOCH_FILE)))
    }

    pub(super) fn store_with(
        &self,
        set: &mut SyncSet<'_>,
        location: &LogLocation,
    ) -> Result<(), StorageError> {
        let path = location.named(LEADER_EPOCH_FILE);
        let bytes = render_epochs(self.entries.iter().copied());
        set.replace(&path, &bytes).map_err(StorageError::io("replace", &path))
    }

    /// Each epoch with its start offset.
    pub fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.entries
    }

    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|(epoch, _)| *epoch)
    }

    /// The epoch that `offset` belongs to.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        epoch_at(&self.entries, offset)
    }

    /// The largest known epoch at or below `requested`, and its end offset (KIP-279).
    pub fn end_of(&self, requested: LeaderEpoch, log_end_offset: Offset) -> EpochEnd {
        if requested == LeaderEpoch::UNKNOWN {
            return EpochEnd::UNKNOWN;
        }
        if self.latest() == Some(requested) {
            return EpochEnd { epoch: requested, end_offset: log_end_offset };
        }
        let after = self.entries.partition_point(|(epoch, _)| *epoch <= requested);
        match (after.checked_sub(1), self.entries.get(after)) {
            (_, None) => EpochEnd::UNKNOWN,
            (None, Some((_, start))) => EpochEnd { epoch: requested, end_offset: *start },
            (Some(floor), Some((_, start))) => EpochEnd { epoch: self.entries[floor].0, end_offset: *start },
        }
    }

    /// Records that `epoch` starts at `start`, and removes conflicting entries. Returns whether anything changed.
    pub(super) fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if epoch.0 < 0 || start.0 < 0 {
            return false;
        }
        if self.entries.last().is_some_and(|last| last.0 == epoch && last.1 <= start) {
            return false;
        }
        // An epoch without records is replaced by the next one at the same offset, which is not a conflict.
        let contradicts = |entry: &&(LeaderEpoch, Offset)| entry.0 >= epoch || entry.1 > start;
        let dropped = self.entries.iter().filter(contradicts).count();
        if dropped > 0 {
            tracing::warn!(%epoch, %start, dropped, "removed conflicting leader epochs");
        }
        self.entries.retain(|entry| entry.0 < epoch && entry.1 < start);
        self.entries.push((epoch, start));
        true
    }

    /// Like `assign`, but does nothing unless `epoch` is newer than the latest one.
    pub fn assign_if_newer(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        self.latest().is_none_or(|latest| latest < epoch) && self.assign(epoch, start)
    }

    /// Prepends entries that start before the first entry here. The last of them may have the same epoch as that entry.
    pub(super) fn prepend(&mut self, earlier: Self) {
        let Self { mut entries } = earlier;
        let known = std::mem::take(&mut self.entries);
        let newest = entries.last().map_or(LeaderEpoch::UNKNOWN, |(epoch, _)| *epoch);
        entries.extend(known.into_iter().filter(|(epoch, _)| *epoch > newest));
        self.entries = entries;
    }

    /// Removes the epochs that start at or after `end`. Returns whether there were any.
    pub fn truncate_from_end(&mut self, end: Offset) -> bool {
        let keep = self.entries.partition_point(|(_, start)| *start < end);
        let changed = keep < self.entries.len();
        self.entries.truncate(keep);
        changed
    }

    /// Removes the epochs before `start`, and moves the start of the epoch that contains it to `start`.
    pub fn truncate_from_start(&mut self, start: Offset) -> bool {
        let after = self.entries.partition_point(|(_, begin)| *begin <= start);
        let Some(holder) = after.checked_sub(1) else { return false };
        if holder == 0 && self.entries[0].1 == start {
            return false;
        }
        self.entries.drain(..holder);
        self.entries[0].1 = start;
        true
    }

    pub(super) fn clear(&mut self) -> bool {
        let changed = !self.entries.is_empty();
        self.entries.clear();
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;
    use crate::options::LogOptions;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        LeaderEpochs {
            entries: entries.iter().map(|&(epoch, start)| (LeaderEpoch(epoch), Offset(start))).collect(),
        }
    }

    fn end(epoch: i32, end_offset: i64) -> EpochEnd {
        EpochEnd { epoch: LeaderEpoch(epoch), end_offset: Offset(end_offset) }
    }

    #[test]
    fn kafka_6361_the_result_is_the_largest_epoch_at_or_below_the_requested_one() {
        let known = epochs(&[(2, 10), (4, 20), (7, 30)]);
        let end_of = |epoch| known.end_of(LeaderEpoch(epoch), Offset(40));
        assert_eq!(end_of(-1), EpochEnd::UNKNOWN);
        assert_eq!(end_of(0), end(0, 10));
        assert_eq!(end_of(2), end(2, 20));
        assert_eq!(end_of(3), end(2, 20));
        assert_eq!(end_of(5), end(4, 30));
        assert_eq!(end_of(7), end(7, 40));
        assert_eq!(end_of(8), EpochEnd::UNKNOWN);
        assert_eq!(LeaderEpochs::default().end_of(LeaderEpoch(3), Offset(0)), EpochEnd::UNKNOWN);
        assert_eq!(known.epoch_of(Offset(9)), None);
        assert_eq!(known.epoch_of(Offset(29)), Some(LeaderEpoch(4)));
    }

    #[test]
    fn a_new_epoch_removes_conflicting_entries() {
        let mut known = epochs(&[(1, 0), (3, 10), (5, 20)]);
        assert!(!known.assign(LeaderEpoch(5), Offset(25)));
        assert!(known.assign(LeaderEpoch(6), Offset(10)));
        assert_eq!(known, epochs(&[(1, 0), (6, 10)]));
        assert!(!known.assign_if_newer(LeaderEpoch(6), Offset(5)));
        assert!(!known.assign(LeaderEpoch(-1), Offset(50)));
    }

    #[test]
    fn earlier_epochs_are_put_in_front_and_lengthen_the_first() {
        let mut known = epochs(&[(3, 13), (5, 20)]);
        known.prepend(epochs(&[(2, 10), (3, 12)]));
        assert_eq!(known, epochs(&[(2, 10), (3, 12), (5, 20)]));
        known.prepend(epochs(&[(1, 0)]));
        assert_eq!(known, epochs(&[(1, 0), (2, 10), (3, 12), (5, 20)]));
    }

    #[test]
    fn truncation_at_both_ends_keeps_the_epoch_of_the_remaining_records() {
        let mut known = epochs(&[(1, 0), (3, 10), (5, 20)]);
        assert!(known.truncate_from_start(Offset(15)));
        assert_eq!(known, epochs(&[(3, 15), (5, 20)]));
        assert!(!known.truncate_from_start(Offset(15)));
        assert!(known.truncate_from_end(Offset(20)));
        assert_eq!(known, epochs(&[(3, 15)]));
        assert!(!known.truncate_from_end(Offset(20)));
        assert!(!epochs(&[(4, 9)]).truncate_from_start(Offset(5)));
    }

    #[test]
    fn kafka_16541_a_torn_checkpoint_is_taken_as_missing_and_stored_whole() {
        let dir = tempfile::tempdir().unwrap();
        let location = LogLocation::new(RealDisk::new(), dir.path(), &LogOptions::default());
        assert_eq!(LeaderEpochs::load(&location).unwrap(), (LeaderEpochs::default(), true));
        let known = epochs(&[(1, 0), (3, 10)]);
        known.store(&location).unwrap();
        assert_eq!(LeaderEpochs::load(&location).unwrap(), (known, true));
        let path = dir.path().join(LEADER_EPOCH_FILE);
        for torn in ["0\n2\n1 0\n", "0\n2\n1 0\n3", "0\n2\n3 0\n1 5\n", "\0\0\0"] {
            std::fs::write(&path, torn).unwrap();
            assert_eq!(LeaderEpochs::load(&location).unwrap(), (LeaderEpochs::default(), false), "{torn:?}");
        }
        std::fs::write(&path, "").unwrap();
        assert!(LeaderEpochs::load(&location).unwrap().1);
    }
}
