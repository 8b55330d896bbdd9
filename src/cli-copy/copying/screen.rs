//! What a copy shows while it runs: progress bars on a terminal, and messages above them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar};
use klamm_cli_base::buckets::WithTraffic;
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::format_partitions;
use klamm_copier::{Event, Notice, Observer, PartitionError, PartitionEvent, Report, SkippedItem, Status};
use klamm_types::{ByteSize, Order as _, TopicName, TopicPartition, plural, print_duration};

use super::{Metrics, lag_text};

const REDRAW: Duration = Duration::from_millis(200);
/// Only the topics with the most to copy get their own bars.
const TOPIC_BARS_MAX: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Info,
    Warning,
    Damage,
    Error,
}

/// Which failures are only warnings, because they do not decide the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tolerance {
    None,
    /// Those that a later round may mend. The last round's report decides.
    UntilLastRound,
    /// The user takes whatever can be copied.
    All,
}

pub(super) struct Screen<'a> {
    output: &'a mut Output,
    json: bool,
    tolerance: Tolerance,
    metrics: Option<Arc<Metrics>>,
    lines: MultiProgress,
    total: ProgressBar,
    topics: Vec<ProgressBar>,
    /// The time and the copied bytes of the last drawing, and the smoothed rate.
    drawn_at: Duration,
    drawn_bytes: u64,
    bytes_per_second: f64,
    /// Messages that wait for [`Self::flush`], so that an error of many partitions takes one line.
    pending: BTreeMap<(Level, String), Vec<TopicPartition>>,
    listed: BTreeSet<SkippedItem>,
    /// As of the last round.
    expired_records: u64,
}

impl<'a> Screen<'a> {
    pub(super) fn new(
        output: &'a mut Output,
        json: bool,
        tolerance: Tolerance,
        metrics: Option<Arc<Metrics>>,
    ) -> Self {
        let lines = output.progress_lines();
        let total = lines.add(Output::bar_of("{wide_bar} {percent:>3}% {msg}", ""));
        Self {
            output,
            json,
            tolerance,
            metrics,
            lines,
            total,
            topics: Vec::new(),
            drawn_at: Duration::ZERO,
            drawn_bytes: 0,
            bytes_per_second: 0.0,
            pending: BTreeMap::new(),
            listed: BTreeSet::new(),
            expired_records: 0,
        }
    }

    fn print(&mut self, level: Level, message: impl std::fmt::Display) {
        self.lines.suspend(|| match level {
            Level::Info => self.output.info(message),
            Level::Warning => self.output.warn(message),
            Level::Damage => self.output.damage(message),
            Level::Error => self.output.error(message),
        });
    }

    fn flush(&mut self) {
        for ((level, message), partitions) in std::mem::take(&mut self.pending) {
            let mut by_topic: BTreeMap<String, Vec<i32>> = BTreeMap::new();
            for one in &partitions {
                by_topic.entry(one.topic.to_string()).or_default().push(one.partition);
            }
            match partitions.as_slice() {
                [one] => self.print(level, format_args!("{one}: {message}")),
                _ => self.print(level, format_args!("{}: {message}", format_partitions(&by_topic))),
            }
        }
    }

    fn draw(&mut self, status: &Status<'_>) {
        let passed = status.elapsed.saturating_sub(self.drawn_at);
        if passed < REDRAW {
            return;
        }
        let rate = (status.bytes - self.drawn_bytes) as f64 / passed.as_secs_f64();
        self.bytes_per_second += (rate - self.bytes_per_second) * passed.as_secs_f64().min(1.0);
        self.drawn_at = status.elapsed;
        self.drawn_bytes = status.bytes;
        let mut by_topic = BTreeMap::<&TopicName, (u64, u64)>::new();
        let mut lag_ms = 0;
        for (name, partition) in status.partitions() {
            let (done, left) = by_topic.entry(&name.topic).or_default();
            *done += partition.offsets;
            *left += partition.lag.map_or(0, i64::unsigned_abs);
            lag_ms = lag_ms.max(partition.lag_ms.unwrap_or(0));
        }
        let (done, left) = by_topic.values().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
        let size = ByteSize(status.bytes);
        let rate = ByteSize(self.bytes_per_second as u64);
        show(&self.total, done, left, format!("{size}, {rate}/s, lag {left} ({})", lag_text(lag_ms)));
        let mut behind: Vec<_> = by_topic.into_iter().filter(|(_, (_, left))| *left > 0).collect();
        behind.order_by_key(|(_, (done, left))| std::cmp::Reverse(done + left));
        behind.truncate(TOPIC_BARS_MAX);
        for bar in self.topics.drain(behind.len().min(self.topics.len())..) {
            self.lines.remove(&bar);
        }
        while self.topics.len() < behind.len() {
            self.topics.push(self.lines.add(Output::bar_of("  {msg:30!} {wide_bar} {pos}/{len}", "")));
        }
        for (bar, (name, (done, left))) in self.topics.iter().zip(behind) {
            show(bar, done, left, name.to_string());
        }
    }
}

impl Observer for Screen<'_> {
    fn event(&mut self, event: Event<'_>) {
        match event {
            Event::Skipped(item) => {
                if self.listed.insert(item.clone()) {
                    self.print(level_of(item, self.tolerance), item);
                }
            }
            Event::Gap(gap) => self.print(Level::Damage, gap),
            Event::TopicDeleted(topic) => {
                self.print(Level::Warning, Notice::TopicDeleted { topic: topic.to_string() });
            }
            Event::TopicPromoted(topic) => {
                self.print(
                    Level::Info,
                    format_args!(
                        "topic {topic} has been promoted, and is no longer copied; '--fail-back' undoes that"
                    ),
                );
            }
            Event::Retrying(error) => self.print(Level::Warning, format_args!("{error}; retrying")),
            Event::RoundNotCommitted(error) => {
                self.print(Level::Warning, format_args!("a round is not committed: {error}; retrying"));
            }
            Event::CaughtUp { partitions, elapsed } => {
                let partitions = plural(partitions, "partition");
                let elapsed = print_duration(Duration::from_secs(elapsed.as_secs().max(1)));
                self.print(Level::Info, format_args!("caught up with {partitions} in {elapsed}; following"));
            }
            Event::Partition(partition, event) => {
                self.pending.entry(message_of(event, self.tolerance)).or_default().push(partition.clone());
            }
        }
    }

    fn round_committed(&mut self, report: &Report) -> io::Result<()> {
        if let Some(metrics) = &self.metrics {
            metrics.update(report);
        }
        if let Some(total) = report.expired_records.filter(|total| *total > self.expired_records) {
            let records = plural(total - self.expired_records, "record");
            self.print(Level::Info, format_args!("expired {records}"));
            self.expired_records = total;
        }
        if !self.json {
            return Ok(());
        }
        self.lines
            .suspend(|| self.output.json(&WithTraffic::of(report)).and_then(|()| self.output.flush_all()))?;
        if self.output.is_closed() {
            let copied = plural(report.records, "record");
            return Err(io::Error::other(format!(
                "standard output was closed; copying has stopped after {copied}, and the same command continues it"
            )));
        }
        Ok(())
    }

    fn status(&mut self, status: &Status<'_>) -> Option<Duration> {
        self.flush();
        if self.lines.is_hidden() {
            return None;
        }
        self.draw(status);
        Some(REDRAW)
    }
}

fn level_of(item: &SkippedItem, tolerance: Tolerance) -> Level {
    if item.is_failure && tolerance == Tolerance::None {
        Level::Error
    } else if item.is_routine() {
        Level::Info
    } else {
        Level::Warning
    }
}

fn level_of_stop(error: &PartitionError, tolerance: Tolerance) -> Level {
    match error {
        PartitionError::Damaged(_) => Level::Damage,
        _ if tolerance == Tolerance::All => Level::Warning,
        _ => Level::Error,
    }
}

fn message_of(event: PartitionEvent<'_>, tolerance: Tolerance) -> (Level, String) {
    match event {
        PartitionEvent::Rejected(why) if tolerance != Tolerance::None => (Level::Warning, why.to_string()),
        PartitionEvent::Rejected(why) => (level_of_stop(why, tolerance), why.to_string()),
        PartitionEvent::Retrying(why) => (Level::Warning, format!("{why}; retrying")),
        PartitionEvent::Resumed => (Level::Info, "copying again".to_owned()),
        PartitionEvent::Stopped(why) => (level_of_stop(why, tolerance), format!("stopped: {why}")),
        PartitionEvent::Cut(divergence) => (Level::Warning, format!("{divergence}, which are cut")),
        PartitionEvent::LostInTarget => {
            (Level::Warning, "the target no longer has all that was copied, so it is copied again".to_owned())
        }
        PartitionEvent::SlowPass => (
            Level::Warning,
            "copying it takes longer than its delete.retention.ms, so if the source compacts it meanwhile, the copy may keep \
             deleted keys and aborted records; check it with 'klamm verify --against'".to_owned(),
        ),
        PartitionEvent::UnexplainedHole(offset) => (
            Level::Warning,
            format!(
                "records are missing in the source at offset {offset}. Unless the topic was compacted earlier, they are lost, \
                 and a transaction whose marker was among them may end differently in the copy; run 'klamm verify DIR' on the \
                 source's log directory, and copy the topic again after a repair"
            ),
        ),
        PartitionEvent::Recopied(cause) => (
            Level::Warning,
            format!(
                "{cause}, so it may lack tombstones and transaction markers; the partition is copied again"
            ),
        ),
    }
}

fn show(bar: &ProgressBar, done: u64, left: u64, message: String) {
    bar.set_length(done + left);
    bar.set_position(done);
    bar.set_message(message);
}

impl Drop for Screen<'_> {
    fn drop(&mut self) {
        self.flush();
        self.topics.iter().chain([&self.total]).for_each(ProgressBar::finish_and_clear);
    }
}
