//! Shows a reader what recovery will do to a log.

use std::path::Path;
use std::sync::Arc;

use klamm_config::Tiering;
use klamm_types::Offset;
use tracing::subscriber::{NoSubscriber, with_default};

use super::{OpenHints, load};
use crate::deletions::DeletionQueue;
use crate::disk::{Disk, OverlayDisk};
use crate::error::StorageError;
use crate::log_files::LogLocation;
use crate::options::LogOptions;
use crate::situation::{CleanupPolicy, Situation};

/// A log as the next recovery will leave it.
#[derive(Debug)]
pub struct RecoveryPreview {
    /// Shows the recovered files.
    pub disk: Arc<dyn Disk>,
    /// The offset after the last batch that recovery keeps.
    pub cut_offset: Offset,
}

/// Runs the recovery of the log in `dir` on `host`, without changing a file.
pub fn preview_recovery(
    host: &Arc<dyn Disk>,
    dir: &Path,
    situation: Situation,
    hints: OpenHints,
) -> Result<RecoveryPreview, StorageError> {
    let disk: Arc<dyn Disk> = OverlayDisk::for_reader(Arc::clone(host));
    let options = LogOptions {
        assignment: situation.assignment(),
        compact: situation.policy() == CleanupPolicy::Compact,
        tiering: if situation.is_tiered() { Tiering::On } else { Tiering::Off },
        saves_cut_bytes: false,
        producer_id_expiration_ms: i64::MAX,
        ..LogOptions::default()
    };
    let location = LogLocation::new(Arc::clone(&disk), dir, &options);
    let recover = || load(&location, &DeletionQueue::default(), &options, &hints, Offset(i64::MAX), 0);
    // Its messages would tell of changes that have not happened.
    let loaded = with_default(NoSubscriber::default(), recover)?;
    Ok(RecoveryPreview { disk, cut_offset: loaded.cut_offset })
}
