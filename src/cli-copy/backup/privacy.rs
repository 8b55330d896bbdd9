//! The access to a backup or a restored directory, where it differs from that of any new log directory.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use klamm_directory::paths::split;
use klamm_directory::require_log_directory;
use klamm_log_reader::{DirectoryReader, LogReader};
use klamm_storage::backup::Marker;
use klamm_storage::disk::{
    create_dir_durably, create_dir_like, denied_classes, descriptor_budget, make_dir_private,
};
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::{Disk as _, RealDisk};
use klamm_types::METADATA_TOPIC;

/// All users can write some mounts, whatever their owner wants. A restore does not pass that on.
const RESTORED_MODE_MAX: u32 = 0o3775;
/// An open log has three files, and its indexes cache up to 20 KiB.
const OPEN_FILES_MAX: usize = 600;

/// The disk on which a backup is written.
pub(crate) fn disk() -> Arc<RealDisk> {
    // The other files are sockets, and those that a sync opens.
    RealDisk::with_files_max(OPEN_FILES_MAX.min(descriptor_budget().limit / 4))
}

/// Makes the directory of a new backup private if it exists already, even if it was prepared for a group.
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
    denied_classes(found.permissions().mode())
}
