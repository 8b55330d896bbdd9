//! DescribeLogDirs (35), versions 1 to 5: the replicas and the free space of each log directory.
//!
//! AlterReplicaLogDirs (34), versions 1 and 2: starts moving replicas between log directories. [`crate::tasks::mover`]
//! completes the moves after the response.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use klamm_metadata::METADATA_VERSION;
use klamm_metadata::authorization::{Authorization, AuthorizedTopic};
use klamm_metadata::record::LEVEL_CORDONED_DIRECTORIES;
use klamm_net::Reply;
use klamm_protocol::messages::alter_replica_log_dirs_request::AlterReplicaLogDirsRequest;
use klamm_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsResponse,
};
use klamm_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use klamm_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use klamm_protocol::tier::TierStatus;
use klamm_protocol::{ApiError, DecodeError, ErrorCode, Str};
use klamm_replication::{PartitionError, ReplicaLogDirs};
use klamm_security::authorization::Operation;
use klamm_storage::{LogDirectory, dir_name_for_future};
use klamm_types::{Order as _, TopicName, TopicPartition, Uuid};
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::core::Core;
use crate::request::call::Call;
use crate::tasks::mover::Mover;

type Partitions = BTreeMap<TopicName, Vec<DescribeLogDirsPartition>>;

type Described = (TopicPartition, ReplicaLogDirs, Option<TierStatus>);

/// Describes every log directory, including failed ones.
pub fn describe_log_dirs(core: &Core, call: &Call) -> Result<Reply, DecodeError> {
    let request: DescribeLogDirsRequest = call.decode()?;
    core.partitions.open_where(|id, _| is_requested(&request, id.topic.as_str(), id.partition));
    let requested = core.partitions.all().into_iter().filter(|partition| {
        let id = partition.id();
        is_requested(&request, id.topic.as_str(), id.partition)
    });
    // Read each partition's location once, or a replica that moves meanwhile could be missing from both directories.
    let logs: Vec<Described> =
        requested.map(|it| (it.id().clone(), it.log_dirs(), core.remote.status(&it))).collect();
    let has_cordons = core.image().feature(METADATA_VERSION) >= LEVEL_CORDONED_DIRECTORIES;
    let working = core.directories.log_dirs().map(|directory| {
        describe_one(directory, has_cordons && core.directories.is_cordoned(directory), &logs)
    });
    let failed = core.directories.failed().iter().map(|(path, _)| offline(path));
    let results = working.chain(failed).collect();
    Ok(call.reply(&DescribeLogDirsResponse { results, ..DescribeLogDirsResponse::default() }))
}

fn describe_one(directory: &LogDirectory, is_cordoned: bool, logs: &[Described]) -> DescribeLogDirsResult {
    let Ok(space) = directory.space() else { return offline(directory.path()) };
    let topics = partitions_of(directory.path(), logs).into_iter().map(|(name, mut partitions)| {
        partitions.order_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic { name: Str::from(name.as_str()), partitions, ..DescribeLogDirsTopic::default() }
    });
    DescribeLogDirsResult {
        log_dir: name_of(directory.path()),
        is_cordoned,
        topics: topics.collect(),
        total_bytes: i64::try_from(space.total_bytes).unwrap_or(-1),
        usable_bytes: i64::try_from(space.usable_bytes).unwrap_or(-1),
        ..DescribeLogDirsResult::default()
    }
}

fn partitions_of(directory: &Path, logs: &[Described]) -> Partitions {
    let mut found = Partitions::new();
    for (id, positions, tier) in logs {
        let mut add = |size: u64, offset_lag: i64, is_future_key: bool| {
            found.entry(id.topic.clone()).or_default().push(DescribeLogDirsPartition {
                partition_index: id.partition,
                partition_size: i64::try_from(size).unwrap_or(i64::MAX),
                offset_lag,
                is_future_key,
                unknown_tags: tier
                    .as_ref()
                    .filter(|_| !is_future_key)
                    .map(TierStatus::to_tags)
                    .unwrap_or_default(),
            });
        };
        if *positions.directory == *directory {
            add(positions.size_bytes, 0, false);
        }
        if let Some(future) = positions.future.as_ref().filter(|future| *future.directory == *directory) {
            add(future.size_bytes, future.lag, true);
        }
    }
    found
}

pub fn alter_replica_log_dirs(
    core: &Arc<Core>,
    mover: &Arc<Mover>,
    mut call: Call,
) -> Result<Reply, DecodeError> {
    let request: AlterReplicaLogDirsRequest = call.decode()?;
    call.forget_frame();
    let core = Arc::clone(core);
    let mover = Arc::clone(mover);
    let authorization = call.authorization.widened_by(Operation::Alter);
    Ok(Reply::Later(Box::pin(async move {
        // Creating a log blocks on the disk.
        let begun = spawn_blocking(move || begin_moves(&core, &mover, &authorization, &request)).await;
        call.respond(&begun.unwrap_or_default())
    })))
}

fn begin_moves(
    core: &Core,
    mover: &Mover,
    authorization: &Authorization,
    request: &AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let mut results: BTreeMap<Str, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            for &partition_index in &topic.partitions {
                let allowed = authorization.topic(Operation::Alter, &topic.name).map_err(ApiError::from);
                let outcome =
                    allowed.and_then(|name| begin_move(core, mover, &dir.path, name, partition_index));
                if let Err(failure) = &outcome {
                    let why = failure.description();
                    warn!(topic = %topic.name, partition_index, directory = %dir.path, "cannot move the replica: {why}");
                }
                results.entry(topic.name.clone()).or_default().push(AlterReplicaLogDirPartitionResult {
                    partition_index,
                    error_code: outcome.map_or_else(|failure| failure.code.code(), |()| 0),
                    ..AlterReplicaLogDirPartitionResult::default()
                });
            }
        }
    }
    let results = results.into_iter().map(|(topic_name, partitions)| AlterReplicaLogDirTopicResult {
        topic_name,
        partitions,
        ..AlterReplicaLogDirTopicResult::default()
    });
    AlterReplicaLogDirsResponse { results: results.collect(), ..AlterReplicaLogDirsResponse::default() }
}

/// Starts one move. As in Kafka, a move to the current directory cancels the move in progress, and no move starts while
/// a directory is offline, because it may hold the same log.
fn begin_move(
    core: &Core,
    mover: &Mover,
    path: &str,
    topic: AuthorizedTopic<'_>,
    index: i32,
) -> Result<(), ApiError> {
    let failure = |code: ErrorCode, why: String| ApiError::new(code, why);
    let id = TopicName::new(topic.name())
        .map_err(|error| failure(ErrorCode::InvalidTopicException, error.to_string()))
        .map(|name| TopicPartition::new(name, index))?;
    if dir_name_for_future(&id, Uuid::ZERO).is_none() {
        let why = format!("the topic name in {id} is too long for the directory name of a future replica");
        return Err(failure(ErrorCode::InvalidTopicException, why));
    }
    let Some(directory) = core.directories.log_dirs().find(|directory| *name_of(directory.path()) == *path)
    else {
        let is_known = core.directories.failed().iter().any(|(failed, _)| *name_of(failed) == *path);
        return Err(if is_known {
            failure(ErrorCode::KafkaStorageError, format!("{path} is offline"))
        } else {
            failure(ErrorCode::LogDirNotFound, format!("{path} is not one of this broker's log.dirs"))
        });
    };
    if core.directories.is_cordoned(directory) {
        return Err(failure(ErrorCode::InvalidReplicaAssignment, format!("{path} is cordoned")));
    }
    let partition = core.partition(topic, index).map_err(|code| {
        // `kafka-reassign-partitions` names the directory before it adds the replica.
        core.partitions.prefer_directory(id, directory);
        match code {
            ErrorCode::NotLeaderOrFollower => failure(
                ErrorCode::ReplicaNotAvailable,
                "this broker has no replica of the partition".to_owned(),
            ),
            code => code.into(),
        }
    })?;
    let under_way = partition.future_directory();
    let is_there = **partition.directory() == *directory.path();
    if is_there || under_way.as_deref().is_some_and(|to| to != directory.path()) {
        if let Some(mut other) = partition.cancel_move() {
            mover.enqueue(&partition);
            core.partitions.remove_log(&mut other).map_err(PartitionError::from)?;
        }
    } else if under_way.is_some() {
        return Ok(());
    }
    if is_there {
        return Ok(());
    }
    let is_offline = |directory: &Arc<LogDirectory>| directory.health().failure().is_some();
    if !core.directories.failed().is_empty() || core.directories.log_dirs().any(is_offline) {
        return Err(failure(ErrorCode::KafkaStorageError, "a log directory is offline".to_owned()));
    }
    let begun = core.partitions.begin_move(&partition, directory, &core.config());
    begun.map_err(PartitionError::from)?;
    mover.enqueue(&partition);
    Ok(())
}

fn is_requested(request: &DescribeLogDirsRequest, topic: &str, partition: i32) -> bool {
    let Some(topics) = &request.topics else { return true };
    topics.iter().any(|requested| requested.topic == topic && requested.partitions.contains(&partition))
}

/// The absolute path, as Kafka reports it.
fn name_of(path: &Path) -> Str {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    Str::from(path.display().to_string())
}

fn offline(path: &Path) -> DescribeLogDirsResult {
    DescribeLogDirsResult {
        error_code: ErrorCode::KafkaStorageError.code(),
        log_dir: name_of(path),
        ..DescribeLogDirsResult::default()
    }
}
