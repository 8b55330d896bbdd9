//! Metadata snapshots: listing, scheduling, retention and writing.
//!
//! A snapshot is written under a temporary name, synced and renamed, and then its directory is synced, so it is atomic
//! across a power failure. Only then is anything that it covers deleted. The log keeps all records after the oldest
//! retained snapshot. `metadata.max.retention.bytes` and `metadata.max.retention.ms` control retention, and the newest
//! snapshot is always kept.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_metadata::Image;
use klamm_metadata::snapshot::{
    SnapshotHead, SnapshotId, SnapshotName, SnapshotWriter, last_contained_timestamp,
};
use klamm_storage::disk::Access;
use klamm_storage::{CopyFile, Demand, Disk, NoSpace, Reserve};
use klamm_types::Offset;

use super::error::ControllerError;
use super::replay::{io, names_in};

/// Enough to hold a snapshot's first batch, with the header and the voters.
const HEAD_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) struct SnapshotLimits {
    /// `metadata.log.max.record.bytes.between.snapshots`
    pub bytes_between: u64,
    /// `metadata.log.max.snapshot.interval.ms`; 0 is never.
    pub interval_ms: i64,
    /// `metadata.max.retention.bytes`; below zero is no limit.
    pub retention_bytes: i64,
    /// `metadata.max.retention.ms`; below zero is no limit.
    pub retention_ms: i64,
}

impl SnapshotLimits {
    pub(super) fn of(config: &BrokerConfig) -> Self {
        Self {
            bytes_between: config.metadata_log.max_bytes_between_snapshots,
            interval_ms: config.metadata_log.max_snapshot_interval_ms,
            retention_bytes: config.metadata_log.max_retention_bytes,
            retention_ms: config.metadata_log.max_retention_ms,
        }
    }

    /// `bytes` were appended since the last snapshot, which was started `age_ms` ago.
    pub(super) fn is_snapshot_due(&self, bytes: u64, age_ms: i64) -> bool {
        bytes >= self.bytes_between || (bytes > 0 && self.interval_ms > 0 && age_ms >= self.interval_ms)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SnapshotInfo {
    pub bytes: u64,
    /// The timestamp of the last batch that it contains.
    pub timestamp_ms: i64,
}

/// The snapshots in the metadata log directory.
#[derive(Debug)]
pub(super) struct Snapshots {
    pub limits: SnapshotLimits,
    known: BTreeMap<SnapshotId, SnapshotInfo>,
    /// Files that are partial, marked as deleted, or end before the log starts.
    leftovers: Vec<PathBuf>,
    /// The last snapshot did not fit on the disk.
    lacks_space: bool,
}

impl Snapshots {
    /// Scans the directory. `log_start` is the base offset of the first segment.
    pub(super) fn list(
        disk: &dyn Disk,
        dir: &Path,
        log_start: Offset,
        limits: SnapshotLimits,
    ) -> Result<Self, ControllerError> {
        let mut snapshots =
            Self { limits, known: BTreeMap::new(), leftovers: Vec::new(), lacks_space: false };
        for name in names_in(disk, dir)? {
            match SnapshotName::parse(&name) {
                Some(SnapshotName::Whole(id)) if id.end_offset >= log_start => {
                    snapshots.known.insert(id, facts(disk, &dir.join(&name))?);
                }
                Some(_) => snapshots.leftovers.push(dir.join(&name)),
                None => {}
            }
        }
        Ok(snapshots)
    }

    pub(super) fn remove_leftovers(&mut self, disk: &dyn Disk) -> Result<(), ControllerError> {
        for path in self.leftovers.drain(..) {
            disk.remove_file(&path).map_err(io(&path))?;
        }
        Ok(())
    }

    pub(super) fn latest(&self) -> Option<SnapshotId> {
        self.known.last_key_value().map(|(id, _)| *id)
    }

    pub(super) fn contains(&self, id: SnapshotId) -> bool {
        self.known.contains_key(&id)
    }

    /// Adds a complete snapshot file that is already in the directory.
    pub(super) fn take_in(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        id: SnapshotId,
    ) -> Result<(), ControllerError> {
        self.add(id, facts(disk, &dir.join(id.file_name()))?);
        Ok(())
    }

    pub(super) fn add(&mut self, id: SnapshotId, facts: SnapshotInfo) {
        self.known.insert(id, facts);
        self.lacks_space = false;
    }

    /// Warns once. The log keeps all records until a later attempt succeeds.
    pub(super) fn note_no_space(&mut self, lack: NoSpace) {
        if !std::mem::replace(&mut self.lacks_space, true) {
            tracing::warn!("the metadata snapshot waits for space: {lack}");
        }
    }

    /// Removes and returns the snapshots before `id`, oldest first.
    pub(super) fn forget_before(&mut self, id: SnapshotId) -> Vec<SnapshotId> {
        let kept = self.known.split_off(&id);
        std::mem::replace(&mut self.known, kept).into_keys().collect()
    }

    /// The second-oldest snapshot, if the oldest has exceeded the age limit or the log and snapshots together exceed
    /// the size limit.
    pub(super) fn next_log_start(&self, log_bytes: u64, now_ms: i64) -> Option<SnapshotId> {
        let mut oldest_first = self.known.iter();
        let (_, oldest) = oldest_first.next()?;
        let (next, _) = oldest_first.next()?;
        let snapshot_bytes: u64 = self.known.values().map(|facts| facts.bytes).sum();
        let is_over = |limit: i64, value: u64| u64::try_from(limit).is_ok_and(|limit| value > limit);
        // A snapshot that a wrong clock has dated far ahead must not keep all later ones.
        let age_ms = now_ms.abs_diff(oldest.timestamp_ms);
        let is_due = is_over(self.limits.retention_bytes, log_bytes.saturating_add(snapshot_bytes))
            || is_over(self.limits.retention_ms, age_ms);
        is_due.then_some(*next)
    }
}

fn facts(disk: &dyn Disk, path: &Path) -> Result<SnapshotInfo, ControllerError> {
    let file = disk.open(path, Access::Read).map_err(io(path))?;
    let bytes = file.len().map_err(io(path))?;
    let mut head = vec![0; HEAD_BYTES.min(usize::try_from(bytes).unwrap_or(HEAD_BYTES))];
    let filled = file.read_at(&mut head, 0).map_err(io(path))?;
    head.truncate(filled);
    // Without a timestamp it counts as very old. The newest snapshot is kept regardless.
    let timestamp_ms = last_contained_timestamp(&head.into()).unwrap_or(0);
    Ok(SnapshotInfo { bytes, timestamp_ms })
}

/// A snapshot to be written.
#[derive(Debug)]
pub(super) struct SnapshotJob {
    pub disk: Arc<dyn Disk>,
    pub dir: PathBuf,
    pub image: Arc<Image>,
    pub head: SnapshotHead,
    /// The `metadata.version` to encode the records for.
    pub level: i16,
}

impl SnapshotJob {
    /// Writes the snapshot durably.
    pub(super) fn write(&self) -> Result<SnapshotInfo, ControllerError> {
        assert!(!self.image.in_transaction(), "no snapshot is taken inside a transaction");
        let unique = u64::try_from(self.head.now_ms).unwrap_or_default();
        let part = self.dir.join(self.head.id.part_name(unique));
        let bytes = match self.write_part(&part) {
            // Only a failure is worth encoding the image again, so that the error names its size.
            Err(error) if let Some(first) = error.no_space() => {
                let bytes = self.size_bytes()?;
                let checked = Demand::of(bytes, Reserve::NearlyAll).check(&*self.disk, &self.dir);
                Err(io(&part)(checked.err().unwrap_or(first.of_copy(bytes)).into()))
            }
            written => written,
        }?;
        let path = self.dir.join(self.head.id.file_name());
        self.disk.rename(&part, &path).map_err(io(&path))?;
        self.disk.sync_dir(&self.dir).map_err(io(&self.dir))?;
        Ok(SnapshotInfo { bytes, timestamp_ms: self.head.last_contained_timestamp_ms })
    }

    /// Returns the size of the file.
    fn write_part(&self, part: &Path) -> Result<u64, ControllerError> {
        let mut file = CopyFile::create(&*self.disk, part, 0, Reserve::NearlyAll).map_err(io(part))?;
        self.encode(&mut |piece| file.append(piece).map_err(io(part)))?;
        file.finish().map_err(io(part))?;
        Ok(file.size_bytes())
    }

    fn size_bytes(&self) -> Result<u64, ControllerError> {
        let mut bytes = 0;
        self.encode(&mut |piece| {
            bytes += piece.len() as u64;
            Ok(())
        })?;
        Ok(bytes)
    }

    fn encode(
        &self,
        put: &mut dyn FnMut(&[u8]) -> Result<(), ControllerError>,
    ) -> Result<(), ControllerError> {
        let mut writer = SnapshotWriter::new(&self.head, self.level)?;
        for record in self.image.to_records() {
            writer.append(&record)?;
            put(&writer.take_bytes())?;
        }
        put(&writer.finish()?)
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::LeaderEpoch;

    use super::*;

    const LIMITS: SnapshotLimits =
        SnapshotLimits { bytes_between: 100, interval_ms: 1_000, retention_bytes: 50, retention_ms: 500 };

    fn id(end_offset: i64) -> SnapshotId {
        SnapshotId { end_offset: Offset(end_offset), epoch: LeaderEpoch(1) }
    }

    fn snapshots(limits: SnapshotLimits, known: &[(i64, u64, i64)]) -> Snapshots {
        let known = known
            .iter()
            .map(|&(end_offset, bytes, timestamp_ms)| (id(end_offset), SnapshotInfo { bytes, timestamp_ms }));
        Snapshots { limits, known: known.collect(), leftovers: Vec::new(), lacks_space: false }
    }

    #[test]
    fn a_snapshot_is_due_by_size_or_age_but_never_without_records() {
        assert!(LIMITS.is_snapshot_due(100, 0) && LIMITS.is_snapshot_due(1, 1_000));
        assert!(!LIMITS.is_snapshot_due(99, 999) && !LIMITS.is_snapshot_due(0, i64::MAX));
        assert!(!SnapshotLimits { interval_ms: 0, ..LIMITS }.is_snapshot_due(1, i64::MAX));
    }

    #[test]
    fn the_oldest_goes_by_size_or_age_and_the_newest_stays() {
        let of_two = [(10, 20, 1_000), (20, 20, 2_000)];
        assert_eq!(snapshots(LIMITS, &of_two).next_log_start(10, 1_500), None);
        assert_eq!(snapshots(LIMITS, &of_two).next_log_start(11, 1_500), Some(id(20)));
        assert_eq!(snapshots(LIMITS, &of_two).next_log_start(0, 1_501), Some(id(20)));
        assert_eq!(snapshots(LIMITS, &[(20, 1_000, 0)]).next_log_start(9_999, i64::MAX), None);
        let unlimited = SnapshotLimits { retention_bytes: -1, retention_ms: -1, ..LIMITS };
        assert_eq!(snapshots(unlimited, &of_two).next_log_start(u64::MAX, i64::MAX), None);
    }

    #[test]
    fn entries_before_the_new_log_start_are_removed() {
        let mut snapshots = snapshots(LIMITS, &[(0, 1, 0), (10, 1, 0), (20, 1, 0)]);
        assert_eq!(snapshots.forget_before(id(10)), [id(0)]);
        assert_eq!(snapshots.latest(), Some(id(20)));
        assert!(snapshots.forget_before(id(10)).is_empty());
    }
}
