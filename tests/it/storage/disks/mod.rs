//! A lone node whose disks are swapped, missing or emptied, or whose metadata has a directory of its own.

mod absent;
mod failed_starts;
mod metadata_dir;
mod offline;

use nix::sys::signal::Signal;
use std::fs;
use std::path::PathBuf;

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, RunningNode};
use tempfile::TempDir;
use tokio::net::UnixStream;

use crate::storage::adoption::state_of;
use crate::support::in_process::{Client, batch};
use crate::support::{Server, klamm};

const METADATA: &str = "__cluster_metadata-0";
const CLEAN_MARK: &str = ".kafka_cleanshutdown";

/// The directories of one node, by short names.
struct Disks {
    root: TempDir,
    /// `metadata.log.dir`.
    metadata: Option<&'static str>,
    /// Whether it is started as `serve` does, or as a command.
    listens: bool,
}

impl Disks {
    fn new() -> Self {
        Self { root: tempfile::tempdir().unwrap(), metadata: None, listens: true }
    }

    /// After a clean stop, with topic `t`: one partition in each directory, each with its number as a record.
    async fn filled(names: &[&str]) -> Self {
        let disks = Self::new();
        let node = disks.start(names).await.unwrap();
        let mut client = connect(&node);
        client.create_topic("t", names.len() as i32, &[]).await;
        for partition in 0..names.len() as i32 {
            write(&mut client, partition, &partition.to_string()).await;
        }
        node.shutdown().await.unwrap();
        disks
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// The same as messages print it.
    fn shown(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    async fn start(&self, names: &[&str]) -> Result<RunningNode, String> {
        let log_dirs: Vec<String> = names.iter().map(|name| self.shown(name)).collect();
        let mut flags = vec![("log.dirs".to_owned(), log_dirs.join(","))];
        flags.extend(self.metadata.map(|name| ("metadata.log.dir".to_owned(), self.shown(name))));
        let layers = Layers { flags, listen: vec!["127.0.0.1:0".to_owned()], ..Layers::default() };
        let options =
            NodeOptions { listens: self.listens, ..NodeOptions::new(BrokerConfig::load(layers).unwrap().0) };
        RunningNode::start(options).await.map_err(|error| error.to_string())
    }

    /// Why the node does not start. No file or directory has changed.
    async fn start_error(&self, names: &[&str]) -> String {
        let before = state_of(self.root.path());
        let message = self.start(names).await.err().expect("the start is refused");
        assert!(state_of(self.root.path()) == before, "something has changed: {message}");
        message
    }

    /// What `klamm serve` logs until it is ready. Paths in `arguments` may be short names.
    fn log_of_start(&self, arguments: &[&str]) -> String {
        let mut command = klamm();
        command.current_dir(self.root.path()).args(["serve", "--listen", "127.0.0.1:0"]).args(arguments);
        Server::of(&mut command).stop_with(Signal::SIGKILL).err
    }

    /// The records of each partition of `t`, read in a run of its own.
    async fn records(&self, names: &[&str], partitions: i32) -> Vec<Vec<String>> {
        let node = self.start(names).await.unwrap();
        let mut client = connect(&node);
        let mut all = Vec::new();
        for partition in 0..partitions {
            let records = client.read_all("t", partition).await;
            all.push(records.into_iter().map(|(_, value)| String::from_utf8(value).unwrap()).collect());
        }
        node.shutdown().await.unwrap();
        all
    }

    /// The names in a directory that begin with `prefix`.
    fn names(&self, directory: &str, prefix: &str) -> Vec<String> {
        let names = fs::read_dir(self.path(directory))
            .unwrap()
            .map(|it| it.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<String> = names.filter(|name| name.starts_with(prefix)).collect();
        names.sort();
        names
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    /// Removes a file or a directory.
    fn remove(&self, name: &str) {
        let path = self.path(name);
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.unwrap();
    }

    /// Copies a directory of files.
    fn copy(&self, from: &str, to: &str) {
        fs::create_dir(self.path(to)).unwrap();
        for name in self.names(from, "") {
            fs::copy(self.path(from).join(&name), self.path(to).join(&name)).unwrap();
        }
    }
}

fn connect(node: &RunningNode) -> Client {
    let (ours, theirs) = UnixStream::pair().unwrap();
    node.attach(theirs);
    Client::over(ours)
}

async fn write(client: &mut Client, partition: i32, value: &str) {
    assert_eq!(client.produce("t", partition, batch([value.as_bytes()])).await.error_code, 0);
}
