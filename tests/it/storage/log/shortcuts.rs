//! What saves a system call or a wait changes nothing of what a log holds and gives.

use std::fs;

use klamm_record::batches;
use klamm_storage::RealDisk;
use klamm_types::Offset;

use super::world::{EPOCH, NOW, World, append, append_times, batch_at, batch_of, producer, sized};
use crate::support::in_process::drop_from_page_cache;

fn content(world: &World, ending: &str) -> Vec<u8> {
    fs::read(world.path().join(format!("{:020}.{ending}", 0))).unwrap()
}

#[test]
fn joined_batches_leave_the_responses_and_files_of_single_ones() {
    let worlds = [World::new(), World::new()];
    let [mut single, mut joined] = worlds.each_ref().map(World::create);
    let all: Vec<_> = (0..200).map(|at| batch_of(producer(7, 0, at * 30), 30)).collect();
    assert_eq!(append(&mut single, &all[0]), append(&mut joined, &all[0]));
    for run in all[1..].chunks(7) {
        let run: Vec<_> = run.iter().map(|batch| std::borrow::Cow::from(&batch[..])).collect();
        let expected = run.iter().map(|batch| append(&mut single, batch)).collect();
        assert_eq!(joined.append_joined(&run, EPOCH, NOW).unwrap(), Some(expected));
    }
    assert!(append(&mut joined, &all[197]).duplicate);
    single.close_clean().unwrap();
    joined.close_clean().unwrap();
    for ending in ["log", "index", "timeindex"] {
        assert!(content(&worlds[0], ending) == content(&worlds[1], ending), "{ending}");
    }
}

#[test]
fn batches_that_need_a_decision_of_their_own_are_not_joined() {
    let world = World::small_segments(1_000);
    let mut log = world.create();
    let of = |id, epoch, sequence| batch_of(producer(id, epoch, sequence), 1);
    append(&mut log, &of(7, 1, 0));
    for (why, first, second) in [
        ("a repeat first", of(7, 1, 0), of(7, 1, 1)),
        ("a repeat second", of(7, 1, 1), of(7, 1, 1)),
        ("a gap first", of(7, 1, 2), of(7, 1, 3)),
        ("a gap second", of(7, 1, 1), of(7, 1, 3)),
        ("an old epoch", of(7, 1, 1), of(7, 0, 2)),
        ("another producer", of(8, 1, 4), of(7, 1, 5)),
        ("a full segment", sized(450), sized(450)),
    ] {
        assert_eq!(
            log.append_joined(&[first[..].into(), second[..].into()], EPOCH, NOW).unwrap(),
            None,
            "{why}"
        );
        assert_eq!(log.log_end_offset(), Offset(1), "{why}");
    }
}

#[test]
fn indexes_are_whole_after_a_stop_a_kill_and_files_that_were_closed() {
    let stopped = World::new();
    let killed = World::new();
    let spared = World::on(RealDisk::with_files_max(0));
    let value = "x".repeat(5_000);
    let [mut first, second, _third] = [&stopped, &killed, &spared].map(|world| {
        let mut log = world.create();
        for at in 0..300 {
            append(&mut log, &batch_at(NOW + at, &[&value]));
        }
        log
    });
    first.close_clean().unwrap();
    drop(second);
    killed.reopen_unclean(Offset(0));
    for (ending, entry_bytes) in [("index", 8), ("timeindex", 12)] {
        let whole = content(&stopped, ending);
        assert_eq!(whole.len(), 299 * entry_bytes);
        assert!(content(&killed, ending) == whole, "{ending}");
        // A time index that was closed while empty is made again, with an entry for the first batch.
        let spared = content(&spared, ending);
        assert!(spared.starts_with(&whole) || spared[entry_bytes..].starts_with(&whole), "{ending}");
    }
}

#[test]
fn a_read_leaves_out_the_front_of_a_large_batch_but_no_large_batch_that_fits() {
    let world = World::new();
    let mut log = world.create();
    let batch = sized(50_000);
    append_times(&mut log, 4, &batch);
    for (whole, more) in [(1, 0), (1, 20_000), (2, 0), (2, batch.len() - 1), (3, 20_000), (4, 0)] {
        let slice = log.read(Offset(0), Offset(4), whole * batch.len() + more, false).unwrap();
        assert_eq!(batches(&slice.region.read().unwrap()).map(Result::unwrap).count(), whole);
        assert_eq!(slice.left_out, more);
    }
}

#[test]
fn a_search_that_has_waited_for_the_disk_finds_its_batch_in_the_cache() {
    let world = World::new();
    let mut log = world.create();
    append_times(&mut log, 100, &sized(50_000));
    let log = world.reopen_clean(log);
    drop_from_page_cache(&world.path());
    let seek = |offset| log.seek(Offset(offset), Offset(100)).unwrap();
    seek(50).expect_err("nobody has read the index").warm();
    for offset in [50, 10, 90] {
        // A file system in memory forgets nothing.
        if let Err(cold) = seek(offset) {
            cold.warm();
        }
        let slice = log.read(seek(offset).unwrap(), Offset(100), 1, true).unwrap();
        assert_eq!(slice.first_batch_offset, Some(Offset(offset)));
    }
}
