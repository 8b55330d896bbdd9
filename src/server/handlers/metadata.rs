//! Metadata (3), versions 0 to 13: brokers, topics and partition leaders. Creates missing topics if the request and
//! `auto.create.topics.enable` allow it.

use std::sync::Arc;

use klamm_metadata::{Authorization, Image, Topic};
use klamm_net::Reply;
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use klamm_protocol::{DecodeError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::{Order as _, TopicName};

use super::cluster::{cluster_operations, controller_id};
use super::partition_state::PartitionStates;
use super::topics;
use crate::core::Core;
use crate::request::call::{Call, text};

/// The first version that can request topics by id.
const TOPIC_IDS_FROM: i16 = 12;

pub fn handle(core: &Arc<Core>, mut call: Call) -> Result<Reply, DecodeError> {
    let request: MetadataRequest = call.decode()?;
    call.forget_frame();
    if let Some(error) = reject(&request, call.version) {
        return Ok(call.reply(&rejection(&request, error)));
    }
    let (missing, rejected) = to_create(core, &call.authorization, &request);
    if missing.is_empty() {
        return Ok(call.reply(&respond(core, &call, &request, &rejected)));
    }
    let core = Arc::clone(core);
    Ok(Reply::Later(Box::pin(async move {
        topics::create_automatically(&core, &call, missing).await;
        call.respond(&respond(&core, &call, &request, &rejected))
    })))
}

/// Each topic needs a name or, from version 12 on, an id.
fn reject(request: &MetadataRequest, version: i16) -> Option<ErrorCode> {
    let is_wrong = |topic: &MetadataRequestTopic| match version {
        ..TOPIC_IDS_FROM => topic.name.is_none() || !topic.topic_id.is_zero(),
        _ => topic.name.is_none() && topic.topic_id.is_zero(),
    };
    let topics = request.topics.as_deref().unwrap_or_default();
    topics.iter().any(is_wrong).then_some(ErrorCode::InvalidRequest)
}

/// Sets the error at the top level and on each topic, because versions before 13 have no top-level code.
fn rejection(request: &MetadataRequest, error: ErrorCode) -> MetadataResponse {
    let topic = |requested: &MetadataRequestTopic| MetadataResponseTopic {
        error_code: error.code(),
        name: Some(requested.name.clone().unwrap_or_default()),
        topic_id: requested.topic_id,
        ..MetadataResponseTopic::default()
    };
    MetadataResponse {
        error_code: error.code(),
        topics: request.topics.iter().flatten().map(topic).collect(),
        ..MetadataResponse::default()
    }
}

/// The missing topics to create automatically, and those that the client is not authorized to create.
fn to_create(
    core: &Core,
    authorization: &Authorization,
    request: &MetadataRequest,
) -> (Vec<TopicName>, Vec<TopicName>) {
    if !request.allow_auto_topic_creation || !core.config().auto_create_topics_enable {
        return Default::default();
    }
    let image = core.image();
    let requested = request.topics.as_deref().unwrap_or_default();
    let names =
        requested.iter().filter(|topic| topic.topic_id.is_zero()).filter_map(|topic| topic.name.as_ref());
    let mut missing: Vec<TopicName> = names
        .filter(|name| image.topic(name).is_none())
        .filter(|name| authorization.allows(Operation::Describe, (ResourceType::Topic, name)))
        .filter_map(|name| TopicName::new(name).ok())
        .collect();
    missing.order();
    missing.dedup();
    if missing.is_empty() || authorization.allows_on_cluster(Operation::Create) {
        return (missing, Vec::new());
    }
    missing.into_iter().partition(|name| authorization.topic(Operation::Create, name.as_str()).is_ok())
}

/// `rejected` lists the missing topics that the client is not authorized to create.
fn respond(core: &Core, call: &Call, request: &MetadataRequest, rejected: &[TopicName]) -> MetadataResponse {
    let image = core.image();
    let authorization = &call.authorization;
    let mut topics: Vec<MetadataResponseTopic> = match &request.topics {
        Some(requested) if !(requested.is_empty() && call.version == 0) => {
            requested.iter().map(|topic| describe_requested(core, &image, authorization, topic)).collect()
        }
        _ => {
            let is_seen = |name| authorization.allows(Operation::Describe, (ResourceType::Topic, name));
            let seen = image.topics().iter().filter(|topic| is_seen(topic.name.as_str()));
            seen.map(|topic| describe(core, &image, topic)).collect()
        }
    };
    let is_rejected = |name: &str| rejected.iter().any(|rejected| rejected.as_str() == name);
    for topic in &mut topics {
        let name = topic.name.as_deref().unwrap_or_default();
        if topic.error_code == 0 && request.include_topic_authorized_operations {
            topic.topic_authorized_operations = authorization.operations(ResourceType::Topic, name);
        } else if topic.error_code != 0 && is_rejected(name) {
            topic.error_code = ErrorCode::TopicAuthorizationFailed.code();
        }
    }
    let brokers = brokers(&image, call);
    if call.version == 0 {
        let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| omit_unavailable(partition, &brokers));
    }
    let mut response = MetadataResponse {
        brokers,
        cluster_id: text(core.cluster_id.clone()),
        controller_id: controller_id(core, &image),
        topics,
        ..MetadataResponse::default()
    };
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = cluster_operations(authorization);
    }
    response
}

/// Clients of version 0 expect an address for every replica.
fn omit_unavailable(partition: &mut MetadataResponsePartition, brokers: &[MetadataResponseBroker]) {
    let is_listed = |id: &i32| brokers.iter().any(|broker| broker.node_id == *id);
    if partition.error_code == 0 && !partition.replica_nodes.iter().all(is_listed) {
        partition.error_code = ErrorCode::ReplicaNotAvailable.code();
    }
    partition.replica_nodes.retain(is_listed);
    partition.isr_nodes.retain(is_listed);
}

/// The unfenced brokers, with their endpoints on the listener that the request came in on.
fn brokers(image: &Image, call: &Call) -> Vec<MetadataResponseBroker> {
    let unfenced = image.brokers().values().filter(|broker| !broker.fenced);
    unfenced
        .filter_map(|broker| {
            let endpoint = call.endpoint_of(broker)?;
            Some(MetadataResponseBroker {
                node_id: broker.id,
                host: Str::from(endpoint.host.as_str()),
                port: i32::from(endpoint.port),
                rack: broker.rack.as_deref().map(Str::from),
                ..MetadataResponseBroker::default()
            })
        })
        .collect()
}

fn describe_requested(
    core: &Core,
    image: &Image,
    authorization: &Authorization,
    requested: &MetadataRequestTopic,
) -> MetadataResponseTopic {
    let (found, name) = match &requested.name {
        Some(name) if requested.topic_id.is_zero() => (image.topic(name), Some(name.as_str())),
        _ => {
            let found = image.topic_by_id(requested.topic_id);
            (found, found.map(|topic| topic.name.as_str()))
        }
    };
    let denied = name.and_then(|name| authorization.topic(Operation::Describe, name).err());
    if let (Some(topic), None) = (found, &denied) {
        return describe(core, image, topic);
    }
    let error = match &requested.name {
        _ if denied.is_some() => ErrorCode::TopicAuthorizationFailed,
        _ if !requested.topic_id.is_zero() => ErrorCode::UnknownTopicId,
        Some(name) if TopicName::new(name).is_ok() => ErrorCode::UnknownTopicOrPartition,
        _ => ErrorCode::InvalidTopicException,
    };
    MetadataResponseTopic {
        error_code: error.code(),
        name: requested.name.clone(),
        topic_id: requested.topic_id,
        ..MetadataResponseTopic::default()
    }
}

fn describe(core: &Core, image: &Image, topic: &Topic) -> MetadataResponseTopic {
    let states = PartitionStates::of(core, image, topic);
    let partitions = topic.partitions.iter().map(|(&index, partition)| {
        let state = states.partition(index, partition);
        MetadataResponsePartition {
            error_code: state.error.code(),
            partition_index: index,
            leader_id: state.leader,
            leader_epoch: partition.leader_epoch,
            replica_nodes: partition.replicas.clone(),
            isr_nodes: partition.isr.clone(),
            offline_replicas: state.offline_replicas,
            ..MetadataResponsePartition::default()
        }
    });
    MetadataResponseTopic {
        name: text(topic.name.as_str()),
        topic_id: topic.id,
        is_internal: topic.name.is_internal(),
        partitions: partitions.collect(),
        ..MetadataResponseTopic::default()
    }
}
