//! `consume --cursor FILE`: keeps the position of each partition in a file, in place of a group's offsets.
//!
//! The file has one JSON object per line and partition. It is replaced as a whole, and locked while a command uses it.
//! A position is saved only after the records before it are delivered, so a killed command repeats records but loses none.
//! The file's modification time says when the cursor has last moved or had nothing to read, for the [`tombstones`] rule.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context as _;
use bytes::Bytes;
use klamm_cli_base::exit::bad_file;
use klamm_cli_base::output::{Output, Undelivered};
use klamm_cli_base::text_file;
use klamm_client::{Assignment, Fetched, Mark};
use klamm_storage::disk::{
    Disk as _, RealDisk, copy_acl, copy_permissions, create_private_file, open_or_create,
};
use klamm_types::{Clock, Collect as _, SystemClock, TopicName, TopicPartition, Uuid, duration_of_ms};
use rustix::fs::{FlockOperation, Mode, OFlags, flock};
use serde::{Deserialize, Serialize};

use super::held::{PartitionId, id_of};
use super::notices::report_missed;
use super::source::marks::{CAUSES, Mismatch};
use super::source::{Source, Span};
use super::tombstones::{self, Pause};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    topic: String,
    /// Clusters before Kafka 2.8 have none.
    topic_id: Option<String>,
    partition: i32,
    /// The next offset to read.
    offset: i64,
    /// Shows whether the log is still the one that was read. It does not count once `offset` has been set before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_record: Option<Mark>,
}

/// How often a cursor is saved.
pub(crate) const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// A running command that has not saved for this long was suspended, or has waited for stdout.
const PAUSE_MS: i64 = 3_000;
/// How often the file of a cursor that waits at the end gets a new modification time.
const TOUCH_INTERVAL_MS: i64 = 60_000;
/// The batches of so many partitions may be kept in memory for their marks.
const UNMARKED_MAX: usize = 16;

type Entries = BTreeMap<PartitionId, Entry>;

pub(crate) struct CursorFile {
    path: PathBuf,
    /// Holds the lock.
    file: File,
    /// With those of topics that this run does not read.
    entries: Entries,
    saved: Entries,
    /// The batches that each position has last moved through. A mark is taken from them only when it is saved.
    unmarked: BTreeMap<PartitionId, Bytes>,
    /// The partitions whose next records this run cannot reach. Their positions stay.
    held: BTreeSet<PartitionId>,
    /// Whether a run has looked for its partitions. If it found none, the file has an empty line.
    has_run: bool,
    undelivered: Undelivered<Entries>,
    clock: Arc<dyn Clock>,
    /// When the cursor has last moved or had nothing to read, and the same as the file has it.
    read_ms: i64,
    saved_read_ms: i64,
    /// Whether this run has moved the cursor or has had nothing to read. Until then, the pause goes on.
    is_reading: bool,
    /// When this run has last made sure that it has missed no tombstones.
    checked_ms: i64,
    /// The partitions that this run reads.
    begun: BTreeSet<PartitionId>,
}

/// `None` for a cluster whose topics have no ids.
pub(crate) fn id_text(id: Uuid) -> Option<String> {
    (!id.is_zero()).then(|| id.to_string())
}

impl CursorFile {
    /// Creates the file if it is missing. An empty file has no positions.
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        let name = path.display();
        let (mut file, path) = open_locked(path).with_context(|| format!("cannot use the cursor {name}"))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).with_context(|| name.to_string())?;
        let remedy = "name a new file, or one that 'klamm consume --cursor' has written";
        let text = text_file::decode(&bytes).map_err(|why| bad_file(format!("{name}: {why}; {remedy}")))?;
        let mut entries = Entries::new();
        for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
            let entry = serde_json::from_str::<Entry>(line).ok().filter(|entry| entry.offset >= 0);
            let entry =
                entry.ok_or_else(|| bad_file(format!("{name}:{number} is not a position; {remedy}")))?;
            entries.insert((entry.topic.as_str().into(), entry.partition), entry);
        }
        let has_run = !bytes.is_empty();
        let clock = SystemClock::new();
        let modified = file.metadata().with_context(|| name.to_string())?;
        let modified_ms =
            modified.mtime().saturating_mul(1_000).saturating_add(modified.mtime_nsec() / 1_000_000);
        let read_ms = if entries.is_empty() { clock.now_ms() } else { modified_ms };
        let mut cursor = Self {
            path,
            file,
            saved: entries.clone(),
            entries,
            unmarked: BTreeMap::new(),
            held: BTreeSet::new(),
            has_run,
            undelivered: Undelivered::default(),
            read_ms,
            saved_read_ms: read_ms,
            is_reading: false,
            checked_ms: clock.now_ms(),
            begun: BTreeSet::new(),
            clock,
        };
        // Whatever keeps it from being replaced shows before a record is printed.
        cursor.save(cursor.entries.clone())?;
        Ok(cursor)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Moves the start of each span to its position, and reports what has happened to the log since then. Removes the spans
    /// whose positions are not in their logs, and returns their partitions.
    pub(crate) async fn resume(
        &mut self,
        source: &Source,
        spans: &mut Vec<Span>,
        output: &mut Output,
    ) -> anyhow::Result<Vec<TopicPartition>> {
        let is_first_run = !std::mem::replace(&mut self.has_run, true);
        if is_first_run && spans.is_empty() {
            self.save(Entries::new())?;
        }
        self.follow_new_ids(source, spans, output).await?;
        let mismatches = self.mismatches(source, spans).await?;
        for (partition, mismatch) in &mismatches {
            if matches!(mismatch, Mismatch::Ends { .. }) && source.is_one_replica_of(partition) {
                output.warn(format_args!(
                    "{partition}: this replica is behind the cursor, so nothing is read from it"
                ));
                continue;
            }
            let earliest =
                spans.iter().find(|span| span.partition == *partition).map_or(0, |span| span.earliest);
            output.damage(format_args!(
                "{partition}: {mismatch}, {CAUSES}. Nothing is read from it, because the cursor would pass records; \
                 lower its offset in {}, where {earliest} reads it from the beginning",
                self.path.display()
            ));
        }
        let mut refused = self.refuse_copies(source, spans, output).await?;
        refused.extend(mismatches.into_keys());
        spans.retain(|span| !refused.contains(&span.partition));
        let resumed = Vec::from_iter(spans.iter().filter_map(|span| self.entry_of(span)));
        self.check_tombstones(source, self.pauses(resumed)).await?;
        spans.iter_mut().for_each(|span| self.move_start(span, is_first_run, output));
        if spans.iter().all(|span| span.start >= span.latest) {
            self.is_reading = true;
            self.read_ms = self.checked_ms;
        }
        let is_unmarked = |span: &&Span| self.mark_of(span).is_none() && span.start > span.local_start;
        let unmarked =
            spans.iter().filter(is_unmarked).map(|span| (span.partition.clone(), span.start)).collect_map();
        let mut marks = source.marks_before(&unmarked).await?;
        for span in spans {
            self.begin(&span.assignment(span.start, None));
            if let Some((entry, mark)) =
                self.entries.get_mut(&id_of(&span.partition)).zip(marks.remove(&span.partition))
            {
                entry.last_record = Some(mark);
            }
        }
        Ok(refused.into_iter().collect())
    }

    /// Fails if the command has stood still for so long that it may have missed tombstones. Call it before records are
    /// printed, and at least every [`SAVE_INTERVAL`].
    pub(super) async fn check_pause(&mut self, source: &Source) -> anyhow::Result<()> {
        let now_ms = self.clock.now_ms();
        if now_ms.saturating_sub(self.checked_ms) > PAUSE_MS {
            let pauses = self.pauses(self.begun.iter().filter_map(|id| self.entries.get(id)));
            self.check_tombstones(source, pauses).await?;
        } else {
            self.checked_ms = now_ms;
        }
        if self.is_reading {
            self.read_ms = self.checked_ms;
        }
        Ok(())
    }

    fn pauses<'a>(&self, entries: impl IntoIterator<Item = &'a Entry>) -> Vec<Pause> {
        let mut pauses = Vec::new();
        for entry in entries {
            if let Ok(topic) = TopicName::new(&entry.topic) {
                let partition = TopicPartition::new(topic, entry.partition);
                pauses.push(Pause { partition, position: entry.offset, since_ms: self.read_ms });
            }
        }
        pauses
    }

    async fn check_tombstones(&mut self, source: &Source, pauses: Vec<Pause>) -> anyhow::Result<()> {
        let name = self.path.display().to_string();
        tombstones::check_cursor(source, &name, pauses, self.clock.now_ms()).await?;
        self.checked_ms = self.clock.now_ms();
        Ok(())
    }

    /// Keeps the positions whose topic has another ID, but the same last record. A restore into an empty topic leaves that.
    async fn follow_new_ids(
        &mut self,
        source: &Source,
        spans: &[Span],
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let mark = |span: &Span| {
            let mark = self.entries.get(&id_of(&span.partition))?.last_record?;
            (span.earliest..span.latest).contains(&mark.offset).then(|| (span.partition.clone(), mark))
        };
        let marks = spans.iter().filter(|span| self.entry_of(span).is_none()).filter_map(mark).collect_map();
        let matches = source.matches(&marks).await?;
        let topics = matches.iter().map(|partition| &partition.topic).collect_set();
        for span in spans.iter().filter(|span| topics.contains(&span.partition.topic)) {
            if let Some(entry) = self.entries.get_mut(&id_of(&span.partition))
                && (entry.offset == 0 || matches.binary_search(&span.partition).is_ok())
            {
                entry.topic_id = id_text(span.topic_id);
            }
        }
        for topic in topics {
            output.warn(format_args!(
                "topic {topic} has a new ID, but the same record before the cursor, as after a restore, so reading continues \
                 there; without {}, it is read from the beginning",
                self.path.display()
            ));
        }
        Ok(())
    }

    /// Reports and returns the positions whose topic has another ID, and records from before the last run. An older backup or
    /// another cluster has such records, and reading it from the beginning would repeat them. A new topic has none.
    async fn refuse_copies(
        &self,
        source: &Source,
        spans: &[Span],
        output: &mut Output,
    ) -> anyhow::Result<BTreeSet<TopicPartition>> {
        let mut outdated = BTreeSet::new();
        let mut begun = Vec::new();
        for span in spans.iter().filter(|span| self.entry_of(span).is_none()) {
            let Some(entry) = self.entries.get(&id_of(&span.partition)) else { continue };
            outdated.insert(span.partition.clone());
            if entry.offset > 0 {
                begun.push(span.partition.clone());
            }
        }
        if begun.is_empty() {
            return Ok(BTreeSet::new());
        }
        let mut firsts = source.offsets(&begun, 0).await?;
        let since_last_run = source.offsets(&begun, self.read_ms.max(0)).await?;
        firsts.retain(|partition, first| since_last_run.get(partition) != Some(&*first));
        let topics = firsts.keys().map(|partition| &partition.topic).collect_set();
        outdated.retain(|partition| topics.contains(&partition.topic));
        for partition in &outdated {
            output.damage(format_args!(
                "{partition}: this is not the topic that the cursor has read, but it has records from before the last run, \
                 as an older backup or another cluster has. Nothing is read from it, because records could be printed twice; \
                 to read it from the beginning, remove its line from {}",
                self.path.display()
            ));
        }
        Ok(outdated)
    }

    /// `None` also if the topic has been recreated.
    fn entry_of(&self, span: &Span) -> Option<&Entry> {
        let entry = self.entries.get(&id_of(&span.partition))?;
        let ids = entry.topic_id.clone().zip(id_text(span.topic_id));
        ids.is_none_or(|(known, found)| known == found).then_some(entry)
    }

    fn mark_of(&self, span: &Span) -> Option<Mark> {
        self.entry_of(span).and_then(|entry| entry.last_record.filter(|mark| mark.offset < entry.offset))
    }

    async fn mismatches(
        &self,
        source: &Source,
        spans: &[Span],
    ) -> anyhow::Result<BTreeMap<TopicPartition, Mismatch>> {
        let mark = |span: &Span| self.mark_of(span).filter(|it| it.offset >= span.earliest);
        let marks = spans.iter().filter_map(|span| Some((span.partition.clone(), mark(span)?))).collect_map();
        let mut mismatches = source.mismatches(&marks).await?;
        // A position can be behind an open transaction, where the span ends.
        let offset =
            |span: &Span| self.entry_of(span).map(|entry| entry.offset).filter(|it| *it > span.latest);
        let beyond =
            spans.iter().filter_map(|span| Some((span.partition.clone(), offset(span)?))).collect_map();
        for (partition, end) in source.log_ends(&Vec::from_iter(beyond.keys().cloned())).await? {
            if let Some(position) = Some(beyond[&partition]).filter(|position| *position > end) {
                mismatches.insert(partition, Mismatch::Ends { offset: position - 1, end });
            }
        }
        Ok(mismatches)
    }

    fn move_start(&self, span: &mut Span, is_first_run: bool, output: &mut Output) {
        let Span { partition, earliest, .. } = &*span;
        let is_known = self.entries.contains_key(&id_of(partition));
        span.start = match self.entry_of(span) {
            // All records of a partition that was added since the last run are new.
            None if !is_known && is_first_run => return,
            None if !is_known => *earliest,
            None => {
                output.warn(format_args!(
                    "{partition}: the topic was deleted and recreated since the last run; reading it from the beginning"
                ));
                *earliest
            }
            Some(entry) if entry.offset < *earliest => {
                report_missed(partition, &(entry.offset..*earliest), output);
                *earliest
            }
            Some(entry) => entry.offset,
        };
        span.latest = span.latest.max(span.start);
    }

    /// Notes where a partition is read from.
    pub(super) fn begin(&mut self, Assignment { partition, topic_id, start, .. }: &Assignment) {
        self.take_marks();
        self.begun.insert(id_of(partition));
        let topic_id = id_text(*topic_id);
        let earlier = self.entries.get(&id_of(partition));
        if self.held.contains(&id_of(partition)) && earlier.is_some() {
            return;
        }
        let last_record = earlier.filter(|it| it.topic_id == topic_id).and_then(|it| it.last_record);
        let entry = Entry {
            topic: partition.topic.to_string(),
            topic_id,
            partition: partition.partition,
            offset: *start,
            last_record: last_record.filter(|mark| mark.offset < *start),
        };
        self.entries.insert(id_of(partition), entry);
    }

    /// Keeps the position from which `partition` is read.
    pub(crate) fn hold(&mut self, partition: &TopicPartition) {
        self.held.insert(id_of(partition));
    }

    /// Notes that the records of `fetched` before `offset` have been given to stdout.
    pub(super) fn advance(&mut self, fetched: &Fetched, offset: i64) {
        let partition_id = (Arc::clone(&fetched.topic), fetched.partition);
        if let Some(entry) =
            self.entries.get_mut(&partition_id).filter(|_| !self.held.contains(&partition_id))
        {
            entry.offset = offset;
            self.is_reading = true;
            self.read_ms = self.checked_ms;
            self.unmarked.insert(partition_id, fetched.batches.clone());
        }
        if self.unmarked.len() > UNMARKED_MAX {
            self.take_marks();
        }
    }

    /// Notes that reading goes on at another offset, which has been reported.
    pub(super) fn jump(&mut self, partition: &TopicPartition, offset: i64) {
        let partition_id = id_of(partition);
        if let Some(entry) =
            self.entries.get_mut(&partition_id).filter(|_| !self.held.contains(&partition_id))
        {
            entry.offset = offset;
            entry.last_record = None;
            self.unmarked.remove(&partition_id);
        }
    }

    fn take_marks(&mut self) {
        for (partition_id, batches) in std::mem::take(&mut self.unmarked) {
            if let Some(entry) = self.entries.get_mut(&partition_id) {
                entry.last_record = Mark::last_in(&batches, entry.offset).or(entry.last_record);
            }
        }
    }

    /// Flushes stdout, and saves the latest positions whose records are delivered.
    pub(super) fn save_delivered(&mut self, output: &mut Output) -> anyhow::Result<()> {
        self.take_marks();
        if *self.undelivered.last().unwrap_or(&self.saved) != self.entries {
            self.undelivered.after(output.accepted_bytes()).clone_from(&self.entries);
        }
        let flushed = output.deliver();
        let latest = self.undelivered.take(output.delivered_bytes()).next_back();
        if let Some(entries) = latest {
            self.save(entries)?;
        } else if self.read_ms.saturating_sub(self.saved_read_ms) >= TOUCH_INTERVAL_MS {
            self.save_read_time();
        }
        Ok(flushed?)
    }

    /// On a file system that refuses it, a pause counts from the last run.
    pub(super) fn save_read_time(&mut self) {
        let _ = self.file.set_modified(UNIX_EPOCH + duration_of_ms(self.read_ms));
        self.saved_read_ms = self.read_ms;
    }

    fn save(&mut self, entries: Entries) -> anyhow::Result<()> {
        self.replace(&entries).with_context(|| format!("cannot save the cursor {}", self.path.display()))?;
        self.saved = entries;
        Ok(())
    }

    fn replace(&mut self, entries: &Entries) -> io::Result<()> {
        let mut text = Vec::new();
        for entry in entries.values() {
            serde_json::to_writer(&mut text, entry)?;
            text.push(b'\n');
        }
        if text.is_empty() && self.has_run {
            text.push(b'\n');
        }
        let temporary = temporary_of(&self.path);
        let disk = RealDisk::new();
        // Only a killed command leaves one.
        let _ = disk.remove_file(&temporary);
        let mut file = create_private_file(&temporary)?;
        lock(&file)?;
        copy_permissions(&self.file.metadata()?, &file)?;
        copy_acl(&self.file, &file);
        file.write_all(&text)?;
        // As in `save_read_time`.
        let _ = file.set_modified(UNIX_EPOCH + duration_of_ms(self.read_ms));
        self.saved_read_ms = self.read_ms;
        file.sync_data()?;
        let renamed = disk.rename(&temporary, &self.path);
        self.file = file;
        // SMB replaces only a closed file. Meanwhile, the lock on the new one keeps other commands away.
        renamed.or_else(|_| disk.rename(&temporary, &self.path))
    }
}

fn temporary_of(path: &Path) -> PathBuf {
    path.with_file_name(format!(".{}.klamm-tmp", path.file_name().unwrap_or_default().display()))
}

fn lock(file: &File) -> io::Result<()> {
    match flock(file, FlockOperation::NonBlockingLockExclusive) {
        Err(rustix::io::Errno::WOULDBLOCK) => Err(io::Error::other("another command is using it")),
        locked => Ok(locked?),
    }
}

/// Also returns the path without links, so that a link stays a link when the file is replaced.
fn open_locked(path: &Path) -> anyhow::Result<(File, PathBuf)> {
    loop {
        let file = open_or_create(path)?;
        let opened = file.metadata()?;
        anyhow::ensure!(opened.is_file(), "it is not a regular file");
        let is_opened = |other: fs::Metadata| (other.dev(), other.ino()) == (opened.dev(), opened.ino());
        anyhow::ensure!(!fs::metadata("/dev/stdout").is_ok_and(is_opened), "it is the standard output too");
        lock(&file)?;
        let target = path.canonicalize()?;
        let flags = OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        if let Ok(replacement) = rustix::fs::open(temporary_of(&target), flags, Mode::empty()) {
            lock(&replacement.into())?;
        }
        // Another command may have replaced it meanwhile.
        if is_opened(fs::symlink_metadata(&target)?) {
            return Ok((file, target));
        }
    }
}
