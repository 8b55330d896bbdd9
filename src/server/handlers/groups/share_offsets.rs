//! DescribeShareGroupOffsets (90). Any broker can describe named partitions; only the group coordinator can list them
//! all.

use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::share::{NO_OFFSET, ShareKey};
use klamm_coordinator::{Client, Request, Response};
use klamm_metadata::{Authorization, Topic};
use klamm_net::Reply;
use klamm_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup as AskedGroup,
};
use klamm_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use klamm_protocol::{DecodeError, ErrorCode, Str, in_flight};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::Uuid;

use super::share::{check_served, refusal};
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
        return Ok(call.reply(&super::in_flight::answer(&broker.shares, &call.authorization, &request)));
    }
    let broker = Arc::clone(broker);
    let authorization = call.authorization.clone();
    let version = call.version;
    Ok(Reply::Later(Box::pin(async move {
        let mut response = DescribeShareGroupOffsetsResponse::default();
        for asked in request.groups {
            let mut group = DescribedGroup { group_id: asked.group_id.clone(), ..Default::default() };
            match wanted(&broker, &authorization, asked).await {
                Ok(wanted) => {
                    group.topics = describe_topics(&broker, &group.group_id, &wanted, version).await;
                }
                refused => (group.error_code, group.error_message) = refusal(&refused),
            }
            response.groups.push(group);
        }
        call.answer(&response)
    })))
}

/// The requested partitions, or else all of the group's that the client is authorized to describe.
async fn wanted(
    broker: &Arc<Broker>,
    authorization: &Authorization,
    asked: AskedGroup,
) -> Outcome<Vec<RequestedTopic>> {
    check_served(&broker.core)?;
    let allowed = authorization.group(Operation::Describe, &asked.group_id)?;
    let image = broker.core.image();
    if let Some(topics) = asked.topics {
        let named = topics.into_iter().map(|asked| {
            let allowed =
                authorization.topic(Operation::Describe, &asked.topic_name).map_err(ErrorCode::from);
            let topic = allowed.map(|allowed| image.topic(allowed.name()).cloned());
            RequestedTopic { name: asked.topic_name, topic, partitions: asked.partitions }
        });
        return Ok(named.collect());
    }
    let request = Request::SharePartitions(asked.group_id.clone());
    let asking = broker.groups.ask(Ok(allowed), Client::default(), 0, request);
    let Response::SharePartitions(all) = asking.outcome().await? else {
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
    wanted: &[RequestedTopic],
    version: i16,
) -> Vec<DescribedTopic> {
    let group: Arc<str> = group_id.into();
    let keys = wanted
        .iter()
        .flat_map(|it| it.partitions.iter().filter_map(|index| it.key(&group, *index)))
        .collect();
    let mut offsets = ShareOffsets::read(&broker.shares.persister, keys, TIMEOUT).await;
    if version >= LAG_FROM {
        offsets = offsets.with_lags(&broker.core, &broker.leaders).await;
    }
    let topics = wanted.iter().map(|wanted| DescribedTopic {
        topic_name: wanted.name.clone(),
        topic_id: wanted.known().map_or(Uuid::ZERO, |topic| topic.id),
        partitions: wanted.partitions.iter().map(|index| wanted.describe(&group, *index, &offsets)).collect(),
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
            (described.error_code, described.error_message) = refusal(&self.topic);
        }
        let Some(key) = self.key(group, partition_index) else { return described };
        match offsets.summary(&key) {
            Ok(summary) => {
                described.start_offset = summary.start_offset;
                described.leader_epoch = summary.leader_epoch;
            }
            failed => (described.error_code, described.error_message) = refusal(&failed),
        }
        described.lag = offsets.lag(&key).unwrap_or(-1);
        described
    }
}
