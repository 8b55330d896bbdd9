//! What version 0.6.0 wrote: a killed broker's log with a recovery snapshot, a log that was repaired from a copy, and that copy.

use std::fs;

use super::{KEEP_EVERYTHING, lines, read, released, succeed_in, take};
use crate::support::{Server, klamm, run, run_with_input};

const ARCHIVE: &str = "ba40afe2.tar.zst";

fn notes() -> String {
    (0..40).map(|offset| format!("note {}.{}\n", offset / 10 + 1, offset % 10 + 1)).collect()
}

#[test]
fn the_killed_broker_of_the_eighth_release_recovers_whole() {
    let root = released(ARCHIVE, &["crash/data"]);
    let dir = take(&root, "crash/data");
    let records = ["consume", "readings", "-e", "-f", r"%o %T %s\n"];
    let stored = read(dir.path(), &records);
    assert_eq!(stored.lines().count(), 8_100);

    let server = Server::on(dir, &KEEP_EVERYTHING);
    assert!(server.run(&records).succeeded() == stored);
    assert_eq!(server.run(&["groups", "lag", "meters", "--json"]).json()[0]["current"], 70);
    run_with_input(klamm().args(["produce", "readings", "-b", server.address()]), "new\n").succeeded();
    assert_eq!(server.run(&["consume", "readings", "-e", "-f", r"%o\n"]).succeeded(), lines(0..=8_100));
}

#[test]
fn the_backup_of_the_eighth_release_serves_a_repair_and_continues() {
    let root = released(ARCHIVE, &["crash/mended", "crash/copy"]);
    let dir = root.path().join("crash");
    assert_eq!(read(&dir.join("mended"), &["consume", "notes", "-e"]), notes());

    let segment = dir.join("mended/notes-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    // A byte of the third batch.
    bytes[500] ^= 1;
    fs::write(&segment, bytes).unwrap();
    run(klamm().args(["verify", "mended"]).current_dir(&dir)).failed(3);
    succeed_in(&dir, "verify --repair mended --from copy");

    succeed_in(&dir, "backup copy -d mended");
    succeed_in(&dir, "restore copy --execute -d restored");
    for name in ["mended", "copy", "restored"] {
        assert_eq!(read(&dir.join(name), &["consume", "notes", "-e"]), notes(), "{name}");
    }
}
