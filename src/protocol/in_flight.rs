//! klamm's extension of DescribeShareGroupOffsets: lists a share group's in-flight records, with their lock owners and
//! delivery counts. Only the partition leader knows these, and Kafka has no request for them.
//!
//! A request with an empty tagged field 10000 queries any broker for the partitions that it leads. Each group in the
//! response then has a tagged field 10000, in the flexible encoding. Apache Kafka ignores the tag.
//!
//! ```text
//! []Partition: Topic string, Partition int32, Delayed int64, NextDueMs int64, FirstDueOffset int64, []Records, tagged fields
//!     Records: FirstOffset int64, LastOffset int64, State int8, DeliveryCount int16, MemberId nullable string,
//!              LockLeftMs int64, tagged fields
//! ```

use bytes::Bytes;

use crate::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use crate::{Decoder, Encoder, Str, UnknownTags};

/// Far above the tags that Kafka assigns.
const TAG: u32 = 10_000;

/// The state of one share partition on its leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InFlight {
    pub topic: Str,
    pub partition: i32,
    /// The number of records skipped because they are not due yet.
    pub delayed: i64,
    /// When the first of them is due, in milliseconds since the Unix epoch; -1 if there is none.
    pub next_due_ms: i64,
    /// Every record below this offset is finished or not yet due.
    pub first_due_offset: i64,
    pub records: Vec<Unfinished>,
}

/// A range of records in the same state, neither acknowledged nor archived.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unfinished {
    pub first: i64,
    pub last: i64,
    /// Kafka's numbers: 0 available, 1 acquired, 3 archiving.
    pub state: i8,
    pub delivery_count: i16,
    /// The member that holds the acquisition lock, and the time left on it.
    pub member: Option<Str>,
    pub lock_left_ms: i64,
}

/// Builds the request. It lists no topics, so a broker without the extension has nothing to do.
pub fn request(group: &str) -> DescribeShareGroupOffsetsRequest {
    let group = DescribeShareGroupOffsetsRequestGroup {
        group_id: group.into(),
        topics: Some(Vec::new()),
        ..Default::default()
    };
    DescribeShareGroupOffsetsRequest { groups: vec![group], unknown_tags: tagged(Bytes::new()) }
}

/// Whether a request uses the extension.
pub fn is_requested(request: &DescribeShareGroupOffsetsRequest) -> bool {
    request.unknown_tags.iter().any(|(tag, _)| tag == TAG)
}

/// Encodes the tagged fields of a group in the response.
pub fn encode(partitions: &[InFlight]) -> UnknownTags {
    let mut out = Encoder::new();
    out.structs(true, 0, partitions, |one, out, version| {
        out.string(true, &one.topic);
        out.int32(one.partition);
        out.int64(one.delayed);
        out.int64(one.next_due_ms);
        out.int64(one.first_due_offset);
        out.structs(true, version, &one.records, |records, out, _| {
            out.int64(records.first);
            out.int64(records.last);
            out.int8(records.state);
            out.int16(records.delivery_count);
            out.string_opt(true, true, records.member.as_ref(), "MemberId");
            out.int64(records.lock_left_ms);
            out.unknown_tags(true, &UnknownTags::default());
        });
        out.unknown_tags(true, &UnknownTags::default());
    });
    out.into_bytes().map(tagged).unwrap_or_default()
}

/// Decodes the tagged fields of a group. Returns nothing if they are malformed, since another broker may use the tag
/// differently.
pub fn decode(tags: &UnknownTags) -> Vec<InFlight> {
    let Some((_, bytes)) = tags.iter().find(|(tag, _)| *tag == TAG) else { return Vec::new() };
    let mut from = Decoder::new(bytes.clone());
    let partitions = from.structs(true, 0, "Partitions", |from, version| {
        let one = InFlight {
            topic: from.string(true, "Topic"),
            partition: from.int32(),
            delayed: from.int64(),
            next_due_ms: from.int64(),
            first_due_offset: from.int64(),
            records: from.structs(true, version, "Records", decode_records),
        };
        from.unknown_tags(true);
        one
    });
    if from.failed() { Vec::new() } else { partitions }
}

fn decode_records(from: &mut Decoder, _version: i16) -> Unfinished {
    let records = Unfinished {
        first: from.int64(),
        last: from.int64(),
        state: from.int8(),
        delivery_count: from.int16(),
        member: from.string_opt(true, true, "MemberId"),
        lock_left_ms: from.int64(),
    };
    from.unknown_tags(true);
    records
}

fn tagged(value: Bytes) -> UnknownTags {
    let mut tags = UnknownTags::default();
    tags.push(TAG, value);
    tags
}
