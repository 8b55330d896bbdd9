//! `klamm mirror status`: the state of the target's mirrors, and how far they are behind the source.

use anyhow::Context as _;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::lag_limit::{Limit, parse_limit};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_client::admin::{ConfigResource, FoundOffset};
use klamm_client::mirror::{MirrorState, MirrorTopic};
use klamm_client::{Assignment, Cluster, Position, Topics, Unread};
use klamm_copier::cluster_target::{last_batches, settings};
use klamm_copier::{Bounds, Selection};
use klamm_types::{Collect as _, TopicName, TopicPartition, Uuid, duration_of_ms, plural, print_duration};
use serde::Serialize;

use super::starts::{AllBounds, lost_starts};
use super::{Clusters, copies, unmirrored, warn_of_hidden_topics};
use crate::copying::{lag_text, parse_pattern};

const DIVERGED: &str =
    "as after an unclean leader election; 'klamm mirror run --cut' saves and cuts what the source has lost";

/// Show the target's mirrors and, with --from, their lag in records and in time.
///
/// The lag in time is the age of the first record that the target does not have. The clusters are asked directly, so
/// the result is also right if 'klamm mirror run' is not running.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm mirror status -b @standby
  klamm mirror status --from @main -b @standby orders --partitions
  klamm mirror status --from @main -b @standby --fail-above 1m || alert")]
pub(super) struct Args {
    /// Topics and partitions: orders, orders:0,2-4, web*, ^regex [default: all that are or were copies]
    #[arg(value_name = "TOPIC", value_parser = parse_topics)]
    topics: Vec<String>,

    /// Leave out these topics: orders, web*, ^regex
    #[arg(long, value_name = "TOPIC", value_parser = parse_pattern, value_delimiter = ',')]
    exclude: Vec<String>,

    /// Show each partition
    #[arg(long)]
    partitions: bool,

    /// Exit with 4 if a mirror's lag exceeds this number of records or this time (30s, 5m), or a topic of the source
    /// has no mirror; may be repeated
    #[arg(long, value_name = "N|TIME", value_parser = parse_limit, requires = "from")]
    fail_above: Vec<Limit>,

    /// Print one JSON object for each topic
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    clusters: Clusters,
}

#[derive(Debug, Serialize)]
pub(super) struct TopicStatus {
    pub(super) topic: String,
    id: String,
    pub(super) state: &'static str,
    source_cluster_id: String,
    pub(super) lag: Option<i64>,
    pub(super) lag_ms: Option<i64>,
    /// Why the mirror cannot follow its source, or could not be examined.
    pub(super) error: Option<String>,
    pub(super) partitions: Vec<PartitionStatus>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct PartitionStatus {
    partition: i32,
    /// `None` if the target does not have the partition yet.
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    source_start_offset: Option<i64>,
    source_end_offset: Option<i64>,
    lag: Option<i64>,
    lag_ms: Option<i64>,
    /// The end of the copied records, once it is promoted.
    promoted_at_offset: Option<i64>,
}

impl TopicStatus {
    fn sum_lags(&mut self) {
        let in_source = || self.partitions.iter().filter(|partition| partition.source_end_offset.is_some());
        let lags_ms: Option<Vec<i64>> = in_source().map(|partition| partition.lag_ms).collect();
        self.lag_ms = lags_ms.and_then(|all| all.into_iter().max());
        self.lag = in_source().filter_map(|partition| partition.lag).reduce(i64::saturating_add);
    }

    /// The limit in words, if the lag is above it or unknown.
    fn exceeded(&self, limit: Limit) -> Option<String> {
        match limit {
            Limit::Records(most) => self.lag.is_none_or(|lag| lag > most).then(|| plural(most, "record")),
            Limit::Time(most) => {
                self.lag_ms.is_none_or(|ms| duration_of_ms(ms) > most).then(|| print_duration(most))
            }
        }
    }
}

fn parse_topics(text: &str) -> Result<String, String> {
    TopicSelector::unless_plain(text)?.map_or_else(|| parse_pattern(text), |_| Ok(text.to_owned()))
}

/// The arguments without their partitions. Fails if a pattern matches no topic of either cluster.
async fn selection(args: &Args, target: &Cluster, source: Option<&Cluster>) -> anyhow::Result<Selection> {
    let selectors = Vec::from_iter(args.topics.iter().filter_map(|text| text.parse::<TopicSelector>().ok()));
    if selector::has_pattern(&selectors) {
        let mut existing = Vec::new();
        for cluster in source.into_iter().chain([target]) {
            existing.extend(selector::topics_of_cluster(cluster).await?);
        }
        selector::resolve(&selectors, &existing)?;
    }
    Ok(Selection {
        topics: selectors.iter().map(ToString::to_string).collect(),
        exclude: args.exclude.clone(),
    })
}

/// Narrows a topic to the partitions that `topics` name, if they name any.
fn keep_partitions(status: &mut TopicStatus, topics: &[String]) -> anyhow::Result<()> {
    let selectors = topics.iter().filter_map(|text| text.parse::<TopicSelector>().ok());
    let own = Vec::from_iter(selectors.filter(|it| it.has_topic(&status.topic)));
    let numbers = Vec::from_iter(status.partitions.iter().map(|it| it.partition));
    if let Some(missing) = own.iter().find_map(|it| it.named()?.missing_among(&numbers)) {
        anyhow::bail!(missing);
    }
    status.partitions.retain(|it| selector::selects(&own, &status.topic, it.partition));
    if status.partitions.len() < numbers.len() && status.error.is_none() {
        status.sum_lags();
    }
    Ok(())
}

/// The target and the source.
async fn connect(args: &Args, output: &mut Output) -> anyhow::Result<(Cluster, Option<Cluster>)> {
    let is_alert = !args.fail_above.is_empty();
    let clusters = Clusters { target: args.clusters.target.for_alert(is_alert), ..args.clusters.clone() };
    let target = clusters.target(output).await?;
    let source = clusters.source(&target, output).await?;
    if let Some(source) = source.as_ref().filter(|_| is_alert) {
        let (of_target, of_source) = tokio::join!(target.check_quorum(), source.check_quorum());
        of_target.context("the target")?;
        of_source.context("the source")?;
    }
    Ok((target, source))
}

pub(super) fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    block_on(0, async {
        let (target, source) = connect(args, output).await?;
        let selection = selection(args, &target, source.as_ref()).await?;
        let topics = copies(&target, source.as_ref(), &selection).await?;
        let mut statuses = statuses(&target, source.as_ref(), &topics).await?;
        statuses.iter_mut().try_for_each(|status| keep_partitions(status, &args.topics))?;
        if args.json {
            statuses.iter().try_for_each(|status| output.json(status))?;
        } else {
            output.table(&if args.partitions {
                partition_table(&statuses)
            } else {
                topic_table(&statuses)
            })?;
        }
        let mirrors: Vec<_> =
            statuses.iter().filter(|status| status.state == MirrorState::Mirror.name()).collect();
        let lacks_mirrors = mirrors.is_empty() && !args.fail_above.is_empty();
        if statuses.is_empty() || lacks_mirrors {
            output.info(format_args!(
                "the target has no mirrors{}",
                if source.is_some() { " of this source" } else { "" }
            ));
        }
        let mut exit = if lacks_mirrors { Exit::Condition } else { Exit::Done };
        if let Some(source) = &source {
            warn_of_hidden_topics(source, &selection, output).await;
            for message in unmirrored(&target, source, &selection).await? {
                output.warn(message);
                if !args.fail_above.is_empty() {
                    exit = Exit::Condition;
                }
            }
        }
        for status in mirrors.into_iter().filter(|status| status.error.is_none()) {
            if let Some(limit) = args.fail_above.iter().find_map(|limit| status.exceeded(*limit)) {
                output.info(format_args!("topic {} is more than {limit} behind", status.topic));
                exit = Exit::Condition;
            }
        }
        Ok(if report_errors(&statuses, output) { Exit::Failed } else { exit })
    })
}

/// Returns whether there are any.
pub(super) fn report_errors(statuses: &[TopicStatus], output: &mut Output) -> bool {
    for status in statuses {
        if let Some(error) = &status.error {
            output.error(format_args!("topic {}: {error}", status.topic));
        }
    }
    statuses.iter().any(|status| status.error.is_some())
}

/// The target is read first, so that it is never ahead of a source that is being written to.
pub(super) async fn statuses(
    target: &Cluster,
    source: Option<&Cluster>,
    topics: &[(TopicName, MirrorTopic)],
) -> anyhow::Result<Vec<TopicStatus>> {
    let partitions = topics.iter().flat_map(|(name, topic)| partitions_of(name, topic.partitions.len()));
    let copied = bounds(target, &partitions.collect::<Vec<_>>()).await;
    let mut statuses: Vec<TopicStatus> =
        topics.iter().map(|(name, topic)| in_target(name, topic, &copied)).collect();
    let Some(source) = source else { return Ok(statuses) };
    let metadata = source.metadata(Topics::All).await?;
    let mut partitions = Vec::new();
    for ((name, topic), status) in topics.iter().zip(&mut statuses) {
        let id = topic.source.topic_id;
        match metadata.topics.get(name.as_str()) {
            _ if topic.state != MirrorState::Mirror => {}
            None => {
                status.error = Some("the source does not have it, or hides it from this client".to_owned());
            }
            Some(found) if !id.is_zero() && found.id != id => {
                status.error =
                    Some(format!("the source has recreated it: its ID was {id}, and is {}", found.id));
            }
            Some(found) => partitions.extend(partitions_of(name, found.partitions.len())),
        }
    }
    let available = bounds(source, &partitions).await;
    let mut errors = lost_starts(target, &copied, source, &available).await;
    for partition in diverged(target, &copied, source, &available).await {
        let error = format!("the last batch of {partition} is another in the source, {DIVERGED}");
        errors.push((partition, error));
    }
    for (partition, error) in errors {
        if let Ok(at) = statuses.binary_search_by(|it| it.topic.as_str().cmp(partition.topic.as_str())) {
            statuses[at].error = Some(error);
        }
    }
    add_lags(source, available, &mut statuses).await;
    Ok(statuses)
}

/// The partitions that seem to be behind, but whose last batch the source has replaced. Compaction keeps a batch's offsets
/// and its epoch.
async fn diverged(
    target: &Cluster,
    copied: &AllBounds,
    source: &Cluster,
    available: &AllBounds,
) -> Vec<TopicPartition> {
    let last_offset = |(partition, in_source): (&TopicPartition, &Result<Bounds, String>)| {
        let copy = copied.get(partition)?.as_ref().ok()?;
        let in_source = in_source.as_ref().ok()?;
        (copy.start.max(in_source.start) < copy.end && copy.end < in_source.end).then(|| Assignment {
            partition: partition.clone(),
            topic_id: Uuid::ZERO,
            start: copy.end - 1,
            start_epoch: None,
            end: Some(copy.end),
        })
    };
    let assignments = || available.iter().filter_map(last_offset).collect();
    let (ours, theirs) =
        tokio::join!(last_batches::fetch(target, assignments()), last_batches::fetch(source, assignments()));
    let mut diverged = Vec::new();
    for (partition, our) in ours {
        let (Ok(our), Some(Ok(their))) = (our, theirs.get(&partition)) else { continue };
        if !our.has_position_of(their)
            || (!our.is_same_as(their) && !may_be_compacted(source, &partition.topic).await)
        {
            diverged.push(partition);
        }
    }
    diverged
}

async fn may_be_compacted(cluster: &Cluster, topic: &TopicName) -> bool {
    let described =
        settings::describe(cluster, &ConfigResource::topic(topic.as_str())).await.unwrap_or_default();
    described.cleanup_policy().is_none_or(|policy| policy.compact)
}

pub(super) fn partitions_of(topic: &TopicName, count: usize) -> impl Iterator<Item = TopicPartition> {
    (0..).take(count).map(|number| TopicPartition::new(topic.clone(), number))
}

pub(super) async fn bounds(cluster: &Cluster, partitions: &[TopicPartition]) -> AllBounds {
    let offset = |found: FoundOffset| found.offset.unwrap_or_default().0;
    let all = cluster.bounds_of(partitions).await.into_iter().map(|(partition, found)| {
        let found = found.map_err(|error| error.naming(&partition));
        (partition, found.map(|(start, end)| Bounds { start: offset(start), end: offset(end) }))
    });
    all.collect_map()
}

fn in_target(name: &TopicName, topic: &MirrorTopic, copied: &AllBounds) -> TopicStatus {
    let mut partitions = Vec::new();
    let mut error = None;
    for (partition, described) in partitions_of(name, topic.partitions.len()).zip(&topic.partitions) {
        let found = copied.get(&partition);
        error = error.or_else(|| Some(format!("in the target, {}", found?.as_ref().err()?)));
        let promotion = described.promotions.last().filter(|_| topic.state == MirrorState::Promoted);
        partitions.push(PartitionStatus {
            partition: partition.partition,
            start_offset: found.and_then(|found| Some(found.as_ref().ok()?.start)),
            end_offset: found.and_then(|found| Some(found.as_ref().ok()?.end)),
            promoted_at_offset: promotion.map(|promotion| promotion.offset.0),
            ..PartitionStatus::default()
        });
    }
    TopicStatus {
        topic: topic.name.clone(),
        id: topic.id.to_string(),
        state: topic.state.name(),
        source_cluster_id: topic.source.cluster_id.clone(),
        lag: None,
        lag_ms: None,
        error,
        partitions,
    }
}

async fn add_lags(source: &Cluster, available: AllBounds, statuses: &mut [TopicStatus]) {
    let mut indexes = Vec::new();
    let mut positions = Vec::new();
    for (partition, found) in available {
        let Ok(at) = statuses.binary_search_by(|it| it.topic.as_str().cmp(partition.topic.as_str())) else {
            continue;
        };
        let status = &mut statuses[at];
        let number = usize::try_from(partition.partition).unwrap_or(0);
        if number >= status.partitions.len() {
            status
                .partitions
                .push(PartitionStatus { partition: partition.partition, ..PartitionStatus::default() });
        }
        match (found, status.partitions.get(number)) {
            (Ok(Bounds { start, end }), Some(copy)) => {
                indexes.push((at, number));
                positions.push(Position { partition, committed: copy.end_offset, start, end });
            }
            (found, _) => status.error = found.err().map(|error| format!("in the source, {error}")),
        }
    }
    let unread = source.unread(&positions).await;
    let now_ms = source.clock().now_ms();
    for (((at, number), position), unread) in indexes.into_iter().zip(&positions).zip(unread) {
        let status = &mut statuses[at];
        let name = &position.partition;
        let end = position.end;
        let one = &mut status.partitions[number];
        one.source_start_offset = Some(position.start);
        one.source_end_offset = Some(end);
        one.lag = position.lag();
        one.lag_ms = match unread {
            Unread::Nothing => Some(0),
            Unread::Since(written_ms) => Some((now_ms - written_ms).max(0)),
            Unread::Unknown(_) => None,
        };
        if let Some(copied) = position.committed.filter(|&copied| copied > end) {
            status.error =
                Some(format!("{name} ends at offset {copied}, but at {end} in the source, {DIVERGED}"));
        }
    }
    for status in statuses.iter_mut().filter(|status| status.error.is_none()) {
        status.sum_lags();
    }
}

pub(super) fn cell(number: Option<i64>) -> String {
    number.map(|number| number.to_string()).unwrap_or_default()
}

fn topic_table(statuses: &[TopicStatus]) -> Table {
    let mut table = Table::new(["TOPIC", "STATE", ">PARTITIONS", ">LAG", ">BEHIND", "SOURCE"]);
    for status in statuses {
        table.row([
            status.topic.clone(),
            status.state.to_owned(),
            status.partitions.len().to_string(),
            cell(status.lag),
            status.lag_ms.map(lag_text).unwrap_or_default(),
            status.source_cluster_id.clone(),
        ]);
    }
    table
}

fn partition_table(statuses: &[TopicStatus]) -> Table {
    let mut table = Table::new([
        "TOPIC",
        ">PARTITION",
        "STATE",
        ">END",
        ">SOURCE-END",
        ">LAG",
        ">BEHIND",
        ">PROMOTED-AT",
    ]);
    for status in statuses {
        for one in &status.partitions {
            table.row([
                status.topic.clone(),
                one.partition.to_string(),
                status.state.to_owned(),
                cell(one.end_offset),
                cell(one.source_end_offset),
                cell(one.lag),
                one.lag_ms.map(lag_text).unwrap_or_default(),
                cell(one.promoted_at_offset),
            ]);
        }
    }
    table
}
