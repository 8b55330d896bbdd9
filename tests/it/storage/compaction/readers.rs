//! Readers of a directory whose cleaner was killed at any call, or renames files between any two of theirs.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_cli_inspect::dump_segment::dump_all;
use klamm_cli_inspect::verify::Pass;
use klamm_log_reader::LogReader;
use klamm_storage::OpenHints;
use klamm_storage::disk::{
    Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, DiskStats, FileStat, LockError,
};
use klamm_storage::listing::finish_swap;
use klamm_test_support::faulty_disk::{CrashPoint, FaultyDisk, Survival};

use super::crash::{options, read_directory, recorded};
use super::world::{START_MS, last_values, names, open, partition_dir};
use crate::support::random::{Random, sampled};

/// The first moment, and each at which a file has got another name.
pub(super) fn renames(mut moments: Vec<CrashPoint>) -> Vec<CrashPoint> {
    moments.dedup_by_key(|moment| names(&moment.restart(Survival::Everything)));
    moments
}

/// `verify` and `dump-segment` find no damage, and `verify` has read what a cursor reads.
fn assert_intact(disk: &Arc<FaultyDisk>, when: &str) {
    let what = format!("{when}: {:#?}", names(disk));
    let disk: Arc<dyn Disk> = Arc::<FaultyDisk>::clone(disk);
    let mut pass = Pass::on(Arc::clone(&disk), 1);
    pass.add(&partition_dir());
    let checked = pass.run(&Output::discard()).remove(0);
    assert_eq!(checked.damage, 0, "{what}{:#?}", checked.findings);
    let log = LogReader::in_dir(Arc::clone(&disk), &partition_dir());
    assert_eq!(checked.counts.bytes, log.size_bytes().unwrap(), "{what}");
    assert_eq!(
        dump_all(disk, &partition_dir(), false, &mut Output::discard()).unwrap(),
        Exit::Done,
        "{what}"
    );
}

#[test]
fn an_interrupted_swap_is_no_damage() {
    for moment in renames(recorded().1) {
        let disk = moment.restart(Survival::Everything);
        assert_intact(&disk, "killed");
        if finish_swap(&*disk, &partition_dir()).unwrap() {
            assert_intact(&disk, "finished for a repair");
        }
    }
}

#[test]
fn the_recovery_of_a_swap_leaves_no_index_of_an_old_segment() {
    let (expected, moments) = recorded();
    for moment in renames(moments) {
        let disk = moment.restart(Survival::Everything);
        let hints = OpenHints { recovery_point: expected.end, ..OpenHints::default() };
        drop(open(&disk, options(), hints, START_MS));
        assert_intact(&disk, &format!("recovered from {moment:?}"));
    }
}

#[test]
fn a_kill_in_the_recovery_of_a_swap_is_no_damage() {
    let (expected, moments) = recorded();
    // Those of the first new segment, which replaces several.
    for moment in moments.into_iter().filter(CrashPoint::is_rename_or_removal).take(12) {
        let disk = moment.after_kill();
        disk.record();
        drop(open(
            &disk,
            options(),
            OpenHints { recovery_point: expected.end, ..OpenHints::default() },
            START_MS,
        ));
        for killed in disk.crash_points().iter().filter(|killed| killed.is_rename_or_removal()) {
            let left = killed.restart(Survival::Everything);
            assert_intact(&left, &format!("{moment:?}, then {killed:?}"));
            // Recovery then rebuilds the last indexes, which only the checkpoints of a log directory excuse.
            if !names(&left).iter().any(|name| name.ends_with(".swap")) {
                break;
            }
        }
    }
}

#[test]
fn a_rename_between_any_two_calls_of_a_reader_hides_no_record() {
    let (expected, moments) = recorded();
    let newest = last_values(&expected.records);
    let disks = Vec::from_iter(renames(moments).iter().map(|it| it.restart(Survival::Everything)));
    let logs = |disk| Vec::from_iter(names(disk).into_iter().filter(|name| name.ends_with(".log")));
    let mut random = Random::new();
    for pair in disks.windows(2).filter(|pair| logs(&pair[0]) != logs(&pair[1])) {
        // The first calls find the log's start.
        for at in (0..).filter(|at| *at < 6 || random.one_in(sampled(8, 1))) {
            let (before, after) = (Arc::clone(&pair[0]), Arc::clone(&pair[1]));
            let disk = Arc::new(Renaming { before, after, at, calls: AtomicUsize::new(0) });
            let log = LogReader::in_dir(Arc::<Renaming>::clone(&disk), &partition_dir());
            let read = read_directory(&mut log.cursor(log.log_start_offset().unwrap()));
            for (offset, _) in newest.values() {
                let is_read = read.iter().any(|entry| entry.offset == *offset);
                assert!(is_read, "offset {offset}, call {at}: {:#?}", names(&pair[0]));
            }
            if disk.calls.load(Ordering::Relaxed) <= at {
                break;
            }
        }
    }
}

/// A read-only disk on which a file is renamed at the call `at`. If that is a listing, it has neither name.
#[derive(Debug)]
struct Renaming {
    before: Arc<FaultyDisk>,
    after: Arc<FaultyDisk>,
    at: usize,
    calls: AtomicUsize,
}

impl Renaming {
    fn call(&self) -> &FaultyDisk {
        if self.calls.fetch_add(1, Ordering::Relaxed) < self.at { &self.before } else { &self.after }
    }
}

impl Disk for Renaming {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        self.call().open(path, access)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let is_during = self.calls.load(Ordering::Relaxed) == self.at;
        let mut entries = self.call().list(dir)?;
        if is_during {
            let before = self.before.list(dir)?;
            entries.retain(|entry| before.contains(entry));
        }
        Ok(entries)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        self.call().stat(path)
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn remove_dir(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        unreachable!()
    }

    fn lock(&self, _: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        unreachable!()
    }

    fn space(&self, _: &Path) -> io::Result<DiskSpace> {
        unreachable!()
    }

    fn stats(&self) -> &DiskStats {
        self.after.stats()
    }
}
