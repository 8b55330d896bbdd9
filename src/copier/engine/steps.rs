//! What the copier does for single partitions: it starts to read them, writes their runs and handles their errors.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_types::{TopicName, TopicPartition, print_duration};

use super::{Engine, QUIET, RETRY};
use crate::fetcher::{Delivery, Update};
use crate::partitions::{Partition, State};
use crate::reading::{Reading, Step};
use crate::{
    CopyError, Cut, CutCause, Divergence, Event, Gap, MissedTombstones, PartitionError, PartitionEvent, Run,
};

/// A copy that is slower than the source's cleaner would begin again forever, and keep every attempt.
const RECOPIES_MAX: u32 = 3;

impl Engine<'_> {
    /// Asks the target for the positions of the partitions whose pause is over, and reads from there.
    pub(super) async fn start_reading(&mut self) -> Result<(), CopyError> {
        let now = self.clock.elapsed();
        let due = self.partitions.all.iter().filter(|(_, one)| one.due_at().is_some_and(|at| at <= now));
        let due: Vec<TopicPartition> = due.map(|(name, _)| name.clone()).collect();
        if due.is_empty() {
            return Ok(());
        }
        let positions = for_each(due.len(), self.target.positions(&due).await)?;
        for (name, position) in due.into_iter().zip(positions) {
            let position = match position {
                Ok(position) => position,
                Err(error) => {
                    self.fail(&name, error);
                    continue;
                }
            };
            let topic = self.round.as_ref().and_then(|round| round.description.topic(name.topic.as_str()));
            let (Some(topic), Some(partition)) = (topic, self.partitions.all.get_mut(&name)) else {
                continue;
            };
            partition.may_be_compacted = topic.is_compacted() || topic.settings.is_none();
            let plan = partition.plan(position, partition.bounds.unwrap_or_default(), self.clock.now_ms());
            let ticket = self.fetchers.assign(Reading::new(name, topic, plan, self.options));
            partition.state = State::Reading { _ticket: ticket };
        }
        self.fetchers.start();
        Ok(())
    }

    /// Applies [the rule for compacted logs](klamm_client::overtaking). A copy that does not follow reads on in another round, so
    /// that the offsets of groups and the positions of shippers fit the later ends.
    pub(super) async fn check_for_overtaking(&mut self) {
        let is_read =
            |one: &Partition| one.has_reached_bounds() || one.error().is_some() || one.bounds.is_none();
        if self.options.follow.is_none() && !self.partitions.all.values().all(is_read) {
            return;
        }
        let doubtful = self.partitions.all.iter().filter(|(_, one)| one.may_be_overtaken());
        let names: Vec<TopicPartition> = doubtful.map(|(name, _)| name.clone()).collect();
        if names.is_empty() {
            return;
        }
        let ends = self.source.cleanable_ends(&names).await;
        for (name, end) in names.iter().zip(ends) {
            let Some(partition) = self.partitions.all.get_mut(name) else { continue };
            match end {
                Ok(end) => partition.note_cleanable_end(end),
                Err(error) => {
                    partition.bounds = None;
                    self.fail(name, error);
                    self.hasten_round(RETRY);
                    continue;
                }
            }
            if !partition.is_complete() && self.options.follow.is_none() {
                self.hasten_round(Duration::ZERO);
            }
        }
    }

    /// Handles deliveries in order. Those for different partitions are written together, so that all of the target's
    /// brokers work at the same time.
    pub(super) async fn take(&mut self, deliveries: Vec<Delivery>) -> Result<(), CopyError> {
        let mut together = Vec::new();
        let mut taken = BTreeSet::new();
        for delivery in deliveries {
            if delivery.updates.iter().any(|update| taken.contains(&update.partition)) {
                self.take_together(std::mem::take(&mut together)).await?;
                taken.clear();
            }
            taken.extend(delivery.updates.iter().map(|update| update.partition.clone()));
            together.push(delivery);
        }
        self.take_together(together).await
    }

    async fn take_together(&mut self, deliveries: Vec<Delivery>) -> Result<(), CopyError> {
        let all = deliveries.iter().flat_map(|delivery| &delivery.updates);
        let updates: Vec<&Update> = all.filter(|update| update.is_current()).collect();
        let mut runs: Vec<Run> = updates.iter().filter_map(|update| run_of(update).cloned()).collect();
        for run in &mut runs {
            if let Some(gap) = &run.gap
                && self.source.is_purged(&run.partition, gap.to).await
            {
                run.purged = run.gap.take();
            }
        }
        let written =
            if runs.is_empty() { Vec::new() } else { for_each(runs.len(), self.target.write(&runs).await)? };
        let mut written = runs.iter().zip(written);
        for update in updates {
            if let Some((run, outcome)) = run_of(update).and_then(|_| written.next()) {
                // A write that seems to have failed may have moved the end over the gap.
                self.note_gap(run.gap.as_ref());
                if let Err(error) = outcome {
                    self.fail(&update.partition, error);
                }
            }
            if update.is_current() {
                self.take_step(&update.partition, &update.step).await;
            }
        }
        Ok(())
    }

    fn note_gap(&mut self, gap: Option<&Gap>) {
        let Some(gap) = gap.filter(|gap| !self.totals.gaps.contains(gap)) else { return };
        self.observer.event(Event::Gap(gap));
        self.totals.gaps.push(gap.clone());
    }

    async fn take_step(&mut self, name: &TopicPartition, step: &Step) {
        match step {
            Step::Progress(progress) => {
                self.totals.records += progress.records;
                self.totals.bytes += progress.run.as_ref().map_or(0, |run| run.batches.len() as u64);
                let Some(partition) = self.partitions.all.get_mut(name) else { return };
                let had_warned = partition.has_warned;
                partition.advance(progress, self.options.follows_start, self.clock.now_ms());
                if progress.is_slow_pass && partition.slow_pass_warnings.admit(self.clock.elapsed()) {
                    self.observer.event(Event::Partition(name, PartitionEvent::SlowPass));
                }
                if let Some(offset) = progress.unexplained_hole
                    && partition.hole_warnings.admit(self.clock.elapsed())
                {
                    self.observer.event(Event::Partition(name, PartitionEvent::UnexplainedHole(offset)));
                }
                if had_warned && !partition.has_warned {
                    self.observer.event(Event::Partition(name, PartitionEvent::Resumed));
                }
            }
            Step::Diverged { cut, end } => self.diverge(cut, *end).await,
            Step::Recreated => self.start_anew(&name.topic).await,
            Step::MissedTombstones { offset, gap } => {
                self.note_gap(gap.as_ref());
                self.miss_tombstones(name, *offset).await;
            }
            Step::Failed(error) => self.fail(name, error.clone()),
        }
    }

    async fn diverge(&mut self, cut: &Cut, end: i64) {
        let divergence = Divergence { from: cut.offset, to: end };
        // A restore has set the topic back, and the tier beside the copy already has what follows.
        let is_restored = self.round.as_ref().is_some_and(|round| {
            let tier = round.description.tiered.get(&cut.partition.topic);
            tier.and_then(|it| it.get(&cut.partition.partition))
                .is_some_and(|it| it.log.key().created_at != 0)
        });
        let outcome = if self.options.cuts_diverged || is_restored {
            self.target.cut(cut).await
        } else {
            Err(PartitionError::Permanent(format!("{divergence}; {}", self.options.divergence_remedy)))
        };
        self.restart(&cut.partition);
        match outcome {
            Ok(()) => self.observer.event(Event::Partition(&cut.partition, PartitionEvent::Cut(divergence))),
            Err(error) => self.fail(&cut.partition, error),
        }
    }

    async fn start_anew(&mut self, topic: &TopicName) {
        let outcome = self.target.start_anew(topic).await;
        let names: Vec<TopicPartition> =
            self.partitions.of_topic(topic).map(|(name, _)| name.clone()).collect();
        for name in names {
            // Without bounds, the partition waits for the next round.
            self.partitions.all.insert(name.clone(), Partition::new());
            if let Err(error) = &outcome {
                self.fail(&name, error.clone());
            }
        }
        if let Some(round) = &mut self.round
            && let Err(at) = round.rejected.binary_search(topic)
        {
            round.rejected.insert(at, topic.clone());
        }
        self.hasten_round(Duration::ZERO);
    }

    async fn miss_tombstones(&mut self, name: &TopicPartition, offset: i64) {
        let missed = MissedTombstones { offset };
        self.restart(name);
        let Some(partition) = self.partitions.all.get_mut(name) else { return };
        if partition.recopies >= RECOPIES_MAX {
            let why = format!(
                "{missed}, also after {RECOPIES_MAX} new beginnings; raise delete.retention.ms in the source, or '--throttle'"
            );
            return self.fail(name, PartitionError::Permanent(why));
        }
        let offset = partition.lowest_start();
        let cause = CutCause::Recopy;
        match self.target.cut(&Cut { partition: name.clone(), offset, leader_epoch: None, cause }).await {
            Ok(()) => {
                partition.begin_again();
                self.observer.event(Event::Partition(name, PartitionEvent::Recopied(missed)));
            }
            Err(error) => self.fail(name, error),
        }
    }

    fn restart(&mut self, name: &TopicPartition) {
        if let Some(partition) = self.partitions.all.get_mut(name) {
            partition.set_state(State::Waiting(Duration::ZERO));
            partition.needed_end = 0;
        }
    }

    pub(super) fn fail(&mut self, name: &TopicPartition, error: PartitionError) {
        let Some(partition) = self.partitions.all.get_mut(name) else { return };
        let why = match error {
            PartitionError::Permanent(_) | PartitionError::Damaged(_) => error,
            PartitionError::Transient(why) => {
                let lasted = partition.back_off(self.clock.elapsed());
                if self.options.follow.is_some() || lasted < self.options.patience {
                    if lasted >= QUIET && !std::mem::replace(&mut partition.has_warned, true) {
                        self.observer.event(Event::Partition(name, PartitionEvent::Retrying(&why)));
                    }
                    return;
                }
                PartitionError::Permanent(format!(
                    "{why}; gave up after {}",
                    print_duration(self.options.patience)
                ))
            }
        };
        partition.set_state(State::Stopped(why.clone()));
        self.observer.event(Event::Partition(name, PartitionEvent::Stopped(&why)));
    }
}

fn run_of(update: &Update) -> Option<&Run> {
    if let Step::Progress(progress) = &update.step { progress.run.as_ref() } else { None }
}

/// Turns the transient error of a whole call into an error for each of its `count` partitions.
fn for_each<T: Clone>(
    count: usize,
    outcome: Result<Vec<Result<T, PartitionError>>, CopyError>,
) -> Result<Vec<Result<T, PartitionError>>, CopyError> {
    match outcome {
        Ok(results) => {
            assert_eq!(results.len(), count, "a target returns one result for each partition");
            Ok(results)
        }
        Err(error) if error.is_transient() => {
            Ok(vec![Err(PartitionError::Transient(error.to_string())); count])
        }
        Err(error) => Err(error),
    }
}
