//! Waits for reassignments, with progress bars, a line for each completed partition, and the reason for any stall.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar};
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_client::Cluster;
use klamm_types::{BrokerId, ByteSize, Clock, TopicPartition, suggest};
use serde_json::json;

use super::assignment::Targets;
use super::blockers;
use super::ids;
use super::snapshot::{Copied, Snapshot};
use super::throttle::Throttles;

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// The command fails if no broker has responded for this long.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(300);
/// A partition that has copied nothing for this long is reported as stalled.
const STALL_THRESHOLD: Duration = Duration::from_secs(5);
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
    /// When it last made progress.
    moved: Duration,
    lost: u32,
    /// The reason reported for the current stall; empty if none was.
    last_reason: String,
    bar: Option<ProgressBar>,
}

pub(super) struct Watch<'a> {
    cluster: &'a Cluster,
    clock: Arc<dyn Clock>,
    topics: BTreeSet<String>,
    waiting: BTreeMap<TopicPartition, Waiting>,
    all: usize,
    done_bytes: u64,
    failed: bool,
    json: bool,
    bars: MultiProgress,
    total: ProgressBar,
}

impl<'a> Watch<'a> {
    pub(super) fn new(cluster: &'a Cluster, targets: Targets, json: bool, output: &Output) -> Self {
        let clock = Arc::clone(&cluster.options().clock);
        let moved = clock.elapsed();
        let bars = output.progress_lines();
        let total = bars.add(output.progress_bytes(0, "moving"));
        let waiting = |target| Waiting {
            target,
            copied: Copied::default(),
            moved,
            lost: 0,
            last_reason: String::new(),
            bar: None,
        };
        Self {
            cluster,
            clock,
            topics: targets.keys().map(|partition| partition.topic.to_string()).collect(),
            all: targets.len(),
            waiting: targets.into_iter().map(|(partition, target)| (partition, waiting(target))).collect(),
            done_bytes: 0,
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
        let mut pause = POLL_INTERVAL_MIN;
        let mut unreachable_since = None;
        loop {
            match Snapshot::at(self.cluster, &self.topics).await {
                Ok(snapshot) => {
                    unreachable_since = None;
                    self.take(&snapshot, output)?;
                    self.report_stalls(&snapshot, output).await;
                }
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
            if self.waiting.is_empty() {
                self.total.finish_and_clear();
                return Ok(Exit::failed_if(self.failed));
            }
            if deadline.is_some_and(|deadline| self.clock.elapsed() >= deadline) {
                self.report_timeout(output);
                return Ok(Exit::Condition);
            }
            self.clock.wait(pause).await;
            pause = (pause * 3 / 2).min(POLL_INTERVAL_MAX);
        }
    }

    /// Updates each partition's progress from a snapshot.
    fn take(&mut self, snapshot: &Snapshot, output: &mut Output) -> anyhow::Result<()> {
        let now = self.clock.elapsed();
        let partitions: Vec<TopicPartition> = self.waiting.keys().cloned().collect();
        for partition in partitions {
            let Some(waiting) = self.waiting.get_mut(&partition) else { continue };
            match snapshot.ongoing.get(&partition) {
                Some(ongoing) if ongoing.target() == waiting.target => {
                    let copied = snapshot.copied(&partition);
                    if copied.bytes != waiting.copied.bytes {
                        waiting.moved = now;
                        waiting.last_reason.clear();
                    }
                    waiting.copied = copied;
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

    async fn report_stalls(&mut self, snapshot: &Snapshot, output: &mut Output) {
        let now = self.clock.elapsed();
        let is_stalled = |waiting: &Waiting| {
            now.saturating_sub(waiting.moved) >= STALL_THRESHOLD && waiting.last_reason.is_empty()
        };
        let stalled: Vec<TopicPartition> = self
            .waiting
            .iter()
            .filter(|(partition, waiting)| is_stalled(waiting) && snapshot.ongoing.contains_key(*partition))
            .map(|(partition, _)| partition.clone())
            .collect();
        if stalled.is_empty() {
            return;
        }
        let alive: Vec<BrokerId> = stalled
            .iter()
            .flat_map(|partition| snapshot.ongoing[partition].replicas.iter().map(|&id| BrokerId(id)))
            .filter(|id| snapshot.is_alive(id.0))
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect();
        let topics: BTreeSet<String> = stalled.iter().map(|partition| partition.topic.to_string()).collect();
        let throttles = Throttles::read(self.cluster, alive, &topics).await.unwrap_or_default();
        for (position, partition) in stalled.iter().enumerate() {
            let reason = blockers::summarize(&blockers::blockers(snapshot, partition, &throttles));
            let Some(waiting) = self.waiting.get_mut(partition) else { continue };
            if position < REASONS_MAX {
                self.bars
                    .suspend(|| output.warn(format_args!("{partition} is making no progress: {reason}")));
            }
            waiting.last_reason = reason;
        }
        if stalled.len() > REASONS_MAX {
            let more = stalled.len() - REASONS_MAX;
            let words =
                format!("{more} more are making no progress; {} shows them", suggest!("reassign status"));
            self.bars.suspend(|| output.warn(words));
        }
    }

    fn draw(&mut self) {
        let left: u64 = self.waiting.values().map(|waiting| waiting.copied.left()).sum();
        let (bytes, of) =
            self.waiting.values().fold((self.done_bytes, self.done_bytes), |(bytes, of), one| {
                (bytes + one.copied.bytes, of + one.copied.of)
            });
        let there = self.all - self.waiting.len();
        self.total.set_length(of);
        self.total.set_position(bytes);
        self.total.set_message(format!("{there} of {} done, {} left", self.all, ByteSize(left)));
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
        output.error(format_args!(
            "{} of {} partitions are not done yet; the cluster continues to move them",
            self.waiting.len(),
            self.all
        ));
    }
}
