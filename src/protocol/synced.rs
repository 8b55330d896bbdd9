//! klamm's extension of Produce: a request with an empty tagged field 10000 is answered only after the leader has synced its
//! records, whatever `flush.messages` is. Apache Kafka ignores the tag.

use bytes::Bytes;

use crate::UnknownTags;

/// Far above the tags that Kafka assigns.
const TAG: u32 = 10_000;

/// The tagged fields of a request that waits for the sync.
pub fn tags() -> UnknownTags {
    let mut tags = UnknownTags::default();
    tags.push(TAG, Bytes::new());
    tags
}

pub fn is_in(tags: &UnknownTags) -> bool {
    tags.iter().any(|(tag, _)| tag == TAG)
}
