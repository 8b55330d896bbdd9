//! Records that are lost for good: their offsets are not used again, the gap stays visible, and a repair accepts it.

use std::fs;
use std::path::Path;

use super::cases::make_crashed;
use super::commands::{rescue, serve};
use super::faults::Fault;
use super::fixture::{CLEAN_MARK, START, committed, files_of, on, segment, sound};

/// As after a `kill -9` before any checkpoint had the topic's records.
fn make_unsynced(dir: &Path) {
    make_crashed(dir);
    fs::write(dir.join("recovery-point-offset-checkpoint"), "0\n1\nt 0 0\n").unwrap();
}

fn empty_directory(directory: &Path) {
    fs::remove_dir_all(directory).unwrap();
    fs::create_dir(directory).unwrap();
}

#[test]
fn a_group_reads_what_is_written_after_a_lost_tail() {
    for is_repaired in [false, true] {
        let dir = sound();
        on(dir.path(), "consume t -e -g g", "").succeeded();
        Fault::Cut.apply(&dir.path().join(segment(3, "log")), 0);
        if is_repaired {
            on(dir.path(), "verify --repair DIR", "").succeeded();
        }
        on(dir.path(), "produce t", "a\nb\nc\n").succeeded();
        assert_eq!(on(dir.path(), "consume t -e -g g", "").succeeded(), "a\nb\nc\n");
        let all = committed(START..78) + "a\nb\nc\n";
        assert_eq!(rescue(dir.path()), (all.clone(), true));
        assert_eq!(serve(&[dir.path()]).out, all);
    }
}

#[test]
fn a_log_whose_only_batch_is_torn_is_whole_after_the_next_write() {
    let dir = tempfile::tempdir().unwrap();
    on(dir.path(), "produce t", "a\nb\nc\n").succeeded();
    Fault::Cut.apply(&dir.path().join("t-0/00000000000000000000.log"), 0);
    let written = on(dir.path(), "produce t", "new\n");
    assert!(written.code == Some(0) && written.err.contains("offsets 0 to 2 are missing"), "{written:?}");
    assert_eq!(on(dir.path(), "consume t -e -f %o:%s", "").succeeded(), "3:new");
    on(dir.path(), "verify DIR", "").succeeded();
}

#[test]
fn a_lost_tail_stays_visible_and_holds_up_no_consumer() {
    let dir = sound();
    Fault::Missing.apply(&dir.path().join(segment(3, "log")), 0);
    on(dir.path(), "produce out", "x\n").succeeded();
    let read = on(dir.path(), "consume t -e", "");
    assert!(read.failed(3).contains("offsets 60 to 79 are missing"));
    assert_eq!(on(dir.path(), "verify DIR", "").code, Some(3));
    for line in ["consume t -e -g g", "work t -e -g w --batch 100 -d DIR -- cat"] {
        let read = on(dir.path(), line, "");
        assert!(read.code == Some(3) && read.out.ends_with(&committed(50..60)), "{line}: {read:?}");
    }
    let served = serve(&[dir.path()]);
    assert_eq!((served.code, served.out), (Some(0), committed(START..60)));
    on(dir.path(), "verify --repair DIR", "").succeeded();
    assert_eq!(rescue(dir.path()), (committed(START..60) + "new\n", true));
}

#[test]
fn a_start_does_not_pass_a_lost_end_off_as_compaction() {
    for first_lost in [0, 2] {
        let dir = sound();
        let compact =
            "configs set --execute topic:t cleanup.policy=compact min.compaction.lag.ms=9000000000000";
        on(dir.path(), compact, "").succeeded();
        fs::remove_file(dir.path().join(CLEAN_MARK)).unwrap();
        fs::write(dir.path().join("cleaner-offset-checkpoint"), "0\n1\nt 0 80\n").unwrap();
        for number in first_lost..4 {
            for ending in ["log", "timeindex"] {
                Fault::Missing.apply(&dir.path().join(segment(number, ending)), 0);
            }
        }
        on(dir.path(), "topics create other", "").succeeded();
        assert!(on(dir.path(), "consume t -e", "").failed(3).contains("to 79 are missing"));
        let copy = sound();
        on(dir.path(), &format!("verify --repair DIR --from {}", copy.path().display()), "");
        assert_eq!(on(dir.path(), "consume t -e", "").out, committed(START..80));
    }
}

#[test]
fn a_corrupt_header_makes_a_share_group_pass_no_intact_record() {
    let work = "work t -e -g w --batch 100 -d DIR -- cat";
    // The positions of an aborted batch, its marker and a plain batch.
    for position in [234, 312, 547] {
        // The base offset, the flag of a control batch, the last offset and the count of records.
        for (byte, bit) in [(6, 6), (22, 5), (25, 6), (60, 1)] {
            let dir = sound();
            Fault::Flipped.apply(&dir.path().join(segment(0, "log")), (position + byte) * 8 + bit);
            let stopped = on(dir.path(), work, "");
            assert_eq!(stopped.code, Some(3), "{position}+{byte}: {stopped:?}");
            on(dir.path(), "verify --repair DIR", "");
            let done = stopped.out + &on(dir.path(), work, "").succeeded();
            assert!(done.ends_with(&committed(14..80)), "{position}+{byte}: {done}");
        }
    }
}

#[test]
fn a_fetch_that_begins_at_a_corrupt_last_offset_fails_and_names_the_place() {
    let dir = sound();
    on(dir.path(), "groups reset g t --to 12 --execute", "").succeeded();
    Fault::Flipped.apply(&dir.path().join(segment(0, "log")), (547 + 25) * 8 + 6);
    let error = on(dir.path(), "consume t -e -g g", "").failed(3);
    let place = format!("{}: position 547: the batch's last offset", segment(0, "log"));
    assert!(error.contains(&place), "{error}");
}

#[test]
fn a_repair_accepts_the_loss_of_any_segment() {
    for (number, fault) in [0, 1, 3].into_iter().flat_map(|it| [(it, Fault::Missing), (it, Fault::Emptied)]) {
        let dir = sound();
        fault.apply(&dir.path().join(segment(number, "log")), 0);
        let output = on(dir.path(), "verify --repair DIR", "");
        assert!(output.code == Some(0) && output.out.contains("are lost"), "{number} {fault:?}: {output:?}");
        on(dir.path(), "produce t", "new\n").succeeded();
        let left = committed((START..80).filter(|offset| offset / 20 != number));
        assert_eq!(rescue(dir.path()), (left + "new\n", true), "{number} {fault:?}");
        assert_eq!(on(dir.path(), "consume t -e -o 80", "").succeeded(), "new\n");
    }
}

#[test]
fn a_repair_makes_an_emptied_directory_usable() {
    for prepare in [|dir: &Path| fs::remove_file(dir.join(CLEAN_MARK)).unwrap(), make_unsynced] {
        let dir = sound();
        prepare(dir.path());
        empty_directory(&dir.path().join("t-0"));
        on(dir.path(), "verify --repair DIR", "").succeeded();
        on(dir.path(), "produce t", "new\n").succeeded();
        assert_eq!(on(dir.path(), "consume t -e -g g", "").succeeded(), "new\n");
    }
}

#[test]
fn a_changed_byte_in_a_sealed_segment_costs_no_later_segment_after_a_crash() {
    let dir = sound();
    make_unsynced(dir.path());
    // In the records of the segment's second batch.
    Fault::Flipped.apply(&dir.path().join(segment(1, "log")), 150 * 8);
    assert!(on(dir.path(), "consume t -e -g g", "").failed(3).contains("offsets 22 to 23 are unreadable"));
    on(dir.path(), "produce t", "new\n").succeeded();
    let intact = committed((START..22).chain(24..80)) + "new\n";
    assert_eq!(rescue(dir.path()), (intact.clone(), false));
    on(dir.path(), "verify --repair DIR", "").succeeded();
    assert_eq!(rescue(dir.path()), (intact, true));
}

#[test]
fn a_group_that_reads_a_log_which_recovery_truncates_does_not_exit_0() {
    for (number, fault) in [(1, Fault::Missing), (1, Fault::Cut), (1, Fault::ZeroedTail), (3, Fault::Flipped)]
    {
        let dir = sound();
        make_unsynced(dir.path());
        fs::write(dir.path().join("replication-offset-checkpoint"), "0\n1\nt 0 80\n").unwrap();
        fault.apply(&dir.path().join(segment(number, "log")), 150 * 8);
        let read = on(dir.path(), "consume t -e -g g", "");
        assert!(matches!(read.code, Some(1 | 3)) && read.err.contains("klamm verify"), "{fault:?}: {read:?}");
    }
}

#[test]
fn an_index_with_entries_reveals_a_last_segment_that_is_lost_after_a_crash() {
    for (fault, code) in [(Fault::Missing, 3), (Fault::Emptied, 0)] {
        let dir = sound();
        make_crashed(dir.path());
        fault.apply(&dir.path().join(segment(3, "log")), 0);
        assert_eq!(on(dir.path(), "verify DIR", "").code, Some(code), "{fault:?}");
        for (line, code) in [("consume t -e", code), ("offsets get t", code), ("produce t", 0)] {
            let output = on(dir.path(), line, "new\n");
            let has_reported = output.err.contains("the records from offset 60 on are missing");
            assert!(output.code == Some(code) && has_reported, "{fault:?}: {line}: {output:?}");
        }
    }
}

#[test]
fn the_completion_of_a_swap_hides_no_lost_last_segment() {
    let dir = sound();
    make_crashed(dir.path());
    fs::rename(dir.path().join(segment(0, "log")), dir.path().join(segment(0, "log.swap"))).unwrap();
    Fault::Missing.apply(&dir.path().join(segment(3, "log")), 0);
    let output = on(dir.path(), "produce t", "new\n");
    assert!(output.err.contains("the records from offset 60 on are missing"), "{output:?}");
}

#[test]
fn an_emptied_metadata_directory_is_damage() {
    let dir = sound();
    empty_directory(&dir.path().join("__cluster_metadata-0"));
    assert!(on(dir.path(), "topics list", "").failed(3).contains("no segment files"));
}

#[test]
fn a_repair_names_a_broken_link_and_leaves_its_directory() {
    let dir = sound();
    let path = dir.path().join(segment(1, "log"));
    let directory = dir.path().join("t-0");
    fs::remove_file(&path).unwrap();
    std::os::unix::fs::symlink("unmounted/segment", &path).unwrap();
    let before = files_of(&directory);
    let output = on(dir.path(), "verify --repair DIR", "");
    assert!(
        output.code == Some(3) && output.out.contains("20.log: a symbolic link to nothing"),
        "{output:?}"
    );
    assert!(path.is_symlink() && files_of(&directory) == before);
}

/// The topic `t` with one batch for each of four records.
fn four_batches(configs: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    on(dir.path(), format!("topics create t {configs}").trim_end(), "").succeeded();
    for number in 1..=4 {
        on(dir.path(), "produce t -K:", &format!("k{number}:v{number}\n")).succeeded();
    }
    dir
}

#[test]
fn a_truncated_segment_is_reported_unless_only_its_last_batch_is_torn_and_can_be_put_back() {
    for (removed_bytes, code) in [(180, 3), (5, 0)] {
        let dir = four_batches("");
        let file = dir.path().join(segment(0, "log"));
        let saved = fs::read(&file).unwrap();
        fs::write(&file, &saved[..saved.len() - removed_bytes]).unwrap();
        assert!(on(dir.path(), "produce t", "new\n").err.contains("missing"));
        assert_eq!(on(dir.path(), "consume t -e", "").code, Some(code));
        fs::write(&file, saved).unwrap();
        assert_eq!(on(dir.path(), "consume t -e", "").succeeded(), "v1\nv2\nv3\nv4\nnew\n");
    }
}

#[test]
fn the_files_of_a_killed_cleaner_hide_no_missing_segment_from_readers() {
    for (is_clean, lost) in [(true, &["log", "index", "timeindex"][..]), (false, &["log"])] {
        let dir = sound();
        if !is_clean {
            fs::remove_file(dir.path().join(CLEAN_MARK)).unwrap();
        }
        fs::write(dir.path().join(segment(0, "log.cleaned")), "").unwrap();
        lost.iter().for_each(|suffix| fs::remove_file(dir.path().join(segment(1, suffix))).unwrap());
        assert!(on(dir.path(), "consume t -e", "").failed(3).contains("offsets 20 to 39 are missing"));
    }
}
