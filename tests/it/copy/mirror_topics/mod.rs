//! Topics in mirror or restore state, through `klamm_client::mirror`: verbatim writes, cuts and promotion.

mod promotion;
mod rejections;
mod truncation;
mod writes;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use bytes::Bytes;
use klamm_client::mirror::{MirrorLog, MirrorSource, MirrorState, MirrorWrite, Mirrors, NewMirrorTopic};
use klamm_client::{Bootstrap, ClientError, ClientOptions, Cluster};
use klamm_record::{BatchBuilder, Compression, ProducerState};
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicName, TopicPartition, Uuid};

use crate::support::in_process::{TestBroker, now_ms};
use crate::support::nodes::Nodes;
use crate::support::{eventually, klamm, run};

const ID: Uuid = Uuid([7; 16]);
const TOPIC: &str = "copy";

/// Partition 0 of a copy.
struct Copy {
    mirrors: Mirrors,
    topic: NewMirrorTopic,
}

impl Copy {
    async fn connect(bootstrap: &str, replicas: i16, configs: &[(&str, &str)]) -> Self {
        let cluster = Cluster::connect(Bootstrap::parse(bootstrap).unwrap(), ClientOptions::default());
        let configs = configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let topic = NewMirrorTopic {
            name: TopicName::new(TOPIC).unwrap(),
            id: Some(ID),
            state: MirrorState::Mirror,
            source: MirrorSource {
                cluster_id: "east".to_owned(),
                topic: TOPIC.to_owned(),
                topic_id: ID,
                ..MirrorSource::default()
            },
            partitions: 1,
            replication_factor: Some(replicas),
            configs: configs.collect::<BTreeMap<_, _>>(),
        };
        Self { mirrors: Mirrors::new(cluster.await.unwrap()), topic }
    }

    /// With three replicas.
    async fn create(nodes: &Nodes, configs: &[(&str, &str)]) -> Self {
        // Every node must have registered as a voter.
        let copy = Self::connect(&nodes.bootstrap(), 3, configs).await;
        let is_ready = || async { copy.mirrors.unsupported_reason().await.unwrap().is_none().then_some(()) };
        eventually("all nodes run klamm", is_ready).await;
        assert_eq!(copy.mirrors.create(&copy.topic, false).await.unwrap(), ID);
        nodes.all_in_sync(TOPIC, 3).await;
        copy
    }

    async fn create_on(broker: &TestBroker, configs: &[(&str, &str)]) -> Self {
        let copy = Self::connect(&address_of(broker), 1, configs).await;
        copy.mirrors.create(&copy.topic, false).await.unwrap();
        copy
    }

    fn partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.name.clone(), 0)
    }

    async fn try_write(
        &self,
        from: i64,
        batches: &[Bytes],
        start: Option<i64>,
    ) -> Result<MirrorLog, ClientError> {
        let write = MirrorWrite {
            from: Some(Offset(from)),
            batches: batches.concat().into(),
            log_start_offset: start.map(Offset),
            ..MirrorWrite::nothing(self.partition(), ID)
        };
        self.mirrors.write(vec![write]).await.remove(0)
    }

    /// Returns the log end offset.
    async fn write(&self, from: i64, batches: &[Bytes]) -> i64 {
        self.try_write(from, batches, None).await.unwrap().end.0
    }

    async fn log(&self) -> MirrorLog {
        self.mirrors.write(vec![MirrorWrite::nothing(self.partition(), ID)]).await.remove(0).unwrap()
    }
}

fn address_of(broker: &TestBroker) -> String {
    broker.node().ready().listeners[0].to_string()
}

/// A batch as a source stores it.
fn stored(offset: i64, epoch: i32, values: &[&str]) -> Bytes {
    stored_by(ProducerState::NONE, offset, epoch, values)
}

fn stored_by(producer: ProducerState, offset: i64, epoch: i32, values: &[&str]) -> Bytes {
    let mut builder =
        BatchBuilder::new(Compression::NONE).by(producer).at(Offset(offset), LeaderEpoch(epoch));
    for value in values {
        builder.append(now_ms(), Some(b"key"), Some(value.as_bytes()), []);
    }
    builder.build().unwrap()
}

fn producer(id: i64, base_sequence: i32, is_transactional: bool) -> ProducerState {
    ProducerState { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence, is_transactional }
}

/// The committed records, as `OFFSET:VALUE` with a space after each.
fn consumed(nodes: &Nodes) -> String {
    nodes.output_of(&["consume", TOPIC, "-e", "-f", "%o:%s "], "")
}

async fn leader_of(nodes: &Nodes, via: usize) -> usize {
    nodes.index_of(nodes.partitions(via, TOPIC, "a leader", |it| it.leader_id > 0).await[0].leader_id)
}

/// The bytes of a replica's segments.
fn segments(dir: &Path) -> Vec<u8> {
    let entries = fs::read_dir(dir.join("copy-0")).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = entries.filter(|path| path.extension().is_some_and(|it| it == "log")).collect();
    paths.sort();
    paths.iter().flat_map(|path| fs::read(path).unwrap()).collect()
}

fn assert_verified(dir: &Path) {
    let findings = run(klamm().arg("verify").arg(dir)).succeeded();
    let is_of_the_copy = |line: &str| line.contains("copy-0") && !line.contains("-delete");
    assert!(!findings.lines().any(is_of_the_copy), "{findings}");
}

/// Stops the nodes, checks their directories, and returns the bytes that all replicas have.
async fn stop_and_compare(nodes: &mut Nodes) -> Vec<u8> {
    nodes.all_in_sync(TOPIC, 3).await;
    // The last voter would wait in vain for a controlled shutdown.
    nodes.stop(0);
    (1..3).for_each(|index| nodes.kill(index));
    let first = segments(&nodes.dir(0));
    for index in 0..3 {
        assert!(first == segments(&nodes.dir(index)), "replica {index} differs");
    }
    assert_verified(&nodes.dir(0));
    first
}
