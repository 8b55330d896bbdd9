//! What a power failure leaves of the files on a faulty disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::disk::read_small;
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};

/// The files below `dir` whose names have this `ending`.
pub fn contents(disk: &FaultyDisk, dir: impl AsRef<Path>, ending: &str) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = disk.files(dir.as_ref()).into_iter().filter(|path| path.to_string_lossy().ends_with(ending));
    paths.map(|path| (path.clone(), read_small(disk, &path).unwrap().unwrap())).collect()
}

/// Fails if a power failure would now change any of those files.
#[track_caller]
pub fn assert_durable(disk: &FaultyDisk, dir: impl AsRef<Path>, ending: &str) {
    let (now, left) =
        (contents(disk, &dir, ending), contents(&disk.restart(Survival::Nothing), &dir, ending));
    let changed = now.keys().chain(left.keys()).find(|path| now.get(*path) != left.get(*path));
    assert_eq!(changed, None, "a power failure changes this file");
}

/// Runs `work`, and checks the disks that a power failure can leave after each of its renames and removals.
pub fn after_each_rename(disk: &FaultyDisk, work: impl FnOnce(), check: impl Fn(&Arc<FaultyDisk>, &str)) {
    disk.record();
    work();
    let mut moments = disk.crash_points();
    moments.retain(|moment| moment.is_rename_or_removal());
    for moment in moments {
        for survival in [Survival::LastEntry, Survival::Names] {
            check(&moment.restart(survival), &format!("{moment:?}, {survival:?}"));
        }
    }
}
