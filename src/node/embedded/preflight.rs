//! Finds a mistake of file ownership or mode that is better reported before a broker starts on the directory.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::checkpoint::{
    JOURNAL_FILES, LOCK_FILE, META_PROPERTIES_FILE, PARTITION_METADATA_FILE, SECURED_BY_FILE,
    TOPIC_DEFAULTS_FILE,
};
use klamm_storage::disk::{OpenDirectory, is_shared_mode};
use klamm_storage::last_command::LastCommand;
use klamm_storage::tier_file::TIER_FILE;
use klamm_storage::{DirKind, Disk as _, PartitionDir, RealDisk};
use nix::errno::Errno;
use nix::fcntl::AtFlags;
use nix::unistd::{AccessFlags, faccessat, geteuid};
use thiserror::Error;

/// A partition directory or lock file that this process cannot write, as after a `sudo cp`. A broker would take the
/// log directory offline.
#[derive(Debug, Error)]
#[error("{} belongs to uid {owner} and cannot be written by uid {}: {remedy}", path.display(), geteuid())]
pub struct UnwritablePartition {
    path: PathBuf,
    owner: u32,
    remedy: String,
}

pub fn unwritable_partition(dir: &Path) -> Option<UnwritablePartition> {
    unwritable_after(None, dir)
}

/// Like [`unwritable_partition`], but leaves the logs that stay closed to [`is_writable`].
pub(super) fn unwritable_at_start(dir: &Path) -> Option<UnwritablePartition> {
    unwritable_after(LastCommand::read(&*RealDisk::new(), dir).ok().flatten().as_ref(), dir)
}

/// False only if a start would refuse the folder.
pub(super) fn is_writable(folder: &Path) -> bool {
    let (Some(dir), Some(name)) = (folder.parent(), folder.file_name()) else { return true };
    !OpenDirectory::keep(dir).is_ok_and(|directory| is_denied(&directory, name, AccessFlags::X_OK))
}

fn is_denied(directory: &Arc<OpenDirectory>, name: impl AsRef<Path>, access: AccessFlags) -> bool {
    faccessat(directory, name.as_ref(), access | AccessFlags::W_OK, AtFlags::AT_EACCESS) == Err(Errno::EACCES)
}

fn unwritable_after(last_command: Option<&LastCommand>, dir: &Path) -> Option<UnwritablePartition> {
    let directory = OpenDirectory::keep(dir).ok()?;
    let is_denied = |name: &str, access| is_denied(&directory, name, access);
    if is_denied(".", AccessFlags::X_OK) {
        return None;
    }
    let disk = RealDisk::new();
    let is_opened = |log: PartitionDir| {
        log.kind != DirKind::Current
            || last_command.is_none_or(|last| last.deferrable(&log.partition).is_none())
    };
    let is_unwritable_partition = |name: &String| {
        let path = dir.join(name);
        PartitionDir::parse(&path).is_some_and(is_opened)
            && is_denied(name, AccessFlags::X_OK)
            && !matches!(disk.stat(&path.join(PARTITION_METADATA_FILE)), Ok(None))
    };
    let partition = disk.list(dir).ok()?.into_iter().map(|entry| entry.name).find(is_unwritable_partition);
    let name = partition.or_else(|| is_denied(LOCK_FILE, AccessFlags::R_OK).then(|| LOCK_FILE.to_owned()))?;
    let remedy = remedy(dir, directory.metadata(".").ok()?.mode());
    Some(UnwritablePartition { owner: directory.metadata(&name).ok()?.uid(), path: dir.join(name), remedy })
}

fn remedy(dir: &Path, mode: u32) -> String {
    const OTHERS_WRITE: u32 = 0o002;
    let mut further = [META_PROPERTIES_FILE, TOPIC_DEFAULTS_FILE, SECURED_BY_FILE, TIER_FILE].to_vec();
    further.extend(JOURNAL_FILES);
    further.retain(|name| dir.join(name).exists());
    let dir = dir.display();
    if !is_shared_mode(mode) {
        return format!("'sudo chown -R --reference={dir} {dir}' gives all files to the directory's owner");
    }
    // The whole directory would include keys and passwords.
    let further = Vec::from_iter(further.iter().map(|name| format!("{dir}/{name}"))).join(" ");
    let logs = format!("{dir}/*/ {dir}/.[kl]* {dir}/*checkpoint {further}");
    if mode & OTHERS_WRITE != 0 {
        return format!("'sudo chmod -R a+rwX {logs}' shares the logs as the directory is shared");
    }
    format!(
        "'sudo chgrp -R --reference={dir} {logs}; sudo chmod -R g+rwX {logs}' shares the logs with the directory's group"
    )
}
