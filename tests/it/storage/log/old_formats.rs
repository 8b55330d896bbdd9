//! A follower's and a future log's copy of messages in formats 0 and 1.

use std::fs;
use std::path::Path;

use klamm_types::{LeaderEpoch, Offset};

use super::world::{NOW, World, read_bytes};

/// Where the compressed message with offsets 3 to 5 starts.
const COMPRESSED_AT: usize = 110;

fn kafkas_log() -> Vec<u8> {
    let path = "testdata/kafka/old-magic/magic-1-0/00000000000000000000.log";
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

#[test]
fn a_follower_appends_whole_old_messages_and_rejects_damaged_ones() {
    let world = World::new();
    let bytes = kafkas_log();
    let mut log = world.create();
    log.append_as_follower(&bytes[..bytes.len() - 1], LeaderEpoch(0), NOW).unwrap();
    assert_eq!(log.log_end_offset(), Offset(3));
    let mut damaged = bytes[COMPRESSED_AT..].to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    assert!(log.append_as_follower(&damaged, LeaderEpoch(0), NOW).is_err());
    assert!(log.append_as_follower(&bytes, LeaderEpoch(0), NOW).is_err(), "offset 0 is there already");
    log.append_as_follower(&bytes[COMPRESSED_AT..], LeaderEpoch(0), NOW).unwrap();
    assert!(log.leader_epochs().entries().is_empty());
    drop(log);
    let (log, _) = world.reopen_unclean(Offset(0));
    assert_eq!((log.log_end_offset(), &read_bytes(&log, Offset(0), 1 << 20)[..]), (Offset(6), &bytes[..]));
}

#[test]
fn a_moved_log_keeps_the_first_records_of_an_old_compressed_message() {
    let worlds = [World::new(), World::new()];
    let [mut current, mut future] = worlds.each_ref().map(World::create);
    current.truncate_fully_and_start_at(Offset(3), NOW).unwrap();
    current.append_as_follower(&kafkas_log()[COMPRESSED_AT..], LeaderEpoch(0), NOW).unwrap();
    future.append_copy_chunk(&current.copy_chunk(Offset(0), 1 << 20).unwrap(), NOW).unwrap();
    assert_eq!((future.log_start_offset(), future.log_end_offset()), (Offset(3), Offset(6)));
}
