//! The only replica of a partition between an unclean stop and its recovery.
//!
//! A power failure can leave damage among the last batches. Recovery cuts the log there, and may give the later offsets to new
//! records. A reader that had passed the cut could not continue afterwards, so it reads the log as recovery will leave it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_storage::checkpoint::CLEANER_OFFSET_FILE;
use klamm_storage::disk::ReadFile;
use klamm_storage::gaps::State;
use klamm_storage::log_end::Checkpointed;
use klamm_storage::log_files::Suffix;
use klamm_storage::scan::SCAN_WINDOW;
use klamm_storage::source::{PartitionFiles, SegmentFile, SegmentSource};
use klamm_storage::{Damage, DamageKind, OpenHints, RecoveryPreview, StorageError, preview_recovery};
use klamm_types::Offset;

use super::LogReader;
use crate::directory::RecoveryForecast;

impl LogReader {
    fn awaits_recovery(&self) -> bool {
        self.situation.has_no_other_replica()
            && self.log_dir.as_ref().is_some_and(|(directory, _)| directory.awaits_recovery())
    }

    /// The offset that the log had reached, if it awaits its recovery.
    pub(super) fn reached_offset(&self) -> Option<Offset> {
        match &self.look {
            Some(look) => *look.reached_offset.get_or_init(|| self.read_reached_offset()),
            None => self.read_reached_offset(),
        }
    }

    fn read_reached_offset(&self) -> Option<Offset> {
        let (directory, partition) = self.log_dir.as_ref().filter(|_| self.awaits_recovery())?;
        let checkpointed = Checkpointed {
            directory: State::Unclean,
            recovery_point: directory.current_recovery_point(partition),
            high_watermark: directory.current_high_watermark(partition),
        };
        Some(checkpointed.reached_offset(self.situation, &directory.disk, self.dir()))
    }

    fn forecast(&self) -> Option<Arc<RecoveryForecast>> {
        let (directory, partition) = self.log_dir.as_ref().filter(|_| self.awaits_recovery())?;
        Some(directory.forecast_of(partition))
    }

    /// `None` if recovery would fail.
    fn preview<'a>(&self, forecast: &'a RecoveryForecast) -> Option<&'a RecoveryPreview> {
        let (directory, partition) = self.log_dir.as_ref()?;
        let run = || {
            let hints = OpenHints {
                recovery_point: directory.current_recovery_point(partition).unwrap_or_default(),
                log_start_offset: Some(self.start),
                high_watermark: directory.current_high_watermark(partition),
                cleaner_point: directory.checkpoint_entry(CLEANER_OFFSET_FILE, partition).ok()?,
                trusts_recovery_snapshot: true,
                ..OpenHints::default()
            };
            preview_recovery(&directory.disk, self.dir(), self.situation, hints).ok()
        };
        forecast.preview.get_or_init(run).as_ref()
    }

    fn has_damage_from(&self, from: Offset) -> Result<bool, StorageError> {
        let mut cursor = self.cursor(from.max(self.log_start_offset()?));
        loop {
            match cursor.read(SCAN_WINDOW, Offset(i64::MAX)) {
                Ok(Some(_)) => {}
                Err(StorageError::Damaged(_)) => return Ok(true),
                end => return end.map(|_| false),
            }
        }
    }

    /// Where recovery will cut the log at damage, if no checkpoint shows that it had come further. Reads the batches that no
    /// checkpoint covers.
    pub fn recovery_cut(&self) -> Option<Offset> {
        let forecast = self.forecast()?;
        let reached = self.reached_offset()?;
        // Whoever reads the log reports an error.
        if !forecast.has_late_damage.get_or_init(|| self.has_damage_from(reached).unwrap_or(false)) {
            return None;
        }
        if self.is_look() {
            return self.current().recovery_cut();
        }
        let cut = self.preview(&forecast)?.cut_offset;
        (reached <= cut && cut < self.log_end_offset().ok()?).then_some(cut)
    }

    /// Ends the log where recovery will. Also returns that offset, if the files have later records.
    pub fn as_recovered(&self) -> Result<(Self, Option<Offset>), StorageError> {
        let cut = self.recovery_cut();
        let mut log = Self { follows_recovery: true, ..self.clone() };
        if cut.is_some()
            && let Some(forecast) = self.forecast()
            && let Some(preview) = self.preview(&forecast)
        {
            log = log.current();
            log.source = Arc::new(RecoveredFiles {
                recovered: PartitionFiles::new(Arc::clone(&preview.disk), self.dir()),
                stored: Arc::clone(&log.source),
                stored_segments: log.segments()?,
                has_changed: AtomicBool::new(false),
            });
        }
        Ok((log, cut))
    }

    /// A corrupt batch that recovery will cut is a loss like that of the log's end, so readers report it and go on.
    pub(super) fn as_recovery_sees(&self, mut damage: Damage) -> Damage {
        let is_corrupt = matches!(damage.kind, DamageKind::Corrupt | DamageKind::Truncated);
        let Some((directory, partition)) =
            self.log_dir.as_ref().filter(|_| is_corrupt && self.follows_recovery)
        else {
            return damage;
        };
        let is_cut = |forecast: Arc<_>| {
            self.preview(&forecast).is_some_and(|it| it.cut_offset <= damage.offsets.start)
        };
        let is_unsynced = directory.recovery_point(partition).unwrap_or_default() <= damage.offsets.start;
        if is_unsynced && self.forecast().is_some_and(is_cut) {
            damage.kind = DamageKind::Missing;
        }
        damage
    }
}

/// The files as recovery will leave them, until a process has changed them.
#[derive(Debug)]
struct RecoveredFiles {
    recovered: PartitionFiles,
    stored: Arc<dyn SegmentSource>,
    stored_segments: Vec<SegmentFile>,
    has_changed: AtomicBool,
}

impl RecoveredFiles {
    fn current(&self) -> &dyn SegmentSource {
        let is_unchanged = !self.has_changed.load(Ordering::Relaxed)
            && self.stored.segments().is_ok_and(|segments| segments == self.stored_segments);
        if is_unchanged {
            return &self.recovered;
        }
        self.has_changed.store(true, Ordering::Relaxed);
        &*self.stored
    }
}

impl SegmentSource for RecoveredFiles {
    fn location(&self) -> &Path {
        self.stored.location()
    }

    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        self.stored.path(base, suffix)
    }

    fn file_names(&self) -> Result<Vec<String>, StorageError> {
        self.current().file_names()
    }

    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        self.current().segments()
    }

    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn ReadFile>>, StorageError> {
        self.current().open(base, suffix)
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        self.current().read(name)
    }

    fn origin_of(&self, _: Offset) -> Option<&dyn SegmentSource> {
        Some(self)
    }
}
