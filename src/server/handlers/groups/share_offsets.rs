//! DescribeShareGroupOffsets (90). Any broker can describe named partitions; only the group coordinator can list them
//! all.

use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::share::{NO_OFFSET, ShareKey};
use klamm_coordinator::{Client, Request, Response};
use klamm_metadata::{Authorization, Topic};
use klamm_net::Reply;
use klamm_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup as RequestedGroup,
};
use klamm_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use klamm_protocol::{DecodeError, ErrorCode, Str, in_flight};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::Uuid;

use super::share::{check_served, rejection};
use crate::broker::Broker;
use crate::coordinators::Outcome;
use crate::request::call::Call;
use crate::share::ShareOffsets;

/// The first version whose response has the lag.
const LAG_FROM: i16 = 1;
/// How long to wait for the share coordinators of one group.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The partitions of one topic to describe.
struct RequestedTopic {
    name: Str,
    /// `None` if the topic does not exist.
    topic: Outcome<Option<Arc<Topic>>>,
    partitions: Vec<i32>,
}

/// DescribeShareGroupOffsets, versions 0 and 1. The start offset is -1 for a partition that is uninitialized or does
/// not exist.
pub fn describe(broker: &Arc<Broker>, call: Call) -> Result<Reply, DecodeError> {
    let request: DescribeShareGroupOffsetsRequest = call.decode()?;
    if in_flight::is_requested(&request) {
        return Ok(call.reply(&super::in_flight::describe(&broker.shares, &call.authorization, &request)));
    }
    let broker = Arc::clone(broker);
    let authorization = call.authorization.clone();
    let version = call.version;
    Ok(Reply::Later(Box::pin(async move {
        let mut response = DescribeShareGroupOffsetsResponse::default();
        for requested in request.groups {
            let mut group = DescribedGroup { group_id: requested.group_id.clone(), ..Default::default() };
            match requested_topics(&broker, &authorization, requested).await {
                Ok(topics) => {
                    group.topics = describe_topics(&broker, &group.group_id, &topics, version).await;
                }
                rejected => (group.error_code, group.error_message) = rejection(&rejected),
            }
            response.groups.push(group);
        }
        call.respond(&response)
    })))
}

/// The requested partitions, or else all of the group's that the client is authorized to describe.
async fn requested_topics(
    broker: &Arc<Broker>,
    authorization: &Authorization,
    requested: RequestedGroup,
) -> Outcome<Vec<RequestedTopic>> {
    check_served(&broker.core)?;
    let allowed = authorization.group(Operation::Describe, &requested.group_id)?;
    let image = broker.core.image();
    if let Some(topics) = requested.topics {
        let named = topics.into_iter().map(|requested| {
            let allowed =
                authorization.topic(Operation::Describe, &requested.topic_name).map_err(ErrorCode::from);
            let topic = allowed.map(|allowed| image.topic(allowed.name()).cloned());
            RequestedTopic { name: requested.topic_name, topic, partitions: requested.partitions }
        });
        return Ok(named.collect());
    }
    let request = Request::SharePartitions(requested.group_id.clone());
    let pending = broker.groups.submit(Ok(allowed), Client::default(), 0, request);
    let Response::SharePartitions(all) = pending.outcome().await? else {
        return Err(ErrorCode::UnknownServerError);
    };
    let seen = all.iter().filter_map(|(topic_id, partitions)| {
        let topic = image.topic_by_id(topic_id)?;
        authorization.allows(Operation::Describe, (ResourceType::Topic, topic.name.as_str())).then(|| {
            RequestedTopic {
                name: topic.name.as_str().into(),
                topic: Ok(Some(Arc::clone(topic))),
                partitions: partitions.to_vec(),
            }
        })
    });
    Ok(seen.collect())
}

async fn describe_topics(
    broker: &Arc<Broker>,
    group_id: &str,
    requested: &[RequestedTopic],
    version: i16,
) -> Vec<DescribedTopic> {
    let group: Arc<str> = group_id.into();
    let keys = requested
        .iter()
        .flat_map(|it| it.partitions.iter().filter_map(|index| it.key(&group, *index)))
        .collect();
    let mut offsets = ShareOffsets::read(&broker.shares.persister, keys, TIMEOUT).await;
    if version >= LAG_FROM {
        offsets = offsets.with_lags(&broker.core, &broker.leaders).await;
    }
    let topics = requested.iter().map(|requested| DescribedTopic {
        topic_name: requested.name.clone(),
        topic_id: requested.known().map_or(Uuid::ZERO, |topic| topic.id),
        partitions: requested
            .partitions
            .iter()
            .map(|index| requested.describe(&group, *index, &offsets))
            .collect(),
        ..Default::default()
    });
    topics.collect()
}

impl RequestedTopic {
    fn known(&self) -> Option<&Topic> {
        self.topic.as_ref().ok()?.as_deref()
    }

    fn key(&self, group: &Arc<str>, partition: i32) -> Option<ShareKey> {
        let topic = self.known().filter(|topic| topic.partitions.contains_key(&partition))?;
        Some(ShareKey { group: Arc::clone(group), topic_id: topic.id, partition })
    }

    fn describe(&self, group: &Arc<str>, partition_index: i32, offsets: &ShareOffsets) -> DescribedPartition {
        let mut described =
            DescribedPartition { partition_index, start_offset: NO_OFFSET, ..Default::default() };
        if self.topic.is_err() {
            (described.error_code, described.error_message) = rejection(&self.topic);
        }
        let Some(key) = self.key(group, partition_index) else { return described };
        match offsets.summary(&key) {
            Ok(summary) => {
                described.start_offset = summary.start_offset;
                described.leader_epoch = summary.leader_epoch;
            }
            failed => (described.error_code, described.error_message) = rejection(&failed),
        }
        described.lag = offsets.lag(&key).unwrap_or(-1);
        described
    }
}
