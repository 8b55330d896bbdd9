//! CreateTopics: validates names, counts, assignments and configs, and writes one atomic batch per request.

use std::collections::{BTreeMap, BTreeSet};

use klamm_config::TopicConfig;
use klamm_metadata::{ConfigResourceType, Image, MetadataRecord};
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse,
};
use klamm_protocol::messages::partition_record::PartitionRecord;
use klamm_protocol::messages::topic_record::TopicRecord;
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::{METADATA_TOPIC, TopicName, Uuid};

use super::configs::invalid_config;
use super::decision::{Context, Decision, DecisionResponse, SETTINGS_BYTES_MAX, check_text, repeated};
use super::default_replicas::{configured_factor, place_by_brokers};
use super::placement::{check_manual, default_directory, is_active, place};

/// The most partitions that one request may create, because its records form one batch.
pub(super) const PARTITIONS_PER_REQUEST_MAX: i64 = 10_000;

/// Each topic succeeds or fails independently.
pub(super) fn create(
    context: &mut Context<'_>,
    request: &CreateTopicsRequest,
) -> Decision<CreateTopicsResponse> {
    create_as(context, request, None)
}

/// With `id`, the request has one topic, which gets that ID.
pub(super) fn create_as(
    context: &mut Context<'_>,
    request: &CreateTopicsRequest,
    id: Option<Uuid>,
) -> Decision<CreateTopicsResponse> {
    let mut records = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    let twice = repeated(request.topics.iter().map(|topic| topic.name.as_str()));
    let too_large = check_size(request, context.config.num_partitions).err();
    let mut seen = BTreeSet::new();
    let may_all = context.authorization.allows_on_cluster(Operation::Create);
    for topic in &request.topics {
        let outcome = match (&too_large, twice.contains(topic.name.as_str())) {
            // Duplicate entries share one result.
            (_, true) if !seen.insert(topic.name.as_str()) => continue,
            (_, true) => {
                Err(ApiError::new(ErrorCode::InvalidRequest, "Found multiple entries for this topic."))
            }
            (Some(rejection), _) => Err(rejection.clone()),
            _ if may_all => create_one(context, topic, id, request.validate_only),
            _ => match context.authorization.topic(Operation::Create, &topic.name) {
                Ok(_) => create_one(context, topic, id, request.validate_only),
                Err(denied) => Err(denied.into()),
            },
        };
        topics.push(match outcome {
            Ok((mut made, result)) => {
                records.append(&mut made);
                result
            }
            Err(rejection) => rejected(&topic.name, &rejection),
        });
    }
    let throttle_time_ms = context.throttle_time_ms;
    Decision { records, response: CreateTopicsResponse { throttle_time_ms, topics, ..Default::default() } }
}

fn check_size(request: &CreateTopicsRequest, default_partitions: i32) -> Result<(), ApiError> {
    let mut partitions = 0;
    let mut bytes = 0;
    for topic in &request.topics {
        partitions += match (topic.assignments.len(), topic.num_partitions) {
            (0, -1) => i64::from(default_partitions),
            (0, count) => i64::from(count.max(0)),
            (assigned, _) => assigned as i64,
        };
        let size = |value: &Option<Str>| value.as_ref().map_or(0, |value| value.len());
        bytes += topic.configs.iter().map(|config| config.name.len() + size(&config.value)).sum::<usize>();
    }
    if partitions > PARTITIONS_PER_REQUEST_MAX || bytes > SETTINGS_BYTES_MAX {
        return Err(ApiError::new(
            ErrorCode::PolicyViolation,
            format!(
                "Excessively large number of partitions per request: {partitions} with {bytes} bytes of settings; \
                the limits are {PARTITIONS_PER_REQUEST_MAX} and {SETTINGS_BYTES_MAX}."
            ),
        ));
    }
    Ok(())
}

type CreatedTopic = (Vec<MetadataRecord>, CreatableTopicResult);

fn create_one(
    context: &mut Context<'_>,
    topic: &CreatableTopic,
    id: Option<Uuid>,
    validate_only: bool,
) -> Result<CreatedTopic, ApiError> {
    let name = check_name(context.image(), &topic.name)?;
    check_case(context, name.as_str())?;
    let settings = check_settings(context, topic)?;
    let replicas = choose_replicas(context, topic)?;
    let topic_id = if validate_only {
        Uuid::ZERO
    } else {
        context.charge(replicas.len())?;
        id.unwrap_or_else(|| (context.generate_id)())
    };
    let records = topic_records(context.image(), &name, topic_id, &settings, &replicas);
    let mut result = CreatableTopicResult {
        name: topic.name.clone(),
        topic_id,
        num_partitions: i32::try_from(replicas.len()).unwrap_or(i32::MAX),
        replication_factor: replicas
            .first()
            .map_or(-1, |first| i16::try_from(first.len()).unwrap_or(i16::MAX)),
        configs: Some(described(context, &settings, replicas.first().map_or(1, Vec::len))),
        ..CreatableTopicResult::default()
    };
    if !context.authorization.allows(Operation::DescribeConfigs, (ResourceType::Topic, &topic.name)) {
        result.num_partitions = -1;
        result.replication_factor = -1;
        result.configs = Some(Vec::new());
        result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
    }
    if validate_only {
        return Ok((Vec::new(), result));
    }
    for record in &records {
        context.builder.apply(record.clone())?;
    }
    Ok((records, result))
}

/// Checks that the name is valid, unused, and does not collide with another in metric names.
fn check_name(image: &Image, name: &str) -> Result<TopicName, ApiError> {
    let name = TopicName::new(name)
        .map_err(|error| ApiError::new(ErrorCode::InvalidTopicException, error.to_string()))?;
    if name.as_str() == METADATA_TOPIC {
        let message = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    if image.topic(name.as_str()).is_some() {
        let message = format!("Topic '{name}' already exists.");
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, message));
    }
    if let Some(other) = colliding(image, name.as_str()) {
        let message = format!("Topic '{name}' collides with existing topic: {other}");
        return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    }
    Ok(name)
}

/// Two topics would share their partitions' directories on a file system that ignores case.
fn check_case(context: &Context<'_>, name: &str) -> Result<(), ApiError> {
    if context.config.ignores_case()
        && let Some(other) =
            context.image().topics().iter().find(|it| it.name.as_str().eq_ignore_ascii_case(name))
    {
        let message = format!(
            "Topic '{name}' collides with existing topic {}, because the file system ignores case; choose another name.",
            other.name
        );
        return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    }
    Ok(())
}

/// An existing topic whose name differs only in `.` and `_`.
fn colliding<'a>(image: &'a Image, name: &str) -> Option<&'a TopicName> {
    let folded = |byte: u8| if byte == b'.' { b'_' } else { byte };
    if !name.contains(['.', '_']) {
        return None;
    }
    let same =
        |other: &str| other.len() == name.len() && other.bytes().map(folded).eq(name.bytes().map(folded));
    image.topics().iter().map(|topic| &topic.name).find(|other| same(other.as_str()))
}

fn check_settings(
    context: &Context<'_>,
    topic: &CreatableTopic,
) -> Result<BTreeMap<String, String>, ApiError> {
    let mut settings = BTreeMap::new();
    for config in &topic.configs {
        let Some(value) = &config.value else {
            let message = format!("Null value not supported for topic configs: {}", config.name);
            return Err(ApiError::new(ErrorCode::InvalidConfig, message));
        };
        check_text(&config.name, value)?;
        settings.insert(config.name.to_string(), value.to_string());
    }
    TopicConfig::check(context.config, &settings).map_err(invalid_config)?;
    super::tiering::check_settings(context, &topic.name, &settings)?;
    Ok(settings)
}

fn choose_replicas(context: &mut Context<'_>, topic: &CreatableTopic) -> Result<Vec<Vec<i32>>, ApiError> {
    if !topic.assignments.is_empty() {
        return manual_replicas(context.image(), topic);
    }
    let partitions = match topic.num_partitions {
        -1 => context.config.num_partitions,
        count => count,
    };
    let factor = match topic.replication_factor {
        -1 => configured_factor(context),
        factor => Some(factor),
    };
    if partitions <= 0 {
        let message = "Number of partitions was set to an invalid non-positive value.";
        return Err(ApiError::new(ErrorCode::InvalidPartitions, message));
    }
    let partitions = partitions.unsigned_abs() as usize;
    let Some(factor) = factor else { return place_by_brokers(context, partitions) };
    if factor <= 0 {
        let message = "Replication factor was set to an invalid non-positive value.";
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    let factor = usize::from(factor.unsigned_abs());
    place(context.builder.image(), partitions, factor, context.next_start)
}

fn manual_replicas(image: &Image, topic: &CreatableTopic) -> Result<Vec<Vec<i32>>, ApiError> {
    if topic.replication_factor != -1 || topic.num_partitions != -1 {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "A manual partition assignment was specified, but numPartitions and replicationFactor were not both \
             set to -1.",
        ));
    }
    let mut by_number = BTreeMap::new();
    for assignment in &topic.assignments {
        let factor = by_number.values().next().map(|replicas: &&Vec<i32>| replicas.len());
        check_manual(image, assignment.partition_index, &assignment.broker_ids, factor)?;
        if by_number.insert(assignment.partition_index, &assignment.broker_ids).is_some() {
            let message = format!(
                "Found multiple manual partition assignments for partition {}",
                assignment.partition_index
            );
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
        }
    }
    if !by_number.keys().copied().eq(0..topic.assignments.len() as i32) {
        let message = "partitions should be a consecutive 0-based integer sequence";
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(by_number.into_values().cloned().collect())
}

fn topic_records(
    image: &Image,
    name: &TopicName,
    topic_id: Uuid,
    settings: &BTreeMap<String, String>,
    replicas: &[Vec<i32>],
) -> Vec<MetadataRecord> {
    let mut records = Vec::with_capacity(1 + settings.len() + replicas.len());
    let record = TopicRecord { name: name.as_str().into(), topic_id, ..TopicRecord::default() };
    records.push(record.into());
    for (key, value) in settings {
        let record = ConfigRecord {
            resource_type: ConfigResourceType::Topic.id(),
            resource_name: name.as_str().into(),
            name: key.as_str().into(),
            value: Some(value.as_str().into()),
            ..ConfigRecord::default()
        };
        records.push(record.into());
    }
    for (number, replicas) in (0..).zip(replicas) {
        records.push(new_partition(image, topic_id, number, replicas).into());
    }
    records
}

/// A new partition's record. The active replicas form the ISR, and the first of them leads.
pub(super) fn new_partition(image: &Image, topic_id: Uuid, number: i32, replicas: &[i32]) -> PartitionRecord {
    let isr: Vec<i32> = replicas.iter().copied().filter(|replica| is_active(image, *replica)).collect();
    PartitionRecord {
        partition_id: number,
        topic_id,
        replicas: replicas.to_vec(),
        leader: isr.first().copied().unwrap_or(-1),
        isr,
        leader_epoch: 0,
        partition_epoch: 0,
        directories: replicas.iter().map(|replica| default_directory(image, *replica)).collect(),
        ..PartitionRecord::default()
    }
}

fn described(
    context: &Context<'_>,
    settings: &BTreeMap<String, String>,
    replicas: usize,
) -> Vec<CreatableTopicConfigs> {
    let describe = |config: klamm_config::DescribedConfig| CreatableTopicConfigs {
        name: config.name.into(),
        value: config.value.map(Into::into),
        read_only: config.read_only,
        config_source: config.source.id(),
        is_sensitive: config.is_sensitive,
        ..CreatableTopicConfigs::default()
    };
    context.config.describe_topic(settings, replicas).into_iter().map(describe).collect()
}

pub(super) fn rejected(name: &Str, rejection: &ApiError) -> CreatableTopicResult {
    let (error_code, error_message) = rejection.fields();
    CreatableTopicResult {
        name: name.clone(),
        error_code,
        error_message,
        num_partitions: -1,
        replication_factor: -1,
        configs: Some(Vec::new()),
        ..CreatableTopicResult::default()
    }
}

impl DecisionResponse for CreateTopicsResponse {
    fn reject(&mut self, rejection: &ApiError) {
        for topic in self.topics.iter_mut().filter(|topic| topic.error_code == 0) {
            *topic = rejected(&topic.name, rejection);
        }
    }

    fn codes(&self) -> Vec<i16> {
        self.topics.iter().map(|item| item.error_code).collect()
    }
}
