//! Two nodes in this process, each with the runtime of `serve` and a disk whose operations a test can hold.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread;

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, RunningNode};
use klamm_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klamm_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use klamm_security::Principal;
use tempfile::TempDir;
use tokio::net::UnixStream;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::hostile_disk::FaultyDisk;
use super::in_process::Client;
use super::ports::free_port;

/// An operation that waits until this is dropped.
pub struct Held {
    pub what: String,
    _release: mpsc::Sender<()>,
}

pub struct GatedNode {
    running: Option<(RunningNode, Runtime)>,
    disk: Arc<FaultyDisk>,
    pub dir: TempDir,
}

impl GatedNode {
    fn start(id: i32, controller_port: u16, settings: &[(&str, &str)]) -> Self {
        let mut listeners = format!("PLAINTEXT://127.0.0.1:{}", free_port());
        if id == 1 {
            listeners += &format!(",CONTROLLER://127.0.0.1:{controller_port}");
        }
        let own = [
            ("process.roles", if id == 1 { "broker,controller" } else { "broker" }),
            ("node.id", &id.to_string()),
            ("controller.quorum.voters", &format!("1@127.0.0.1:{controller_port}")),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", &listeners),
            ("controlled.shutdown.enable", "false"),
            // Only the follower's fetches may complete a write with acks=all.
            ("replica.lag.time.max.ms", "3600000"),
            ("broker.session.timeout.ms", "3600000"),
        ];
        let flags =
            own.iter().chain(settings).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let dir = tempfile::tempdir().unwrap();
        let (config, _) =
            BrokerConfig::load(Layers { flags, dirs: vec![dir.path().to_owned()], ..Layers::default() })
                .unwrap();
        let disk = FaultyDisk::new();
        let options = NodeOptions { disk: disk.clone(), ..NodeOptions::new(config) };
        let runtime = klamm_workers::serving_runtime(2, usize::MAX).unwrap();
        let start = thread::spawn(move || (runtime.block_on(RunningNode::start(options)).unwrap(), runtime));
        Self { running: Some(start.join().unwrap()), disk, dir }
    }

    pub fn connect(&self) -> Client {
        self.connect_as(Principal::anonymous())
    }

    pub fn connect_as(&self, principal: Principal) -> Client {
        let (node, runtime) = self.running.as_ref().unwrap();
        let (ours, theirs) = UnixStream::pair().unwrap();
        let theirs = theirs.into_std().unwrap();
        let _in_runtime = runtime.enter();
        node.attach_as(UnixStream::from_std(theirs).unwrap(), principal);
        Client::over(ours)
    }

    /// From now on, no flusher locks a partition after its first append, as in a command's embedded broker.
    pub fn skip_flush_after_first_append(&self) {
        self.disk.flushes_early.store(true, Ordering::Relaxed);
    }

    /// Holds the operations that `is_held` chooses by name and relative path, until the receiver is dropped.
    pub fn hold(
        &self,
        is_held: impl Fn(&str, &str) -> bool + Send + Sync + 'static,
    ) -> UnboundedReceiver<Held> {
        let (sender, receiver) = unbounded_channel();
        let dir = self.dir.path().to_owned();
        *self.disk.faults.gate.lock() = Some(Arc::new(move |operation, path: &Path| {
            let path = path.strip_prefix(&dir).unwrap_or(path).to_str().unwrap();
            if is_held(operation, path) {
                let (_release, released) = mpsc::channel();
                drop(sender.send(Held { what: format!("{operation} {path}"), _release }));
                released.recv().unwrap_err();
            }
        }));
        receiver
    }
}

impl Drop for GatedNode {
    fn drop(&mut self) {
        self.disk.faults.gate.lock().take();
        let (node, runtime) = self.running.take().unwrap();
        let stop = thread::spawn(move || runtime.block_on(node.shutdown()).unwrap());
        if !thread::panicking() {
            stop.join().unwrap();
        }
    }
}

pub struct GatedPair {
    /// Node 2.
    pub follower: GatedNode,
    /// Node 1, which is also the controller.
    pub leader: GatedNode,
}

impl GatedPair {
    pub fn start(settings: &[(&str, &str)]) -> Self {
        let port = free_port();
        let leader = GatedNode::start(1, port, settings);
        Self { follower: GatedNode::start(2, port, settings), leader }
    }

    pub async fn create(&self, name: &str, partitions: i32, replicas: &[i32], configs: &[(&str, &str)]) {
        let assignment = |partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: replicas.to_vec(),
            ..Default::default()
        };
        let config = |&(name, value): &(&str, &str)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: (0..partitions).map(assignment).collect(),
            configs: configs.iter().map(config).collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let response = self.leader.connect().call_latest(&request).await;
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    }

    /// Deletes the records below the high watermark, and returns the error code.
    pub async fn delete_records(&self, topic: &str, partition_index: i32, timeout_ms: i32) -> i16 {
        let partitions = vec![DeleteRecordsPartition { partition_index, offset: -1, ..Default::default() }];
        let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions, ..Default::default() }];
        let request = DeleteRecordsRequest { topics, timeout_ms, ..Default::default() };
        self.leader.connect().call_latest(&request).await.topics[0].partitions[0].error_code
    }
}
