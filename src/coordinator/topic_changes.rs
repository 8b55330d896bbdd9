//! The topic changes between two metadata images, by name.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_metadata::{Image, Topic};
use klamm_protocol::Str;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicChanges {
    /// Created, deleted, recreated, or given more partitions.
    pub changed: Vec<Str>,
    /// Deleted, including those recreated under the same name.
    pub gone: BTreeSet<Str>,
}

impl TopicChanges {
    pub fn between(before: &Image, after: &Image) -> Self {
        let is_same = |topic: &Arc<Topic>, twin: &Arc<Topic>| {
            Arc::ptr_eq(twin, topic) || twin.id == topic.id && twin.partitions.len() == topic.partitions.len()
        };
        let name = |topic: &Arc<Topic>| Str::from(topic.name.as_str());
        let gone: BTreeSet<Str> =
            before.topics().iter().filter(|topic| after.topic_by_id(topic.id).is_none()).map(name).collect();
        let differs =
            |topic: &&Arc<Topic>| before.topic(topic.name.as_str()).is_none_or(|twin| !is_same(topic, twin));
        let mut changed: BTreeSet<Str> = after.topics().iter().filter(differs).map(name).collect();
        changed.extend(gone.iter().cloned());
        Self { changed: changed.into_iter().collect(), gone }
    }

    pub fn is_empty(&self) -> bool {
        self.changed.is_empty()
    }
}
