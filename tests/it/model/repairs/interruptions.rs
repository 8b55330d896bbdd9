//! A repair from a copy is killed, loses the power or runs out of space, and is repeated.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_cli_inspect::verify::repair_from;
use klamm_storage::Disk;
use klamm_storage::checkpoint::CLEAN_SHUTDOWN_FILE;
use klamm_storage::disk::{create_dir_durably, read_small, replace_file};
use klamm_storage::log_files::UNFINISHED_REPAIR_FILE;
use klamm_test_support::faulty_disk::{Failure, FaultyDisk, Survival};

use super::super::segments::segments;
use super::logs::{History, Template, entries_in};
use super::{assert_intact, harm};
use crate::support::power_failures::{after_each_rename, assert_durable, contents};
use crate::support::random::{Random, is_whole};
use crate::support::stored::files_in;

struct Scene {
    history: History,
    dir: PathBuf,
    copy: PathBuf,
    /// Damage between the markers of an earlier repair needs two runs.
    runs_max: usize,
}

impl Scene {
    fn on_faulty_disk(&self) -> Arc<FaultyDisk> {
        let disk = FaultyDisk::new();
        for (path, bytes) in files_in(&self.dir) {
            create_dir_durably(&*disk, path.parent().unwrap()).unwrap();
            replace_file(&*disk, &path, &bytes).unwrap();
        }
        disk.restart(Survival::Everything)
    }

    fn repair(&self, disk: &Arc<FaultyDisk>) -> anyhow::Result<Exit> {
        let disk: Arc<dyn Disk> = disk.clone();
        let run = || repair_from(&disk, &self.dir, std::slice::from_ref(&self.copy), &mut Output::discard());
        match run()? {
            Exit::Damage if self.runs_max > 1 => run(),
            exit => Ok(exit),
        }
    }

    fn content(&self, disk: &FaultyDisk, extension: &str) -> Vec<u8> {
        let mut paths = disk.files(&self.dir.join("t-0"));
        paths.retain(|path| path.extension().is_some_and(|it| it == extension));
        paths.sort();
        paths.iter().flat_map(|path| read_small(disk, path).unwrap().unwrap()).collect()
    }

    /// Checks the files that a power failure leaves during one repair from `copies`, and after it.
    fn assert_ordered(&self, copies: &[PathBuf]) {
        let (disk, folder) = (&self.on_faulty_disk(), self.dir.join("t-0"));
        let repaired_disk: Arc<dyn Disk> = disk.clone();
        let repair = || drop(repair_from(&repaired_disk, &self.dir, copies, &mut Output::discard()));
        let damaged = contents(disk, &folder, ".log");
        let marked = RefCell::new(Vec::new());
        after_each_rename(disk, repair, |left, when| {
            let logs = contents(left, &folder, ".log");
            // A start trusts the offset index that it finds.
            for path in logs.keys().filter(|path| when.contains(&format!("rename {}.tmp", path.display()))) {
                assert_eq!(left.stat(&path.with_extension("index")).unwrap(), None, "{when}");
            }
            // A copy's batches go in before the mark is removed, and a file of their own makes the next start recover them.
            if copies.is_empty() && left.stat(&self.dir.join(CLEAN_SHUTDOWN_FILE)).unwrap().is_some() {
                marked.borrow_mut().push((logs, when.to_owned()));
            }
        });
        let repaired = contents(disk, &folder, ".log");
        for (logs, when) in marked.into_inner() {
            assert!(logs == damaged || logs == repaired, "half a repair is marked clean: {when}");
        }
        for ending in [".log", ".kept", UNFINISHED_REPAIR_FILE] {
            assert_durable(disk, &folder, ending);
        }
    }

    fn assert_repeatable(&self, disk: &Arc<FaultyDisk>, aborts: &[u8], when: &str) {
        eprintln!("{when}");
        assert_eq!(self.repair(disk).unwrap(), Exit::Done);
        assert_intact(disk.clone(), &self.dir);
        assert_eq!(entries_in(self.content(disk, "log").into()), self.history.entries);
        assert_eq!(self.content(disk, "txnindex"), aborts);
    }
}

fn check(runs_max: usize, damage: impl Fn(&Path, &mut Random)) {
    let (template, home, mut random) = (Template::new(), tempfile::tempdir().unwrap(), Random::new());
    let history = History::generate(&mut random);
    let (dir, copy) = (home.path().join("d"), home.path().join("copy"));
    let scene = Scene { history, dir, copy, runs_max };
    for dir in [&scene.dir, &scene.copy] {
        template.write(dir, "t", &scene.history.entries, &scene.history.bases, 0);
    }
    let aborts = scene.content(&scene.on_faulty_disk(), "txnindex");
    damage(&scene.dir.join("t-0"), &mut random);
    scene.assert_ordered(&[]);
    scene.assert_ordered(std::slice::from_ref(&scene.copy));
    let disk = scene.on_faulty_disk();
    disk.record();
    assert_eq!(scene.repair(&disk).unwrap(), Exit::Done);
    let mut chosen = |count: usize| -> Vec<usize> {
        if is_whole() { (0..count).collect() } else { (0..3).map(|_| random.below(count)).collect() }
    };
    let points = disk.crash_points();
    for point in chosen(points.len()).into_iter().map(|slot| &points[slot]) {
        for survival in [Survival::Everything, Survival::Nothing, Survival::Seeded(point.change)] {
            scene.assert_repeatable(&point.restart(survival), &aborts, &format!("{point:?}, {survival:?}"));
        }
    }
    for call in chosen(disk.calls() as usize) {
        let full = scene.on_faulty_disk();
        full.fail_call(call as u64 + 1, Failure::ENOSPC);
        drop(scene.repair(&full));
        scene.assert_repeatable(
            &full.restart(Survival::Everything),
            &aborts,
            &format!("{:?}", full.failed_call()),
        );
    }
}

#[test]
fn the_repair_of_damaged_segments_can_be_repeated() {
    check(2, |folder, random| {
        (0..2).for_each(|_| _ = harm(folder, random));
        super::repair(folder.parent().unwrap(), &[]);
        (0..3).for_each(|_| _ = harm(folder, random));
    });
}

#[test]
fn a_damaged_marker_of_an_earlier_repair_is_restored() {
    check(1, |folder, _| {
        damage_first_marker(folder);
        super::repair(folder.parent().unwrap(), &[]);
        damage_first_marker(folder);
    });
}

fn damage_first_marker(folder: &Path) {
    let all = segments(folder);
    let mut batches =
        all.iter().flat_map(|segment| segment.batches.iter().map(move |batch| (segment, batch)));
    let (segment, marker) = batches.find(|(_, batch)| batch.is_marker).unwrap();
    let path = folder.join(format!("{}.log", segment.stem));
    let mut bytes = fs::read(&path).unwrap();
    bytes[marker.bytes.end - 2] ^= 0x40;
    fs::write(path, bytes).unwrap();
}

#[test]
fn the_repair_of_a_base_offset_can_be_repeated() {
    check(1, |folder, _| {
        let segment = segments(folder).remove(0);
        let path = folder.join(format!("{}.log", segment.stem));
        let mut bytes = fs::read(&path).unwrap();
        bytes[segment.batches[0].bytes.start + 3] ^= 0x40;
        fs::write(path, bytes).unwrap();
    });
}

#[test]
fn the_repair_of_a_lost_folder_can_be_repeated() {
    check(1, |folder, _| fs::remove_dir_all(folder).unwrap());
}
