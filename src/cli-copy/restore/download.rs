//! `klamm restore BUCKET -d DIR`: copies a log directory out of a bucket, file by file.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use indicatif::ProgressBar;
use klamm_bucket::{BucketError, Location};
use klamm_cli_base::buckets::{UNFINISHED_RESTORE, WithTraffic};
use klamm_cli_base::exit::{Exit, in_one_line};
use klamm_cli_base::output::Output;
use klamm_directory::{Directory, Finding, Severity, check_log_directory, require_log_directory};
use klamm_storage::backup::is_backup_file;
use klamm_storage::checkpoint::{FORMATS_FILE, LOCK_FILE, META_PROPERTIES_FILE, is_entry_of_empty_directory};
use klamm_storage::disk::{
    Access, DirectoryEntry, SyncSet, concurrent_syncs_max, create_dir_durably, create_log_dir_durably,
};
use klamm_storage::{CopyFile, Demand, Disk, PartitionDir, RealDisk, Reserve};
use klamm_types::{ByteSize, Clock as _, SystemClock, plural};
use serde_json::json;

use super::Args;
use crate::backup::privacy;
use klamm_directory::contents::{self, Choice};

const UNSYNCED_FILES_MAX: usize = 64;
const CHUNK_BYTES: usize = 1 << 20;

/// A file or a partition directory, by its path in the log directory.
struct Entry {
    path: PathBuf,
    /// `None` for a directory.
    bytes: Option<u64>,
    modified_ms: i64,
}

/// Whether all files of a backup can be copied as they are. Otherwise its records are restored, as into a cluster.
pub(super) fn applies(args: &Args, source: &Location, dir: &Path) -> bool {
    let has_tier = || {
        source
            .tier()
            .is_some_and(|tier| tier.topics.iter().any(|it| it.deleted_ms.is_none() || source.shows_tier()))
    };
    !selects_or_changes(args) && require_log_directory(dir).is_err() && (args.partial || !has_tier())
}

pub(super) fn run(args: &Args, source: &Location, dir: &Path, output: &mut Output) -> anyhow::Result<Exit> {
    check_log_directory(source)?;
    if !dir.join(UNFINISHED_RESTORE).is_dir() {
        leftovers_in(&*RealDisk::new(), dir, &[])?;
    }
    if args.partial {
        source.skip_damage();
    } else {
        require_whole(args, source, output)?;
    }
    let entries = entries_of(&*source.disk(), &args.directory, Path::new(""), output)?;
    let files = entries.iter().filter(|entry| entry.bytes.is_some()).count();
    let bytes: u64 = entries.iter().filter_map(|entry| entry.bytes).sum();
    if args.execute {
        privacy::protect(dir);
        let bar = output.progress_bytes(bytes, "restoring");
        let copied = copy_all(args, source, &entries, dir, &bar);
        bar.finish_and_clear();
        copied?;
    } else {
        leftovers_in(&*RealDisk::new(), dir, &entries)?;
    }
    let what = format!("{} ({}) into {}", plural(files, "file"), ByteSize(bytes), dir.display());
    if args.copy.json {
        let report = json!({"dir": dir.display().to_string(), "files": files, "bytes": bytes, "executed": args.execute});
        output.json(&WithTraffic::of(&report))?;
    } else if !args.execute {
        output.line(format_args!("would restore {what}"))?;
    }
    output.info(if args.execute {
        format!("restored {what}")
    } else {
        "nothing was restored: add --execute to restore".to_owned()
    });
    Ok(Exit::Done)
}

/// Makes the checks of a restore into a cluster.
fn require_whole(args: &Args, source: &Location, output: &mut Output) -> anyhow::Result<()> {
    let selection = args.selection.selection();
    let choice = Choice::whole(&selection);
    let contents = contents::read(Directory::open(source, output.findings())?.without_tier()?, choice)?;
    contents.warnings.iter().for_each(|warning| output.warn(warning));
    for gap in contents.topics.iter().flat_map(|stored| &stored.gaps) {
        output.damage(gap);
    }
    match contents.defects.first() {
        Some(defect) => bail!("{defect}; add '--partial' to restore what there is"),
        None => Ok(()),
    }
}

fn selects_or_changes(args: &Args) -> bool {
    let selection = args.selection.selection();
    let selects = !(selection.topics.is_empty() && selection.exclude.is_empty())
        || args.until.is_some()
        || args.run.is_some();
    let changes = args.replication_factor.is_some() || !args.config.is_empty() || args.produce;
    selects || changes || args.no_groups || args.access.no_acls
}

/// What an interrupted restore has left in `dir`, of these `entries` or of an earlier state of the backup. Fails at anything else.
fn leftovers_in(disk: &dyn Disk, dir: &Path, entries: &[Entry]) -> anyhow::Result<Vec<DirectoryEntry>> {
    let mut found = match disk.list(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        found => found.with_context(|| format!("cannot read {}", dir.display()))?,
    };
    let is_interrupted = found.iter().any(|entry| entry.name == UNFINISHED_RESTORE);
    let paths: HashSet<&Path> = entries.iter().map(|entry| entry.path.as_path()).collect();
    // The user's formats must not be overwritten by those of a plain copy of a directory.
    let is_in_the_way = |name: &str| {
        !is_entry_of_empty_directory(name) || (name == FORMATS_FILE && paths.contains(Path::new(name)))
    };
    found.retain(|entry| entry.name != UNFINISHED_RESTORE && is_in_the_way(&entry.name));
    let is_restored = |entry: &DirectoryEntry| {
        let path = Path::new(&entry.name);
        paths.contains(path)
            || is_backup_file(&entry.name)
            || (entry.is_dir && PartitionDir::parse(path).is_some())
    };
    if let Some(other) = found.iter().find(|entry| !is_interrupted || !is_restored(entry)) {
        bail!(
            "{} is not empty: it has {}; a restore with '-d' needs a log directory, or a new or empty one",
            dir.display(),
            other.name
        );
    }
    Ok(found)
}

/// A directory comes before its files.
fn entries_of(disk: &dyn Disk, root: &Path, dir: &Path, output: &Output) -> anyhow::Result<Vec<Entry>> {
    let cannot_read = |path: &Path| format!("cannot read {}", root.join(path).display());
    let mut entries = Vec::new();
    for found in disk.list(&root.join(dir)).with_context(|| cannot_read(dir))? {
        let path = dir.join(&found.name);
        if found.is_dir {
            let inside = match entries_of(disk, root, &path, output) {
                // Only '--partial' gets this far.
                Err(error) if is_damaged_object(&error) => {
                    output.findings().add(Finding::new(Severity::Damage, in_one_line(&error)));
                    continue;
                }
                inside => inside?,
            };
            entries.push(Entry { path, bytes: None, modified_ms: 0 });
            entries.extend(inside);
        } else if found.name != LOCK_FILE {
            let stat = disk.stat(&root.join(&path))?.with_context(|| cannot_read(&path))?;
            entries.push(Entry { path, bytes: Some(stat.len), modified_ms: stat.modified_ms });
        }
    }
    Ok(entries)
}

fn is_damaged_object(error: &anyhow::Error) -> bool {
    let inner = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
    inner.and_then(|inner| inner.downcast_ref()).is_some_and(BucketError::is_damage)
}

fn copy_all(
    args: &Args,
    source: &Location,
    entries: &[Entry],
    dir: &Path,
    bar: &ProgressBar,
) -> anyhow::Result<()> {
    let disk = privacy::disk();
    let cannot_write = || format!("cannot write to {}", dir.display());
    create_log_dir_durably(&*disk, dir).with_context(cannot_write)?;
    let _lock = disk.lock(&dir.join(LOCK_FILE))?;
    for leftover in leftovers_in(&*disk, dir, entries)? {
        let path = dir.join(&leftover.name);
        if leftover.is_dir { disk.remove_dir(&path) } else { disk.remove_file(&path) }
            .with_context(cannot_write)?;
    }
    let bytes = entries.iter().filter_map(|entry| entry.bytes).sum();
    Demand::of(bytes, Reserve::Most).check(&*disk, dir).with_context(cannot_write)?;
    create_dir_durably(&*disk, &dir.join(UNFINISHED_RESTORE)).with_context(cannot_write)?;
    let clock = SystemClock::new();
    let began = clock.elapsed();
    let pace = |bytes: u64| {
        bar.inc(bytes);
        let rate = args.copy.bytes_per_second_max();
        let due = rate.map(|rate| std::time::Duration::from_secs_f64(bar.position() as f64 / rate as f64));
        std::thread::park_timeout((began + due.unwrap_or_default()).saturating_sub(clock.elapsed()));
    };
    for group in entries.chunks(concurrent_syncs_max(UNSYNCED_FILES_MAX)) {
        let mut copies = Vec::new();
        for entry in group {
            let (from, to) = (source.join(&entry.path), dir.join(&entry.path));
            match entry.bytes {
                Some(_) => {
                    copy_file(&from, &*disk, &to, entry.modified_ms, &pace).map(|copy| copies.push(copy))
                }
                None => disk.create_dir(&to),
            }
            .with_context(|| format!("cannot copy {} to {}", from.path().display(), to.display()))?;
        }
        CopyFile::finish_all(&mut copies).with_context(cannot_write)?;
    }
    finish(&*disk, entries, dir).with_context(cannot_write)
}

fn copy_file<'a>(
    from: &Location,
    disk: &'a dyn Disk,
    to: &Path,
    modified_ms: i64,
    pace: &dyn Fn(u64),
) -> std::io::Result<CopyFile<'a>> {
    let source = from.disk().open(from.path(), Access::Read)?;
    let len = source.len()?;
    let mut target = CopyFile::create(disk, to, len, Reserve::Most)?;
    let mut chunk = vec![0; CHUNK_BYTES.min(len as usize)];
    while let count @ 1.. = source.read_at(&mut chunk, target.size_bytes())? {
        target.append(&chunk[..count])?;
        pace(count as u64);
    }
    target.file().set_modified_ms(modified_ms)?;
    Ok(target)
}

fn finish(disk: &dyn Disk, entries: &[Entry], dir: &Path) -> std::io::Result<()> {
    let mut names = SyncSet::on(disk);
    for partition in entries.iter().filter(|entry| entry.bytes.is_none()) {
        names.add_dir(&dir.join(&partition.path));
    }
    names.add_dir(dir);
    names.sync()?;
    disk.remove_dir(&dir.join(UNFINISHED_RESTORE))?;
    // A lock file would say that the directory has lost its meta.properties.
    if disk.stat(&dir.join(META_PROPERTIES_FILE))?.is_none() {
        disk.remove_file(&dir.join(LOCK_FILE))?;
    }
    disk.sync_dir(dir)
}

#[cfg(test)]
mod tests {
    use klamm_test_support::faulty_disk::{FaultyDisk, Survival};

    use super::*;

    #[test]
    fn a_download_loses_its_mark_only_when_all_its_files_are_durable() {
        let (disk, dir) = (FaultyDisk::new(), Path::new("/d"));
        create_dir_durably(&*disk, &dir.join(UNFINISHED_RESTORE)).unwrap();
        disk.create_dir(&dir.join("t-0")).unwrap();
        let file = dir.join("t-0/file");
        disk.open(&file, Access::Create).unwrap();
        disk.record();
        finish(&*disk, &[Entry { path: "t-0".into(), bytes: None, modified_ms: 0 }], dir).unwrap();
        let has = |disk: &FaultyDisk, path: &Path| disk.stat(path).unwrap().is_some();
        for moment in disk.crash_points() {
            let left = moment.restart(Survival::LastEntry);
            assert!(has(&left, &dir.join(UNFINISHED_RESTORE)) || has(&left, &file), "{moment:?}");
        }
        assert!(!has(&disk.restart(Survival::Nothing), &dir.join(UNFINISHED_RESTORE)));
    }
}
