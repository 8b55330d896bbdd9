//! The copier's main loop: it begins and commits rounds, and writes what the fetchers deliver.

mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_types::{Boxed, Clock, Collect as _, SystemClock, TopicName, TopicPartition};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::fetcher::{Delivery, Fetchers};
use super::partitions::{Partition, Partitions, State};
use super::{
    Bounds, Checkpoint, CopyError, Description, Event, Gap, Observer, Options, PartitionError,
    PartitionEvent, Report, SkippedItem, Source, Status, Target,
};

/// The pause before a round that failed is tried again.
const RETRY: Duration = Duration::from_millis(500);
/// A transient error is mentioned once it has lasted this long.
const QUIET: Duration = Duration::from_secs(5);

/// How a copy is asked to end. In both cases it commits what it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    Interrupt,
    /// The regular end of a copy that follows its source. It interrupts any other.
    Terminate,
}

/// Copies until the target has what the source had at the start or, when following, until every partition has stopped or
/// been promoted; or until `stop` resolves. Errors of single partitions, gaps and skipped items go to `observer` when they are
/// found, and are in the report.
pub fn copy<'a>(
    source: Arc<dyn Source>,
    target: &'a mut dyn Target,
    options: &'a Options,
    observer: &'a mut dyn Observer,
    stop: Boxed<'a, Stop>,
) -> Boxed<'a, Result<Report, CopyError>> {
    let clock: Arc<dyn Clock> = SystemClock::new();

    let (fetchers, deliveries) =
        Fetchers::new(Arc::clone(&source), Arc::clone(&clock), options.bytes_per_second_max);
    let mut engine = Engine {
        source,
        target,
        options,
        clock,
        observer,
        fetchers,
        partitions: Partitions::default(),
        promoted: BTreeSet::new(),
        round: None,
        next_round_at: Some(Duration::ZERO),
        failing_since: None,
        has_warned: false,
        has_caught_up: false,
        totals: Totals::default(),
    };
    Box::pin(async move { engine.run(deliveries, stop).await })
}

struct Engine<'a> {
    source: Arc<dyn Source>,
    target: &'a mut dyn Target,
    options: &'a Options,
    clock: Arc<dyn Clock>,
    observer: &'a mut dyn Observer,
    fetchers: Fetchers,
    partitions: Partitions,
    promoted: BTreeSet<TopicName>,
    round: Option<Round>,
    next_round_at: Option<Duration>,
    /// Since when rounds have failed to begin or to commit, and whether that has been reported.
    failing_since: Option<Duration>,
    has_warned: bool,
    has_caught_up: bool,
    totals: Totals,
}

struct Round {
    description: Description,
    /// Sorted.
    rejected: Vec<TopicName>,
    /// Those of [`Target::prepare`].
    skipped: Vec<SkippedItem>,
    is_committed: bool,
}

/// What outlasts rounds and topics.
#[derive(Default)]
struct Totals {
    records: u64,
    bytes: u64,
    gaps: Vec<Gap>,
}

impl Engine<'_> {
    async fn run(
        &mut self,
        mut deliveries: mpsc::UnboundedReceiver<Delivery>,
        mut stop: Boxed<'_, Stop>,
    ) -> Result<Report, CopyError> {
        let mut describing = JoinSet::new();
        let clock = Arc::clone(&self.clock);
        let interrupted = loop {
            self.start_reading().await?;
            self.check_for_overtaking().await;
            let is_due = describing.is_empty() && self.next_round_at.is_some_and(|at| at <= clock.elapsed());
            if describing.is_empty() && self.is_over() {
                break false;
            }
            if self.options.follow.is_some() && (is_due || self.is_settled()) {
                self.commit_while_following().await?;
            }
            if is_due {
                let source = Arc::clone(&self.source);
                self.next_round_at = None;
                describing.spawn(async move { source.describe().await });
            }
            let status_at = self.report_status();
            let wake_at = self.wake_at(describing.is_empty(), status_at);
            tokio::select! {
                biased;
                stop = &mut stop => break stop == Stop::Interrupt || self.options.follow.is_none(),
                Some(described) = describing.join_next() => self.begin_round(described?).await?,
                Some(first) = deliveries.recv() => {
                    let queued = std::iter::from_fn(|| deliveries.try_recv().ok());
                    self.take(std::iter::once(first).chain(queued).collect()).await?;
                }
                () = clock.wait_until(wake_at) => {}
            }
        };
        self.finish(interrupted).await
    }

    /// Returns when the observer needs the next one.
    fn report_status(&mut self) -> Option<Duration> {
        let elapsed = self.clock.elapsed();
        let status = Status {
            bytes: self.totals.bytes,
            elapsed,
            partitions: &self.partitions,
            now_ms: self.clock.now_ms(),
        };
        self.observer.status(&status).map(|interval| elapsed + interval)
    }

    fn report_skipped(&mut self, skipped: &[SkippedItem]) {
        SkippedItem::condensed(skipped).iter().for_each(|item| self.observer.event(Event::Skipped(item)));
    }

    fn wake_at(&self, may_describe: bool, status_at: Option<Duration>) -> Duration {
        let partitions = self.partitions.all.values().filter_map(Partition::due_at);
        let round = self.next_round_at.filter(|_| may_describe);
        partitions.chain(round).chain(status_at).min().unwrap_or(Duration::MAX)
    }

    /// Whether nothing more can be copied in this round.
    fn is_settled(&self) -> bool {
        let is_settled = |one: &Partition| one.is_complete() || one.error().is_some() || one.bounds.is_none();
        self.round.is_some() && self.partitions.all.values().all(is_settled)
    }

    fn is_over(&self) -> bool {
        let all = &self.partitions.all;
        match self.options.follow {
            Some(_) => all.len() + self.promoted.len() > 0 && all.values().all(|one| one.error().is_some()),
            None => self.next_round_at.is_none() && self.is_settled(),
        }
    }

    async fn begin_round(&mut self, described: Result<Description, CopyError>) -> Result<(), CopyError> {
        let prepared = match described {
            Ok(description) => {
                self.target.prepare(&description).await.map(|prepared| (description, prepared))
            }
            Err(error) => Err(error),
        };
        let (mut description, prepared) = match prepared {
            Ok(both) => both,
            Err(error) => {
                self.tolerate(error)?;
                self.next_round_at = Some(self.clock.elapsed() + RETRY);
                return Ok(());
            }
        };
        self.failing_since = None;
        self.has_warned = false;
        self.next_round_at = self.options.follow.map(|interval| self.clock.elapsed() + interval);
        self.report_skipped(&description.skipped);
        self.report_skipped(&prepared.skipped);
        self.forget_replaced_topics(&description);
        self.leave_promoted(&mut description, prepared.promoted.into_iter().collect_set());
        for name in &prepared.lost {
            self.observer.event(Event::Partition(name, PartitionEvent::LostInTarget));
        }
        let restarted = prepared.restarted.into_iter().chain(prepared.lost);
        self.partitions.all.extend(restarted.map(|name| (name, Partition::new())));
        let rejected: BTreeMap<TopicName, PartitionError> = prepared.rejected.into_iter().collect_map();
        for topic in &description.topics {
            for (name, bounds) in topic.topic_partitions() {
                self.admit(&name, bounds, rejected.get(&topic.name));
            }
        }
        let rejected = rejected.into_keys().collect();
        self.round = Some(Round { description, rejected, skipped: prepared.skipped, is_committed: false });
        Ok(())
    }

    /// Forgets the partitions of topics that were deleted or recreated since the last round.
    fn forget_replaced_topics(&mut self, description: &Description) {
        let Some(round) = &self.round else { return };
        let mut replaced = Vec::new();
        for old in &round.description.topics {
            match description.topic(old.name.as_str()) {
                // A cluster that is upgraded to Kafka 2.8 gives its topics IDs.
                Some(new)
                    if old.id.is_none_or(|_| new.id == old.id)
                        && new.partitions.len() >= old.partitions.len() =>
                {
                    continue;
                }
                Some(_) => {}
                None => self.observer.event(Event::TopicDeleted(&old.name)),
            }
            replaced.push(&old.name);
        }
        self.partitions.all.retain(|name, _| replaced.binary_search(&&name.topic).is_err());
    }

    fn leave_promoted(&mut self, description: &mut Description, promoted: BTreeSet<TopicName>) {
        for topic in promoted.difference(&self.promoted) {
            self.observer.event(Event::TopicPromoted(topic));
        }
        description.topics.retain(|topic| !promoted.contains(&topic.name));
        self.partitions.all.retain(|name, _| !promoted.contains(&name.topic));
        self.promoted = promoted;
    }

    /// Passes an error on, unless it is transient and there is patience left.
    fn tolerate(&mut self, error: CopyError) -> Result<(), CopyError> {
        let now = self.clock.elapsed();
        let lasted = now.saturating_sub(*self.failing_since.get_or_insert(now));
        if !error.is_transient() || self.is_out_of_patience(lasted) {
            return Err(error);
        }
        if lasted >= QUIET && !std::mem::replace(&mut self.has_warned, true) {
            self.observer.event(Event::Retrying(&error));
        }
        Ok(())
    }

    fn is_out_of_patience(&self, lasted: Duration) -> bool {
        self.options.follow.is_none() && lasted >= self.options.patience
    }

    async fn commit_while_following(&mut self) -> Result<(), CopyError> {
        let Some(round) = self.round.as_mut().filter(|round| !round.is_committed) else { return Ok(()) };
        round.is_committed = true;
        let report = match self.commit(false, false).await {
            Ok(report) => report,
            Err(error) if error.is_transient() => {
                self.observer.event(Event::RoundNotCommitted(&error));
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        if report.complete && !std::mem::replace(&mut self.has_caught_up, true) {
            let partitions = report.partitions.len();
            self.observer.event(Event::CaughtUp { partitions, elapsed: self.clock.elapsed() });
        }
        Ok(self.observer.round_committed(&report)?)
    }

    async fn finish(&mut self, interrupted: bool) -> Result<Report, CopyError> {
        self.report_status();
        self.failing_since = None;
        loop {
            match self.commit(true, interrupted).await {
                Ok(report) => return Ok(report),
                Err(error) if interrupted || self.options.follow.is_some() => return Err(error),
                Err(error) => self.tolerate(error)?,
            }
            self.clock.wait(RETRY).await;
        }
    }

    async fn commit(&mut self, is_last: bool, interrupted: bool) -> Result<Report, CopyError> {
        let Some(round) = &self.round else { return Ok(Report { interrupted, ..Report::default() }) };
        let description = self.partitions.applicable(&round.description, &round.rejected);
        let partitions = self.partitions.reports(self.clock.now_ms());
        let skipped = [&description.skipped, &round.skipped];
        let report = Report {
            complete: partitions.iter().all(|partition| partition.complete),
            interrupted,
            records: self.totals.records,
            bytes: self.totals.bytes,
            expired_records: None,
            elapsed_ms: self.clock.elapsed_ms().unsigned_abs(),
            time_ms: description.time_ms,
            groups: description.groups.iter().filter(|group| !group.offsets.is_empty()).count(),
            partitions,
            gaps: self.totals.gaps.clone(),
            skipped: skipped.into_iter().flatten().cloned().collect(),
        };
        let checkpoint = Checkpoint { description, report, is_last };
        let skipped = self.target.commit(&checkpoint).await?;
        self.report_skipped(&skipped);
        let mut report = checkpoint.report;
        report.skipped.extend(skipped);
        report.expired_records = self.target.expired_records();
        report.elapsed_ms = self.clock.elapsed_ms().unsigned_abs();
        Ok(report)
    }

    /// Gives a partition its state for a new round.
    fn admit(&mut self, name: &TopicPartition, bounds: Option<Bounds>, rejection: Option<&PartitionError>) {
        let partition = self.partitions.all.entry(name.clone()).or_insert_with(|| {
            let mut new = Partition::new();
            new.has_appeared = self.round.is_some();
            new
        });
        partition.describe(bounds);
        let is_reading = matches!(partition.state, State::Reading { .. });
        let why = match (&partition.state, rejection) {
            (State::Rejected(before), Some(why)) if before == why => return,
            (_, Some(why @ (PartitionError::Permanent(_) | PartitionError::Damaged(_)))) => {
                partition.set_state(State::Rejected(why.clone()));
                return self.observer.event(Event::Partition(name, PartitionEvent::Rejected(why)));
            }
            (State::Stopped(_), _) => return,
            (_, Some(PartitionError::Transient(why))) => why.as_str(),
            (_, None) if is_reading && self.options.follow.is_some() => return,
            (_, None) if bounds.is_none() => "the source's partition has no leader that responds",
            (_, None) if bounds.is_some_and(|bounds| bounds.end < partition.needed_end) => {
                "compaction may have replaced records with newer ones, which the source does not offer yet"
            }
            (State::Waiting(_), None) => return,
            (_, None) => return partition.set_state(State::Waiting(Duration::ZERO)),
        };
        // It waits for the next round, which has to come even if the copy does not follow.
        partition.bounds = None;
        self.fail(name, PartitionError::Transient(why.to_owned()));
        if self.partitions.all.get(name).is_some_and(|partition| partition.error().is_none()) {
            self.hasten_round(if self.options.follow.is_some() { QUIET } else { RETRY });
        }
    }

    fn hasten_round(&mut self, after: Duration) {
        let at = self.clock.elapsed() + after;
        self.next_round_at = Some(self.next_round_at.map_or(at, |planned| planned.min(at)));
    }
}
