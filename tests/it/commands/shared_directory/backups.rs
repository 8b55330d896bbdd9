//! `backup -d` and `restore -d` beside the other commands of a directory.

use std::os::unix::fs::PermissionsExt as _;

use super::{Dir, Signal, send};
use crate::support::{klamm, run};

#[track_caller]
fn copy(dir: &Dir, command: &str, backup: &Dir, flags: &str) {
    let output = dir.run(format!("{command} {} {flags}", backup.path.display()).trim(), "");
    assert_eq!(output.code, Some(0), "{}", output.err);
}

/// Its one record goes with the next command that writes.
fn with_expired_record() -> Dir {
    let dir = Dir::new();
    assert_eq!(dir.run("topics create old --config retention.ms=1d", "").code, Some(0));
    assert_eq!(dir.run("produce old --timestamp -3d", "x\n").code, Some(0));
    dir
}

#[test]
fn a_directory_is_backed_up_and_restored_beside_its_writers() {
    let (dir, safe, new) = (Dir::new(), Dir::new(), Dir::new());
    let mut writer = dir.writer("produce a");
    copy(&dir, "backup", &safe, "");
    send(&mut writer, "second");
    writer.finish().succeeded();
    dir.output_of("consume a -g g -c 1", "");
    copy(&dir, "backup", &safe, "");
    dir.output_of("produce a", "third\n");
    let (_server, address) = dir.listening();
    assert_eq!(run(klamm().arg("backup").arg(&safe.path).args(["-b", &address])).code, Some(0));

    copy(&new, "restore", &safe, "");
    assert!(!new.path.exists());
    let _other = new.writer("produce b");
    copy(&new, "restore", &safe, "--execute");
    new.output_of("produce a", "fourth\n");
    assert_eq!(new.output_of("consume a -g g -e", ""), "second\nthird\nfourth\n");
}

#[test]
fn a_backup_deletes_nothing_but_a_writer_beside_it_does() {
    let (dir, safe, second) = (with_expired_record(), Dir::new(), Dir::new());
    copy(&dir, "backup", &safe, "");
    copy(&dir, "restore", &safe, "old --as again");
    let mut follower = dir.start(&format!("backup {} --follow --json", safe.path.display()));
    follower.line();
    copy(&dir, "backup", &second, "");
    assert_eq!((dir.holder(), &*dir.output_of("count old", "")), (None, "1\n"));

    dir.output_of("produce new", "y\n");
    assert_eq!(dir.output_of("count old", ""), "0\n");
    assert_eq!(follower.stop_with(Signal::SIGTERM).code, Some(0));
    assert_eq!(safe.output_of("count old", ""), "1\n");
    let mode = |dir: &Dir, name: &str| dir.path.join(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(
        [mode(&dir, "new-0"), mode(&safe, "old-0"), mode(&safe, ".lock")],
        [mode(&dir, "old-0"), 0o700, 0o600]
    );
}

#[test]
fn mistyped_and_swapped_directories_change_nothing() {
    let (dir, safe, missing) = (with_expired_record(), Dir::new(), Dir::new());
    let [of_dir, of_safe] = [&dir, &safe].map(|it| it.path.display());
    missing.run(&format!("backup {of_safe}"), "").failed(1);
    missing.run(&format!("restore {of_safe} --execute"), "").failed(1);
    assert!(!missing.path.exists() && !safe.path.exists());
    assert!(dir.run(&format!("backup {of_dir}/inside"), "").failed(2).contains("into itself"));
    copy(&dir, "backup", &safe, "");
    assert!(safe.run(&format!("backup {of_dir}"), "").failed(2).contains("is a backup"));
    assert!(safe.run(&format!("restore {of_dir} --execute"), "").failed(2).contains("is a backup"));
    copy(&dir, "backup", &safe, "");
}
