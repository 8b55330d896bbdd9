//! Reads the offsets and settings of consumer, streams and share groups, with a few requests to each coordinator.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::admin::{ConfigResource, concurrently};
use klamm_client::denial::{is_denial, not_authorized_message};
use klamm_client::{BrokerError, ClientError, Cluster, Committed, Topics, optional};
use klamm_config::ConfigSource;
use klamm_protocol::{ErrorCode, Str};
use klamm_security::authorization::Operation;
use klamm_types::{BrokerId, Collect as _, OFFSETS_TOPIC, TopicPartition};

use crate::{Group, GroupKind, GroupOffset, SkippedItem, SkippedKind, Topic};

/// How long coordinators may take to move and to load their groups.
const COORDINATOR_WAIT: Duration = Duration::from_secs(15);

type Offsets = Vec<(TopicPartition, Result<Committed, ErrorCode>)>;

/// The groups of one broker.
#[derive(Default)]
struct Listed {
    groups: Vec<(String, GroupKind, Result<Offsets, BrokerError>)>,
    /// Brokers from Kafka 3.8 on list types. Older ones have no group settings.
    has_types: bool,
}

#[derive(Default)]
struct Attempt {
    groups: BTreeMap<String, Group>,
    skipped: Vec<SkippedItem>,
    /// Why another attempt may find more.
    passing_error: Option<ClientError>,
    has_types: bool,
}

/// The groups that have settings, or offsets in `topics`, which are sorted.
pub(super) async fn read(cluster: &Cluster, topics: &[Topic], skipped: &mut Vec<SkippedItem>) -> Vec<Group> {
    let mut attempt = read_with_retries(cluster, topics).await;
    skipped.append(&mut attempt.skipped);
    let has_settings = attempt.has_types || attempt.groups.is_empty();
    if has_settings {
        // Without DESCRIBE_CONFIGS on the cluster, only groups that exist are found.
        let configured = optional(cluster.configured_groups().await).unwrap_or_else(|error| {
            skipped.push(SkippedItem::warning(SkippedKind::GroupSettings, "", error));
            None
        });
        for name in configured.unwrap_or_default() {
            let group = Group { name: name.clone(), ..Group::default() };
            attempt.groups.entry(name).or_insert(group);
        }
    }
    let mut groups: Vec<Group> = attempt.groups.into_values().collect();
    if has_settings && let Err(error) = add_settings(cluster, &mut groups).await {
        skipped.push(SkippedItem::warning(SkippedKind::GroupSettings, "", error));
    }
    groups.retain(|group| !group.offsets.is_empty() || !group.settings.is_empty());
    groups
}

/// The groups that have offsets in `topics`, which are sorted, without their settings.
pub(crate) async fn read_offsets(
    cluster: &Cluster,
    topics: &[Topic],
    skipped: &mut Vec<SkippedItem>,
) -> Vec<Group> {
    let mut attempt = read_with_retries(cluster, topics).await;
    skipped.append(&mut attempt.skipped);
    attempt.groups.into_values().filter(|group| !group.offsets.is_empty()).collect()
}

async fn read_with_retries(cluster: &Cluster, topics: &[Topic]) -> Attempt {
    let patient = cluster.retrying_for(COORDINATOR_WAIT.min(cluster.options().api_timeout));
    let mut retry = patient.retry();
    loop {
        let mut attempt = Attempt::default();
        if let Err(error) = attempt.read(&cluster.once(), topics).await {
            attempt.fail("", &error);
        }
        match &attempt.passing_error {
            Some(error) if retry.continues_after(error).await => {}
            _ => return attempt,
        }
    }
}

impl Attempt {
    async fn read(&mut self, cluster: &Cluster, topics: &[Topic]) -> Result<(), ClientError> {
        let metadata = cluster.metadata(Topics::Named { names: &[OFFSETS_TOPIC], create: false }).await?;
        // No broker lists the groups of a partition without a leader, and none reports an error.
        let partitions = metadata.topics.get(OFFSETS_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
        if partitions
            .into_iter()
            .any(|one| one.leader.is_none_or(|leader| !metadata.brokers.contains_key(&leader)))
        {
            let message = Some(format!(
                "some have no coordinator, because a partition of {OFFSETS_TOPIC} has no leader"
            ));
            self.fail(
                "",
                &BrokerError { code: ErrorCode::CoordinatorNotAvailable, about: String::new(), message }
                    .into(),
            );
        }
        // Without DESCRIBE on the cluster, ListGroups leaves groups out and reports no error.
        if cluster.cluster_operations().await?.denies(Operation::Describe) {
            let denial = not_authorized_message(cluster.options(), "describe", "cluster");
            let why = format!("brokers list only those that the client may describe, since {denial}");
            self.skipped.push(SkippedItem::warning(SkippedKind::Group, "", why));
        }
        let listed = concurrently(metadata.brokers.keys().copied(), |broker| list(cluster.clone(), broker));
        for listed in listed.await {
            let listed = listed.unwrap_or_else(|error| {
                self.fail("", &error);
                Listed::default()
            });
            self.has_types |= listed.has_types;
            for (name, kind, offsets) in listed.groups {
                match offsets.and_then(|offsets| selected(offsets, topics)) {
                    Ok(offsets) => {
                        self.groups
                            .insert(name.clone(), Group { name, kind, offsets, settings: BTreeMap::new() });
                    }
                    // It was deleted after it was listed.
                    Err(error) if error.code == ErrorCode::GroupIdNotFound => {}
                    Err(error) => self.fail(&name, &BrokerError { about: String::new(), ..error }.into()),
                }
            }
        }
        Ok(())
    }

    fn fail(&mut self, group: &str, error: &ClientError) {
        if error.is_transient() {
            self.passing_error = Some(error.clone().of_role());
        }
        self.skipped.push(SkippedItem::failure(SkippedKind::Group, group, error));
    }
}

async fn list(cluster: Cluster, broker: BrokerId) -> Result<Listed, ClientError> {
    let groups = cluster
        .list_groups(broker, &[])
        .await
        .map_err(|error| error.about(format_args!("broker {broker}")))?;
    let kind_of = |name: &str| match name {
        "share" => GroupKind::Share,
        "streams" => GroupKind::Streams,
        _ => GroupKind::Consumer,
    };
    let kinds: BTreeMap<&str, GroupKind> =
        groups.iter().map(|group| (group.name.as_str(), kind_of(group.kind()))).collect_map();
    let names = |is_share: bool| -> Vec<Str> {
        let matching = kinds.iter().filter(|(_, kind)| (**kind == GroupKind::Share) == is_share);
        matching.map(|(&name, _)| name.into()).collect()
    };
    let has_types = groups.iter().any(|group| group.group_type.is_some());
    let mut listed = Listed { groups: Vec::new(), has_types };
    for (name, offsets) in cluster.committed_in(broker, &names(false)).await? {
        let kind = kinds.get(name.as_str()).copied().unwrap_or(GroupKind::Consumer);
        listed.groups.push((name, kind, offsets.map(|offsets| offsets.into_iter().collect())));
    }
    for (name, offsets) in cluster.share_offsets_in(broker, &names(true)).await? {
        let start = |start: Option<i64>| Committed {
            offset: start.unwrap_or(-1),
            leader_epoch: -1,
            ..Committed::default()
        };
        let starts = offsets.map(|offsets| {
            offsets
                .into_iter()
                .map(|(partition, found)| (partition, found.map(|found| start(found.start))))
                .collect()
        });
        listed.groups.push((name, GroupKind::Share, starts));
    }
    Ok(listed)
}

fn selected(offsets: Offsets, topics: &[Topic]) -> Result<Vec<GroupOffset>, BrokerError> {
    let mut selected = Vec::new();
    for (TopicPartition { topic, partition }, committed) in offsets {
        if topics.binary_search_by(|one| one.name.cmp(&topic)).is_err() {
            continue;
        }
        let Committed { offset, leader_epoch, metadata, is_mirrored } =
            committed.map_err(|code| BrokerError { code, about: String::new(), message: None })?;
        if offset >= 0 {
            let leader_epoch = Some(leader_epoch).filter(|&epoch| epoch >= 0);
            selected.push(GroupOffset { topic, partition, offset, leader_epoch, metadata, is_mirrored });
        }
    }
    Ok(selected)
}

/// `groups` are sorted. The error is that of the last group whose settings could not be read.
async fn add_settings(cluster: &Cluster, groups: &mut [Group]) -> Result<(), ClientError> {
    let resources: Vec<_> = groups.iter().map(|group| ConfigResource::group(&group.name)).collect();
    let mut outcome = Ok(());
    for configs in cluster.describe_configs(None, &resources).await? {
        let Ok(at) = groups.binary_search_by(|group| group.name.cmp(&configs.name)) else { continue };
        match configs.check("") {
            Ok(()) => {}
            // Kafka 3.8 and 3.9 do not know the resource type.
            Err(error) if error.code == ErrorCode::InvalidRequest => return Ok(()),
            // A user may be limited to the groups of the copied topics.
            Err(error) if is_denial(Some(error.code)) && groups[at].offsets.is_empty() => {}
            Err(error) => outcome = Err(BrokerError { message: None, ..error }.into()),
        }
        let own = configs.values_from(ConfigSource::DynamicGroupConfig);
        groups[at].settings = own.map(|(key, value)| (key.to_owned(), value.to_owned())).collect_map();
    }
    outcome
}
