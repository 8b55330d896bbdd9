//! The on-disk implementation of [`QuorumLog`].
//!
//! Besides the log and its snapshots, `__cluster_metadata-0` holds:
//! - `quorum-state`: the epoch, leader and vote, synced before any message that depends on them is sent.
//! - `voteless`: an empty file that exists while a cluster node with a new directory is not yet allowed to vote.
//! - `….checkpoint.part`: a snapshot being fetched, renamed once it is complete, validated and synced.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use klamm_metadata::snapshot::SnapshotId as Snapshot;
use klamm_metadata::{Image, Replay};
use klamm_protocol::messages::voters_record::VotersRecord;
use klamm_record::batches;
use klamm_storage::disk::{Access, read_small, replace_file};
use klamm_storage::{AppendError, Demand, Disk, DiskFile, NoSpace, Reserve};
use klamm_types::{Clock, LeaderEpoch, Offset, Uuid};

use super::super::error::ControllerError;
use super::super::metadata_log::{MetadataDir, MetadataLog};
use super::super::preflight::{FoundMetadata, QUORUM_STATE_FILE};
use super::super::quorum::{
    AppendRejected, ElectionState, Endpoint, EpochEnd, LogFailure, Membership, QuorumLog, ReplicaKey,
    SnapshotId, SnapshotPart, Voter, VoterSet,
};
use super::super::quorum_state::QuorumState;
use super::super::replay::io;

/// Exists while this node must not vote.
const VOTELESS_FILE: &str = "voteless";
/// Exists while the log of a directory that klamm has formatted is empty. Without it, a new cluster has static voters.
const DYNAMIC_VOTERS_FILE: &str = "dynamic-voters";

const READ_BYTES: usize = 1 << 20;

/// This node's replica of the metadata log.
pub(super) struct ReplicaLog {
    pub(super) inner: MetadataLog,
    dir: PathBuf,
    clock: Arc<dyn Clock>,
    /// The snapshot being fetched.
    part: Option<Part>,
    /// A write of that snapshot was refused, which the next check of space reports.
    refusal: Option<NoSpace>,
    /// While a standalone node starts, one flush follows all its appends.
    pub(super) defers_flush: bool,
}

#[derive(Debug)]
struct Part {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
}

/// The opened log and the state recovered from it.
pub(super) struct Opened {
    pub log: ReplicaLog,
    pub membership: Membership,
    pub local: ReplicaKey,
    pub may_vote: bool,
    pub(super) wants_dynamic_voters: bool,
    /// The metadata that is known to be committed.
    pub image: Image,
}

impl ReplicaLog {
    /// Opens the log of a cluster node. A new directory is formatted, and cannot vote at first.
    pub(super) fn open(
        home: &MetadataDir<'_>,
        found: &FoundMetadata,
        configured: VoterSet,
        clock: Arc<dyn Clock>,
    ) -> Result<Opened, ControllerError> {
        let dir = home.identity.dir();
        let disk = Arc::clone(&home.home.disk);
        disk.create_dir(&dir).map_err(io(&dir))?;
        let marker = dir.join(VOTELESS_FILE);
        let replayed = &found.replayed;
        // A directory formatted with initial voters lists them with their directory ids.
        let has_snapshot = replayed.snapshot.is_some_and(|id| id != Snapshot::BOOTSTRAP);
        let is_bare = replayed.segments.is_empty()
            && !has_snapshot
            && replayed.voters.is_none()
            && found.state.is_none();
        // Without a log and an epoch, this may be a voter's wiped directory, whatever other files it has.
        if found.is_new() || is_bare {
            replace_file(&*disk, &marker, b"").map_err(io(&marker))?;
        }
        let dynamic_marker = dir.join(DYNAMIC_VOTERS_FILE);
        if found.is_new() {
            replace_file(&*disk, &dynamic_marker, b"").map_err(io(&dynamic_marker))?;
            home.format(None)?;
        }
        let wants_dynamic_voters = disk.stat(&dynamic_marker).map_err(io(&dynamic_marker))?.is_some();
        let may_vote = disk.stat(&marker).map_err(io(&marker))?.is_none();
        let mut log =
            Self { inner: home.open(replayed)?, dir, clock, part: None, refusal: None, defers_flush: false };
        if wants_dynamic_voters && log.end_offset() > Offset::ZERO {
            disk.remove_file(&dynamic_marker).map_err(io(&dynamic_marker))?;
        }
        let mut membership = Membership::new(configured);
        let mut image = Image::default();
        if let Some(id) = replayed.snapshot {
            let replay = log.load_snapshot(id)?;
            log.truncate_if_diverged(id)?;
            note_voters(&mut membership, id, &replay);
            image = replay.finish();
        }
        log.each_batch(log.start_offset(), log.end_offset(), |from, bytes| {
            membership.read_control_records(from, bytes);
            Ok(())
        })?;
        let local = ReplicaKey::new(home.identity.node_id, home.identity.metadata_dir_id);
        Ok(Opened { log, local, membership, may_vote, wants_dynamic_voters, image })
    }

    /// Opens the log of a standalone node; a new directory is formatted with the node as its only voter, at `endpoint`.
    ///
    /// No leader can truncate this log, so everything that [`FoundMetadata`] has replayed is committed and is not read
    /// again.
    pub(super) fn open_standalone(
        home: &MetadataDir<'_>,
        found: &FoundMetadata,
        endpoint: Endpoint,
        clock: Arc<dyn Clock>,
    ) -> Result<Opened, ControllerError> {
        let node_id = home.identity.node_id;
        let dir = home.identity.dir();
        let replayed = &found.replayed;
        let only_voter = |directory_id, endpoints| {
            let key = ReplicaKey::new(node_id, directory_id);
            VoterSet::from_iter([Voter { key, endpoints, kraft_versions: (0, 1) }])
        };
        home.home.disk.create_dir(&dir).map_err(io(&dir))?;
        let mut voters = replayed.voters.as_ref().map(|(_, record)| VoterSet::from_record(record));
        // Voters at a negative offset are only in the bootstrap snapshot: the first leader writes them to the log.
        let mut voters_offset = Offset(replayed.end_offset.0 - 1);
        if found.is_new() {
            let formatted = only_voter(home.identity.metadata_dir_id, vec![endpoint]);
            home.format(Some(formatted.to_record()))?;
            voters.get_or_insert(formatted);
            voters_offset = Offset(-1);
        }
        // A static voter has no directory id, which also keeps the quorum at kraft.version 0.
        let mut local = ReplicaKey::new(node_id, Uuid::ZERO);
        let mut membership = Membership::new(only_voter(Uuid::ZERO, Vec::new()));
        if let Some(voters) = voters {
            local = voters.get(node_id).map_or(local, |voter| voter.key);
            membership.add_voters(voters_offset, voters);
            membership.add_kraft_version(voters_offset, 1);
        }
        let log =
            Self { inner: home.open(replayed)?, dir, clock, part: None, refusal: None, defers_flush: false };
        Ok(Opened {
            log,
            local,
            membership,
            may_vote: true,
            wants_dynamic_voters: false,
            image: replayed.image.clone(),
        })
    }

    /// A crash while installing a fetched snapshot can leave a log that diverges from it.
    fn truncate_if_diverged(&mut self, id: Snapshot) -> Result<(), ControllerError> {
        let Some(last) = id.end_offset.0.checked_sub(1).filter(|last| *last >= self.start_offset().0) else {
            return Ok(());
        };
        let epoch = self.inner.log.leader_epochs().epoch_of(Offset(last));
        if epoch.is_some_and(|epoch| epoch != id.epoch) {
            self.inner.log.truncate_fully_and_start_at(id.end_offset, self.clock.now_ms())?;
        }
        Ok(())
    }

    /// Loads a snapshot's image and voters.
    pub(super) fn load_snapshot(&self, id: Snapshot) -> Result<Replay, ControllerError> {
        let file = self.dir.join(id.file_name());
        let bytes = read_small(self.disk(), &file).map_err(io(&file))?.unwrap_or_default();
        let mut replay = Replay::default();
        let damaged = |why: String| ControllerError::Damaged { file: file.clone(), why };
        replay.load_snapshot(id, bytes.into()).map_err(|error| damaged(error.to_string()))?;
        Ok(replay)
    }

    /// Calls `take` with chunks of complete batches between the two offsets.
    pub(super) fn each_batch(
        &self,
        from: Offset,
        until: Offset,
        mut take: impl FnMut(Offset, &Bytes) -> Result<(), ControllerError>,
    ) -> Result<(), ControllerError> {
        let mut next = from;
        while next < until {
            let bytes = self.read(next, READ_BYTES).map_err(|failure| ControllerError::System(failure.0))?;
            let Some(last) = batches(&bytes).map_while(Result::ok).last() else { break };
            take(next, &bytes)?;
            next = last.header.next_offset();
        }
        Ok(())
    }

    /// The id of the newest snapshot on disk.
    pub(super) fn newest(&self) -> Option<Snapshot> {
        self.inner.snapshots.latest()
    }

    fn disk(&self) -> &dyn Disk {
        &**self.inner.log.disk()
    }

    fn keep(&self, path: &Path) -> Result<(), ControllerError> {
        self.disk().sync_dir(path).map_err(io(path))
    }

    /// Fails, unless `error` only means that the snapshot being fetched does not fit.
    fn note_refusal(&mut self, error: &ControllerError) -> Result<(), LogFailure> {
        self.refusal = Some(error.no_space().ok_or_else(|| failure(error))?);
        Ok(())
    }

    fn begin_part(&mut self, snapshot: SnapshotId) -> Result<(), ControllerError> {
        let unique = u64::try_from(self.clock.now_ms()).unwrap_or_default();
        let path = self.dir.join(named(snapshot).part_name(unique));
        let file = self.disk().open(&path, Access::Replace).map_err(io(&path))?;
        if let Some(before) = self.part.replace(Part { path, file }) {
            self.disk().remove_file(&before.path).map_err(io(&before.path))?;
        }
        Ok(())
    }

    fn install(&mut self, id: Snapshot, part: &Part) -> Result<Replay, AppendRejected> {
        let failed = |error: ControllerError| AppendRejected::Failed(failure(&error));
        let bytes = read_small(self.disk(), &part.path).map_err(|error| failed(io(&part.path)(error)))?;
        let mut replay = Replay::default();
        let whole = replay.load_snapshot(id, bytes.unwrap_or_default().into());
        whole.map_err(|error| AppendRejected::Damaged(error.to_string()))?;
        let kept = self.dir.join(id.file_name());
        self.disk().rename(&part.path, &kept).map_err(|error| failed(io(&kept)(error)))?;
        self.keep(&self.dir).map_err(failed)?;
        let now_ms = self.clock.now_ms();
        let emptied = self.inner.log.truncate_fully_and_start_at(id.end_offset, now_ms);
        emptied.map_err(|error| failed(error.into()))?;
        self.inner.log.flush().map_err(|error| failed(error.into()))?;
        self.inner.note_installed(id, now_ms).map_err(failed)?;
        Ok(replay)
    }
}

/// A snapshot's voters take effect at its last offset.
fn note_voters(membership: &mut Membership, id: Snapshot, replay: &Replay) {
    let at = Offset(id.end_offset.0 - 1);
    if let Some(voters) = replay.voters() {
        membership.add_voters(at, VoterSet::from_record(voters));
    }
    if replay.kraft_version() > 0 {
        membership.add_kraft_version(at, replay.kraft_version());
    }
}

/// The voters to store in a snapshot that ends at `end_offset`.
pub(super) fn voters_record(membership: &Membership, end_offset: Offset) -> Option<VotersRecord> {
    let is_dynamic = membership.kraft_version_before(end_offset) > 0;
    membership.voters_before(end_offset).filter(|_| is_dynamic).map(VoterSet::to_record)
}

fn named(id: SnapshotId) -> Snapshot {
    Snapshot { end_offset: id.end_offset, epoch: id.epoch }
}

fn failure(error: &dyn std::error::Error) -> LogFailure {
    LogFailure(error.to_string())
}

impl QuorumLog for ReplicaLog {
    fn start_offset(&self) -> Offset {
        self.inner.log.log_start_offset()
    }

    fn end_offset(&self) -> Offset {
        self.inner.log.log_end_offset()
    }

    fn last_epoch(&self) -> LeaderEpoch {
        let snapshot = self.newest().map_or(LeaderEpoch(0), |id| id.epoch);
        if self.end_offset() == self.start_offset() {
            return snapshot;
        }
        self.inner.log.leader_epochs().latest().unwrap_or(snapshot)
    }

    fn epoch_end(&self, epoch: LeaderEpoch) -> EpochEnd {
        let entries = self.inner.log.leader_epochs().entries();
        let after = entries.partition_point(|(known, _)| *known <= epoch);
        let is_empty = self.end_offset() == self.start_offset();
        match entries[..after].last().filter(|_| !is_empty) {
            Some((known, _)) => EpochEnd {
                epoch: *known,
                end_offset: entries.get(after).map_or(self.end_offset(), |(_, start)| *start),
            },
            None => EpochEnd {
                epoch: self.newest().map_or(LeaderEpoch(0), |id| id.epoch),
                end_offset: self.start_offset(),
            },
        }
    }

    fn append_as_leader(&mut self, batches: &[u8], epoch: LeaderEpoch) -> Result<(), LogFailure> {
        let now_ms = self.clock.now_ms();
        self.inner.append(epoch, batches, now_ms).map_err(|error| failure(&error))
    }

    fn append_as_follower(&mut self, sent: &[u8]) -> Result<(), AppendRejected> {
        let mut next = self.end_offset();
        let mut epoch = self.last_epoch();
        let mut timestamp_ms = -1;
        for batch in batches(sent) {
            let batch = match batch {
                Ok(batch) => batch,
                // A partial batch at the fetch size limit.
                Err(klamm_record::BatchError::Truncated { .. }) => break,
                Err(error) => return Err(AppendRejected::Damaged(error.to_string())),
            };
            batch.check_crc().map_err(|error| AppendRejected::Damaged(error.to_string()))?;
            let header = &batch.header;
            if header.base_offset != next || header.leader_epoch < epoch {
                let why = format!(
                    "unexpected batch at offset {} with epoch {}",
                    header.base_offset, header.leader_epoch
                );
                return Err(AppendRejected::Damaged(format!(
                    "{why}, expected offset {next} and epoch {epoch} or later"
                )));
            }
            next = header.next_offset();
            epoch = header.leader_epoch;
            timestamp_ms = timestamp_ms.max(header.max_timestamp_ms);
        }
        let now_ms = self.clock.now_ms();
        let appended =
            self.inner.log.append_as_follower(sent, epoch, now_ms).map_err(|error| match error {
                AppendError::Storage(error) => AppendRejected::Failed(failure(&error)),
                error => AppendRejected::Damaged(error.to_string()),
            })?;
        self.inner.note_appended(appended.size as u64, timestamp_ms);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), LogFailure> {
        if self.defers_flush {
            return Ok(());
        }
        self.inner.log.flush().map_err(|error| failure(&error))
    }

    fn truncate(&mut self, end_offset: Offset) -> Result<(), LogFailure> {
        let now_ms = self.clock.now_ms();
        let from = self.end_offset();
        self.inner.log.truncate_to(end_offset, now_ms).map_err(|error| failure(&error))?;
        tracing::info!(%from, %end_offset, "metadata log truncated where it diverged from the leader's");
        Ok(())
    }

    fn read(&self, from: Offset, bytes_max: usize) -> Result<Bytes, LogFailure> {
        let slice = self.inner.log.read(from, self.end_offset(), bytes_max, true);
        let slice = slice.map_err(|error| failure(&error))?;
        let bytes = slice.region.read().map_err(|error| failure(&error))?;
        let whole: usize = batches(&bytes).map_while(Result::ok).map(|batch| batch.bytes.len()).sum();
        Ok(bytes.slice(..whole))
    }

    fn advance_high_watermark(&mut self, offset: Offset) {
        self.inner.log.advance_high_watermark(offset);
    }

    fn latest_snapshot(&self) -> Option<SnapshotId> {
        let id = self.newest().filter(|id| id.end_offset > Offset::ZERO)?;
        Some(SnapshotId { end_offset: id.end_offset, epoch: id.epoch })
    }

    fn read_snapshot(
        &self,
        snapshot: SnapshotId,
        position: u64,
        bytes_max: usize,
    ) -> Result<Option<SnapshotPart>, LogFailure> {
        if !self.inner.snapshots.contains(named(snapshot)) {
            return Ok(None);
        }
        let path = self.dir.join(named(snapshot).file_name());
        let file = self.disk().open(&path, Access::Read).map_err(|error| failure(&error))?;
        let size = file.len().map_err(|error| failure(&error))?;
        let left = usize::try_from(size.saturating_sub(position)).unwrap_or(usize::MAX);
        let mut bytes = vec![0; left.min(bytes_max)];
        let filled = file.read_at(&mut bytes, position).map_err(|error| failure(&error))?;
        bytes.truncate(filled);
        Ok(Some(SnapshotPart { size, bytes: bytes.into() }))
    }

    fn has_space_for_snapshot(&mut self, bytes: u64) -> Result<bool, LogFailure> {
        let checked = match self.refusal.take() {
            Some(lack) => Err(lack.of_copy(bytes)),
            None => Demand::of(bytes, Reserve::NearlyAll).check(self.disk(), &self.dir),
        };
        let Err(lack) = checked else {
            return Ok(true);
        };
        self.inner.snapshots().note_no_space(lack);
        if let Some(part) = self.part.take() {
            self.disk().remove_file(&part.path).map_err(|error| failure(&io(&part.path)(error)))?;
        }
        Ok(false)
    }

    fn write_snapshot(
        &mut self,
        snapshot: SnapshotId,
        position: u64,
        bytes: &[u8],
    ) -> Result<(), LogFailure> {
        if position == 0
            && let Err(error) = self.begin_part(snapshot)
        {
            return self.note_refusal(&error);
        }
        let Some(part) = &self.part else {
            return Err(LogFailure("received a snapshot chunk before the first chunk".to_owned()));
        };
        let written = part.file.write_at(&mut [IoSlice::new(bytes)], position).map_err(io(&part.path));
        written.or_else(|error| self.note_refusal(&error))
    }

    fn install_snapshot(
        &mut self,
        snapshot: SnapshotId,
        membership: &mut Membership,
    ) -> Result<(), AppendRejected> {
        if let Some(part) = &self.part
            && let Err(error) = part.file.sync().map_err(io(&part.path))
        {
            self.note_refusal(&error).map_err(AppendRejected::Failed)?;
        }
        if let Some(lack) = self.refusal {
            return Err(AppendRejected::Damaged(lack.to_string()));
        }
        let Some(part) = self.part.take() else {
            return Err(AppendRejected::Damaged("the leader sent no snapshot data".to_owned()));
        };
        let replay = self.install(named(snapshot), &part)?;
        membership.clear();
        note_voters(membership, named(snapshot), &replay);
        tracing::info!(end_offset = %snapshot.end_offset, "metadata snapshot fetched from the leader");
        Ok(())
    }

    fn store(&mut self, state: &ElectionState, membership: &Membership) -> Result<(), LogFailure> {
        let is_static = membership.kraft_version() == 0;
        let voters = || membership.voters().iter().map(|voter| voter.key.id).collect();
        let state = QuorumState {
            cluster_id: String::new(),
            leader_id: state.leader_id.unwrap_or(-1),
            leader_epoch: state.epoch.0,
            voted: state.voted.unwrap_or(ReplicaKey::new(-1, Default::default())),
            current_voters: is_static.then(voters),
        };
        let file = self.dir.join(QUORUM_STATE_FILE);
        replace_file(self.disk(), &file, &state.render()).map_err(|error| failure(&io(&file)(error)))
    }

    fn allow_vote(&mut self) -> Result<(), LogFailure> {
        let marker = self.dir.join(VOTELESS_FILE);
        self.disk().remove_file(&marker).map_err(|error| failure(&error))?;
        self.keep(&self.dir).map_err(|error| failure(&error))
    }
}
