//! Who can use a directory's files does not depend on the umask of root, or of whoever replaces them.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};

use klamm_storage::disk::{Access, Disk as _, RealDisk, replace_file, replace_with_mode};

use super::access::{SERVICE, STRANGER, of_service};
use super::teams::{TEAM, of_member, with_umask};
use super::*;
use crate::support::{KLAMM, run};

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

fn open_to_all(dir: &Dir) {
    run(Command::new("chmod").args(["-R", "go+rX"]).arg(&dir.path)).succeeded();
}

fn access_of(path: &Path) -> (u32, u32, u32) {
    let file = path.metadata().unwrap();
    (file.uid(), file.gid(), file.mode() & 0o7777)
}

#[track_caller]
fn assert_as_by_service(directory: &Path, mask: u32, case: &str) {
    for (path, file) in entries(directory) {
        let mode = if file.is_dir() { 0o777 } else { 0o666 } & !mask;
        assert_eq!(access_of(&path), (SERVICE, TEAM, mode), "{} after {case}", path.display());
    }
}

#[test]
fn roots_commands_leave_the_files_as_the_service_would() {
    for (is_sticky, mask, mask_of_root) in [(false, 0o077, "000"), (true, 0o027, "077")] {
        let Some((dir, _)) = of_service() else { return };
        if is_sticky {
            chown(&dir.path, Some(0), Some(TEAM)).unwrap();
            set_mode(&dir.path, 0o1775);
        }
        let root = |line: &str| with_umask(Path::new(KLAMM), &dir, mask_of_root, line);
        let by_service = |line: &str| {
            run_with_input(&mut of_member(&dir, SERVICE, &format!("{mask:o}"), line), "a:1\nb:2\nc:3\n")
                .succeeded();
        };
        by_service("produce t -K :");
        let backup = dir.above.path().join("backup");
        fs::create_dir(&backup).unwrap();
        chown(&backup, Some(SERVICE), Some(SERVICE)).unwrap();
        by_service(&format!("backup {}", backup.display()));
        let mut holder = Process::start(&mut root("produce t --report"));
        send(&mut holder, "first");
        by_service("produce beside");
        holder.finish().succeeded();
        fs::remove_file(dir.path.join("t-0").join(FIRST_SEGMENT).with_extension("index")).unwrap();
        for line in [
            "verify --repair",
            "offsets trim t:0=1 --execute",
            "erase t --key b --execute",
            "consume t -g g -e",
            &format!("consume t -e --cursor {}/cursor", dir.path.display()),
            &format!("backup {}", backup.display()),
            "topics delete beside --execute",
            &format!("restore {} beside --execute", backup.display()),
        ] {
            run_with_input(&mut root(line), "").succeeded();
            assert_as_by_service(&dir.path, mask, line);
        }
        assert_as_by_service(&backup, 0o077, "root's run");
        by_service("produce beside");
    }
}

#[test]
fn root_takes_the_newest_file_of_the_kind_or_else_meta_properties() {
    let Some((dir, _)) = of_service() else { return };
    for (name, uid, mode) in [
        ("meta.properties", SERVICE, 0o404),
        ("a-0", SERVICE, 0o2750),
        ("a-0/partition.metadata", SERVICE, 0o644),
        ("a-0/1.log", SERVICE, 0o644),
        ("a-0/2.log", SERVICE, 0o640),
        ("a-0/3.log", 0, 0o666),
    ] {
        let path = dir.path.join(name);
        if name == "a-0" { fs::create_dir(&path) } else { fs::write(&path, "x") }.unwrap();
        chown(&path, Some(uid), Some(TEAM)).unwrap();
        set_mode(&path, mode);
    }
    std::os::unix::fs::symlink("1.log", dir.path.join("a-0/4.log")).unwrap();
    let disk = RealDisk::new();
    let _lock = disk.lock(&dir.path.join(".lock")).unwrap();
    disk.create_dir(&dir.path.join("b-0")).unwrap();
    assert_eq!(access_of(&dir.path.join("b-0")), (SERVICE, TEAM, 0o2750));
    for (name, mode) in [
        (".lock", 0o604),
        ("a-0/5.log", 0o640),
        ("a-0/1.log.cleaned", 0o644),
        ("a-0/2.log.0.kept", 0o640),
        ("a-0/2.index", 0o640),
        ("a-0/5.snapshot", 0o604),
        ("b-0/0.log", 0o640),
        ("b-0/partition.metadata.tmp", 0o644),
    ] {
        disk.open(&dir.path.join(name), Access::Create).unwrap();
        assert_eq!(access_of(&dir.path.join(name)), (SERVICE, TEAM, mode), "{name}");
    }
}

#[test]
fn a_partition_that_root_adds_is_as_private_as_its_topic() {
    let Some((dir, _)) = of_service() else { return };
    for (mask, line) in [("022", "produce first"), ("077", "produce secret"), ("022", "produce public")] {
        run_with_input(&mut of_member(&dir, SERVICE, mask, line), "x\n").succeeded();
        if line == "produce first" {
            open_to_all(&dir);
        }
    }
    dir.output_of("topics alter secret -p 2", "");
    assert_eq!(access_of(&dir.path.join("secret-1")).2, 0o700);
    assert_as_by_service(&dir.path.join("secret-1"), 0o077, "topics alter");
}

#[test]
fn a_replaced_file_keeps_its_mode_unless_it_is_a_secret() {
    let dir = tempfile::tempdir().unwrap();
    set_mode(dir.path(), 0o755);
    let path = dir.path().join("file");
    fs::write(&path, "old").unwrap();
    fs::write(path.with_extension("tmp"), "of a killed command").unwrap();
    set_mode(&path, 0o660);
    replace_file(&*RealDisk::new(), &path, b"checkpoint").unwrap();
    replace_with_mode(&path, "certificate", 0o644).unwrap();
    assert_eq!(access_of(&path).2, 0o660);
    replace_with_mode(&path, "key", 0o600).unwrap();
    assert_eq!(access_of(&path).2, 0o600);
}

#[test]
fn a_secret_in_a_sticky_directory_goes_only_to_the_user_of_the_logs() {
    let Some((dir, _)) = of_service() else { return };
    chown(&dir.path, Some(0), Some(TEAM)).unwrap();
    let [meta, secret] = ["meta.properties", "node.pem"].map(|name| dir.path.join(name));
    for (mode, before, after) in
        [(0o1775, SERVICE, SERVICE), (0o1775, STRANGER, SERVICE), (0o1777, SERVICE, 0)]
    {
        set_mode(&dir.path, mode);
        for (path, uid) in [(&meta, SERVICE), (&secret, before)] {
            let _ = fs::remove_file(path);
            fs::write(path, "old").unwrap();
            chown(path, Some(uid), Some(TEAM)).unwrap();
        }
        replace_with_mode(&secret, "key", 0o600).unwrap();
        assert_eq!(access_of(&secret), (after, TEAM, 0o600), "{mode:o} {before}");
    }
}

#[test]
fn the_draft_of_another_container_with_the_same_process_id_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let other = dir.path().join(format!("ca.{}.new", std::process::id()));
    fs::write(&other, "other").unwrap();
    replace_with_mode(&dir.path().join("ca.pem"), "own", 0o644).unwrap();
    assert_eq!((&*fs::read_to_string(other).unwrap(), entries(dir.path()).len()), ("other", 2));
}

#[test]
fn an_unreadable_index_stops_no_reader() {
    let Some((dir, as_user)) = of_service() else { return };
    run_with_input(&mut of_member(&dir, SERVICE, "022", "produce a"), "x\ny\n").succeeded();
    open_to_all(&dir);
    for extension in ["index", "timeindex"] {
        set_mode(&dir.path.join("a-0").join(FIRST_SEGMENT).with_extension(extension), 0o600);
    }
    for (line, expected) in [("count a", "2\n"), ("consume a -e --since 1d", "x\ny\n")] {
        assert_eq!(run_with_input(&mut as_user(&dir, STRANGER, line), "").succeeded(), expected);
    }
    chown(dir.path.join("a-0").join(FIRST_SEGMENT).with_extension("index"), Some(0), Some(0)).unwrap();
    assert_eq!(run_with_input(&mut as_user(&dir, SERVICE, "consume a -g g -e"), "").succeeded(), "x\ny\n");
}

#[test]
fn a_restored_directory_has_the_owner_of_its_source_and_is_as_private() {
    let Some((dir, as_user)) = of_service() else { return };
    run_with_input(&mut of_member(&dir, SERVICE, "022", "produce t"), "secret\n").succeeded();
    open_to_all(&dir);
    let segment = dir.path.join("t-0").join(FIRST_SEGMENT);
    let restore = format!("restore {} --execute --partial", dir.path.display());
    for (owner, mode, mode_of_segment, expected) in [
        (SERVICE, 0o700, 0o644, 0o700),
        (SERVICE, 0o555, 0o644, 0o700),
        (SERVICE, 0o575, 0o640, 0o770),
        (0, 0o1777, 0o600, 0o1700),
    ] {
        chown(&dir.path, Some(owner), Some(TEAM)).unwrap();
        set_mode(&dir.path, mode);
        set_mode(&segment, mode_of_segment);
        let new = Dir::new();
        set_mode(new.above.path(), 0o755);
        run_with_input(&mut with_umask(Path::new(KLAMM), &new, "022", &restore), "").succeeded();
        assert_eq!(access_of(&new.path), (SERVICE, TEAM, expected));
        run_with_input(&mut as_user(&new, SERVICE, "produce t"), "more\n").succeeded();
        run_with_input(&mut as_user(&new, STRANGER, "consume t -e"), "").failed(1);
    }
}
