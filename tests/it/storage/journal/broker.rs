//! When a running broker uses its journal, and when it removes it.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_storage::checkpoint::JOURNAL_FILES;
use klamm_storage::disk::DiskSpace;
use klamm_storage::{Disk as _, FileKind, RealDisk};
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};
use tokio::time::timeout;

use super::crashed::{Node, ROUNDS, has_journal, value};
use crate::support::eventually;
use crate::support::gated_pair::GatedPair;
use crate::support::in_process::{batch, name_of, produce_request};
use crate::support::{Server, klamm, run, run_with_input};

/// The values of `t-0` after a power failure now.
async fn surviving(disk: &FaultyDisk) -> Vec<Vec<u8>> {
    let mut node = Node::on(disk.restart(Survival::Nothing), Path::new("/data")).await;
    node.client.read_all("t", 0).await.into_iter().map(|(_, value)| value).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn small_writes_sync_no_segment_and_large_ones_are_written_once() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::new();
    let mut node = Node::on(disk.clone(), dir.path()).await;
    node.fill().await;
    let log_syncs = || disk.stats().of(FileKind::Log).syncs.load(Ordering::Relaxed);
    let other_bytes = || disk.stats().of(FileKind::Other).bytes_written.load(Ordering::Relaxed);
    eventually("ten records need no sync of their segment", async || {
        let before = log_syncs();
        for _ in 0..10 {
            node.send("t", 0, "small").await;
        }
        log_syncs() == before
    })
    .await;
    let before = (log_syncs(), other_bytes());
    node.send("t", 0, &"x".repeat(100_000)).await;
    assert!(log_syncs() > before.0 && other_bytes() < before.1 + 50_000);
    node.running.shutdown().await.unwrap();
    assert!(JOURNAL_FILES.iter().all(|name| !dir.path().join(name).exists()));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_broker_syncs_its_logs_and_removes_the_journal() {
    let (mut node, disk) = Node::in_memory().await;
    node.fill().await;
    assert!(has_journal(&*disk));
    eventually("the journal is removed", async || {
        node.clock.advance(Duration::from_millis(500));
        !has_journal(&*disk.restart(Survival::Nothing))
    })
    .await;
    assert_eq!(surviving(&disk).await.len(), ROUNDS);
    node.send("t", 0, "alone").await;
    assert!(!has_journal(&*disk), "a single record is synced directly");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nearly_full_disk_has_no_journal_and_loses_nothing() {
    let (mut node, disk) = Node::in_memory().await;
    disk.set_space(DiskSpace { total_bytes: 1 << 40, usable_bytes: 100 << 20 });
    node.fill().await;
    assert!(!has_journal(&*disk));
    assert_eq!(surviving(&disk).await.last(), Some(&value(0, ROUNDS - 1).into_bytes()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_broker_keeps_two_small_files_on_a_small_disk() {
    let (mut node, disk) = Node::in_memory().await;
    disk.set_space(DiskSpace { total_bytes: 16 << 20, usable_bytes: 15 << 20 });
    node.fill().await;
    for _ in 0..300 {
        node.send("t", 0, "more").await;
    }
    for name in JOURNAL_FILES {
        assert!(disk.stat(&Path::new("/data").join(name)).unwrap().is_none_or(|stat| stat.len <= 520 << 10));
    }
    assert_eq!(surviving(&disk).await.len(), ROUNDS + 300);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_of_the_journal_acknowledges_nothing() {
    let (mut node, disk) = Node::in_memory().await;
    node.fill().await;
    for name in JOURNAL_FILES {
        disk.refuse("sync", &Path::new("/data").join(name), nix::libc::EIO);
    }
    let response = node.client.produce("t", 0, batch([&b"unsynced"[..]])).await;
    assert_eq!(name_of(response.error_code), "KAFKA_STORAGE_ERROR");
    assert_eq!(surviving(&disk).await.len(), ROUNDS);
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_reads_a_record_in_the_journal_who_cannot_read_its_segment() {
    for (private, mode) in [("secret-0", 0o700), ("secret-0/00000000000000000000.log", 0o600)] {
        let dir = tempfile::tempdir().unwrap();
        let mut node = Node::on(RealDisk::new(), dir.path()).await;
        // All other files are then readable by everybody.
        fs::set_permissions(dir.path().join("meta.properties"), fs::Permissions::from_mode(0o644)).unwrap();
        node.fill().await;
        node.client.create_topic("secret", 1, &[]).await;
        node.send("secret", 0, "first").await;
        fs::set_permissions(dir.path().join(private), fs::Permissions::from_mode(mode)).unwrap();
        let mode = eventually("the journal has the secret", async || {
            node.send("secret", 0, "hunter2").await;
            let has_secret = |bytes: Vec<u8>| bytes.windows(7).any(|window| window == b"hunter2");
            let mut paths = JOURNAL_FILES.iter().map(|name| dir.path().join(name));
            let path = paths.find(|path| fs::read(path).is_ok_and(has_secret))?;
            Some(fs::metadata(path).ok()?.permissions().mode() & 0o777)
        })
        .await;
        assert_eq!(mode, 0o600, "{private}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgement_waits_for_the_journal_of_each_replica_and_delays_no_topic_that_opts_out() {
    let pair = GatedPair::start(&[]);
    pair.create("t", 1, &[1, 2], &[]).await;
    pair.create("fast", 1, &[1, 2], &[("flush.messages", "1000000")]).await;
    let mut client = pair.leader.connect();
    let mut other = pair.leader.connect();
    let produce = |topic| produce_request(topic, 0, -1, batch([&b"value"[..]]));
    let mut held = pair.follower.hold(|operation, path| operation == "sync" && JOURNAL_FILES.contains(&path));
    loop {
        client.send(12, &produce("t")).await;
        let mut response = pin!(client.receive::<ProduceRequest>());
        let sync = tokio::select! {
            sync = held.recv() => sync,
            _ = &mut response => continue,
        };
        eventually("the other topic is replicated", async || {
            other.call(12, &produce("fast")).await.responses[0].partition_responses[0].error_code == 0
        })
        .await;
        assert!(timeout(Duration::ZERO, &mut response).await.is_err());
        drop((sync, held));
        return assert_eq!(response.await.responses[0].partition_responses[0].error_code, 0);
    }
}

#[test]
fn a_broker_syncs_unless_it_is_told_not_to() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "log.flush.interval.messages=500\n").unwrap();
    let config = file.path().to_str().unwrap();
    for (flags, expected) in [
        (&[][..], "1"),
        (&["--no-sync"], "9223372036854775807"),
        (&["--config", config], "500"),
        (&["--config", config, "--durable"], "1"),
    ] {
        let server = Server::start(&[flags, &["--topic", "t"]].concat());
        let settings = server.run(&["configs", "get", "topic:t", "flush.messages"]).succeeded();
        assert!(settings.split_whitespace().any(|word| word == expected), "{settings}");
        assert_eq!(server.stop().contains("a power failure can take them"), expected != "1", "{flags:?}");
    }
    run(klamm().args(["serve", "-d", "unused", "--no-sync", "--durable"])).failed(2);
}

#[test]
fn a_broker_that_opts_out_has_no_journal_although_it_syncs_now_and_then() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_owned();
    let server = Server::on(dir, &["--set", "log.flush.interval.messages=2", "--topic", "t"]);
    let mut produce = klamm();
    produce.args(["produce", "t", "--report", "-b", server.address()]);
    let mut writer = crate::support::Process::with_input(&mut produce, "");
    for _ in 0..40 {
        assert!(writer.write("line\n"));
        writer.line();
    }
    assert!(JOURNAL_FILES.iter().all(|name| !path.join(name).exists()));
}

#[test]
fn a_command_creates_no_journal_even_if_it_syncs_each_record() {
    let dir = tempfile::tempdir().unwrap();
    let mut produce = klamm();
    produce.args(["produce", "t", "--report", "-d"]).arg(dir.path());
    run_with_input(&mut produce, "first\n").succeeded();
    let mut writer = crate::support::Process::with_input(&mut produce, "");
    for _ in 0..30 {
        assert!(writer.write("line\n"));
        writer.line();
    }
    assert!(JOURNAL_FILES.iter().all(|name| !dir.path().join(name).exists()));
}
