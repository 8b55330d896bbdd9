//! Lets the recovery point follow a broker's log. After each step of bytes, a flush in the background ends by writing a
//! [`RecoverySnapshot`], at which the next recovery begins. A log that does not grow causes no sync.
//!
//! A [burst](crate::bursts) in a replicated log is flushed only afterwards, because other replicas serve while this one recovers.

use std::sync::Arc;

use klamm_types::{LeaderEpoch, Offset};
use parking_lot::Mutex;
use tracing::debug;

use super::{FlushKind, Log};
use crate::bursts::Burst;
use crate::error::StorageError;
use crate::log_files::LogLocation;
use crate::offset_checkpoints::Generation;
use crate::recovery_snapshot::RecoverySnapshot;

/// Each snapshot reads the segment's indexes, so the steps grow with the segment.
const STEPS_PER_SEGMENT: u64 = 32;
const STEP_DIVISOR_AT_START: u64 = 64;
/// With many producers, snapshots are large and therefore rarer.
const STEP_BYTES_PER_PRODUCER: u64 = 4 << 10;
/// Appends after so long a pause begin a new burst.
const PAUSE_MS: u64 = 5_000;

/// A log has this from when it may have the file.
#[derive(Debug, Default)]
pub(super) struct SnapshotState {
    /// The base offset of the last snapshot's segment, and its position there.
    base: Offset,
    position: u64,
    is_due: bool,
    /// When an append last looked whether a step is complete.
    checked_ms: Option<i64>,
    burst: Option<Burst>,
    /// The appends are too many or have lasted too long for a burst.
    is_sustained: bool,
    /// Held while the file is written or removed.
    file: Arc<Mutex<()>>,
}

impl SnapshotState {
    pub(super) fn at((base, position): (Offset, u64)) -> Box<Self> {
        Box::new(Self { base, position, ..Self::default() })
    }

    /// How much of the active segment comes after the last snapshot.
    fn bytes_after(&self, active_base: Offset, active_bytes: u64) -> u64 {
        let covered = if self.base == active_base { self.position } else { 0 };
        active_bytes.saturating_sub(covered)
    }
}

/// A snapshot that becomes true with a flush.
#[derive(Debug)]
pub(super) struct PendingSnapshot {
    snapshot: RecoverySnapshot,
    file: Arc<Mutex<()>>,
}

impl PendingSnapshot {
    /// Recovery is only slower without it, so no flush fails for it.
    pub(super) fn write(&self, location: &LogLocation, generation: &Generation) {
        let written = self.snapshot.render(location).and_then(|rendered| {
            let _file = self.file.lock();
            if generation.has_ended() { Ok(()) } else { RecoverySnapshot::write(location, &rendered) }
        });
        if let Err(error) = written {
            debug!(directory = %location.dir.display(), "no recovery snapshot was written: {error}");
        }
    }
}

impl Log {
    /// For each append.
    pub(super) fn request_recovery_snapshot_in_time(&mut self, now_ms: i64) {
        let size = self.active_segment_bytes();
        if size < self.options.recovery_step_bytes || !self.takes_recovery_snapshots() {
            return;
        }
        let base = self.active_segment_base_offset();
        let is_replica = self.is_replica();
        let state = self.recovery_snapshot.get_or_insert_default();
        let passed_ms = state.checked_ms.map_or(u64::MAX, |checked_ms| checked_ms.abs_diff(now_ms));
        if passed_ms < self.options.recovery_step_ms {
            return;
        }
        state.checked_ms = Some(now_ms);
        if is_replica && (!state.is_sustained || passed_ms >= PAUSE_MS) {
            let bytes = state.bytes_after(base, size);
            let burst = state.burst.get_or_insert_with(|| Burst::among(&self.bursts));
            state.is_sustained = burst.resize(bytes) >= self.options.burst_bytes;
        }
        if state.is_sustained || !is_replica {
            self.request_recovery_snapshot_after_step();
        }
    }

    /// A command syncs everything at its end, and leaves no snapshot.
    fn takes_recovery_snapshots(&self) -> bool {
        self.has_flusher && !self.location.disk.flushes_early()
    }

    /// Ends the log's burst. The owner calls this about once a minute.
    pub fn request_recovery_snapshot_if_due(&mut self) {
        if let Some(state) = &mut self.recovery_snapshot {
            state.burst = None;
            state.is_sustained = true;
        }
        self.request_recovery_snapshot_after_step();
    }

    fn request_recovery_snapshot_after_step(&mut self) {
        let size = self.active_segment_bytes();
        if size >= self.options.recovery_step_bytes {
            let of_producers = self.producer_count() as u64 * STEP_BYTES_PER_PRODUCER;
            self.request_recovery_snapshot_after(
                self.options.recovery_step_bytes.max(size / STEPS_PER_SEGMENT).max(of_producers),
            );
        }
    }

    /// What recovery has written again is dirty anyway, and the next crash would repeat that work.
    pub(super) fn request_recovery_snapshot_at_start(&mut self) {
        if self.flushed_offset < self.log_end_offset {
            self.request_recovery_snapshot_after(self.options.recovery_step_bytes / STEP_DIVISOR_AT_START);
        } else {
            self.request_recovery_snapshot_after_step();
        }
    }

    fn request_recovery_snapshot_after(&mut self, step: u64) {
        let size = self.active_segment_bytes();
        if size < step || !self.takes_recovery_snapshots() {
            return;
        }
        let base = self.active_segment_base_offset();
        let state = self.recovery_snapshot.get_or_insert_default();
        if !state.is_due && state.bytes_after(base, size) >= step {
            state.is_due = true;
            self.request_flush(FlushKind::Background);
        }
    }

    pub(super) fn is_recovery_snapshot_due(&self) -> bool {
        self.recovery_snapshot.as_ref().is_some_and(|state| state.is_due)
    }

    /// The snapshot at the log end offset, if one is due.
    pub(super) fn take_recovery_snapshot(&mut self) -> Result<Option<PendingSnapshot>, StorageError> {
        let has_space = self.is_recovery_snapshot_due() && self.has_space_for_replica(0);
        let Some(state) = self.recovery_snapshot.as_mut().filter(|state| state.is_due) else {
            return Ok(None);
        };
        let slot = self.segments.len() - 1;
        let active = &mut self.segments[slot];
        state.is_due = false;
        state.base = active.base;
        state.position = active.size;
        if !has_space || active.size == 0 {
            return Ok(None);
        }
        let snapshot = RecoverySnapshot {
            base: active.base,
            next_offset: self.log_end_offset,
            latest_epoch: self.epochs.latest().unwrap_or(LeaderEpoch::UNKNOWN),
            largest: active.largest(&self.location)?,
            lengths: active.write_out(&self.location)?,
            producers: self.producers.render_with_recent_batches(),
        };
        Ok(Some(PendingSnapshot { snapshot, file: Arc::clone(&state.file) }))
    }

    /// Must follow the end of the generation, which stops a flush in progress from writing one, and precede the truncation.
    pub(super) fn remove_recovery_snapshot(&mut self) -> Result<(), StorageError> {
        if let Some(state) = &self.recovery_snapshot {
            let _file = state.file.lock();
            RecoverySnapshot::remove(&self.location)?;
        }
        self.recovery_snapshot = None;
        Ok(())
    }
}
