//! A log that a command leaves closed for now. Unlike one that has failed to open, it lets the directory be marked clean again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_types::Offset;

use super::PlannedLog;
use crate::offset_checkpoints::{Generation, LogCheckpoint};

#[derive(Debug)]
pub struct DeferredLog(PlannedLog);

impl PlannedLog {
    /// Only for a log that the last command has closed cleanly.
    pub fn defer(self) -> DeferredLog {
        assert!(self.directory.clean_broker_epoch.is_some(), "{} needs recovery", self.partition);
        self.directory.unopened.fetch_sub(1, Ordering::Relaxed);
        DeferredLog(self)
    }
}

impl DeferredLog {
    pub fn planned(&self) -> &PlannedLog {
        &self.0
    }

    /// Keeps the log's entries as the checkpoints have them whenever these are written.
    pub fn checkpoint(&self) -> LogCheckpoint {
        let generation = Generation::default();
        generation.clone().advance();
        LogCheckpoint {
            partition: self.0.partition.clone(),
            directory: Arc::clone(self.0.directory.context.checkpoints.directory()),
            recovery_point: Offset::ZERO,
            high_watermark: Offset::ZERO,
            log_start_offset: None,
            cleaner_point: None,
            generation,
        }
    }

    /// The directory is not marked clean unless the result is opened.
    pub fn resume(self) -> PlannedLog {
        self.0.directory.unopened.fetch_add(1, Ordering::Relaxed);
        self.0
    }
}
