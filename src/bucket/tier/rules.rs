//! What a replica may do with its log and with the tier. These decisions need no request, so the simulation runs them too.

use std::ops::Range;

use klamm_storage::{Log, StorageError, epoch_at};
use klamm_types::{LeaderEpoch, Offset, Uuid};
use thiserror::Error;

use super::manifest::{RemoteSegment, TierManifest, TieredTopic};

/// What the rules ask of a replica's log.
pub trait ReplicaLog {
    /// From the log start offset to the log end offset.
    fn offsets(&self) -> Range<Offset>;

    fn local_start(&self) -> Offset;

    fn epochs(&self) -> &[(LeaderEpoch, Offset)];

    /// Whether the local batch before `end` is known not to be the one with this checksum.
    fn has_other_batch(&self, end: Offset, crc: u32) -> Result<bool, StorageError>;
}

impl ReplicaLog for Log {
    fn offsets(&self) -> Range<Offset> {
        self.log_start_offset()..self.log_end_offset()
    }

    fn local_start(&self) -> Offset {
        self.local_log_start_offset()
    }

    fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        self.leader_epochs().entries()
    }

    fn has_other_batch(&self, end: Offset, crc: u32) -> Result<bool, StorageError> {
        Ok(!self.may_be_compacted_before(end) && self.crc_before(end)? != Some(crc))
    }
}

/// Why a replica must leave the tier and its local segments as they are.
#[derive(Debug, Error)]
pub enum Mismatch {
    #[error(
        "the tier has other records at offset {0} than this log, as after a start from an older copy of the disk; see \
         'A log that does not fit its tier' in the manual"
    )]
    Differs(Offset),
    /// `end` is `None` without a manifest.
    #[error(
        "the local log begins at offset {local_start}, but the tier {}. Check --tier, and put the latest manifest back from the \
         bucket's versions; see 'A log that does not fit its tier' in the manual",
        end.map_or("has no manifest of the partition".to_owned(), |end| format!("ends at offset {end}"))
    )]
    Lacks { end: Option<i64>, local_start: Offset },
    #[error(
        "another broker has written to the tier in leader epoch {found}, and this one leads in epoch {own}. If that lasts, \
         this cluster is a clone, or has started from an older copy: see 'klamm tier unlock --help'"
    )]
    OtherWriter { found: i32, own: LeaderEpoch },
    #[error(
        "its manifest was last written by a broker that this cluster's metadata does not know, so this cluster is a clone, or \
         has started from an older copy of its directories. If no other cluster uses the tier, run 'klamm tier unlock'"
    )]
    OtherCluster,
    #[error(transparent)]
    Unreadable(#[from] StorageError),
}

/// A leader that writes to the tier.
#[derive(Debug, Clone, Copy)]
pub struct Claimant<'a> {
    pub epoch: LeaderEpoch,
    /// Tells its process from others that lead in the same epoch, such as one on a copy of the directory.
    pub writer: &'a str,
}

impl TierManifest {
    /// The first offset at which it is known to have other records than `log`.
    pub fn first_difference(&self, log: &impl ReplicaLog) -> Result<Option<Offset>, StorageError> {
        if let Some(offset) = self.first_other_epoch(log) {
            return Ok(Some(offset));
        }
        // A node that starts from an older image of its disk uses the same leader epochs again.
        let last = self.last_reached_by(log).and_then(|it| Some((Offset(it.end_offset), it.last_crc?)));
        let Some((end, crc)) = last.filter(|(end, _)| *end > log.local_start()) else { return Ok(None) };
        Ok(log.has_other_batch(end, crc)?.then_some(end.previous()))
    }

    /// Two logs with the same leader epoch at an offset agree up to it.
    fn first_other_epoch(&self, log: &impl ReplicaLog) -> Option<Offset> {
        let Range { start, end } = log.offsets();
        let both = start.max(Offset(self.start_offset))..end.min(Offset(self.end_offset));
        let own = self.leader_epochs();
        let differs = |offset: &Offset| {
            epoch_at(log.epochs(), *offset).zip(epoch_at(&own, *offset)).is_some_and(|(a, b)| a != b)
        };
        let changes = log.epochs().iter().chain(&own).map(|(_, start)| *start).chain([both.start]);
        changes.filter(|offset| both.contains(offset)).filter(differs).min()
    }

    fn last_reached_by(&self, log: &impl ReplicaLog) -> Option<&RemoteSegment> {
        self.segments[..self.slot_of(log.offsets().end)].last().map(AsRef::as_ref)
    }

    /// The offset below which `log` has no record that is not in the tier.
    pub fn uploaded_to(&self, log: &impl ReplicaLog) -> Result<Offset, Mismatch> {
        let start = log.offsets().start;
        if self.start_offset > start.0 || self.deleted_ms.is_some() {
            return Ok(start);
        }
        match self.first_difference(log)? {
            Some(offset) => Err(Mismatch::Differs(offset)),
            None => Ok(self.last_reached_by(log).map_or(start, |it| start.max(Offset(it.end_offset)))),
        }
    }

    /// Where a follower starts again whose leader has no local record before `local_start`: at the end of a segment, where the
    /// tier has a producer snapshot.
    pub fn restart_offset(&self, local_start: Offset) -> Offset {
        Offset(
            self.segments
                .get(self.slot_of(local_start.previous()))
                .map_or(self.end_offset, |it| it.end_offset),
        )
    }

    /// Fails if another leader has taken the manifest over. A process that `has_claimed` it in its epoch yields to another one.
    pub fn check_writer(&self, leader: Claimant<'_>, has_claimed: bool) -> Result<(), Mismatch> {
        let is_rival = has_claimed && self.leader_epoch == leader.epoch.0 && self.writer != leader.writer;
        if self.leader_epoch > leader.epoch.0 || is_rival {
            return Err(Mismatch::OtherWriter { found: self.leader_epoch, own: leader.epoch });
        }
        Ok(())
    }

    /// Whether it comes from a copy of the cluster, or from a part of its past that its metadata has lost.
    pub fn is_of_other_cluster(&self, knows_incarnation: impl FnOnce(Uuid) -> bool) -> bool {
        self.incarnation.as_ref().is_some_and(|id| !id.parse().is_ok_and(knows_incarnation))
    }

    /// Lets a cluster claim it whose metadata has gone back, also in its leader epochs.
    pub fn unlock(&mut self) {
        self.incarnation = None;
        self.leader_epoch = self.epochs.last().map_or(0, |(epoch, _)| *epoch);
    }

    /// Checks that a leader's `log` continues the tier, which may have no manifest yet.
    pub fn check_continued(manifest: Option<&Self>, log: &impl ReplicaLog) -> Result<(), Mismatch> {
        let (offsets, local_start) = (log.offsets(), log.local_start());
        let end = manifest.map(|it| it.end_offset);
        let difference = manifest.map(|it| it.first_difference(log)).transpose()?.flatten();
        if let Some(offset) = difference.or((end > Some(offsets.end.0)).then_some(offsets.end)) {
            return Err(Mismatch::Differs(offset));
        }
        if offsets.start < local_start && end < Some(local_start.0) {
            return Err(Mismatch::Lacks { end, local_start });
        }
        Ok(())
    }

    /// Whether a replica that an unclean election has chosen must give up its `log`, and continue at the end of the tier. It
    /// never gives up records that are newer than the tier's last writer.
    pub fn replaces(&self, log: &impl ReplicaLog) -> Result<bool, Mismatch> {
        let (difference, end) = (self.first_difference(log)?, log.offsets().end);
        let is_replaced = difference.is_some() || end.0 < self.end_offset;
        let is_newer = epoch_at(log.epochs(), end.previous()).is_some_and(|it| {
            it.0 > self.leader_epoch || (it.0 == self.leader_epoch && difference.is_some())
        });
        if is_replaced && is_newer {
            return Err(Mismatch::Differs(difference.unwrap_or(end)));
        }
        Ok(is_replaced)
    }

    /// Takes it over for a leader whose log starts at `start`, and who sees `topic` at `metadata_offset`.
    pub fn claim(&mut self, leader: Claimant<'_>, start: Offset, topic: TieredTopic, metadata_offset: i64) {
        if self.number == 0 {
            self.advance_start(start, 0);
        }
        self.leader_epoch = leader.epoch.0;
        leader.writer.clone_into(&mut self.writer);
        self.metadata_offset = metadata_offset;
        self.topic = topic;
        self.deleted_ms = None;
    }
}
