//! The group epoch and the target assignment of a share group.

use klamm_metadata::Image;

use super::{ShareGroup, records};
use crate::assignor::{Partitions, Subscriber, simple};
use crate::group::metadata_hash;
use crate::step::Step;
use crate::topic_changes::TopicChanges;

impl ShareGroup {
    /// The next heartbeat rechecks the subscribed topics that were created, changed or deleted.
    pub(crate) fn on_topic_changes(&mut self, step: &mut Step<'_>, changes: &TopicChanges) {
        self.metadata_is_stale |= changes.changed.iter().any(|topic| self.is_subscribed_to(topic));
        if !changes.gone.is_empty() {
            self.forget_deleted_topics(step);
        }
    }

    pub(super) fn forget_deleted_topics(&mut self, step: &mut Step<'_>) {
        let image = step.image;
        self.update_partition_metadata(step, |partition_metadata| partition_metadata.forget_deleted(image));
    }

    /// Whether the topics changed since the last epoch bump. A log written by Kafka may also have initialized
    /// partitions for which the epoch was not bumped yet.
    pub(super) fn needs_epoch_bump(&self, image: &Image) -> bool {
        let targeted: Partitions = self.targets.values().flat_map(Partitions::flat).collect();
        let mut topics = self.topic_names().filter_map(|name| image.topic(name));
        let is_left_out = topics
            .any(|topic| targeted.of(topic.id).len() != self.partition_metadata.initialized_count(topic.id));
        is_left_out && self.assignment_epoch == self.group_epoch
            || metadata_hash::of_group(self.topic_names(), image) != self.metadata_hash
    }

    pub(super) fn bump_epoch(&mut self, step: &mut Step<'_>) {
        let epoch = self.group_epoch.max(self.used_epoch).saturating_add(1);
        let hash = metadata_hash::of_group(self.topic_names(), step.image);
        self.write(step, records::epoch(&self.id, Some((epoch, hash)), self.is_mirrored));
        if self.members.is_empty() {
            // No timestamp, so that the next member does not wait for the assignment interval.
            self.write(step, records::target_epoch(&self.id, Some((epoch, 0))));
        }
    }

    /// Computes and writes the target assignment.
    pub(super) fn assign(&mut self, step: &mut Step<'_>) {
        let nothing = Partitions::default();
        let subscribers = self.members.iter().map(|(id, member)| Subscriber {
            instance_id: None,
            topics: member
                .metadata
                .topics
                .iter()
                .filter_map(|name| Some(step.image.topic(name)?.id))
                .collect(),
            assigned: self.targets.get(id).unwrap_or(&nothing),
        });
        let targets = simple::assign(&subscribers.collect::<Vec<_>>(), &self.initialized());
        let changed =
            self.members.keys().zip(&targets).filter(|(id, target)| self.targets.get(*id) != Some(target));
        let changed: Vec<_> =
            changed.map(|(id, target)| records::target(&self.id, id, Some(target))).collect();
        for record in changed {
            self.write(step, record);
        }
        self.write(step, records::target_epoch(&self.id, Some((self.group_epoch, step.now.wall_ms))));
    }
}
