//! DeleteTopics and CreatePartitions.

use std::collections::BTreeSet;

use klamm_metadata::{Image, MetadataRecord, Topic};
use klamm_protocol::messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use klamm_protocol::messages::create_partitions_response::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use klamm_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use klamm_protocol::messages::delete_topics_response::{DeletableTopicResult, DeleteTopicsResponse};
use klamm_protocol::messages::remove_topic_record::RemoveTopicRecord;
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::Uuid;

use super::decision::{Context, Decision, decision_response, repeated};
use super::placement::{check_manual, place};
use super::topics::{PARTITIONS_PER_REQUEST_MAX, new_partition};

/// Deletes topics by name or by id.
pub(super) fn delete(
    context: &mut Context<'_>,
    request: &DeleteTopicsRequest,
) -> Decision<DeleteTopicsResponse> {
    let by_name = |name: &Str| DeleteTopicState { name: Some(name.clone()), ..DeleteTopicState::default() };
    let requested: Vec<DeleteTopicState> =
        request.topics.iter().cloned().chain(request.topic_names.iter().map(by_name)).collect();
    let twice = named_twice(context.image(), &requested);
    let may_all = context.authorization.allows_on_cluster(Operation::Delete);
    let mut records = Vec::new();
    let mut responses = Vec::with_capacity(requested.len());
    for state in requested {
        let mut response = DeletableTopicResult { name: state.name.clone(), ..Default::default() };
        response.topic_id = state.topic_id;
        match delete_one(context, &state, &twice, may_all) {
            Ok((name, record)) => {
                response.name = Some(name);
                response.topic_id = record.topic_id;
                records.push(record.into());
            }
            Err(rejection) => {
                (response.error_code, response.error_message) = rejection.fields();
                response.name = response.name.or_else(|| known_name(context, state.topic_id));
            }
        }
        responses.push(response);
    }
    let throttle_time_ms = context.throttle_time_ms;
    Decision { records, response: DeleteTopicsResponse { throttle_time_ms, responses, ..Default::default() } }
}

/// The topics that a request lists more than once, by name or by id. They are not deleted.
fn named_twice(image: &Image, requested: &[DeleteTopicState]) -> BTreeSet<Uuid> {
    let mut seen = BTreeSet::new();
    let ids = requested.iter().filter_map(|state| find_topic(image, state).ok()).map(|topic| topic.id);
    ids.filter(|id| !seen.insert(*id)).collect()
}

fn delete_one(
    context: &mut Context<'_>,
    state: &DeleteTopicState,
    twice: &BTreeSet<Uuid>,
    may_all: bool,
) -> Result<(Str, RemoveTopicRecord), ApiError> {
    if !context.config.delete_topic_enable {
        return Err(ApiError::new(ErrorCode::TopicDeletionDisabled, "Topic deletion is disabled."));
    }
    if let (Some(name), false) = (&state.name, may_all) {
        // Do not reveal to an unauthorized client whether the topic exists.
        context.authorization.topic(Operation::Describe, name)?;
    }
    let topic = find_topic(context.image(), state)?;
    if !may_all {
        context.authorization.topic(Operation::Delete, topic.name.as_str())?;
    }
    let name = topic.name.as_str().into();
    let topic_id = topic.id;
    let partitions = topic.partitions.len();
    if twice.contains(&topic_id) {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "The topic appears more than once in the request.",
        ));
    }
    context.charge(partitions)?;
    let record = RemoveTopicRecord { topic_id, ..RemoveTopicRecord::default() };
    context.builder.apply(record.clone().into())?;
    Ok((name, record))
}

/// The name of a topic requested by id, if the client may describe it.
fn known_name(context: &Context<'_>, id: Uuid) -> Option<Str> {
    let name = context.image().topic_by_id(id)?.name.as_str();
    context.authorization.allows(Operation::Describe, (ResourceType::Topic, name)).then(|| name.into())
}

fn find_topic<'a>(image: &'a Image, state: &DeleteTopicState) -> Result<&'a Topic, ApiError> {
    let reject = |code, message: &str| ApiError::new(code, message);
    match (&state.name, state.topic_id.is_zero()) {
        (Some(_), false) => {
            Err(reject(ErrorCode::InvalidRequest, "You may not specify both topic name and topic id."))
        }
        (None, true) => Err(reject(ErrorCode::InvalidRequest, "Neither topic name nor id were specified.")),
        (Some(name), true) => image.topic(name).map(AsRef::as_ref).ok_or_else(unknown_topic),
        (None, false) => image
            .topic_by_id(state.topic_id)
            .map(AsRef::as_ref)
            .ok_or_else(|| reject(ErrorCode::UnknownTopicId, "This server does not host this topic ID.")),
    }
}

fn unknown_topic() -> ApiError {
    ApiError::new(ErrorCode::UnknownTopicOrPartition, "This server does not host this topic-partition.")
}

pub(super) fn create_partitions(
    context: &mut Context<'_>,
    request: &CreatePartitionsRequest,
) -> Decision<CreatePartitionsResponse> {
    let twice = repeated(request.topics.iter().map(|topic| topic.name.as_str()));
    let mut seen = BTreeSet::new();
    let mut room = PARTITIONS_PER_REQUEST_MAX;
    let mut records = Vec::new();
    let mut results = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut result = CreatePartitionsTopicResult { name: topic.name.clone(), ..Default::default() };
        let outcome = if twice.contains(topic.name.as_str()) {
            if !seen.insert(topic.name.as_str()) {
                continue;
            }
            Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
        } else {
            add_partitions(context, topic, &mut room, request.validate_only)
        };
        match outcome {
            Ok(mut made) => records.append(&mut made),
            Err(rejection) => (result.error_code, result.error_message) = rejection.fields(),
        }
        results.push(result);
    }
    let throttle_time_ms = context.throttle_time_ms;
    Decision {
        records,
        response: CreatePartitionsResponse { throttle_time_ms, results, ..Default::default() },
    }
}

fn add_partitions(
    context: &mut Context<'_>,
    requested: &CreatePartitionsTopic,
    room: &mut i64,
    validate_only: bool,
) -> Result<Vec<MetadataRecord>, ApiError> {
    context.authorization.topic(Operation::Alter, &requested.name)?;
    let topic = context.image().topic(&requested.name).cloned().ok_or_else(unknown_topic)?;
    super::mirror::check_writable(&topic)?;
    let has = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let reject = |message| Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    if requested.count == has {
        return reject(format!("Topic already has {has} partition(s)."));
    }
    if requested.count < has {
        let name = &topic.name;
        let count = requested.count;
        return reject(format!(
            "The topic {name} currently has {has} partition(s); {count} would not be an increase."
        ));
    }
    let more = (requested.count - has).unsigned_abs() as usize;
    *room -= more as i64;
    if *room < 0 {
        return Err(ApiError::new(
            ErrorCode::PolicyViolation,
            format!(
                "Excessively large number of partitions per request: the limit is {PARTITIONS_PER_REQUEST_MAX}."
            ),
        ));
    }
    let factor = topic.partitions.values().next().map_or(1, |partition| partition.replicas.len());
    let replicas = match &requested.assignments {
        Some(assignments) => {
            if assignments.len() != more {
                let message = format!(
                    "Attempted to add {more} additional partition(s), but only {} assignment(s) were specified.",
                    assignments.len()
                );
                return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
            }
            for (number, assignment) in (has..).zip(assignments) {
                check_manual(context.image(), number, &assignment.broker_ids, Some(factor))?;
            }
            assignments.iter().map(|assignment| assignment.broker_ids.clone()).collect()
        }
        None => place(context.builder.image(), more, factor, context.next_start)?,
    };
    if validate_only {
        return Ok(Vec::new());
    }
    context.charge(more)?;
    let mut records = Vec::with_capacity(replicas.len());
    for (number, replicas) in (has..).zip(&replicas) {
        let record = MetadataRecord::from(new_partition(context.image(), topic.id, number, replicas));
        context.builder.apply(record.clone())?;
        records.push(record);
    }
    Ok(records)
}

decision_response!(DeleteTopicsResponse, each of responses);
decision_response!(CreatePartitionsResponse, each of results);
