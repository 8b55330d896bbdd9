//! Who may use a directory's socket, with which rights, and whose its files are.

use std::io::{IoSlice, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;

use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use nix::unistd::geteuid;

use super::*;
use crate::support::{KLAMM, Process, run, run_with_input};

pub(super) const SERVICE: u32 = 4_001;
pub(super) const STRANGER: u32 = 4_002;

#[test]
fn the_socket_serves_only_who_shows_the_lock_open_for_writing() {
    let dir = Dir::new();
    let _holder = dir.writer("produce a");
    let directory = fs::metadata(&dir.path).unwrap();
    let request = format!("klamm 1 connect {}:{}\n", directory.dev(), directory.ino());
    let response = |proof: Option<(&str, bool)>| {
        let open =
            |(name, write)| fs::OpenOptions::new().read(true).write(write).open(dir.path.join(name)).unwrap();
        let mut stream = UnixStream::connect(dir.path.join(".klamm.sock")).unwrap();
        let proof = proof.map(open);
        let files: Vec<_> = proof.iter().map(fs::File::as_raw_fd).collect();
        let line = [IoSlice::new(request.as_bytes())];
        let control = [ControlMessage::ScmRights(&files)];
        sendmsg::<()>(stream.as_raw_fd(), &line, &control, MsgFlags::empty(), None).unwrap();
        let mut word = [0; 7];
        stream.read_exact(&mut word).unwrap();
        word
    };
    for proof in [None, Some((".lock", false)), Some(("meta.properties", true))] {
        assert_eq!(&response(proof), b"refused", "{proof:?}");
    }
    assert_eq!(&response(Some((".lock", true))), b"command");
}

#[test]
fn a_command_has_all_permissions_beside_a_broker_with_authentication_and_is_audited_by_uid() {
    let dir = Dir::new();
    let audit = dir.above.path().join("audit.json");
    let mut server = dir.serve(&format!("--user anna --audit-log {} --audit-allowed", audit.display()));
    dir.output_of("produce secret", "x\n");
    dir.output_of("acls allow bert consume topic:secret group:g", "");
    server.stop_with(Signal::SIGTERM).succeeded();
    let log = fs::read_to_string(audit).unwrap();
    let principal = format!("\"Uid:{}\"", geteuid());
    for request in ["Produce", "CreateAcls"] {
        assert!(
            log.lines().any(|line| line.contains(&principal) && line.contains(request)),
            "{request}: {log}"
        );
    }
}

/// A directory of [`SERVICE`], and commands of any user on it; `None` unless this is root.
pub(super) fn of_service() -> Option<(Dir, impl Fn(&Dir, u32, &str) -> Command)> {
    if !geteuid().is_root() {
        // For `.ci/run`. Cargo hides what a passing test prints with `eprintln!`.
        let test = std::thread::current();
        let notice = format!("SKIPPED  {}: only root can act as other users\n", test.name().unwrap());
        std::io::stderr().write_all(notice.as_bytes()).unwrap();
        return None;
    }
    let dir = Dir::new();
    fs::create_dir(&dir.path).unwrap();
    chown(&dir.path, Some(SERVICE), Some(SERVICE)).unwrap();
    fs::set_permissions(dir.above.path(), fs::Permissions::from_mode(0o755)).unwrap();
    // The build may lie where other users cannot go.
    let program = dir.above.path().join("klamm");
    run(Command::new("cp").arg(KLAMM).arg(&program)).succeeded();
    Some((dir, move |dir: &Dir, uid: u32, line: &str| {
        let mut command = Command::new(&program);
        command.args(line.split(' ')).arg("-d").arg(&dir.path).uid(uid).gid(uid).current_dir("/");
        command.stdin(Stdio::piped());
        command
    }))
}

#[test]
fn what_root_writes_stays_the_owners_and_other_users_can_only_read() {
    let Some((dir, as_user)) = of_service() else { return };
    let mut root = dir.writer("produce a");
    run(Command::new("chmod").args(["-R", "go+rX"]).arg(&dir.path)).succeeded();
    dir.output_of("consume a -g g -e", "");
    run_with_input(&mut as_user(&dir, SERVICE, "produce a"), "owner\n").succeeded();
    assert!(
        run_with_input(&mut as_user(&dir, STRANGER, "produce a"), "stranger\n")
            .failed(1)
            .contains("Permission denied")
    );
    root.stop_with(Signal::SIGKILL);
    let is_foreign = |file: &fs::Metadata| (file.uid(), file.gid()) != (SERVICE, SERVICE);
    let foreign: Vec<_> =
        entries(&dir.path).into_iter().filter(|(_, file)| is_foreign(file)).map(|(path, _)| path).collect();
    assert_eq!(foreign, [] as [PathBuf; 0]);

    let mut owner = Process::start(&mut as_user(&dir, SERVICE, "produce a --report"));
    send(&mut owner, "again");
    dir.output_of("produce a", "root\n");
    assert_eq!(
        run_with_input(&mut as_user(&dir, STRANGER, "consume a -e"), "").succeeded(),
        "first\nowner\nagain\nroot\n"
    );
}

#[test]
fn a_new_directory_among_other_files_gets_one_warning() {
    let dir = Dir::new();
    fs::create_dir(&dir.path).unwrap();
    fs::write(dir.path.join("notes.txt"), "mine").unwrap();
    let result = [dir.run("produce a", "x\n"), dir.run("produce a", "y\n")].map(|output| {
        output.succeeded();
        output.err
    });
    assert!(result[0].contains("other files such as notes.txt") && result[1].is_empty(), "{result:?}");
}

#[test]
fn directories_that_only_have_names_like_partitions_are_left_alone() {
    let dir = Dir::new();
    let files = ["photos-2024/a.jpg", "2024-01/b.txt", "to-delete/c.txt"].map(|name| dir.path.join(name));
    for file in &files {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "mine").unwrap();
    }
    dir.output_of("produce a", "x\n");
    dir.output_of("produce a", "y\n");
    assert!(files.iter().all(|file| file.exists()), "{:?}", entries(&dir.path));
    assert_eq!(dir.output_of("consume a -e", ""), "x\ny\n");
}

#[test]
fn a_partition_of_another_user_is_named_with_the_remedy() {
    let Some((dir, as_user)) = of_service() else { return };
    dir.output_of("produce a", "x\n");
    chown(dir.path.join("a-0"), Some(0), Some(0)).unwrap();
    let message = run_with_input(&mut as_user(&dir, SERVICE, "produce a"), "y\n").failed(1);
    assert!(message.contains("a-0 belongs to uid 0") && message.contains("chown -R"), "{message}");
}
