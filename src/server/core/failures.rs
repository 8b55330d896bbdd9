//! The handling of failed log directories.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use klamm_controller::Controller;
use klamm_replication::Partitions;
use klamm_storage::LogDirectories;
use klamm_types::Uuid;
use tokio::sync::watch;
use tracing::error;

#[derive(Clone)]
pub struct Failures {
    partitions: Arc<Partitions>,
    directories: Arc<LogDirectories>,
    controller: Controller,
    metadata_dir: PathBuf,
    failed: watch::Sender<bool>,
    /// The number of failed directories at the last check.
    known: watch::Sender<usize>,
}

impl Failures {
    pub(crate) fn new(
        partitions: Arc<Partitions>,
        directories: Arc<LogDirectories>,
        controller: Controller,
        metadata_dir: PathBuf,
    ) -> Self {
        let failed = watch::Sender::new(false);
        let known = watch::Sender::new(0);
        Self { partitions, directories, controller, metadata_dir, failed, known }
    }

    /// The number of failed log directories.
    pub fn subscribe_count(&self) -> watch::Receiver<usize> {
        self.known.subscribe()
    }

    /// Resolves when the broker can no longer serve: every log directory has failed, or that of the metadata log.
    pub async fn fatal(&self) {
        // The sender lives in `self`.
        let _ = self.failed.subscribe().wait_for(|failed| *failed).await;
    }

    /// Runs [`Failures::check`] if another directory has failed since the last check. Not every I/O error belongs to a
    /// partition.
    pub(crate) fn check_if_changed(&self) {
        let failed = self.directories.all().iter().filter(|directory| directory.health().failure().is_some());
        if failed.count() > *self.known.borrow() {
            self.check();
        }
    }

    /// Takes the partitions of failed directories offline; the others keep serving. The broker fails if no directory is
    /// left, or if that of the metadata log has failed.
    pub(crate) fn check(&self) {
        if self.partitions.drop_failed_directories() == 0 {
            error!("every log directory has failed");
            self.failed.send_replace(true);
        }
        let failed = self.directories.all().iter().filter(|directory| directory.health().failure().is_some());
        let failed: BTreeSet<Uuid> = failed.filter_map(|directory| directory.id()).collect();
        let count = failed.len();
        if !failed.is_empty() {
            self.controller.note_failed_directories(failed);
        }
        self.known.send_if_modified(|known| std::mem::replace(known, count) != count);
        let metadata = self.directories.at(&self.metadata_dir);
        if metadata.is_none_or(|directory| directory.health().failure().is_some()) {
            error!(directory = %self.metadata_dir.display(), "the directory of the metadata log has failed");
            self.failed.send_replace(true);
        }
    }
}
