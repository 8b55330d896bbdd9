//! What a copy shows while it runs: progress bars on a terminal, and messages above them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::format_partitions;
use klamm_types::{ByteSize, TopicName, TopicPartition};

use super::partitions::Partitions;
use super::{Omission, lag_text};

pub(super) const REDRAW: Duration = Duration::from_millis(200);
/// Only the topics with the most to copy get their own bars.
const TOPIC_BARS_MAX: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    Info,
    Warning,
    Error,
}

pub(super) struct Screen<'a> {
    pub(super) output: &'a mut Output,
    lines: MultiProgress,
    total: ProgressBar,
    topics: Vec<ProgressBar>,
    /// The time and the copied bytes of the last drawing, and the smoothed rate.
    drawn: (Duration, u64),
    bytes_per_second: f64,
    /// Messages that wait for [`Self::flush`], so that a fault of many partitions takes one line.
    pending: BTreeMap<(Level, String), Vec<TopicPartition>>,
    listed: BTreeSet<Omission>,
}

impl<'a> Screen<'a> {
    pub(super) fn new(output: &'a mut Output) -> Self {
        let lines = output.progress_lines();
        let total = lines.add(Output::bar_of("{wide_bar} {percent:>3}% {msg}", ""));
        Self {
            output,
            lines,
            total,
            topics: Vec::new(),
            drawn: (Duration::ZERO, 0),
            bytes_per_second: 0.0,
            pending: BTreeMap::new(),
            listed: BTreeSet::new(),
        }
    }

    pub(super) fn is_hidden(&self) -> bool {
        self.lines.is_hidden()
    }

    pub(super) fn say(&mut self, level: Level, message: impl std::fmt::Display) {
        self.lines.suspend(|| match level {
            Level::Info => self.output.info(message),
            Level::Warning => self.output.warn(message),
            Level::Error => self.output.error(message),
        });
    }

    pub(super) fn json(&mut self, value: &impl serde::Serialize) -> std::io::Result<()> {
        self.lines.suspend(|| self.output.json(value).and_then(|()| self.output.flush_all()))
    }

    pub(super) fn say_of(&mut self, partition: &TopicPartition, level: Level, message: String) {
        self.pending.entry((level, message)).or_default().push(partition.clone());
    }

    /// Prints those that have not been printed yet.
    pub(super) fn list(&mut self, omissions: &[Omission]) {
        for omission in omissions {
            if self.listed.insert(omission.clone()) {
                self.say(if omission.is_failure { Level::Error } else { Level::Warning }, omission);
            }
        }
    }

    pub(super) fn flush(&mut self) {
        for ((level, message), partitions) in std::mem::take(&mut self.pending) {
            let mut by_topic: BTreeMap<String, Vec<i32>> = BTreeMap::new();
            for one in &partitions {
                by_topic.entry(one.topic.to_string()).or_default().push(one.partition);
            }
            match partitions.as_slice() {
                [one] => self.say(level, format_args!("{one}: {message}")),
                _ => self.say(level, format_args!("{}: {message}", format_partitions(&by_topic))),
            }
        }
    }

    pub(super) fn draw(&mut self, partitions: &Partitions, bytes: u64, now: Duration, now_ms: i64) {
        let passed = now.saturating_sub(self.drawn.0);
        if self.is_hidden() || passed < REDRAW {
            return;
        }
        let rate = (bytes - self.drawn.1) as f64 / passed.as_secs_f64();
        self.bytes_per_second += (rate - self.bytes_per_second) * passed.as_secs_f64().min(1.0);
        self.drawn = (now, bytes);
        let (mut by_topic, mut lag_ms) = (BTreeMap::<&TopicName, (u64, u64)>::new(), 0);
        for (name, partition) in &partitions.all {
            let (done, left) = by_topic.entry(&name.topic).or_default();
            *done += partition.offsets;
            *left += partition.lag().map_or(0, i64::unsigned_abs);
            lag_ms = lag_ms.max(partition.lag_ms(now_ms).unwrap_or(0));
        }
        let (done, left) = by_topic.values().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
        let (size, rate) = (ByteSize(bytes), ByteSize(self.bytes_per_second as u64));
        show(&self.total, done, left, format!("{size}, {rate}/s, lag {left} ({})", lag_text(lag_ms)));
        let mut behind: Vec<_> = by_topic.into_iter().filter(|(_, (_, left))| *left > 0).collect();
        behind.sort_by_key(|(_, (done, left))| std::cmp::Reverse(done + left));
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
