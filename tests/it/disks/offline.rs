//! Commands name a partition whose log is offline, and do not wait for it as for an election.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::symlink;
use std::process::Stdio;

use super::Disks;
use crate::serving::{Said, Serving, klamm, run};

const OFFLINE: &str = "its log directory on broker 1 is offline or missing";

/// A server without its second disk; the partition of `t` that it has, and the one that it lacks.
async fn without_second_disk() -> (Serving, String, String) {
    let disks = Disks::filled(&[".", "b"]).await;
    let absent = disks.names("b", "t-")[0][2..].to_owned();
    let here = disks.names(".", "t-")[0][2..].to_owned();
    disks.remove("b");
    (Serving::on(disks.root, &[]), here, absent)
}

fn produce(arguments: &[&str]) -> Said {
    let input = tempfile::NamedTempFile::new().unwrap();
    fs::write(&input, "x\n").unwrap();
    run(klamm().args(["produce", "t"]).args(arguments).stdin(File::open(&input).unwrap()))
}

#[tokio::test]
async fn a_reader_prints_the_other_partitions_and_names_the_offline_one() {
    let (server, here, absent) = without_second_disk().await;
    for more in [&[][..], &["-o", "-1"]] {
        let said = server.ask(&[&["consume", "t", "-e"], more].concat());
        assert_eq!(said.out, format!("{here}\n"));
        let said = said.failed(1);
        assert!(said.contains(&format!("t-{absent}: {OFFLINE}")), "{said}");
    }

    let mut follower = klamm()
        .args(["consume", "t", "-b", server.address()])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut record, mut warning) = (String::new(), String::new());
    BufReader::new(follower.stdout.as_mut().unwrap()).read_line(&mut record).unwrap();
    BufReader::new(follower.stderr.as_mut().unwrap()).read_line(&mut warning).unwrap();
    follower.kill().unwrap();
    follower.wait().unwrap();
    assert_eq!(record.trim(), here);
    assert!(warning.contains(OFFLINE) && warning.contains("; retrying"), "{warning}");
}

#[tokio::test]
async fn a_writer_says_what_it_waits_for_and_ends_after_its_timeout() {
    let (server, here, absent) = without_second_disk().await;
    let said = produce(&["-p", &absent, "-b", server.address(), "--timeout", "2s"]).failed(1);
    assert!(said.contains("waiting for a leader"), "{said}");
    assert!(said.contains(&format!("error: t-{absent}: {OFFLINE}")), "{said}");
    produce(&["-p", &here, "-b", server.address()]).well();
}

#[tokio::test]
async fn commands_on_a_directory_do_not_wait_for_a_log_that_cannot_be_opened() {
    let disks = Disks::filled(&["a"]).await;
    let (dir, segment) = (disks.shown("a"), "a/t-0/00000000000000000000.log");
    disks.remove(segment);
    symlink(disks.path("unmounted/segment"), disks.path(segment)).unwrap();
    let read = run(klamm().args(["consume", "t", "-g", "g", "-d", &dir]));
    for said in [read.failed(1), produce(&["-d", &dir]).failed(1)] {
        let error = said.lines().rfind(|line| line.starts_with("error: ")).unwrap();
        assert!(error.contains("offline") && error.contains("t-0"), "{said}");
    }
}
