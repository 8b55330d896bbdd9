//! Keeps a backup from other users, because it has every record of the cluster in plain form.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use klamm_storage::RealDisk;
use klamm_storage::backup::MARKER_FILE;
use klamm_storage::disk::{descriptor_budget, make_dir_private};

const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
/// An open log has three files, and its indexes cache up to 20 KiB.
const OPEN_FILES_MAX: usize = 600;

/// The disk on which a backup is written. A new one is readable by its owner only. In an existing one, new files are readable by
/// whoever may read its marker, so that a `chmod -R` lasts. The process's umask would also apply to the source of `backup -d`.
pub(crate) fn disk_for(dir: &Path) -> Arc<RealDisk> {
    let mode = fs::metadata(dir.join(MARKER_FILE)).map_or(0, |marker| marker.permissions().mode());
    let umask = [GROUP, OTHERS].into_iter().filter(|class| mode & class == 0).sum();
    // The other files are sockets, and those that a sync opens.
    RealDisk::with_umask(OPEN_FILES_MAX.min(descriptor_budget().limit / 4), umask)
}

/// Makes the directory of a new backup private, if it exists already.
pub(crate) fn protect(dir: &Path) {
    if !dir.join(MARKER_FILE).exists() {
        // It may be another user's mount point. Its files are private in any case.
        let _ = make_dir_private(dir);
    }
}
