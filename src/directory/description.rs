//! The settings, groups, ACLs and quotas of a log directory, in the form in which the copier takes them.

use std::collections::BTreeMap;

use klamm_config::InternalTopic;
use klamm_copier::cluster_target::settings::Settings;
use klamm_copier::directory_source::{StoredLog, StoredTopic};
use klamm_copier::{Acl, Group, GroupKind, GroupOffset, Quota, Topic, acl_of, kafka_default};
use klamm_metadata::{ConfigResource, ConfigResourceType, Image};
use klamm_types::{Collect as _, Order as _, TopicName, TopicPartition, Uuid};

use crate::groups::{StoredGroup, StoredGroups};
use crate::reader::Directory;
use crate::topic_defaults::{are_known, broker_config_for_copy};

const RETENTION_MS: &str = "retention.ms";

pub(crate) fn described(
    directory: &Directory,
    name: &TopicName,
    id: Option<Uuid>,
    logs: Vec<StoredLog>,
) -> StoredTopic {
    StoredTopic {
        topic: topic(directory, name, id, logs.len()),
        source_name: name.clone(),
        logs,
        groups: Vec::new(),
        offsets_before_start: BTreeMap::new(),
        gaps: Vec::new(),
        replaced_after_run: None,
    }
}

/// A topic as the directory's metadata describes it, without bounds.
pub(crate) fn topic(directory: &Directory, name: &TopicName, id: Option<Uuid>, partitions: usize) -> Topic {
    let image = directory.intact_image().filter(|image| image.topic(name.as_str()).is_some());
    let own = image.map(|image| settings_of(image, &ConfigResource::topic(name.as_str())));
    // Schemas and positions work only with their usual settings.
    let usual = || Some(InternalTopic::named(name.as_str())?.fixed_settings().into_iter().collect_map());
    let registered = |number| directory.registration(&TopicPartition::new(name.clone(), number));
    let registrations: Vec<_> = (0..).take(partitions).map(registered).collect();
    let replicas = registrations.iter().flatten().map(|it| it.replicas.len()).min();
    let inherited =
        image.map(|image| directory.inherited_settings.get_or_init(|| inherited_settings(directory, image)));
    Topic {
        name: name.clone(),
        id,
        replication_factor: replicas.and_then(|count| i16::try_from(count).ok()).unwrap_or(1),
        partitions: vec![None; partitions],
        leader_epochs: registrations.iter().map(|it| it.map_or(-1, |it| it.leader_epoch)).collect(),
        settings: own.or_else(usual),
        inherited_settings: inherited.cloned().unwrap_or_default(),
        mirrored_ends: BTreeMap::new(),
    }
}

/// Whether the topic keeps its records only because its retention is not known.
pub(crate) fn has_unknown_retention(directory: &Directory, topic: &Topic) -> bool {
    let Some(own) = &topic.settings else { return true };
    !own.contains_key(RETENTION_MS)
        && !topic.is_compacted()
        && topic.setting(RETENTION_MS) == Some("-1")
        && directory
            .image()
            .is_some_and(|image| !are_known(&*directory.location().disk(), directory.path(), image))
}

fn settings_of(image: &Image, resource: &ConfigResource) -> Settings {
    image.configs(resource).iter().map(|(key, value)| (key.clone(), value.clone())).collect_map()
}

/// The directory's topic defaults, where they are not Kafka's.
fn inherited_settings(directory: &Directory, image: &Image) -> Settings {
    let described =
        broker_config_for_copy(directory.location(), image).describe_topic(&Default::default(), 1);
    let values = described.into_iter().filter_map(|config| Some((config.name, config.value?)));
    values.filter(|(key, value)| kafka_default(key).is_some_and(|default| default != value)).collect_map()
}

/// Those that have offsets or settings.
pub(crate) fn groups_of(stored: &StoredGroups) -> Vec<Group> {
    let mut groups: BTreeMap<&str, Group> =
        stored.groups.iter().map(|(name, group)| (name.as_str(), group_of(name, group))).collect_map();
    if let Some(image) = stored.directory.image() {
        for resource in image.config_resources().filter(|it| it.type_id == ConfigResourceType::Group.id()) {
            let idle = || Group { name: resource.name.clone(), ..Group::default() };
            groups.entry(&resource.name).or_insert_with(idle).settings = settings_of(image, resource);
        }
    }
    groups.into_values().filter(|group| !group.offsets.is_empty() || !group.settings.is_empty()).collect()
}

fn group_of(name: &str, stored: &StoredGroup) -> Group {
    let offset = |partition: &TopicPartition, offset| GroupOffset {
        topic: partition.topic.clone(),
        partition: partition.partition,
        offset,
        leader_epoch: None,
        metadata: String::new(),
        is_mirrored: false,
    };
    let committed = stored.offsets.iter().map(|(partition, committed)| GroupOffset {
        leader_epoch: Some(committed.leader_epoch).filter(|epoch| *epoch >= 0),
        metadata: committed.metadata.clone(),
        ..offset(partition, committed.offset)
    });
    let starts = stored.share_offsets.iter().filter_map(|(at, it)| Some(offset(at, it.ok()?.start?)));
    let kind = if stored.share_offsets.is_empty() { GroupKind::Consumer } else { GroupKind::Share };
    Group {
        name: name.to_owned(),
        kind,
        offsets: committed.chain(starts).collect(),
        settings: BTreeMap::new(),
    }
}

pub(crate) fn access_of(image: &Image) -> (Vec<Acl>, Vec<Quota>) {
    let mut acls: Vec<Acl> = image.acls().iter().map(|(_, acl)| acl_of(acl.into())).collect();
    acls.order();
    let quotas = image.client_quotas().iter();
    let quotas = quotas.map(|(entity, values)| Quota {
        entity: entity.iter().cloned().collect_map(),
        values: values.clone(),
    });
    (acls, quotas.collect())
}
