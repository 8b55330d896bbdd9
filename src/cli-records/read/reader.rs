//! Reading partitions without a group: waits for events, signals and a closed stdout, and tracks positions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::Directory;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::transactions::hidden;
use klamm_client::{Assignment, ClientConfig, ClientError, Consumer, ConsumerEvent, Fetched};
use klamm_types::{Clock, SystemClock, TopicName, TopicPartition, Uuid};

use super::interrupt::Interrupt;
use super::notices::Notices;
use super::range::Range;
use super::sink::Printer;
use super::source::{Source, Span};

pub(crate) struct Reader<'a> {
    pub(crate) runtime: &'a Runtime,
    pub(crate) source: Source,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) interrupt: Arc<Interrupt>,
    /// Reading stops if no record arrives for this long.
    pub(crate) idle: Option<Duration>,
    /// When records were last printed.
    pub(crate) idle_since: Duration,
    pub(crate) notices: Notices,
    /// Partitions that were offline at startup and are not read.
    skipped: Vec<TopicPartition>,
    /// The flag that selects the same source for another command.
    target: String,
    pub(crate) output: &'a mut Output,
}

pub(crate) enum Next {
    ConsumerEvent(ConsumerEvent),
    /// What the caller waits for besides events is due.
    Time,
    Stop,
}

/// The position of each partition; `None` if it has ended or failed.
pub(crate) type Cursors = BTreeMap<TopicPartition, Option<Assignment>>;

impl Reader<'_> {
    /// Runs `work` on `files`, or else on the cluster or directory. Returns the exit code for what happened while it read.
    pub(crate) fn run(
        connection: &Connection,
        files: Option<Directory>,
        mut config: ClientConfig,
        output: &mut Output,
        work: impl FnOnce(&mut Reader<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<Exit> {
        if connection.timeout.is_given {
            config.client.leader_timeout = Some(connection.timeout.time);
        }
        config.consumer.retries_forever = !connection.timeout.is_given;
        let clock: Arc<dyn Clock> = SystemClock::new();
        let runtime = Runtime::new(2)?;
        let _inside = runtime.enter();
        let notices = Notices::new(&config.client, None);
        let source = match connection.target()? {
            Target::Cluster(list) => runtime.block_on(Source::cluster(&list, config))?,
            Target::Dir(dir) => {
                let directory = files.map_or_else(|| Directory::open(&dir), Ok)?;
                Source::directory(directory, config.consumer.isolation, Arc::clone(&clock))
            }
        };
        let mut reader = Reader {
            runtime: &runtime,
            source,
            interrupt: Interrupt::listen(&runtime, false),
            idle: None,
            idle_since: clock.elapsed(),
            clock,
            notices,
            skipped: Vec::new(),
            target: connection.target_flag(),
            output,
        };
        let outcome = work(&mut reader);
        let flushed = reader.output.flush_all();
        let exit = if reader.interrupt.is_set() { Exit::Interrupted } else { reader.notices.exit() };
        runtime.shutdown_timeout(Duration::ZERO);
        outcome?;
        flushed?;
        Ok(exit)
    }

    /// Reports offline partitions as errors, and leaves them out from now on.
    pub(crate) fn skip(&mut self, offline: BTreeMap<TopicPartition, ClientError>) {
        for (partition, error) in offline {
            self.output.error(error);
            self.notices.fail();
            self.skipped.push(partition);
        }
    }

    /// [`Source::spans`], with a warning for each partition that an open transaction ends early.
    pub(crate) fn spans(
        &mut self,
        partitions: Vec<TopicPartition>,
        range: &Range,
    ) -> anyhow::Result<Vec<Span>> {
        let spans = self.runtime.block_on(self.source.spans(partitions, range))?;
        self.warn_of_hidden(&spans);
        Ok(spans)
    }

    /// Like [`Self::spans`], for [`Source::stable_spans`].
    pub(crate) fn stable_spans(
        &mut self,
        partitions: Vec<TopicPartition>,
        range: &Range,
    ) -> anyhow::Result<Vec<Span>> {
        let spans = self.runtime.block_on(self.source.stable_spans(partitions, range))?;
        self.warn_of_hidden(&spans);
        Ok(spans)
    }

    fn warn_of_hidden(&mut self, spans: &[Span]) {
        for span in spans.iter().filter(|span| span.has_hidden_records && span.end.is_none()) {
            self.output.warn(hidden::warning(&span.partition, span.latest, &self.target));
        }
    }

    pub(crate) fn cursors(&self, assignments: &[Assignment]) -> Cursors {
        let assigned = assignments.iter().map(|one| (one.partition.clone(), Some(one.clone())));
        assigned.chain(self.skipped.iter().map(|partition| (partition.clone(), None))).collect()
    }

    pub(crate) fn start(&mut self, assignments: Vec<Assignment>) -> anyhow::Result<Consumer> {
        self.idle_since = self.clock.elapsed();
        self.source.start(assignments)
    }

    /// Stops `consumer` and returns its remaining events. A directory reports its damage only once, so they must not
    /// be dropped.
    pub(crate) fn stop(&self, consumer: &mut Consumer) -> Vec<ConsumerEvent> {
        consumer.close();
        std::iter::from_fn(|| self.runtime.block_on(consumer.next())).collect()
    }

    pub(crate) fn print(&mut self, fetched: &Fetched, printer: &mut Printer) -> anyhow::Result<()> {
        let printed = printer.print(fetched, self.output);
        printed.map_err(|error| self.notices.explain(error, fetched, self.output))
    }

    /// The next event, or [`Next::Time`] at `wake_at`.
    pub(crate) fn next(&mut self, consumer: &mut Consumer, wake_at: Duration) -> anyhow::Result<Next> {
        self.next_or(consumer, wake_at, std::future::pending())
    }

    /// Like [`Self::next`], but also returns [`Next::Time`] if `woken` resolves while there is no event.
    pub(crate) fn next_or(
        &mut self,
        consumer: &mut Consumer,
        wake_at: Duration,
        woken: impl Future<Output = ()>,
    ) -> anyhow::Result<Next> {
        self.ready(consumer, wake_at).map_or_else(|| self.wait(consumer, wake_at, woken), Ok)
    }

    pub(crate) fn ready(&self, consumer: &mut Consumer, wake_at: Duration) -> Option<Next> {
        if self.interrupt.is_set() {
            return Some(Next::Stop);
        }
        if self.clock.elapsed() >= wake_at {
            return Some(Next::Time);
        }
        consumer.try_next().map(Next::ConsumerEvent)
    }

    /// Flushes stdout before blocking.
    pub(crate) fn wait(
        &mut self,
        consumer: &mut Consumer,
        wake_at: Duration,
        woken: impl Future<Output = ()>,
    ) -> anyhow::Result<Next> {
        self.output.flush_all()?;
        let idle_at = self.idle.map_or(Duration::MAX, |idle| self.idle_since.saturating_add(idle));
        let Self { runtime, clock, interrupt, output, .. } = self;
        runtime.block_on(async {
            tokio::select! {
                biased;
                pulled = consumer.next() => Ok(pulled.map_or(Next::Stop, Next::ConsumerEvent)),
                () = interrupt.wait() => Ok(Next::Stop),
                closed = output.closed() => Err(closed.into()),
                () = clock.wait_until(idle_at), if idle_at != Duration::MAX => Ok(Next::Stop),
                () = clock.wait_until(wake_at), if wake_at != Duration::MAX => Ok(Next::Time),
                () = woken => Ok(Next::Time),
            }
        })
    }

    pub(crate) fn report(&mut self, pulled: &ConsumerEvent) {
        self.notices.report(pulled, self.output);
        if matches!(pulled, ConsumerEvent::Data(_)) {
            self.idle_since = self.clock.elapsed();
        }
    }
}

pub(crate) fn from_beginning(partition: TopicPartition, topic_id: Uuid) -> Assignment {
    Assignment { partition, topic_id, start: 0, start_epoch: None, end: None }
}

/// Updates `cursors` so that a new consumer would resume at the current one's position.
pub(crate) fn advance(cursors: &mut Cursors, pulled: ConsumerEvent) {
    let (partition, (start, epoch)) = match pulled {
        ConsumerEvent::Data(fetched) => {
            let Ok(topic) = TopicName::new(&fetched.topic) else { return };
            (TopicPartition::new(topic, fetched.partition), fetched.next_position())
        }
        ConsumerEvent::PositionReset { partition, to, .. } => (partition, (to, -1)),
        ConsumerEvent::TopicRecreated { partition, topic_id } => {
            return drop(cursors.insert(partition.clone(), Some(from_beginning(partition, topic_id))));
        }
        ConsumerEvent::Ended(partition) | ConsumerEvent::Failed(partition, _) => {
            return drop(cursors.insert(partition, None));
        }
        ConsumerEvent::Delayed(..)
        | ConsumerEvent::Warning(..)
        | ConsumerEvent::Damage(..)
        | ConsumerEvent::Failure(..) => return,
    };
    if let Some(Some(cursor)) = cursors.get_mut(&partition) {
        (cursor.start, cursor.start_epoch) = (start, Some(epoch).filter(|epoch| *epoch >= 0));
    }
}
