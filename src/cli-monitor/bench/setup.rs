//! Benchmark setup: finds the partitions, their leaders and their offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::partition_hint;
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_client::{Address, Bootstrap, BrokerError, tunnel_advice};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use klamm_types::{Collect as _, Order as _, suggest};

use super::wire::{Wire, WireOptions, pause};

/// The backoff between retries.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// `ListOffsets`: the log start offset.
pub const EARLIEST: i64 = -2;
/// `ListOffsets`: the high watermark, or the last stable offset with [`COMMITTED`].
pub const LATEST: i64 = -1;

/// Isolation levels.
pub const UNCOMMITTED: i8 = 0;
pub const COMMITTED: i8 = 1;

/// A partition and the address of its leader.
#[derive(Debug, Clone)]
pub struct PartitionLeader {
    pub topic: String,
    pub partition: i32,
    pub address: Address,
    pub options: WireOptions,
}

impl PartitionLeader {
    pub fn connect(&self, timeout: Duration) -> anyhow::Result<Wire> {
        Wire::connect(&self.address, &self.options, timeout)
    }
}

/// The partitions that `topics` select, sorted. Fails if a topic does not exist or a partition has no leader.
pub fn targets(
    connection: &Connection,
    topics: &[String],
    output: &mut Output,
) -> anyhow::Result<Vec<PartitionLeader>> {
    let selectors =
        topics.iter().map(|text| text.parse()).collect::<Result<Vec<TopicSelector>, _>>().map_err(usage)?;
    let Bootstrap::Addresses(addresses) = connection.servers()? else { bail!("the cluster has no address") };
    let mut options =
        WireOptions { client: connection.client_config(output)?.client, advice: None, cluster_id: None };
    let (answering, mut wire) = connect_to_any(&addresses, &options, connection.timeout.time)?;
    let mut existing = Vec::new();
    if selector::has_pattern(&selectors) {
        let all = wire.call(&MetadataRequest { topics: None, ..Default::default() })?;
        existing.extend(all.topics.iter().filter_map(|topic| topic.name.as_deref().map(str::to_owned)));
    }
    let named = selector::resolve(&selectors, &existing)?;
    let names = BTreeSet::from_iter(named.iter().map(|it| it.topic.as_str()));
    let requested = |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let response = wire.call(&MetadataRequest {
        topics: Some(names.into_iter().map(requested).collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    })?;
    let brokers: BTreeMap<i32, Address> = response
        .brokers
        .iter()
        .filter_map(|broker| Some((broker.node_id, Address::from_metadata(&broker.host, broker.port)?)))
        .collect_map();
    let advertised = Vec::from_iter(brokers.values().cloned());
    options.advice = tunnel_advice(&addresses, answering, &advertised, &options.client);
    options.cluster_id =
        response.cluster_id.as_deref().filter(|_| options.client.checks_nodes).map(str::to_owned);
    let mut targets = Vec::new();
    for topic in &response.topics {
        targets.extend(leaders_of(topic, &brokers, &options)?);
    }
    for named in &named {
        let own = targets.iter().filter(|it| it.topic == named.topic.as_str());
        if let Some(missing) = named.missing_among(&Vec::from_iter(own.map(|it| it.partition))) {
            bail!(missing);
        }
    }
    targets.retain(|it| selector::selects(&selectors, &it.topic, it.partition));
    targets.order_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    if targets.is_empty() { bail!("the topics have no partitions") } else { Ok(targets) }
}

fn leaders_of(
    topic: &MetadataResponseTopic,
    brokers: &BTreeMap<i32, Address>,
    options: &WireOptions,
) -> anyhow::Result<Vec<PartitionLeader>> {
    let name = topic.name.as_deref().unwrap_or_default();
    if ErrorCode::from_wire(topic.error_code) == ErrorCode::UnknownTopicOrPartition {
        bail!(
            "topic {name} does not exist{}; {} creates it",
            partition_hint(name),
            suggest!("topics create {} -p 1", name)
        );
    }
    BrokerError::check(topic.error_code, || format!("topic {name}"), None)?;
    let target = |partition: &MetadataResponsePartition| {
        let partition_index = partition.partition_index;
        let address = brokers.get(&partition.leader_id);
        let address = address.with_context(|| format!("{name}-{partition_index} has no leader"))?;
        let topic = name.to_owned();
        let address = address.clone();
        Ok(PartitionLeader { topic, partition: partition_index, address, options: options.clone() })
    };
    topic.partitions.iter().map(target).collect()
}

/// Tries the addresses in turn until `timeout`, because the broker may still be starting.
fn connect_to_any<'a>(
    addresses: &'a [Address],
    options: &WireOptions,
    timeout: Duration,
) -> anyhow::Result<(&'a Address, Wire)> {
    let begun = Instant::now();
    loop {
        let mut last = None;
        for address in addresses {
            match Wire::connect(address, options, timeout) {
                Ok(wire) => return Ok((address, wire)),
                Err(error) => last = Some(error),
            }
        }
        if begun.elapsed() + RETRY_PAUSE >= timeout {
            return Err(last.unwrap_or_else(|| anyhow::anyhow!("no bootstrap server to connect to")));
        }
        pause(RETRY_PAUSE);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Broker {
    Served,
    /// That of a command, which describes the default of `serve`, but does not wait for the disk by default.
    InProcess,
}

/// The topic's `flush.messages`; `None` if the broker does not tell this user.
pub fn flush_messages(
    target: &PartitionLeader,
    broker: Broker,
    timeout: Duration,
) -> anyhow::Result<Option<i64>> {
    const TOPIC: i8 = 2;
    const DEFAULT_CONFIG: i8 = 5;
    let resource = DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: target.topic.as_str().into(),
        configuration_keys: Some(vec!["flush.messages".into()]),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = target.connect(timeout)?.call(&request)?;
    let Some(config) = response.results.first().and_then(|result| result.configs.first()) else {
        return Ok(None);
    };
    if broker == Broker::InProcess && config.config_source == DEFAULT_CONFIG {
        return Ok(Some(i64::MAX));
    }
    Ok(config.value.as_deref().and_then(|value| value.parse().ok()))
}

/// The partition's [`EARLIEST`] or [`LATEST`] offset.
pub fn offset_at(
    wire: &mut Wire,
    target: &PartitionLeader,
    timestamp: i64,
    isolation_level: i8,
) -> anyhow::Result<i64> {
    let response = wire.call(&ListOffsetsRequest {
        replica_id: -1,
        isolation_level,
        topics: vec![ListOffsetsTopic {
            name: target.topic.as_str().into(),
            partitions: vec![ListOffsetsPartition {
                partition_index: target.partition,
                timestamp,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    })?;
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let partition = partition.context("empty ListOffsets response")?;
    BrokerError::check(partition.error_code, || format!("{}-{}", target.topic, target.partition), None)?;
    Ok(partition.offset)
}
