//! Nodes of one cluster as real processes on loopback, and what is asked of them.

use std::fs;
use std::path::PathBuf;

use bytes::Bytes;
use klamm_metadata::{MetadataRecord, records_of_file};
use klamm_net::outgoing::{Address, Connection, ConnectionOptions};
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_protocol::messages::describe_quorum_request::{
    DescribeQuorumRequest, PartitionData as RequestedPartition, TopicData,
};
use klamm_protocol::messages::describe_quorum_response::PartitionData;
use klamm_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_protocol::messages::metadata_response::{MetadataResponse, MetadataResponsePartition};
use klamm_record::Batch;
use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::support::ports::free_port;
use crate::support::{CommandOutput, Server, eventually, klamm, run_with_input};

pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// One node: how it is started, and its process while it runs.
pub struct Node {
    pub id: i32,
    pub client: u16,
    arguments: Vec<String>,
    process: Option<Server>,
    /// The stderr of its processes that have ended.
    earlier_log: String,
}

/// The nodes of a cluster; they are killed with their owner.
pub struct Nodes {
    pub controllers: Vec<u16>,
    pub nodes: Vec<Node>,
    /// If it has variables, the nodes get no others.
    pub environment: Vec<(&'static str, String)>,
    // After `nodes`, so that they are killed before it is removed.
    root: TempDir,
}

impl Nodes {
    /// Three nodes, each broker and controller.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// The same with more arguments.
    pub fn start_with(arguments: &[&str]) -> Self {
        let mut nodes = Self::none();
        (1..=3).for_each(|id| {
            nodes.add(id, arguments);
        });
        nodes.start_all();
        nodes
    }

    /// The ports of three controllers, and no node yet.
    pub fn none() -> Self {
        let controllers = (0..3).map(|_| free_port()).collect();
        Self { root: tempfile::tempdir().unwrap(), controllers, nodes: Vec::new(), environment: Vec::new() }
    }

    /// Starts those that do not run, and waits until all of them serve.
    pub fn start_all(&mut self) {
        self.launch();
        self.nodes.iter().for_each(Node::await_ready);
    }

    /// Starts those that do not run; who does not wait may see what they do before they serve.
    pub fn launch(&mut self) {
        for index in 0..self.nodes.len() {
            if self.nodes[index].process.is_none() {
                self.launch_one(index);
            }
        }
    }

    /// Starts this one without waiting.
    pub fn launch_one(&mut self, index: usize) {
        self.nodes[index].process = Some(self.spawn(index));
    }

    /// Starts this one and waits until it serves.
    pub fn start_one(&mut self, index: usize) {
        self.launch_one(index);
        self.nodes[index].await_ready();
    }

    /// Another node of this cluster; not started yet. Returns its index.
    pub fn add(&mut self, id: i32, arguments: &[&str]) -> usize {
        let arguments = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        self.nodes.push(Node {
            id,
            client: free_port(),
            arguments,
            process: None,
            earlier_log: String::new(),
        });
        self.nodes.len() - 1
    }

    /// A node that is told everything by a server.properties of this role. Returns its index.
    pub fn add_by_file(&mut self, id: i32, role: &str) -> usize {
        let index = self.add(id, &[]);
        let listeners = match role {
            "controller" => format!("CONTROLLER://127.0.0.1:{}", self.controllers[index]),
            "broker" => format!("PLAINTEXT://127.0.0.1:{}", self.nodes[index].client),
            _ => {
                let client = self.nodes[index].client;
                let controller = self.controllers[index];
                format!("PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller}")
            }
        };
        let text = format!(
            "process.roles={role}\nnode.id={id}\ncontroller.quorum.voters={}\n\
             controller.listener.names=CONTROLLER\nlisteners={listeners}\nlog.dirs={}\n",
            self.quorum(),
            self.dir(index).display(),
        );
        let file = self.root.path().join(format!("n{index}.properties"));
        fs::write(&file, text).unwrap();
        self.nodes[index].arguments = vec!["--config".to_owned(), file.display().to_string()];
        index
    }

    /// Gives a node that was added another setting.
    pub fn set(&mut self, index: usize, name: &str, value: &str) {
        self.nodes[index].arguments.extend(["--set".to_owned(), format!("{name}={value}")]);
    }

    /// The list of voters.
    pub fn quorum(&self) -> String {
        let voters = self.controllers.iter().enumerate();
        voters.map(|(n, port)| format!("{}@127.0.0.1:{port}", n + 1)).collect::<Vec<_>>().join(",")
    }

    fn spawn(&self, index: usize) -> Server {
        let node = &self.nodes[index];
        let mut command = klamm();
        if !self.environment.is_empty() {
            command.env_clear().envs(super::time_zone()).envs(self.environment.clone());
        }
        command.arg("serve").args(&node.arguments);
        if node.arguments.first().is_none_or(|first| first != "--config") {
            command
                .args(["--node", &node.id.to_string(), "--quorum", &self.quorum()])
                .args(["--listen", &format!("127.0.0.1:{}", node.client), "-d"])
                .arg(self.dir(index));
        }
        Server::launch(&mut command)
    }

    pub fn dir(&self, index: usize) -> PathBuf {
        self.root.path().join(format!("n{index}"))
    }

    /// The records in the first segment of a node's metadata log, as far as they are written.
    pub fn metadata_records(&self, index: usize) -> Vec<MetadataRecord> {
        let segment = self.dir(index).join("__cluster_metadata-0/00000000000000000000.log");
        let mut bytes = Bytes::from(fs::read(segment).unwrap());
        let mut records = Vec::new();
        while let Ok(batch) = Batch::first(&bytes) {
            bytes = bytes.slice(batch.bytes.len()..);
            records.extend(records_of_file(batch.bytes).unwrap());
        }
        records
    }

    /// Waits for a record in a node's metadata log.
    pub async fn until_recorded(&self, index: usize, what: &str, is_it: impl Fn(&MetadataRecord) -> bool) {
        eventually(what, || async { self.metadata_records(index).iter().any(&is_it).then_some(()) }).await;
    }

    pub async fn until_logged(&self, index: usize, words: &str) {
        eventually(words, || async { self.log(index).contains(words).then_some(()) }).await;
    }

    /// What a node has said on stderr.
    pub fn log(&self, index: usize) -> String {
        let node = &self.nodes[index];
        node.earlier_log.clone() + &node.process.as_ref().map(|process| process.log()).unwrap_or_default()
    }

    /// `kill -9`.
    pub fn kill(&mut self, index: usize) {
        self.signal(index, Signal::SIGKILL);
        self.nodes[index].wait();
    }

    /// Sends a signal to one that runs.
    pub fn signal(&self, index: usize, signal: Signal) {
        self.nodes[index].process.as_ref().unwrap().signal(signal);
    }

    /// SIGTERM, and how it ended.
    pub fn stop(&mut self, index: usize) -> CommandOutput {
        self.signal(index, Signal::SIGTERM);
        self.nodes[index].wait()
    }

    /// Starts one that must fail, and waits for that. The result has its whole log.
    #[track_caller]
    pub fn fails(&mut self, index: usize) -> CommandOutput {
        self.launch_one(index);
        let output = self.nodes[index].wait();
        assert!(output.code.is_some_and(|code| code != 0), "{output:?}");
        CommandOutput { err: self.log(index), ..output }
    }

    /// A connection to this broker.
    pub async fn client(&self, index: usize) -> Connection {
        connect(self.nodes[index].client).await
    }

    /// All client addresses.
    pub fn bootstrap(&self) -> String {
        let addresses = self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.client));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// A command with these brokers; what it reads, and what came of it.
    pub fn klamm(&self, arguments: &[&str], input: &str) -> CommandOutput {
        run_with_input(klamm().args(arguments).args(["-b", &self.bootstrap()]), input)
    }

    /// As [`Nodes::klamm`], where all goes well: what it printed.
    pub fn output_of(&self, arguments: &[&str], input: &str) -> String {
        let output = self.klamm(arguments, input);
        assert_eq!(output.code, Some(0), "{arguments:?}: {}", output.err);
        output.out
    }

    /// What the quorum says of itself, asked of this broker, once it has a leader.
    pub async fn describe(&self, index: usize) -> PartitionData {
        eventually("the quorum has a leader", || async {
            let partitions = vec![RequestedPartition::default()];
            let topic = TopicData { topic_name: METADATA_TOPIC.into(), partitions, ..Default::default() };
            let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
            let response = self.client(index).await.call(&request).await.unwrap();
            let partition = response.topics[0].partitions[0].clone();
            (partition.error_code == 0).then_some(partition)
        })
        .await
    }

    /// Makes a topic, asked of this broker.
    pub async fn create(&self, index: usize, name: &str, partitions: i32, factor: i16) -> i16 {
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: partitions,
            replication_factor: factor,
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() };
        self.client(index).await.call(&request).await.unwrap().topics[0].error_code
    }

    pub async fn metadata(&self, index: usize, topic: &str) -> MetadataResponse {
        let topic = MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        self.client(index).await.call(&request).await.unwrap()
    }

    /// The topic's partitions, once this broker knows them so and its replicas act on it.
    pub async fn partitions(
        &self,
        index: usize,
        topic: &str,
        what: &str,
        is_so: impl Fn(&MetadataResponsePartition) -> bool,
    ) -> Vec<MetadataResponsePartition> {
        let partitions = eventually(what, || async {
            let mut response = self.metadata(index, topic).await;
            let mut partitions = response.topics.remove(0).partitions;
            partitions.sort_by_key(|partition| partition.partition_index);
            (!partitions.is_empty() && partitions.iter().all(&is_so)).then_some(partitions)
        })
        .await;
        // Metadata is ahead of the replicas. A request for the controller is answered when they have followed.
        self.client(index).await.call(&ListPartitionReassignmentsRequest::default()).await.unwrap();
        partitions
    }

    /// The topic's partitions, once every node knows that each is led and has so many replicas in sync.
    pub async fn all_in_sync(&self, topic: &str, replicas: usize) -> Vec<MetadataResponsePartition> {
        let is_in_sync = |it: &MetadataResponsePartition| it.leader_id > 0 && it.isr_nodes.len() == replicas;
        let mut partitions = Vec::new();
        for index in 0..self.nodes.len() {
            partitions = self.partitions(index, topic, "all replicas are in sync", is_in_sync).await;
        }
        partitions
    }

    /// The index of the node with this id.
    pub fn index_of(&self, id: i32) -> usize {
        self.nodes.iter().position(|node| node.id == id).unwrap()
    }
}

impl Node {
    pub fn add_arguments(&mut self, arguments: &[&str]) {
        self.arguments.extend(arguments.iter().map(|argument| (*argument).to_owned()));
    }

    /// It gives up early where the cluster does not take it.
    pub fn stop_soon(&mut self) {
        let patience = "initial.broker.registration.timeout.ms=3000";
        self.arguments.extend(["--set".to_owned(), patience.to_owned()]);
    }

    fn await_ready(&self) {
        let line = self.process.as_ref().unwrap().ready_line();
        assert!(line.starts_with(&format!("ready node={} ", self.id)), "{line:?}");
    }

    fn wait(&mut self) -> CommandOutput {
        let output = self.process.take().unwrap().wait();
        self.earlier_log += &output.err;
        output
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() && !self.earlier_log.is_empty() {
            eprintln!("earlier runs of node {}:\n{}", self.id, self.earlier_log);
        }
    }
}

/// A connection to somebody on this machine.
pub async fn connect(port: u16) -> Connection {
    let address = Address::Tcp { host: "127.0.0.1".to_owned(), port };
    Connection::connect(&address, &ConnectionOptions::default()).await.unwrap()
}
