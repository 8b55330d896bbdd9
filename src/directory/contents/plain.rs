//! The topics and groups of a broker's log directory, according to its metadata log and its coordinators' topics.

use std::collections::BTreeMap;

use anyhow::{Context as _, anyhow};
use klamm_copier::cluster_target::settings::Settings;
use klamm_copier::directory_source::{StoredLog, StoredTopic};
use klamm_copier::{Group, GroupKind, GroupOffset, Quota, Topic, acl_of, kafka_default};
use klamm_log_reader::DirectoryReader;
use klamm_log_reader::backup::Backup;
use klamm_metadata::{ConfigResource, ConfigResourceType, Image};
use klamm_types::{TopicName, TopicPartition, Uuid};

use super::{Choice, Contents, groups_by_topic, tiered};
use crate::groups::{StoredGroup, StoredGroups};
use crate::reader::Directory;
use crate::topic_defaults::broker_config;
use crate::topics::TopicView;

/// `backup` is given if the directory was one before a broker served it.
pub(super) fn read(
    directory: Directory,
    backup: Option<&Backup>,
    choice: Choice<'_>,
) -> anyhow::Result<Contents> {
    // Groups are read first, so that none is ahead of its partition if a broker is running.
    let stored = StoredGroups::read(directory)?;
    let directory = &*stored.directory;
    let (all_groups, idle_groups) =
        groups_of(&stored).into_iter().partition::<Vec<_>, _>(|group| !group.offsets.is_empty());
    let mut groups = groups_by_topic(all_groups.clone());
    let (disk, tier) = (directory.location().disk(), directory.location().tier());
    let meta = DirectoryReader::open(disk.clone(), directory.path())?.meta_properties()?;
    let tier_owner = tier.and_then(|tier| Some(tier.owner.clone().ok()?.cluster_id));
    let mut contents = Contents {
        cluster_id: meta.and_then(|meta| meta.cluster_id).or(tier_owner),
        idle_groups,
        all_groups,
        ..Contents::default()
    };
    match directory.image() {
        Some(image) => add_access(&mut contents, image),
        None => contents.warnings.push(
            "the directory has no metadata log, so it has no settings, ACLs or quotas, and may lack partitions".to_owned(),
        ),
    }
    if tier.is_some() && directory.location().backup_damage().is_none() {
        contents.warnings.push(
            "the prefix has a tier but no backup, so it has no other topics, groups, schemas or ACLs"
                .to_owned(),
        );
    }
    if backup.is_some() && !klamm_storage::backup::is_complete(&*disk, directory.path()) {
        let defect =
            "the directory was a backup whose last run did not finish, so it may lack records and groups";
        contents.defects.push(defect.to_owned());
    }
    if directory.image().is_some_and(|image| image.brokers().iter().count() > 1) {
        let warning = "the directory is one of several brokers': it has only the groups whose offsets it replicates, and \
            records up to its last checkpoint of the high watermarks";
        contents.warnings.push(warning.to_owned());
    }
    for view in directory.topics()? {
        let name = TopicName::new(&view.topic)?;
        if let Some(topic) = directory.tiered_topic(&name) {
            let stored = tiered::choose(directory, topic, choice, &mut contents)?;
            contents.topics.extend(stored);
            continue;
        }
        let listed = backup.and_then(|backup| backup.catalog.topics.get(&view.topic));
        let is_superseded = listed.is_some_and(|listed| listed.superseded.is_some());
        if choice.selection.includes(&name) && (!is_superseded || choice.is_named(&name)) {
            let mut topic = topic_of(directory, &name, &view)?;
            topic.groups = groups.remove(&name).unwrap_or_default();
            topic.topic.replication_factor =
                listed.map_or(topic.topic.replication_factor, |it| it.replication_factor);
            topic.cut(choice.until_ms_of(&name))?;
            note_remote(directory, &topic, &mut contents);
            let defects = listed.into_iter().flat_map(|listed| &listed.defects);
            contents
                .defects
                .extend(defects.map(|defect| format!("in the backup, {}", defect.describe(&view.topic))));
            contents.topics.push(topic);
        }
    }
    Ok(contents)
}

/// Says what a topic lacks whose tier cannot be read.
fn note_remote(directory: &Directory, stored: &StoredTopic, contents: &mut Contents) {
    let name = stored.name();
    for (_, log) in stored.partitions() {
        if log.parts().map(|(reader, _)| reader.remote_offsets()).any(|it| it.is_ok_and(|it| !it.is_empty()))
        {
            let text = format!("the records of topic {name} that are only in remote storage are left out");
            // klamm's own tier may be within reach next time.
            let is_own = directory.named_tier().map_or(true, |tier| tier.is_some());
            (if is_own { &mut contents.defects } else { &mut contents.warnings }).push(text);
            break;
        }
    }
}

fn topic_of(directory: &Directory, name: &TopicName, view: &TopicView) -> anyhow::Result<StoredTopic> {
    let id: Option<Uuid> = view.id.as_deref().map(str::parse).transpose()?;
    let count = view.partitions.last().map_or(0, |last| last.partition + 1);
    let log = |number| {
        let partition = TopicPartition::new(name.clone(), number);
        let reader = directory.log(&partition)?.ok_or_else(|| {
            let dir = directory.path().display();
            anyhow!("{dir} does not have {partition}; restore from a backup of the cluster, or use '--exclude {name}'")
        })?;
        let end = directory.end_offset(&partition, &reader).with_context(|| partition.to_string())?;
        let offsets = reader.log_start_offset()?..end;
        Ok(StoredLog::whole(id.unwrap_or_default(), reader, offsets))
    };
    let mut stored = described(directory, name, id, (0..count).map(log).collect::<anyhow::Result<_>>()?);
    stored.topic.replication_factor = i16::try_from(view.replication_factor())?;
    stored.topic.leader_epochs = view.partitions.iter().map(|it| it.leader_epoch.unwrap_or(-1)).collect();
    Ok(stored)
}

/// A topic with the settings in the directory's metadata, and one replica.
pub(super) fn described(
    directory: &Directory,
    name: &TopicName,
    id: Option<Uuid>,
    logs: Vec<StoredLog>,
) -> StoredTopic {
    let own = directory.image().map(|image| settings_of(image, &ConfigResource::topic(name.as_str())));
    StoredTopic {
        topic: Topic {
            name: name.clone(),
            id,
            replication_factor: 1,
            partitions: Vec::new(),
            leader_epochs: Vec::new(),
            settings: Some(own.unwrap_or_default()),
            inherited_settings: inherited_settings(directory),
            mirrored_ends: BTreeMap::new(),
        },
        source_name: name.clone(),
        logs,
        groups: Vec::new(),
        gaps: Vec::new(),
        replaced_after_run: None,
    }
}

fn settings_of(image: &Image, resource: &ConfigResource) -> Settings {
    image.configs(resource).iter().map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// The directory's topic defaults, where they are not Kafka's.
fn inherited_settings(directory: &Directory) -> Settings {
    let Some(image) = directory.image() else { return Settings::new() };
    let described = broker_config(&*directory.location().disk(), directory.path(), image, None)
        .describe_topic(&Default::default());
    let values = described.into_iter().filter_map(|config| Some((config.name, config.value?)));
    values.filter(|(key, value)| kafka_default(key).is_some_and(|default| default != value)).collect()
}

/// Those that have offsets or settings.
fn groups_of(stored: &StoredGroups) -> Vec<Group> {
    let mut groups: BTreeMap<&str, Group> =
        stored.groups.iter().map(|(name, group)| (name.as_str(), group_of(name, group))).collect();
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

fn add_access(contents: &mut Contents, image: &Image) {
    contents.acls.extend(image.acls().iter().map(|(_, acl)| acl_of(acl.into())));
    let quotas = image.client_quotas().iter();
    contents.quotas.extend(
        quotas.map(|(entity, values)| Quota {
            entity: entity.iter().cloned().collect(),
            values: values.clone(),
        }),
    );
}
