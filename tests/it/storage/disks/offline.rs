//! Commands name a partition whose log is offline, and do not wait for it as for an election.

use std::os::unix::fs::symlink;

use super::Disks;
use crate::support::{CommandOutput, Process, Server, klamm, run, run_with_input};

const OFFLINE: &str = "its log directory on broker 1 is offline or missing";

/// A server without its second disk; the partition of `t` that it has, and the one that it lacks.
async fn without_second_disk() -> (Server, String, String) {
    let disks = Disks::filled(&[".", "b"]).await;
    let absent = disks.names("b", "t-")[0][2..].to_owned();
    let here = disks.names(".", "t-")[0][2..].to_owned();
    disks.remove("b");
    (Server::on(disks.root, &[]), here, absent)
}

fn produce(arguments: &[&str]) -> CommandOutput {
    run_with_input(klamm().args(["produce", "t"]).args(arguments), "x\n")
}

#[tokio::test]
async fn a_reader_prints_the_other_partitions_and_names_the_offline_one() {
    let (server, here, absent) = without_second_disk().await;
    for more in [&[][..], &["-o", "-1"]] {
        let output = server.run(&[&["consume", "t", "-e"], more].concat());
        assert_eq!(output.out, format!("{here}\n"));
        let output = output.failed(1);
        assert!(output.contains(&format!("t-{absent}: {OFFLINE}")), "{output}");
    }

    let follower = Process::start(klamm().args(["consume", "t", "-b", server.address()]));
    assert_eq!(follower.line(), here);
    let warning = follower.log_line();
    assert!(warning.contains(OFFLINE) && warning.contains("; retrying"), "{warning}");
}

#[tokio::test]
async fn a_writer_reports_what_it_waits_for_and_ends_after_its_timeout() {
    let (server, here, absent) = without_second_disk().await;
    let message = produce(&["-p", &absent, "-b", server.address(), "--timeout", "2s"]).failed(1);
    assert!(message.contains("waiting for a leader"), "{message}");
    assert!(message.contains(&format!("error: t-{absent}: {OFFLINE}")), "{message}");
    produce(&["-p", &here, "-b", server.address()]).succeeded();
}

#[tokio::test]
async fn commands_on_a_directory_do_not_wait_for_a_log_that_cannot_be_opened() {
    let disks = Disks::filled(&["a"]).await;
    let dir = disks.shown("a");
    let segment = "a/t-0/00000000000000000000.log";
    disks.remove(segment);
    symlink(disks.path("unmounted/segment"), disks.path(segment)).unwrap();
    let read = run(klamm().args(["consume", "t", "-g", "g", "-d", &dir]));
    for message in [read.failed(1), produce(&["-d", &dir]).failed(1)] {
        let error = message.lines().rfind(|line| line.starts_with("error: ")).unwrap();
        assert!(error.contains("offline") && error.contains("t-0"), "{message}");
    }
}
