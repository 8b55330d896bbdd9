//! Segments, partitions and disks that are missing, emptied, renamed or there twice.

use std::fs::{self, File};
use std::path::Path;

use super::{WorkingDir, copy, segment, values};
use crate::support::in_process::{TestBroker, batch};

/// Has segments from offsets 0, 30, 60, 90 and 120 on.
const PARTITION: &str = "d/segments-0";

fn kafkas_directory(is_clean: bool) -> WorkingDir {
    let cwd = WorkingDir::new();
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/kafka/clean"), &cwd.path("d"));
    if !is_clean {
        fs::remove_file(cwd.path("d/.kafka_cleanshutdown")).unwrap();
    }
    cwd
}

/// Removes all files of a segment.
fn remove(cwd: &WorkingDir, directory: &str, base: i64) {
    for extension in ["log", "index", "timeindex", "txnindex"] {
        let _ = fs::remove_file(cwd.path(&segment(directory, base)).with_extension(extension));
    }
}

fn cut(cwd: &WorkingDir, name: &str, len: u64) {
    File::options().write(true).open(cwd.path(name)).unwrap().set_len(len).unwrap();
}

#[test]
fn both_commands_find_segments_that_are_missing_emptied_renamed_or_doubled() {
    let log = |cwd: &WorkingDir, base| cwd.path(&segment(PARTITION, base));
    type Mistake<'a> = &'a dyn Fn(&WorkingDir);
    let mistakes: [(Mistake<'_>, &str, usize); 8] = [
        (&|cwd| remove(cwd, PARTITION, 30), "offsets 30 to 59 are missing", 91),
        (&|cwd| remove(cwd, PARTITION, 120), "offsets 120 to 120", 120),
        (&|cwd| cut(cwd, &segment(PARTITION, 60), 0), "offsets 60 to 89 are missing", 91),
        (&|cwd| cut(cwd, &segment(PARTITION, 120), 0), "offsets 120 to 120", 120),
        (&|cwd| fs::rename(log(cwd, 30), cwd.path("d/segments-0/x")).unwrap(), "offsets 30 to 59", 91),
        (&|cwd| fs::rename(log(cwd, 30), log(cwd, 45)).unwrap(), "00000000000000000045.log", 121),
        (&|cwd| _ = fs::copy(log(cwd, 30), log(cwd, 45)).unwrap(), "00000000000000000045.log", 121),
        (&|cwd| _ = fs::copy(log(cwd, 0), log(cwd, 500)).unwrap(), "00000000000000000500.log", 121),
    ];
    for (mistake, what, records) in mistakes {
        for is_clean in [true, false] {
            let cwd = kafkas_directory(is_clean);
            mistake(&cwd);
            let verified = cwd.klamm(&["verify", "d"]);
            assert!(verified.code == Some(3) && verified.out.contains(what), "{what}: {verified:?}");
            let dumped = cwd.restore(&[PARTITION]);
            assert_eq!(values(&dumped).len(), records, "{what}");
            assert!(dumped.failed(3).contains(what), "{what}");
            assert!(cwd.klamm(&["dump-segment", "--summary", PARTITION]).failed(3).contains(what), "{what}");
        }
    }
}

#[test]
fn a_missing_first_segment_is_not_taken_for_retention() {
    for is_clean in [true, false] {
        let cwd = kafkas_directory(is_clean);
        remove(&cwd, PARTITION, 0);
        for output in [cwd.klamm(&["verify", "d"]), cwd.restore(&[PARTITION])] {
            assert_eq!(output.code, Some(3), "{output:?}");
            assert!((output.out + &output.err).contains("offsets 0 to 29 are missing"));
        }
    }
}

#[test]
fn segments_that_were_only_not_named_are_not_missing() {
    let cwd = kafkas_directory(true);
    let named = [segment(PARTITION, 0), segment(PARTITION, 60)];
    let output = cwd.restore(&[&named[0], &named[1]]);
    assert_eq!((output.code, output.err.as_str()), (Some(0), ""));
    remove(&cwd, PARTITION, 30);
    assert!(cwd.restore(&[&named[0], &named[1]]).failed(3).contains("offsets 30 to 59 are missing"));
    cwd.restore(&[PARTITION, "--from", "60"]).succeeded();
}

#[test]
fn a_copy_of_a_directory_has_gaps_only_where_it_shows_compaction() {
    let cwd = kafkas_directory(true);
    for directory in ["compacted-0", "segments-0"] {
        copy(&cwd.path("d").join(directory), &cwd.path(directory));
        cwd.restore(&[directory]).succeeded();
    }
    remove(&cwd, "segments-0", 60);
    assert!(cwd.restore(&["segments-0"]).failed(3).contains("offsets 60 to 89 are missing"));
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
    let cwd = WorkingDir::new();
    copy(broker.dir(), &cwd.path("d"));
    cwd.klamm(&["verify", "d"]).succeeded();
    remove(&cwd, "d/t-0", 1);
    assert!(cwd.klamm(&["dump-segment", "d/t-0"]).failed(3).contains("offsets 1 to 1 are missing"));
    let verified = cwd.klamm(&["verify", "d"]);
    assert!(verified.code == Some(3) && verified.out.contains("offsets 1 to 1 are missing"), "{verified:?}");
}

#[test]
fn a_missing_partition_is_found_in_a_dump_of_its_directory() {
    for is_clean in [true, false] {
        let cwd = kafkas_directory(is_clean);
        fs::remove_dir_all(cwd.path(PARTITION)).unwrap();
        assert!(
            cwd.klamm(&["dump-segment", "-d", "d", "--summary"])
                .failed(3)
                .contains("segments-0: the partition directory and its records are missing")
        );
        assert_eq!(cwd.klamm(&["verify", "-d", "d"]).code, Some(3));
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
    let cwd = WorkingDir::new();
    let [first, second] = [0, 1].map(|index| broker.dir_at(index).to_str().unwrap());
    let both = cwd.klamm(&["verify", "-d", first, "-d", second]);
    assert_eq!((both.code, both.err.as_str()), (Some(0), ""));
    let alone = cwd.klamm(&["verify", "-q", first]);
    assert!(alone.err.contains("is not among the given ones: partition t-"), "{alone:?}");
    fs::create_dir(cwd.path("empty")).unwrap();
    assert!(cwd.klamm(&["verify", first, "empty"]).failed(1).contains("is not among the given ones"));
}

#[tokio::test]
async fn a_truncation_comes_first_and_each_index_has_one_line() {
    let mut broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    for _ in 0..20 {
        client.produce("t", 0, batch([&[b'v'; 5_000][..]])).await;
    }
    broker.stop().await;
    let size = batch([&[b'v'; 5_000][..]]).len() as u64;
    for len in [2 * size, 2 * size + 10] {
        let cwd = WorkingDir::new();
        copy(broker.dir(), &cwd.path("d"));
        cut(&cwd, &segment("d/t-0", 0), len);
        copy(&cwd.path("d/t-0"), &cwd.path("t-0"));
        let copied = cwd.restore(&["t-0"]);
        assert!(copied.err.contains("but its index has offset") || copied.code == Some(3), "{}", copied.err);
        let output = cwd.klamm(&["verify", "d"]);
        assert!(
            output.out.starts_with(&format!("damage: {}: position {}", segment("d/t-0", 0), 2 * size)),
            "{output:?}"
        );
        assert!(
            output.out.matches("0.index").count() <= 1 && output.out.matches("0.timeindex").count() <= 1,
            "{output:?}"
        );
    }
}
