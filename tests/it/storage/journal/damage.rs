//! A torn end is normal, and any other damage is reported.

use std::fs;
use std::path::Path;

use super::crashed::{Crashed, ROUNDS, all_values, sorted, value};

const READERS: [&str; 7] = [
    "consume t -e -d data",
    "consume data/t-2",
    "count t -d data",
    "verify data",
    "dump-segment data",
    "backup copy -d data",
    "restore data -d restored --execute",
];

fn change(path: &Path, text: &str) {
    let mut bytes = fs::read(path).unwrap();
    let at = bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn without(lost: &[String]) -> Vec<String> {
    all_values().into_iter().filter(|value| !lost.contains(value)).collect()
}

#[test]
fn a_torn_last_commit_is_no_damage() {
    let crashed = Crashed::new();
    let last = value(2, ROUNDS - 1);
    change(&crashed.journal().unwrap(), &last);
    for line in READERS {
        crashed.run(line).succeeded();
    }
    assert_eq!(crashed.lines("consume t -e -d data"), without(&[last]));
}

#[test]
fn damage_before_the_end_is_reported_by_every_reader_and_saved_by_a_writer() {
    let crashed = Crashed::new();
    let [damaged, next] = [ROUNDS - 2, ROUNDS - 1].map(|round| value(1, round));
    change(&crashed.journal().unwrap(), &damaged);
    for line in READERS {
        let output = crashed.run(line);
        assert_eq!(output.code, Some(3), "{line}: {output:?}");
        assert!((output.out + &output.err).contains("bytes of the journal are damaged"), "{line}");
    }
    let intact = without(&[damaged, next.clone()]);
    assert_eq!(sorted(&crashed.run(READERS[0]).out), intact);

    let start = crashed.run("topics create other -d data");
    assert!(start.err.contains("offset 11 is only in the journal"), "{start:?}");
    assert_eq!(start.err.matches("The bytes are saved in").count(), 2, "{start:?}");
    assert_eq!(crashed.lines(READERS[0]), intact);
    let [kept] = &crashed.files_with(&next)[..] else { panic!("{:?}", crashed.files_with(&next)) };
    assert_eq!(crashed.lines(&format!(r"dump-segment {} -f %s\n", kept.display())), [next]);
    crashed.run("erase t --grep absent -d data --execute").succeeded();
    let erasure = crashed.run("erase t --grep . -d data");
    assert!(erasure.failed(1).contains("the damaged bytes of a journal"));
}

#[test]
fn a_repair_reports_the_damage_that_it_cannot_mend() {
    let crashed = Crashed::new();
    change(&crashed.journal().unwrap(), &value(1, ROUNDS - 1));
    assert!(crashed.run("verify --repair data").failed(3).contains("bytes of the journal are damaged"));
    crashed.run("verify data").succeeded();
}

#[test]
fn a_damaged_first_block_loses_no_entry() {
    let crashed = Crashed::new();
    let journal = crashed.journal().unwrap();
    let mut bytes = fs::read(&journal).unwrap();
    bytes[3] ^= 1;
    fs::write(&journal, &bytes).unwrap();
    let output = crashed.run(READERS[0]);
    assert_eq!((output.code, sorted(&output.out)), (Some(3), all_values()));
    fs::write(&journal, vec![0x55; bytes.len()]).unwrap();
    crashed.run(READERS[0]).failed(3);
}

#[test]
fn entries_are_not_written_after_a_segment_that_has_lost_its_synced_end() {
    let crashed = Crashed::new();
    let segment = fs::File::options().write(true).open(crashed.segment(0)).unwrap();
    segment.set_len(segment.metadata().unwrap().len() - 5).unwrap();
    assert!(crashed.run(READERS[0]).failed(3).contains("only in the journal"));
    crashed.run("topics create other -d data").succeeded();
    let saved = crashed.files_with(&value(0, ROUNDS - 1));
    assert!(saved.len() == 1 && saved[0].extension().unwrap() == "kept", "{saved:?}");
}

#[test]
fn the_entries_of_a_lost_segment_or_a_moved_folder_are_reported_and_saved() {
    let losses: [fn(&Path); 2] = [
        |segment| fs::remove_file(segment).unwrap(),
        |segment| fs::remove_dir_all(segment.parent().unwrap()).unwrap(),
    ];
    for lose in losses {
        let crashed = Crashed::new();
        lose(&crashed.segment(0));
        let verified = crashed.run("verify data");
        assert!(verified.code == Some(3) && verified.out.contains("only in the journal"), "{verified:?}");
        crashed.run("verify --repair data").failed(3);
        let saved = crashed.files_with(&value(0, ROUNDS - 1));
        assert!(saved.len() == 1 && saved[0].extension().unwrap() == "kept", "{saved:?}");
    }
}
