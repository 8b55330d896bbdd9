//! Every command that reads a log directory takes a log for the same thing: an only replica, one of several, or a stray.

use klamm_record::BatchRef;
use klamm_storage::checkpoint::{
    CLEAN_SHUTDOWN_FILE, HIGH_WATERMARK_FILE, PARTITION_METADATA_FILE, RECOVERY_POINT_FILE,
};

use super::*;
use crate::support::run;

fn copy(from: &Path, to: &Path) {
    run(Command::new("cp").arg("-r").arg(from).arg(to)).succeeded();
}

/// Leaves what a crash would, which has taken all but the first `kept` batches of `folder`. Only its high watermark shows that.
fn lose_end(dir: &Dir, folder: &str, kept: usize) {
    fs::remove_file(dir.path.join(CLEAN_SHUTDOWN_FILE)).unwrap();
    fs::write(dir.path.join(RECOVERY_POINT_FILE), "0\n0\n").unwrap();
    let folder = dir.path.join(folder);
    for (path, _) in entries(&folder) {
        match path.extension().and_then(|it| it.to_str()) {
            Some("snapshot" | "deleted") => fs::remove_file(path).unwrap(),
            Some("index" | "timeindex") => fs::write(path, "").unwrap(),
            _ => {}
        }
    }
    let bytes = fs::read(folder.join(FIRST_SEGMENT)).unwrap();
    let end = (0..kept).fold(0, |at, _| at + BatchRef::first(&bytes[at..]).unwrap().bytes.len());
    fs::write(folder.join(FIRST_SEGMENT), &bytes[..end]).unwrap();
}

/// The topic `t` had four records, and has two.
fn with_lost_end() -> Dir {
    let dir = Dir::new();
    for number in 0..4 {
        dir.output_of("produce t -k key", &format!("v{number}\n"));
    }
    lose_end(&dir, "t-0", 2);
    dir
}

/// Runs `line` on these paths, and not on a log directory.
fn on_paths(line: &str, paths: &[&Path]) -> CommandOutput {
    run(klamm().args(line.split(' ')).args(paths))
}

#[test]
fn every_reader_reports_the_lost_end_of_an_only_replica() {
    let dir = with_lost_end();
    let folder = dir.path.join("t-0");
    let new = dir.above.path().join("new");
    let mut outputs = Vec::new();
    for line in
        ["consume t -e", "consume t --skip-damaged", "tail t -e", "get t key", "count t", "topics list -l"]
    {
        outputs.push((line, dir.run(line, "")));
    }
    for line in ["verify", "dump-segment", "dump-segment --summary", "dump-segment --json"] {
        outputs.push((line, on_paths(line, &[&dir.path])));
        outputs.push((line, on_paths(line, &[&folder])));
    }
    outputs.push(("dump-segment", on_paths("dump-segment", &[&folder.join(FIRST_SEGMENT)])));
    outputs.push(("consume", on_paths("consume", &[&folder])));
    outputs.push(("backup", run(dir.command("backup").arg(dir.above.path().join("backup")))));
    outputs.push(("restore", run(klamm().args(["restore", "--execute"]).arg(&dir.path).arg("-d").arg(new))));
    for (line, output) in outputs {
        let names_it = [&output.out, &output.err].iter().any(|text| text.contains("offsets 2 to 3"));
        assert!(output.code == Some(3) && names_it, "{line}: {output:?}");
    }
    assert!(on_paths("dump-segment --summary", &[&folder]).out.ends_with(" end missing\n"));
}

#[test]
fn a_lost_end_counts_only_together_with_the_metadata_log() {
    let dir = with_lost_end();
    let first_disk = dir.above.path().join("first");
    fs::create_dir(&first_disk).unwrap();
    fs::rename(dir.path.join("__cluster_metadata-0"), first_disk.join("__cluster_metadata-0")).unwrap();
    copy(&dir.path.join("meta.properties"), &first_disk);
    let folder = dir.above.path().join("t-0");
    copy(&dir.path.join("t-0"), &folder);
    for line in ["verify", "dump-segment", "dump-segment --summary"] {
        on_paths(line, &[&dir.path]).succeeded();
        on_paths(line, &[&folder]).succeeded();
    }
    on_paths("consume", &[&folder]).succeeded();
    assert!(on_paths("dump-segment", &[&dir.path, &first_disk]).failed(3).contains("offsets 2 to 3"));
}

#[test]
fn a_replica_that_ends_before_its_high_watermark_is_not_damaged() {
    let dir = Dir::new();
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/kafka/cluster-node"), &dir.path);
    lose_end(&dir, "replicated-0", 0);
    assert!(fs::read_to_string(dir.path.join(HIGH_WATERMARK_FILE)).unwrap().contains("replicated 0 10"));
    for line in ["verify", "dump-segment", "dump-segment --summary"] {
        on_paths(line, &[&dir.path]).succeeded();
    }
    assert_ne!(dir.run("consume replicated -e", "").code, Some(3));
}

/// A directory with a new topic `t`, and the returned stray of an earlier one that `write` has filled.
fn with_stray(write: impl FnOnce(&Dir)) -> (Dir, PathBuf) {
    let (earlier, dir) = (Dir::new(), Dir::new());
    write(&earlier);
    dir.output_of("produce t", "new\n");
    let stray = dir.path.join(format!("t-0.{}-stray", "ab".repeat(16)));
    copy(&earlier.path.join("t-0"), &stray);
    (dir, stray)
}

#[test]
fn a_stray_is_not_compared_with_the_topic_of_its_name() {
    let (dir, stray) = with_stray(|earlier| _ = earlier.output_of("produce t", "old\n"));
    // Its leader epoch is above the new topic's.
    let mut bytes = fs::read(stray.join(FIRST_SEGMENT)).unwrap();
    bytes[12..16].copy_from_slice(&7_i32.to_be_bytes());
    fs::write(stray.join(FIRST_SEGMENT), bytes).unwrap();
    fs::write(stray.join("leader-epoch-checkpoint"), "0\n1\n7 0\n").unwrap();
    let topic_id = fs::read(stray.join(PARTITION_METADATA_FILE)).unwrap();
    for line in ["verify", "verify --repair", "dump-segment"] {
        for path in [&dir.path, &stray] {
            let output = on_paths(line, &[path]);
            assert!(output.code == Some(0) && !output.out.contains("metadata log"), "{line}: {output:?}");
        }
    }
    assert_eq!(fs::read(stray.join(PARTITION_METADATA_FILE)).unwrap(), topic_id);
    assert_eq!(on_paths("consume", &[&stray]).succeeded(), "old\n");
}

#[test]
fn a_gap_in_a_stray_is_damage_only_if_compaction_cannot_have_left_it() {
    let (dir, stray) = with_stray(|earlier| {
        earlier.output_of("topics create t --config segment.ms=1", "");
        for number in 0..3 {
            earlier.output_of("produce t -k key", &format!("v{number}\n"));
        }
    });
    fs::remove_file(stray.join("00000000000000000001.log")).unwrap();
    for line in ["verify", "dump-segment"] {
        on_paths(line, &[&dir.path]).failed(3);
    }
    for (path, _) in entries(&stray) {
        if path.file_stem().is_some_and(|stem| stem == "00000000000000000001") {
            fs::remove_file(path).unwrap();
        }
    }
    for line in ["verify", "dump-segment"] {
        let output = on_paths(line, &[&dir.path]);
        let names_it = [&output.out, &output.err].iter().any(|text| text.contains("offsets 1 to 1"));
        assert!(output.code == Some(0) && names_it, "{line}: {output:?}");
    }
}

#[test]
fn a_log_leaves_the_checkpoints_when_a_start_sets_it_aside() {
    let dir = Dir::new();
    dir.output_of("produce t", "old\n");
    let saved = dir.above.path().join("saved");
    copy(&dir.path, &saved);
    dir.output_of("topics delete t --execute", "");
    // What a kill during the deletion leaves.
    fs::remove_file(dir.path.join(CLEAN_SHUTDOWN_FILE)).unwrap();
    for name in ["t-0", RECOVERY_POINT_FILE, HIGH_WATERMARK_FILE] {
        copy(&saved.join(name), &dir.path);
    }
    let mut server = dir.serve(
        "--set log.initial.task.delay.ms=3600000 --set replica.high.watermark.checkpoint.interval.ms=3600000",
    );
    assert!(entries(&dir.path).iter().any(|(path, _)| path.to_string_lossy().ends_with("-stray")));
    server.stop_with(Signal::SIGKILL);
    for name in [RECOVERY_POINT_FILE, HIGH_WATERMARK_FILE] {
        assert!(!fs::read_to_string(dir.path.join(name)).unwrap().contains("t 0 "), "{name}");
    }
    dir.output_of("produce t", "new\n");
    on_paths("verify", &[&dir.path]).succeeded();
}
