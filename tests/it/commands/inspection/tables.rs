//! A table has the same columns and words in a pipe as on a terminal that is wide enough for it.

use std::fs::{self, File};
use std::io::Read as _;
use std::process::{Command, Stdio};

use nix::pty::{OpenptyResult, Winsize, openpty};
use regex::Regex;

use super::{WorkingDir, segment};
use crate::support::tree::commands;
use crate::support::{Server, run, run_with_input};

/// In order. `SOURCE` is the address of the first broker, and `MIRROR` that of the second.
const PREPARATION: &[&str] = &[
    "topics create t -p 2",
    "produce t line --transactional-id x",
    "produce t line --audit audit",
    "groups reset g t --to earliest --execute",
    "quotas set user:anna producer_byte_rate=1MiB",
    "acls allow anna read topic:t",
    "users add anna",
    "backup safe",
    "backup damaged t",
    "mirror run t --once --from SOURCE -b MIRROR",
];

/// Each prints something, and the same when it is repeated.
const TABLES: &[&str] = &[
    "acls can anna read topic:t",
    "acls list",
    "acls of anna",
    "acls revoke anna",
    "audit audit --all",
    "backup safe",
    "backup safe --status",
    "check --topic t",
    "cluster features",
    "cluster id",
    "cluster nodes",
    "cluster quorum",
    "configs get topic:t --all",
    "dump-segment safe --summary",
    "dump-segment t --batches -d safe",
    "groups delete g",
    "groups delete-offsets g t",
    "groups describe g",
    "groups export g",
    "groups lag g",
    "groups list",
    "groups reset g t --to latest",
    "log-dirs --partitions",
    "mirror promote t --force -b MIRROR",
    "mirror run t --once --from SOURCE -b MIRROR",
    "mirror status --partitions --from SOURCE -b MIRROR",
    "offsets get t",
    "offsets trim t=end",
    "quotas list",
    "reassign plan t",
    "restore safe t --as u",
    "topics delete audit",
    "topics describe t",
    "topics list -l",
    "transactions describe x",
    "transactions list",
    "transactions producers t",
    "transactions terminate x",
    "users describe anna",
    "users list",
    "verify safe",
    "verify damaged",
    "verify t -b SOURCE",
    "verify t --against safe -b SOURCE",
];

/// A name stands for the commands below it too.
const OTHERS: &[&str] = &[
    // They print records, or pages in a format of their own.
    "completions",
    "consume",
    "count",
    "erase",
    "get",
    "man",
    "metrics",
    "pipe",
    "produce",
    "schemas",
    "tail",
    "work",
    // They serve, or measure.
    "bench",
    "registry",
    "serve",
    "top",
    // They make a change, which the second run would not find.
    "acls allow",
    "acls deny",
    "cluster add-voter",
    "cluster remove-voter",
    "cluster set-feature",
    "cluster unregister",
    "configs set",
    "configs unset",
    "log-dirs move",
    "quotas set",
    "quotas unset",
    "reassign run",
    "topics alter",
    "topics create",
    "users add",
    "users delete",
    "users passwd",
    // They have rows only with members, several nodes, a tier or an open transaction.
    "cluster elect-leaders",
    "cluster wait",
    "groups members",
    "reassign cancel",
    "reassign status",
    "tier",
    "transactions abort",
    "transactions find-hanging",
];

#[test]
fn every_command_is_in_a_list() {
    for (path, _) in commands() {
        let path = format!("{path} ");
        assert!(
            TABLES.iter().any(|line| format!("{line} ").starts_with(&path))
                || OTHERS.iter().any(|other| path.starts_with(&format!("{other} "))),
            "add {path}to a list"
        );
    }
}

fn stdout_on_terminal(mut command: Command) -> (String, Option<i32>) {
    let size = Winsize { ws_row: 24, ws_col: 400, ws_xpixel: 0, ws_ypixel: 0 };
    let OpenptyResult { master, slave } = openpty(&size, None).unwrap();
    command.env("NO_COLOR", "1").stdin(Stdio::null()).stdout(slave).stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    drop(command);
    let mut shown = Vec::new();
    // Linux ends with EIO once the other side is closed.
    let _ = File::from(master).read_to_end(&mut shown);
    (String::from_utf8(shown).unwrap(), child.wait().unwrap().code())
}

#[test]
fn a_pipe_gets_the_words_of_a_terminal() {
    let source = Server::start(&[
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--set=super.users=User:ANONYMOUS",
    ]);
    let mirror = Server::start(&[]);
    let cwd = WorkingDir::new();
    let command = |line: &str| {
        let line = line.replace("SOURCE", source.address()).replace("MIRROR", mirror.address());
        let mut command = cwd.command(&Vec::from_iter(line.split(' ')));
        command.env("KLAMM_BOOTSTRAP", source.address());
        command
    };
    cwd.save("line", "a-word\n");
    for line in PREPARATION {
        let input = if line.starts_with("users") { "a-long-password\n" } else { "" };
        run_with_input(&mut command(line), input).succeeded();
    }
    for log in ["damaged/t-0", "damaged/t-1"].map(|dir| cwd.path(&segment(dir, 0))) {
        let bytes = fs::read(&log).unwrap();
        fs::write(log, Vec::from_iter(bytes.into_iter().map(|it| if it == b'w' { b'W' } else { it })))
            .unwrap();
    }

    // Ages, sizes and the offsets of the metadata log change between two runs.
    let quantity = Regex::new(r"(\d[\d.]*(ms|s|m|[KMG]iB|B)?)+").unwrap();
    let words = |text: &str| Vec::from_iter(quantity.replace_all(text, "N").split_whitespace()).join(" ");
    let mut wrong = Vec::new();
    for line in TABLES {
        let piped = run(&mut command(line));
        let (shown, code) = stdout_on_terminal(command(line));
        if piped.out.is_empty() || piped.code != code || words(&piped.out) != words(&shown) {
            wrong.push(format!("{line}: {piped:?}\n{shown}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
