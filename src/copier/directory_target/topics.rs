//! Brings the catalog's topics in line with the source's. It only adds: what the source has deleted is marked and kept.

use klamm_log_reader::backup as lists;
use klamm_log_reader::backup::Catalog;
use klamm_types::{Collect as _, TopicName, Uuid, random};

use super::Store;
use crate::description::DELETE_RETENTION_MS;
use crate::{CopyError, Description, Notice, PartitionError, SkippedKind, Topic, kafka_default};

impl Store {
    pub(super) fn prepare(&mut self, description: &Description) -> Result<(), CopyError> {
        let is_first_round = self.timing.time_ms == description.time_ms;
        self.set_time(description.time_ms);
        let epochs = description.topics.iter().flat_map(|topic| &topic.leader_epochs);
        self.reserve(0, epochs.copied().max().unwrap_or(0))?;
        for topic in &description.topics {
            self.make_way_for(topic)?;
        }
        let mut catalog = self.catalog.clone();
        self.correct_future_times(&mut catalog);
        note_loss(&mut catalog, description);
        let has_metadata =
            !description.skipped.iter().any(|it| it.kind == SkippedKind::Setting && it.name.is_empty());
        for topic in &description.topics {
            let copy = catalog.topics.entry(topic.name.to_string()).or_insert_with(|| lists::Topic {
                id: topic.id.unwrap_or_else(random::id),
                has_source_id: topic.id.is_some(),
                found_ms: Some(self.now_ms),
                first_new_partition: Some(if self.was_watching(&topic.name) {
                    0
                } else {
                    partition_count(topic)
                }),
                ..lists::Topic::default()
            });
            follow(copy, topic, has_metadata);
            if description.tiered.contains_key(&topic.name) {
                catalog.tiered_topics.insert(topic.name.to_string(), copy.id.to_string());
            } else {
                catalog.tiered_topics.remove(topic.name.as_str());
            }
        }
        for name in self.catalog.tiered_topics.keys().chain(catalog.tiered_topics.keys()) {
            if self.catalog.id_of(name) != catalog.id_of(name) {
                self.groups.forget_topic(name);
            }
        }
        for (name, copy) in catalog.topics.iter_mut().filter(|(_, copy)| copy.superseded.is_none()) {
            if copy.deleted_ms.is_none() && self.is_deleted(name, description) {
                // The copier tells of a topic that vanishes between two of its rounds.
                if is_first_round {
                    self.notices.push(Notice::TopicDeleted { topic: name.clone() });
                }
                copy.deleted_ms = Some(self.now_ms);
            }
        }
        self.update(catalog)
    }

    /// The topics whose names the file system cannot tell from that of another one, each with its error.
    pub(super) fn colliding_topics(&self, description: &Description) -> Vec<(TopicName, PartitionError)> {
        if !self.directory.ignores_case() {
            return Vec::new();
        }
        let mut taken =
            self.catalog.topics.keys().map(|name| (name.to_lowercase(), name.as_str())).collect_map();
        let mut colliding = Vec::new();
        for name in description.topics.iter().map(|topic| &topic.name) {
            let other = *taken.entry(name.as_str().to_lowercase()).or_insert(name.as_str());
            if other != name.as_str() {
                let why = format!(
                    "the backup has topic {other}, and its file system ignores case; use '--exclude {name}', and give that \
                     topic a backup of its own"
                );
                colliding.push((name.clone(), PartitionError::Permanent(why)));
            }
        }
        colliding
    }

    /// Leaves under the topic's name either its own copy or nothing.
    fn make_way_for(&mut self, topic: &Topic) -> Result<(), CopyError> {
        let name = topic.name.as_str();
        match self.catalog.topics.get(name) {
            Some(copy) if is_copy_of(copy, topic) => return Ok(()),
            Some(_) => self.set_aside(name)?,
            None => {}
        }
        // A topic that is restored has its old ID again.
        let earlier =
            self.catalog.topics.iter().find(|(_, copy)| topic.id.is_some() && source_id(copy) == topic.id);
        match earlier.map(|(name, _)| name.clone()) {
            Some(earlier) => self.bring_back(&earlier, name),
            None => Ok(()),
        }
    }

    /// Whether the last run would have copied a topic of this name.
    fn was_watching(&self, name: &TopicName) -> bool {
        self.last_selection.as_ref().is_some_and(|selection| selection.includes(name))
    }

    fn is_deleted(&self, name: &str, description: &Description) -> bool {
        let is_unread = || {
            description
                .skipped
                .iter()
                .any(|it| it.kind == SkippedKind::Topic && [name, ""].contains(&it.name.as_str()))
        };
        description.topic(name).is_none()
            && TopicName::new(name).is_ok_and(|name| self.settings.selection.includes(&name))
            && !is_unread()
    }
}

pub(super) fn source_id(copy: &lists::Topic) -> Option<Uuid> {
    copy.has_source_id.then_some(copy.id).or_else(|| copy.later_source_id.as_ref()?.parse().ok())
}

/// Without IDs, the copier also compares the last batches.
fn is_copy_of(copy: &lists::Topic, topic: &Topic) -> bool {
    copy.superseded.is_none()
        && match source_id(copy).zip(topic.id) {
            Some((copied, id)) => copied == id,
            None => usize::try_from(copy.partitions).is_ok_and(|copied| copied <= topic.partitions.len()),
        }
}

/// Without the source's metadata, even the settings of an internal topic are only the usual ones.
fn follow(copy: &mut lists::Topic, topic: &Topic, has_metadata: bool) {
    let is_new = copy.partitions == 0;
    let has_earlier_settings = !is_new && copy.has_inherited_settings();
    if source_id(copy).is_none() {
        copy.later_source_id = topic.id.map(|id| id.to_string());
    }
    copy.first_new_partition.get_or_insert(copy.partitions);
    copy.partitions = copy.partitions.max(partition_count(topic));
    copy.deleted_ms = None;
    copy.has_unread_settings = topic.settings.is_none();
    if has_earlier_settings && (copy.has_unread_settings || !has_metadata) {
        // A directory that does not describe a topic shows only its own replica.
        copy.replication_factor = copy.replication_factor.max(topic.replication_factor);
    } else {
        copy.replication_factor = topic.replication_factor;
        follow_settings(copy, topic, is_new);
    }
}

fn follow_settings(copy: &mut lists::Topic, topic: &Topic, is_new: bool) {
    let before_ms =
        copy.settings.get(DELETE_RETENTION_MS).map(String::as_str).or(kafka_default(DELETE_RETENTION_MS));
    let before_ms = before_ms.and_then(|value| value.parse().ok()).filter(|_| !is_new);
    let lowest_ms = before_ms.into_iter().chain(copy.earlier_delete_retention_ms).min();
    copy.earlier_delete_retention_ms = lowest_ms.filter(|&ms| ms < topic.delete_retention_ms());
    let was_compacted = copy.was_compacted || copy.is_compacted();
    if !copy.has_unread_settings {
        copy.settings.clear();
        copy.local_settings = topic.local_settings();
    }
    copy.settings.extend(topic.portable_settings());
    copy.was_compacted = was_compacted && !copy.is_compacted();
}

fn partition_count(topic: &Topic) -> i32 {
    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
}

/// Marks the ACLs and quotas that the source has lost. It must precede adding the source's new topics, which hide the loss.
fn note_loss(catalog: &mut Catalog, source: &Description) {
    let topic_ids = catalog.topics.values().filter_map(source_id).collect_set();
    if source.has_lost_all(&topic_ids, &catalog.acls, &catalog.quotas) {
        catalog.lost_acls.clone_from(&catalog.acls);
        catalog.lost_quotas.clone_from(&catalog.quotas);
    }
}
