//! The broker of a preview. It gives the real command's answers, and cannot be made to change the directory.
//!
//! If a process holds the directory, its settings decide, so the preview asks it, and `klamm_client::preview` filters the requests.
//! Otherwise a broker starts on an [`OverlayDisk`], without the lock and without a socket.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use klamm_observe::HeldLines;
use klamm_storage::checkpoint::LOCK_FILE;
use klamm_storage::disk::{LockFile, OverlayDisk};
use klamm_storage::last_command::files_checksum;
use klamm_storage::{Disk as _, RealDisk};

use crate::error::StartError;
use crate::running::RunningNode;
use crate::start::NodeOptions;

const REPETITIONS_MAX: u32 = 10;

/// How many starts of this process have seen the files change.
static REPETITIONS: AtomicU32 = AtomicU32::new(0);

/// Whether a process that this one may ask holds the lock. The lock file is opened for writing only if it is held.
pub(super) fn has_holder(dir: &Path) -> bool {
    RealDisk::new().is_locked(&dir.join(LOCK_FILE)).unwrap_or(false) && LockFile::open(dir).is_ok()
}

/// `None` if another process has used the directory meanwhile. The start may then have taken half of a change for damage.
pub(super) async fn start(dir: &Path, options: NodeOptions) -> Result<Option<RunningNode>, StartError> {
    let checksum = || files_checksum(&*RealDisk::new(), dir).ok();
    let before = checksum();
    let lines = HeldLines::begin();
    let overlay = OverlayDisk::new();
    let started =
        RunningNode::start(NodeOptions { disk: Arc::<OverlayDisk>::clone(&overlay), ..options }).await;
    // Without a limit, a directory that something changes without its lock, such as rsync, would be tried forever.
    let is_outdated = has_holder(dir)
        || (checksum() != before && REPETITIONS.fetch_add(1, Ordering::Relaxed) < REPETITIONS_MAX);
    let failure = overlay.failure().map(|why| StartError::PreviewSpace { why: why.to_owned() });
    if is_outdated || failure.is_some() {
        if let Ok(unusable) = started {
            // It has nothing to save.
            let _ = unusable.shutdown().await;
        }
        return failure.map_or(Ok(None), Err);
    }
    lines.print();
    started.map(Some).map_err(|error| error.with_way_out(&[dir.to_owned()]))
}
