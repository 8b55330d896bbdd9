//! What a fetcher does with one partition of a response.

use std::sync::Arc;
use std::time::Duration;

use klamm_net::outgoing::Connection;
use klamm_protocol::messages::fetch_response::PartitionData;
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::{ErrorCode, Records};
use klamm_storage::{AppendError, EpochEnd, Log, StorageError};
use klamm_types::{LeaderEpoch, Offset};
use klamm_workers::Turn;
use parking_lot::Mutex;
use tracing::{debug, info, warn};

use super::ReplicaFetcher;
use super::disk_jobs::{Committed, Next, Outcome};
use crate::divergence::Resume;
use crate::follower::{FetchPosition, FetchedData, FollowerAppend};
use crate::follower_session::{Key, key_of};
use crate::leader::LogOffsets;
use crate::partition::{Partition, PartitionError};
use crate::refetch::Refetch;

/// The special timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
/// Records that find no space are fetched in vain.
const FULL_DISK_BACKOFF: Duration = Duration::from_secs(5);
/// After a copy that did not fit. The next attempt may write as much again.
const NO_SPACE_BACKOFF: Duration = Duration::from_secs(30);

impl ReplicaFetcher {
    pub(super) async fn process_partition_data(
        &mut self,
        connection: &Connection,
        key: Key,
        requested: FetchPosition,
        data: PartitionData,
    ) {
        let Some(partition) = self.partitions.get(&key).cloned() else { return };
        self.record_if_throttled(&partition, fetched_data(&data).bytes.len());
        let code = ErrorCode::from_wire(data.error_code);
        let refetch =
            self.refetches.remove(&key).map(Mutex::into_inner).filter(|it| it.position(requested).is_some());
        let is_about_loss =
            self.with_losses.contains(&key) && partition.position_of_loss(requested) == Some(requested);
        let outcome = match (code, refetch) {
            (ErrorCode::None, Some(refetch)) => Ok(self.refetch(refetch, partition, requested, data)),
            (ErrorCode::None, None) if is_about_loss => {
                Ok(self.begin_refetch(&partition, requested, &fetched_data(&data)).unwrap_or(Next::BackOff))
            }
            (ErrorCode::OffsetOutOfRange, None) if is_about_loss => {
                self.with_losses.remove(&key);
                Ok(Next::Fetch)
            }
            (ErrorCode::None, None) => self.follow(partition, requested, data),
            // The error says nothing about the partition's own log, which is fetched next.
            (ErrorCode::OffsetOutOfRange, Some(_)) => Ok(Next::BackOff),
            (ErrorCode::OffsetOutOfRange, None) => Ok(self.resume(connection, partition, requested).await),
            (ErrorCode::OffsetMovedToTieredStorage, _) => {
                if let Some(start) = self.offset_at(connection, &partition, &requested, EARLIEST_LOCAL).await
                {
                    self.context.restart_from_tier(&partition, requested.leader_epoch, start);
                }
                Ok(Next::BackOff)
            }
            (code, refetch) => {
                self.refetches.extend(refetch.map(|refetch| (key, Mutex::new(refetch))));
                debug!(partition = %partition.id(), leader = %self.leader, "the leader returned a fetch error for the partition: {}", code.name());
                if is_leadership_error(code) || code == ErrorCode::ReplicaNotAvailable {
                    return self.delay_for_leader_mismatch(key);
                }
                Ok(Next::BackOff)
            }
        };
        self.continue_with(key, outcome);
    }

    /// Acts on the outcome of a response or of a disk job.
    pub(super) fn continue_with(&mut self, key: Key, outcome: Outcome) {
        let Some(partition) = self.partitions.get(&key) else { return };
        self.session.touch(key);
        match outcome {
            Ok(Next::Fetch) if self.must_wait_for_quota(partition) => self.delay(key),
            Ok(Next::Fetch) => {
                self.leader_mismatches.remove(&key);
            }
            Ok(Next::Refetch(refetch)) => {
                self.refetches.insert(key, Mutex::new(*refetch));
                self.continue_with(key, Ok(Next::Fetch));
            }
            Ok(Next::Sync(committed)) => {
                self.committed.insert(key, committed);
                if partition.position().is_some_and(|own| self.must_sync_before(&own, partition)) {
                    self.disk_jobs.wait_for_sync(key, Arc::clone(partition));
                } else {
                    self.continue_with(key, Ok(Next::Fetch));
                }
            }
            Ok(Next::BackOff) => self.delay(key),
            Ok(Next::DiskJob(job)) => self.disk_jobs.start(key, job),
            // The directory has logged it.
            Err(error @ PartitionError::Append(AppendError::DiskFull)) => {
                self.context.note_failure(partition, &error);
                self.delay_for(key, FULL_DISK_BACKOFF);
            }
            Err(PartitionError::Storage(error)) if error.no_space().is_some() => {
                if self.short_of_space.insert(key) {
                    warn!(partition = %partition.id(), "the replica stays out of sync until there is space: {error}");
                }
                self.delay_for(key, NO_SPACE_BACKOFF);
            }
            Err(error) => {
                warn!(partition = %partition.id(), leader = %self.leader, "cannot append the fetched records: {error}");
                self.context.note_failure(partition, &error);
                self.delay(key);
            }
        }
    }

    /// A fetch tells the leader that this replica has the records before its offset. One that stays below the high watermark
    /// commits nothing and joins no ISR, so a replica that catches up need not wait for its disk.
    pub(super) fn must_sync_before(&self, own: &FetchPosition, partition: &Partition) -> bool {
        let committed = self.committed.get(&key_of(partition));
        if committed.is_some_and(|it| it.epoch == own.leader_epoch && own.fetch_offset < it.high_watermark) {
            return false;
        }
        partition.peek_log(Log::is_flush_due_by_count)
    }

    /// Applies a response without an error to the partition's own log.
    fn follow(
        &mut self,
        partition: Arc<Partition>,
        requested: FetchPosition,
        data: PartitionData,
    ) -> Outcome {
        let _turn = Turn::begin();
        let now_ms = self.context.clock().now_ms();
        if data.diverging_epoch.end_offset >= 0 {
            let leaders = EpochEnd {
                epoch: LeaderEpoch(data.diverging_epoch.epoch),
                end_offset: Offset(data.diverging_epoch.end_offset),
            };
            return Ok(disk_job(move || truncate(&partition, &requested, leaders, now_ms)));
        }
        let sent = fetched_data(&data);
        if partition.lock_unless_busy().is_none() {
            let is_caught_up = requested.fetch_offset >= sent.high_watermark;
            return Ok(disk_job(move || {
                if is_caught_up {
                    return append(&partition, &requested, &data, now_ms);
                }
                // These records may need a second log, so they are fetched again when the lock is free.
                drop(partition.lock());
                Ok(Next::Fetch)
            }));
        }
        if let Some(leaders) = partition.hidden_divergence(&requested, &sent) {
            return Ok(disk_job(move || truncate(&partition, &requested, leaders, now_ms)));
        }
        if self.must_refetch(&partition, &requested, &sent, now_ms)?
            && let Some(next) = self.begin_refetch(&partition, requested, &sent)
        {
            return Ok(next);
        }
        if !sent.bytes.is_empty() && partition.may_sync_to_append() {
            return Ok(disk_job(move || append(&partition, &requested, &data, now_ms)));
        }
        append(&partition, &requested, &data, now_ms)
    }

    /// Whether the response must not be appended to the partition's own log.
    fn must_refetch(
        &mut self,
        partition: &Partition,
        requested: &FetchPosition,
        sent: &FetchedData<'_>,
        now_ms: i64,
    ) -> Result<bool, StorageError> {
        // The cleaner stays below the high watermark, and so behind every in-sync replica. This broker's metadata cannot tell
        // whether it still is one, and the topic's policy may have changed since the cleaner ran.
        if requested.fetch_offset >= sent.high_watermark || partition.peek_log(Log::is_tiered) {
            return Ok(false);
        }
        let key = key_of(partition);
        if requested.fetch_offset == requested.log_start_offset {
            self.begun_ms.insert(key, self.requested_ms);
            return Ok(false);
        }
        partition.may_miss_tombstones(requested, sent, self.begun_ms.get(&key).copied(), now_ms)
    }

    /// `None` if the partition's log directory is offline.
    fn begin_refetch(
        &self,
        partition: &Arc<Partition>,
        requested: FetchPosition,
        sent: &FetchedData<'_>,
    ) -> Option<Next> {
        let directory = self.context.directory_of(partition)?;
        let partition = Arc::clone(partition);
        let start = sent.log_start_offset;
        let now_ms = self.context.clock().now_ms();
        Some(disk_job(move || {
            let refetch = Refetch::begin(&partition, directory, &requested, start, now_ms)?;
            Ok(Next::Refetch(Box::new(refetch)))
        }))
    }

    fn refetch(
        &self,
        mut refetch: Refetch,
        partition: Arc<Partition>,
        requested: FetchPosition,
        data: PartitionData,
    ) -> Next {
        let now_ms = self.context.clock().now_ms();
        // The second log can miss tombstones too. A pause that a fetch may take must not prevent it from ever completing.
        let pause_ms_max =
            partition.config().delete_retention_ms.max(self.context.config().replication.socket_timeout_ms);
        if data.diverging_epoch.end_offset >= 0 || refetch.paused_ms(now_ms) > pause_ms_max {
            return Next::BackOff;
        }
        disk_job(move || {
            let goes_on = refetch.take(&partition, &requested, &fetched_data(&data), now_ms)?;
            Ok(if goes_on { Next::Refetch(Box::new(refetch)) } else { Next::Fetch })
        })
    }

    /// Handles OFFSET_OUT_OF_RANGE: queries the leader's log start and end offsets, and continues within them.
    async fn resume(
        &self,
        connection: &Connection,
        partition: Arc<Partition>,
        requested: FetchPosition,
    ) -> Next {
        let start = self.offset_at(connection, &partition, &requested, EARLIEST).await;
        let end = self.offset_at(connection, &partition, &requested, LATEST).await;
        let (Some(start), Some(end)) = (start, end) else { return Next::BackOff };
        let offsets = LogOffsets { start, end, held: end, high_watermark: start };
        let now_ms = self.context.clock().now_ms();
        disk_job(move || {
            let Some(resumed) = partition.resume_within(&requested, &offsets, now_ms)? else {
                return Ok(Next::Fetch);
            };
            warn!(
                partition = %partition.id(),
                leader = %requested.leader,
                offset = %requested.fetch_offset,
                "fetch offset is out of range (OFFSET_OUT_OF_RANGE); the leader's log has offsets {start} to {end}: {resumed:?}"
            );
            // If the offset is in range after all, back off and retry.
            Ok(if resumed == Resume::Continue { Next::BackOff } else { Next::Fetch })
        })
    }

    async fn offset_at(
        &self,
        connection: &Connection,
        partition: &Partition,
        requested: &FetchPosition,
        timestamp: i64,
    ) -> Option<Offset> {
        let id = partition.id();
        let request = ListOffsetsRequest {
            replica_id: self.context.identity().0.0,
            topics: vec![ListOffsetsTopic {
                name: id.topic.as_str().into(),
                partitions: vec![ListOffsetsPartition {
                    partition_index: id.partition,
                    current_leader_epoch: requested.leader_epoch.0,
                    timestamp,
                    ..ListOffsetsPartition::default()
                }],
                ..ListOffsetsTopic::default()
            }],
            ..ListOffsetsRequest::default()
        };
        let response = connection.call(&request).await.ok()?;
        let outcome = response.topics.first()?.partitions.first()?;
        (outcome.error_code == 0 && outcome.offset >= 0).then_some(Offset(outcome.offset))
    }
}

fn disk_job(job: impl FnOnce() -> Outcome + Send + 'static) -> Next {
    Next::DiskJob(Box::new(job))
}

fn append(partition: &Partition, requested: &FetchPosition, data: &PartitionData, now_ms: i64) -> Outcome {
    match partition.append_fetched(requested, &fetched_data(data), now_ms)? {
        FollowerAppend::Done { must_flush: true, .. } => {
            let high_watermark = Offset(data.high_watermark);
            Ok(Next::Sync(Committed { epoch: requested.leader_epoch, high_watermark }))
        }
        FollowerAppend::Done { .. } | FollowerAppend::Ignored => Ok(Next::Fetch),
    }
}

fn truncate(partition: &Partition, requested: &FetchPosition, leaders: EpochEnd, now_ms: i64) -> Outcome {
    if let Some(end) = partition.truncate_diverging(requested, leaders, now_ms)? {
        info!(partition = %partition.id(), leader = %requested.leader, %end, "log truncated where it diverged from the leader's");
    }
    Ok(Next::Fetch)
}

fn fetched_data(data: &PartitionData) -> FetchedData<'_> {
    FetchedData {
        bytes: match &data.records {
            Some(Records::Inline(bytes)) => bytes,
            _ => &[],
        },
        high_watermark: Offset(data.high_watermark),
        log_start_offset: Offset(data.log_start_offset),
    }
}

/// Whether one of the two brokers has stale metadata.
fn is_leadership_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
    )
}
