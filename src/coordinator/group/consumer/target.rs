//! Computes the target assignment and turns it into records.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use klamm_protocol::Str;
use klamm_types::Uuid;

use super::{ConsumerGroup, records};
use crate::assignor::{Assignor, AssignorError, GroupSpec, Partitions, Subscriber};
use crate::group::heartbeats::until_next_target_ms;
use crate::records::GroupRecord;
use crate::step::Step;

/// Topic names and a pattern.
type Subscription<'a> = (&'a [Str], Option<&'a Str>);

impl ConsumerGroup {
    /// Whether the group epoch is ahead of the target assignment and the assignment interval has passed.
    pub(super) fn target_is_due(&self, step: &Step<'_>) -> bool {
        self.assignment_epoch < self.group_epoch
            && until_next_target_ms(step, self.settings(step), self.assignment_timestamp_ms) == 0
    }

    /// The records of a new target assignment.
    pub(super) fn next_target(&self, step: &Step<'_>) -> Result<Vec<GroupRecord>, AssignorError> {
        let assigned = self.assignor(step).assign(&self.spec(step))?;
        let mut next = Vec::new();
        let nothing = Partitions::default();
        for id in self.members.keys() {
            let partitions = assigned.get(id.as_str()).unwrap_or(&nothing);
            if self.target(id) != Some(partitions) {
                next.push(records::target(&self.id, id, partitions));
            }
        }
        next.push(records::target_epoch(&self.id, self.group_epoch, step.now.wall_ms));
        Ok(next)
    }

    /// The assignor that most members prefer, else the first configured one that is no Java class.
    pub(super) fn assignor(&self, step: &Step<'_>) -> Assignor {
        let configured =
            || step.settings.consumer_assignors.iter().find_map(|name| Assignor::from_name(name));
        let preferred = self.preferred_assignor().and_then(|name| Assignor::from_name(name));
        preferred.or_else(configured).unwrap_or(Assignor::Uniform)
    }

    fn spec<'a>(&'a self, step: &Step<'_>) -> GroupSpec<'a> {
        let mut spec = GroupSpec { homogeneous: self.is_homogeneous(), ..GroupSpec::default() };
        // Most members share a subscription, so each is resolved once.
        let mut topics_by_subscription: HashMap<Subscription<'a>, Rc<[Uuid]>> = HashMap::new();
        for (id, member) in &self.members {
            let subscription = (&*member.topics, member.pattern());
            let topics = topics_by_subscription.entry(subscription).or_insert_with(|| {
                let topics: BTreeSet<Uuid> = self.topics_of(member, step.image);
                for topic in topics.iter().filter_map(|topic| step.image.topic_by_id(*topic)) {
                    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                    spec.partition_counts.insert(topic.id, count);
                }
                topics.into_iter().collect()
            });
            let subscriber = Subscriber {
                instance_id: member.instance_id.as_deref(),
                topics: Rc::clone(topics),
                assigned: self.target(id).unwrap_or(&NOTHING),
            };
            spec.members.insert(id.as_str(), subscriber);
        }
        spec
    }
}

/// For members without a target.
static NOTHING: std::sync::LazyLock<Partitions> = std::sync::LazyLock::new(Partitions::default);
