//! What the share coordinator's records and messages have in common: state batches, and klamm's tagged fields. Kafka
//! ignores unknown tags. Each field is a sequence of big-endian int64:
//!
//! ```text
//! 10000  the delay mark: first_waiting, scanned_to, released_ms, released_offset
//! 10001  the sequence of a read or a write
//! 10002  the count of finished records in the response to a numbered read, which has no Kafka field for it
//! ```

use klamm_protocol::UnknownTags;
use klamm_protocol::messages::{
    read_share_group_state_response, share_snapshot_value, share_update_value,
    write_share_group_state_request,
};

use super::api::{State, StateError};
use crate::share::{DelayMark, DeliveryState, Progress, StateBatch};

const DELAY_MARK: u32 = 10_000;
const SEQUENCE: u32 = 10_001;
const COMPLETE_COUNT: u32 = 10_002;

fn put(tags: &mut UnknownTags, tag: u32, numbers: &[i64]) {
    tags.push(tag, numbers.iter().flat_map(|number| number.to_be_bytes()).collect());
}

fn get<const N: usize>(tags: &UnknownTags, requested: u32) -> Option<[i64; N]> {
    let (_, bytes) = tags.iter().find(|(tag, _)| *tag == requested)?;
    Some(bytes.as_chunks().0.first_chunk()?.map(i64::from_be_bytes))
}

impl State {
    /// Combines Kafka's fields with klamm's tagged fields.
    pub(super) fn tagged(leader_epoch: i32, mut progress: Progress, tags: &UnknownTags) -> Self {
        progress.delay =
            get(tags, DELAY_MARK).map(|[first_waiting, scanned_to, released_ms, released_offset]| {
                DelayMark { first_waiting, scanned_to, released_ms, released_offset }
            });
        if let Some(count) = get(tags, COMPLETE_COUNT).and_then(|[count]| i32::try_from(count).ok()) {
            progress.complete_count = count;
        }
        Self { leader_epoch, sequence: get(tags, SEQUENCE).map(|[sequence]| sequence), progress }
    }

    /// The state that Kafka has no fields for.
    pub(super) fn tags(&self) -> UnknownTags {
        let mut tags = UnknownTags::default();
        if let Some(mark) = self.progress.delay {
            put(
                &mut tags,
                DELAY_MARK,
                &[mark.first_waiting, mark.scanned_to, mark.released_ms, mark.released_offset],
            );
        }
        if let Some(sequence) = self.sequence {
            put(&mut tags, SEQUENCE, &[sequence]);
        }
        tags
    }

    /// The tagged fields of a read response.
    pub(super) fn tags_of_read(&self) -> UnknownTags {
        let mut tags = self.tags();
        if self.sequence.is_some() {
            put(&mut tags, COMPLETE_COUNT, &[self.progress.complete_count.into()]);
        }
        tags
    }
}

/// The state batch type of one of Kafka's messages.
pub(super) trait WireBatch: Sized {
    fn encode_all(batches: &[StateBatch]) -> Vec<Self>;
    fn decode_all(batches: &[Self]) -> Result<Vec<StateBatch>, StateError>;
}

fn checked(first: i64, last: i64, state: i8, delivery_count: i16) -> Result<StateBatch, StateError> {
    let is_range = first >= 0 && (first..i64::MAX).contains(&last);
    let state = DeliveryState::from_id(state).filter(|_| is_range).ok_or(StateError::InvalidBatch)?;
    Ok(StateBatch { first, last, state, delivery_count })
}

macro_rules! wire_batches {
    ($($message:ident),*) => {$(
        impl WireBatch for $message::StateBatch {
            fn encode_all(batches: &[StateBatch]) -> Vec<Self> {
                let encode = |batch: &StateBatch| Self {
                    first_offset: batch.first,
                    last_offset: batch.last,
                    delivery_state: batch.state as i8,
                    delivery_count: batch.delivery_count,
                    ..Self::default()
                };
                batches.iter().map(encode).collect()
            }

            fn decode_all(batches: &[Self]) -> Result<Vec<StateBatch>, StateError> {
                let decode = |it: &Self| checked(it.first_offset, it.last_offset, it.delivery_state, it.delivery_count);
                batches.iter().map(decode).collect()
            }
        }
    )*};
}

wire_batches!(
    read_share_group_state_response,
    share_snapshot_value,
    share_update_value,
    write_share_group_state_request
);
