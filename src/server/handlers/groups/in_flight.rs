//! DescribeShareGroupOffsets with klamm's own tagged field (`klamm_protocol::in_flight`): the in-flight records of
//! share groups in the partitions that this broker leads. Authorization is the same as without the field.

use std::collections::HashSet;

use klamm_metadata::Authorization;
use klamm_protocol::ErrorCode;
use klamm_protocol::in_flight::{InFlight, Unfinished, encode};
use klamm_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequest;
use klamm_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
};
use klamm_security::authorization::{Operation, ResourceType};

use crate::share::SharePartitionManager;

/// Describes each group once, so that a small request cannot cause a huge response.
pub(super) fn describe(
    shares: &SharePartitionManager,
    authorization: &Authorization,
    request: &DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut seen = HashSet::new();
    let groups =
        request.groups.iter().filter(|requested| seen.insert(&*requested.group_id)).map(|requested| {
            let mut group = DescribedGroup { group_id: requested.group_id.clone(), ..Default::default() };
            match authorization.group(Operation::Describe, &requested.group_id) {
                Ok(allowed) => {
                    group.unknown_tags = encode(&partitions(shares, authorization, allowed.name()));
                }
                Err(denied) => group.error_code = ErrorCode::from(denied).code(),
            }
            group
        });
    DescribeShareGroupOffsetsResponse { groups: groups.collect(), ..Default::default() }
}

/// The group's partitions whose topics the client is authorized to describe.
fn partitions(shares: &SharePartitionManager, authorization: &Authorization, group: &str) -> Vec<InFlight> {
    let image = shares.core.image();
    let seen = shares.in_flight(group).into_iter().filter_map(|(key, own)| {
        let topic = image.topic_by_id(key.topic_id)?.name.as_str();
        let records = own.records.iter().map(|one| Unfinished {
            first: one.first,
            last: one.last,
            state: one.state as i8,
            delivery_count: one.delivery_count,
            member: one.member.as_deref().map(Into::into),
            lock_left_ms: one.lock_left_ms,
        });
        authorization.allows(Operation::Describe, (ResourceType::Topic, topic)).then(|| InFlight {
            topic: topic.into(),
            partition: key.partition,
            delayed: own.delayed.try_into().unwrap_or(i64::MAX),
            next_due_ms: own.next_due_ms.unwrap_or(-1),
            first_due_offset: own.first_due_offset,
            records: records.collect(),
        })
    });
    seen.collect()
}
