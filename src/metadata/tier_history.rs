//! What this metadata log can prove about a tier: which brokers' processes it has seen, and for which topics tiering has ended.
//!
//! Both follow from Kafka's own records, and a snapshot keeps them in a tagged field. Losing an entry, to the limit or to a
//! snapshot of another program, only leaves objects in the bucket.

use std::sync::Arc;

use klamm_protocol::messages::tier_history_state::{TierEnding, TierHistoryState};
use klamm_protocol::{Decoder, UnknownTags, decode_whole, encode_to_bytes};
use klamm_types::Uuid;

use super::cluster::BrokerRegistration;
use super::image::Image;
use super::programs::TIER_FEATURE;
use super::topics::Topic;

/// Far above Kafka's own tags, which count from 0.
const TAG: u32 = 32_001;
/// Of each list. Together they then take 460 kB in a snapshot.
const ENTRIES_MAX: usize = 10_000;

/// What the metadata says of the topic that a folder of the tier belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TierUse {
    Tiered,
    /// The topic exists, and its tiering was turned off.
    TurnedOff,
    Deleted,
    /// The topic was never tiered in this metadata log, as far as that is known.
    Unknown,
}

impl Image {
    /// Takes it from a snapshot's record, if that has it.
    pub(super) fn read_tier_history(&mut self, tags: &UnknownTags) {
        if let Some((_, bytes)) = tags.iter().find(|(tag, _)| *tag == TAG)
            && let Ok(history) = decode_whole(&mut Decoder::new(bytes.to_vec().into()), 0)
        {
            self.tier_history = Arc::new(history);
        }
    }

    /// Empty for a cluster that has never had a tier, so that its snapshots are Kafka's.
    pub(super) fn tier_history_tags(&self) -> UnknownTags {
        let mut tags = UnknownTags::default();
        if *self.tier_history != TierHistoryState::default()
            && let Ok(bytes) = encode_to_bytes(&*self.tier_history, 0)
        {
            tags.push(TAG, bytes);
        }
        tags
    }

    pub(super) fn note_incarnation(&mut self, broker: &BrokerRegistration) {
        if broker.features.contains_key(TIER_FEATURE)
            && !self.tier_history.incarnations.contains(&broker.incarnation_id)
        {
            push_limited(&mut Arc::make_mut(&mut self.tier_history).incarnations, broker.incarnation_id);
        }
    }

    /// The topic's tiering was turned off, or the topic was deleted while it was tiered or afterwards.
    pub(super) fn note_tier_ending(&mut self, topic: &Topic, is_deleted: bool) {
        let (topic_id, created_at) = (topic.id, topic.created_at());
        let count = self.ending(topic_id, created_at).map_or(0, |it| it.count).saturating_add(1);
        let endings = &mut Arc::make_mut(&mut self.tier_history).endings;
        endings.retain(|it| (it.topic_id, it.created_at) != (topic_id, created_at));
        push_limited(endings, TierEnding { topic_id, created_at, count, is_deleted, ..Default::default() });
    }

    fn ending(&self, topic_id: Uuid, created_at: i64) -> Option<&TierEnding> {
        self.tier_history.endings.iter().rfind(|it| (it.topic_id, it.created_at) == (topic_id, created_at))
    }

    /// `created_at` is [`Topic::created_at`].
    pub fn tier_use(&self, topic_id: Uuid, created_at: i64) -> TierUse {
        let topic = self.topic_by_id(topic_id).filter(|it| it.created_at() == created_at);
        if topic.is_some_and(|it| self.is_tiered(it.name.as_str())) {
            return TierUse::Tiered;
        }
        match (topic, self.ending(topic_id, created_at)) {
            (Some(_), Some(_)) => TierUse::TurnedOff,
            (None, Some(ending)) if ending.is_deleted => TierUse::Deleted,
            _ => TierUse::Unknown,
        }
    }

    /// How often a topic's tiering has ended.
    pub fn tier_endings(&self, topic_id: Uuid, created_at: i64) -> i32 {
        self.ending(topic_id, created_at).map_or(0, |it| it.count)
    }

    /// Whether a broker with a tier has registered with this incarnation ID. A copy of the cluster's directories knows none of
    /// the processes that the original has started since.
    pub fn knows_incarnation(&self, id: Uuid) -> bool {
        self.brokers().values().any(|it| it.incarnation_id == id)
            || self.tier_history.incarnations.contains(&id)
    }
}

fn push_limited<T>(entries: &mut Vec<T>, entry: T) {
    entries.drain(..(entries.len() + 1).saturating_sub(ENTRIES_MAX));
    entries.push(entry);
}

#[cfg(test)]
mod tests {
    use klamm_config::REMOTE_STORAGE_ENABLE;
    use klamm_protocol::messages::config_record::ConfigRecord;
    use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
    use klamm_protocol::messages::remove_topic_record::RemoveTopicRecord;
    use klamm_protocol::messages::topic_record::TopicRecord;

    use super::*;
    use crate::{ConfigResourceType, METADATA_VERSION, MetadataRecord};

    const ID: Uuid = Uuid([1; 16]);

    fn tiering(value: &str) -> MetadataRecord {
        let record = ConfigRecord {
            resource_type: ConfigResourceType::Topic.id(),
            resource_name: "t".into(),
            name: REMOTE_STORAGE_ENABLE.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        record.into()
    }

    #[test]
    fn only_an_ending_in_the_log_counts_and_a_snapshot_keeps_it() {
        let version =
            FeatureLevelRecord { name: METADATA_VERSION.into(), feature_level: 1, ..Default::default() };
        let topic = TopicRecord { name: "t".into(), topic_id: ID, ..Default::default() };
        let steps = [
            (version.into(), TierUse::Unknown, 0),
            (topic.into(), TierUse::Unknown, 0),
            (tiering("false"), TierUse::Unknown, 0),
            (tiering("true"), TierUse::Tiered, 0),
            (tiering("false"), TierUse::TurnedOff, 1),
            (tiering("true"), TierUse::Tiered, 1),
            (tiering("false"), TierUse::TurnedOff, 2),
            (RemoveTopicRecord { topic_id: ID, ..Default::default() }.into(), TierUse::Deleted, 3),
        ];
        let mut builder = Image::default().builder();
        for (record, expected, endings) in steps {
            builder.apply(record).unwrap();
            let snapshot = builder.image().to_records();
            builder = Image::default().builder();
            snapshot.into_iter().for_each(|record| builder.apply(record).unwrap());
            let image = builder.image();
            assert_eq!((image.tier_use(ID, 0), image.tier_endings(ID, 0)), (expected, endings));
            assert_eq!(image.tier_use(ID, 7), TierUse::Unknown);
        }
    }
}
