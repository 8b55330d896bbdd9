//! A broker with default settings on the faulty disk, whose clock moves only when the test says so.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, RunningNode};
use klamm_storage::Disk;
use klamm_storage::checkpoint::JOURNAL_FILES;
use klamm_storage::disk::read_small;
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};
use klamm_types::ManualClock;
use tempfile::TempDir;
use tokio::net::UnixStream;

use crate::support::in_process::{Client, batch, name_of, now_ms};
use crate::support::{CommandOutput, klamm, run};

pub const PARTITIONS: i32 = 3;
pub const ROUNDS: usize = 12;
const ROOT: &str = "/data";

pub struct Node {
    pub running: RunningNode,
    pub clock: Arc<ManualClock>,
    pub client: Client,
}

impl Node {
    pub async fn on(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        let layers = Layers { dirs: vec![dir.to_owned()], ..Layers::default() };
        let (config, _) = BrokerConfig::load(layers).unwrap();
        let clock = ManualClock::new(now_ms());
        let options = NodeOptions { disk, clock: clock.clone(), listens: false, ..NodeOptions::new(config) };
        let running = RunningNode::start(options).await.unwrap();
        let (ours, theirs) = UnixStream::pair().unwrap();
        running.attach(theirs);
        Self { running, clock, client: Client::over(ours) }
    }

    pub async fn in_memory() -> (Self, Arc<FaultyDisk>) {
        let disk = FaultyDisk::new();
        (Self::on(disk.clone(), Path::new(ROOT)).await, disk)
    }

    pub async fn send(&mut self, topic: &str, partition: i32, value: &str) {
        let response = self.client.produce(topic, partition, batch([value.as_bytes()])).await;
        assert_eq!(name_of(response.error_code), "NONE");
    }

    /// Creates `t`, and has so many records acknowledged one by one that the journal takes the later ones.
    pub async fn fill(&mut self) {
        self.client.create_topic("t", PARTITIONS, &[]).await;
        for round in 0..ROUNDS {
            for partition in 0..PARTITIONS {
                self.send("t", partition, &value(partition, round)).await;
            }
        }
    }
}

pub fn value(partition: i32, round: usize) -> String {
    format!("value-{partition}-{round:02}")
}

/// What [`Node::fill`] has sent, sorted.
pub fn all_values() -> Vec<String> {
    (0..PARTITIONS).flat_map(|partition| (0..ROUNDS).map(move |round| value(partition, round))).collect()
}

pub fn has_journal(disk: &dyn Disk) -> bool {
    JOURNAL_FILES.iter().any(|name| disk.stat(&Path::new(ROOT).join(name)).unwrap().is_some())
}

pub type Files = BTreeMap<PathBuf, Vec<u8>>;

/// What a power failure leaves after [`Node::fill`], if nothing survives that was not synced.
static LEFT: LazyLock<Files> = LazyLock::new(|| {
    let disk = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (mut node, disk) = Node::in_memory().await;
        node.fill().await;
        disk.restart(Survival::Nothing)
    });
    let read = |path: PathBuf| {
        (path.strip_prefix(ROOT).unwrap().to_owned(), read_small(&*disk, &path).unwrap().unwrap())
    };
    disk.files(Path::new(ROOT)).into_iter().map(read).collect()
});

/// A folder whose `data` is that log directory.
pub struct Crashed(TempDir);

impl Crashed {
    pub fn new() -> Self {
        let crashed = Self(tempfile::tempdir().unwrap());
        for (name, bytes) in &*LEFT {
            let path = crashed.data().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        assert_eq!(crashed.files_with(&value(0, ROUNDS - 1)), [crashed.journal().unwrap()]);
        crashed
    }

    pub fn data(&self) -> PathBuf {
        self.0.path().join("data")
    }

    pub fn segment(&self, partition: i32) -> PathBuf {
        self.data().join(format!("t-{partition}/{:020}.log", 0))
    }

    pub fn journal(&self) -> Option<PathBuf> {
        JOURNAL_FILES.iter().map(|name| self.data().join(name)).find(|path| path.exists())
    }

    pub fn command(&self, line: &str) -> std::process::Command {
        let mut command = klamm();
        command.args(line.split(' ')).current_dir(self.0.path());
        command
    }

    pub fn run(&self, line: &str) -> CommandOutput {
        run(&mut self.command(line))
    }

    /// The lines of a command that succeeds, sorted.
    #[track_caller]
    pub fn lines(&self, line: &str) -> Vec<String> {
        sorted(&self.run(line).succeeded())
    }

    pub fn files(&self) -> Files {
        let mut files = Files::new();
        let mut folders = vec![self.data()];
        while let Some(folder) = folders.pop() {
            for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
                if path.is_dir() {
                    folders.push(path);
                } else if path.is_file() {
                    files.insert(path.clone(), fs::read(path).unwrap());
                }
            }
        }
        files
    }

    pub fn files_with(&self, text: &str) -> Vec<PathBuf> {
        let has_text = |bytes: &[u8]| bytes.windows(text.len()).any(|window| window == text.as_bytes());
        self.files().into_iter().filter(|(_, bytes)| has_text(bytes)).map(|(path, _)| path).collect()
    }
}

pub fn sorted(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}
