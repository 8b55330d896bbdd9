//! `klamm verify` on the directories of a node together: whose they are, and what is missing, doubled or about to be
//! erased among them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use tempfile::TempDir;

use crate::support::{CommandOutput, Server, klamm, run};

fn serve(dirs: &[PathBuf]) -> Server {
    let mut command = klamm();
    command.args(["serve", "--listen", "127.0.0.1:0"]);
    dirs.iter().for_each(|dir| _ = command.arg("-d").arg(dir));
    Server::of(&mut command)
}

fn dirs_in(dir: &TempDir) -> [PathBuf; 2] {
    ["1", "1b"].map(|name| dir.path().join(name))
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() { copy(&path, &target) } else { _ = fs::copy(&path, &target).unwrap() }
    }
}

/// The two directories of a node that has a topic of four partitions, and was stopped in order.
fn stopped() -> (TempDir, [PathBuf; 2]) {
    static MADE: LazyLock<TempDir> = LazyLock::new(|| {
        let directory = tempfile::tempdir().unwrap();
        let server = serve(&dirs_in(&directory));
        server.run(&["topics", "create", "plain", "-p", "4"]).succeeded();
        for partition in ["0", "1", "2", "3"] {
            server.run(&["produce", "plain", "-p", partition, "Cargo.toml"]).succeeded();
        }
        server.stop();
        directory
    });
    let directory = tempfile::tempdir().unwrap();
    let dirs = dirs_in(&directory);
    dirs_in(&MADE).iter().zip(&dirs).for_each(|(from, to)| copy(from, to));
    (directory, dirs)
}

fn verify(arguments: &[&str], dirs: &[PathBuf]) -> CommandOutput {
    run(klamm().arg("verify").args(arguments).args(dirs))
}

/// The directory that a partition is in.
fn home<'a>(dirs: &'a [PathBuf], partition: &str) -> &'a Path {
    dirs.iter().find(|dir| dir.join(partition).exists()).unwrap()
}

#[track_caller]
fn is_damage(dirs: &[PathBuf], what: &str) {
    let output = verify(&["-q"], dirs);
    assert!(output.code == Some(3) && output.out.contains(what), "{what}: {output:?}");
}

#[track_caller]
fn is_sound(dirs: &[PathBuf]) -> String {
    let output = verify(&[], dirs);
    assert!(output.code == Some(0), "{output:?}");
    output.out
}

/// Changes a value in a `meta.properties`.
fn change(dir: &Path, key: &str, value: &str) {
    let path = dir.join("meta.properties");
    let text = fs::read_to_string(&path).unwrap();
    let lines = text.lines().map(|line| match line.split_once('=') {
        Some((found, _)) if found == key => format!("{key}={value}\n"),
        _ => format!("{line}\n"),
    });
    fs::write(&path, lines.collect::<String>()).unwrap();
}

#[test]
fn nothing_is_found_in_the_directories_of_a_healthy_node_stopped_running_or_killed() {
    let (_root, dirs) = stopped();
    assert!(!is_sound(&dirs).contains("note:"));
    let server = serve(&dirs);
    server.run(&["topics", "create", "later", "-p", "6"]).succeeded();
    is_sound(&dirs);
    server.run(&["topics", "delete", "later"]).succeeded();
    is_sound(&dirs);
    drop(server);
    is_sound(&dirs);
    is_sound(&dirs[..1]);
    is_sound(&dirs[1..]);
}

#[test]
fn properties_that_do_not_agree_are_damage() {
    for (key, value) in
        [("cluster.id", "another"), ("node.id", "7"), ("directory.id", "AAAAAAAAAAAAAAAAAAABbA")]
    {
        let (_root, dirs) = stopped();
        change(&dirs[1], key, value);
        is_damage(&dirs, &format!("{key} is {value}"));
    }
    for (from, to) in [(0, 1), (1, 0)] {
        let (_root, dirs) = stopped();
        fs::copy(dirs[from].join("meta.properties"), dirs[to].join("meta.properties")).unwrap();
        is_damage(&dirs, "and so is that of");
        let output = verify(&["--repair"], &dirs);
        assert!(output.code == Some(0) && output.out.contains("repaired:"), "{output:?}");
        serve(&dirs).stop();
    }
}

#[test]
fn a_live_partition_that_is_about_to_be_erased_is_damage() {
    let (_root, dirs) = stopped();
    let home = home(&dirs, "plain-0");
    let renamed = home.join("plain-0.0123456789abcdef0123456789abcdef-delete");
    fs::rename(home.join("plain-0"), &renamed).unwrap();
    is_damage(&dirs, "-delete: the metadata log assigns this partition here");
    fs::remove_file(home.join(".kafka_cleanshutdown")).unwrap();
    is_damage(&dirs, "-delete: the metadata log assigns this partition here");
}

#[test]
fn a_partition_whose_directory_is_gone_is_damage_until_a_repair_creates_it() {
    let (_root, dirs) = stopped();
    let home = home(&dirs, "plain-1");
    fs::remove_dir_all(home.join("plain-1")).unwrap();
    // Something to mend beside it.
    fs::write(home.join("replication-offset-checkpoint"), "").unwrap();
    let what = "plain-1: the metadata log assigns the partition here, but its folder is in none";
    is_damage(&dirs, what);
    fs::remove_file(home.join(".kafka_cleanshutdown")).unwrap();
    is_damage(&dirs, what);
    // Where it should be was not given.
    let other: Vec<PathBuf> = dirs.iter().filter(|dir| *dir != home).cloned().collect();
    is_sound(&other);
    assert!(verify(&["--repair"], &dirs).succeeded().contains("plain-1: the lost folder is created"));
    is_sound(&dirs);
}

#[test]
fn a_partition_in_two_directories_is_damage_and_both_are_named() {
    let (_root, dirs) = stopped();
    let home = home(&dirs, "plain-2");
    let other = dirs.iter().find(|dir| *dir != home).unwrap();
    copy(&home.join("plain-2"), &other.join("plain-2"));
    for dir in [home, other] {
        is_damage(&dirs, &format!("the partition has a second folder in {}", dir.join("plain-2").display()));
    }
}

#[test]
fn directories_without_their_metadata_log_are_reported_as_unchecked() {
    let (_root, dirs) = stopped();
    fs::remove_dir_all(dirs[0].join("__cluster_metadata-0")).unwrap();
    let output = verify(&["-q"], &dirs);
    assert!(output.err.contains("the given directories have no metadata log"), "{output:?}");
}

#[test]
fn a_directory_that_its_broker_did_not_have_last_time_is_no_damage() {
    let (_root, dirs) = stopped();
    serve(&dirs[..1]).stop();
    assert!(is_sound(&dirs).contains("that directory was not among those it had"));
}

#[test]
fn what_is_no_file_is_named_and_holds_nobody_up() {
    for (name, what) in [
        ("plain-0/00000000000000000000.txnindex", "a folder where a file is expected"),
        ("plain-0/00000000000000000000.timeindex", "not a regular file"),
        ("plain-0/00000000000000000000.log", "not a regular file"),
        ("cleaner-offset-checkpoint", "not a regular file"),
        ("meta.properties", "a folder where a file is expected"),
    ] {
        let (_root, dirs) = stopped();
        let path = home(&dirs, "plain-0").join(name);
        let _ = fs::remove_file(&path);
        if what.starts_with("a folder") {
            fs::create_dir(&path).unwrap();
        } else {
            nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU).unwrap();
        }
        is_damage(&dirs, &format!("{name}: {what}"));
        let output = verify(&["--repair"], &dirs);
        assert!(
            output.out.contains(&format!("repaired: {}: moved to", path.display())),
            "{name}: {output:?}"
        );
        assert!(
            !path.is_dir()
                && path
                    .with_file_name(format!("{}.kept", path.file_name().unwrap().to_str().unwrap()))
                    .exists()
        );
    }
}

#[test]
fn a_log_that_is_gone_is_missed_whatever_is_left_of_its_segment() {
    for is_clean in [true, false] {
        let (_root, dirs) = stopped();
        let directory = home(&dirs, "plain-3").join("plain-3");
        let log = directory.join("00000000000000000000.log");
        fs::remove_file(&log).unwrap();
        if !is_clean {
            fs::remove_file(directory.with_file_name(".kafka_cleanshutdown")).unwrap();
        }
        is_damage(&dirs, "plain-3/00000000000000000000.log: ");
        let output = verify(&["--repair"], &dirs);
        assert!(output.out.contains("00000000000000000000.index.kept"), "{output:?}");
    }
}

#[test]
fn a_partition_behind_a_link_is_looked_into() {
    let (root, dirs) = stopped();
    let location = home(&dirs, "plain-0").join("plain-0");
    let elsewhere = root.path().join("elsewhere");
    fs::rename(&location, &elsewhere).unwrap();
    std::os::unix::fs::symlink(&elsewhere, &location).unwrap();
    is_sound(&dirs);
    let log = elsewhere.join("00000000000000000000.log");
    let mut bytes = fs::read(&log).unwrap();
    bytes[70] ^= 1;
    fs::write(&log, bytes).unwrap();
    is_damage(&dirs, "plain-0/00000000000000000000.log: position 0");
}

#[test]
fn a_directory_without_kafkas_files_is_not_sound() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("dbus-1/session.d")).unwrap();
    fs::write(dir.path().join("dbus-1/hosts"), "x").unwrap();
    let output = verify(&[], &[dir.path().to_owned()]);
    assert!(output.code == Some(1) && output.err.contains("no Kafka log files found"), "{output:?}");
}
