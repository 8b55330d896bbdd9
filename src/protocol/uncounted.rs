//! klamm's extension of ShareAcknowledge: a member that leaves gives records back without using up a delivery. Kafka's release
//! always counts, and archives a record that is on its last delivery, even where the member itself is at fault.
//!
//! A request that closes a session and has the empty tagged field 10000 makes the member's records available with the delivery
//! counts that they had before it acquired them. The answer then has the same field. Apache Kafka ignores the tag.

use bytes::Bytes;

use crate::UnknownTags;

/// Far above the tags that Kafka gives out.
const TAG: u32 = 10_000;

/// The tagged fields of a request or an answer.
#[must_use]
pub fn tags(is_uncounted: bool) -> UnknownTags {
    let mut tags = UnknownTags::default();
    if is_uncounted {
        tags.push(TAG, Bytes::new());
    }
    tags
}

/// Whether a request asks for it, or an answer confirms it.
#[must_use]
pub fn is_in(tags: &UnknownTags) -> bool {
    tags.iter().any(|(tag, _)| tag == TAG)
}
