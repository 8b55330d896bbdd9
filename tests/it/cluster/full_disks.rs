//! The commands that examine a cluster name a full disk, and keep their exit codes and their standard output.

use std::sync::Arc;

use klamm_storage::Disk;
use klamm_storage::disk::DiskSpace;
use klamm_test_support::faulty_disk::FaultyDisk;
use serde_json::Value;

use crate::support::in_process::TestBroker;
use crate::support::{klamm, run};

#[tokio::test]
async fn the_full_disk_of_a_sole_replica_is_named_on_stderr() {
    let disk = FaultyDisk::new();
    let wrapped = Arc::clone(&disk);
    let broker = TestBroker::on(1, &[], move |_| Arc::<FaultyDisk>::clone(&wrapped) as Arc<dyn Disk>).await;
    broker.connect().create_topic("t", 1, &[]).await;
    let address = broker.node().ready().listeners[0].to_string();
    let warning = format!("warning: broker 1: the disk of {} is full", broker.dir().display());
    let commands = tokio::task::spawn_blocking(move || {
        let klamm = |line: &str| run(klamm().args(line.split(' ')).args(["-b", &address]));
        let lines = ["topics describe t", "cluster wait --allow-downtime", "check --topic t"];
        let with_room = lines.map(klamm);
        // 64 MiB of a large disk are kept for the node's own files.
        disk.set_space(DiskSpace { total_bytes: 1 << 40, usable_bytes: 64 << 20 });
        for (line, before) in lines.into_iter().zip(with_room) {
            let after = klamm(line);
            assert!(!before.err.contains("disk") && after.err.contains(&warning), "{line}: {}", after.err);
            assert_eq!(after.succeeded(), before.succeeded());
        }
        let state: Value = serde_json::from_str(&klamm("cluster wait --json").out).unwrap();
        assert_eq!(state["disks"][0]["subject"], "broker 1", "{state}");
        assert_eq!(klamm("topics describe --under-replicated").err, "");
    });
    commands.await.unwrap();
}
