//! Loads groups from a directory's `__consumer_offsets` without a broker: committed offsets, and the members as of the
//! last record.
//!
//! Records are applied in log order. Transactional records are applied at their commit marker, or never.

mod replay;
mod shares;
mod streams;
mod tiered;
pub mod view;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use klamm_client::{Committed, ShareOffsets, Subscription, read_assignment, read_subscribed_topics};
use klamm_coordinator::GroupRecord;
use klamm_protocol::in_flight::InFlight;
use klamm_protocol::messages::group_metadata_value::{GroupMetadataValue, MemberMetadata};
use klamm_record::{ControlKey, ControlType, DecompressionLimits, Scratch, first_as_batch};
use klamm_types::{Collect as _, OFFSETS_TOPIC, Offset, TopicName, TopicPartition, Uuid};

use self::replay::{ReplayPosition, Replayed};
use self::shares::ShareReplay;
use self::streams::StoredStreams;
use self::view::{GroupListing, GroupView, MemberView};
use crate::reader::Directory;

/// The records of open transactions, by producer id.
type Pending = HashMap<i64, Vec<GroupRecord>>;

/// What [`StoredGroups::read_further`] has applied so far.
#[derive(Debug, Default)]
pub(crate) struct GroupReplay {
    groups: BTreeMap<String, StoredGroup>,
    logs: BTreeMap<TopicPartition, (ReplayPosition, Pending)>,
    shares: ShareReplay,
}

#[derive(Debug, Clone, Default)]
pub struct StoredGroup {
    pub offsets: BTreeMap<TopicPartition, Committed>,
    is_share: bool,
    /// The partitions for which a share group has state.
    pub shared: Vec<(Uuid, i32)>,
    pub share_offsets: ShareOffsets,
    pub in_flight: Vec<InFlight>,
    classic: Option<GroupMetadataValue>,
    /// The epoch of a group of type `consumer`, `share` or `streams`.
    epoch: Option<i32>,
    assignment_epoch: Option<i32>,
    members: BTreeMap<String, MemberView>,
    is_streams: bool,
    streams: StoredStreams,
}

#[derive(Debug)]
pub struct StoredGroups {
    pub directory: Arc<Directory>,
    pub groups: BTreeMap<String, StoredGroup>,
    /// Whether all of `__consumer_offsets` was read, as far as the directory can tell.
    pub(crate) is_complete: bool,
}

/// Reports gaps and torn tails in the subscribed records that a group has not yet read. Call it before a broker opens
/// the directory, because log recovery repairs them without notifying consumers.
///
/// Fails if they include a segment of another partition. A broker would serve it, and the group would commit offsets
/// past records that it has never seen.
pub fn report_unread_damage(
    directory: Directory,
    group: &str,
    subscription: &Subscription,
) -> anyhow::Result<()> {
    let matches = |topic: &str| subscription.pattern.as_ref().is_some_and(|pattern| pattern.is_match(topic));
    let foreign =
        report_unread(directory, group, |topic| subscription.topics.contains(topic) || matches(topic));
    reject_foreign(foreign.unwrap_or_default(), group)
}

/// Like [`report_unread_damage`], for a list of topics.
pub fn report_unread_damage_of(
    directory: Directory,
    group: &str,
    topics: &[TopicName],
) -> anyhow::Result<()> {
    let foreign = report_unread(directory, group, |topic| topics.iter().any(|name| name.as_str() == topic))?;
    reject_foreign(foreign, group)
}

fn reject_foreign(partition: Option<TopicPartition>, group: &str) -> anyhow::Result<()> {
    let Some(partition) = partition else { return Ok(()) };
    bail!(
        "group {group} would read another partition's records as those of {partition}: restore or remove that segment"
    )
}

/// Returns a partition in which the group has yet to read a segment of another one.
fn report_unread(
    directory: Directory,
    group: &str,
    is_read: impl Fn(&str) -> bool,
) -> anyhow::Result<Option<TopicPartition>> {
    // Reported because lost commits make the group read records again.
    let _ = directory.coordinator_partitions(OFFSETS_TOPIC);
    let mut damaged = directory.own_partitions(is_read);
    directory.keep_looks();
    damaged.retain(|partition| !directory.findings_before_start(partition, Offset::ZERO).is_empty());
    directory.drop_looks();
    if damaged.is_empty() {
        return Ok(None);
    }
    let StoredGroups { directory, mut groups, .. } = StoredGroups::read(directory)?;
    let group = groups.remove(group).unwrap_or_default();
    let mut foreign = None;
    for partition in damaged {
        let shared = group.share_offsets.get(&partition).and_then(|it| it.as_ref().ok()?.start);
        let from = group.offsets.get(&partition).map(|committed| committed.offset).or(shared);
        let from = Offset(from.unwrap_or(0));
        directory.findings_before_start(&partition, from).into_iter().for_each(|it| directory.report(it));
        // A log that cannot be read has just been reported.
        let log = directory.log(&partition).ok().flatten();
        if log.is_some_and(|log| log.has_foreign_segment(from).unwrap_or(false)) {
            foreign.get_or_insert(partition);
        }
    }
    Ok(foreign)
}

impl StoredGroups {
    /// Replays all partitions of `__consumer_offsets` in this directory.
    pub fn read(directory: Directory) -> anyhow::Result<Self> {
        let mut replay = GroupReplay::default();
        Self::replay(Arc::new(directory), &mut replay)?.complete(&mut replay.shares)
    }

    /// Like [`Self::read`], but applies only the records that were appended since the last call with `earlier`.
    pub(crate) fn read_further(directory: Directory, earlier: &mut GroupReplay) -> anyhow::Result<Self> {
        // After an error, the next call begins again.
        let mut replay = std::mem::take(earlier);
        let stored = Self::replay(Arc::new(directory), &mut replay)?;
        replay.groups.clone_from(&stored.groups);
        let stored = stored.complete(&mut replay.shares)?;
        *earlier = replay;
        Ok(stored)
    }

    /// Takes the groups out of `replay`, and brings them up to date.
    fn replay(directory: Arc<Directory>, replay: &mut GroupReplay) -> anyhow::Result<Self> {
        let partitions = directory.coordinator_partitions(OFFSETS_TOPIC)?;
        if !replay.logs.keys().eq(&partitions) {
            *replay = GroupReplay::default();
        }
        let is_complete =
            directory.partitions_of(OFFSETS_TOPIC).is_none_or(|all| all.len() == partitions.len());
        let mut stored = Self { directory, groups: std::mem::take(&mut replay.groups), is_complete };
        for partition in partitions {
            let (position, pending) = replay.logs.entry(partition.clone()).or_default();
            let replayed = stored
                .read_partition(&partition, position, pending)
                .with_context(|| partition.to_string())?;
            stored.is_complete &= !position.has_damage;
            if replayed == Replayed::Outdated {
                replay.logs.clear();
                return Self::replay(stored.directory, replay);
            }
        }
        Ok(stored)
    }

    /// Adds the offsets that are not in `__consumer_offsets`, and drops the deleted groups.
    fn complete(mut self, replay: &mut ShareReplay) -> anyhow::Result<Self> {
        shares::add(&mut self, replay)?;
        tiered::add(&mut self);
        self.groups.retain(|_, group| !group.is_empty());
        Ok(self)
    }

    fn read_partition(
        &mut self,
        partition: &TopicPartition,
        position: &mut ReplayPosition,
        pending: &mut Pending,
    ) -> anyhow::Result<Replayed> {
        let directory = Arc::clone(&self.directory);
        let Some(log) = directory.log(partition)? else { return Ok(Replayed::ToEnd) };
        let offsets = directory.copied_offsets(partition, &log)?;
        let mut scratch = Scratch::new();
        position.advance(&directory, &log, offsets, |mut bytes| {
            while !bytes.is_empty() {
                let (batch, size) = first_as_batch(&bytes)?;
                bytes = bytes.slice(size..);
                let batch = batch.as_ref();
                let at = batch.header.base_offset;
                let producer = batch.header.producer_id.0;
                let mut records = batch.records(&DecompressionLimits::default(), &mut scratch)?;
                while let Some(record) = records.next() {
                    let record = record.with_context(|| format!("offset {at}"))?;
                    if batch.header.is_control() {
                        let buffered = pending.remove(&producer).unwrap_or_default();
                        let key = record.key.and_then(ControlKey::parse);
                        if key.is_some_and(|key| key.kind == ControlType::Commit) {
                            buffered.into_iter().for_each(|record| self.apply(record));
                        }
                        continue;
                    }
                    let owned = |bytes: Option<&[u8]>| bytes.map(Bytes::copy_from_slice);
                    let key = owned(record.key);
                    let value = owned(record.value);
                    let decoded = GroupRecord::decode(key.as_ref(), value.as_ref());
                    let decoded = decoded.with_context(|| format!("offset {}", record.offset))?;
                    if batch.header.is_transactional() {
                        pending.entry(producer).or_default().push(decoded);
                    } else {
                        self.apply(decoded);
                    }
                }
            }
            Ok(())
        })
    }

    fn apply(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::OffsetCommit(key, value) => {
                let Ok(topic) = TopicName::new(&key.topic) else { return };
                let offsets = &mut self.group(&key.group).offsets;
                let partition = TopicPartition::new(topic, key.partition);
                match value {
                    Some(value) => {
                        let committed = Committed {
                            offset: value.offset,
                            leader_epoch: value.leader_epoch,
                            metadata: value.metadata.to_string(),
                            ..Committed::default()
                        };
                        offsets.insert(partition, committed);
                    }
                    None => {
                        offsets.remove(&partition);
                    }
                }
            }
            GroupRecord::GroupMetadata(key, value) => self.group(&key.group).classic = value,
            GroupRecord::ConsumerGroupMetadata(key, value) => {
                self.group(&key.group_id).epoch = value.map(|value| value.epoch);
            }
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, value) => {
                self.group(&key.group_id).assignment_epoch = value.map(|value| value.assignment_epoch);
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, value) => {
                let members = &mut self.group(&key.group_id).members;
                let Some(value) = value else {
                    members.remove(&*key.member_id);
                    return;
                };
                let member = members.entry(key.member_id.to_string()).or_default();
                member.member = key.member_id.to_string();
                member.instance = value.instance_id.as_ref().map(ToString::to_string);
                member.client = value.client_id.to_string();
                member.host = value.client_host.to_string();
                member.rack = value.rack_id.as_ref().map(ToString::to_string);
                let is_classic = value.classic_member_metadata.is_some();
                member.protocol = Some(if is_classic { "classic" } else { "consumer" });
                member.topics = value.subscribed_topic_names.iter().map(ToString::to_string).collect();
                member.regex =
                    value.subscribed_topic_regex.as_deref().filter(|r| !r.is_empty()).map(str::to_owned);
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value) => {
                let named: BTreeMap<String, Vec<i32>> = value
                    .iter()
                    .flat_map(|value| &value.assigned_partitions)
                    .filter_map(|topic| Some((self.name_of(topic.topic_id)?, topic.partitions.clone())))
                    .collect_map();
                let Some(value) = value else { return };
                let members = &mut self.group(&key.group_id).members;
                if let Some(member) = members.get_mut(&*key.member_id) {
                    member.epoch = Some(value.member_epoch);
                    member.assignment = named;
                }
            }
            record => self.apply_share(record),
        }
    }

    fn apply_share(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::ShareGroupMetadata(key, value) => {
                let group = self.group(&key.group_id);
                group.is_share = value.is_some();
                group.epoch = value.map(|value| value.epoch);
            }
            GroupRecord::ShareGroupTargetAssignmentMetadata(key, value) => {
                self.group(&key.group_id).assignment_epoch = value.map(|value| value.assignment_epoch);
            }
            GroupRecord::ShareGroupMemberMetadata(key, None) => {
                self.group(&key.group_id).members.remove(&*key.member_id);
            }
            GroupRecord::ShareGroupMemberMetadata(key, Some(value)) => {
                let member = self.group(&key.group_id).members.entry(key.member_id.to_string()).or_default();
                member.member = key.member_id.to_string();
                member.client = value.client_id.to_string();
                member.host = value.client_host.to_string();
                member.rack = value.rack_id.as_ref().map(ToString::to_string);
                member.topics = value.subscribed_topic_names.iter().map(ToString::to_string).collect();
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, Some(value)) => {
                let assigned = value.assigned_partitions.into_iter();
                let named = assigned
                    .filter_map(|one| Some((self.name_of(one.topic_id)?, one.partitions)))
                    .collect_map();
                if let Some(member) = self.group(&key.group_id).members.get_mut(&*key.member_id) {
                    member.epoch = Some(value.member_epoch);
                    member.assignment = named;
                }
            }
            GroupRecord::ShareGroupStatePartitionMetadata(key, value) => {
                let topics = value.iter().flat_map(|value| &value.initialized_topics);
                let shared =
                    topics.flat_map(|one| one.partitions.iter().map(|&number| (one.topic_id, number)));
                let group = self.group(&key.group_id);
                group.shared = shared.collect();
                // This is the only record that Kafka writes for a share group created by a reset.
                group.is_share |= value.is_some();
            }
            record => self.apply_streams(record),
        }
    }

    fn apply_streams(&mut self, record: GroupRecord) {
        let name = match &record {
            GroupRecord::StreamsGroupMetadata(key, value) => {
                let group = self.group(&key.group_id);
                group.is_streams = value.is_some();
                group.epoch = value.as_ref().map(|value| value.epoch);
                group.streams.is_ready =
                    value.as_ref().is_some_and(|value| value.validated_topology_epoch >= 0);
                return;
            }
            GroupRecord::StreamsGroupTargetAssignmentMetadata(key, value) => {
                self.group(&key.group_id).assignment_epoch =
                    value.as_ref().map(|value| value.assignment_epoch);
                return;
            }
            GroupRecord::StreamsGroupTopology(key, _) => &key.group_id,
            GroupRecord::StreamsGroupMemberMetadata(key, _) => &key.group_id,
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, _) => &key.group_id,
            _ => return,
        };
        self.group(name).streams.apply(record);
    }

    fn group(&mut self, name: &str) -> &mut StoredGroup {
        self.groups.entry(name.to_owned()).or_default()
    }

    fn name_of(&self, id: Uuid) -> Option<String> {
        let topics = self.directory.image()?.topics();
        topics.iter().find(|topic| topic.id == id).map(|topic| topic.name.to_string())
    }

    pub fn list(&self) -> Vec<GroupListing> {
        let listed = self.groups.iter().map(|(name, group)| GroupListing {
            group: name.clone(),
            kind: group.kind().to_owned(),
            state: group.state().to_owned(),
            protocol_type: match group.kind() {
                "classic" => group.classic.as_ref().map(|c| c.protocol_type.to_string()).unwrap_or_default(),
                kind => kind.to_owned(),
            },
            coordinator: None,
        });
        listed.collect()
    }

    pub fn describe(&self, name: &str) -> Option<GroupView> {
        let group = self.groups.get(name)?;
        let classic = group.classic.as_ref();
        let is_consumer = group.epoch.is_some();
        Some(GroupView {
            group: name.to_owned(),
            kind: group.kind(),
            state: group.state().to_owned(),
            assignor: classic
                .and_then(|classic| classic.protocol.as_ref())
                .map(ToString::to_string)
                .unwrap_or_default(),
            coordinator: None,
            epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            members: if !is_consumer {
                classic.iter().flat_map(|classic| &classic.members).map(classic_member).collect()
            } else if group.is_streams {
                group.streams.members()
            } else {
                group.members.values().cloned().collect()
            },
        })
    }
}

impl StoredGroup {
    /// Whether all of its records were deleted.
    fn is_empty(&self) -> bool {
        !self.is_share
            && self.offsets.is_empty()
            && self.classic.is_none()
            && self.epoch.is_none()
            && !self.is_streams
    }

    fn kind(&self) -> &'static str {
        match self.epoch {
            _ if self.is_streams => "streams",
            _ if self.is_share => "share",
            Some(_) => "consumer",
            None => "classic",
        }
    }

    /// The state that its coordinator would report after loading.
    fn state(&self) -> &'static str {
        let has_members = match self.epoch {
            Some(_) if self.is_streams => self.streams.has_members(),
            Some(_) => !self.members.is_empty(),
            None => self.classic.as_ref().is_some_and(|classic| !classic.members.is_empty()),
        };
        if !has_members {
            "Empty"
        } else if self.is_streams && !self.streams.is_ready {
            "NotReady"
        } else {
            "Stable"
        }
    }
}

fn classic_member(member: &MemberMetadata) -> MemberView {
    let mut view = MemberView {
        member: member.member_id.to_string(),
        instance: member.group_instance_id.as_ref().map(ToString::to_string),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        topics: read_subscribed_topics(member.subscription.clone()).unwrap_or_default(),
        ..Default::default()
    };
    for (topic, partition) in read_assignment(member.assignment.clone()).unwrap_or_default() {
        view.assignment.entry(topic.to_string()).or_default().push(partition);
    }
    view
}
