//! The mirror state of a partition, stored in a tagged field of its PartitionRecord.
//!
//! Only a whole PartitionRecord can make a leader epoch jump, so the state and the epoch change together. Kafka replays
//! such a record for an existing partition and skips the field. No config API can read or change it.

use std::ops::Deref;
use std::sync::Arc;

use klamm_protocol::messages::mirror_partition_state::{MirrorPartitionState, MirrorPromotion};
use klamm_protocol::mirror::MirrorState;
use klamm_protocol::{Decoder, UnknownTags, decode_whole, encode_to_bytes};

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
    pub fn to_tags(&self) -> UnknownTags {
        let mut tags = UnknownTags::default();
        // Encoding fails only for strings that are longer than a request can carry.
        if let Ok(bytes) = encode_to_bytes(&*self.0, 0) {
            tags.push(TAG, bytes);
        }
        tags
    }

    /// A state from a later version takes no writes.
    pub fn state(&self) -> MirrorState {
        MirrorState::from_id(self.state).unwrap_or(MirrorState::Stopping)
    }

    /// The promotion that is in force.
    pub fn promotion(&self) -> Option<&MirrorPromotion> {
        self.promotions.last().filter(|_| self.state() == MirrorState::Promoted)
    }
}
