//! What a directory has forgotten of the records in its tier does not delete them.

use std::fs;

use klamm_protocol::messages::register_broker_record::RegisterBrokerRecord;
use klamm_storage::Checkpoint;
use nix::sys::signal::Signal;

use super::{Scene, lines, manifest_of};
use crate::cluster::kafka_metadata::append_batch;
use crate::storage::adoption::{LOG, records};
use crate::support::eventually_blocking;

const EPOCHS: &str = "t-0/leader-epoch-checkpoint";

impl Scene {
    fn restart_without(&mut self, files: &[&str]) {
        self.server.stop_with(Signal::SIGTERM);
        files.iter().for_each(|name| _ = fs::remove_file(self.dir().join(name)));
        self.start();
    }

    /// Writes ten records after `end`, whose upload shows that the leader has applied its start offset to the tier.
    fn assert_has(&self, start: u32, end: u32) {
        self.user().produce("t", end..end + 10);
        self.user().await_all_remote();
        assert_eq!(manifest_of(&self.bucket, "t-0").unwrap()["start_offset"], start);
        assert_eq!(self.run("consume t -e").succeeded(), lines(start..end + 10));
    }
}

#[test]
fn checkpoints_that_are_lost_one_after_another_expire_nothing() {
    let mut scene = Scene::filled("");
    scene.run("offsets trim t=50 --execute").succeeded();
    eventually_blocking("the tier is trimmed", || {
        manifest_of(&scene.bucket, "t-0").unwrap()["start_offset"] == 50
    });
    let all = [&Checkpoint::ALL.map(Checkpoint::file_name)[..], &[EPOCHS, ".kafka_cleanshutdown"]].concat();
    for (files, end) in [(&[EPOCHS][..], 200), (&["log-start-offset-checkpoint"], 210), (&all, 220)] {
        scene.restart_without(files);
        scene.assert_has(50, end);
    }
}

#[test]
fn a_start_of_kafka_neither_locks_klamm_out_nor_expires_the_tier() {
    let mut scene = Scene::filled("");
    scene.server.stop_with(Signal::SIGTERM);
    // Kafka registers, and takes the first local segment for the start of the log.
    let registration = RegisterBrokerRecord { broker_id: 1, broker_epoch: 1_000, ..Default::default() };
    append_batch(&scene.dir().join(LOG), records(&[registration.into()]));
    fs::write(scene.dir().join(EPOCHS), "0\n1\n0 200\n").unwrap();
    fs::write(scene.dir().join("log-start-offset-checkpoint"), "0\n0\n").unwrap();
    scene.start();
    scene.assert_has(0, 200);
}

#[test]
fn a_shorter_retention_counts_the_records_in_the_tier() {
    let mut scene = Scene::filled("");
    for change in [
        "retention.ms=1 local.retention.ms=1",
        "retention.bytes=0",
        "remote.storage.enable=false remote.log.delete.on.disable=true",
    ] {
        let preview = scene.run(&format!("configs set topic:t {change} --validate-only"));
        assert!(preview.err.contains("200 records of 200 due"), "{change}: {preview:?}");
    }
    scene.server.stop_with(Signal::SIGTERM);
    let preview = scene.offline("configs set topic:t retention.ms=1 --validate-only -d DIR");
    assert!(preview.err.contains("200 records of 200 due"), "{preview:?}");
}
