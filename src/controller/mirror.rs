//! AlterMirrorTopic and DescribeMirrorTopics: the state of topics that are copies.
//!
//! Every change of a partition's state also raises its leader epoch, which fences the writes and fetches of the previous
//! state.

use std::sync::Arc;

use klamm_config::{REMOTE_STORAGE_ENABLE, is_true};
use klamm_metadata::{Image, KLAMM_FEATURE, MetadataRecord, PartitionRegistration, Topic};
use klamm_protocol::messages::alter_mirror_topic_request::{AlterMirrorPartition, AlterMirrorTopicRequest};
use klamm_protocol::messages::alter_mirror_topic_response::AlterMirrorTopicResponse;
use klamm_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klamm_protocol::messages::describe_mirror_topics_request::DescribeMirrorTopicsRequest;
use klamm_protocol::messages::describe_mirror_topics_response::{
    DescribeMirrorTopicsResponse, DescribedMirrorPartition, DescribedMirrorTopic, DescribedPromotion,
};
use klamm_protocol::messages::mirror_partition_state::{MirrorCut, MirrorPartitionState, MirrorPromotion};
use klamm_protocol::messages::producer_ids_record::ProducerIdsRecord;
use klamm_protocol::mirror::{MirrorAction, MirrorState};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_storage::PROMOTION_EPOCH_STEP;
use klamm_types::{TopicName, Uuid};

use super::decision::{Context, Decision, DecisionResponse, decision_response, repeated};
use super::placement::place;
use super::producer_ids::BLOCK_SIZE;
use super::topics::{self, PARTITIONS_PER_REQUEST_MAX, new_partition};

/// Higher IDs are not avoided: this cluster never reaches them, and must not run out.
pub const COPIED_PRODUCER_ID_MAX: i64 = i64::MAX / 2;
/// Leaves room for the elections to come.
const COPIED_EPOCH_MAX: i32 = i32::MAX - 1_000_000;
/// The most cuts and promotions that a partition remembers.
const HISTORY_MAX: usize = 16;
const SOURCE_NAME_BYTES_MAX: usize = 255;

type Records = Result<Vec<MetadataRecord>, ApiError>;

/// Rejects the registration of a Kafka node that would take the records in the tier for deleted, or would let producers write
/// to a copy, and drop its state.
pub(super) fn check_node<'a>(
    image: &Image,
    mut features: impl Iterator<Item = &'a str>,
) -> Result<(), ApiError> {
    if features.any(|name| name == KLAMM_FEATURE.0) {
        return Ok(());
    }
    let message = if let Some(topic) = image.tiered_topics().next()
        && image.has_own_tiering()
    {
        format!("Topic {topic} is in klamm's tier, which Apache Kafka cannot read.")
    } else if let Some(topic) = image.read_only_topic() {
        format!(
            "Topic {} is in {} state, which Apache Kafka does not support. Promote it, or finish its restore, first.",
            topic.name,
            topic.mirror_state().name()
        )
    } else {
        return Ok(());
    };
    // The response to a broker has no message.
    tracing::warn!("rejected the registration of a node: {message}");
    Err(ApiError::new(ErrorCode::UnsupportedVersion, message))
}

/// Rejects an ordinary request that would make a copy differ from its source.
pub(super) fn check_writable(topic: &Topic) -> Result<(), ApiError> {
    match topic.mirror_state() {
        state if state.is_read_only() => Err(ApiError::new(
            ErrorCode::PolicyViolation,
            format!("Topic {} {}.", topic.name, state.remedy()),
        )),
        _ => Ok(()),
    }
}

fn unsupported_reason(context: &Context<'_>, voters: &[i32]) -> Option<String> {
    let others =
        context.image().nodes_of_other_programs(voters).into_iter().filter(|id| *id != context.node_id);
    let others: Vec<String> = others.map(|id| id.to_string()).collect();
    (!others.is_empty()).then(|| {
        format!(
            "the cluster has nodes that run Apache Kafka, and would drop the state of a copy: {}; \
             replace or unregister them first",
            others.join(", ")
        )
    })
}

pub(super) fn alter(
    context: &mut Context<'_>,
    request: &AlterMirrorTopicRequest,
    voters: &[i32],
) -> Decision<AlterMirrorTopicResponse> {
    let mut response = AlterMirrorTopicResponse::default();
    let records = decide(context, request, voters).unwrap_or_else(|rejection| {
        response.reject(&rejection);
        Vec::new()
    });
    if response.error_code == 0 {
        response.topic_id = context.image().topic(&request.name).map_or(request.topic_id, |topic| topic.id);
    }
    Decision { records, response }
}

fn decide(context: &mut Context<'_>, request: &AlterMirrorTopicRequest, voters: &[i32]) -> Records {
    let action = MirrorAction::from_id(request.action)
        .ok_or_else(|| invalid(format!("Unknown action {}.", request.action)))?;
    check_request(context, request, action)?;
    if matches!(action, MirrorAction::Create | MirrorAction::Demote)
        && let Some(why) = unsupported_reason(context, voters)
    {
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, why));
    }
    let topic = match context.image().topic(&request.name).cloned() {
        None if action == MirrorAction::Create => return create(context, request),
        Some(topic) if action == MirrorAction::Create || topic.id == request.topic_id => topic,
        _ => {
            let message =
                format!("There is no topic {} with ID {}.", request.name.as_str(), request.topic_id);
            return Err(ApiError::new(ErrorCode::UnknownTopicId, message));
        }
    };
    if matches!(action, MirrorAction::Demote | MirrorAction::Cut) {
        super::tiering::check_not_tiered(context.image(), &topic)?;
    }
    let records = match (action, topic.mirror_state()) {
        (MirrorAction::Create, _) => grow(context, request, &topic)?,
        (MirrorAction::Demote, state) if state != MirrorState::Stopping => demote(request, &topic),
        (MirrorAction::Raise, state) if state != MirrorState::Ordinary => {
            raise(context.image(), request, &topic)?
        }
        (MirrorAction::Cut, state) if state.is_copying() => cut(context.next_offset, request, &topic)?,
        (MirrorAction::Stop, state) if state.is_copying() => stop(&topic),
        (MirrorAction::Promote, MirrorState::Stopping) => promote(context.image(), request, &topic)?,
        (MirrorAction::Stop, MirrorState::Stopping)
        | (MirrorAction::Stop | MirrorAction::Promote, MirrorState::Promoted) => Vec::new(),
        (_, state) => {
            check_writable(&topic)?;
            let message =
                format!("Topic {} is not in mirror or restore state: it is {}.", topic.name, state.name());
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
    };
    if request.validate_only {
        return Ok(Vec::new());
    }
    context.apply(&records)?;
    Ok(records)
}

fn check_request(
    context: &Context<'_>,
    request: &AlterMirrorTopicRequest,
    action: MirrorAction,
) -> Result<(), ApiError> {
    let needed: &[Operation] = match action {
        // Brokers do this for the batches that they are sent.
        MirrorAction::Raise => &[],
        MirrorAction::Demote | MirrorAction::Cut => &[Operation::Write, Operation::Delete],
        MirrorAction::Create | MirrorAction::Stop | MirrorAction::Promote => &[Operation::Write],
    };
    for operation in needed {
        context.authorization.topic(*operation, &request.name)?;
    }
    if TopicName::new(&request.name).is_ok_and(|name| name.is_internal()) {
        let message =
            format!("Topic {} belongs to a coordinator, and cannot be a copy.", request.name.as_str());
        return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    }
    let names_state = matches!(action, MirrorAction::Create | MirrorAction::Demote);
    if names_state && !MirrorState::from_id(request.state).is_some_and(MirrorState::is_copying) {
        return Err(invalid("A copy begins in mirror or restore state."));
    }
    if request.source_cluster_id.len().max(request.source_topic.len()) > SOURCE_NAME_BYTES_MAX {
        return Err(invalid(format!(
            "The names of the source are limited to {SOURCE_NAME_BYTES_MAX} bytes."
        )));
    }
    let indexes: Vec<String> =
        request.partitions.iter().map(|partition| partition.index.to_string()).collect();
    match repeated(indexes.iter().map(String::as_str)).first() {
        Some(index) => Err(invalid(format!("Partition {index} is named twice."))),
        None => Ok(()),
    }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn create(context: &mut Context<'_>, request: &AlterMirrorTopicRequest) -> Records {
    let id = Some(request.topic_id).filter(|id| !id.is_zero());
    if id.is_some_and(Uuid::is_reserved) {
        return Err(invalid(format!("Topic ID {} is reserved.", request.topic_id)));
    }
    if let Some(other) = context.image().topic_by_id(request.topic_id) {
        let message = format!("Topic {} already has the ID {}.", other.name, other.id);
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
    }
    let tiers = request.configs.iter().any(|it| it.name == REMOTE_STORAGE_ENABLE && is_true(&it.value));
    if tiers && MirrorState::from_id(request.state) == Some(MirrorState::Mirror) {
        return Err(ApiError::new(
            ErrorCode::InvalidConfig,
            "A mirror cannot be tiered: its records may be cut.",
        ));
    }
    let configs = request.configs.iter().map(|config| CreatableTopicConfig {
        name: config.name.clone(),
        value: Some(config.value.clone()),
        ..Default::default()
    });
    let topic = CreatableTopic {
        name: request.name.clone(),
        num_partitions: request.num_partitions,
        replication_factor: request.replication_factor,
        configs: configs.collect(),
        ..Default::default()
    };
    let ordinary = CreateTopicsRequest {
        topics: vec![topic],
        validate_only: request.validate_only,
        ..Default::default()
    };
    let Decision { mut records, response } = topics::create_as(context, &ordinary, id);
    if let Some(failed) = response.topics.iter().find(|topic| topic.error_code != 0) {
        let message = failed.error_message.as_deref().unwrap_or_default();
        return Err(ApiError::new(ErrorCode::from_wire(failed.error_code), message));
    }
    let state = new_state(request, context.next_offset, context.next_offset);
    for record in &mut records {
        if let MetadataRecord::Partition(partition) = record {
            partition.unknown_tags = state.to_tags();
            context.builder.apply(record.clone())?;
        }
    }
    Ok(records)
}

/// A new partition begins with a cut at 0: a broker that was down may still have a deleted topic with the same ID.
fn new_state(request: &AlterMirrorTopicRequest, created_at: i64, next_offset: i64) -> klamm_metadata::Mirror {
    let cuts = vec![MirrorCut { id: next_offset, offset: 0, ..Default::default() }];
    let mut state = MirrorPartitionState { created_at, cuts, ..Default::default() };
    begin_copying(&mut state, request);
    state.into()
}

fn begin_copying(state: &mut MirrorPartitionState, request: &AlterMirrorTopicRequest) {
    state.state = request.state;
    state.stop_epoch = -1;
    state.source_topic_id = request.source_topic_id;
    state.source_cluster_id = request.source_cluster_id.detached();
    state.source_topic = request.source_topic.detached();
    state.restored_run = request.restored_run;
    state.restored_until_ms = request.restored_until_ms;
    state.restored_directory_id = request.restored_directory_id;
}

/// Whether the topic already is the copy that `request` describes.
fn is_same_copy(topic: &Topic, request: &AlterMirrorTopicRequest) -> bool {
    let has_id = request.topic_id.is_zero() || request.topic_id == topic.id;
    topic.mirror().filter(|_| has_id).is_some_and(|it| {
        (it.state, &it.source_cluster_id, &it.source_topic, it.source_topic_id)
            == (request.state, &request.source_cluster_id, &request.source_topic, request.source_topic_id)
    })
}

fn grow(context: &mut Context<'_>, request: &AlterMirrorTopicRequest, topic: &Topic) -> Records {
    let Some(mirror) = topic.mirror().filter(|_| is_same_copy(topic, request)) else {
        let name = &topic.name;
        let state = topic.mirror_state().name();
        let message =
            format!("Topic '{name}' already exists, and is not this copy (ID {}, state {state}).", topic.id);
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
    };
    let has = topic.partitions.len();
    let more = usize::try_from(request.num_partitions).unwrap_or(0).saturating_sub(has);
    if more as i64 > PARTITIONS_PER_REQUEST_MAX {
        let message = format!("A request can add at most {PARTITIONS_PER_REQUEST_MAX} partitions.");
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    if more == 0 || request.validate_only {
        return Ok(Vec::new());
    }
    let factor = topic.partitions.values().next().map_or(1, |partition| partition.replicas.len());
    let replicas = place(context.builder.image(), more, factor, context.next_start)?;
    context.charge(more)?;
    let tags = new_state(request, mirror.created_at, context.next_offset).to_tags();
    let records = (has as i32..).zip(&replicas).map(|(index, replicas)| {
        let mut record = new_partition(context.image(), topic.id, index, replicas);
        record.unknown_tags = tags.clone();
        record.into()
    });
    Ok(records.collect())
}

/// The record of a partition in a later leader epoch, with a changed state.
fn changed(
    topic: &Topic,
    (index, partition): (&i32, &PartitionRegistration),
    leader_epoch: i32,
    change: impl FnOnce(&mut MirrorPartitionState),
) -> MetadataRecord {
    let mut state = partition.mirror.as_deref().cloned().unwrap_or_default();
    change(&mut state);
    let next = PartitionRegistration {
        leader_epoch: leader_epoch.max(partition.leader_epoch.saturating_add(1)),
        partition_epoch: partition.partition_epoch.saturating_add(1),
        mirror: Some(state.into()),
        ..partition.clone()
    };
    next.to_record(topic.id, *index).into()
}

fn demote(request: &AlterMirrorTopicRequest, topic: &Topic) -> Vec<MetadataRecord> {
    let partitions = topic.partitions.iter().filter(|_| !is_same_copy(topic, request));
    partitions.map(|partition| changed(topic, partition, 0, |state| begin_copying(state, request))).collect()
}

fn find<'a>(
    topic: &'a Topic,
    requested: &AlterMirrorPartition,
) -> Result<(&'a i32, &'a PartitionRegistration), ApiError> {
    let message = || format!("Topic {} has no partition {}.", topic.name, requested.index);
    topic.partitions.get_key_value(&requested.index).ok_or_else(|| invalid(message()))
}

/// Like [`find`], if the partition is still in the leader epoch in which the client looked at it.
fn find_current<'a>(
    topic: &'a Topic,
    requested: &AlterMirrorPartition,
) -> Result<(&'a i32, &'a PartitionRegistration), ApiError> {
    let (index, partition) = find(topic, requested)?;
    if partition.leader_epoch != requested.current_leader_epoch {
        let message =
            format!("The leader epoch of {}-{index} has changed to {}.", topic.name, partition.leader_epoch);
        return Err(ApiError::new(ErrorCode::FencedLeaderEpoch, message));
    }
    match requested.offset {
        0.. => Ok((index, partition)),
        offset => Err(invalid(format!("Offset {offset} of {}-{index} is negative.", topic.name))),
    }
}

fn raise(image: &Image, request: &AlterMirrorTopicRequest, topic: &Topic) -> Records {
    let mut records: Vec<_> =
        producer_ids_above(image, request).map(MetadataRecord::from).into_iter().collect();
    for requested in &request.partitions {
        let partition = find(topic, requested)?;
        let epoch = requested.mirrored_epoch;
        if epoch > COPIED_EPOCH_MAX {
            return Err(invalid(format!("Leader epoch {epoch} is above the limit of {COPIED_EPOCH_MAX}.")));
        }
        if epoch > partition.1.leader_epoch {
            // With room to spare, so that not every election at the source interrupts replication here.
            records.push(changed(topic, partition, epoch + PROMOTION_EPOCH_STEP, |_| {}));
        }
    }
    Ok(records)
}

fn producer_ids_above(image: &Image, request: &AlterMirrorTopicRequest) -> Option<ProducerIdsRecord> {
    (image.next_producer_id()..=COPIED_PRODUCER_ID_MAX).contains(&request.highest_producer_id).then(|| {
        ProducerIdsRecord {
            broker_id: -1,
            next_producer_id: request.highest_producer_id + i64::from(BLOCK_SIZE),
            ..Default::default()
        }
    })
}

fn cut(id: i64, request: &AlterMirrorTopicRequest, topic: &Topic) -> Records {
    let cut_one = |requested: &AlterMirrorPartition| {
        Ok(changed(topic, find_current(topic, requested)?, 0, |state| {
            // This cut includes every earlier one at a higher offset.
            state.cuts.retain(|cut| cut.offset < requested.offset);
            if state.cuts.len() >= HISTORY_MAX {
                // Only a replica that has missed all the later cuts is cut further than necessary.
                let oldest = state.cuts.remove(0);
                state.cuts[0].offset = oldest.offset;
            }
            state.cuts.push(MirrorCut { id, offset: requested.offset, ..Default::default() });
        }))
    };
    request.partitions.iter().map(cut_one).collect()
}

fn stop(topic: &Topic) -> Vec<MetadataRecord> {
    let stop_one = |partition: (&i32, &PartitionRegistration)| {
        let epoch = partition.1.leader_epoch.saturating_add(PROMOTION_EPOCH_STEP);
        changed(topic, partition, epoch, |state| {
            state.state = MirrorState::Stopping as i8;
            state.stop_epoch = epoch;
        })
    };
    topic.partitions.iter().map(stop_one).collect()
}

fn promote(image: &Image, request: &AlterMirrorTopicRequest, topic: &Topic) -> Records {
    if request.partitions.len() != topic.partitions.len() {
        return Err(invalid(format!(
            "A promotion needs all {} partitions of {}.",
            topic.partitions.len(),
            topic.name
        )));
    }
    let producer_ids = producer_ids_above(image, request);
    let next_producer_id =
        producer_ids.as_ref().map_or(image.next_producer_id(), |record| record.next_producer_id);
    let mut records: Vec<_> = producer_ids.map(MetadataRecord::from).into_iter().collect();
    for requested in &request.partitions {
        records.push(changed(topic, find_current(topic, requested)?, 0, |state| {
            state.state = MirrorState::Promoted as i8;
            if state.promotions.len() >= HISTORY_MAX {
                state.promotions.remove(0);
            }
            state.promotions.push(MirrorPromotion {
                source_cluster_id: state.source_cluster_id.clone(),
                leader_epoch: state.stop_epoch,
                mirrored_epoch: requested.mirrored_epoch,
                offset: requested.offset,
                end_offset: requested.end_offset.max(requested.offset),
                next_producer_id,
                ..Default::default()
            });
        }));
    }
    Ok(records)
}

pub(super) fn describe(
    context: &Context<'_>,
    request: &DescribeMirrorTopicsRequest,
    voters: &[i32],
) -> Decision<DescribeMirrorTopicsResponse> {
    let image = context.image();
    let authorization = &context.authorization;
    let named = |name: &Str| {
        let allowed = authorization.topic(Operation::Describe, name).map_err(ErrorCode::from);
        match allowed.and_then(|_| image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)) {
            Ok(topic) => described(topic),
            Err(code) => {
                DescribedMirrorTopic { name: name.clone(), error_code: code.code(), ..Default::default() }
            }
        }
    };
    let is_listed = |topic: &&Arc<Topic>| {
        topic.mirror().is_some()
            && authorization.allows(Operation::Describe, (ResourceType::Topic, topic.name.as_str()))
    };
    let topics = match &request.names {
        Some(names) => {
            // A name that is repeated must not multiply the response.
            let mut seen = std::collections::BTreeSet::new();
            names.iter().filter(|name| seen.insert(name.as_str())).map(named).collect()
        }
        None => image.topics().iter().filter(is_listed).map(|topic| described(topic)).collect(),
    };
    let unsupported_reason = unsupported_reason(context, voters).map(|why| why.as_str().into());
    Decision {
        records: Vec::new(),
        response: DescribeMirrorTopicsResponse { unsupported_reason, topics, ..Default::default() },
    }
}

fn described(topic: &Topic) -> DescribedMirrorTopic {
    let promotion = |promotion: &MirrorPromotion| DescribedPromotion {
        source_cluster_id: promotion.source_cluster_id.clone(),
        leader_epoch: promotion.leader_epoch,
        mirrored_epoch: promotion.mirrored_epoch,
        offset: promotion.offset,
        ..Default::default()
    };
    let partition = |(index, partition): (&i32, &PartitionRegistration)| DescribedMirrorPartition {
        index: *index,
        leader_epoch: partition.leader_epoch,
        promotions: partition.mirror.iter().flat_map(|mirror| &mirror.promotions).map(promotion).collect(),
        ..Default::default()
    };
    let none = MirrorPartitionState::default();
    let state = topic.mirror().map_or(&none, |mirror| mirror);
    DescribedMirrorTopic {
        name: topic.name.as_str().into(),
        topic_id: topic.id,
        state: state.state,
        source_cluster_id: state.source_cluster_id.clone(),
        source_topic: state.source_topic.clone(),
        source_topic_id: state.source_topic_id,
        restored_run: state.restored_run,
        restored_until_ms: state.restored_until_ms,
        restored_directory_id: state.restored_directory_id,
        partitions: topic.partitions.iter().map(partition).collect(),
        ..Default::default()
    }
}

decision_response!(AlterMirrorTopicResponse, code and message);

impl DecisionResponse for DescribeMirrorTopicsResponse {
    fn reject(&mut self, rejection: &ApiError) {
        (self.error_code, self.error_message) = rejection.fields();
        self.topics.clear();
    }

    fn codes(&self) -> Vec<i16> {
        vec![self.error_code]
    }
}
