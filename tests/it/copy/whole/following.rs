//! `backup --follow -d` reads each commit once, and still has the groups that a new reader would find.

use std::fs;
use std::os::unix::fs::FileExt as _;

use nix::sys::signal::Signal;

use super::*;

const COMMITS: &str = "__consumer_offsets-0/00000000000000000000.log";

#[test]
fn a_following_backup_applies_only_new_commits_until_their_log_is_replaced() {
    let mut source = broker("--set offsets.topic.num.partitions=1");
    produce(&source, "t", "a b c d e");
    let commit = |source: &Server, group: &str, offset: i64| {
        at(source, &format!("groups reset {group} t --to {offset} --execute")).succeeded();
    };
    commit(&source, "early", 1);
    commit(&source, "app", 2);
    let segment = source.dir().join(COMMITS);
    let two_commits = fs::read(&segment).unwrap();

    let backup = Backup::new();
    let dir = backup.path().display();
    let line = format!("backup {dir} --follow --interval 20ms -d {}", source.dir().display());
    let mut follower = Process::start(&mut command(&line));
    let await_offset = |offset: i64| {
        eventually_blocking("the commit is copied", || {
            let lag = run(&mut command(&format!("groups lag app --json -d {dir}")));
            lag.code == Some(0) && lag.json().first().is_some_and(|it| it["current"] == offset)
        });
    };
    await_offset(2);
    // A round that read the first commit again would report damage.
    let file = fs::File::options().write(true).open(&segment).unwrap();
    let position = two_commits.windows(5).position(|it| it == b"early").unwrap() as u64;
    file.write_all_at(b"X", position).unwrap();
    commit(&source, "app", 3);
    await_offset(3);
    file.write_all_at(b"e", position).unwrap();

    // As after a power failure.
    source.stop_with(Signal::SIGKILL);
    file.set_len(two_commits.len() as u64).unwrap();
    await_offset(2);
    let messages = follower.stop_with(Signal::SIGTERM).failed(0);
    assert!(!messages.contains(COMMITS), "{messages}");
}
