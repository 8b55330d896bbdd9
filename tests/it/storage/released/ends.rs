//! What version 0.7.0 wrote: a log with an empty batch for a lost end, its backup, and records that schema files have encoded.

use super::{KEEP_EVERYTHING, read, released, succeed_in, take};
use crate::support::Server;

const ARCHIVE: &str = "74714c0f.tar.zst";

fn tolls(numbers: impl Iterator<Item = i64>) -> String {
    numbers.map(|number| format!("toll {number}\n")).collect()
}

#[test]
fn the_log_of_the_ninth_release_keeps_the_offsets_of_its_lost_end() {
    let root = released(ARCHIVE, &["ends/data"]);
    let dir = take(&root, "ends/data");
    let expected = tolls((1..=30).chain(51..=55));
    assert_eq!(read(dir.path(), &["consume", "tolls", "-e"]), expected);
    let server = Server::on(dir, &KEEP_EVERYTHING);
    assert_eq!(server.run(&["consume", "tolls", "-e"]).succeeded(), expected);
    assert_eq!(server.run(&["consume", "tolls", "-e", "-o", "50"]).succeeded(), tolls(51..=55));
}

#[test]
fn the_backup_of_the_ninth_release_brings_the_lost_end_back_and_continues() {
    let root = released(ARCHIVE, &["ends/data", "ends/copy"]);
    let dir = root.path().join("ends");
    succeed_in(&dir, "verify --repair data --from copy");
    succeed_in(&dir, "backup copy -d data");
    succeed_in(&dir, "restore copy --execute -d restored");
    for name in ["data", "copy", "restored"] {
        assert_eq!(read(&dir.join(name), &["consume", "tolls", "-e"]), tolls(1..=55), "{name}");
    }
}

#[test]
fn the_records_of_the_ninth_release_are_decoded_by_their_schema_files() {
    let root = released(ARCHIVE, &["ends/encoded", "ends/road.proto", "ends/fee.avsc"]);
    let dir = root.path().join("ends");
    let cars = "consume cars -e -K : -d encoded --schema road.proto --message road.Car --key-schema road.proto --key-message road.Gate";
    assert_eq!(
        succeed_in(&dir, cars),
        "{\"name\":\"north\"}:{\"axles\":2,\"plate\":\"AB 1\"}\n{\"name\":\"south\"}:{\"axles\":5,\"plate\":\"ÜX 9\"}\n"
    );
    assert_eq!(
        succeed_in(&dir, "consume fees -e -d encoded --schema fee.avsc"),
        "{\"cents\":250,\"note\":null}\n{\"cents\":900,\"note\":\"truck\"}\n"
    );
}
