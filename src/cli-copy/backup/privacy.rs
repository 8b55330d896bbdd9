//! Keeps a backup or a restored directory from other users, because it has every record of the cluster in plain form.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use klamm_directory::paths::split;
use klamm_directory::require_log_directory;
use klamm_log_reader::{DirectoryReader, LogReader};
use klamm_storage::backup::{MARKER_FILE, Marker};
use klamm_storage::disk::{create_dir_durably, create_dir_like, descriptor_budget, make_dir_private};
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::{Disk as _, RealDisk};
use klamm_types::METADATA_TOPIC;

const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
/// All users can write some mounts, whatever their owner wants. A restore does not pass that on.
const RESTORED_MODE_MAX: u32 = 0o3775;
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
    if !Marker::exists(&*RealDisk::new(), dir) {
        // It may be another user's mount point. Its files are private in any case.
        let _ = make_dir_private(dir);
    }
}

/// Creates the missing `target` of a restore with the owner and mode of a local `source`, which may list several directories.
pub(crate) fn create_like(target: &Path, source: &Path) -> anyhow::Result<()> {
    // A list of directories is no valid target, which opening it reports.
    if target.exists() || split(target).len() > 1 || klamm_bucket::is_bucket(source) {
        return Ok(());
    }
    let mut sources = split(source);
    // The disk that has replaced a lost one says nothing about the records.
    sources.retain(|dir| require_log_directory(dir).is_ok());
    let Some(model) = sources.first() else { return Ok(()) };
    let mut mode_max = RESTORED_MODE_MAX;
    for dir in &sources {
        mode_max &= !denied_records(dir)?;
    }
    let disk = RealDisk::new();
    let create = || {
        let path = std::path::absolute(target)?;
        let parent = path.parent().unwrap_or(&path);
        create_dir_durably(&*disk, parent)?;
        create_dir_like(&path, model, mode_max)?;
        disk.sync_dir(parent)
    };
    create().with_context(|| format!("cannot create {}", target.display()))
}

/// The mode bits of the classes of users that cannot read all partitions of a log directory.
fn denied_records(dir: &Path) -> anyhow::Result<u32> {
    let disk = RealDisk::new();
    let mut classes = denied(dir);
    for folder in DirectoryReader::open(disk.clone(), dir)?.dirs()? {
        // It is often more private because of its credentials, which are not restored.
        if folder.partition.topic.as_str() == METADATA_TOPIC {
            continue;
        }
        classes |= denied(&folder.path);
        let segments = LogReader::in_dir(disk.clone(), &folder.path).segments().unwrap_or_default();
        if let Some(newest) = segments.last() {
            classes |= denied(&folder.path.join(file_name(newest.base, Suffix::Log)));
        }
    }
    Ok(classes)
}

/// The mode bits of the classes of users that have no permission on `path`. A file that was just deleted denies nothing.
fn denied(path: &Path) -> u32 {
    let Ok(found) = fs::metadata(path) else { return 0 };
    [GROUP, OTHERS].into_iter().filter(|class| found.permissions().mode() & class == 0).sum()
}
