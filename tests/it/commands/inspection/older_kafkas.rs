//! `dump-segment` on files as older releases of Kafka write them, and Kafka on Windows.

use super::{WorkingDir, batch, of_kafka, segment};
use crate::support::{klamm, run};

#[test]
fn an_empty_shutdown_mark_and_crlf_are_no_damage() {
    let cwd = WorkingDir::new();
    cwd.save(&segment("d/t-0", 0), batch(0, None, &["a"]));
    cwd.save("d/.kafka_cleanshutdown", "");
    cwd.save("d/meta.properties", "#\r\nversion=1\r\nnode.id=1\r\n");
    cwd.save("d/recovery-point-offset-checkpoint", "0\r\n1\r\nt 0 1\r\n");
    cwd.save("d/t-0/leader-epoch-checkpoint", "0\r\n1\r\n0 0\r\n");
    cwd.save("d/t-0/partition.metadata", "version: 0\r\ntopic_id: Zqo0fQVLRU2TcTotfdLsrA");
    let out = cwd.klamm(&["dump-segment", "d"]).succeeded();
    assert!(
        out.contains("topic: t partition: 0 offset: 1\n") && out.contains("epoch: 0 startOffset: 0\n"),
        "{out}"
    );
}

#[test]
fn an_index_entry_may_have_the_first_or_the_last_offset_of_an_append() {
    let cwd = WorkingDir::new();
    let log = [0, 3, 6].map(|offset| batch(offset, None, &["a", "b", "c"]));
    cwd.save(&segment("t-0", 0), log.concat());
    for offset in 1..10 {
        cwd.save(
            "t-0/00000000000000000000.index",
            [offset, log[0].len() as u32].map(u32::to_be_bytes).concat(),
        );
        let expected = if [3, 5, 8].contains(&offset) { 0 } else { 3 };
        assert_eq!(cwd.klamm(&["dump-segment", "t-0"]).code, Some(expected), "{offset}");
    }
}

#[test]
fn the_indexes_of_older_releases_match_their_logs() {
    for release in ["0.10", "1.1", "2.8", "3.5", "3.9"] {
        let entries = std::fs::read_dir(of_kafka(&format!("../older-kafkas/{release}/broker"))).unwrap();
        let partitions = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_dir());
        run(klamm().arg("dump-segment").args(partitions)).succeeded();
    }
}
