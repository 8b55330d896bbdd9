//! The state of every partition of a copy, and the report and checkpoint that follow from it.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::overtaking::Coverage;
use klamm_types::MessageLimit;
use klamm_types::{Backoff, TopicName, TopicPartition};

use super::fetcher::Ticket;
use super::reading::{Plan, Progress, TombstoneWatch};
use super::{Bounds, Description, GroupOffset, PartitionError, PartitionReport, Position};

/// How often each warning about a partition is repeated. There can be thousands of partitions.
const WARNING_INTERVAL: Duration = Duration::from_secs(3_600);

const BACKOFF: Backoff = Backoff { first: Duration::from_millis(50), max: Duration::from_secs(1) };

#[derive(Debug)]
pub(super) enum State {
    /// It is read from this time on, once its bounds are known.
    Waiting(Duration),
    Reading {
        _ticket: Ticket,
    },
    /// The target has rejected its topic in this round.
    Rejected(PartitionError),
    Stopped(PartitionError),
}

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) state: State,
    /// The source's bounds at the start of the round.
    pub(super) bounds: Option<Bounds>,
    /// As it was when the copy was last found empty.
    first_pass: TombstoneWatch,
    /// How often it has begun again since it last caught up.
    pub(super) recopies: u32,
    pub(super) slow_pass_warnings: MessageLimit,
    pub(super) hole_warnings: MessageLimit,
    /// The target's start, and its end.
    copied: Option<Bounds>,
    /// Whether the source has confirmed that it continues the copy.
    is_verified: bool,
    /// See [`Plan::first_offset`]. `None` until the target has told its position.
    first_offset: Option<i64>,
    source_end: Option<i64>,
    /// Whether the source may have a cleaner.
    pub(super) may_be_compacted: bool,
    coverage: Coverage,
    /// The copy lacks keys until it ends here, because the cleaner has overtaken it.
    pub(super) needed_end: i64,
    /// The offsets that were copied or skipped in this process.
    pub(super) offsets: u64,
    records: u64,
    bytes: u64,
    last_timestamp_ms: Option<i64>,
    complete_at_ms: Option<i64>,
    failures: u32,
    failing_since: Option<Duration>,
    pub(super) has_warned: bool,
    /// Whether the next position is that of a copy that begins again.
    is_emptied: bool,
    /// Whether the source has created it while the copier was following.
    pub(super) has_appeared: bool,
}

impl Partition {
    pub(super) fn new() -> Self {
        Self {
            state: State::Waiting(Duration::ZERO),
            bounds: None,
            first_pass: TombstoneWatch::default(),
            recopies: 0,
            slow_pass_warnings: MessageLimit::new(1, WARNING_INTERVAL),
            hole_warnings: MessageLimit::new(1, WARNING_INTERVAL),
            copied: None,
            is_verified: false,
            first_offset: None,
            source_end: None,
            may_be_compacted: false,
            coverage: Coverage::default(),
            needed_end: 0,
            offsets: 0,
            records: 0,
            bytes: 0,
            last_timestamp_ms: None,
            complete_at_ms: None,
            failures: 0,
            failing_since: None,
            has_warned: false,
            is_emptied: false,
            has_appeared: false,
        }
    }

    pub(super) fn describe(&mut self, bounds: Option<Bounds>) {
        self.bounds = bounds;
        self.source_end = bounds.map(|bounds| bounds.end).or(self.source_end);
    }

    /// The time at which it is to be read again.
    pub(super) fn due_at(&self) -> Option<Duration> {
        if let (State::Waiting(at), Some(_)) = (&self.state, self.bounds) { Some(*at) } else { None }
    }

    pub(super) fn plan(&mut self, position: Position, bounds: Bounds, now_ms: i64) -> Plan {
        let is_new = self.is_emptied || (position.is_new && !self.has_appeared);
        let first_offset = *self.first_offset.get_or_insert(if is_new { bounds.start } else { 0 });
        if position.start >= position.end {
            self.first_pass.complete_ms = now_ms;
            self.first_pass.first_pass_end = i64::MAX;
        }
        self.is_emptied = false;
        self.is_verified = false;
        self.copied = Some(Bounds { start: position.start, end: position.end });
        self.last_timestamp_ms = position.last.map(|last| last.max_timestamp_ms).filter(|&ms| ms >= 0);
        self.complete_at_ms = self.complete_at_ms.max(position.complete_at_ms);
        let mut tombstones = self.first_pass;
        tombstones.complete_ms =
            self.complete_at_ms.max(position.begun_at_ms).unwrap_or(0).max(tombstones.complete_ms);
        tombstones.note_timestamp(self.last_timestamp_ms.unwrap_or(0), now_ms);
        Plan { position, bounds, first_offset, tombstones }
    }

    /// The offset at which a cut empties the copy.
    pub(super) fn lowest_start(&self) -> i64 {
        self.copied.iter().chain(&self.bounds).map(|bounds| bounds.start).min().unwrap_or(0)
    }

    pub(super) fn begin_again(&mut self) {
        self.first_offset = None;
        self.complete_at_ms = None;
        self.is_emptied = true;
        self.recopies += 1;
    }

    /// Stops reading, and forgets what the source has confirmed.
    pub(super) fn set_state(&mut self, state: State) {
        self.state = state;
        self.is_verified = false;
    }

    /// Records a step whose run, if any, has been written.
    pub(super) fn advance(&mut self, progress: &Progress, follows_start: bool, now_ms: i64) {
        self.is_verified = true;
        self.source_end = Some(progress.source_end);
        self.first_pass.note_source_end(progress.source_end);
        self.records += progress.records;
        self.last_timestamp_ms = progress.last_timestamp_ms.or(self.last_timestamp_ms);
        if let (Some(run), Some(copied)) = (&progress.run, &mut self.copied) {
            self.bytes += run.batches.len() as u64;
            self.offsets += u64::try_from(run.next - run.from.max(run.source_start)).unwrap_or(0);
            if self.may_be_compacted {
                self.coverage.add(run.from.max(run.source_start)..run.next, &run.batches);
            }
            let moves_start = follows_start || copied.start == copied.end && run.gap.is_none();
            let start = if moves_start { copied.start.max(run.source_start) } else { copied.start };
            *copied = Bounds { start, end: run.next };
        }
        let has_caught_up = self.copied.is_some_and(|copied| copied.end >= progress.source_end);
        if has_caught_up {
            self.complete_at_ms = Some(now_ms);
            self.first_pass = TombstoneWatch::default();
            self.recopies = 0;
        }
        // A read that only confirms the last batch does not show that writing works again.
        if has_caught_up || progress.run.is_some() {
            self.failures = 0;
            self.failing_since = None;
            self.has_warned = false;
        }
    }

    /// Pauses after a transient error, and returns how long it has been failing.
    pub(super) fn back_off(&mut self, now: Duration) -> Duration {
        self.failures += 1;
        // What the source has confirmed stays true for the groups while a broker restarts.
        self.state = State::Waiting(now + BACKOFF.after(self.failures));
        now.saturating_sub(*self.failing_since.get_or_insert(now))
    }

    pub(super) fn error(&self) -> Option<&PartitionError> {
        match &self.state {
            State::Rejected(why) | State::Stopped(why) => Some(why),
            State::Waiting(_) | State::Reading { .. } => None,
        }
    }

    /// Whether the copy has come to the end of this round.
    pub(super) fn has_reached_bounds(&self) -> bool {
        self.is_verified
            && self.copied.zip(self.bounds).is_some_and(|(copied, source)| copied.end >= source.end)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.has_reached_bounds()
            && !self.coverage.lacks_offsets()
            && self.copied.is_some_and(|copied| copied.end >= self.needed_end)
    }

    /// Whether only [`Self::note_cleanable_end`] can tell if it is complete.
    pub(super) fn may_be_overtaken(&self) -> bool {
        self.has_reached_bounds() && self.coverage.lacks_offsets()
    }

    pub(super) fn note_cleanable_end(&mut self, cleanable_end: i64) {
        let end = self.copied.map_or(0, |copied| copied.end);
        if std::mem::take(&mut self.coverage).is_overtaken(end, cleanable_end) {
            self.needed_end = cleanable_end;
        }
    }

    /// The offsets that remain.
    pub(super) fn lag(&self) -> Option<i64> {
        let start = self.bounds.map_or(0, |bounds| bounds.start);
        Some((self.source_end? - self.copied?.end.max(start)).max(0))
    }

    pub(super) fn lag_ms(&self, now_ms: i64) -> Option<i64> {
        match self.lag()? {
            0 => Some(0),
            _ => self.complete_at_ms.max(self.last_timestamp_ms).map(|since_ms| (now_ms - since_ms).max(0)),
        }
    }

    /// `None` if the copy may hold other records at this offset.
    fn clamp(&self, committed: &GroupOffset, is_tiered: bool) -> Option<GroupOffset> {
        let copied = self.copied.filter(|_| self.is_verified)?;
        let offset = committed.offset.min(copied.end).max(if is_tiered { 0 } else { copied.start });
        let leader_epoch = committed.leader_epoch.filter(|_| offset == committed.offset);
        Some(GroupOffset { offset, leader_epoch, ..committed.clone() })
    }
}

#[derive(Debug, Default)]
pub(super) struct Partitions {
    pub(super) all: BTreeMap<TopicPartition, Partition>,
}

impl Partitions {
    pub(super) fn of_topic(
        &mut self,
        topic: &TopicName,
    ) -> impl Iterator<Item = (&TopicPartition, &mut Partition)> {
        self.all
            .range_mut(TopicPartition::new(topic.clone(), 0)..=TopicPartition::new(topic.clone(), i32::MAX))
    }

    pub(super) fn reports(&self, now_ms: i64) -> Vec<PartitionReport> {
        let report = |(name, one): (&TopicPartition, &Partition)| PartitionReport {
            topic: name.topic.clone(),
            partition: name.partition,
            end_offset: one.copied.map(|copied| copied.end),
            source_end_offset: one.source_end,
            complete: one.is_complete(),
            records: one.records,
            bytes: one.bytes,
            lag: one.lag(),
            lag_ms: one.lag_ms(now_ms),
            error: one.error().map(PartitionError::to_string),
            is_damaged: matches!(one.error(), Some(PartitionError::Damaged(_))),
        };
        self.all.iter().map(report).collect()
    }

    /// The part of `description` that the target can take.
    pub(super) fn applicable(&self, description: &Description, rejected: &[TopicName]) -> Description {
        let mut applicable = description.clone();
        applicable.topics.retain(|topic| rejected.binary_search(&topic.name).is_err());
        for group in &mut applicable.groups {
            let clamped = |offset: &GroupOffset| {
                self.all
                    .get(&offset.topic_partition())?
                    .clamp(offset, description.tiered.contains_key(&offset.topic))
            };
            group.offsets = group.offsets.iter().filter_map(clamped).collect();
        }
        applicable.groups.retain(|group| !group.offsets.is_empty() || !group.settings.is_empty());
        applicable
    }
}
