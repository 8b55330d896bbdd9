//! The log cleaner: compacts the dirtiest log, and backs off when none is due.
//!
//! Up to `log.cleaner.threads` logs are cleaned concurrently, each by a task that works on blocking threads. Without
//! compacted topics it allocates nothing and scans no logs. A log whose cleaning fails for a reason other than the disk
//! is logged and skipped until the next restart. One that lacks space waits for it. Changed settings apply from the next log on, the
//! throttle immediately.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::CleanerConfig;
use klamm_replication::Partition;
use klamm_storage::cleaner::{CleanError, CleanerStats, Cleaning, CleaningLimits, CompactionRules, Progress};
use klamm_storage::disk::DiskSpace;
use klamm_storage::{Checkpoint, Demand, Dirtiness, Log, NoSpace, Reserve, StorageError};
use klamm_types::{Order as _, Throttle, Uuid, duration_of_ms, random};
use parking_lot::Mutex;
use tokio::task::{JoinSet, spawn_blocking};
use tracing::{debug, error, info, warn};

use super::housekeeping::{Expiry, apply_retention};
use crate::core::{Core, SpaceWait};

/// Half a thread's share of `log.cleaner.io.buffer.size` is read at a time, within these bounds.
const BUFFER_BYTES: (u64, u64) = (16 << 10, 16 << 20);

/// Every command that writes replays the coordinators' logs, whose active segments are not compacted. It therefore rolls them at
/// this size.
const COMMAND_ACTIVE_BYTES_MAX: u64 = 128 << 10;

/// A log that lacked space is tried again after this time even without more space, because it may have more replaced records.
const NO_SPACE_BACKOFF: Duration = Duration::from_secs(300);
/// After a refused write, only an attempt shows more space. The pause begins with this, and doubles up to that time.
const REFUSAL_BACKOFF_MIN: Duration = Duration::from_secs(10);

struct Cleaner {
    core: Arc<Core>,
    throttle: Mutex<Throttle>,
    /// Topic id and index of the uncleanable partitions.
    uncleanable: Mutex<BTreeSet<(Uuid, i32)>>,
    /// Logs for which a round would read more than this are skipped.
    round_bytes_max: u64,
}

/// A log that is being cleaned.
struct Job {
    partition: Arc<Partition>,
    cleaning: Cleaning,
}

impl Job {
    fn work_locked(&mut self) -> Result<Option<CleanerStats>, CleanError> {
        if let Some(kind) = self.cleaning.needed_flush() {
            self.partition.flush_as(kind)?;
            // A partition that is deleted or offline has not been synced.
            self.partition.check_online().map_err(|_| CleanError::Aborted)?;
        }
        self.partition.with_log_exclusive(|log| self.cleaning.work_locked(log))
    }
}

enum Pause {
    /// The throttle requires a pause.
    Rest(Duration),
    Done(CleanerStats),
    Failed(CleanError),
}

/// Runs until the broker stops, then aborts the rounds in progress and removes their files.
pub async fn run(core: Arc<Core>) {
    let cleaner = Cleaner::new(core, u64::MAX);
    let core = &cleaner.core;
    if core.command_start.is_some() {
        // The command may yet be rejected. A short one compacts at its end.
        let config = core.config();
        core.pause(duration_of_ms(config.cleaner.backoff_ms), &config).await;
    }
    let mut running = JoinSet::new();
    while !core.is_stopping() {
        let config = core.config();
        while running.len() < threads(&config.cleaner) && core.partitions.compacts() {
            let finder = Arc::clone(&cleaner);
            match spawn_blocking(move || finder.grab_filthiest()).await {
                Ok(Some(job)) => drop(running.spawn(clean(Arc::clone(&cleaner), job))),
                Ok(None) => break,
                Err(error) => {
                    error!("the log cleaner panicked: {error}");
                    break;
                }
            }
        }
        let backoff = duration_of_ms(config.cleaner.backoff_ms);
        tokio::select! {
            biased;
            () = core.stopping() => break,
            Some(_) = running.join_next(), if !running.is_empty() => {}
            () = core.pause(backoff.max(Duration::from_millis(1)), &config) => {}
        }
    }
    while running.join_next().await.is_some() {}
}

/// For a broker that is about to stop: cleans the logs that are due, one at a time, and starts no new one after
/// `budget`. A round cannot be resumed, so it runs to completion or, above `round_bytes_max`, not at all.
pub async fn catch_up(core: Arc<Core>, budget: Duration, round_bytes_max: u64) {
    let cleaner = Cleaner::new(core, round_bytes_max);
    let core = &cleaner.core;
    if threads(&core.config().cleaner) == 0 || !core.partitions.compacts() {
        return;
    }
    let deadline = core.clock.elapsed() + budget;
    while core.clock.elapsed() < deadline && !core.is_stopping() {
        let finder = Arc::clone(&cleaner);
        let Ok(Some(job)) = spawn_blocking(move || finder.grab_filthiest()).await else { break };
        clean(Arc::clone(&cleaner), job).await;
    }
    for (partition, dirtiness) in cleaner.due() {
        if !cleaner.takes(&dirtiness) {
            warn!(partition = %partition.id(), "the log is too large to be compacted by a short command: run 'klamm serve'");
            continue;
        }
        // Shutdown would abort a round that `run` has started.
        round_ended(core, &partition).await;
    }
}

/// Compacts a whole log that only its coordinator reads, whatever its dirty ratio, and removes its tombstones too.
pub async fn compact_fully(core: Arc<Core>, partition: Arc<Partition>) {
    if threads(&core.config().cleaner) == 0 || !partition.config().cleanup_policy.compact {
        return;
    }
    round_ended(&core, &partition).await;
    let cleaner = Cleaner::new(core, u64::MAX);
    let starter = Arc::clone(&cleaner);
    let begun = spawn_blocking(move || {
        let core = &starter.core;
        let rolled = partition.with_log(-1, |log| Ok(log.roll(core.clock.now_ms())?));
        rolled.inspect_err(|error| core.note_failure(&partition, error)).ok()?;
        starter.begin(partition)
    });
    if let Ok(Some(mut job)) = begun.await {
        job.cleaning.drop_tombstones();
        clean(cleaner, job).await;
    }
}

async fn round_ended(core: &Core, partition: &Partition) {
    const POLL_INTERVAL: Duration = Duration::from_millis(10);
    while partition.peek_log(Log::is_being_cleaned) {
        core.clock.wait(POLL_INTERVAL).await;
    }
}

fn threads(config: &CleanerConfig) -> usize {
    if config.enable { config.threads } else { 0 }
}

async fn clean(cleaner: Arc<Cleaner>, job: Job) {
    let mut job = job;
    loop {
        let config = cleaner.core.config();
        let worker = Arc::clone(&cleaner);
        let worked = spawn_blocking(move || {
            let pause = worker.work(&mut job);
            (job, pause)
        });
        let pause = match worked.await {
            Ok((back, pause)) => {
                job = back;
                pause
            }
            Err(error) => return error!("the log cleaner panicked: {error}"),
        };
        if let Pause::Rest(rest) = pause {
            cleaner.core.pause(rest, &config).await;
            continue;
        }
        let finisher = Arc::clone(&cleaner);
        let finished = spawn_blocking(move || match pause {
            Pause::Done(cleaned) => finisher.finish(&job.partition, &cleaned),
            Pause::Failed(error) => finisher.give_up(&mut job, &error),
            Pause::Rest(_) => {}
        });
        if let Err(error) = finished.await {
            error!("the log cleaner panicked: {error}");
        }
        return;
    }
}

impl Cleaner {
    fn new(core: Arc<Core>, round_bytes_max: u64) -> Arc<Self> {
        Arc::new(Self { core, throttle: Mutex::default(), uncleanable: Mutex::default(), round_bytes_max })
    }

    /// An unknown default stops the compaction of a topic, but not of a coordinator's log that this command has added to.
    fn rules(&self, partition: &Partition) -> CompactionRules {
        let mut rules = CompactionRules::from(&*partition.config());
        if rules.min_compaction_lag_ms == i64::MAX
            && self.core.config().lacks_defaults()
            && partition.id().topic.is_internal()
            && self.core.has_appended_to(partition)
        {
            rules.min_compaction_lag_ms = 0;
        }
        rules
    }

    fn takes(&self, dirtiness: &Dirtiness) -> bool {
        dirtiness.clean_bytes + dirtiness.cleanable_bytes <= self.round_bytes_max
    }

    /// Claims the log with the highest dirty ratio among those that are due and not being cleaned.
    fn grab_filthiest(&self) -> Option<Job> {
        let mut due = self.due();
        due.retain(|(_, dirtiness)| self.takes(dirtiness));
        due.order_by(|(_, one), (_, other)| other.ratio().total_cmp(&one.ratio()));
        due.into_iter().find_map(|(partition, _)| self.begin(partition))
    }

    /// The logs that are dirty enough to be cleaned.
    fn due(&self) -> Vec<(Arc<Partition>, Dirtiness)> {
        let mut due: Vec<(Arc<Partition>, Dirtiness)> = Vec::new();
        if self.core.holds_records() {
            return due;
        }
        for partition in self.core.partitions_to_maintain() {
            let config = partition.config();
            let id = (partition.topic_id(), partition.id().partition);
            let is_uncleanable = || self.uncleanable.lock().contains(&id) || partition.is_moving();
            if !config.cleanup_policy.compact || is_uncleanable() || self.waits_for_space(&partition) {
                continue;
            }
            let rules = self.rules(&partition);
            let now_ms = self.core.clock.now_ms();
            let is_replayed = self.core.command_start.is_some() && partition.id().topic.is_internal();
            let looked = partition.with_log(-1, |log| {
                let active_bytes = log.active_segment_bytes();
                if is_replayed
                    && active_bytes > COMMAND_ACTIVE_BYTES_MAX
                    && log.fits(Demand::of(active_bytes, Reserve::IfSmall))
                {
                    log.roll(now_ms)?;
                }
                let dirtiness = log.dirtiness(&rules, now_ms)?;
                Ok(dirtiness.is_due(&rules).then_some(dirtiness))
            });
            match looked {
                Ok(Some(dirtiness)) if self.is_left_to_its_writer(&partition, &dirtiness) => {}
                Ok(dirtiness) => due.extend(dirtiness.map(|dirtiness| (partition, dirtiness))),
                Err(error) => self.core.note_failure(&partition, &error),
            }
        }
        due
    }

    /// A command cannot tell the next one that a round did not fit, and each would read the log again. So it starts such a round
    /// only for a log that it has written to, or to free a full disk.
    fn is_left_to_its_writer(&self, partition: &Partition, dirtiness: &Dirtiness) -> bool {
        if self.core.command_start.is_none() || self.core.has_appended_to(partition) {
            return false;
        }
        let group_bytes =
            (dirtiness.clean_bytes + dirtiness.cleanable_bytes).min(partition.config().segment_bytes.into());
        let is_short = |space| Demand::of(group_bytes, Reserve::IfSmall).check_against(space).is_err();
        self.space_of(partition).is_some_and(|space| is_short(space) && !space.is_nearly_full(1))
    }

    fn space_of(&self, partition: &Partition) -> Option<DiskSpace> {
        self.core.directories.at(&partition.directory())?.space().ok()
    }

    fn waits_for_space(&self, partition: &Partition) -> bool {
        let id = (partition.topic_id(), partition.id().partition);
        let Some(wait) = self.core.waiting_cleanings.lock().get(&id).copied() else { return false };
        let is_short = |free_bytes| self.space_of(partition).is_some_and(|it| it.usable_bytes < free_bytes);
        self.core.clock.elapsed() < wait.until && wait.free_bytes.is_none_or(is_short)
    }

    fn wait_for_space(&self, partition: &Partition, lack: NoSpace) {
        let id = (partition.topic_id(), partition.id().partition);
        let (free_bytes, pause) = if lack.is_refusal() {
            let earlier = self.core.waiting_cleanings.lock().get(&id).map(|wait| wait.pause);
            (None, earlier.map_or(REFUSAL_BACKOFF_MIN, |pause| (2 * pause).min(NO_SPACE_BACKOFF)))
        } else {
            // Later records may shrink the copy, and its size may be only an upper bound.
            (Some(lack.free_bytes + lack.missing_bytes().div_ceil(8)), NO_SPACE_BACKOFF)
        };
        let wait = SpaceWait { free_bytes, until: self.core.clock.elapsed() + pause, pause };
        if self.core.waiting_cleanings.lock().insert(id, wait).is_none() {
            warn!(partition = %partition.id(), directory = %partition.directory().display(), "compaction waits for space: {lack}");
        }
    }

    fn begin(&self, partition: Arc<Partition>) -> Option<Job> {
        let config = self.core.config();
        let limits = limits(&config.cleaner);
        let rules = self.rules(&partition);
        let now_ms = self.core.clock.now_ms();
        let secret = random::bytes();
        let begun = partition.with_log(-1, |log| Ok(Cleaning::begin(log, &rules, &limits, secret, now_ms)));
        match begun.inspect_err(|error| self.core.note_failure(&partition, error)).ok()? {
            // Check after starting: a move that starts later aborts the round. Nothing has been written yet.
            Ok(_) if partition.is_moving() => None,
            Ok(cleaning) => cleaning.map(|cleaning| Job { partition, cleaning }),
            Err(error) => {
                self.note_failed_round(&partition, &error.into());
                None
            }
        }
    }

    /// Cleans until the round ends or is throttled.
    fn work(&self, job: &mut Job) -> Pause {
        loop {
            if *self.core.stopping.borrow() {
                return Pause::Failed(CleanError::Aborted);
            }
            match job.cleaning.work() {
                Ok(Progress::Worked(bytes)) => {
                    let rate = self.core.config().cleaner.io_max_bytes_per_second;
                    let rest = self.throttle.lock().delay_for(bytes, rate, self.core.clock.elapsed());
                    if !rest.is_zero() {
                        return Pause::Rest(rest);
                    }
                }
                Ok(Progress::NeedsLog) => match job.work_locked() {
                    Ok(None) => {}
                    Ok(Some(cleaned)) => return Pause::Done(cleaned),
                    Err(error) => return Pause::Failed(error),
                },
                Err(error) => return Pause::Failed(error),
            }
        }
    }

    /// Checkpoints the cleaner offset, and applies the retention that waited for the round.
    fn finish(&self, partition: &Arc<Partition>, cleaned: &CleanerStats) {
        info!(
            partition = %partition.id(),
            from = %cleaned.first_dirty_offset,
            to = %cleaned.cleaner_point,
            keys = cleaned.keys,
            "cleaned: {} records of {}, {} bytes of {}, {} segments of {}",
            cleaned.records_after,
            cleaned.records_before,
            cleaned.bytes_after,
            cleaned.bytes_before,
            cleaned.segments_after,
            cleaned.segments_before,
        );
        self.core.waiting_cleanings.lock().remove(&(partition.topic_id(), partition.id().partition));
        if cleaned.records_keyless > 0 {
            warn!(partition = %partition.id(), records = cleaned.records_keyless, "records without a key were dropped");
        }
        self.core.partitions.with_checkpoints(None, |points| {
            self.core.directories.write_checkpoint(Checkpoint::Cleaner, &points);
        });
        // A command leaves it to the housekeeping, which keeps what the command has written.
        if self.core.command_start.is_some() {
            return;
        }
        apply_retention(
            &self.core,
            std::slice::from_ref(partition),
            Expiry::Scheduled,
            self.core.clock.now_ms(),
        );
    }

    fn give_up(&self, job: &mut Job, why: &CleanError) {
        job.partition.with_log_exclusive(|log| job.cleaning.abandon(log));
        self.note_failed_round(&job.partition, why);
    }

    fn note_failed_round(&self, partition: &Partition, why: &CleanError) {
        match why {
            CleanError::Aborted => debug!(partition = %partition.id(), "cleaning aborted"),
            CleanError::NoSpace(lack) => self.wait_for_space(partition, *lack),
            CleanError::Storage(StorageError::Offline(_)) => self.core.failures.check(),
            why => {
                warn!(partition = %partition.id(), "cannot clean the log; it is marked uncleanable until the next restart: {why}");
                self.uncleanable.lock().insert((partition.topic_id(), partition.id().partition));
                self.core.failures.check();
            }
        }
    }
}

/// One thread's share of the buffers.
fn limits(config: &CleanerConfig) -> CleaningLimits {
    let threads = config.threads.max(1) as u64;
    let buffer_bytes = (config.io_buffer_bytes / threads / 2).clamp(BUFFER_BYTES.0, BUFFER_BYTES.1);
    CleaningLimits {
        key_map_bytes: config.dedupe_buffer_bytes / threads,
        key_map_load_factor: config.load_factor,
        buffer_bytes: buffer_bytes as usize,
    }
}
