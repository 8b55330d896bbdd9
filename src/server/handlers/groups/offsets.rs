//! OffsetCommit (8), OffsetFetch (9), OffsetDelete (47). Topics are resolved in the metadata image, by name or id,
//! before the coordinator sees the request.

use std::collections::HashMap;

use klamm_coordinator::{Request, Response};
use klamm_metadata::{Authorization, Image};
use klamm_net::Reply;
use klamm_protocol::messages::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestTopic};
use klamm_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use klamm_protocol::messages::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestTopic};
use klamm_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use klamm_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use klamm_protocol::messages::offset_fetch_response::{
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use klamm_protocol::{DecodeError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};

use crate::coordinators::{Outcome, PendingOutcome};
use crate::groups::GroupCoordinator;
use crate::handlers::coordinated::{client_of, failure, reply_with, reply_with_all};
use crate::request::call::Call;

/// The first version of OffsetCommit and OffsetFetch that names topics by id.
const TOPIC_IDS_FROM: i16 = 10;
/// The first OffsetFetch version with several groups.
const MANY_GROUPS_FROM: i16 = 8;
/// The first OffsetFetch version with a top-level error code.
const TOP_LEVEL_ERROR_FROM: i16 = 2;

/// OffsetCommit, versions 2 to 10.
pub fn offset_commit(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let mut request: OffsetCommitRequest = call.decode()?;
    let group_id = request.group_id.clone();
    let allowed = match call.authorization.group(Operation::Read, &group_id) {
        Ok(allowed) => allowed,
        Err(denied) => {
            let topics = reject_commit(&request.topics, ErrorCode::from(denied).code());
            return Ok(call.reply(&OffsetCommitResponse { topics, ..OffsetCommitResponse::default() }));
        }
    };
    let image = coordinator.newest_image();
    let by_id = call.version >= TOPIC_IDS_FROM;
    let mut response = OffsetCommitResponse::default();
    let mut known = Vec::with_capacity(request.topics.len());
    for mut topic in std::mem::take(&mut request.topics) {
        if by_id && let Some(found) = image.topic_by_id(topic.topic_id) {
            topic.name = Str::from(found.name.as_str());
        }
        split_commit(&image, &call.authorization, by_id, topic, &mut known, &mut response.topics);
    }
    request.topics = known;
    if request.topics.is_empty() {
        return Ok(call.reply(&response));
    }
    let names: Vec<OffsetCommitRequestTopic> = request.topics.clone();
    let pending =
        coordinator.submit(Ok(allowed), client_of(&call), call.version, Request::OffsetCommit(request));
    Ok(reply_with(call, pending, move |outcome: Outcome<Response>| {
        let committed = match outcome {
            Ok(Response::OffsetCommit(committed)) => committed.topics,
            outcome => reject_commit(&names, failure(&outcome)),
        };
        response.topics = merged(response.topics, committed);
        response
    }))
}

/// Splits a topic's partitions into those to commit and those that are unknown or not authorized.
pub(super) fn split_commit(
    image: &Image,
    authorization: &Authorization,
    by_id: bool,
    topic: OffsetCommitRequestTopic,
    known: &mut Vec<OffsetCommitRequestTopic>,
    rejected: &mut Vec<OffsetCommitResponseTopic>,
) {
    let missing = if by_id && topic.name.is_empty() {
        ErrorCode::UnknownTopicId
    } else {
        ErrorCode::UnknownTopicOrPartition
    };
    let is_unknown_id = missing == ErrorCode::UnknownTopicId;
    let denied = if is_unknown_id { None } else { authorization.topic(Operation::Read, &topic.name).err() };
    let found = image.topic(&topic.name).filter(|_| denied.is_none());
    let missing = denied.map_or(missing, ErrorCode::from);
    let OffsetCommitRequestTopic { name, topic_id, partitions, .. } = topic;
    let (there, absent): (Vec<_>, Vec<_>) = partitions.into_iter().partition(|requested| {
        found.is_some_and(|found| found.partitions.contains_key(&requested.partition_index))
    });
    // An unknown topic appears in the response even if the request lists no partitions for it.
    if !absent.is_empty() || found.is_none() {
        let reject = |index: i32| OffsetCommitResponsePartition {
            partition_index: index,
            error_code: missing.code(),
            ..OffsetCommitResponsePartition::default()
        };
        rejected.push(OffsetCommitResponseTopic {
            name: name.clone(),
            topic_id,
            partitions: absent.iter().map(|requested| reject(requested.partition_index)).collect(),
            ..OffsetCommitResponseTopic::default()
        });
    }
    if !there.is_empty() {
        known.push(OffsetCommitRequestTopic {
            name,
            topic_id,
            partitions: there,
            ..OffsetCommitRequestTopic::default()
        });
    }
}

pub(super) fn reject_commit(
    topics: &[OffsetCommitRequestTopic],
    error_code: i16,
) -> Vec<OffsetCommitResponseTopic> {
    let reject = |topic: &OffsetCommitRequestTopic| OffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|requested| OffsetCommitResponsePartition {
                partition_index: requested.partition_index,
                error_code,
                ..OffsetCommitResponsePartition::default()
            })
            .collect(),
        ..OffsetCommitResponseTopic::default()
    };
    topics.iter().map(reject).collect()
}

/// Adds the partitions that were rejected up front to the coordinator's response.
pub(super) fn merged(
    rejected: Vec<OffsetCommitResponseTopic>,
    mut completed: Vec<OffsetCommitResponseTopic>,
) -> Vec<OffsetCommitResponseTopic> {
    if rejected.is_empty() {
        return completed;
    }
    let index =
        |(index, topic): (usize, &OffsetCommitResponseTopic)| ((topic.name.clone(), topic.topic_id), index);
    let known: HashMap<_, _> = completed.iter().enumerate().map(index).collect();
    for topic in rejected {
        match known.get(&(topic.name.clone(), topic.topic_id)) {
            Some(index) => completed[*index].partitions.extend(topic.partitions),
            None => completed.push(topic),
        }
    }
    completed
}

/// OffsetFetch, versions 1 to 10.
pub fn offset_fetch(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let mut request: OffsetFetchRequest = call.decode()?;
    let version = call.version;
    let image = coordinator.core.image();
    if version < MANY_GROUPS_FROM {
        request.groups = vec![single_group(&request)];
    }
    let require_stable = request.require_stable;
    let client = client_of(&call);
    let authorization = call.authorization.clone();
    let requested = request.groups.into_iter().map(|mut group| {
        let group_id = group.group_id.clone();
        let allowed = authorization.group(Operation::Describe, &group_id);
        let mut unknown =
            if version >= TOPIC_IDS_FROM { name_topics(&image, &mut group) } else { Vec::new() };
        if allowed.is_ok() {
            hide_topics(&authorization, &mut group, &mut unknown);
        }
        let plain = group.clone();
        let has_none = group.topics.as_ref().is_some_and(Vec::is_empty) && !unknown.is_empty();
        let pending = if has_none && allowed.is_ok() {
            PendingOutcome::Now(Ok(Response::OffsetFetch(fetched_nothing(&group, 0))))
        } else {
            let request = Request::OffsetFetch { group, require_stable };
            coordinator.submit(allowed, client.clone(), version, request)
        };
        ((plain, unknown), pending)
    });
    let requested = requested.collect();
    let authorization = call.authorization.clone();
    Ok(reply_with_all(
        call,
        requested,
        move |outcomes: Vec<((OffsetFetchRequestGroup, Vec<_>), Outcome<Response>)>| {
            let groups = outcomes.into_iter().map(|((requested, unknown), outcome)| {
                let mut group = match outcome {
                    Ok(Response::OffsetFetch(group)) => group,
                    outcome => fetched_nothing(&requested, failure(&outcome)),
                };
                if requested.topics.is_none() {
                    let is_seen =
                        |name: &str| authorization.allows(Operation::Describe, (ResourceType::Topic, name));
                    group.topics.retain(|topic| is_seen(&topic.name));
                }
                if version >= TOPIC_IDS_FROM {
                    identify_topics(&image, &mut group);
                }
                if group.error_code == 0 {
                    group.topics.extend(unknown);
                } else if version >= TOP_LEVEL_ERROR_FROM {
                    group.topics.clear();
                }
                group
            });
            let groups: Vec<OffsetFetchResponseGroup> = groups.collect();
            if version < MANY_GROUPS_FROM {
                as_single(groups, version)
            } else {
                OffsetFetchResponse { groups, ..OffsetFetchResponse::default() }
            }
        },
    ))
}

/// The single group of a request before version 8.
fn single_group(request: &OffsetFetchRequest) -> OffsetFetchRequestGroup {
    let topics = request.topics.as_ref().map(|topics| {
        let topic = topics.iter().map(|topic| OffsetFetchRequestTopics {
            name: topic.name.clone(),
            partition_indexes: topic.partition_indexes.clone(),
            ..OffsetFetchRequestTopics::default()
        });
        topic.collect()
    });
    OffsetFetchRequestGroup {
        group_id: request.group_id.clone(),
        topics,
        ..OffsetFetchRequestGroup::default()
    }
}

/// Resolves topic ids to names. Removes unknown topics and returns their error responses.
fn name_topics(image: &Image, group: &mut OffsetFetchRequestGroup) -> Vec<OffsetFetchResponseTopics> {
    let Some(topics) = group.topics.take() else { return Vec::new() };
    let mut unknown = Vec::new();
    let mut known = Vec::with_capacity(topics.len());
    for mut topic in topics {
        match image.topic_by_id(topic.topic_id) {
            Some(found) => {
                topic.name = Str::from(found.name.as_str());
                known.push(topic);
            }
            None => unknown.push(nothing_of(&topic, ErrorCode::UnknownTopicId.code())),
        }
    }
    group.topics = Some(known);
    unknown
}

/// Removes the topics that the client is not authorized to describe, and adds their errors to `rejected`.
fn hide_topics(
    authorization: &Authorization,
    group: &mut OffsetFetchRequestGroup,
    rejected: &mut Vec<OffsetFetchResponseTopics>,
) {
    if let Some(topics) = &mut group.topics {
        topics.retain(|topic| {
            let denied = authorization.topic(Operation::Describe, &topic.name).err();
            let code = denied.map(|denied| ErrorCode::from(denied).code());
            rejected.extend(code.map(|code| nothing_of(topic, code)));
            code.is_none()
        });
    }
}

/// Fills in topic ids when all topics were requested, and drops topics that no longer exist.
fn identify_topics(image: &Image, group: &mut OffsetFetchResponseGroup) {
    let ids: HashMap<Str, _> = group
        .topics
        .iter()
        .filter_map(|topic| Some((topic.name.clone(), image.topic(&topic.name)?.id)))
        .collect();
    group.topics.retain_mut(|topic| {
        if topic.topic_id.is_zero() {
            topic.topic_id = ids.get(&topic.name).copied().unwrap_or_default();
        }
        !topic.topic_id.is_zero()
    });
}

fn nothing_of(topic: &OffsetFetchRequestTopics, error_code: i16) -> OffsetFetchResponseTopics {
    let nothing = |index: &i32| OffsetFetchResponsePartitions {
        partition_index: *index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::empty()),
        error_code,
        ..OffsetFetchResponsePartitions::default()
    };
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.iter().map(nothing).collect(),
        ..OffsetFetchResponseTopics::default()
    }
}

/// The response for a failed group. It still lists the topics, because old versions have only per-partition errors.
fn fetched_nothing(requested: &OffsetFetchRequestGroup, error_code: i16) -> OffsetFetchResponseGroup {
    let topics = requested.topics.iter().flatten().map(|topic| nothing_of(topic, error_code));
    OffsetFetchResponseGroup {
        group_id: requested.group_id.clone(),
        topics: topics.collect(),
        error_code,
        ..OffsetFetchResponseGroup::default()
    }
}

/// The response to a request before version 8.
fn as_single(groups: Vec<OffsetFetchResponseGroup>, version: i16) -> OffsetFetchResponse {
    let mut response = OffsetFetchResponse::default();
    let Some(group) = groups.into_iter().next() else { return response };
    if group.error_code != 0 && version >= TOP_LEVEL_ERROR_FROM {
        response.error_code = group.error_code;
    }
    let partition = |partition: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
        ..OffsetFetchResponsePartition::default()
    };
    let topics = group.topics.into_iter().map(|topic| OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(partition).collect(),
        ..OffsetFetchResponseTopic::default()
    });
    response.topics = topics.collect();
    response
}

/// OffsetDelete, version 0.
pub fn delete(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let mut request: OffsetDeleteRequest = call.decode()?;
    let image = coordinator.core.image();
    let mut rejected = Vec::new();
    let mut known = Vec::new();
    let group_id = request.group_id.clone();
    let allowed = call.authorization.group(Operation::Delete, &group_id);
    for mut topic in std::mem::take(&mut request.topics) {
        let denied = call.authorization.topic(Operation::Read, &topic.name).err();
        let found = image.topic(&topic.name).filter(|_| denied.is_none());
        let missing = denied.map_or(ErrorCode::UnknownTopicOrPartition, ErrorCode::from);
        let mut absent = Vec::new();
        topic.partitions.retain(|requested| {
            let is_there =
                found.is_some_and(|found| found.partitions.contains_key(&requested.partition_index));
            if !is_there {
                absent.push(OffsetDeleteResponsePartition {
                    partition_index: requested.partition_index,
                    error_code: missing.code(),
                });
            }
            is_there
        });
        if !absent.is_empty() {
            rejected.push(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: absent });
        }
        if !topic.partitions.is_empty() || found.is_some() {
            known.push(OffsetDeleteRequestTopic { name: topic.name, partitions: topic.partitions });
        }
    }
    request.topics = known;
    let pending = coordinator.submit(allowed, client_of(&call), call.version, Request::OffsetDelete(request));
    Ok(reply_with(call, pending, move |outcome: Outcome<Response>| {
        let mut response = match outcome {
            Ok(Response::OffsetDelete(response)) => response,
            outcome => {
                OffsetDeleteResponse { error_code: failure(&outcome), ..OffsetDeleteResponse::default() }
            }
        };
        if response.error_code == 0 {
            let topics = &mut response.topics;
            let known: HashMap<_, _> =
                topics.iter().enumerate().map(|(index, topic)| (topic.name.clone(), index)).collect();
            for topic in rejected {
                match known.get(&topic.name) {
                    Some(index) => topics[*index].partitions.extend(topic.partitions),
                    None => topics.push(topic),
                }
            }
        }
        response
    }))
}
