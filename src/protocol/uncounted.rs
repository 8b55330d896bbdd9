//! klamm's extension of ShareAcknowledge: a member that leaves can release its records without using up a delivery
//! attempt. Kafka's release always counts, and archives a record on its last attempt even if the member was at fault.
//!
//! A request that closes a share session and has an empty tagged field 10000 makes the member's records available
//! again, with the delivery counts from before it acquired them. The response echoes the field. Apache Kafka ignores
//! the tag.

use bytes::Bytes;

use crate::UnknownTags;

/// Far above the tags that Kafka assigns.
const TAG: u32 = 10_000;

/// The tagged fields of a request or response.
pub fn tags(is_uncounted: bool) -> UnknownTags {
    let mut tags = UnknownTags::default();
    if is_uncounted {
        tags.push(TAG, Bytes::new());
    }
    tags
}

/// Whether a request uses the extension, or a response confirms it.
pub fn is_in(tags: &UnknownTags) -> bool {
    tags.iter().any(|(tag, _)| tag == TAG)
}
