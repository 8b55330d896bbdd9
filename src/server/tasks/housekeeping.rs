//! Periodic work of a broker: retention, `flush.ms`, checkpoints, producer expiration, removal of deleted files,
//! closing of unused files, metadata snapshots. One task keeps the schedule; the work runs on blocking threads.

use std::sync::Arc;
use std::time::Duration;

use klamm_replication::Partition;
use klamm_storage::{Checkpoint, FlushKind, Log};
use klamm_types::{Offset, duration_of_ms};
use tokio::task::spawn_blocking;
use tracing::{error, info};

use super::blocked_retention;
use crate::core::Core;

/// How often `flush.ms` is checked if a topic sets it. Kafka's flush scheduler does not run by default.
const FLUSH_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often the metadata log's retention and time-based snapshots are checked, as in Kafka.
const METADATA_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// An unused file is closed at the second check.
const UNUSED_FILES_INTERVAL: Duration = Duration::from_secs(15);
/// The longest sleep, so that a clock jump is noticed.
const LONGEST_WAIT: Duration = Duration::from_secs(60);

/// Which records retention may delete for their age. A command does not delete what it has just written, although the
/// timestamps may be old, so that the user can extend the retention first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiry {
    /// All, except that the broker of a command keeps those written since its start until it has run for
    /// `retention.ms`.
    Scheduled,
    /// Those written before the broker of a command started.
    OfEarlierRecords,
    /// None.
    BySizeOnly,
}

impl Expiry {
    /// The offset from which no record of the partition is deleted for its age.
    fn kept_from(self, core: &Core, partition: &Partition) -> Offset {
        let has_run_longer = |retention_ms| core.clock.elapsed() > duration_of_ms(retention_ms);
        match (self, &core.command_start) {
            (Self::BySizeOnly, _) => Offset::ZERO,
            (_, None) => Offset(i64::MAX),
            (Self::Scheduled, _) if partition.config().retention_ms.is_some_and(has_run_longer) => {
                Offset(i64::MAX)
            }
            (_, Some(_)) => partition.end_offset_at_opening(),
        }
    }
}

/// Whether a topic's retention has been extended through the broker of this command.
fn has_extended_retention(core: &Core) -> bool {
    let Some(start) = &core.command_start else { return false };
    start.image.topics().iter().any(|topic| {
        // A changed retention has made the topic's logs due, so they are open.
        let Some(here) = core.partitions.topic_by_id(topic.id) else { return false };
        let Some(partition) = here.online_partitions().next() else { return false };
        let before = start.image.topic_config(&start.config, topic.name.as_str()).retention_ms;
        before.is_some_and(|before| partition.config().retention_ms.is_none_or(|now| now > before))
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Job {
    Retention,
    Flush,
    RecoveryPoints,
    LogStartOffsets,
    CleanerPoints,
    HighWatermarks,
    ProducerExpiry,
    Deletions,
    UnusedFiles,
    Metadata,
}

const JOBS: [Job; 10] = [
    Job::Retention,
    Job::Flush,
    Job::RecoveryPoints,
    Job::LogStartOffsets,
    Job::CleanerPoints,
    Job::HighWatermarks,
    Job::ProducerExpiry,
    Job::Deletions,
    Job::UnusedFiles,
    Job::Metadata,
];

/// Runs until the broker begins to stop. Finishes the current jobs, so none is writing when this returns.
pub async fn run(core: Arc<Core>) {
    let first = duration_of_ms(core.config().log_tasks.initial_delay_ms);
    let mut due = JOBS.map(|job| core.clock.elapsed() + first.min(interval(&core, job)));
    loop {
        let next = due.iter().min().copied().unwrap_or_default();
        let now = core.clock.elapsed();
        tokio::select! {
            () = core.clock.wait_until(next.min(now + LONGEST_WAIT)) => {}
            () = core.partitions.flushed_by_time(), if !core.partitions.flushes_by_time() => {}
            () = core.stopping() => return,
        }
        let now = core.clock.elapsed();
        for (due, job) in
            due.iter_mut().zip(JOBS).filter(|(_, job)| matches!(job, Job::Deletions | Job::Flush))
        {
            // A new deletion or the first timed flush may be due earlier than scheduled.
            *due = (*due).min(now + interval(&core, job));
        }
        let mut ready = Vec::new();
        for (due, job) in due.iter_mut().zip(JOBS).filter(|(due, _)| **due <= now) {
            *due = now + interval(&core, job);
            if has_work(&core, job) {
                ready.push(job);
            }
        }
        if ready.is_empty() {
            core.failures.check_if_changed();
            continue;
        }
        let worker = Arc::clone(&core);
        let done = spawn_blocking(move || {
            ready.into_iter().for_each(|job| work(&worker, job));
            worker.failures.check_if_changed();
        });
        if let Err(error) = done.await {
            error!("housekeeping failed: {error}");
        }
    }
}

/// An idle broker wakes no other thread and touches none of its logs.
fn has_work(core: &Core, job: Job) -> bool {
    let is_touched = |checkpoint| core.partitions.context().is_touched(checkpoint);
    match job {
        Job::Flush => core.partitions.flushes_by_time(),
        Job::RecoveryPoints => is_touched(Checkpoint::RecoveryPoint),
        Job::LogStartOffsets => is_touched(Checkpoint::LogStartOffset),
        Job::CleanerPoints => is_touched(Checkpoint::Cleaner),
        Job::HighWatermarks => is_touched(Checkpoint::HighWatermark),
        Job::Deletions => next_deletion_ms(core).is_some(),
        Job::UnusedFiles => core.directories.all().iter().any(|it| it.context().disk.has_many_open_files()),
        Job::Retention | Job::ProducerExpiry | Job::Metadata => true,
    }
}

fn interval(core: &Core, job: Job) -> Duration {
    let config = core.config();
    let ms = match job {
        Job::Retention => config.log_tasks.retention_check_ms,
        Job::Flush if !core.partitions.flushes_by_time() => return LONGEST_WAIT,
        Job::Flush => return duration_of_ms(config.log_tasks.flush_check_ms).min(FLUSH_CHECK_INTERVAL),
        Job::RecoveryPoints => config.log_tasks.recovery_point_checkpoint_ms,
        Job::LogStartOffsets | Job::CleanerPoints => config.log_tasks.start_offset_checkpoint_ms,
        Job::HighWatermarks => config.log_tasks.high_watermark_checkpoint_ms,
        Job::ProducerExpiry => config.log_tasks.producer_id_expiration_check_ms,
        Job::Deletions => return deletions_due(core),
        Job::UnusedFiles => return UNUSED_FILES_INTERVAL,
        Job::Metadata => return METADATA_CHECK_INTERVAL,
    };
    duration_of_ms(ms)
}

fn deletions_due(core: &Core) -> Duration {
    const SHORTEST: Duration = Duration::from_millis(100);
    // The disk may fill up in the meantime.
    const LONGEST: Duration = Duration::from_secs(1);
    next_deletion_ms(core)
        .map_or(LONGEST_WAIT, |due_ms| duration_of_ms(due_ms - core.clock.now_ms()).clamp(SHORTEST, LONGEST))
}

fn next_deletion_ms(core: &Core) -> Option<i64> {
    core.directories.all().iter().filter_map(|directory| directory.context().deletions.next_due_ms()).min()
}

fn work(core: &Core, job: Job) {
    let now_ms = core.clock.now_ms();
    match job {
        Job::Retention => apply_retention(core, &core.partitions_to_maintain(), Expiry::Scheduled, now_ms),
        Job::Flush => {
            core.partitions.all().iter().for_each(|partition| flush_if_due(partition, now_ms));
        }
        // A periodic checkpoint can wait for space, but one that fails takes its directory offline.
        Job::RecoveryPoints | Job::LogStartOffsets | Job::CleanerPoints | Job::HighWatermarks
            if core.directories.are_out_of_space() => {}
        Job::RecoveryPoints => {
            core.partitions
                .all()
                .iter()
                .for_each(|it| it.with_log_unchecked(Log::request_recovery_snapshot_if_due));
            checkpoint(core, Checkpoint::RecoveryPoint);
        }
        Job::LogStartOffsets => checkpoint(core, Checkpoint::LogStartOffset),
        Job::CleanerPoints => checkpoint(core, Checkpoint::Cleaner),
        Job::HighWatermarks => checkpoint(core, Checkpoint::HighWatermark),
        Job::ProducerExpiry => {
            for partition in core.partitions.all() {
                partition.with_log_unchecked(|log| log.expire_producers(now_ms));
            }
        }
        Job::Deletions => {
            core.directories.tick(now_ms);
        }
        Job::UnusedFiles => {
            core.partitions.all().iter().for_each(|it| it.with_log_unchecked(Log::close_unused_files));
        }
        Job::Metadata => core.controller.maintain(),
    }
}

/// Frees the space of deleted topics and records immediately, without the usual deletion delay. With `retention`, also
/// applies retention. Blocks.
pub fn free_space(core: &Core, retention: Option<Expiry>) {
    let now_ms = core.clock.now_ms();
    let retention = retention.filter(|_| !core.holds_records());
    let partitions = if retention.is_some() { core.partitions_to_maintain() } else { core.partitions.all() };
    let mut trimmed = Vec::new();
    for partition in partitions {
        let is_trimmed = partition.with_log(-1, |log| {
            // The active segment is never deleted, so roll it first.
            if log.log_start_offset() >= log.log_end_offset()
                || (retention.is_some() && log.is_active_segment_over_retention())
            {
                log.roll(now_ms)?;
            }
            Ok(has_segment_below_start(log))
        });
        match is_trimmed {
            Ok(true) => trimmed.push(partition),
            Ok(false) => {}
            Err(error) => core.note_failure(&partition, &error),
        }
    }
    delete_all_retired(core, &trimmed, now_ms);
    if let Some(expiry) = retention {
        apply_retention(core, &core.partitions.all(), expiry, now_ms);
    }
    // Readers can still use the files that they have open.
    core.directories.tick(i64::MAX);
}

fn has_segment_below_start(log: &Log) -> bool {
    log.segment_base_offsets().nth(1).is_some_and(|second| second <= log.log_start_offset())
}

/// Advances log start offsets, checkpoints them, and only then deletes files: see [`Log::expire_segments`].
pub(super) fn apply_retention(core: &Core, partitions: &[Arc<Partition>], expiry: Expiry, now_ms: i64) {
    // The user may be about to extend the retention of another topic, with the next command.
    let is_deferred = expiry == Expiry::OfEarlierRecords && has_extended_retention(core);
    let expiry = if is_deferred { Expiry::BySizeOnly } else { expiry };
    let mut due = Vec::new();
    let is_held = core.holds_records();
    // A backup loses only what DeleteRecords has asked for.
    let expire = |log: &mut Log, kept_from| {
        if is_held {
            Ok(has_segment_below_start(log))
        } else {
            log.expire_segments_keeping(kept_from, now_ms)
        }
    };
    for partition in partitions {
        let kept_from = expiry.kept_from(core, partition);
        match partition.with_log(-1, |log| Ok(expire(log, kept_from)?)) {
            Ok(true) => due.push(Arc::clone(partition)),
            Ok(false) => {}
            Err(error) => core.note_failure(partition, &error),
        }
    }
    delete_all_retired(core, &due, now_ms);
    if is_held {
        return;
    }
    for partition in partitions {
        let find = |log: &mut Log| Ok(log.record_blocking_retention(now_ms)?);
        // Damage is reported to those who read the records.
        blocked_retention::report(core, partition, || partition.with_log(-1, find).ok().flatten());
    }
}

fn delete_all_retired(core: &Core, due: &[Arc<Partition>], now_ms: i64) {
    if !due.is_empty() {
        checkpoint(core, Checkpoint::LogStartOffset);
    }
    due.iter().for_each(|partition| delete_expired_segments(core, partition, now_ms));
}

fn delete_expired_segments(core: &Core, partition: &Partition, now_ms: i64) {
    if partition.peek_log(Log::needs_sync_to_delete)
        && let Err(error) = partition.flush_as(FlushKind::Directory)
    {
        return core.note_failure(partition, &error.into());
    }
    match partition.with_log(-1, |log| Ok(log.delete_expired_segments(now_ms)?)) {
        Ok(deleted) if deleted.segments > 0 => {
            info!(partition = %partition.id(), segments = deleted.segments, "deleted by retention");
        }
        Ok(_) => {}
        Err(error) => core.note_failure(partition, &error),
    }
}

fn flush_if_due(partition: &Partition, now_ms: i64) {
    if partition.with_log(-1, |log| Ok(log.is_flush_due(now_ms))).unwrap_or(false) {
        partition.request_flush(FlushKind::Records);
    }
}

pub(crate) fn checkpoint(core: &Core, kind: Checkpoint) {
    if core.partitions.context().take_touched(kind) {
        core.partitions.with_checkpoints(None, |points| core.directories.write_checkpoint(kind, &points));
    }
}
