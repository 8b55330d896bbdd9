//! AssignReplicasToDirs and log directory failures. Brokers choose the directories; the controller records them.

use std::collections::{BTreeMap, BTreeSet};

use klamm_metadata::record::LEVEL_DIRECTORIES;
use klamm_metadata::{METADATA_VERSION, MetadataRecord, ReplicaDirectory};
use klamm_protocol::messages::assign_replicas_to_dirs_request::{
    AssignReplicasToDirsRequest, DirectoryData, PartitionData, TopicData,
};
use klamm_protocol::messages::assign_replicas_to_dirs_response::{
    AssignReplicasToDirsResponse, DirectoryData as DirectoryResponse, PartitionData as PartitionResponse,
    TopicData as TopicResponse,
};
use klamm_protocol::messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use klamm_protocol::{ApiError, ErrorCode};
use klamm_types::Uuid;

use super::brokers::check_epoch;
use super::decision::{Context, Decision, DecisionResponse};
use super::elections::leave_where;
use super::partition_change::{Election, PartitionChange};
use super::placement::is_online;

/// Builds a broker's AssignReplicasToDirs request.
pub(super) fn request(
    broker_id: i32,
    broker_epoch: i64,
    replicas: &[ReplicaDirectory],
) -> AssignReplicasToDirsRequest {
    let mut by_directory: BTreeMap<Uuid, BTreeMap<Uuid, Vec<PartitionData>>> = BTreeMap::new();
    for replica in replicas {
        let partition = PartitionData { partition_index: replica.partition, ..PartitionData::default() };
        let topics = by_directory.entry(replica.directory).or_default();
        topics.entry(replica.topic_id).or_default().push(partition);
    }
    let topic = |(topic_id, partitions)| TopicData { topic_id, partitions, ..TopicData::default() };
    let directory = |(id, topics): (Uuid, BTreeMap<Uuid, Vec<PartitionData>>)| DirectoryData {
        id,
        topics: topics.into_iter().map(topic).collect(),
        ..DirectoryData::default()
    };
    let directories = by_directory.into_iter().map(directory).collect();
    AssignReplicasToDirsRequest { broker_id, broker_epoch, directories, ..Default::default() }
}

/// The assignments that the controller has rejected singly, with their errors.
pub(super) fn rejected(response: &AssignReplicasToDirsResponse) -> Vec<(ReplicaDirectory, ErrorCode)> {
    let mut rejected = Vec::new();
    for directory in &response.directories {
        for topic in &directory.topics {
            rejected.extend(topic.partitions.iter().filter(|it| it.error_code != 0).map(|it| {
                let replica = ReplicaDirectory {
                    topic_id: topic.topic_id,
                    partition: it.partition_index,
                    directory: directory.id,
                };
                (replica, ErrorCode::from_wire(it.error_code))
            }));
        }
    }
    rejected
}

/// Records the assignments that have changed. A replica assigned to a directory that has since failed leaves the ISR.
pub(super) fn assign(
    context: &mut Context<'_>,
    request: &AssignReplicasToDirsRequest,
) -> Decision<AssignReplicasToDirsResponse> {
    let mut response = AssignReplicasToDirsResponse::default();
    if let Err(rejection) = check_assign(context, request) {
        response.reject(&rejection);
        return Decision { records: Vec::new(), response };
    }
    let mut records = Vec::new();
    for directory in &request.directories {
        let topics = directory.topics.iter();
        response.directories.push(DirectoryResponse {
            id: directory.id,
            topics: topics
                .map(|topic| assign_topic(context, request.broker_id, directory, topic, &mut records))
                .collect(),
            ..DirectoryResponse::default()
        });
    }
    Decision { records, response }
}

fn check_assign(context: &Context<'_>, request: &AssignReplicasToDirsRequest) -> Result<(), ApiError> {
    if context.image().feature(METADATA_VERSION) < LEVEL_DIRECTORIES {
        let message = "This metadata.version does not track log directories.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
    }
    check_epoch(context, request.broker_id, request.broker_epoch)
}

fn assign_topic(
    context: &mut Context<'_>,
    broker: i32,
    directory: &DirectoryData,
    topic: &TopicData,
    records: &mut Vec<MetadataRecord>,
) -> TopicResponse {
    let mut response = TopicResponse { topic_id: topic.topic_id, ..TopicResponse::default() };
    for requested in &topic.partitions {
        let outcome = assign_one(context, broker, directory.id, topic.topic_id, requested.partition_index);
        let error_code = outcome.as_ref().err().map_or(0, |code| code.code());
        records.extend(outcome.ok().flatten());
        let partition_index = requested.partition_index;
        response.partitions.push(PartitionResponse {
            partition_index,
            error_code,
            ..PartitionResponse::default()
        });
    }
    response
}

fn assign_one(
    context: &mut Context<'_>,
    broker: i32,
    directory: Uuid,
    topic_id: Uuid,
    index: i32,
) -> Result<Option<MetadataRecord>, ErrorCode> {
    let topic = context.image().topic_by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let partition = topic.partitions.get(&index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !partition.replicas.contains(&broker) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let online = context.image().broker(broker).map(|broker| broker.log_dirs.clone()).unwrap_or_default();
    let mut change = PartitionChange::new(context.cluster(), topic, index, partition);
    change.moved = Some((broker, directory));
    if is_online(directory, &online) {
        change.election = Election::Online;
    } else {
        // It failed before the replica was assigned to it.
        change.leaving = Some(broker);
        change.isr.retain(|replica| *replica != broker);
    }
    let record = change.build();
    if let Some(record) = &record {
        context.apply(std::slice::from_ref(record)).map_err(|rejection| rejection.code)?;
    }
    Ok(record)
}

/// Handles failed directories of the co-located broker: removes them from its registration, and its replicas in them
/// from their ISRs.
pub(super) fn fail(context: &mut Context<'_>, failed: &BTreeSet<Uuid>) -> Decision<Noted> {
    let failed: Vec<Uuid> = failed.iter().copied().collect();
    match fail_directories(context, context.node_id, &failed) {
        Ok(records) => Decision { records, response: Ok(()) },
        Err(rejection) => Decision { records: Vec::new(), response: Err(rejection.code) },
    }
}

/// Removes replicas in failed directories from their ISRs, and those directories from the registration.
pub(super) fn fail_directories(
    context: &mut Context<'_>,
    id: i32,
    failed: &[Uuid],
) -> Result<Vec<MetadataRecord>, ApiError> {
    let image = context.image();
    let Some(broker) = image.broker(id) else { return Ok(Vec::new()) };
    let is_news = broker.log_dirs.iter().any(|directory| failed.contains(directory));
    if !is_news || image.feature(METADATA_VERSION) < LEVEL_DIRECTORIES {
        return Ok(Vec::new());
    }
    let online: Vec<Uuid> = broker.log_dirs.iter().copied().filter(|it| !failed.contains(it)).collect();
    let mut records = leave_where(context.cluster(), id, |_, _, partition| {
        partition.isr.contains(&id) && failed.contains(&partition.directory_of(id))
    });
    // An empty list would mean "unchanged". A broker without directories is about to stop anyway.
    if !online.is_empty() {
        records.push(MetadataRecord::from(BrokerRegistrationChangeRecord {
            broker_id: id,
            broker_epoch: broker.epoch,
            log_dirs: online,
            ..BrokerRegistrationChangeRecord::default()
        }));
    }
    context.apply(&records)?;
    Ok(records)
}

impl DecisionResponse for AssignReplicasToDirsResponse {
    fn reject(&mut self, rejection: &ApiError) {
        self.error_code = rejection.code.code();
        self.directories.clear();
    }

    fn codes(&self) -> Vec<i16> {
        vec![self.error_code]
    }
}

/// The result of reporting failed directories.
pub(super) type Noted = Result<(), ErrorCode>;

impl DecisionResponse for Noted {
    fn reject(&mut self, rejection: &ApiError) {
        *self = Err(rejection.code);
    }
}
