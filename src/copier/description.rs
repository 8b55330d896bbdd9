//! What a source holds besides its records.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use klamm_bucket::RemoteLog;
use klamm_client::admin::AclBinding;
use klamm_config::{CLEANUP_POLICY, CleanupPolicy};
pub use klamm_log_reader::backup::{Acl, Quota};
use klamm_types::{Collect as _, TopicName, TopicPartition, Uuid};
use serde::Serialize;

/// The selected part of a source. Groups are read before end offsets, so no group is ahead of its partition.
#[derive(Debug, Clone, Default)]
pub struct Description {
    pub cluster_id: Option<String>,
    /// When the reading began. Every record that was acknowledged by then is below its partition's end.
    pub time_ms: i64,
    /// Sorted by name.
    pub topics: Vec<Topic>,
    /// Sorted by name. Only groups with settings, or with offsets in `topics`, and only those offsets.
    pub groups: Vec<Group>,
    /// Those of `topics` that are being uploaded to a tier beside the target, with the partitions that continue their logs there.
    pub tiered: BTreeMap<TopicName, BTreeMap<i32, Uploaded>>,
    /// The partitions that have lost records, or may have. Read only for a backup: if that expires no records, only for the
    /// topics that have deleted some.
    pub losses: BTreeMap<TopicPartition, SourceLoss>,
    /// `None` if they could not be read. Empty if the source has no authorizer.
    pub acls: Option<Vec<Acl>>,
    /// `None` if they could not be read.
    pub quotas: Option<Vec<Quota>>,
    /// What could not be read.
    pub skipped: Vec<SkippedItem>,
}

impl Description {
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        let at = self.topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok()?;
        self.topics.get(at)
    }

    /// The offset up to which the source has deleted records on purpose; `None` if that is unknown.
    pub(crate) fn deleted_to(&self, partition: &TopicPartition) -> Option<i64> {
        let start = self.bounds(partition)?.start;
        match self.losses.get(partition) {
            None => Some(start),
            Some(SourceLoss::From(offset)) => Some(start.min(*offset)),
            Some(SourceLoss::Unknown) => None,
        }
    }

    pub fn bounds(&self, partition: &TopicPartition) -> Option<Bounds> {
        let topic = self.topic(partition.topic.as_str())?;
        *topic.partitions.get(usize::try_from(partition.partition).ok()?)?
    }

    pub(crate) fn without_topics(&self, is_left_out: impl Fn(&TopicName) -> bool) -> Cow<'_, Self> {
        let mut rest = Cow::Borrowed(self);
        if self.topics.iter().any(|topic| is_left_out(&topic.name)) {
            rest.to_mut().topics.retain(|topic| !is_left_out(&topic.name));
        }
        rest
    }

    /// Whether the source has lost these ACLs and quotas together with these topics, as a cluster that has started again
    /// without its disks. That is no revocation.
    pub(crate) fn has_lost_all<'a>(
        &self,
        topic_ids: &BTreeSet<Uuid>,
        acls: impl IntoIterator<Item = &'a Acl>,
        quotas: &[Quota],
    ) -> bool {
        if topic_ids.is_empty() || self.topics.iter().filter_map(|it| it.id).any(|id| topic_ids.contains(&id))
        {
            return false;
        }
        let acls = BTreeSet::from_iter(acls);
        let entities = quotas.iter().map(|quota| &quota.entity).collect_set();
        let is_any_read =
            (self.acls.is_some() && !acls.is_empty()) || (self.quotas.is_some() && !quotas.is_empty());
        is_any_read
            && !self.acls.iter().flatten().any(|acl| acls.contains(acl))
            && !self.quotas.iter().flatten().any(|quota| entities.contains(&quota.entity))
    }
}

/// Records that a source lacks although it has not deleted them, and whose loss nobody has accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceLoss {
    /// The first lost offset.
    From(i64),
    /// The source has not answered, or lacks the files that would tell.
    Unknown,
}

/// A partition's log in the tier.
#[derive(Debug, Clone)]
pub struct Uploaded {
    pub log: RemoteLog,
    /// Its end, or the first offset of a transaction that is open there. A log from here on can tell that transaction's outcome.
    pub seam: i64,
}

/// The client and a backup's catalog each have a type for an ACL, since neither crate depends on the other.
pub fn acl_of(binding: AclBinding) -> Acl {
    let AclBinding {
        resource_type,
        resource_name,
        pattern_type,
        principal,
        host,
        operation,
        permission_type,
    } = binding;
    Acl { resource_type, resource_name, pattern_type, principal, host, operation, permission_type }
}

pub(crate) fn binding_of(acl: Acl) -> AclBinding {
    let Acl { resource_type, resource_name, pattern_type, principal, host, operation, permission_type } = acl;
    AclBinding { resource_type, resource_name, pattern_type, principal, host, operation, permission_type }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    pub name: TopicName,
    /// `None` before Kafka 2.8. The target then draws an ID and remembers it.
    pub id: Option<Uuid>,
    pub replication_factor: i16,
    /// By partition number. `None` while a partition has no leader.
    pub partitions: Vec<Option<Bounds>>,
    /// The partitions' current leader epochs, or -1. Clients of the source may remember them, so a copy that takes over
    /// needs higher ones.
    pub leader_epochs: Vec<i32>,
    /// The topic's own settings. `None` if they could not be read; a copy then deletes and compacts nothing.
    pub settings: Option<BTreeMap<String, String>>,
    /// Those of [`KAFKA_DEFAULTS`] that the topic takes from its brokers' configuration instead.
    pub inherited_settings: BTreeMap<String, String>,
    /// By partition, the offset up to which the source has its records from another cluster.
    pub mirrored_ends: BTreeMap<i32, i64>,
}

/// The settings that decide which records are kept or accepted, with Kafka's defaults. A copy would keep or accept other
/// records if it took them from its own brokers.
pub const KAFKA_DEFAULTS: [(&str, &str); 8] = [
    (CLEANUP_POLICY, "delete"),
    ("delete.retention.ms", "86400000"),
    ("max.compaction.lag.ms", "9223372036854775807"),
    ("max.message.bytes", "1048588"),
    ("message.timestamp.type", "CreateTime"),
    ("min.compaction.lag.ms", "0"),
    ("retention.bytes", "-1"),
    ("retention.ms", "604800000"),
];

pub(crate) const DELETE_RETENTION_MS: &str = "delete.retention.ms";

/// With these settings, a topic deletes and compacts nothing.
const KEEPING_EVERYTHING: [(&str, &str); 3] =
    [(CLEANUP_POLICY, "delete"), ("retention.bytes", "-1"), ("retention.ms", "-1")];

pub fn kafka_default(key: &str) -> Option<&'static str> {
    KAFKA_DEFAULTS.iter().find(|(name, _)| *name == key).map(|(_, value)| *value)
}

/// These settings name replicas, which a copy places anew.
const THROTTLES: [&str; 2] =
    ["follower.replication.throttled.replicas", "leader.replication.throttled.replicas"];
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

impl Topic {
    pub fn topic_partitions(&self) -> impl Iterator<Item = (TopicPartition, Option<Bounds>)> {
        (0..)
            .zip(&self.partitions)
            .map(|(number, bounds)| (TopicPartition::new(self.name.clone(), number), *bounds))
    }

    /// The effective value of one of [`KAFKA_DEFAULTS`].
    pub fn setting(&self, key: &str) -> Option<&str> {
        let own = self.settings.as_ref().and_then(|settings| settings.get(key));
        own.or_else(|| self.inherited_settings.get(key)).map(String::as_str).or_else(|| kafka_default(key))
    }

    /// False if its settings could not be read.
    pub fn is_compacted(&self) -> bool {
        self.setting(CLEANUP_POLICY).is_some_and(|value| CleanupPolicy::parse(value).compact)
    }

    /// Gives it the settings with which it deletes and compacts nothing.
    pub fn keep_everything(&mut self) {
        let settings = KEEPING_EVERYTHING.map(|(key, value)| (key.to_owned(), value.to_owned()));
        self.settings.get_or_insert_default().extend(settings);
    }

    /// For how long the source keeps tombstones and markers. If that cannot be read, it may be no time at all.
    pub fn delete_retention_ms(&self) -> i64 {
        let known = self.setting(DELETE_RETENTION_MS).filter(|_| self.settings.is_some());
        known.and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    /// The settings that make a topic behave like this one in a cluster with Kafka's defaults.
    pub fn portable_settings(&self) -> BTreeMap<String, String> {
        let Some(own) = &self.settings else {
            return KEEPING_EVERYTHING.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        };
        let all = self.inherited_settings.iter().chain(own);
        all.filter(|(key, _)| is_portable(key)).map(|(key, value)| (key.clone(), value.clone())).collect_map()
    }

    /// Those of its own settings that depend on its cluster's replicas or tier, without throttles.
    pub fn local_settings(&self) -> BTreeMap<String, String> {
        let mut own = self.settings.clone().unwrap_or_default();
        own.retain(|key, _| is_local(key));
        own
    }
}

pub(crate) fn is_portable(key: &str) -> bool {
    !is_local(key) && !THROTTLES.contains(&key)
}

fn is_local(key: &str) -> bool {
    [MIN_INSYNC_REPLICAS, "unclean.leader.election.enable"].contains(&key) || is_of_tier(key)
}

pub fn is_of_tier(key: &str) -> bool {
    ["remote.", "local.retention."].iter().any(|prefix| key.starts_with(prefix))
}

/// The offsets of a partition that can be read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Bounds {
    /// The log start offset.
    pub start: i64,
    /// The high watermark, or the offset at which a restore ends.
    pub end: i64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Group {
    pub name: String,
    pub kind: GroupKind,
    /// Sorted by topic and partition.
    pub offsets: Vec<GroupOffset>,
    /// The group's own settings, such as `share.auto.offset.reset`.
    pub settings: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum GroupKind {
    /// With the classic or the consumer protocol, or without members.
    #[default]
    Consumer,
    /// Its offsets are committed like a consumer group's.
    Streams,
    /// Its offsets are share-partition start offsets.
    Share,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupOffset {
    pub topic: TopicName,
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: Option<i32>,
    pub metadata: String,
    /// Whether a mirror has written it. Known only of consumer and streams groups in a klamm cluster.
    pub is_mirrored: bool,
}

impl GroupOffset {
    pub fn topic_partition(&self) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), self.partition)
    }
}

/// Something that could not be read from the source or applied to the target.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct SkippedItem {
    pub kind: SkippedKind,
    /// Empty if all of this kind are meant.
    pub name: String,
    pub reason: String,
    /// Whether the command fails because of it. What no client can read, such as a password, is only listed.
    pub is_failure: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SkippedKind {
    Topic,
    Setting,
    /// All settings of a topic.
    TopicSettings,
    Group,
    GroupSettings,
    Acl,
    Quota,
    User,
    /// Topics that the source does not list to this client.
    HiddenTopics,
    /// The source has nothing to copy.
    NoTopics,
    /// A defect that a backup has in its catalog.
    Defect,
    /// An ACL or a quota that only the target has, and that the source may have removed.
    Removal,
    /// Records that were left to a tier which does not have them, or that a restore has not yet written into the source.
    Records,
}

impl SkippedItem {
    pub fn warning(kind: SkippedKind, name: impl fmt::Display, reason: impl fmt::Display) -> Self {
        Self { kind, name: name.to_string(), reason: reason.to_string(), is_failure: false }
    }

    pub fn failure(kind: SkippedKind, name: impl fmt::Display, reason: impl fmt::Display) -> Self {
        Self { is_failure: true, ..Self::warning(kind, name, reason) }
    }

    /// Whether every run reports it, and nothing is wrong.
    pub fn is_routine(&self) -> bool {
        self.kind == SkippedKind::User && !self.name.is_empty()
    }

    /// `items`, with one for all users.
    pub fn condensed(items: &[Self]) -> Vec<Self> {
        let (users, mut others): (Vec<_>, Vec<_>) = items.iter().cloned().partition(Self::is_routine);
        let names: Vec<&str> = users.iter().map(|user| user.name.as_str()).collect();
        others.extend(users.first().map(|first| Self { name: names.join(", "), ..first.clone() }));
        others
    }

    /// Whether it says that brokers list only the groups that the client may describe.
    pub fn is_of_hidden_groups(&self) -> bool {
        self.kind == SkippedKind::Group && self.name.is_empty() && !self.is_failure
    }
}

impl fmt::Display for SkippedItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = match self.kind {
            SkippedKind::Topic => "topic",
            SkippedKind::Setting => "setting",
            SkippedKind::Group if self.is_of_hidden_groups() => {
                return write!(f, "groups may be missing: {}", self.reason);
            }
            SkippedKind::Removal => return write!(f, "{}: {}", self.name, self.reason),
            SkippedKind::Group => "group",
            SkippedKind::GroupSettings => "group setting",
            SkippedKind::TopicSettings => {
                return write!(f, "the settings of topic {} are not copied: {}", self.name, self.reason);
            }
            SkippedKind::Acl => "ACL",
            SkippedKind::Quota => "quota",
            SkippedKind::User if self.name.contains(", ") => {
                return write!(f, "users {} are not copied: {}", self.name, self.reason);
            }
            SkippedKind::User => "user",
            SkippedKind::HiddenTopics => return write!(f, "topics may be missing: {}", self.reason),
            SkippedKind::NoTopics => return write!(f, "no topic is copied: {}", self.reason),
            SkippedKind::Records => return write!(f, "{} is incomplete: {}", self.name, self.reason),
            SkippedKind::Defect => return f.write_str(&self.reason),
        };
        match self.name.as_str() {
            "" => write!(f, "{noun}s are not copied: {}", self.reason),
            name => write!(f, "{noun} {name} is not copied: {}", self.reason),
        }
    }
}
