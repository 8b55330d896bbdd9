//! `topics list -l`: how much each topic has, since when, and for how long it keeps it.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use jiff::Timestamp;
use klamm_cli_base::configs::configs_in;
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::topics::TopicView;
use klamm_cli_base::topics::or_report;
use klamm_cli_base::transactions::hidden;
use klamm_cli_base::zones;
use klamm_client::admin::ConfigResource;
use klamm_client::{
    Assignment, Cluster, Consumer, ConsumerEvent, ConsumerOptions, Position, ReadState, Unread,
};
use klamm_config::{CLEANUP_POLICY, CleanupPolicy, ConfigSource};
use klamm_directory::topic_defaults;
use klamm_directory::{Directory, PartitionReader, unread};
use klamm_record::BatchError;
use klamm_types::{ByteSize, Collect as _, TopicName, TopicPartition, Uuid, duration_of_ms, print_duration};
use serde::Serialize;

/// Records are counted by reading them in topics up to this size, until the budget is spent.
const COUNTED_BYTES_MAX: i64 = 16 << 20;
const COUNTED_BYTES_BUDGET: i64 = 128 << 20;
const READ_BYTES: usize = 1 << 20;

/// The fields that `-l` adds. Each is `None` if it is unknown.
#[derive(Debug, Default, Serialize)]
pub(super) struct Overview {
    /// Unless `is_exact`, the number of offsets, which is at least that of the records.
    records: Option<i64>,
    is_exact: bool,
    size_bytes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    remote_bytes: Option<i64>,
    /// Some of its records may be in a tier, beyond its size.
    #[serde(skip)]
    is_tiered: bool,
    /// The earliest timestamp; unless `is_exact`, among the first records of the partitions.
    oldest_ms: Option<i64>,
    cleanup_policy: Option<String>,
    /// -1 for no limit, also if the policy deletes nothing.
    retention_ms: Option<i64>,
    retention_bytes: Option<i64>,
    /// Whether only a broker applies `retention_ms`, and commands on the directory do not.
    is_only_when_served: bool,
}

fn positions(topic: &TopicView) -> Vec<Position> {
    let Ok(name) = TopicName::new(&topic.topic) else { return Vec::new() };
    let known =
        topic.partitions.iter().filter_map(|it| Some((it.partition, it.start_offset?, it.end_offset?)));
    let position = |(number, start, end)| Position {
        partition: TopicPartition::new(name.clone(), number),
        committed: None,
        start,
        end,
    };
    known.map(position).collect()
}

fn assignment(Position { partition, start, end, .. }: Position) -> Assignment {
    Assignment { partition, topic_id: Uuid::ZERO, start, start_epoch: None, end: Some(end) }
}

/// What reading a topic has found.
#[derive(Clone, Copy, Default)]
struct Count {
    records: i64,
    oldest_ms: Option<i64>,
}

/// Counts the records in the events of a read. `None` once one says that something could not be read.
fn add_records(count: Option<Count>, event: &ConsumerEvent) -> Option<Count> {
    let mut count = count?;
    match event {
        ConsumerEvent::Data(fetched) => {
            let read = fetched.read(&mut ReadState::default(), |_, record| {
                count.records += 1;
                let time_ms = Some(record.timestamp_ms).filter(|time_ms| *time_ms >= 0);
                count.oldest_ms = count.oldest_ms.into_iter().chain(time_ms).min();
                Ok::<_, (i64, BatchError)>(ControlFlow::Continue(()))
            });
            read.ok().map(|_| count)
        }
        ConsumerEvent::Ended(_) => Some(count),
        _ => None,
    }
}

impl Overview {
    fn new(topic: &TopicView, first_records: &[Unread]) -> Self {
        let offsets = topic.partitions.iter().map(|it| Some(it.end_offset? - it.start_offset?)).sum();
        let times = first_records
            .iter()
            .filter_map(|first| if let Unread::Since(ms) = first { Some(*ms) } else { None });
        Self {
            records: offsets,
            is_exact: offsets == Some(0),
            is_tiered: topic.partitions.iter().any(|it| it.tier.is_some()),
            size_bytes: topic.partitions.iter().map(|it| it.size_bytes).sum(),
            remote_bytes: topic.remote_bytes(),
            oldest_ms: times.min(),
            ..Self::default()
        }
    }

    /// Whether the topic is to be read, which is taken from `budget`.
    fn affords_counting(&self, budget: &mut i64) -> bool {
        let size = self
            .size_bytes
            .filter(|size| !self.is_exact && !self.is_tiered && *size <= COUNTED_BYTES_MAX.min(*budget));
        size.inspect(|size| *budget -= size).is_some() && self.records.is_some()
    }

    fn set_count(&mut self, count: Option<Count>) {
        self.is_exact = count.is_some();
        if let Some(Count { records, oldest_ms }) = count {
            self.records = Some(records);
            self.oldest_ms = oldest_ms;
        }
    }

    fn set_retention(&mut self, value: impl Fn(&str) -> Option<String>) {
        self.cleanup_policy = value(CLEANUP_POLICY);
        let deletes = self.cleanup_policy.as_ref().map(|policy| CleanupPolicy::parse(policy).delete);
        let limit = |key| if deletes? { value(key)?.parse().ok() } else { Some(-1) };
        self.retention_ms = limit("retention.ms");
        self.retention_bytes = limit("retention.bytes");
    }

    fn retention_text(&self) -> String {
        let Some(retention_ms) = self.retention_ms else { return "unknown".to_owned() };
        let mut rules = Vec::new();
        if self.cleanup_policy.as_ref().is_some_and(|policy| CleanupPolicy::parse(policy).compact) {
            rules.push("compacted".to_owned());
        }
        if retention_ms >= 0 {
            let when = if self.is_only_when_served { " when served" } else { "" };
            rules.push(format!("{}{when}", print_duration(duration_of_ms(retention_ms))));
        }
        if let Some(bytes) = self.retention_bytes.and_then(|bytes| u64::try_from(bytes).ok()) {
            rules.push(format!("{}/partition", ByteSize(bytes)));
        }
        if rules.is_empty() { "forever".to_owned() } else { rules.join(", ") }
    }
}

/// `topics` must be complete.
pub(super) fn of_directory(directory: &Arc<Directory>, topics: &[TopicView]) -> Vec<Overview> {
    let knows_defaults = directory.image().is_some_and(|image| {
        topic_defaults::are_known(&*directory.location().disk(), directory.path(), image)
    });
    let count = |count: Option<Count>, position: Position| {
        // The read would end at an open transaction.
        let assignment = assignment(position);
        let end = klamm_types::Offset(assignment.end?);
        directory.last_stable_offset(&assignment.partition, end).ok().filter(|stable| *stable >= end)?;
        let mut reader = PartitionReader::open(directory, assignment, READ_BYTES).ok()?;
        let events = std::iter::from_fn(|| reader.read(true).transpose());
        events
            .take_while(|event| !matches!(event, Ok(ConsumerEvent::Ended(_))))
            .try_fold(count?, |count, event| add_records(Some(count), &event.ok()?))
    };
    let mut budget = COUNTED_BYTES_BUDGET;
    let overview = |topic: &TopicView| {
        let positions = positions(topic);
        let first_records: Vec<Unread> = positions.iter().map(|it| unread(directory, it)).collect();
        let mut overview = Overview::new(topic, &first_records);
        if overview.affords_counting(&mut budget) {
            overview.set_count(positions.into_iter().fold(Some(Count::default()), count));
        }
        let entity = format!("topic:{}", topic.topic).parse().ok();
        let configs = entity.and_then(|entity| configs_in(directory, &entity).ok()).unwrap_or_default();
        let find = |key: &str| configs.iter().find(|config| config.key == key);
        let is_built_in = |key| find(key).is_some_and(|it| it.source == ConfigSource::DefaultConfig.name());
        overview.set_retention(|key| find(key)?.value.clone());
        overview.is_only_when_served = is_built_in("retention.ms") && overview.retention_ms > Some(-1);
        if !knows_defaults && (is_built_in(CLEANUP_POLICY) || overview.is_only_when_served) {
            overview.set_retention(|_| None);
        }
        overview
    };
    topics.iter().map(overview).collect()
}

/// `topics` must be complete. What the user may not read or describe stays unknown.
pub(super) async fn of_cluster(cluster: &Cluster, topics: &[TopicView]) -> Vec<Overview> {
    let resources: Vec<_> = topics.iter().map(|topic| ConfigResource::topic(&topic.topic)).collect();
    let described = cluster.describe_configs(None, &resources).await;
    let described = or_report("the topics' settings", described).unwrap_or_default();
    let described: BTreeMap<&str, _> =
        described.iter().map(|configs| (configs.name.as_str(), configs)).collect_map();
    let all: Vec<Vec<Position>> = topics.iter().map(positions).collect();
    let mut first_records = cluster.unread(&all.concat()).await.into_iter();
    let options = ConsumerOptions { retries_forever: false, ..ConsumerOptions::default() };
    let mut budget = COUNTED_BYTES_BUDGET;
    let mut overviews = Vec::new();
    for (topic, positions) in topics.iter().zip(all) {
        let mut overview =
            Overview::new(topic, &Vec::from_iter(first_records.by_ref().take(positions.len())));
        overview.set_retention(|key| described.get(topic.topic.as_str())?.value(key).map(str::to_owned));
        if overview.affords_counting(&mut budget) {
            // The read would wait at an open transaction.
            let partitions: Vec<TopicPartition> = positions.iter().map(|it| it.partition.clone()).collect();
            let mut count =
                hidden::now(cluster, &partitions, options.isolation).await.is_empty().then(Count::default);
            let mut consumer =
                Consumer::start(cluster, &options, positions.into_iter().map(assignment).collect());
            while count.is_some()
                && let Some(event) = consumer.next().await
            {
                count = add_records(count, &event);
            }
            overview.set_count(count);
        }
        overviews.push(overview);
    }
    overviews
}

pub(super) fn print(
    topics: &[TopicView],
    overviews: &[Overview],
    output: &mut Output,
) -> std::io::Result<()> {
    const TIME_FORMAT: &str = "%FT%R";
    let zone = zones::local();
    let show = |time: Timestamp| zones::show(&time.to_zoned_datetime(zone.clone()), TIME_FORMAT);
    let mut table =
        Table::new(["TOPIC", ">PARTITIONS", ">RECORDS", ">SIZE", "OLDEST", "RETENTION"]).with_whole_names();
    for (topic, overview) in topics.iter().zip(overviews) {
        let at_most = if overview.is_exact { "" } else { "≤" };
        let oldest = overview.oldest_ms.and_then(|ms| Timestamp::from_millisecond(ms).ok());
        table.row([
            topic.topic.clone(),
            topic.partitions.len().to_string(),
            overview.records.map(|records| format!("{at_most}{records}")).unwrap_or_default(),
            overview
                .size_bytes
                .map(|size| ByteSize((size + overview.remote_bytes.unwrap_or(0)).unsigned_abs()).to_string())
                .unwrap_or_default(),
            oldest.map(show).unwrap_or_default(),
            overview.retention_text(),
        ]);
    }
    output.table(&table)
}
