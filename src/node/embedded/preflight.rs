//! Finds a mistake of file ownership that is better reported before a broker starts on the directory.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use klamm_storage::PartitionDir;
use klamm_storage::checkpoint::PARTITION_METADATA_FILE;
use nix::errno::Errno;
use nix::unistd::{AccessFlags, eaccess, geteuid};
use thiserror::Error;

/// A partition directory that this process cannot write, as after a `sudo cp`. A broker would take it offline.
#[derive(Debug, Error)]
#[error(
    "{} belongs to uid {owner} and cannot be written by uid {}: 'sudo chown -R --reference={dir} {dir}' gives all files to the \
    directory's owner",
    partition.display(),
    geteuid(),
    dir = dir.display()
)]
pub struct UnwritablePartition {
    dir: PathBuf,
    partition: PathBuf,
    owner: u32,
}

#[must_use]
pub fn unwritable_partition(dir: &Path) -> Option<UnwritablePartition> {
    let is_denied = |path: &Path| eaccess(path, AccessFlags::W_OK | AccessFlags::X_OK) == Err(Errno::EACCES);
    let mut entries = dir.read_dir().ok().filter(|_| !is_denied(dir))?.flatten().map(|entry| entry.path());
    let is_partition = |path: &Path| path.join(PARTITION_METADATA_FILE).try_exists().unwrap_or(true);
    let partition =
        entries.find(|path| PartitionDir::parse(path).is_some() && is_denied(path) && is_partition(path))?;
    Some(UnwritablePartition { dir: dir.to_owned(), owner: partition.metadata().ok()?.uid(), partition })
}
