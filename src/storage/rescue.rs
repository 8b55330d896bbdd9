//! The way out of log directories that no broker can serve: a restore into a new one, which only reads them.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use klamm_types::{Suggestion, suggest};

/// Separates the log directories of a node in one argument, as in `log.dirs`.
pub const SEPARATOR: &str = ",";

/// The log directories of a node as one argument.
pub fn joined(dirs: &[impl AsRef<Path>]) -> PathBuf {
    let names: Vec<OsString> = dirs.iter().map(|dir| dir.as_ref().into()).collect();
    names.join(SEPARATOR.as_ref()).into()
}

/// A name for the new directory, beside the first of `dirs`.
pub fn new_directory(dirs: &[impl AsRef<Path>]) -> PathBuf {
    beside(dirs.first().map_or(Path::new("."), AsRef::as_ref), "restored")
}

/// A name outside `dir`, which ends with `ending`.
pub(crate) fn beside(dir: &Path, ending: &str) -> PathBuf {
    match dir.file_name() {
        Some(name) => dir.with_file_name(format!("{}-{ending}", name.display())),
        None => dir.join("..").join(ending),
    }
}

fn restore(dirs: &[impl AsRef<Path>]) -> Suggestion {
    suggest!("restore {} -d {} --execute", joined(dirs).display(), new_directory(dirs).display())
}

/// For damage that no repair mends.
pub fn after_damage(dirs: &[impl AsRef<Path>]) -> String {
    format!(
        "{} copies the intact records and the groups into a new directory, with their offsets",
        restore(dirs).with_flags(["--partial"])
    )
}

pub fn after_lost_majority(dirs: &[impl AsRef<Path>]) -> String {
    format!(
        "If most voters have lost their disks for good, a node that has kept its own can make a new cluster (see \
         docs/copies/recovery.md); if this is one, run {}",
        restore(dirs).with_flags(["--partial", "--to-log-end"])
    )
}

pub fn from_zookeeper(dirs: &[impl AsRef<Path>]) -> String {
    format!(
        "{} is from a broker in ZooKeeper mode, so klamm can only read it. {} copies its records and groups into a new \
         directory, with their offsets",
        joined(dirs).display(),
        restore(dirs)
    )
}
