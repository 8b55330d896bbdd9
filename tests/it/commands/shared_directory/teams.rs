//! A directory that a group may write stays so, whatever the umask of its members.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;

use super::access::{SERVICE, STRANGER, of_service};
use super::*;
use crate::support::{KLAMM, Process, run, run_with_input};

pub(super) const TEAM: u32 = 4_010;

/// A command with the umask `mask`. `program` is the path of klamm.
pub(super) fn with_umask(program: &Path, dir: &Dir, mask: &str, line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("umask {mask} && exec \"$0\" {line} -d \"$1\"")]).args([program, &dir.path]);
    command.current_dir("/").stdin(Stdio::piped());
    command
}

pub(super) fn of_member(dir: &Dir, uid: u32, mask: &str, line: &str) -> Command {
    let mut command = with_umask(&dir.above.path().join("klamm"), dir, mask, line);
    command.uid(uid).gid(TEAM);
    command
}

fn share(dir: &Dir) {
    chown(&dir.path, Some(0), Some(TEAM)).unwrap();
    fs::set_permissions(&dir.path, fs::Permissions::from_mode(0o2775)).unwrap();
}

#[test]
fn new_files_take_the_mode_of_a_shared_directory_and_otherwise_the_umask() {
    for (mode, of_files, of_directories) in
        [(0o2770, 0o660, 0o2770), (0o775, 0o660, 0o770), (0o755, 0o600, 0o700), (0o1777, 0o600, 0o700)]
    {
        let dir = Dir::new();
        fs::create_dir(&dir.path).unwrap();
        fs::set_permissions(&dir.path, fs::Permissions::from_mode(mode)).unwrap();
        run_with_input(&mut with_umask(Path::new(KLAMM), &dir, "077", "produce a"), "x\n").succeeded();
        for (path, file) in entries(&dir.path) {
            let expected = if file.is_dir() { of_directories } else { of_files };
            assert_eq!(file.mode() & 0o7777, expected, "{} in a directory of mode {mode:o}", path.display());
        }
    }
}

#[test]
fn members_write_beside_and_after_each_other_and_secrets_stay_private() {
    let Some((dir, _)) = of_service() else { return };
    share(&dir);
    let mut holder = Process::start(&mut of_member(&dir, SERVICE, "077", "produce a --report"));
    send(&mut holder, "first");
    run_with_input(&mut of_member(&dir, STRANGER, "022", "produce a"), "beside\n").succeeded();
    holder.stop_with(Signal::SIGKILL);
    let mut server =
        Process::start(&mut of_member(&dir, STRANGER, "022", "serve --listen 127.0.0.1:0 --tls --user anna"));
    assert!(server.line().starts_with("ready "));
    server.stop_with(Signal::SIGTERM).succeeded();
    dir.output_of("produce by-root", "x\n");
    for topic in ["a", "by-root"] {
        run_with_input(&mut of_member(&dir, SERVICE, "077", &format!("produce {topic}")), "after\n")
            .succeeded();
    }
    assert_eq!(
        run_with_input(&mut of_member(&dir, STRANGER, "077", "consume a -g g -e"), "").succeeded(),
        "first\nbeside\nafter\n"
    );
    for name in ["authority.pem", "cluster.secret", "node.pem", "client.properties", "librdkafka.properties"]
    {
        assert_eq!(fs::metadata(dir.path.join(name)).unwrap().mode() & 0o777, 0o600, "{name}");
    }
}

#[test]
fn the_advice_for_files_from_before_the_sharing_works_and_shares_no_secret() {
    let Some((dir, _)) = of_service() else { return };
    let mut server = dir.serve("--user anna");
    server.stop_with(Signal::SIGTERM).succeeded();
    run_with_input(&mut of_member(&dir, SERVICE, "077", "produce a"), "x\n").succeeded();
    share(&dir);
    let message = run_with_input(&mut of_member(&dir, STRANGER, "022", "produce a"), "y\n").failed(1);
    let advice = message.split('\'').nth(1).unwrap().replace("sudo ", "");
    run(Command::new("sh").args(["-c", &advice])).succeeded();
    for uid in [STRANGER, SERVICE] {
        run_with_input(&mut of_member(&dir, uid, "022", "produce a"), "y\n").succeeded();
    }
    assert_eq!(fs::metadata(dir.path.join("client.properties")).unwrap().mode() & 0o777, 0o600);
}
