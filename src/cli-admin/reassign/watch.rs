//! Waits for reassignments, with progress bars, a line for each completed partition, and the reason for any stall.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar};
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_client::{ClientError, Cluster};
use klamm_types::{ByteSize, Clock, Collect as _, TopicPartition, plural, suggest};
use serde_json::json;

use super::queue::Queue;
use super::snapshot::{Copied, Snapshot};
use super::stalls::{Findings, STALL_THRESHOLD, Stalls};
use super::throttle::Throttles;
use super::{Targets, blockers, ids};

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// The command fails if no broker has responded for this long.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(300);
/// How many polls may show a partition neither moving nor at its target before it is considered canceled. Brokers'
/// metadata can be stale.
const LOST_MAX: u32 = 10;
/// Maximum number of per-partition progress bars.
const BARS_MAX: usize = 8;
/// Maximum number of stalls explained per poll.
const REASONS_MAX: usize = 5;

/// A partition that has not reached its target.
struct Waiting {
    target: Vec<i32>,
    copied: Copied,
    lost: u32,
    bar: Option<ProgressBar>,
}

impl Waiting {
    fn new(target: Vec<i32>) -> Self {
        Self { target, copied: Copied::default(), lost: 0, bar: None }
    }
}

pub(super) struct Watch<'a> {
    cluster: &'a Cluster,
    clock: Arc<dyn Clock>,
    topics: BTreeSet<String>,
    waiting: BTreeMap<TopicPartition, Waiting>,
    queue: Queue<'a>,
    all: usize,
    poll_interval: Duration,
    done_bytes: u64,
    stalls: Stalls,
    throttles: Throttles,
    throttles_read: Duration,
    /// A move that stalls again and again gets its advice once.
    advised: BTreeSet<String>,
    failed: bool,
    json: bool,
    bars: MultiProgress,
    total: ProgressBar,
}

impl<'a> Watch<'a> {
    pub(super) fn new(
        cluster: &'a Cluster,
        targets: Targets,
        queue: Queue<'a>,
        json: bool,
        output: &Output,
    ) -> Self {
        let clock = Arc::clone(&cluster.options().clock);
        let throttles_read = clock.elapsed();
        let bars = output.progress_lines();
        let total = bars.add(output.progress_bytes(0, "moving"));
        Self {
            cluster,
            clock,
            topics: targets
                .keys()
                .chain(queue.pending().keys())
                .map(|partition| partition.topic.to_string())
                .collect_set(),
            all: targets.len() + queue.pending().len(),
            queue,
            poll_interval: POLL_INTERVAL_MIN,
            waiting: targets
                .into_iter()
                .map(|(partition, target)| (partition, Waiting::new(target)))
                .collect_map(),
            done_bytes: 0,
            stalls: Stalls::default(),
            throttles: Throttles::default(),
            throttles_read,
            advised: BTreeSet::new(),
            failed: false,
            json,
            bars,
            total,
        }
    }

    /// Returns [`Exit::Done`] once all reassignments complete, [`Exit::Failed`] if any was canceled or replaced, and
    /// [`Exit::Condition`] after `at_most`.
    ///
    /// Fails on a non-retriable error, or if no broker responds for [`UNREACHABLE_TIMEOUT`].
    pub(super) async fn wait(
        &mut self,
        at_most: Option<Duration>,
        output: &mut Output,
    ) -> anyhow::Result<Exit> {
        let deadline = at_most.map(|at_most| self.clock.elapsed() + at_most);
        let mut unreachable_since = None;
        loop {
            let polled = match Snapshot::at(self.cluster, &self.topics).await {
                Ok(snapshot) => {
                    self.take(&snapshot, output)?;
                    self.report_stalls(&snapshot, output).await;
                    self.start_next(&snapshot, output).await
                }
                Err(error) => Err(error),
            };
            match polled {
                Ok(()) => unreachable_since = None,
                // Brokers may restart during a reassignment.
                Err(error) if error.is_retriable() => {
                    let now = self.clock.elapsed();
                    match unreachable_since {
                        None => self.bars.suspend(|| output.warn(format_args!("{error}; retrying"))),
                        Some(since) if now - since >= UNREACHABLE_TIMEOUT => {
                            return Err(anyhow::Error::from(error).context(
                                "the cluster is not responding; run the same command again later to resume waiting",
                            ));
                        }
                        Some(_) => {}
                    }
                    unreachable_since.get_or_insert(now);
                }
                Err(error) => return Err(error.into()),
            }
            self.draw();
            output.flush_all()?;
            if self.waiting.is_empty() && self.queue.pending().is_empty() {
                self.total.finish_and_clear();
                return Ok(Exit::failed_if(self.failed));
            }
            if deadline.is_some_and(|deadline| self.clock.elapsed() >= deadline) {
                self.report_timeout(output);
                return Ok(Exit::Condition);
            }
            self.clock.wait(self.poll_interval).await;
            self.poll_interval = (self.poll_interval * 3 / 2).min(POLL_INTERVAL_MAX);
        }
    }

    async fn start_next(&mut self, snapshot: &Snapshot, output: &mut Output) -> Result<(), ClientError> {
        // A lost partition may have been canceled.
        if self.queue.pending().is_empty() || self.waiting.values().any(|waiting| waiting.lost > 0) {
            return Ok(());
        }
        let batch = self.queue.start_next(self.cluster, snapshot, self.waiting.len()).await?;
        self.bars.suspend(|| batch.report(output));
        self.failed |= !batch.rejected.is_empty();
        for (partition, target) in batch.started {
            self.waiting.insert(partition, Waiting::new(target));
            self.poll_interval = POLL_INTERVAL_MIN;
        }
        Ok(())
    }

    /// `reassign cancel` cannot reach the queued moves, so a cancellation ends them here.
    fn abandon_queue(&mut self, output: &mut Output) -> anyhow::Result<()> {
        let abandoned = self.queue.abandon();
        if !abandoned.is_empty() {
            let count = plural(abandoned.len(), "other move");
            let words = format!("{count} will not be started; run the same command again to continue");
            self.bars.suspend(|| output.error(words));
        }
        abandoned.iter().try_for_each(|(partition, target)| self.report(partition, target, false, output))
    }

    /// Updates each partition's progress from a snapshot.
    fn take(&mut self, snapshot: &Snapshot, output: &mut Output) -> anyhow::Result<()> {
        let partitions: Vec<TopicPartition> = self.waiting.keys().cloned().collect();
        for partition in partitions {
            let Some(waiting) = self.waiting.get_mut(&partition) else { continue };
            match snapshot.ongoing.get(&partition) {
                Some(ongoing) if ongoing.target() == waiting.target => {
                    waiting.copied = snapshot.copied(&partition);
                    waiting.lost = 0;
                }
                Some(ongoing) => {
                    let why = format!("another reassignment, to {}, has replaced it", ids(&ongoing.target()));
                    self.fail(&partition, &why, output)?;
                }
                None if snapshot.replicas(&partition) == waiting.target => self.done(&partition, output)?,
                None if waiting.lost < LOST_MAX => waiting.lost += 1,
                None if snapshot.partition(&partition).is_none() => {
                    self.fail(&partition, "its topic was deleted", output)?;
                }
                None => {
                    let there = snapshot.replicas(&partition);
                    let why = format!(
                        "the reassignment was canceled or replaced: the replicas are on {}",
                        ids(&there)
                    );
                    self.fail(&partition, &why, output)?;
                    self.abandon_queue(output)?;
                }
            }
        }
        Ok(())
    }

    fn remove(&mut self, partition: &TopicPartition) -> Option<Waiting> {
        let waiting = self.waiting.remove(partition)?;
        if let Some(bar) = &waiting.bar {
            bar.finish_and_clear();
            self.bars.remove(bar);
        }
        Some(waiting)
    }

    fn done(&mut self, partition: &TopicPartition, output: &mut Output) -> anyhow::Result<()> {
        let Some(waiting) = self.remove(partition) else { return Ok(()) };
        self.done_bytes += waiting.copied.of;
        self.report(partition, &waiting.target, true, output)?;
        if !self.json {
            let words = format!("{partition} is on {}", ids(&waiting.target));
            self.bars.suspend(|| output.info(words));
        }
        Ok(())
    }

    fn fail(&mut self, partition: &TopicPartition, why: &str, output: &mut Output) -> anyhow::Result<()> {
        let Some(waiting) = self.remove(partition) else { return Ok(()) };
        self.stalls.forget(partition);
        self.failed = true;
        self.bars.suspend(|| {
            output.error(format_args!("{partition} will not move to {}: {why}", ids(&waiting.target)));
        });
        self.report(partition, &waiting.target, false, output)
    }

    fn report(
        &self,
        partition: &TopicPartition,
        target: &[i32],
        moved: bool,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        if self.json {
            let object = json!({
                "topic": partition.topic.as_str(),
                "partition": partition.partition,
                "replicas": target,
                "moved": moved,
            });
            self.bars.suspend(|| output.json(&object))?;
        }
        Ok(())
    }

    /// Keeps the throttles younger than any stall, so that they include those of the stalled move.
    async fn read_throttles(&mut self, snapshot: &Snapshot, now: Duration) {
        if now.saturating_sub(self.throttles_read) < STALL_THRESHOLD || self.waiting.is_empty() {
            return;
        }
        let topics: BTreeSet<String> = self.waiting.keys().map(|it| it.topic.to_string()).collect_set();
        if let Ok(throttles) =
            Throttles::read(&self.cluster.briefly(), snapshot.sizes.answering(), &topics).await
        {
            self.throttles = throttles;
        }
        self.throttles_read = now;
    }

    async fn report_stalls(&mut self, snapshot: &Snapshot, output: &mut Output) {
        let now = self.clock.elapsed();
        self.read_throttles(snapshot, now).await;
        let Findings { stalled, low_throttle } =
            self.stalls.observe(now, snapshot, self.waiting.keys(), &self.throttles);
        if let Some(low_throttle) = low_throttle {
            self.bars.suspend(|| output.warn(low_throttle));
        }
        for (partition, blockers) in stalled.iter().take(REASONS_MAX) {
            let reason = blockers::summarize(blockers);
            self.bars.suspend(|| output.warn(format_args!("{partition} is making no progress: {reason}")));
        }
        if stalled.len() > REASONS_MAX {
            let more = stalled.len() - REASONS_MAX;
            let words =
                format!("{more} more are making no progress; {} shows them", suggest!("reassign status"));
            self.bars.suspend(|| output.warn(words));
        }
        for advice in blockers::advice(snapshot, &stalled) {
            if self.advised.insert(advice.clone()) {
                self.bars.suspend(|| output.info(advice));
            }
        }
    }

    fn draw(&mut self) {
        let left: u64 = self.waiting.values().map(|waiting| waiting.copied.left()).sum();
        let (bytes, of) =
            self.waiting.values().fold((self.done_bytes, self.done_bytes), |(bytes, of), one| {
                (bytes + one.copied.bytes, of + one.copied.of)
            });
        let queued = self.queue.pending().len();
        let there = self.all - self.waiting.len() - queued;
        let rest = if queued == 0 { String::new() } else { format!(", {queued} not begun") };
        self.total.set_length(of);
        self.total.set_position(bytes);
        self.total.set_message(format!("{there} of {} done, {} left{rest}", self.all, ByteSize(left)));
        let mut drawn = self.waiting.values().filter(|waiting| waiting.bar.is_some()).count();
        for (partition, waiting) in &mut self.waiting {
            if waiting.bar.is_none() && drawn < BARS_MAX && waiting.copied.of > 0 {
                let template = "  {msg} {wide_bar} {bytes}/{total_bytes}";
                let what = format!("{partition} to {}", ids(&waiting.target));
                waiting.bar = Some(self.bars.add(Output::bar_of(template, &what)));
                drawn += 1;
            }
            if let Some(bar) = &waiting.bar {
                bar.set_length(waiting.copied.of);
                bar.set_position(waiting.copied.bytes);
            }
        }
    }

    fn report_timeout(&self, output: &mut Output) {
        let _ = self.bars.clear();
        let queued = self.queue.pending().len();
        let which = match queued {
            0 => "them".to_owned(),
            _ => format!("{}, and the same command starts the other {queued}", self.waiting.len()),
        };
        output.error(format_args!(
            "{} of {} partitions are not done yet; the cluster continues to move {which}",
            self.waiting.len() + queued,
            self.all
        ));
    }
}
