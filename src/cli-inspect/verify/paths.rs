//! Resolves path arguments against `-d DIR` and `KLAMM_DIR`, for `verify` and `dump-segment`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_bucket::{Location, ReadDisk};
use klamm_cli_base::output::Output;
use klamm_log_reader::verify::is_log_directory;
use klamm_storage::{DirKind, PartitionDir};
use klamm_types::Order as _;

fn directory_of_environment() -> Option<PathBuf> {
    std::env::var_os("KLAMM_DIR").filter(|dir| !dir.is_empty()).map(PathBuf::from)
}

/// Without `names`, returns the directories of `-d` or `KLAMM_DIR`. Otherwise each name is looked up in them as a
/// partition directory, a file, or a topic, which expands to all its partitions. A path that exists as given takes
/// precedence over `KLAMM_DIR`, but not over `-d`. Also returns the disk that has them.
pub(crate) fn resolve(
    flagged: &[PathBuf],
    names: &[PathBuf],
    output: &Output,
) -> (Arc<ReadDisk>, Vec<PathBuf>) {
    let directories = match flagged {
        [] => Vec::from_iter(directory_of_environment()),
        _ => flagged.to_vec(),
    };
    // A variable is not read for nothing.
    let is_used = |_: &&PathBuf| {
        names.is_empty()
            || !flagged.is_empty()
            || names.iter().any(|it| !it.exists() && !klamm_bucket::is_bucket(it))
    };
    let used = directories.iter().filter(is_used).chain(names).map(PathBuf::as_path);
    let disk = ReadDisk::open(used, &output.findings().bucket_listener());
    let mut paths = Vec::new();
    for name in names {
        let is_own = name.is_absolute()
            || disk.at(name).is_bucket()
            || name.as_os_str() == "-"
            || (flagged.is_empty() && name.exists());
        let inside = directories.iter().filter(|_| !is_own).flat_map(|dir| in_directory(&disk.at(dir), name));
        let inside: Vec<PathBuf> = inside.collect();
        match flagged.first() {
            _ if !inside.is_empty() => paths.extend(inside),
            // Use the joined path, so that the error shows where it was expected.
            Some(first) if !is_own && !name.exists() => paths.push(first.join(name)),
            _ => paths.push(name.clone()),
        }
    }
    // `-d first second` names two directories.
    let are_directories = || paths.iter().all(|path| is_log_directory(&*disk, path).unwrap_or(false));
    if paths.is_empty() || (!flagged.is_empty() && are_directories()) {
        paths.retain(|path| !directories.contains(path));
        paths.splice(..0, directories);
    }
    (disk, paths)
}

/// A tier beside a backup is a directory of its own.
fn in_directory(directory: &Location, name: &Path) -> Vec<PathBuf> {
    let tier = directory.tier().filter(|_| !directory.shows_tier()).map(|tier| directory.at(&tier.path));
    [directory].into_iter().chain(&tier).flat_map(|directory| named_in(directory, name)).collect()
}

fn named_in(location: &Location, name: &Path) -> Vec<PathBuf> {
    let directory = location.path();
    if location.join(name).exists() {
        return vec![directory.join(name)];
    }
    let entries = location.disk().list(directory).unwrap_or_default();
    let dirs = entries.iter().filter(|entry| entry.is_dir);
    let mut dirs: Vec<PartitionDir> = dirs
        .filter_map(|entry| PartitionDir::parse(&directory.join(&entry.name)))
        .filter(|dir| dir.kind == DirKind::Current && name.as_os_str() == dir.partition.topic.as_str())
        .collect();
    dirs.order_by_key(|dir| dir.partition.partition);
    dirs.into_iter().map(|dir| dir.path).collect()
}
