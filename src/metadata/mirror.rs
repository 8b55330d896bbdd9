//! The mirror state of a partition, stored in a tagged field of its PartitionRecord.
//!
//! Only a whole PartitionRecord can make a leader epoch jump, so the state and the epoch change together. Kafka replays
//! such a record for an existing partition and skips the field. No config API can read or change it.

use std::ops::Deref;
use std::sync::Arc;

use klamm_protocol::messages::mirror_partition_state::{MirrorPartitionState, MirrorPromotion};
use klamm_protocol::mirror::MirrorState;
use klamm_protocol::{Decoder, UnknownTags, decode_whole, encode_to_bytes};

use super::image::Image;
use super::topics::{PartitionRegistration, Topic};

/// Far above Kafka's own tags, which count from 0.
const TAG: u32 = 32_000;

#[derive(Clone, PartialEq, Debug)]
pub struct Mirror(Arc<MirrorPartitionState>);

impl Eq for Mirror {}

impl Deref for Mirror {
    type Target = MirrorPartitionState;

    fn deref(&self) -> &MirrorPartitionState {
        &self.0
    }
}

impl From<MirrorPartitionState> for Mirror {
    fn from(state: MirrorPartitionState) -> Self {
        Self(Arc::new(state))
    }
}

impl Mirror {
    pub(super) fn read(tags: &UnknownTags) -> Option<Self> {
        let (_, bytes) = tags.iter().find(|(tag, _)| *tag == TAG)?;
        // The copy keeps the image from holding on to the whole batch or snapshot.
        let state: MirrorPartitionState = decode_whole(&mut Decoder::new(bytes.to_vec().into()), 0).ok()?;
        Some(state.into())
    }

    /// The tagged fields of its PartitionRecord.
    #[must_use]
    pub fn to_tags(&self) -> UnknownTags {
        let mut tags = UnknownTags::default();
        // Encoding fails only for strings that are longer than a request can carry.
        if let Ok(bytes) = encode_to_bytes(&*self.0, 0) {
            tags.push(TAG, bytes);
        }
        tags
    }

    /// A state from a later version takes no writes.
    #[must_use]
    pub fn state(&self) -> MirrorState {
        MirrorState::from_id(self.state).unwrap_or(MirrorState::Stopping)
    }

    /// The promotion that is in force.
    #[must_use]
    pub fn promotion(&self) -> Option<&MirrorPromotion> {
        self.promotions.last().filter(|_| self.state() == MirrorState::Promoted)
    }
}

impl PartitionRegistration {
    #[must_use]
    pub fn mirror_state(&self) -> MirrorState {
        self.mirror.as_ref().map_or(MirrorState::Ordinary, Mirror::state)
    }
}

impl Topic {
    /// All partitions change state together, but one that is added after a promotion has none.
    #[must_use]
    pub fn mirror(&self) -> Option<&Mirror> {
        self.partitions.get(&0)?.mirror.as_ref()
    }

    #[must_use]
    pub fn mirror_state(&self) -> MirrorState {
        self.mirror().map_or(MirrorState::Ordinary, Mirror::state)
    }

    /// Whether this is a copy that was created after `image`. A topic with its ID there has been deleted since.
    #[must_use]
    pub fn is_newer_than(&self, image: &Image) -> bool {
        self.mirror().is_some_and(|mirror| mirror.created_at >= image.end_offset().0)
    }
}

impl Image {
    /// Producer IDs below this may occur in a promoted topic, so brokers drop the blocks that they hold.
    #[must_use]
    pub fn producer_id_floor(&self) -> i64 {
        self.producer_id_floor
    }

    /// A topic that only klamm can serve.
    #[must_use]
    pub fn read_only_topic(&self) -> Option<&Arc<Topic>> {
        self.topics().iter().find(|topic| topic.mirror_state().is_read_only())
    }
}
