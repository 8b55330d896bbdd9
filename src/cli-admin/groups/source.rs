//! Reads groups and offsets from either a cluster or a log directory, through one interface.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::in_one_line;
use klamm_cli_base::groups::view::{GroupListing, GroupView, Progress};
use klamm_cli_base::groups::{did_you_mean, requests};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::no_such_topic;
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_client::admin::{EARLIEST, FoundOffset, LATEST, Offsets, concurrently};
use klamm_client::{
    ClientError, Cluster, Committed, CommittedOffsets, Group, IsolationLevel, Position, ShareOffsets, Unread,
};
use klamm_directory::groups::StoredGroups;
use klamm_directory::unread;
use klamm_protocol::ErrorCode;
use klamm_protocol::in_flight::InFlight;
use klamm_types::{Collect as _, Order as _, TopicName, TopicPartition};

/// A new leader's high watermark may be below a committed offset until its followers have fetched once.
const HIGH_WATERMARK_DELAY: Duration = Duration::from_millis(500);

pub(super) enum Source {
    Cluster(Cluster),
    Directory(Box<StoredGroups>),
}

/// Start and end offsets. Deleted partitions are absent.
pub(super) type Bounds = BTreeMap<TopicPartition, (i64, i64)>;

#[derive(Default)]
struct GroupOffsets {
    /// For a share group, the start offsets.
    committed: CommittedOffsets,
    /// For a share group, the lag of each partition. It cannot be derived, because records after the start offset may
    /// be finished.
    lags: BTreeMap<TopicPartition, Option<i64>>,
}

impl GroupOffsets {
    fn of_share_group(offsets: ShareOffsets) -> Self {
        let mut offsets_of = Self::default();
        for (partition, found) in offsets {
            offsets_of.lags.insert(partition.clone(), found.ok().and_then(|found| found.lag));
            if let Some(start) = found.map(|found| found.start).transpose() {
                offsets_of.committed.insert(
                    partition,
                    start.map(|offset| Committed { offset, leader_epoch: -1, ..Default::default() }),
                );
            }
        }
        offsets_of
    }
}

impl Source {
    /// Checks `--topic`. A missing topic or partition is only a warning, since a group can have offsets for a deleted one.
    pub(super) async fn check_topics(
        &self,
        selectors: &[TopicSelector],
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let existing = match self {
            _ if selectors.is_empty() => return Ok(()),
            Self::Cluster(cluster) => selector::topics_of_cluster(cluster).await?,
            Self::Directory(stored) => selector::topics_of_directory(&stored.directory)?,
        };
        selector::resolve(selectors, &existing)?;
        for selector in selectors {
            if !existing.iter().any(|name| selector.has_topic(name)) {
                output.warn(no_such_topic(&selector.to_string()));
            } else if let Some(named) = selector.named().filter(|named| !named.is_whole()) {
                let topic = named.topic.as_str();
                let partitions = self.partitions_of(&[topic]).await?.remove(topic);
                if let Some(missing) = partitions.and_then(|partitions| named.missing_among(&partitions)) {
                    output.warn(missing);
                }
            }
        }
        Ok(())
    }

    pub(super) async fn open(connection: &Connection, output: &mut Output) -> anyhow::Result<Self> {
        match connection.target()? {
            Target::Cluster(_) => Ok(Self::Cluster(connection.cluster(output).await?)),
            Target::Dir(dir) => {
                let stored = StoredGroups::read(open_directory(&dir, output)?)?;
                stored.directory.keep_looks();
                Ok(Self::Directory(Box::new(stored)))
            }
        }
    }

    /// All groups. Reports brokers that could not be queried; the flag is true if there were any.
    pub(super) async fn list(&self, output: &mut Output) -> (Vec<GroupListing>, bool) {
        match self {
            Self::Cluster(cluster) => {
                let (listed, errors) = requests::list(cluster).await;
                errors.iter().for_each(|error| output.error(error));
                (listed, !errors.is_empty())
            }
            Self::Directory(stored) => (stored.list(), false),
        }
    }

    /// The end of a message about the missing group `name`.
    pub(super) async fn did_you_mean(&self, name: &str) -> String {
        let (listed, _) = self.list(&mut Output::discard()).await;
        did_you_mean(name, &listed)
    }

    /// The `named` groups, or else all consumer, share and streams groups.
    pub(super) async fn names(&self, named: &[String], output: &mut Output) -> (Vec<String>, bool) {
        if !named.is_empty() {
            let mut seen = BTreeSet::new();
            let names = named.iter().filter(|name| seen.insert((*name).clone())).cloned();
            return (names.collect(), false);
        }
        let (listed, failed) = self.list(output).await;
        let ours = listed
            .into_iter()
            .filter(|group| matches!(group.kind.as_str(), "classic" | "consumer" | "share" | "streams"));
        // Kafka Connect workers and similar clients also form groups, but commit no offsets in them.
        let ours = ours
            .filter(|group| matches!(group.protocol_type.as_str(), "" | "consumer" | "share" | "streams"));
        (ours.map(|group| group.group).collect(), failed)
    }

    pub(super) async fn describe(&self, name: &str) -> anyhow::Result<Option<GroupView>> {
        match self {
            Self::Cluster(cluster) => Ok(requests::describe(cluster, name).await?),
            Self::Directory(stored) => Ok(stored.describe(name)),
        }
    }

    /// The results are in the order of `names`.
    pub(super) async fn describe_all(&self, names: &[String]) -> Vec<anyhow::Result<Option<GroupView>>> {
        match self {
            Self::Cluster(cluster) => {
                let describe = |name: String| {
                    let cluster = cluster.clone();
                    async move { Ok(requests::describe(&cluster, &name).await?) }
                };
                concurrently(names.iter().cloned(), describe).await
            }
            Self::Directory(stored) => names.iter().map(|name| Ok(stored.describe(name))).collect(),
        }
    }

    /// A group's committed offsets, or a share group's start offsets. Unreadable partitions are reported and omitted.
    pub(super) async fn committed(
        &self,
        group: &GroupView,
        output: &mut Output,
    ) -> anyhow::Result<(BTreeMap<TopicPartition, Committed>, bool)> {
        let found = self.group_offsets(std::slice::from_ref(group)).await.pop().transpose()?;
        Ok(readable(&group.group, found.unwrap_or_default().committed, output))
    }

    async fn group_offsets(&self, groups: &[GroupView]) -> Vec<Result<GroupOffsets, ClientError>> {
        match self {
            Self::Cluster(cluster) => {
                let offsets_of = |view: &GroupView| {
                    let group = Group::new(cluster, &view.group);
                    let is_share = view.is_share();
                    async move {
                        Ok(if is_share {
                            GroupOffsets::of_share_group(group.share_offsets().await?)
                        } else {
                            GroupOffsets {
                                committed: group.committed(None, false).await?,
                                ..Default::default()
                            }
                        })
                    }
                };
                concurrently(groups, offsets_of).await
            }
            Self::Directory(stored) => {
                let of = |view: &GroupView| {
                    let Some(group) = stored.groups.get(&view.group) else { return GroupOffsets::default() };
                    if view.is_share() {
                        return GroupOffsets::of_share_group(group.share_offsets.clone());
                    }
                    let offsets =
                        group.offsets.iter().map(|(partition, one)| (partition.clone(), Ok(one.clone())));
                    GroupOffsets { committed: offsets.collect_map(), ..Default::default() }
                };
                groups.iter().map(of).map(Ok).collect()
            }
        }
    }

    /// A share group's in-flight records, sorted by partition.
    pub(super) async fn in_flight(&self, group: &GroupView) -> Result<Vec<InFlight>, ClientError> {
        let mut all = match self {
            _ if !group.is_share() => Vec::new(),
            Self::Cluster(cluster) => Group::new(cluster, &group.group).in_flight().await?,
            Self::Directory(stored) => {
                stored.groups.get(&group.group).map(|own| own.in_flight.clone()).unwrap_or_default()
            }
        };
        all.order_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(all)
    }

    /// Omits deleted partitions and reports other failures.
    pub(super) async fn bounds(
        &self,
        partitions: &[TopicPartition],
        output: &mut Output,
    ) -> anyhow::Result<(Bounds, bool)> {
        let mut existing = self.existing(partitions).await?;
        let starts = self.offsets(&existing, EARLIEST).await;
        // Do not wait a second time for a partition that failed.
        existing.retain(|partition| starts.get(partition).is_some_and(Result::is_ok));
        let mut ends = self.offsets(&existing, LATEST).await;
        let mut bounds = Bounds::new();
        let mut failed = false;
        for (partition, start) in starts {
            match (start, ends.remove(&partition)) {
                (Ok(start), Some(Ok(end))) => {
                    bounds.insert(partition, (start, end));
                }
                (Err(error), _) | (_, Some(Err(error))) => {
                    failed = true;
                    output.error(error);
                }
                (Ok(_), None) => {}
            }
        }
        Ok((bounds, failed))
    }

    /// Filters out deleted partitions, whose lookups would be retried until the timeout.
    async fn existing(&self, partitions: &[TopicPartition]) -> anyhow::Result<Vec<TopicPartition>> {
        let names: BTreeSet<&str> = partitions.iter().map(|partition| partition.topic.as_str()).collect_set();
        let counts = self.partitions_of(&names.into_iter().collect::<Vec<_>>()).await?;
        let exists = |partition: &&TopicPartition| {
            counts.get(partition.topic.as_str()).is_some_and(|of| of.contains(&partition.partition))
        };
        Ok(partitions.iter().filter(exists).cloned().collect())
    }

    /// The partitions of each existing topic.
    pub(super) async fn partitions_of(&self, topics: &[&str]) -> anyhow::Result<BTreeMap<String, Vec<i32>>> {
        if topics.is_empty() {
            return Ok(BTreeMap::new());
        }
        match self {
            Self::Cluster(cluster) => {
                let metadata = cluster.checked_metadata(topics).await?;
                let usable = metadata.topics.iter().filter(|(_, topic)| topic.error == ErrorCode::None);
                let numbers = usable.map(|(name, topic)| {
                    (name.clone(), topic.partitions.iter().map(|partition| partition.partition).collect())
                });
                Ok(numbers.collect_map())
            }
            Self::Directory(stored) => {
                let of = |topic: &&str| Some(((*topic).to_owned(), stored.directory.partitions_of(topic)?));
                Ok(topics.iter().filter_map(of).collect_map())
            }
        }
    }

    /// Looks up the ListOffsets timestamp `point` in each partition; -1 if no record is that recent.
    pub(super) async fn offsets(
        &self,
        partitions: &[TopicPartition],
        point: i64,
    ) -> BTreeMap<TopicPartition, Result<i64, String>> {
        let found: Offsets = match self {
            Self::Cluster(cluster) => {
                let (found, unchecked) =
                    cluster.records_at(partitions, point, IsolationLevel::ReadUncommitted).await;
                unchecked.iter().for_each(klamm_cli_base::output::warn_directly);
                found
            }
            Self::Directory(stored) => {
                let of = |partition: &TopicPartition| {
                    stored.directory.report_damage_at(partition, point);
                    let found = stored
                        .directory
                        .warn_of_remote([partition])
                        .and_then(|()| stored.directory.offset_at(partition, point));
                    let offset = found.map(|found| found.offset.map_or(-1, |offset| offset.0));
                    (partition.clone(), offset.map_err(|error| in_one_line(&error)))
                };
                return partitions.iter().map(of).collect_map();
            }
        };
        let offset = |(partition, found): (TopicPartition, Result<FoundOffset, ClientError>)| {
            let offset = found.map(|found| found.offset.map_or(-1, |offset| offset.0));
            let offset = offset.map_err(|error| error.naming(&partition));
            (partition, offset)
        };
        found.into_iter().map(offset).collect_map()
    }

    /// Rereads the end offsets of partitions whose committed offset is beyond the high watermark. That can lag briefly
    /// after a leader change, or in a directory until the next checkpoint.
    async fn last_ends(&self, partitions: &BTreeSet<TopicPartition>) -> BTreeMap<TopicPartition, i64> {
        let partitions: Vec<TopicPartition> = partitions.iter().cloned().collect();
        match self {
            _ if partitions.is_empty() => BTreeMap::new(),
            Self::Cluster(cluster) => {
                cluster.options().clock.wait(HIGH_WATERMARK_DELAY).await;
                let ends = self.offsets(&partitions, LATEST).await;
                ends.into_iter().filter_map(|(partition, end)| Some((partition, end.ok()?))).collect_map()
            }
            Self::Directory(stored) => {
                let end = |partition: TopicPartition| {
                    let log = stored.directory.current_log(&partition).ok()??;
                    Some((partition, log.log_end_offset().ok()?.0))
                };
                partitions.into_iter().filter_map(end).collect_map()
            }
        }
    }

    /// Each group's progress in every partition that has a committed offset or is assigned to a member.
    pub(super) async fn progress(
        &self,
        groups: &[GroupView],
        output: &mut Output,
    ) -> anyhow::Result<(Vec<Vec<Progress>>, bool)> {
        let mut of_groups = Vec::new();
        let mut failed = false;
        for (group, found) in groups.iter().zip(self.group_offsets(groups).await) {
            failed |= found.is_err();
            let GroupOffsets { committed, lags } =
                found.inspect_err(|error| output.error(error)).unwrap_or_default();
            let (committed, some_failed) = readable(&group.group, committed, output);
            failed |= some_failed;
            let mut partitions = partitions_of(group, &committed);
            partitions.extend(lags.keys().cloned());
            of_groups.push((group, partitions, committed, lags));
        }
        let all: BTreeSet<&TopicPartition> =
            of_groups.iter().flat_map(|(_, partitions, ..)| partitions).collect_set();
        let all: Vec<TopicPartition> = all.into_iter().cloned().collect();
        let (mut bounds, some_failed) = self.bounds(&all, output).await?;
        let committed = of_groups.iter().flat_map(|(_, _, committed, _)| committed);
        let beyond = committed.filter(|(partition, committed)| {
            bounds.get(partition).is_some_and(|(_, end)| committed.offset > *end)
        });
        let beyond: BTreeSet<TopicPartition> = beyond.map(|(partition, _)| partition.clone()).collect_set();
        for (partition, end) in self.last_ends(&beyond).await {
            bounds.entry(partition).and_modify(|(_, known)| *known = end.max(*known));
        }
        let progress = of_groups.iter().map(|(group, partitions, committed, lags)| {
            let of = |partition| Progress {
                lookup_failed: some_failed && !bounds.contains_key(partition),
                ..progress_of(
                    group,
                    partition,
                    committed.get(partition),
                    lags.get(partition).copied().flatten(),
                    &bounds,
                )
            };
            partitions.iter().map(of).collect()
        });
        Ok((progress.collect(), failed || some_failed))
    }

    /// Adds the time lag. A partition with only transaction markers and aborted records left has no lag.
    pub(super) async fn add_ages(&self, progress: &mut [Progress], now_ms: i64) {
        let positions: Vec<Option<Position>> = progress.iter().map(position_of).collect();
        let known: Vec<Position> = positions.iter().flatten().cloned().collect();
        let unread = match self {
            Self::Cluster(cluster) => cluster.unread(&known).await,
            Self::Directory(stored) => known.iter().map(|one| unread(&stored.directory, one)).collect(),
        };
        let mut unread = unread.into_iter();
        for (one, position) in progress.iter_mut().zip(positions) {
            let unread = position.and_then(|_| unread.next());
            if unread == Some(Unread::Nothing) {
                one.lag = one.lag.and(Some(0));
            }
            one.age = Some(match &unread {
                Some(unread) => unread.age(now_ms).map_err(str::to_owned),
                None => Err("the partition does not exist".to_owned()),
            });
        }
    }
}

/// Returns the readable offsets and reports the others.
fn readable(
    name: &str,
    found: CommittedOffsets,
    output: &mut Output,
) -> (BTreeMap<TopicPartition, Committed>, bool) {
    let mut committed = BTreeMap::new();
    let mut failed = false;
    for (partition, found) in found {
        match found {
            Ok(found) => {
                committed.insert(partition, found);
            }
            Err(code) => {
                failed = true;
                let message = code.message();
                let code = code.name();
                output.error(format_args!("group {name}, {partition}: {message} ({code})"));
            }
        }
    }
    (committed, failed)
}

/// The partitions that have a committed offset or are assigned to a member.
fn partitions_of(
    group: &GroupView,
    committed: &BTreeMap<TopicPartition, Committed>,
) -> BTreeSet<TopicPartition> {
    let mut partitions: BTreeSet<TopicPartition> = committed.keys().cloned().collect_set();
    for (topic, numbers) in group.members.iter().flat_map(|member| &member.assignment) {
        let Ok(topic) = TopicName::new(topic) else { continue };
        partitions.extend(numbers.iter().map(|&number| TopicPartition::new(topic.clone(), number)));
    }
    partitions
}

fn position_of(one: &Progress) -> Option<Position> {
    Some(Position {
        partition: TopicPartition::new(TopicName::new(&one.topic).ok()?, one.partition),
        // A share group's start offset may trail its last acknowledgment.
        committed: if one.lag == Some(0) { one.end } else { one.current },
        start: one.start?,
        end: one.end?,
    })
}

fn progress_of(
    group: &GroupView,
    partition: &TopicPartition,
    committed: Option<&Committed>,
    share_lag: Option<i64>,
    bounds: &Bounds,
) -> Progress {
    let current = committed.map(|committed| committed.offset);
    let position = bounds.get(partition).map(|&(start, end)| Position {
        partition: partition.clone(),
        committed: current,
        start,
        end,
    });
    let member = group.member_of(partition);
    Progress {
        group: group.group.clone(),
        topic: partition.topic.to_string(),
        partition: partition.partition,
        current,
        start: position.as_ref().map(|position| position.start),
        end: position.as_ref().map(|position| position.end),
        lag: position.as_ref().and_then(Position::lag).map(|lag| lag.min(share_lag.unwrap_or(lag))),
        lookup_failed: false,
        metadata: committed.map(|committed| committed.metadata.clone()).filter(|words| !words.is_empty()),
        transaction: None,
        member: member.map(|member| member.member.clone()),
        client: member.map(|member| member.client.clone()),
        host: member.map(|member| member.host.clone()),
        age: None,
    }
}

/// Describes the selected groups. Reports missing groups and failed requests; the flag is true if there were any.
pub(super) async fn views(
    source: &Source,
    named: &[String],
    output: &mut Output,
) -> anyhow::Result<(Vec<GroupView>, bool)> {
    let (names, mut failed) = source.names(named, output).await;
    let mut views = Vec::new();
    let described = source.describe_all(&names).await;
    for (name, described) in names.iter().zip(described) {
        match described {
            Ok(Some(view)) => views.push(view),
            // A listed group may have been deleted since.
            Ok(None) if named.is_empty() => {}
            Ok(None) => {
                failed = true;
                let near = source.did_you_mean(name).await;
                output.error(format_args!("group {name} does not exist{near}"));
            }
            Err(error) => {
                failed = true;
                output.error(in_one_line(&error));
            }
        }
    }
    Ok((views, failed))
}
