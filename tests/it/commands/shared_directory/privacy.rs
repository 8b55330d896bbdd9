//! A new log directory is private to its owner, until a `chmod` says otherwise.

use std::os::unix::fs::PermissionsExt as _;

use super::access::{SERVICE, STRANGER, of_service};
use super::teams::with_umask;
use super::*;
use crate::support::{KLAMM, run};

const SERVE: &str = "serve --listen 127.0.0.1:0";

fn mode_of(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o7777
}

fn chmod(arguments: &str, path: &Path) {
    run(Command::new("chmod").args(arguments.split(' ')).arg(path)).succeeded();
}

/// The umask hides nothing.
fn command(dir: &Dir, line: &str) -> Command {
    with_umask(Path::new(KLAMM), dir, "000", line)
}

fn produce(dir: &Dir, topic: &str) {
    run_with_input(&mut command(dir, &format!("produce {topic}")), "x\n").succeeded();
}

#[track_caller]
fn assert_private(path: &Path) {
    assert_eq!(mode_of(path), 0o700, "{}", path.display());
    for (path, file) in entries(path).iter().filter(|(path, _)| !path.ends_with("ca.pem")) {
        assert_eq!(file.permissions().mode() & 0o077, 0, "{}", path.display());
    }
}

#[test]
fn a_missing_or_empty_directory_becomes_private_whoever_writes_it() {
    for line in ["produce a", SERVE, &format!("{SERVE} --tls --user anna")] {
        for exists in [false, true] {
            let dir = Dir::new();
            if exists {
                fs::create_dir(&dir.path).unwrap();
                chmod("755", &dir.path);
            }
            if line.starts_with("serve") {
                Server::of(&mut command(&dir, line)).stop();
            } else {
                produce(&dir, "a");
            }
            assert_private(&dir.path);
        }
    }
}

#[test]
fn a_further_disk_and_a_metadata_directory_are_private() {
    let [dir, second, metadata, added] = [(); 4].map(|()| Dir::new());
    let line = format!(
        "{SERVE} --topic t:4 -d {} --set metadata.log.dir={}",
        second.path.display(),
        metadata.path.display()
    );
    Server::of(&mut command(&dir, &line)).stop();
    Server::of(&mut command(&dir, &format!("{line} -d {}", added.path.display()))).stop();
    for it in [dir, second, metadata, added] {
        assert_private(&it.path);
    }
}

#[test]
fn a_chmod_lasts_also_beside_a_running_broker() {
    let dir = Dir::new();
    let modes = |partition: &str| {
        [dir.path.clone(), dir.path.join(partition), dir.path.join(partition).join(FIRST_SEGMENT)]
            .map(|path| mode_of(&path))
    };
    let serve = || Server::of(&mut with_umask(Path::new(KLAMM), &dir, "022", SERVE));
    let server = serve();
    chmod("-R g+rX", &dir.path);
    produce(&dir, "a");
    assert_eq!(modes("a-0"), [0o750, 0o750, 0o640]);
    server.stop();
    chmod("-R o+rX", &dir.path);
    let server = serve();
    produce(&dir, "b");
    assert_eq!(modes("b-0"), [0o755, 0o755, 0o644]);
    server.stop();
    chmod("-R go=", &dir.path);
    produce(&dir, "c");
    assert_private(&dir.path);
}

#[test]
fn a_directory_with_other_files_keeps_its_mode_and_gets_private_logs() {
    let dir = Dir::new();
    fs::create_dir(&dir.path).unwrap();
    chmod("755", &dir.path);
    fs::write(dir.path.join("notes.txt"), "mine").unwrap();
    produce(&dir, "a");
    assert_eq!((mode_of(&dir.path), mode_of(&dir.path.join("meta.properties"))), (0o755, 0o600));
    assert_private(&dir.path.join("a-0"));
}

#[test]
fn a_directory_that_favours_its_group_stays_readable_for_it() {
    for (prepared, kept) in [("2755", 0o2750), ("750", 0o750)] {
        let dir = Dir::new();
        fs::create_dir(&dir.path).unwrap();
        chmod(prepared, &dir.path);
        run_with_input(&mut with_umask(Path::new(KLAMM), &dir, "022", "produce a"), "x\n").succeeded();
        assert_eq!((mode_of(&dir.path), mode_of(&dir.path.join("a-0").join(FIRST_SEGMENT))), (kept, 0o640));
    }
}

#[test]
fn a_volume_that_all_can_write_serves_one_user_after_another() {
    let Some((dir, as_user)) = of_service() else { return };
    chmod("777", &dir.path);
    dir.output_of("produce a", "root\n");
    for uid in [SERVICE, STRANGER] {
        run_with_input(&mut as_user(&dir, uid, "produce a"), "user\n").succeeded();
    }
    assert_eq!((mode_of(&dir.path), &*dir.output_of("count a", "")), (0o777, "3\n"));
    let log = Server::of(&mut as_user(&dir, STRANGER, &format!("{SERVE} --user anna"))).stop();
    assert!(log.contains("other users can read the records") && mode_of(&dir.path) == 0o777, "{log}");
}

#[test]
fn user_closes_an_existing_directory_to_others_once() {
    let Some((dir, as_user)) = of_service() else { return };
    let read = || run(&mut as_user(&dir, STRANGER, "consume a -e"));
    produce(&dir, "a");
    for line in ["consume a -e", "verify"] {
        assert!(run(&mut as_user(&dir, STRANGER, line)).failed(1).contains("Permission denied"), "{line}");
    }
    chmod("-R go+rX", &dir.path);
    dir.serve("").stop();
    assert_eq!(read().succeeded(), "x\n");

    let log = dir.serve("--user anna").stop();
    assert!(log.contains("is now closed to other users") && mode_of(&dir.path) == 0o750, "{log}");
    read().failed(1);
    chmod("o+rx", &dir.path);
    dir.serve("--user anna").stop();
    assert_eq!(read().succeeded(), "x\n");
}
