//! The whole broker on the hostile disk, over the real protocol: what it has answered is there after a power cut,
//! its metadata and its clean stops too.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, RunningNode};
use klamm_protocol::Str;
use klamm_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use klamm_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_test_support::faulty_disk::{CrashPoint, FaultyDisk, Survival};
use tokio::net::UnixStream;
use tokio::runtime::Runtime;

use super::{Count, cuts_with, panic_text, seeds, survivals};
use crate::support::in_process::{Client, batch, idempotent, name_of};
use crate::support::random::Random;

/// By default, every batch is on the disk before it is acknowledged.
const SYNCED: &[(&str, &str)] = &[];

/// What was answered.
#[derive(Debug, Clone)]
enum Fact {
    /// A topic is there, or is on its way out, or is gone.
    Topic(String, Option<bool>),
    /// What was acknowledged at an offset of a partition, and is to survive.
    Value(String, i32, i64),
    /// The records of a partition below an offset were deleted.
    Start(String, i32, i64),
}

struct Acknowledged {
    disk: Arc<FaultyDisk>,
    /// With the change after which each was answered.
    facts: Vec<(u64, Fact)>,
    /// Everything that was ever sent to a partition; its place is its offset.
    sent: BTreeMap<(String, i32), Vec<Vec<u8>>>,
    /// Up to where the records of a partition were ever to be deleted.
    trimmed: BTreeMap<(String, i32), i64>,
}

pub async fn start(disk: &Arc<FaultyDisk>) -> Result<RunningNode, String> {
    let layers = Layers {
        dirs: vec!["/data/d0".into(), "/data/d1".into()],
        listen: vec!["127.0.0.1:0".to_owned()],
        ..Layers::default()
    };
    let (config, _) = BrokerConfig::load(layers).map_err(|error| error.to_string())?;
    let disk = Arc::<FaultyDisk>::clone(disk);
    let options = NodeOptions { disk, listens: false, ..NodeOptions::new(config) };
    RunningNode::start(options).await.map_err(|error| format!("the broker does not start: {error}"))
}

pub fn connect(broker: &RunningNode) -> Client {
    let (ours, theirs) = UnixStream::pair().unwrap();
    broker.attach(theirs);
    Client::over(ours)
}

impl Acknowledged {
    fn new() -> Self {
        Self { disk: FaultyDisk::new(), facts: Vec::new(), sent: BTreeMap::new(), trimmed: BTreeMap::new() }
    }

    fn note(&mut self, fact: Fact) {
        self.facts.push((self.disk.changes(), fact));
    }

    async fn create(&mut self, client: &mut Client, name: &str, configs: &[(&str, &str)]) {
        client.create_topic(name, 2, configs).await;
        self.note(Fact::Topic(name.to_owned(), Some(true)));
    }

    async fn delete(&mut self, client: &mut Client, name: &str) {
        let topic = DeleteTopicState { name: Some(Str::from(name)), ..DeleteTopicState::default() };
        // While it is under way nothing is known of the topic.
        self.note(Fact::Topic(name.to_owned(), None));
        let request =
            DeleteTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..DeleteTopicsRequest::default() };
        assert_eq!(client.call_latest(&request).await.responses[0].error_code, 0);
        self.note(Fact::Topic(name.to_owned(), Some(false)));
        let left = self.disk.restart(Survival::Nothing).files("/data".as_ref());
        let has_old_name = |path: &&PathBuf| path.iter().any(|it| *it == *format!("{name}-0"));
        assert_eq!(left.iter().find(has_old_name), None, "a power failure brings the folder back");
    }

    async fn trim(&mut self, client: &mut Client, topic: &str, partition: i32, offset: i64) {
        self.trimmed.insert((topic.to_owned(), partition), offset);
        let requested = DeleteRecordsPartition { partition_index: partition, offset, ..Default::default() };
        let requested =
            DeleteRecordsTopic { name: topic.into(), partitions: vec![requested], ..Default::default() };
        let request =
            DeleteRecordsRequest { topics: vec![requested], timeout_ms: 10_000, ..Default::default() };
        let response = client.call_latest(&request).await;
        assert_eq!(response.topics[0].partitions[0].low_watermark, offset);
        self.note(Fact::Start(topic.to_owned(), partition, offset));
    }

    async fn produce(&mut self, client: &mut Client, (topic, partition): (&str, i32), sequence: Option<i32>) {
        let sent = self.sent.entry((topic.to_owned(), partition)).or_default();
        let value = format!("{topic}-{partition}-{}", sent.len()).into_bytes();
        sent.push(value.clone());
        let expected = sent.len() as i64 - 1;
        let bytes = match sequence {
            Some(sequence) => idempotent((7, 0), sequence, &[&value]),
            None => batch([&value[..]]),
        };
        let response = client.produce(topic, partition, bytes).await;
        assert_eq!((name_of(response.error_code), response.base_offset), ("NONE", expected));
        if topic != "unsynced" {
            self.note(Fact::Value(topic.to_owned(), partition, response.base_offset));
        }
    }
}

/// A first start, a topic, a record.
async fn first_start(acknowledged: &mut Acknowledged) {
    let broker = start(&acknowledged.disk).await.unwrap();
    let mut client = connect(&broker);
    acknowledged.create(&mut client, "t", SYNCED).await;
    acknowledged.produce(&mut client, ("t", 0), None).await;
}

/// Topics that come and go, synced and not, through clean stops.
async fn life(acknowledged: &mut Acknowledged) {
    let broker = start(&acknowledged.disk).await.unwrap();
    let mut client = connect(&broker);
    acknowledged.create(&mut client, "t", SYNCED).await;
    acknowledged.create(&mut client, "unsynced", &[("flush.messages", "1000000")]).await;
    for index in 0..4 {
        acknowledged.produce(&mut client, ("t", index % 2), None).await;
        acknowledged.produce(&mut client, ("unsynced", 0), None).await;
    }
    acknowledged.create(&mut client, "gone", SYNCED).await;
    acknowledged.produce(&mut client, ("gone", 0), None).await;
    for sequence in 0..3 {
        acknowledged.produce(&mut client, ("t", 0), Some(sequence)).await;
    }
    acknowledged.delete(&mut client, "gone").await;
    acknowledged.trim(&mut client, "t", 0, 3).await;
    acknowledged.trim(&mut client, "t", 1, 1).await;
    acknowledged.produce(&mut client, ("t", 1), None).await;
    broker.shutdown().await.unwrap();
    let broker = start(&acknowledged.disk).await.unwrap();
    let mut client = connect(&broker);
    acknowledged.create(&mut client, "u", SYNCED).await;
    acknowledged.produce(&mut client, ("u", 1), None).await;
    acknowledged.produce(&mut client, ("t", 1), None).await;
    acknowledged.produce(&mut client, ("unsynced", 0), None).await;
    broker.shutdown().await.unwrap();
    let broker = start(&acknowledged.disk).await.unwrap();
    let mut client = connect(&broker);
    acknowledged.produce(&mut client, ("u", 0), None).await;
    acknowledged.produce(&mut client, ("t", 0), Some(3)).await;
}

/// So many records that they go through the journal, also while topics are trimmed and deleted.
async fn busy_life(acknowledged: &mut Acknowledged) {
    let broker = start(&acknowledged.disk).await.unwrap();
    let mut client = connect(&broker);
    for topic in ["t", "gone"] {
        acknowledged.create(&mut client, topic, SYNCED).await;
    }
    for index in 0..20 {
        acknowledged.produce(&mut client, (["t", "gone"][index % 2], index as i32 / 2 % 2), None).await;
    }
    acknowledged.delete(&mut client, "gone").await;
    acknowledged.trim(&mut client, "t", 0, 4).await;
    for index in 0..4 {
        acknowledged.produce(&mut client, ("t", index % 2), None).await;
    }
    broker.shutdown().await.unwrap();
}

pub async fn exists(client: &mut Client, topic: &str) -> bool {
    let requested = MetadataRequestTopic { name: Some(Str::from(topic)), ..MetadataRequestTopic::default() };
    let request = MetadataRequest {
        topics: Some(vec![requested]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    client.call_latest(&request).await.topics[0].error_code == 0
}

/// The first offset that can be read.
async fn start_of(client: &mut Client, topic: &str, partition: i32) -> i64 {
    const EARLIEST: i64 = -2;
    let requested =
        ListOffsetsPartition { partition_index: partition, timestamp: EARLIEST, ..Default::default() };
    let requested =
        ListOffsetsTopic { name: topic.into(), partitions: vec![requested], ..Default::default() };
    let request = ListOffsetsRequest { topics: vec![requested], ..Default::default() };
    client.call_latest(&request).await.topics[0].partitions[0].offset
}

/// A broker starts on what is left, and gives what was promised.
async fn check(acknowledged: &Acknowledged, moment: &CrashPoint, survival: Survival) -> Result<(), String> {
    let disk = moment.restart(survival);
    let broker = start(&disk).await?;
    let mut client = connect(&broker);
    let known = || acknowledged.facts.iter().filter(|(at, _)| *at < moment.change).map(|(_, fact)| fact);
    let topics: BTreeMap<&str, Option<bool>> = known()
        .filter_map(|fact| match fact {
            Fact::Topic(name, is_there) => Some((name.as_str(), *is_there)),
            Fact::Value(..) | Fact::Start(..) => None,
        })
        .collect();
    for (name, expected) in &topics {
        let is_there = exists(&mut client, name).await;
        if expected.is_some_and(|expected| expected != is_there) {
            return Err(format!("topic {name}: it is {is_there} that it is there"));
        }
    }
    let is_there = |topic: &str| topics.get(topic) == Some(&Some(true));
    for ((topic, partition), sent) in acknowledged.sent.iter().filter(|((topic, _), _)| is_there(topic)) {
        let start = start_of(&mut client, topic, *partition).await;
        let found = client.read_from(topic, *partition, start).await;
        let end = start + found.len() as i64;
        let values = found.iter().map(|(_, value)| value);
        if !found.iter().map(|(offset, _)| *offset).eq(start..end)
            || !values.eq(sent.iter().skip(start as usize).take(found.len()))
            || start > acknowledged.trimmed.get(&(topic.clone(), *partition)).copied().unwrap_or(0)
        {
            return Err(format!("{topic}-{partition} from {start} is not what was sent: {found:?}"));
        }
        for fact in known() {
            match fact {
                Fact::Value(of, number, at) if (of, number) == (topic, partition) && *at >= end => {
                    return Err(format!("{topic}-{partition} has lost what was acknowledged at {at}"));
                }
                Fact::Start(of, number, at) if (of, number) == (topic, partition) && *at > start => {
                    return Err(format!("{topic}-{partition}: what was deleted below {at} is back"));
                }
                _ => {}
            }
        }
        let response = client.produce(topic, *partition, batch([&b"later"[..]])).await;
        if response.error_code != 0 || response.base_offset != end {
            return Err(format!("{topic}-{partition} takes no batch: {response:?}"));
        }
    }
    broker.shutdown().await.map_err(|error| format!("the broker does not stop: {error}"))
}

/// Runs `work` to its end, then cuts the power at every `step`th call.
fn cut(name: &str, work: &impl AsyncFn(&mut Acknowledged), step: usize, few: u64) {
    let runtime = Runtime::new().unwrap();
    let mut acknowledged = Acknowledged::new();
    acknowledged.disk.record();
    runtime.block_on(work(&mut acknowledged));
    let moments = acknowledged.disk.crash_points();
    let mut count = Count { workloads: 1, ..Count::default() };
    let mut random = Random::from_seed(moments.len() as u64);
    let step = if seeds(0) == 0 { step } else { 1 };
    for moment in moments.iter().skip(random.below(step)).step_by(step) {
        count.moments += 1;
        for (moment, survival) in cuts_with(moment, survivals(moment.change + random.next() % 7, seeds(few)))
        {
            count.restarts += 1;
            let checked =
                catch_unwind(AssertUnwindSafe(|| runtime.block_on(check(&acknowledged, &moment, survival))));
            if let Err(broken) = checked.map_err(|panic| panic_text(&*panic)).and_then(|checked| checked) {
                count.broken.push(format!("{moment:?}, {survival:?}: {broken}"));
            }
        }
        if count.broken.len() > 10 {
            break;
        }
    }
    count.finish(name);
}

#[test]
fn a_first_start_survives_a_power_cut_at_every_call() {
    cut("a first start of a broker", &first_start, 3, 0);
}

#[test]
fn what_a_broker_has_acknowledged_is_there_after_a_power_cut() {
    cut("the life of a broker", &life, 5, 0);
    cut("the life of a busy broker", &busy_life, 7, 0);
}
