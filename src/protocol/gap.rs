//! klamm's extension of Fetch: a broker says that it has sent no records because it has none.
//!
//! A partition of a response has an empty tagged field 32000 if the log has no batch from the fetch offset up to the last offset
//! that the consumer may read. Without it, an empty response proves nothing (KIP-1018). Other clients ignore the tag.

use bytes::Bytes;

use crate::UnknownTags;

/// Far above the tags that Kafka assigns.
const TAG: u32 = 32_000;
/// The first version of Fetch with tagged fields.
pub const FETCH_VERSION_MIN: i16 = 12;

pub fn tags() -> UnknownTags {
    let mut tags = UnknownTags::default();
    tags.push(TAG, Bytes::new());
    tags
}

pub fn is_in(tags: &UnknownTags) -> bool {
    tags.iter().any(|(tag, _)| tag == TAG)
}
