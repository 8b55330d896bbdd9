//! klamm's extension of ApiVersions and DescribeCluster, by which a client learns which nodes run klamm.
//!
//! The request has an empty tagged field 10000, which Apache Kafka ignores. In the response the field holds:
//!
//! ```text
//! ApiVersions      the version of klamm, in UTF-8
//! DescribeCluster  the ids of the brokers and voters that are not known to run klamm, each a big-endian int32
//! ```

use bytes::Bytes;

use crate::UnknownTags;

/// Far above the tags that Kafka assigns.
const TAG: u32 = 10_000;

fn tags_of(value: Bytes) -> UnknownTags {
    let mut tags = UnknownTags::default();
    tags.push(TAG, value);
    tags
}

fn value_of(tags: &UnknownTags) -> Option<&Bytes> {
    tags.iter().find(|(tag, _)| *tag == TAG).map(|(_, value)| value)
}

/// The tagged fields of a request that uses the extension.
pub fn request_tags() -> UnknownTags {
    tags_of(Bytes::new())
}

/// The tagged fields of the response to an ApiVersions request with the fields `request`.
pub fn version_tags(request: &UnknownTags) -> UnknownTags {
    let version = Bytes::from_static(env!("CARGO_PKG_VERSION").as_bytes());
    value_of(request).map(|_| tags_of(version)).unwrap_or_default()
}

/// The version of klamm in an ApiVersions response.
pub fn version_in(response: &UnknownTags) -> Option<String> {
    value_of(response).map(|value| String::from_utf8_lossy(value).into_owned())
}

/// The tagged fields of the response to a DescribeCluster request with the fields `request`.
pub fn other_nodes_tags(request: &UnknownTags, nodes: impl FnOnce() -> Vec<i32>) -> UnknownTags {
    let encode = |_| tags_of(nodes().into_iter().flat_map(i32::to_be_bytes).collect());
    value_of(request).map(encode).unwrap_or_default()
}

/// The nodes in a DescribeCluster response that are not known to run klamm; `None` if the broker does not say.
pub fn other_nodes_in(response: &UnknownTags) -> Option<Vec<i32>> {
    value_of(response).map(|value| value.as_chunks().0.iter().copied().map(i32::from_be_bytes).collect())
}
