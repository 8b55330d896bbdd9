//! Mistakes about a log directory that are better named before a broker starts on it.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use klamm_cli_base::directory::refuse_partition_folder;
use klamm_storage::checkpoint::{LOCK_FILE, META_PROPERTIES_FILE, PARTITION_METADATA_FILE, SOCKET_FILE};
use klamm_storage::reader::PartitionFolder;
use nix::errno::Errno;
use nix::unistd::{AccessFlags, eaccess, geteuid};

/// Looks at what `-d` names before anything is written there.
pub(crate) fn check_place(dir: &Path) -> anyhow::Result<()> {
    refuse_partition_folder(dir)?;
    warn_of_other_files(dir);
    Ok(())
}

/// Why this process cannot write one of the directory's partitions, as after a `sudo cp`. A broker would keep it offline.
pub(crate) fn unwritable_partition(dir: &Path) -> Option<String> {
    let is_denied = |path: &Path| eaccess(path, AccessFlags::W_OK | AccessFlags::X_OK) == Err(Errno::EACCES);
    let mut folders = dir.read_dir().ok().filter(|_| !is_denied(dir))?.flatten().map(|entry| entry.path());
    let is_partition = |path: &Path| path.join(PARTITION_METADATA_FILE).try_exists().unwrap_or(true);
    let folder = folders
        .find(|path| PartitionFolder::parse(path).is_some() && is_denied(path) && is_partition(path))?;
    Some(format!(
        "{} belongs to uid {} and cannot be written by uid {}: 'sudo chown -R --reference={dir} {dir}' gives all files to the \
        directory's owner",
        folder.display(),
        folder.metadata().ok()?.uid(),
        geteuid(),
        dir = dir.display()
    ))
}

/// Warns where a log directory is about to be made among files that are not its own: `-d .` is easily typed.
fn warn_of_other_files(dir: &Path) {
    let Ok(entries) = dir.read_dir() else { return };
    let mut others = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    // Another command may be formatting it just now.
    let is_ours = |name: &str| {
        [LOCK_FILE, SOCKET_FILE, "lost+found"].contains(&name) || name.starts_with(META_PROPERTIES_FILE)
    };
    if let Some(other) = others.find(|name| !is_ours(name))
        && !dir.join(META_PROPERTIES_FILE).exists()
    {
        tracing::warn!(
            "{} is not a log directory yet, and has other files such as {other}: topics will be stored among them. Give -d a \
            folder of its own",
            dir.display()
        );
    }
}
