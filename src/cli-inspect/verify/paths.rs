//! Resolves path arguments against `-d DIR` and `KLAMM_DIR`, for `verify` and `dump-segment`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_bucket::{FailureListener, Location, ReadDisk};
use klamm_cli_base::exit::usage;
use klamm_cli_base::partitions::no_such_topic;
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_directory::paths::split;
use klamm_log_reader::is_log_directory;
use klamm_storage::{DirKind, PartitionDir};
use klamm_types::Order as _;

pub(crate) fn directory_of_environment() -> Option<PathBuf> {
    std::env::var_os("KLAMM_DIR").filter(|dir| !dir.is_empty()).map(PathBuf::from)
}

/// Without `names`, returns the directories of `-d` or `KLAMM_DIR`. Otherwise each name is looked up in them as a
/// partition directory, a file, or a [`TopicSelector`], unless the command `repairs`. A path that exists as given takes
/// precedence over `KLAMM_DIR`, but not over `-d`. Also returns the disk that has them.
pub(crate) fn resolve(
    flagged: &[PathBuf],
    names: &[PathBuf],
    repairs: bool,
    listener: &Arc<dyn FailureListener>,
) -> anyhow::Result<(Arc<ReadDisk>, Vec<PathBuf>)> {
    let directories = match flagged {
        [] => Vec::from_iter(directory_of_environment()),
        _ => flagged.to_vec(),
    };
    let directories = Vec::from_iter(directories.iter().flat_map(|list| split(list)));
    let names = &Vec::from_iter(names.iter().flat_map(|list| split(list)));
    // A variable is not read for nothing.
    let is_used = |_: &&PathBuf| {
        names.is_empty()
            || !flagged.is_empty()
            || names.iter().any(|it| !it.exists() && !klamm_bucket::is_bucket(it))
    };
    let used = directories.iter().filter(is_used).chain(names).map(PathBuf::as_path);
    let disk = ReadDisk::open(used, listener);
    let mut paths = Vec::new();
    for name in names {
        let is_own = name.is_absolute()
            || disk.at(name).is_bucket()
            || name.as_os_str() == "-"
            || (flagged.is_empty() && name.exists());
        let locations = if is_own { Vec::new() } else { with_tiers(&disk, &directories) };
        let inside = Vec::from_iter(locations.iter().flat_map(|location| named_in(location, name)));
        let text = name.to_string_lossy();
        if inside.is_empty()
            && !locations.is_empty()
            && !name.exists()
            && !text.contains('/')
            && let Some(selector) = TopicSelector::unless_plain(&text).map_err(usage)?
        {
            anyhow::ensure!(
                !repairs,
                "{text}: '--repair' takes paths and the names of topics, such as orders-0 or orders"
            );
            let mut selected = selected_in(&locations, &selector)?;
            selected.retain(|path| !paths.contains(path));
            paths.extend(selected);
            continue;
        }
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
    Ok((disk, paths))
}

/// A tier beside a backup is a directory of its own.
fn with_tiers(disk: &Arc<ReadDisk>, directories: &[PathBuf]) -> Vec<Location> {
    let mut locations = Vec::new();
    for directory in directories.iter().map(|dir| disk.at(dir)) {
        locations.push(directory.clone());
        if !directory.shows_tier() {
            locations.extend(directory.tier().map(|tier| directory.at(&tier.path)));
        }
    }
    locations
}

fn named_in(location: &Location, name: &Path) -> Vec<PathBuf> {
    if location.join(name).exists() {
        return vec![location.path().join(name)];
    }
    let dirs = partition_dirs(location).into_iter();
    dirs.filter(|dir| name.as_os_str() == dir.partition.topic.as_str()).map(|dir| dir.path).collect()
}

/// Fails if nothing is selected, or a named partition is in none of the `locations`.
fn selected_in(locations: &[Location], selector: &TopicSelector) -> anyhow::Result<Vec<PathBuf>> {
    let mut dirs = Vec::from_iter(locations.iter().flat_map(partition_dirs));
    dirs.retain(|dir| selector.has_topic(dir.partition.topic.as_str()));
    if let Some(named) = selector.named() {
        let topic = named.topic.as_str();
        anyhow::ensure!(!dirs.is_empty(), no_such_topic(topic));
        let mut numbers = named.ranges.iter().flat_map(|(first, last)| *first..=*last);
        if let Some(missing) =
            numbers.find(|number| !dirs.iter().any(|dir| dir.partition.partition == *number))
        {
            anyhow::bail!("topic {topic} has no partition {missing} in the log directory");
        }
        dirs.retain(|dir| named.names(topic, dir.partition.partition));
    }
    anyhow::ensure!(!dirs.is_empty(), selector::no_match(selector));
    Ok(dirs.into_iter().map(|dir| dir.path).collect())
}

fn partition_dirs(location: &Location) -> Vec<PartitionDir> {
    let directory = location.path();
    let entries = location.disk().list(directory).unwrap_or_default();
    let dirs = entries.iter().filter(|entry| entry.is_dir);
    let mut dirs: Vec<PartitionDir> = dirs
        .filter_map(|entry| PartitionDir::parse(&directory.join(&entry.name)))
        .filter(|dir| dir.kind == DirKind::Current)
        .collect();
    dirs.order_by(|one, other| one.partition.cmp(&other.partition));
    dirs
}

/// The path relative to the working directory, if it is inside it.
pub(super) fn near(path: &Path) -> PathBuf {
    let here = std::env::current_dir().ok();
    let below = here.and_then(|here| Some(path.strip_prefix(here).ok()?.to_owned()));
    match below {
        Some(below) if below.as_os_str().is_empty() => PathBuf::from("."),
        Some(below) => below,
        None => path.to_owned(),
    }
}
