//! A metadata log that has lost its end. `verify` reports it, and a repair does not hide it.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::fixture::{CLEAN_MARK, files_of, on};

const METADATA: &str = "__cluster_metadata-0";

fn files_ending(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let names = files_of(dir).into_keys().filter(|name| name.starts_with(METADATA));
    names.filter(|name| name.to_str().unwrap().ends_with(ending)).map(|name| dir.join(name)).collect()
}

/// The last of its metadata segments has the topic `last`.
fn with_two_segments() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let topics = Vec::from_iter((0..150).map(|number| format!("{number:0249}"))).join(" ");
    on(dir.path(), &format!("topics create {topics}"), "").succeeded();
    for number in (0..1_000).take_while(|_| files_ending(dir.path(), ".log").len() < 2) {
        on(dir.path(), &format!("produce {number}"), "a\n").succeeded();
    }
    on(dir.path(), "produce last", "a\n").succeeded();
    dir
}

#[test]
fn a_lost_last_segment_is_damage_whatever_else_is_lost_and_stays_so() {
    let sound = with_two_segments();
    let last = files_ending(sound.path(), ".log").pop().unwrap();
    let base = last.file_stem().unwrap().to_str().unwrap();
    let with_indexes = ["log", "index", "timeindex"].map(|ending| format!("{base}.{ending}"));
    let with_snapshots = [&with_indexes[..], &[".snapshot".to_owned()]].concat();
    for lost in [&with_indexes[..1], &with_indexes, &with_snapshots] {
        for is_clean in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            super::fixture::write_files(dir.path(), &files_of(sound.path()));
            lost.iter()
                .flat_map(|it| files_ending(dir.path(), it))
                .for_each(|it| fs::remove_file(it).unwrap());
            if !is_clean {
                fs::remove_file(dir.path().join(CLEAN_MARK)).unwrap();
            }
            let before = files_of(dir.path());
            for line in ["verify DIR", "verify DIR --repair", "verify DIR"] {
                let output = on(dir.path(), line, "");
                let is_reported = output.code == Some(3) && output.out.contains("but it had reached offset");
                assert!(is_reported, "{lost:?} {is_clean} {line}: {output:?}");
            }
            assert!(files_of(dir.path()) == before, "{lost:?} {is_clean}");
        }
    }
}

#[test]
fn a_topic_that_a_torn_metadata_log_has_lost_is_damage_after_the_repair() {
    let dir = tempfile::tempdir().unwrap();
    on(dir.path(), "produce the-lost-topic", "a\n").succeeded();
    let log = files_ending(dir.path(), ".log").pop().unwrap();
    let bytes = fs::read(&log).unwrap();
    let position = bytes.windows(14).position(|it| it == b"the-lost-topic").unwrap();
    fs::write(&log, &bytes[..position]).unwrap();
    for line in ["verify DIR --repair", "verify DIR"] {
        let output = on(dir.path(), line, "");
        assert!(output.code == Some(3) && output.out.contains("the metadata log lacks"), "{output:?}");
    }
}
