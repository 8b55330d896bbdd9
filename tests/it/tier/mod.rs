//! Tiered storage, on an in-process store.
//!
//! The tests have one node or a cluster. Those of the known bugs of Kafka and Redpanda have their numbers.

mod backups;
mod checkpoints;
mod cluster;
mod disasters;
mod readers;
mod rebuilding;
mod repair;
mod retention;
mod safety;
mod serving;
mod stores;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::bucket::Bucket;
use crate::support::{CommandOutput, Process, Server, eventually_blocking, run, run_with_input};

const SERVE: &str =
    "--tier s3://b/p --set remote.log.manager.task.interval.ms=100 --set group.initial.rebalance.delay.ms=0";
/// Every segment is rolled, uploaded and deleted as soon as possible.
const TIERED: &str =
    "--config remote.storage.enable=true --config local.retention.ms=1 --config internal.segment.bytes=4096";

fn lines(numbers: Range<u32>) -> String {
    numbers.map(|number| format!("{number:0100}\n")).collect()
}

/// Runs commands against a cluster that has a store.
struct User<'a> {
    bucket: &'a Bucket,
    bootstrap: String,
}

impl User<'_> {
    fn command(&self, line: &str) -> Command {
        self.bucket.command(&format!("{line} -b {}", self.bootstrap))
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(&mut self.command(line))
    }

    /// In batches of about ten records.
    fn produce(&self, arguments: &str, numbers: Range<u32>) {
        run_with_input(&mut self.command(&format!("produce {arguments} -X batch.size=1200")), lines(numbers))
            .succeeded();
    }

    /// Leaves a transaction with these records open in `t`. Ending the input commits it, and SIGINT aborts it.
    fn begin(&self, numbers: Range<u32>) -> Process {
        let last = lines(numbers.end - 1..numbers.end);
        let mut command = self.command("produce t --transactional-id open -X batch.size=1200");
        let writer = Process::with_input(&mut command, &lines(numbers));
        eventually_blocking("they are written", || {
            self.run("consume t -e --uncommitted").out.contains(&last)
        });
        writer
    }

    fn partition(&self, topic: &str) -> Value {
        self.run(&format!("topics describe {topic} --json")).json()[0]["partitions"][0].clone()
    }

    /// Waits until the leader of `t` has no record on its disk.
    fn await_all_remote(&self) {
        eventually_blocking("all records are only in the tier", || {
            let described = self.run("topics describe t --json");
            described.code == Some(0) && described.json()[0]["partitions"][0]["size_bytes"] == 0
        });
    }
}

/// A single broker with a tier.
struct Scene {
    server: Server,
    bucket: Bucket,
    home: TempDir,
    flags: String,
}

fn serve(bucket: &Bucket, dir: &Path, flags: &str) -> Server {
    Server::of(&mut bucket.command(&format!("serve -d {} --listen 127.0.0.1:0 {flags}", dir.display())))
}

impl Scene {
    fn with(flags: &str) -> Self {
        let (bucket, home, flags) =
            (Bucket::start(), tempfile::tempdir().unwrap(), format!("{SERVE} {flags}"));
        Self { server: serve(&bucket, &home.path().join("data"), &flags), bucket, home, flags }
    }

    /// Topic `t` has 200 records, all of them only in the tier.
    fn filled(flags: &str) -> Self {
        let scene = Self::with(flags);
        scene.run(&format!("topics create t {TIERED}")).succeeded();
        scene.user().produce("t", 0..200);
        scene.user().await_all_remote();
        scene
    }

    fn dir(&self) -> PathBuf {
        self.home.path().join("data")
    }

    fn user(&self) -> User<'_> {
        User { bucket: &self.bucket, bootstrap: self.server.address().to_owned() }
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.user().run(line)
    }

    /// Without a broker. `DIR` stands for its directory.
    fn offline(&self, line: &str) -> CommandOutput {
        run(&mut self.bucket.command(&line.replace("DIR", &self.dir().display().to_string())))
    }

    fn restart(&mut self, signal: Signal) {
        self.server.stop_with(signal);
        self.start();
    }

    fn start(&mut self) {
        self.server = serve(&self.bucket, &self.dir(), &self.flags);
    }
}

fn manifest_of(bucket: &Bucket, partition: &str) -> Option<Value> {
    let objects = &bucket.store.lock().objects;
    let is_it =
        |key: &str| key.starts_with(&format!("p/tiered/{partition}.")) && key.ends_with("/manifest.json");
    objects.iter().find(|(key, _)| is_it(key)).map(|(_, bytes)| serde_json::from_slice(bytes).unwrap())
}

/// The objects of a partition that belong to none of its segments.
fn garbage_of(bucket: &Bucket, partition: &str) -> Vec<String> {
    let segments = manifest_of(bucket, partition).map_or(String::new(), |it| it["segments"].to_string());
    let is_named =
        |key: &str| key.ends_with("manifest.json") || segments.contains(key.rsplit('.').nth(1).unwrap());
    bucket
        .keys()
        .into_iter()
        .filter(|key| key.starts_with(&format!("p/tiered/{partition}.")) && !is_named(key))
        .collect()
}
