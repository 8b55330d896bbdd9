//! A partition without a folder: lost from an incomplete copy, or not yet created when its broker was killed.

use super::*;
use crate::support::run;

fn verify(dir: &Dir) -> CommandOutput {
    run(klamm().arg("verify").arg(&dir.path))
}

fn back_up(dir: &Dir) -> CommandOutput {
    run(klamm().arg("backup").arg(dir.above.path().join("backup")).arg("-d").arg(&dir.path))
}

fn two_topics() -> Dir {
    let dir = Dir::new();
    dir.output_of("produce a", "1\n");
    dir.output_of("produce b", "2\n");
    dir
}

fn copy_of(dir: &Dir, names: &str) -> Dir {
    let copy = Dir::new();
    fs::create_dir(&copy.path).unwrap();
    run(Command::new("cp").current_dir(&dir.path).arg("-a").args(names.split(' ')).arg(&copy.path))
        .succeeded();
    copy
}

#[track_caller]
fn assert_lacks_b(copy: &Dir) {
    let verified = verify(copy);
    assert!(verified.code == Some(3) && verified.out.contains("b-0"), "{verified:?}");
    let backup = back_up(copy);
    let is_complete = backup.out.lines().any(|line| line.starts_with("b ") && line.ends_with("complete"));
    assert!(backup.failed(1).contains("b-0") && !is_complete, "{backup:?}");
    assert_ne!(copy.run("count b", "").code, Some(0));
}

#[track_caller]
fn assert_creates_b(dir: &Dir) {
    let output = dir.run("produce b", "3\n");
    assert!(output.code == Some(0) && output.err.contains("the folder of b-0"), "{output:?}");
    verify(dir).succeeded();
}

#[test]
fn half_a_copy_is_refused_until_the_user_creates_the_missing_folder() {
    let copy = copy_of(&two_topics(), "meta.properties __cluster_metadata-0 a-0");
    assert_lacks_b(&copy);
    assert!(copy.run("produce a", "3\n").failed(1).contains("b-0 is missing"));
    assert_eq!(copy.path.read_dir().unwrap().count(), 3);
    fs::create_dir(copy.path.join("b-0")).unwrap();
    assert_lacks_b(&copy);
    assert_creates_b(&copy);
}

#[test]
fn half_a_copy_is_damage_whichever_half_it_is() {
    let dir = two_topics();
    for names in ["meta.properties a-0", "__cluster_metadata-0 a-0"] {
        verify(&copy_of(&dir, names)).failed(3);
    }
    for more in [".lock", ".kafka_cleanshutdown", "replication-offset-checkpoint"] {
        let copy = copy_of(&dir, &format!("meta.properties __cluster_metadata-0 a-0 {more}"));
        assert_lacks_b(&copy);
        let repaired = run(klamm().args(["verify", "--repair"]).arg(&copy.path));
        let shows_offsets = more.ends_with("checkpoint");
        assert_eq!(repaired.code, Some(if shows_offsets { 0 } else { 3 }), "{more}: {repaired:?}");
        assert!(repaired.err.contains("b-0"), "{more}: {repaired:?}");
        verify(&copy).succeeded();
        copy.output_of("produce b", "3\n");
        assert_eq!(copy.output_of("consume b -e -f %o", ""), if shows_offsets { "1" } else { "0" }, "{more}");
    }
}

/// Runs the commands, and leaves what a kill before the creation of the folder of `b` would.
fn kill_while_creating_b(dir: &Dir, lines: &[&str]) {
    let mut server = dir.serve(
        "--set log.initial.task.delay.ms=3600000 --set replica.high.watermark.checkpoint.interval.ms=3600000",
    );
    let mut checkpoints = entries(&dir.path);
    checkpoints.retain(|(path, _)| path.to_string_lossy().ends_with("-offset-checkpoint"));
    let checkpoints =
        Vec::from_iter(checkpoints.into_iter().map(|(path, _)| (fs::read(&path).unwrap(), path)));
    for line in lines {
        dir.output_of(&format!("{line} -b {}", server.address()), "");
    }
    server.stop_with(Signal::SIGKILL);
    fs::remove_dir_all(dir.path.join("b-0")).unwrap();
    for (bytes, path) in checkpoints {
        fs::write(path, bytes).unwrap();
    }
}

#[test]
fn partitions_that_were_not_yet_created_at_a_kill_get_one_note() {
    let dir = Dir::new();
    kill_while_creating_b(&dir, &["topics create b -p 2"]);
    fs::remove_dir_all(dir.path.join("b-1")).unwrap();
    let said = verify(&dir).succeeded();
    assert!(
        said.matches("had created this partition yet").count() == 1 && !said.contains("--from"),
        "{said}"
    );
}

#[test]
fn a_kill_while_a_topic_is_created_leaves_no_damage() {
    let first = (Dir::new(), &["topics create b"][..]);
    let again = (two_topics(), &["topics delete b --execute", "topics create b"][..]);
    for (dir, lines) in [first, again] {
        kill_while_creating_b(&dir, lines);
        verify(&dir).succeeded();
        back_up(&dir).succeeded();
        assert_creates_b(&dir);
    }
}
