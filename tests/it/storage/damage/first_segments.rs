//! Lost first segments are reported until they are restored or a repair accepts the loss, whatever runs in between.

use std::fs;
use std::path::Path;

use super::commands::{rescue, serve};
use super::fixture::{CLEAN_MARK, Files, START, committed, files_of, on, segment, sound, write_files};

const ALL_FILES: &[&str] = &["log", "index", "timeindex", "txnindex", "snapshot"];

/// Removes these files of the first `count` segments, and returns them.
fn remove_first(dir: &Path, count: i64, extensions: &[&str]) -> Files {
    let names: Vec<String> =
        (0..count).flat_map(|number| extensions.iter().map(move |it| segment(number, it))).collect();
    let mut files = files_of(dir);
    files.retain(|name, _| names.iter().any(|it| name == Path::new(it)));
    files.keys().for_each(|name| fs::remove_file(dir.join(name)).unwrap());
    files
}

/// Appends `new` to `t` twice.
fn run_writers(dir: &Path) {
    on(dir, "produce out", "x\n").succeeded();
    fs::remove_file(dir.join(CLEAN_MARK)).unwrap();
    on(dir, "produce t", "new\n").succeeded();
    assert_eq!(serve(&[dir]).code, Some(0));
}

#[track_caller]
fn assert_reported(dir: &Path, first: i64, end: i64) {
    let missing = format!("offsets {first} to {} are missing", end - 1);
    for line in ["consume t -e", "consume t -e --skip-damaged"] {
        assert!(on(dir, line, "").failed(3).contains(&missing), "{line}");
    }
    let verified = on(dir, "verify DIR", "");
    assert!(verified.code == Some(3) && verified.out.contains(&missing), "{verified:?}");
}

#[test]
fn the_loss_outlasts_writers_and_the_files_make_the_log_whole_again() {
    for (count, extensions) in [(1, ALL_FILES), (1, &["log"]), (2, &["log"]), (3, ALL_FILES)] {
        for is_killed in [false, true] {
            let dir = sound();
            if is_killed {
                fs::remove_file(dir.path().join(CLEAN_MARK)).unwrap();
                fs::remove_file(dir.path().join("replication-offset-checkpoint")).unwrap();
            }
            let removed = remove_first(dir.path(), count, extensions);
            run_writers(dir.path());
            assert_reported(dir.path(), START, count * 20);
            write_files(dir.path(), &removed);
            on(dir.path(), "verify DIR", "").succeeded();
            let whole = committed(START..80) + "new\nnew\n";
            assert_eq!(rescue(dir.path()), (whole.clone(), true), "{count} {extensions:?} {is_killed}");
            let served = serve(&[dir.path()]);
            assert_eq!((served.out, served.err), (whole, String::new()));
        }
    }
}

#[test]
fn the_loss_outlasts_writers_in_a_log_that_was_never_trimmed() {
    let dir = tempfile::tempdir().unwrap();
    on(dir.path(), "topics create t --config segment.ms=1 --config retention.ms=-1", "").succeeded();
    for timestamp in [1_000, 2_000, 3_000] {
        on(dir.path(), "produce t --json", &format!(r#"{{"value":"a","timestamp":{timestamp}}}{}"#, '\n'))
            .succeeded();
    }
    let removed = remove_first(dir.path(), 1, ALL_FILES);
    run_writers(dir.path());
    assert!(on(dir.path(), "consume t -e", "").failed(3).contains("offset 0 is missing"));
    write_files(dir.path(), &removed);
    on(dir.path(), "verify DIR", "").succeeded();
    assert_eq!(rescue(dir.path()), ("a\na\na\nnew\nnew\n".to_owned(), true));
}

#[test]
fn a_repair_or_a_trim_past_the_loss_ends_the_reports() {
    for (line, first) in [
        ("verify --repair DIR", 40),
        ("offsets trim t=40 --execute", 40),
        ("offsets trim t=42 --execute", 42),
    ] {
        let dir = sound();
        remove_first(dir.path(), 2, &["log"]);
        run_writers(dir.path());
        on(dir.path(), line, "");
        on(dir.path(), "produce out", "x\n").succeeded();
        assert_eq!(rescue(dir.path()), (committed(first..80) + "new\nnew\n", true), "{line}");
        on(dir.path(), "verify DIR", "").succeeded();
    }
}

#[test]
fn a_deletion_that_a_crash_interrupts_is_no_loss() {
    let dir = sound();
    for (name, bytes) in remove_first(dir.path(), 1, ALL_FILES) {
        fs::write(dir.path().join(format!("{}.deleted", name.display())), bytes).unwrap();
    }
    fs::remove_file(dir.path().join(CLEAN_MARK)).unwrap();
    assert_eq!(on(dir.path(), "produce out", "x\n").err, "");
    assert_eq!(rescue(dir.path()), (committed(20..80), true));
}
