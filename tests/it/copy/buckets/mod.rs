//! Backups in a bucket, and the commands that read and restore them.

mod answers;
mod failures;
mod reading;
mod renewal;
mod settings;
mod writing;

use std::ops::Range;

use crate::support::bucket::Bucket;
use crate::support::{CommandOutput, Server, run, run_with_input};

const MANIFEST: &str = "p/copied/manifest.json";
const CONSUME: &str = r"consume t -e -f %p,%o,%T,%k,%s\n";

/// The source has 20 records in topic `t`, of which group `g` has read 5.
struct Scene {
    source: Server,
    bucket: Bucket,
}

fn sorted(output: &CommandOutput) -> Vec<String> {
    let mut lines: Vec<String> = output.succeeded().lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

impl Scene {
    fn new() -> Self {
        let source = Server::start(&["--set", "group.initial.rebalance.delay.ms=0", "--topic", "t:2"]);
        let scene = Self { source, bucket: Bucket::start() };
        scene.produce("t", 0..20);
        scene.at_source("consume t -g g -c 5").succeeded();
        scene
    }

    fn backed_up() -> Self {
        let scene = Self::new();
        scene.back_up().succeeded();
        scene
    }

    fn produce(&self, arguments: &str, numbers: Range<u32>) {
        let lines: String = numbers.map(|number| format!("k{}:{number}\n", number % 5)).collect();
        let line = format!("produce {arguments} -K : -b {}", self.source.address());
        run_with_input(&mut self.bucket.command(&line), lines).succeeded();
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(&mut self.bucket.command(line))
    }

    fn at_source(&self, line: &str) -> CommandOutput {
        self.run(&format!("{line} -b {}", self.source.address()))
    }

    fn in_bucket(&self, line: &str) -> CommandOutput {
        self.run(&format!("{line} -d s3://b/p"))
    }

    fn back_up(&self) -> CommandOutput {
        self.at_source("backup s3://b/p")
    }

    fn keys_with(&self, part: &str, extension: &str) -> Vec<String> {
        self.bucket.keys().into_iter().filter(|key| key.contains(part) && key.ends_with(extension)).collect()
    }

    #[track_caller]
    fn assert_equals_source(&self) {
        assert_eq!(sorted(&self.in_bucket(CONSUME)), sorted(&self.at_source(CONSUME)));
        assert_eq!(self.run("verify s3://b/p --json").json().len(), 1);
    }
}
