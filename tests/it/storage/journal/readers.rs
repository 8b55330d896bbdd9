//! Every command sees what only the journal has.

use std::fs;
use std::os::unix::fs::symlink;

use super::crashed::{Crashed, ROUNDS, all_values, sorted, value};
use crate::support::{Process, Server, run, run_with_input};

#[test]
fn every_reader_sees_all_acknowledged_records_and_changes_no_file() {
    let crashed = Crashed::new();
    let before = crashed.files();
    for line in [
        "consume t -e -d data",
        "consume t -e -d data --skip-damaged",
        "consume t -e -d data --cursor cursor",
        "consume data/t-0 data/t-1 data/t-2",
        r"dump-segment data/t-0 data/t-1 data/t-2 -f %s\n",
    ] {
        assert_eq!(crashed.lines(line), all_values(), "{line}");
    }
    assert_eq!(crashed.lines("count t -d data"), [all_values().len().to_string()]);
    assert_eq!(crashed.lines("tail t -p 1 -n 1 -e -d data"), [value(1, ROUNDS - 1)]);
    crashed.run("verify data").succeeded();
    assert_eq!(crashed.run("verify data/t-1 --json").json()[0]["records"], ROUNDS);
    for line in
        ["backup copy -d data", "restore copy -d of-copy --execute", "restore data -d of-data --execute"]
    {
        crashed.run(line).succeeded();
    }
    for name in ["copy", "of-copy", "of-data"] {
        assert_eq!(crashed.lines(&format!("consume t -e -d {name}")), all_values(), "{name}");
    }
    let erasure = crashed.run(&format!("erase t --grep {} -d data", value(2, ROUNDS - 1)));
    assert!(erasure.succeeded().contains(&format!("t-2 offset {}", ROUNDS - 1)));
    crashed.run(&format!("offsets trim t:0={ROUNDS} -d data")).succeeded();
    assert!(crashed.files() == before);
}

#[test]
fn a_segment_is_whole_by_any_path() {
    let crashed = Crashed::new();
    symlink("data/t-0", crashed.data().with_file_name("link")).unwrap();
    symlink("data/t-0", crashed.data().with_file_name("t-0")).unwrap();
    let name = crashed.segment(0).file_name().unwrap().to_str().unwrap().to_owned();
    symlink(crashed.segment(0), crashed.data().with_file_name(&name)).unwrap();
    let inside = [("data/t-0", &*name), ("data/t-0", "."), ("data", "t-0")];
    for (folder, path) in inside.into_iter().chain([(".", "link"), (".", "t-0"), (".", &*name)]) {
        let mut dump = crashed.command(&format!(r"dump-segment {path} -f %s\n"));
        let dumped = run(dump.current_dir(crashed.data().with_file_name(folder))).succeeded();
        assert_eq!(sorted(&dumped), all_values()[..ROUNDS], "{path} in {folder}");
    }
}

#[test]
fn a_repair_through_a_link_finds_the_journal() {
    let crashed = Crashed::new();
    symlink("data/t-0", crashed.data().with_file_name("t-0")).unwrap();
    crashed.run("verify --repair t-0").succeeded();
    assert_eq!((crashed.lines("consume t -e -d data"), crashed.journal()), (all_values(), None));
}

#[test]
fn dump_segment_prints_the_entries() {
    let crashed = Crashed::new();
    let journal = crashed.journal().unwrap();
    let entries = crashed.run(&format!("dump-segment {} --json", journal.display())).json();
    let of_last_partition = entries.iter().filter(|it| it["entry"] == "batches" && it["partition"] == 2);
    let offsets: Vec<_> = of_last_partition.map(|it| it["last_offset"].as_u64().unwrap() as usize).collect();
    assert!(offsets.len() > 5 && offsets.iter().copied().eq(ROUNDS - offsets.len()..ROUNDS), "{entries:?}");
}

#[test]
fn every_writer_writes_the_journal_back_and_removes_it() {
    for line in
        ["verify --repair data", "topics create other -d data", "erase t --grep absent -d data --execute"]
    {
        let crashed = Crashed::new();
        crashed.run(line).succeeded();
        assert_eq!(crashed.journal(), None, "{line}");
        assert_eq!(crashed.lines("consume t -e -d data"), all_values(), "{line}");
        crashed.run("verify data").succeeded();
    }
}

#[test]
fn an_erasure_leaves_no_copy() {
    let crashed = Crashed::new();
    let secret = value(1, ROUNDS - 2);
    crashed.run(&format!("erase t --grep {secret} -d data --execute")).succeeded();
    assert_eq!(crashed.files_with(&secret), [""; 0].map(std::path::PathBuf::from));
    let mut rest = all_values();
    rest.retain(|value| *value != secret);
    assert_eq!(crashed.lines("consume t -e -d data"), rest);
}

#[test]
fn a_reader_that_follows_goes_on_when_a_broker_starts() {
    let crashed = Crashed::new();
    let follower = Process::start(&mut crashed.command("consume t -p 0 -d data"));
    assert_eq!(follower.lines(ROUNDS), all_values()[..ROUNDS]);
    let server = Server::at(&crashed.data(), &["--listen", "127.0.0.1:0"]);
    assert_eq!(sorted(&server.run(&["consume", "t", "-e"]).succeeded()), all_values());
    run_with_input(crashed.command("produce t -p 0 -b").arg(server.address()), "later\n").succeeded();
    assert_eq!(follower.line(), "later");
    server.stop();
    assert_eq!(crashed.journal(), None);
    assert!(fs::exists(crashed.data().join(".kafka_cleanshutdown")).unwrap());
}
