//! Keeps the tiered partitions of a broker: the leader uploads and expires, and every replica deletes local segments.
//!
//! A partition has one [`Round`] at a time, on a blocking thread. The next is due when its log has changed, and otherwise after
//! `remote.log.manager.task.interval.ms`.

mod garbage;
mod leader;
mod ownership;
mod round;
mod sweep;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_bucket::PartitionKey;
use klamm_config::{Tiering, TopicConfig};
use klamm_replication::Partition;
use klamm_types::{Backoff, LeaderEpoch, Offset, Order as _, Throttle, duration_of_ms, random};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tracing::{error, info, warn};

use self::round::{Progress, Round};
use self::sweep::Sweep;
use crate::core::Core;
use crate::core::remote::{TierError, key_of};

/// How often the logs are looked at, which needs no request.
const TICK: Duration = Duration::from_millis(200);
/// With thousands of partitions, they are looked at less often.
const TICK_PER_PARTITION: Duration = Duration::from_micros(200);
const ROUNDS_MAX: usize = 16;
/// Fewer than the rounds, so that an election does not wait for uploads. Each holds up to 32 MiB, or less on a small node.
const UPLOADS_MAX: usize = 3;
/// Above the time in which a request to the store fails by itself.
const STALL_MIN: Duration = Duration::from_secs(20);

/// What the rounds share.
struct Shared {
    core: Arc<Core>,
    /// See [`klamm_bucket::Claimant::writer`].
    writer: String,
    is_acquired: Mutex<bool>,
    uploads: Semaphore,
    throttle: Mutex<Throttle>,
}

impl Shared {
    /// How often garbage and deleted topics are looked for.
    fn collection_interval(&self) -> Duration {
        let config = &self.core.config().tier;
        duration_of_ms(config.task_interval_ms.max(config.delete_delay_ms / 4))
    }

    /// A round without progress for this long is reported, whatever it waits for.
    fn stall_limit(&self) -> Duration {
        STALL_MIN.max(duration_of_ms(self.core.config().tier.task_interval_ms).saturating_mul(2))
    }

    /// Keeps `error` for the partition's status, and logs a change.
    fn report(&self, key: &PartitionKey, partition: &Partition, error: Option<String>) {
        let before = self.core.remote.update(key, |known| std::mem::replace(&mut known.error, error.clone()));
        let consequence =
            if partition.awaits_tier() { "the partition has no leader" } else { "local segments are kept" };
        match error {
            Some(error) if before.as_ref() != Some(&error) => {
                warn!(partition = %key.partition, "tiering has stopped, and {consequence}: {error}");
            }
            None if before.is_some() => info!(partition = %key.partition, "tiering continues"),
            _ => {}
        }
    }
}

/// A change of these makes a round due.
#[derive(PartialEq)]
struct Seen {
    leader_epoch: LeaderEpoch,
    offsets: [Offset; 2],
    config: Arc<TopicConfig>,
}

/// The schedule of one partition.
#[derive(Default)]
struct Plan {
    /// `None` while its round has it.
    progress: Option<Progress>,
    seen: Option<Seen>,
    due_at: Duration,
    /// The rounds in a row that have failed, or have waited for the log.
    retries: u32,
    has_failed: bool,
    /// Its running round has been reported.
    is_stalled: bool,
}

struct Schedule {
    shared: Arc<Shared>,
    plans: HashMap<PartitionKey, Plan>,
    /// The partitions that are due.
    queue: VecDeque<(PartitionKey, Arc<Partition>)>,
    rounds: JoinSet<Finished>,
}

struct Finished {
    key: PartitionKey,
    partition: Arc<Partition>,
    progress: Progress,
    /// See [`Round::run`].
    outcome: Result<Option<Duration>, TierError>,
}

/// Runs until the broker begins to stop, and waits for the rounds that have begun. Only a broker with a tier of its own runs it.
pub async fn run(core: Arc<Core>) {
    let shared = Arc::new(Shared {
        core: Arc::clone(&core),
        writer: random::id().to_string(),
        is_acquired: Mutex::new(false),
        uploads: Semaphore::new(UPLOADS_MAX),
        throttle: Mutex::default(),
    });
    let schedule = Schedule {
        shared: Arc::clone(&shared),
        plans: HashMap::new(),
        queue: VecDeque::new(),
        rounds: JoinSet::new(),
    };
    tokio::join!(schedule.run(), Sweep::run(shared));
}

impl Schedule {
    async fn run(mut self) {
        let core = Arc::clone(&self.shared.core);
        let mut applied = core.partitions.applied();
        let mut tick_at = self.look();
        loop {
            while self.rounds.len() < ROUNDS_MAX
                && let Some((key, partition)) = self.queue.pop_front()
            {
                self.begin(key, partition);
            }
            tokio::select! {
                () = core.clock.wait_until(tick_at), if !self.plans.is_empty() => tick_at = self.look(),
                _ = applied.changed(), if self.plans.is_empty() => tick_at = self.look(),
                Some(done) = self.rounds.join_next() => match done {
                    Ok(finished) => self.finish(finished),
                    Err(error) => error!("a task of the tier has failed, and its partition is left as it is: {error}"),
                },
                () = core.stopping() => break,
            }
        }
        core.remote.tier().iter().for_each(|tier| tier.close());
        while self.rounds.join_next().await.is_some() {}
    }

    /// Queues the partitions that are due, and returns when to look again.
    fn look(&mut self) -> Duration {
        let core = &self.shared.core;
        let now = core.clock.elapsed();
        core.remote.fetch_rate.store(core.config().tier.fetch_bytes_per_second_max, Ordering::Relaxed);
        let mut partitions = core.partitions.all();
        let pause = TICK.max(TICK_PER_PARTITION.mul_f64(partitions.len() as f64));
        partitions.retain(|it| {
            it.check_online().is_ok() && (it.config().tier.tiering == Tiering::On || it.awaits_tier())
        });
        let partitions: HashMap<_, _> = partitions.into_iter().map(|it| (key_of(&it), it)).collect();
        let planned = self.plans.len();
        self.plans.retain(|key, plan| plan.progress.is_none() || partitions.contains_key(key));
        if self.plans.len() < planned {
            // A log that is no longer tiered starts at its first segment, and readers of the directory must know.
            let core = Arc::clone(core);
            tokio::task::spawn_blocking(move || core.store_log_starts());
        }
        core.remote.retain(|key| partitions.contains_key(key));
        let mut due = Vec::new();
        for (key, partition) in partitions {
            let new = || Plan { progress: Some(Progress::default()), ..Plan::default() };
            let plan = self.plans.entry(key.clone()).or_insert_with(new);
            if plan.progress.is_none() {
                plan.watch(&self.shared, &key, &partition);
            }
            let seen = Seen::of(&partition);
            let is_new_epoch = plan.seen.as_ref().is_none_or(|it| it.leader_epoch != seen.leader_epoch);
            let is_changed = plan.seen.as_ref() != Some(&seen) || core.remote.known(&key).restart.is_some();
            if plan.progress.is_some()
                && (is_new_epoch || (is_changed && !plan.has_failed) || plan.due_at <= now)
            {
                due.push(((!partition.awaits_tier(), plan.due_at), key, partition));
            }
        }
        due.order_by_key(|(urgency, ..)| *urgency);
        self.queue = due.into_iter().map(|(_, key, partition)| (key, partition)).collect();
        now + pause
    }

    fn begin(&mut self, key: PartitionKey, partition: Arc<Partition>) {
        let Some(plan) = self.plans.get_mut(&key) else { return };
        let Some(mut progress) = plan.progress.take() else { return };
        let seen = Some(Seen::of(&partition));
        if plan.seen != seen && !plan.has_failed {
            plan.retries = 0;
        }
        plan.seen = seen;
        plan.is_stalled = false;
        self.shared.core.remote.note_progress(&key);
        let shared = Arc::clone(&self.shared);
        self.rounds.spawn_blocking(move || {
            let outcome = Round::new(&shared, &key, &partition).run(&mut progress);
            if let Err(TierError::Partition(error)) = &outcome {
                shared.core.note_failure(&partition, error);
            }
            Finished { key, partition, progress, outcome }
        });
    }

    fn finish(&mut self, Finished { key, partition, progress, outcome }: Finished) {
        let core = &self.shared.core;
        let Some(plan) = self.plans.get_mut(&key) else { return };
        let interval = duration_of_ms(core.config().tier.task_interval_ms);
        plan.progress = Some(progress);
        plan.has_failed = outcome.is_err();
        let pause = match &outcome {
            Ok(Some(pause)) => *pause,
            _ => {
                plan.retries = plan.retries.saturating_add(1);
                Backoff::up_to(TICK, interval).after(plan.retries)
            }
        };
        plan.due_at = core.clock.elapsed() + pause.min(interval);
        if pause.is_zero() {
            self.queue.push_back((key.clone(), Arc::clone(&partition)));
        }
        let error = outcome.err().filter(TierError::is_notable).map(|error| error.to_string());
        if error.is_some() {
            core.remote.counts.copy_errors.fetch_add(1, Ordering::Relaxed);
        } else if plan.has_failed {
            return;
        }
        self.shared.report(&key, &partition, error);
    }
}

impl Plan {
    /// Reports a running round that makes no progress, and takes that back when it does.
    fn watch(&mut self, shared: &Shared, key: &PartitionKey, partition: &Partition) {
        let (core, limit) = (&shared.core, shared.stall_limit());
        let is_stalled = core.remote.known(key).moved_at.is_some_and(|at| core.clock.elapsed() > at + limit);
        if std::mem::replace(&mut self.is_stalled, is_stalled) != is_stalled {
            shared.report(key, partition, is_stalled.then(|| TierError::Stalled(limit).to_string()));
        }
    }
}

impl Seen {
    fn of(partition: &Partition) -> Self {
        Self {
            leader_epoch: partition.leader_epoch(),
            offsets: partition.peek_log(|log| [log.log_start_offset(), log.active_segment_base_offset()]),
            config: partition.config(),
        }
    }
}

impl TierError {
    /// Whether it is more than a change of leaders, or the end of the broker.
    fn is_notable(&self) -> bool {
        use klamm_bucket::BucketError::{Interrupted, Superseded};
        use klamm_replication::PartitionError::{Read, Storage};
        match self {
            Self::Bucket(Interrupted | Superseded) => false,
            Self::Partition(error) => {
                matches!(error, Storage(_) | Read(klamm_storage::ReadError::Storage(_)))
            }
            _ => true,
        }
    }
}
