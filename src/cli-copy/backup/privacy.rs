//! Keeps a backup from other users, because it has every record of the cluster in plain form.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use klamm_storage::backup::MARKER_FILE;
use nix::sys::stat::{Mode, umask};

const GROUP_AND_OTHERS: Mode = Mode::S_IRWXG.union(Mode::S_IRWXO);

/// Makes a new backup readable by its owner only. In an existing one, new files are readable by whoever may read its marker,
/// so that a `chmod -R` lasts.
pub(crate) fn protect(dir: &Path) {
    let marker = fs::metadata(dir.join(MARKER_FILE)).ok();
    let mode = Mode::from_bits_truncate(marker.as_ref().map_or(0, |marker| marker.permissions().mode()));
    let mut denied = umask(GROUP_AND_OTHERS);
    for class in [Mode::S_IRWXG, Mode::S_IRWXO].into_iter().filter(|class| !mode.intersects(*class)) {
        denied |= class;
    }
    umask(denied);
    if marker.is_none() {
        // It may not exist yet, or be another user's mount point. Its files are private in any case.
        let _ = fs::set_permissions(dir, fs::Permissions::from_mode(0o700));
    }
}
