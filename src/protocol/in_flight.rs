//! klamm's extension of DescribeShareGroupOffsets: which records of a share group are locked, by whom, and how often
//! they were delivered. Only a partition's leader knows that, and Kafka has no request for it.
//!
//! A request with the empty tagged field 10000 asks any broker about the partitions that it leads. Each group of the
//! answer then has a tagged field 10000, in the flexible encoding. Apache Kafka ignores the tag.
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

/// Far above the tags that Kafka gives out.
const TAG: u32 = 10_000;

/// A share group in one partition, as its leader has it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InFlight {
    pub topic: Str,
    pub partition: i32,
    /// Records that the leader has passed over, since they are not due.
    pub delayed: i64,
    /// When the first of them is, in milliseconds since the Unix epoch; -1 where there is none.
    pub next_due_ms: i64,
    /// Each record below it is finished, or not due.
    pub first_due_offset: i64,
    pub records: Vec<Unfinished>,
}

/// Records in one state that are neither acknowledged nor archived.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unfinished {
    pub first: i64,
    pub last: i64,
    /// Kafka's numbers: 0 available, 1 acquired, 3 archiving.
    pub state: i8,
    pub delivery_count: i16,
    /// Who has the lock, and for how much longer.
    pub member: Option<Str>,
    pub lock_left_ms: i64,
}

/// The question. It names no topic, so that a broker that does not know it has nothing to do.
#[must_use]
pub fn request(group: &str) -> DescribeShareGroupOffsetsRequest {
    let group = DescribeShareGroupOffsetsRequestGroup {
        group_id: group.into(),
        topics: Some(Vec::new()),
        ..Default::default()
    };
    DescribeShareGroupOffsetsRequest { groups: vec![group], unknown_tags: tagged(Bytes::new()) }
}

/// Whether a request is that question.
#[must_use]
pub fn is_asked(request: &DescribeShareGroupOffsetsRequest) -> bool {
    request.unknown_tags.iter().any(|(tag, _)| tag == TAG)
}

/// The tagged fields of a group in the answer.
#[must_use]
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

/// What the tagged fields of a group say. Another broker may use the tag otherwise: that says nothing.
#[must_use]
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
