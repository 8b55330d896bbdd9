//! Decides whether recovery begins at the log's [`RecoverySnapshot`], and removes one that may not stay true.

use klamm_types::{LeaderEpoch, Offset};

use super::{Files, LoadedLog, OpenHints};
use crate::error::StorageError;
use crate::log_files::LogLocation;
use crate::recovery_snapshot::{RecoverySnapshot, StoredSnapshot};

/// What is known of a log's snapshot before its segments are read.
#[derive(Default)]
pub(super) struct FoundSnapshot {
    exists: bool,
    /// The next offset, base offset and position of an intact one.
    place: Option<(Offset, Offset, u64)>,
    /// Set if it matches the files, and spares recovery some work.
    pub(super) usable: Option<RecoverySnapshot>,
}

impl FoundSnapshot {
    /// `must_rebuild` says that batches below the recovery point are needed.
    pub(super) fn read(
        location: &LogLocation,
        files: &Files,
        loaded: &LoadedLog,
        hints: &OpenHints,
        must_rebuild: bool,
    ) -> Self {
        let exists = files.has_recovery_snapshot;
        let stored =
            if exists && hints.trusts_recovery_snapshot { StoredSnapshot::read(location) } else { None };
        let Some(stored) = stored else { return Self { exists, ..Self::default() } };
        let RecoverySnapshot { base, next_offset, latest_epoch, lengths, .. } = *stored.snapshot();
        let is_passed =
            loaded.segments.iter().any(|later| later.base > base && later.base < hints.recovery_point);
        let is_needed = !hints.clean && !must_rebuild && !is_passed;
        let has_epochs = loaded.epochs.latest().unwrap_or(LeaderEpoch::UNKNOWN) >= latest_epoch;
        let usable = if is_needed && has_epochs { stored.confirm(location) } else { None };
        Self { exists, place: Some((next_offset, base, lengths.log)), usable }
    }

    /// The recovery point checkpoint may be too old to show this loss.
    pub(super) fn report_lost_end(&self, location: &LogLocation, log_end_offset: Offset) {
        if let Some((synced_to, ..)) = self.place.filter(|(synced_to, ..)| *synced_to > log_end_offset) {
            tracing::warn!(
                "{}: the log ends at offset {log_end_offset}, but had been synced up to {synced_to}. Its files were cut or \
                 damaged, and only another replica or a backup has those records",
                location.dir.display()
            );
        }
    }

    /// Removes the snapshot, unless all its records are below `trusted_to`, and so are left as they are. Returns the base offset and
    /// the position of one that stays.
    pub(super) fn keep_below(
        &self,
        location: &LogLocation,
        trusted_to: Offset,
    ) -> Result<Option<(Offset, u64)>, StorageError> {
        let kept = self.place.filter(|(next_offset, ..)| *next_offset <= trusted_to);
        if self.exists && kept.is_none() {
            RecoverySnapshot::remove(location)?;
        }
        Ok(kept.map(|(_, base, position)| (base, position)))
    }
}
