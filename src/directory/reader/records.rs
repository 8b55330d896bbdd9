//! Reads a partition's records from its files as a consumer would receive them, with a notice for each gap.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use anyhow::Context as _;
use bytes::Bytes;
use klamm_client::{Assignment, ConsumeError, ConsumerEvent, Fetched, Loss, TransactionWait, up_convert};
use klamm_log_reader::{LogCursor, LogReader, LogTransactions, OtherTimes, TransactionOutcome};
use klamm_record::{BatchHeader, batches};
use klamm_storage::checkpoint::META_PROPERTIES_FILE;
use klamm_storage::{Damage, DamageKind, StorageError};
use klamm_types::{Clock as _, Collect as _, Offset, SystemClock, TopicName, TopicPartition, Uuid, suggest};

use super::skipped::SkippedOffsets;
use super::{Directory, Finding, Severity, check_log_directory};
use crate::suggestions::open_transaction_in;

pub struct PartitionReader {
    directory: Arc<Directory>,
    assignment: Assignment,
    topic: Arc<str>,
    /// It shows the current files.
    log: LogReader,
    /// The log as the directory gave it, which may be a look. It is dropped once the reader has reached the end.
    opened: LogReader,
    /// The assignment's topic id, or else that of the opened log. A different id means that the topic was recreated.
    topic_id: Option<Uuid>,
    cursor: LogCursor,
    position: i64,
    read_bytes: usize,
    transactions: LogTransactions,
    /// The open transaction at which the last read stopped.
    transaction_wait: TransactionWait,
    /// What has been left out so far.
    skipped: SkippedOffsets,
    stage: Stage,
    /// Delivered before any further records.
    notices: VecDeque<Finding>,
    /// All partitions of the topic are being read, so partitions added by recreating it are read too.
    is_of_whole_topic: bool,
    /// Whether a corrupt batch is a notice instead of the end of the partition.
    skips_corrupt: bool,
    other_times: Arc<OtherTimes>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Opened,
    /// The log is gone, or belongs to another topic than the assignment.
    Replaced,
    Reading,
    /// The reader has reached the log end once, and the end was checked for damage.
    CaughtUp,
    /// Waiting for the topic to be recreated.
    Deleted,
    /// Waiting for the log directory to return, or for a new one.
    DirectoryGone,
}

impl PartitionReader {
    /// Reads `read_bytes` at a time.
    pub fn open(
        directory: &Arc<Directory>,
        assignment: Assignment,
        read_bytes: usize,
    ) -> anyhow::Result<Self> {
        let partition = &assignment.partition;
        let log = directory.log(partition)?.with_context(|| directory.absence(partition))?;
        let mut reader = Self::on(directory, log, assignment, read_bytes);
        if let Some(found) = reader.topic_id {
            directory.check_topic_id(&reader.assignment.partition, found)?;
        }
        let assigned = reader.assignment.topic_id;
        if !assigned.is_zero() && reader.topic_id != Some(assigned) {
            reader.topic_id = Some(assigned);
            reader.stage = Stage::Replaced;
        }
        Ok(reader)
    }

    fn on(directory: &Arc<Directory>, log: LogReader, assignment: Assignment, read_bytes: usize) -> Self {
        Self {
            directory: Arc::clone(directory),
            topic: assignment.partition.topic.as_str().into(),
            topic_id: log.topic_id().ok().flatten(),
            cursor: log.cursor(Offset(assignment.start)).checking_segments(),
            transactions: log.transactions(),
            log: log.current(),
            opened: log,
            position: assignment.start,
            read_bytes,
            assignment,
            transaction_wait: TransactionWait::default(),
            skipped: SkippedOffsets::default(),
            stage: Stage::Opened,
            notices: VecDeque::new(),
            is_of_whole_topic: false,
            skips_corrupt: directory.skips_damage(),
            other_times: Arc::default(),
        }
    }

    /// Makes the reader report a corrupt batch and continue after it.
    pub fn skip_corrupt(&mut self) {
        self.skips_corrupt = true;
    }

    /// Lets the reader skip these offsets of the topic that its assignment names. They have no open transaction.
    pub fn skip_other_times(&mut self, offsets: Arc<OtherTimes>) {
        if self.topic_id == Some(self.assignment.topic_id) {
            self.other_times = offsets;
        }
    }

    /// The next event; `None` if a following reader has to wait.
    pub fn next(&mut self, is_committed_only: bool) -> Option<ConsumerEvent> {
        let next = self.advance(is_committed_only);
        next.unwrap_or_else(|error| Some(ConsumerEvent::Failed(self.partition(), error)))
    }

    /// Whether the last call has found the log gone or replaced, and leaves it to the next one to find out why.
    pub(crate) fn has_lost_log(&self) -> bool {
        self.stage == Stage::Replaced
    }

    /// Returns the last `event`, unless it is about a log that has been removed since.
    pub(crate) fn reconsider(&mut self, event: Option<ConsumerEvent>) -> Option<ConsumerEvent> {
        if !self.has_lost_log() && !self.is_replaced() {
            return event;
        }
        self.notices.clear();
        self.note_deletion().unwrap_or_else(|error| Some(ConsumerEvent::Failed(self.partition(), error)))
    }

    /// The partition's directory, which may not exist at the moment.
    pub fn dir(&self) -> &std::path::Path {
        self.log.dir()
    }

    fn partition(&self) -> TopicPartition {
        self.assignment.partition.clone()
    }

    fn advance(&mut self, is_committed_only: bool) -> Result<Option<ConsumerEvent>, ConsumeError> {
        match self.stage {
            Stage::Deleted | Stage::DirectoryGone => return self.reopen(),
            Stage::Replaced => return self.note_deletion(),
            Stage::Opened => self.check_start(),
            Stage::Reading | Stage::CaughtUp => {}
        }
        loop {
            if let Some(notice) = self.take_notice() {
                return Ok(Some(notice));
            }
            let follows = self.assignment.end.is_none();
            let position = self.position;
            let read = self.read(is_committed_only);
            let is_complete =
                matches!(read, Ok(None)) && self.assignment.end.is_some_and(|end| self.position >= end);
            // Checked after the read, because the data may already belong to a recreated topic.
            if !is_complete && self.is_replaced() {
                self.position = position;
                self.stage = Stage::Replaced;
                return if follows { Ok(None) } else { self.note_deletion() };
            }
            match read? {
                Some(event) => return Ok(Some(event)),
                None if !self.notices.is_empty() => {}
                None if self.stage == Stage::Reading => {
                    self.check_end();
                    if follows {
                        return Ok(self.take_notice());
                    }
                }
                // A bounded read ends at the last visible record: it does not wait for open transactions.
                None => return Ok((!follows).then(|| ConsumerEvent::Ended(self.partition()))),
            }
        }
    }

    fn take_notice(&mut self) -> Option<ConsumerEvent> {
        // `--tail` reads the same records more than once.
        let notice = std::iter::from_fn(|| self.notices.pop_front())
            .find(|notice| self.directory.findings.claim(&self.assignment.partition, notice))?;
        let loss = Loss {
            is_corrupt: notice.damage().is_some_and(|damage| damage.kind == DamageKind::Corrupt),
            offsets: notice.damage().map_or(0..0, |damage| damage.offsets.start.0..damage.offsets.end.0),
            message: notice.to_string(),
        };
        Some(match notice.severity {
            Severity::Warning => ConsumerEvent::Warning(self.partition(), loss.message),
            Severity::Damage => ConsumerEvent::Damage(self.partition(), loss),
            Severity::Failure => ConsumerEvent::Failure(self.partition(), loss),
        })
    }

    fn check_start(&mut self) {
        self.stage = Stage::Reading;
        if !self.opened.has_same_files() {
            self.drop_look();
        }
        if let Ok(remote) = self.log.remote_offsets()
            && self.position < remote.end.0
            && self.assignment.end.is_none_or(|end| self.position < end)
            && let Some(finding) = self.directory.unreachable(&remote)
        {
            self.notices.push_back(finding);
            self.position = remote.end.0;
            self.cursor.seek(remote.end);
        }
        if self.opened.log_start_offset().is_ok_and(|start| self.position <= start.0) {
            // Outside its log directory, a trimmed log begins before its first leader epoch, and has lost nothing.
            let is_loss = |damage: &Damage| {
                (self.directory.salvage.is_none() || !damage.offsets.is_empty())
                    && !self.directory.is_left_out(&self.assignment.partition, damage)
            };
            let damage = self.opened.damage_at_start().map(|damage| damage.filter(is_loss));
            self.note(damage);
        }
        self.notices.extend(self.directory.lost_high_watermark(&self.assignment.partition, &self.opened));
    }

    fn check_end(&mut self) {
        self.stage = Stage::CaughtUp;
        let opened = self.drop_look();
        if self.is_checked_by(&opened) {
            self.check_log_end(&opened);
        } else if !(opened.has_same_files() && self.has_later_records()) {
            self.check_log_end(&self.log.clone());
        }
        self.notices.extend(std::mem::take(&mut self.skipped).summary());
    }

    fn check_log_end(&mut self, log: &LogReader) {
        let partition = self.partition();
        let is_at_log_end =
            |end| self.directory.end_offset(&partition, log).is_ok_and(|log_end| end >= log_end.0);
        if self.assignment.end.is_none_or(is_at_log_end) {
            self.note(log.damage_at_end());
            if self.assignment.end.is_some() {
                self.notices.extend(self.directory.unknown_end(&partition, log));
            }
        }
    }

    /// Whether a complete read is followed by a committed batch, and so is not about the end of its log.
    fn has_later_records(&mut self) -> bool {
        self.assignment.end.is_some_and(|end| self.position >= end)
            && !self.directory.ends_at_high_watermark(&self.assignment.partition)
            && matches!(self.cursor.read(1, Offset(i64::MAX)), Ok(Some(_)))
    }

    /// Returns the log as it was opened.
    fn drop_look(&mut self) -> LogReader {
        self.cursor.drop_look();
        std::mem::replace(&mut self.opened, self.log.clone())
    }

    /// Whether the read has ended where `look` lets one expect, and the log is still as it was then.
    fn is_checked_by(&self, look: &LogReader) -> bool {
        if !look.has_same_end() {
            return false;
        }
        match self.assignment.end {
            Some(end) => self.position >= end,
            None => look.log_end_offset().is_ok_and(|end| self.position == end.0),
        }
    }

    fn note_damage(&mut self, damage: &Damage) {
        // A reader that starts within the damage does not know where that begins, or which file is missing.
        let whole = match damage.position {
            _ if damage.offsets.start.0 != self.assignment.start => None,
            Some(_) => self.whole_damage(damage),
            None => self.whole_gap(damage),
        };
        let damage = whole.as_ref().unwrap_or(damage);
        if self.directory.skips_damage() && damage.kind != DamageKind::Possible {
            self.skipped.add_lost(&damage.offsets);
        }
        self.notices.push_back(self.directory.finding_of(damage));
    }

    /// Finds the same damage in a segment again, from ever earlier offsets.
    fn whole_damage(&self, damage: &Damage) -> Option<Damage> {
        let log_start = self.log.log_start_offset().ok()?;
        let mut whole = damage.clone();
        let mut from = damage.offsets.start;
        while whole.offsets.start == from && from > log_start {
            from = (from + -(whole.offsets.end - from).max(1)).max(log_start);
            let mut cursor = self.log.cursor(from);
            let mut note = |found: Damage| {
                if (&found.file, found.position) == (&damage.file, damage.position) {
                    whole = found;
                }
            };
            while cursor.read_intact(self.read_bytes, damage.offsets.end, &mut note).ok()?.is_some() {}
        }
        Some(whole)
    }

    fn whole_gap(&self, damage: &Damage) -> Option<Damage> {
        let is_whole =
            |it: &Damage| it.offsets.end == damage.offsets.end && it.offsets.start < damage.offsets.start;
        self.log.damage_from(Offset::ZERO).ok()?.into_iter().find(is_whole)
    }

    fn note(&mut self, checked: Result<Option<Damage>, StorageError>) {
        match checked {
            Ok(damage) => damage.iter().for_each(|damage| self.note_damage(damage)),
            Err(_) if self.is_replaced() => {}
            Err(error) => self.notices.push_back(Finding::new(Severity::Failure, error.to_string())),
        }
    }

    /// The next batches or a position change; `None` at the current end of the log.
    pub fn read(&mut self, is_committed_only: bool) -> Result<Option<ConsumerEvent>, ConsumeError> {
        let end = match self.assignment.end {
            Some(end) => end,
            None => {
                self.directory
                    .current_end_offset(&self.assignment.partition, &self.log)
                    .map_err(unreadable)?
                    .0
            }
        };
        let next = self.other_times.skip(Offset(self.position)).min(Offset(end));
        if next.0 > self.position {
            self.position = next.0;
            self.cursor.seek(next);
        }
        if self.position >= end {
            return self.follow_truncation(end);
        }
        let read_bytes = self.other_times.read_size(Offset(self.position), self.read_bytes);
        let bytes = match self.cursor.read(read_bytes, Offset(end)) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => {
                // A repair may have replaced the open file.
                self.cursor.seek(Offset(self.position));
                return self.follow_retention(end);
            }
            Err(StorageError::Damaged(damage))
                if self.directory.is_left_out(&self.assignment.partition, &damage) =>
            {
                self.position = self.cursor.next_offset().0;
                return self.read(is_committed_only);
            }
            Err(StorageError::Damaged(damage)) => return self.skip_damage(&damage).map(|()| None),
            Err(error) => return Err(unreadable(error)),
        };
        let offset = self.position;
        let bytes = up_convert(&bytes).map_err(|source| ConsumeError::Damaged { offset, source })?;
        let first = batches(&bytes).next().and_then(Result::ok).map(|batch| batch.header.base_offset.0);
        match first.filter(|first| *first > offset).map(|first| self.follow_retention(first)).transpose()? {
            Some(Some(jumped)) => Ok(Some(jumped)),
            _ => Ok(self.visible(&bytes, end, is_committed_only)?.map(ConsumerEvent::Data)),
        }
    }

    /// Continues after missing records. Skipping a corrupt batch is the user's decision, so that is an error.
    fn skip_damage(&mut self, damage: &Damage) -> Result<(), ConsumeError> {
        self.position = self.cursor.next_offset().0;
        if damage.kind == DamageKind::Corrupt && !self.skips_corrupt {
            let TopicPartition { topic, partition } = &self.assignment.partition;
            let offset = self.position;
            let dir = self.directory.named_path().display();
            // Named files need not be in a log directory.
            let (intact, next) = if self.directory.salvage.is_some() {
                ("'--skip-damaged'".to_owned(), format!("'-p {partition} -o {offset}'"))
            } else {
                (
                    suggest!("consume {} --skip-damaged -d {}", topic, dir).to_string(),
                    suggest!("consume {} -p {} -o {} -d {}", topic, partition, offset, dir).to_string(),
                )
            };
            return Err(ConsumeError::CorruptSegment(format!(
                "{}. {intact} prints every intact batch, and {next} continues after this one",
                self.directory.finding_of(damage)
            )));
        }
        self.note_damage(damage);
        Ok(())
    }

    /// Moves to the log start offset if retention has overtaken the reader, which found no record before `found`.
    fn follow_retention(&mut self, found: i64) -> Result<Option<ConsumerEvent>, ConsumeError> {
        let start = self.log.log_start_offset().map_err(unreadable)?.0;
        Ok((self.position < start).then(|| self.jump(start.min(found))))
    }

    /// Moves back if recovery or a new leader has truncated records that were already read.
    fn follow_truncation(&mut self, end: i64) -> Result<Option<ConsumerEvent>, ConsumeError> {
        if self.assignment.end.is_some() || self.position == end {
            return Ok(None);
        }
        let log_end = self.log.log_end_offset().map_err(unreadable)?.0;
        Ok((log_end < self.position).then(|| self.jump(log_end)))
    }

    fn jump(&mut self, to: i64) -> ConsumerEvent {
        self.cursor.seek(Offset(to));
        self.transactions = self.log.transactions();
        self.other_times = Arc::default();
        ConsumerEvent::PositionReset {
            partition: self.partition(),
            from: std::mem::replace(&mut self.position, to),
            to,
        }
    }

    /// The batches that are visible at the isolation level, with their aborted transactions. Advances the position past
    /// them.
    fn visible(
        &mut self,
        bytes: &Bytes,
        end: i64,
        is_committed_only: bool,
    ) -> Result<Option<Fetched>, ConsumeError> {
        let mut whole = 0;
        let mut aborted = Vec::new();
        let from = self.position;
        for batch in batches(bytes) {
            let header =
                batch.map_err(|source| ConsumeError::Damaged { offset: self.position, source })?.header;
            if is_committed_only && header.is_transactional() && !header.is_control() {
                match self.outcome(bytes, &header, Offset(end))? {
                    TransactionOutcome::Committed => {}
                    // A salvage continues after an open transaction, because its marker will never arrive.
                    TransactionOutcome::Open if self.directory.salvage.is_none() => {
                        self.note_open_transaction(&header);
                        break;
                    }
                    outcome => {
                        self.skipped.add_skipped(&header, outcome, &mut self.notices);
                        aborted.push((header.producer_id.0, header.base_offset.0));
                    }
                }
            }
            whole += header.size();
            self.position = self.position.max(header.next_offset().0);
        }
        if whole < bytes.len() {
            // The rest is read again once its transaction has completed.
            self.cursor.seek(Offset(self.position));
        }
        Ok((whole > 0).then(|| Fetched {
            topic: Arc::clone(&self.topic),
            partition: self.assignment.partition.partition,
            from,
            end,
            batches: bytes.slice(..whole),
            log_start: -1,
            last_stable: -1,
            high_watermark: end,
            aborted,
            follows_failure: false,
        }))
    }

    fn outcome(
        &mut self,
        at_hand: &Bytes,
        header: &BatchHeader,
        end: Offset,
    ) -> Result<TransactionOutcome, ConsumeError> {
        if let Some(salvage) = &self.directory.salvage {
            return salvage.outcome(&self.assignment.partition, header).map_err(unreadable);
        }
        let producer = header.producer_id;
        let offset = header.base_offset;
        let outcome = self.transactions.outcome_with(at_hand, producer, offset, end).map_err(unreadable)?;
        if outcome != TransactionOutcome::Open || self.assignment.end.is_none() {
            return Ok(outcome);
        }
        // The marker may be after the range that is being read.
        let end = self.directory.end_offset(&self.assignment.partition, &self.log).map_err(unreadable)?;
        self.transactions.outcome(producer, offset, end).map_err(unreadable)
    }

    /// Warns that the read ends at this batch. For a following reader that is normal, so it warns only after
    /// a long wait, or if no process holds the directory that could end it.
    fn note_open_transaction(&mut self, header: &BatchHeader) {
        let offset = header.base_offset;
        let now_ms = SystemClock::new().now_ms();
        let is_futile = || self.assignment.end.is_some() || !self.log.is_in_use().unwrap_or(true);
        if self.transaction_wait.is_due(offset.0, now_ms, is_futile) {
            let partition = &self.assignment.partition;
            let text =
                open_transaction_in(&self.directory.location, self.directory.image(), partition, offset.0);
            self.notices.push_back(Finding::new(Severity::Warning, text));
        }
    }

    /// Whether the partition directory is gone or belongs to a recreated topic.
    fn is_replaced(&mut self) -> bool {
        let current = self.log.topic_id().ok().flatten();
        self.topic_id = self.topic_id.or(current);
        self.topic_id != current
            || (current.is_none() && !self.directory.location.at(self.log.dir()).exists())
    }

    /// A directory that cannot be read is not gone.
    fn is_directory_gone(&self) -> bool {
        let location = &self.directory.location;
        !location.is_bucket()
            && matches!(location.disk().stat(&location.path().join(META_PROPERTIES_FILE)), Ok(None))
            && check_log_directory(location).is_err()
    }

    fn note_deletion(&mut self) -> Result<Option<ConsumerEvent>, ConsumeError> {
        let follows = self.assignment.end.is_none();
        if follows && !self.is_replaced() {
            // The directory was away only for a moment.
            self.stage = Stage::DirectoryGone;
            return self.reopen();
        }
        if follows && self.is_directory_gone() {
            self.stage = Stage::DirectoryGone;
            let dir = self.directory.location.path().display();
            let gone = format!("the log directory {dir} was removed or renamed; waiting for it");
            return Ok(Some(ConsumerEvent::Warning(self.partition(), gone)));
        }
        let now = self.directory.reopen().map_err(unreadable)?;
        let topic = now.image().and_then(|image| image.topic(&self.topic));
        if topic.is_some_and(|topic| Some(topic.id) == self.topic_id) {
            return Err(unreadable(now.absence(&self.assignment.partition)));
        }
        if !follows {
            return Err(unreadable("the topic was deleted while it was being read"));
        }
        self.stage = Stage::Deleted;
        let deleted = "the topic was deleted; if it is recreated, it will be read from the beginning";
        Ok(self.reopen()?.or_else(|| Some(ConsumerEvent::Warning(self.partition(), deleted.to_owned()))))
    }

    /// Starts on the recreated topic, once it exists. If its log directory has returned, the reader continues.
    fn reopen(&mut self) -> Result<Option<ConsumerEvent>, ConsumeError> {
        let Ok(Some(topic_id)) = self.log.topic_id() else { return Ok(None) };
        let directory = Arc::new(self.directory.reopen().map_err(unreadable)?);
        let has_returned = self.stage == Stage::DirectoryGone && self.topic_id == Some(topic_id);
        let start = if has_returned { self.position } else { 0 };
        let assignment = Assignment { start, topic_id, ..self.assignment.clone() };
        // It may have been deleted again.
        let Ok(reader) = Self::open(&directory, assignment, self.read_bytes) else { return Ok(None) };
        *self = Self { is_of_whole_topic: self.is_of_whole_topic, ..reader };
        if has_returned {
            return Ok(Some(ConsumerEvent::Warning(
                self.partition(),
                "the log directory has returned".to_owned(),
            )));
        }
        Ok(Some(ConsumerEvent::TopicRecreated { partition: self.partition(), topic_id }))
    }

    /// A reader for another partition of this topic, whose directory may not exist yet.
    fn waiting_for(&self, number: i32) -> Self {
        let partition = TopicPartition::new(self.assignment.partition.topic.clone(), number);
        let log = LogReader::in_dir(self.directory.location.disk(), &self.directory.path_of(&partition));
        let assignment = Assignment { partition, ..self.assignment.clone() };
        Self {
            stage: Stage::Deleted,
            is_of_whole_topic: true,
            ..Self::on(&self.directory, log, assignment, self.read_bytes)
        }
    }
}

/// Marks the readers of topics whose partitions are all being read.
pub fn note_whole_topics(readers: &mut [PartitionReader]) {
    for same in readers.chunk_by_mut(|one, other| one.topic == other.topic) {
        let is_whole =
            same[0].directory.partitions_of(&same[0].topic).is_some_and(|all| all.len() == same.len());
        same.iter_mut().for_each(|reader| reader.is_of_whole_topic = is_whole);
    }
}

/// Readers for the additional partitions of a recreated topic. Each starts once its directory exists.
pub fn added_readers(topic: &TopicName, readers: &[PartitionReader]) -> Vec<PartitionReader> {
    let own = || readers.iter().filter(|reader| reader.assignment.partition.topic == *topic);
    let Some(model) = own().find(|reader| reader.is_of_whole_topic && reader.stage == Stage::Opened) else {
        return Vec::new();
    };
    let read: BTreeSet<i32> = own().map(|reader| reader.assignment.partition.partition).collect_set();
    let all = model.directory.partitions_of(topic.as_str()).unwrap_or_default();
    all.into_iter().filter(|number| !read.contains(number)).map(|number| model.waiting_for(number)).collect()
}

fn unreadable(error: impl std::fmt::Display) -> ConsumeError {
    ConsumeError::Unreadable(format!("{error:#}"))
}
