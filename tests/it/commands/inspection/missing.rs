//! Segments, partitions and disks that are missing, emptied, renamed or there twice.

use std::fs::{self, File};
use std::path::Path;

use super::{Desk, copy, segment, values};
use crate::support::in_process::{TestBroker, batch};

/// Has segments from offsets 0, 30, 60, 90 and 120 on.
const FOLDER: &str = "d/segments-0";

fn kafkas_directory(is_clean: bool) -> Desk {
    let desk = Desk::new();
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/kafka/clean"), &desk.path("d"));
    if !is_clean {
        fs::remove_file(desk.path("d/.kafka_cleanshutdown")).unwrap();
    }
    desk
}

/// Removes all files of a segment.
fn remove(desk: &Desk, folder: &str, base: i64) {
    for extension in ["log", "index", "timeindex", "txnindex"] {
        let _ = fs::remove_file(desk.path(&segment(folder, base)).with_extension(extension));
    }
}

fn cut(desk: &Desk, name: &str, len: u64) {
    File::options().write(true).open(desk.path(name)).unwrap().set_len(len).unwrap();
}

#[test]
fn both_commands_find_segments_that_are_missing_emptied_renamed_or_doubled() {
    let log = |desk: &Desk, base| desk.path(&segment(FOLDER, base));
    type Mistake<'a> = &'a dyn Fn(&Desk);
    let mistakes: [(Mistake<'_>, &str, usize); 8] = [
        (&|desk| remove(desk, FOLDER, 30), "offsets 30 to 59 are missing", 91),
        (&|desk| remove(desk, FOLDER, 120), "offsets 120 to 120", 120),
        (&|desk| cut(desk, &segment(FOLDER, 60), 0), "offsets 60 to 89 are missing", 91),
        (&|desk| cut(desk, &segment(FOLDER, 120), 0), "offsets 120 to 120", 120),
        (&|desk| fs::rename(log(desk, 30), desk.path("d/segments-0/x")).unwrap(), "offsets 30 to 59", 91),
        (&|desk| fs::rename(log(desk, 30), log(desk, 45)).unwrap(), "00000000000000000045.log", 121),
        (&|desk| _ = fs::copy(log(desk, 30), log(desk, 45)).unwrap(), "00000000000000000045.log", 121),
        (&|desk| _ = fs::copy(log(desk, 0), log(desk, 500)).unwrap(), "00000000000000000500.log", 121),
    ];
    for (mistake, what, records) in mistakes {
        for is_clean in [true, false] {
            let desk = kafkas_directory(is_clean);
            mistake(&desk);
            let verified = desk.klamm(&["verify", "d"]);
            assert!(verified.code == Some(3) && verified.out.contains(what), "{what}: {verified:?}");
            let dumped = desk.restore(&[FOLDER]);
            assert_eq!(values(&dumped).len(), records, "{what}");
            assert!(dumped.failed(3).contains(what), "{what}");
            assert!(desk.klamm(&["dump-segment", "--summary", FOLDER]).failed(3).contains(what), "{what}");
        }
    }
}

#[test]
fn a_missing_first_segment_is_not_taken_for_retention() {
    for is_clean in [true, false] {
        let desk = kafkas_directory(is_clean);
        remove(&desk, FOLDER, 0);
        for said in [desk.klamm(&["verify", "d"]), desk.restore(&[FOLDER])] {
            assert_eq!(said.code, Some(3), "{said:?}");
            assert!((said.out + &said.err).contains("offsets 0 to 29 are missing"));
        }
    }
}

#[test]
fn segments_that_were_only_not_named_are_not_missing() {
    let desk = kafkas_directory(true);
    let named = [segment(FOLDER, 0), segment(FOLDER, 60)];
    let said = desk.restore(&[&named[0], &named[1]]);
    assert_eq!((said.code, said.err.as_str()), (Some(0), ""));
    remove(&desk, FOLDER, 30);
    assert!(desk.restore(&[&named[0], &named[1]]).failed(3).contains("offsets 30 to 59 are missing"));
    desk.restore(&[FOLDER, "--from", "60"]).succeeded();
}

#[test]
fn a_copy_of_a_folder_has_gaps_only_where_it_shows_compaction() {
    let desk = kafkas_directory(true);
    for folder in ["compacted-0", "segments-0"] {
        copy(&desk.path("d").join(folder), &desk.path(folder));
        desk.restore(&[folder]).succeeded();
    }
    remove(&desk, "segments-0", 60);
    assert!(desk.restore(&["segments-0"]).failed(3).contains("offsets 60 to 89 are missing"));
}

#[tokio::test]
async fn compaction_explains_no_gap_where_the_cleaner_has_not_been() {
    let mut broker = TestBroker::with(1, &[("log.cleaner.enable", "false")]).await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[("cleanup.policy", "compact"), ("segment.bytes", "1048576")]).await;
    for _ in 0..3 {
        let mut builder = klamm_record::BatchBuilder::new(klamm_record::Compression::NONE);
        builder.append(crate::support::in_process::now_ms(), Some(b"k"), Some(&vec![b'v'; 600_000]), []);
        assert_eq!(client.produce("t", 0, builder.build().unwrap()).await.error_code, 0);
    }
    broker.stop().await;
    let desk = Desk::new();
    copy(broker.dir(), &desk.path("d"));
    desk.klamm(&["verify", "d"]).succeeded();
    remove(&desk, "d/t-0", 1);
    assert!(desk.klamm(&["dump-segment", "d/t-0"]).failed(3).contains("offsets 1 to 1 are missing"));
    let verified = desk.klamm(&["verify", "d"]);
    assert!(verified.code == Some(3) && verified.out.contains("offsets 1 to 1 are missing"), "{verified:?}");
}

#[test]
fn a_missing_partition_is_found_in_a_dump_of_its_directory() {
    for is_clean in [true, false] {
        let desk = kafkas_directory(is_clean);
        fs::remove_dir_all(desk.path(FOLDER)).unwrap();
        assert!(
            desk.klamm(&["dump-segment", "-d", "d", "--summary"])
                .failed(3)
                .contains("segments-0: the partition directory and its records are missing")
        );
        assert_eq!(desk.klamm(&["verify", "-d", "d"]).code, Some(3));
    }
}

#[tokio::test]
async fn a_disk_that_is_not_given_or_not_mounted_is_named() {
    let mut broker = TestBroker::with(2, &[]).await;
    let mut client = broker.connect();
    client.create_topic("t", 4, &[]).await;
    for partition in 0..4 {
        client.produce("t", partition, batch([&b"x"[..]])).await;
    }
    broker.stop().await;
    let desk = Desk::new();
    let [first, second] = [0, 1].map(|index| broker.dir_at(index).to_str().unwrap());
    let both = desk.klamm(&["verify", "-d", first, "-d", second]);
    assert_eq!((both.code, both.err.as_str()), (Some(0), ""));
    let alone = desk.klamm(&["verify", "-q", first]);
    assert!(alone.err.contains("is not among the given ones: partition t-"), "{alone:?}");
    fs::create_dir(desk.path("empty")).unwrap();
    assert!(desk.klamm(&["verify", first, "empty"]).failed(1).contains("is not among the given ones"));
}

#[tokio::test]
async fn a_cut_comes_first_and_each_index_has_one_line() {
    let mut broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    for _ in 0..20 {
        client.produce("t", 0, batch([&[b'v'; 5_000][..]])).await;
    }
    broker.stop().await;
    let size = batch([&[b'v'; 5_000][..]]).len() as u64;
    for len in [2 * size, 2 * size + 10] {
        let desk = Desk::new();
        copy(broker.dir(), &desk.path("d"));
        cut(&desk, &segment("d/t-0", 0), len);
        copy(&desk.path("d/t-0"), &desk.path("t-0"));
        let copied = desk.restore(&["t-0"]);
        assert!(copied.err.contains("but its index has offset") || copied.code == Some(3), "{}", copied.err);
        let said = desk.klamm(&["verify", "d"]);
        assert!(
            said.out.starts_with(&format!("damage: {}: position {}", segment("d/t-0", 0), 2 * size)),
            "{said:?}"
        );
        assert!(
            said.out.matches("0.index").count() <= 1 && said.out.matches("0.timeindex").count() <= 1,
            "{said:?}"
        );
    }
}
