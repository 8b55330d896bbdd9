//! A killed cleaner, and then damage: its files hide no loss, and recovery deletes no version of a segment that is the last one.

use std::path::PathBuf;
use std::sync::Arc;

use klamm_log_reader::LogReader;
use klamm_storage::disk::{Access, Disk};
use klamm_storage::log_files::{Suffix, file_name, swap_name};
use klamm_storage::{Log, OpenHints};
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};
use klamm_types::Offset;

use super::crash::{options, recorded};
use super::readers::renames;
use super::world::{START_MS, names, open, partition_dir};

#[derive(Debug, Clone, Copy)]
enum Harm {
    Flipped,
    Emptied,
    Missing,
}

impl Harm {
    fn apply(self, disk: &FaultyDisk, name: &str) {
        let path = partition_dir().join(name);
        match self {
            Self::Flipped => assert!(disk.flip_bit(&path, 8 * 70)),
            Self::Emptied => drop(disk.open(&path, Access::Replace).unwrap()),
            Self::Missing => disk.remove_file(&path).unwrap(),
        }
    }
}

fn has(disk: &Arc<FaultyDisk>, ending: &str) -> bool {
    names(disk).iter().any(|name| name.ends_with(ending))
}

/// The log's end, and the disks of a round that was killed at those renames after which `is_chosen` holds.
fn killed(is_chosen: impl Fn(&Arc<FaultyDisk>) -> bool) -> (Offset, Vec<Arc<FaultyDisk>>) {
    let (expected, moments) = recorded();
    let disks = renames(moments).into_iter().map(|moment| moment.restart(Survival::Everything));
    let disks = Vec::from_iter(disks.filter(is_chosen));
    assert!(!disks.is_empty());
    (expected.end, disks)
}

fn recover(disk: &Arc<FaultyDisk>, recovery_point: Offset) -> Log {
    open(disk, options(), OpenHints { recovery_point, ..OpenHints::default() }, START_MS)
}

fn bases(disk: &Arc<FaultyDisk>) -> Vec<Offset> {
    let segments = LogReader::in_dir(Arc::<FaultyDisk>::clone(disk), &partition_dir()).segments().unwrap();
    segments.iter().map(|segment| segment.base).collect()
}

fn lose_segment(disk: &FaultyDisk, base: Offset) {
    Harm::Missing.apply(disk, &file_name(base, Suffix::Log));
}

fn kept(name: &str) -> PathBuf {
    partition_dir().join(format!("{name}.kept"))
}

#[test]
fn an_unfinished_round_explains_no_missing_segment() {
    let (end, disks) =
        killed(|disk| has(disk, "000.log.cleaned") || (has(disk, "000.log.swap") && has(disk, ".cleaned")));
    for disk in disks {
        let lost = bases(&disk)[1];
        lose_segment(&disk, lost);
        assert_eq!(recover(&disk, end).first_lost_offset(), Some(lost));
    }
}

#[test]
fn a_new_segment_of_an_unfinished_round_is_saved_if_an_old_one_is_damaged() {
    for harm in [Harm::Flipped, Harm::Emptied, Harm::Missing] {
        let (end, disks) = killed(|disk| has(disk, "000.log.swap") && has(disk, ".cleaned"));
        for disk in disks {
            harm.apply(&disk, &file_name(Offset::ZERO, Suffix::Log));
            drop(recover(&disk, end));
            let kept = kept(&swap_name(Offset::ZERO, Suffix::Log));
            assert!(disk.stat(&kept).unwrap().is_some(), "{harm:?}: {:#?}", names(&disk));
        }
    }
}

#[test]
fn an_old_segment_of_a_complete_swap_is_saved_if_the_new_one_is_damaged() {
    for harm in [Harm::Flipped, Harm::Emptied] {
        let (end, disks) =
            killed(|disk| has(disk, "000.log.swap") && has(disk, "000.log") && !has(disk, ".cleaned"));
        for disk in disks {
            harm.apply(&disk, &swap_name(Offset::ZERO, Suffix::Log));
            drop(recover(&disk, end));
            let kept = kept(&file_name(Offset::ZERO, Suffix::Log));
            assert!(disk.stat(&kept).unwrap().is_some(), "{harm:?}: {:#?}", names(&disk));
        }
    }
}

#[test]
fn a_complete_swap_explains_no_missing_segment_after_it() {
    let (end, disks) = killed(|disk| has(disk, "000.log.swap") && !has(disk, ".cleaned"));
    for disk in disks {
        let &[.., sealed, _] = &bases(&disk)[..] else { panic!("{:#?}", names(&disk)) };
        lose_segment(&disk, sealed);
        assert_eq!(recover(&disk, end).first_lost_offset(), Some(sealed));
    }
}

#[test]
fn a_finished_round_explains_no_missing_segment() {
    let (expected, moments) = recorded();
    for slot in [0, 1] {
        let disk = moments.last().unwrap().restart(Survival::Everything);
        let lost = bases(&disk)[slot];
        lose_segment(&disk, lost);
        for _ in 0..2 {
            assert_eq!(recover(&disk, expected.end).first_lost_offset(), Some(lost));
        }
    }
}
