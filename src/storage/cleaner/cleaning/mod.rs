//! One round of log cleaning, as a state machine. The owner calls [`Cleaning::work`] without the log's lock until it
//! returns [`Progress::NeedsLog`], then [`Cleaning::work_locked`] under the lock, and repeats until the round ends.

mod space;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_record::{BatchError, BatchHeader, BatchRef, empty_batch};
use klamm_types::{Offset, TopicPartition};
use klamm_workers::SyncException;

use self::space::{GroupStart, Refusal};
use super::conversion::Conversion;
use super::filter::Filter;
use super::groups::{SegmentSize, group_segments_by_size};
use super::offset_map::{ENTRY_BYTES, OffsetMap};
use super::transactions::CleanedTransactionMetadata;
use super::{CleanError, CleaningLimits, CompactionRules};
use crate::deletions::DeletionQueue;
use crate::disk::{Access, DiskFile, SyncSet};
use crate::error::StorageError;
use crate::gaps::shows_compaction;
use crate::log::{FlushKind, Log, SourceSegment};
use crate::log_files::{LogLocation, Suffix};
use crate::scan::{ScannedBatch, Scanner};
use crate::segment::{BatchIndexInfo, Segment};
use crate::transaction_index::AbortedTransaction;

/// The smallest scan buffer.
const BUFFER_BYTES_MIN: usize = 4_096;
/// Index entries store positions in 32 bits, and Kafka reads them as signed.
const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// This many bytes were read and written.
    Worked(u64),
    /// The next step is [`Cleaning::work_locked`].
    NeedsLog,
}

/// Statistics of a finished round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CleanerStats {
    pub first_dirty_offset: Offset,
    /// The first dirty offset of the next round.
    pub cleaner_point: Offset,
    /// Bytes read to build the offset map.
    pub indexed_bytes: u64,
    /// Distinct keys in the offset map.
    pub keys: usize,
    /// Bytes in the segments that were cleaned.
    pub bytes_before: u64,
    /// Bytes in the segments that replaced them.
    pub bytes_after: u64,
    pub records_before: u64,
    pub records_after: u64,
    /// Dropped because they had no key.
    pub records_keyless: u64,
    pub segments_before: usize,
    pub segments_after: usize,
}

/// A position in the source segments.
#[derive(Debug, Clone, Copy)]
struct Cursor {
    slot: usize,
    position: u64,
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    /// Make the log durable up to `end`, its end when the round began. The marker that commits a replacing record may lie beyond
    /// `upper`, the end of the round.
    Flush {
        upper: Offset,
        end: Offset,
    },
    /// Make so many changes of the directory durable, among them the raised gap checkpoint.
    SyncDirectory(u64),
    BuildOffsetMap(Cursor),
    /// Compare the transaction indexes with the markers from this offset to the end of its segment, then continue with
    /// the offset map. A lost index would make aborted records replace committed ones.
    ConfirmAborts(Offset, Cursor),
    /// Check the space for the group that starts here.
    CheckGroup(Cursor),
    /// Find out how much of the group fits on the disk.
    Measure(Cursor),
    /// Create a `.cleaned` segment with this base offset, then continue copying.
    Open(Offset, Cursor),
    Copy(Cursor),
    BeginSwap,
    /// The round cannot be aborted in this phase.
    Swap,
    Finish,
}

/// A `.cleaned` segment being written.
#[derive(Debug)]
struct Output {
    segment: Segment,
    transactions: Option<Arc<dyn DiskFile>>,
    aborted: Vec<AbortedTransaction>,
    /// The end of its batches, as long as they show no sign of compaction.
    intact_end: Option<Offset>,
}

#[derive(Debug)]
pub struct Cleaning {
    partition: TopicPartition,
    location: LogLocation,
    deletions: Arc<DeletionQueue>,
    abort: Arc<AtomicBool>,
    now_ms: i64,
    buffer_bytes: usize,
    segment_bytes: u64,
    segments: Vec<SourceSegment>,
    aborted: Vec<AbortedTransaction>,
    /// The offsets for which `aborted` has not been compared with the markers.
    unconfirmed: Range<Offset>,
    map: OffsetMap,
    filter: Filter,
    txn_metadata: CleanedTransactionMetadata,
    source: Option<(usize, Arc<dyn DiskFile>)>,
    window: Vec<u8>,
    conversion: Conversion,
    /// Retained batches that are not written yet.
    retained: Vec<u8>,
    marks: Vec<BatchIndexInfo>,
    groups: VecDeque<Range<usize>>,
    group_start: GroupStart,
    /// The size of the group's copy, as far as it has been measured.
    measured_bytes: u64,
    refusal: Option<Refusal>,
    /// The size of the first copy that did not fit.
    skipped_bytes: Option<u64>,
    outputs: Vec<Output>,
    phase: Phase,
    done: CleanerStats,
}

impl Cleaning {
    /// Starts a round over the dirty part of `log`, and marks the log as being cleaned. Returns `None` if nothing is
    /// cleanable or another round is in progress. `secret` keys the hash of the offset map.
    pub fn begin(
        log: &mut Log,
        rules: &CompactionRules,
        limits: &CleaningLimits,
        secret: [u8; 16],
        now_ms: i64,
    ) -> Result<Option<Self>, StorageError> {
        let dirtiness = log.dirtiness(rules, now_ms)?;
        let dirty = dirtiness.first_dirty_offset..dirtiness.first_uncleanable_offset;
        Self::begin_within(log, dirty, rules.delete_retention_ms, limits, secret, now_ms)
    }

    /// Like [`Cleaning::begin`], but only the records at the `replacing` offsets replace earlier ones, and only the tombstones
    /// among them are removed. Tombstones and markers go in a second round.
    pub fn begin_selective(
        log: &mut Log,
        replacing: BTreeSet<Offset>,
        secret: [u8; 16],
        now_ms: i64,
    ) -> Result<Option<Self>, StorageError> {
        let stable = || log.segment_base_offsets().filter(|base| *base <= log.last_stable_offset());
        let upper = stable().find(|base| Some(base) > replacing.last()).or_else(|| stable().last());
        let dirty = log.log_start_offset()..upper.unwrap_or_default();
        let key_map_bytes = 2 * (replacing.len() as u64 + 1) * ENTRY_BYTES;
        let limits = CleaningLimits { key_map_bytes, ..CleaningLimits::default() };
        let mut round = Self::begin_within(log, dirty, 0, &limits, secret, now_ms)?;
        if let Some(round) = &mut round {
            round.filter.replacing = Some(replacing);
        }
        Ok(round)
    }

    fn begin_within(
        log: &mut Log,
        Range { start: first_dirty, end: upper }: Range<Offset>,
        delete_retention_ms: i64,
        limits: &CleaningLimits,
        secret: [u8; 16],
        now_ms: i64,
    ) -> Result<Option<Self>, StorageError> {
        if first_dirty >= upper {
            return Ok(None);
        }
        let Some(source) = log.begin_cleaning(upper)? else { return Ok(None) };
        let records = (upper - first_dirty).unsigned_abs();
        let key_map_bytes = limits.key_map_bytes;
        let load_factor = limits.key_map_load_factor;
        let buffer_bytes = limits.buffer_bytes.max(BUFFER_BYTES_MIN);
        let mut filter = Filter::new(now_ms, delete_retention_ms, upper, source.last_records);
        filter.keeps_epoch_starts = source.is_replica;
        Ok(Some(Self {
            partition: log.partition().clone(),
            location: source.location,
            deletions: source.deletions,
            abort: source.abort,
            now_ms,
            buffer_bytes,
            segment_bytes: log.options().segment_bytes,
            segments: source.segments,
            map: OffsetMap::new(key_map_bytes, load_factor, records, secret),
            filter,
            txn_metadata: CleanedTransactionMetadata::new(&source.aborted, first_dirty),
            aborted: source.aborted,
            unconfirmed: Offset::ZERO..source.aborts_unconfirmed_to,
            source: None,
            window: vec![0; buffer_bytes],
            conversion: Conversion::default(),
            retained: Vec::new(),
            marks: Vec::new(),
            groups: VecDeque::new(),
            group_start: GroupStart::default(),
            measured_bytes: 0,
            refusal: None,
            skipped_bytes: None,
            outputs: Vec::new(),
            phase: Phase::Flush { upper, end: log.log_end_offset() },
            done: CleanerStats { first_dirty_offset: first_dirty, ..CleanerStats::default() },
        }))
    }

    /// Removes tombstones in this round, for a log that no follower or consumer reads. Segments are replaced oldest first, so
    /// no crash leaves a value without its tombstone.
    pub fn drop_tombstones(&mut self) {
        self.filter.drops_tombstones = true;
    }

    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The memory used by the offset map.
    pub fn key_map_bytes(&self) -> u64 {
        self.map.bytes()
    }

    /// The flush that [`Cleaning::work_locked`] would do under the lock, unless the owner does it first.
    pub fn needed_flush(&self) -> Option<FlushKind> {
        match self.phase {
            Phase::Flush { .. } => Some(FlushKind::Background),
            Phase::SyncDirectory(_) | Phase::Swap => Some(FlushKind::Directory),
            _ => None,
        }
    }

    fn is_swapping(&self) -> bool {
        matches!(self.phase, Phase::Swap)
    }

    /// Does a bounded amount of work without the log's lock.
    pub fn work(&mut self) -> Result<Progress, CleanError> {
        if self.abort.load(Ordering::Acquire) && !self.is_swapping() {
            return Err(CleanError::Aborted);
        }
        let done = match self.phase {
            Phase::BuildOffsetMap(at) => self.build_offset_map(at),
            Phase::Copy(at) => {
                self.clean_segment(at).or_else(|error| self.begin_group_again(error).map(|()| 0))
            }
            Phase::CheckGroup(at) => self.check_group(at),
            Phase::Measure(at) => self.measure(at),
            Phase::Finish => {
                self.free_replaced();
                self.check_completeness()?;
                return Ok(Progress::NeedsLog);
            }
            Phase::Flush { .. }
            | Phase::SyncDirectory(_)
            | Phase::ConfirmAborts(..)
            | Phase::Open(..)
            | Phase::BeginSwap
            | Phase::Swap => return Ok(Progress::NeedsLog),
        };
        match done {
            // Files disappear when their log is deleted, which is not an I/O error.
            Err(_) if self.abort.load(Ordering::Acquire) => Err(CleanError::Aborted),
            done => Ok(Progress::Worked(done?)),
        }
    }

    /// Runs the step that needs the log. The caller holds the log's lock and prevents renames of its directory. Returns
    /// the statistics when the round ends.
    pub fn work_locked(&mut self, log: &mut Log) -> Result<Option<CleanerStats>, CleanError> {
        if self.abort.load(Ordering::Acquire) && !self.is_swapping() {
            return Err(CleanError::Aborted);
        }
        match self.phase {
            Phase::BuildOffsetMap(_) | Phase::CheckGroup(_) | Phase::Measure(_) | Phase::Copy(_) => {}
            Phase::Flush { upper, end } => {
                self.phase = Phase::SyncDirectory(log.prepare_removals(upper, end)?);
            }
            Phase::SyncDirectory(dir_changes) => {
                log.sync_dir_up_to(dir_changes)?;
                let slot =
                    self.segments.partition_point(|segment| segment.end <= self.done.first_dirty_offset);
                self.phase = Phase::BuildOffsetMap(Cursor { slot, position: 0 });
            }
            Phase::ConfirmAborts(from, at) => {
                let end = self.segments[at.slot].end;
                self.unconfirmed.start = log.compare_aborts(from, end)?.max(end);
                self.phase = Phase::BuildOffsetMap(at);
            }
            Phase::Open(base, at) => {
                let may_abort = !self.aborted.is_empty();
                let (segment, transactions) = match log.create_cleaned(base, may_abort, self.now_ms) {
                    Ok(created) => created,
                    Err(error) => return Err(self.give_up_output(base, error)),
                };
                self.outputs.push(Output {
                    segment,
                    transactions,
                    aborted: Vec::new(),
                    intact_end: Some(base),
                });
                self.phase = Phase::Copy(at);
            }
            Phase::BeginSwap => self.begin_swap(log)?,
            Phase::Swap => {
                log.advance_swap()?;
                if !log.is_swapping() {
                    self.groups.pop_front();
                    self.begin_next_group();
                }
            }
            Phase::Finish if self.skipped_bytes.is_some() => {}
            Phase::Finish => {
                log.set_cleaner_point(Some(self.done.cleaner_point));
                return Ok(Some(self.done));
            }
        }
        Ok(None)
    }

    /// Completes a swap that has begun, and removes the `.cleaned` files that were not swapped in.
    pub fn abandon(&mut self, log: &mut Log) {
        let _exception = SyncException::EndOfLog.allow();
        if let Err(error) = log.complete_swap() {
            tracing::debug!(partition = %self.partition, %error, "cannot complete the swap; the next startup does");
        }
        for output in std::mem::take(&mut self.outputs) {
            if let Err(error) = log.remove_cleaned(output.segment.base) {
                tracing::debug!(partition = %self.partition, %error, "cannot remove the .cleaned files; the next startup removes them");
            }
        }
    }

    /// Adds the keys from `at` on to the offset map.
    fn build_offset_map(&mut self, at: Cursor) -> Result<u64, CleanError> {
        let Some(segment) = self.segments.get(at.slot).copied() else {
            self.begin_groups()?;
            return Ok(0);
        };
        let file = self.open_source(at.slot)?;
        let path = self.location.file(segment.base, Suffix::Log);
        let from = self.done.first_dirty_offset;
        let mut scanner = Scanner::new(&*file, at.position, segment.size, &mut self.window);
        let mut position = at.position;
        let mut is_full = false;
        while position - at.position < self.buffer_bytes as u64 && !is_full {
            let Some(scanned) = scanner.next().map_err(|error| error.at(&path))? else { break };
            if scanned.last_offset >= from {
                let is_transactional = scanned.header.is_some_and(|header| header.is_transactional());
                if is_transactional && self.unconfirmed.contains(&scanned.base_offset) {
                    self.done.indexed_bytes += position - at.position;
                    self.phase = Phase::ConfirmAborts(scanned.base_offset, Cursor { position, ..at });
                    return Ok(position - at.position);
                }
                let bytes = scanner.bytes(&scanned).map_err(StorageError::io("read", &path))?;
                let indexed = self.conversion.batch(segment.base, &scanned, bytes).and_then(|batch| {
                    self.filter.build_offset_map(&batch, from, &mut self.txn_metadata, &mut self.map)
                });
                is_full = !indexed.map_err(|error| damaged(&path, &scanned, &error))?;
            }
            position = scanned.end();
        }
        let read = position - at.position;
        self.done.indexed_bytes += read;
        if is_full {
            self.begin_groups()?;
        } else if position >= segment.size {
            self.map.advance(segment.end.previous());
            self.phase = Phase::BuildOffsetMap(Cursor { slot: at.slot + 1, position: 0 });
        } else {
            self.phase = Phase::BuildOffsetMap(Cursor { position, ..at });
        }
        Ok(read)
    }

    /// Once the offset map is built, decides which segments to clean and how to group them.
    fn begin_groups(&mut self) -> Result<(), CleanError> {
        let end = self.map.latest().next();
        if end <= self.done.first_dirty_offset {
            return Err(CleanError::MapTooSmall);
        }
        self.done.cleaner_point = end;
        self.done.keys = self.map.len();
        self.segments.retain(|segment| segment.base < end);
        let index_bytes = |base, suffix| {
            let path = self.location.file(base, suffix);
            let stat = self.location.disk.stat(&path).map_err(StorageError::io("stat", &path))?;
            Ok::<_, StorageError>(stat.map_or(0, |stat| stat.len))
        };
        let mut sizes = Vec::with_capacity(self.segments.len());
        for segment in &self.segments {
            sizes.push(SegmentSize {
                base: segment.base,
                end: segment.end,
                log_bytes: segment.size,
                offset_index_bytes: index_bytes(segment.base, Suffix::OffsetIndex)?,
                time_index_bytes: index_bytes(segment.base, Suffix::TimeIndex)?,
            });
        }
        self.groups =
            group_segments_by_size(&sizes, self.segment_bytes, self.location.segment_index_bytes).into();
        let first = self.segments.first().map_or(Offset::ZERO, |segment| segment.base);
        self.txn_metadata = CleanedTransactionMetadata::new(&self.aborted, first);
        self.begin_next_group();
        Ok(())
    }

    fn begin_next_group(&mut self) {
        self.phase = match self.groups.front() {
            Some(group) => Phase::CheckGroup(Cursor { slot: group.start, position: 0 }),
            None => Phase::Finish,
        };
    }

    /// Copies retained records from `at` on, at most to the end of that segment.
    fn clean_segment(&mut self, at: Cursor) -> Result<u64, CleanError> {
        let group_end = self.groups.front().map_or(0, |group| group.end);
        if at.slot >= group_end {
            self.phase = Phase::BeginSwap;
            return self.finish_outputs();
        }
        let segment = self.segments[at.slot];
        let file = self.open_source(at.slot)?;
        let path = self.location.file(segment.base, Suffix::Log);
        let mut window = std::mem::take(&mut self.window);
        let mut conversion = std::mem::take(&mut self.conversion);
        let mut scanner = Scanner::new(&*file, at.position, segment.size, &mut window);
        let mut position = at.position;
        let mut split = None;
        while position - at.position < self.buffer_bytes as u64 {
            let Some(scanned) = scanner.next().map_err(|error| error.at(&path))? else { break };
            let bytes = scanner.bytes(&scanned).map_err(StorageError::io("read", &path))?;
            let batch = conversion
                .batch(segment.base, &scanned, bytes)
                .map_err(|error| damaged(&path, &scanned, &error))?;
            if !self.fits(&batch) {
                split = Some(batch.header.base_offset);
                break;
            }
            self.copy_batch(&batch).map_err(|error| damaged(&path, &scanned, &error))?;
            position = scanned.end();
        }
        self.window = window;
        self.conversion = conversion;
        let read = position - at.position;
        self.done.bytes_before += read;
        self.phase = match split {
            Some(base) => Phase::Open(base, Cursor { position, ..at }),
            None if position >= segment.size => Phase::Copy(Cursor { slot: at.slot + 1, position: 0 }),
            None => Phase::Copy(Cursor { position, ..at }),
        };
        if !self.retained.is_empty() {
            self.make_room(Cursor { position, ..at })?;
        }
        Ok(read + self.write_retained()?)
    }

    /// Whether a batch fits the output segment: its offset must be within 2^31 of the base offset (KAFKA-6264), and its
    /// position below 2^31.
    fn fits(&self, batch: &BatchRef<'_>) -> bool {
        self.outputs.last().is_some_and(|output| {
            let position = output.segment.size + self.retained.len() as u64;
            let is_new = position == 0 && batch.header.base_offset == output.segment.base;
            is_new
                || output.segment.can_hold(batch.header.last_offset())
                    && position + batch.bytes.len() as u64 <= SEGMENT_BYTES_MAX
        })
    }

    fn copy_batch(&mut self, batch: &BatchRef<'_>) -> Result<(), BatchError> {
        let before = self.retained.len();
        let filtered = self.filter.filter(batch, &mut self.txn_metadata, &self.map, &mut self.retained)?;
        self.done.records_before += filtered.records_read;
        self.done.records_after += filtered.records_retained;
        self.done.records_keyless += filtered.records_keyless;
        if let (Some(aborted), Some(output)) = (filtered.aborted, self.outputs.last_mut()) {
            output.aborted.push(aborted);
        }
        if self.retained.len() == before && self.would_look_truncated(&batch.header) {
            self.retained.extend_from_slice(&empty_batch(&batch.header));
        }
        let size = (self.retained.len() - before) as u64;
        if size > 0 {
            let header = BatchHeader::parse(&self.retained[before..])?;
            if let Some(output) = self.outputs.last_mut() {
                let is_intact = output.intact_end == Some(header.base_offset) && !shows_compaction(&header);
                output.intact_end = is_intact.then(|| header.next_offset());
            }
            self.marks.push(BatchIndexInfo {
                size,
                last_offset: batch.header.last_offset(),
                max_timestamp_ms: header.max_timestamp_ms,
            });
        }
        Ok(())
    }

    /// Whether dropping this batch would leave a segment that lacks only its end. If the round does not move the cleaner point
    /// past that gap, as after a crash, it could not be told from a loss.
    fn would_look_truncated(&self, dropped: &BatchHeader) -> bool {
        let end = dropped.next_offset();
        end > self.done.first_dirty_offset
            && self.group().last().is_some_and(|segment| segment.end == end)
            && self.outputs.last().is_some_and(|output| output.intact_end > Some(output.segment.base))
    }

    /// Appends the buffered batches to the current output segment.
    fn write_retained(&mut self) -> Result<u64, CleanError> {
        let written = self.retained.len() as u64;
        if let Some(output) = self.outputs.last_mut().filter(|_| written > 0) {
            let mut pieces = [std::io::IoSlice::new(&self.retained)];
            output.segment.append(&self.location.cleaned(), &mut pieces, &self.marks, self.now_ms)?;
        }
        self.done.bytes_after += written;
        self.retained.clear();
        self.marks.clear();
        Ok(written)
    }

    /// Seals and syncs the group's output segments. They take effect only when swapped in.
    fn finish_outputs(&mut self) -> Result<u64, CleanError> {
        let location = self.location.cleaned();
        let modified_ms = self.group().last().map_or(self.now_ms, |segment| segment.modified_ms);
        self.source = None;
        for output in &mut self.outputs {
            let path = location.file(output.segment.base, Suffix::Log);
            output.segment.seal(&location)?;
            let mut files = Vec::with_capacity(4);
            let entries: Vec<u8> = output.aborted.iter().flat_map(AbortedTransaction::to_bytes).collect();
            if let Some(file) = output.transactions.as_ref().filter(|_| !entries.is_empty()) {
                file.write_at(&mut [std::io::IoSlice::new(&entries)], 0)
                    .map_err(StorageError::io("write transaction index of", &path))?;
                files.push(Arc::clone(file));
            }
            files.extend(output.segment.files_to_sync(&location)?);
            let log_file = output.segment.log_file(&location)?;
            log_file.set_modified_ms(modified_ms).map_err(StorageError::io("set mtime of", &path))?;
            SyncSet::on(&*location.disk).with_files(files).sync().map_err(StorageError::io("sync", &path))?;
        }
        Ok(0)
    }

    fn group(&self) -> &[SourceSegment] {
        self.groups.front().map_or(&[], |group| &self.segments[group.clone()])
    }

    fn begin_swap(&mut self, log: &mut Log) -> Result<(), CleanError> {
        let old = self.group().to_vec();
        if !log.contains_unchanged(&old) {
            return Err(CleanError::Aborted);
        }
        let modified_ms = old.last().map_or(self.now_ms, |segment| segment.modified_ms);
        for output in &mut self.outputs {
            output.segment.pin(&self.location.cleaned(), modified_ms)?;
        }
        self.done.segments_before += old.len();
        self.done.segments_after += self.outputs.len();
        log.begin_swap(&old, self.outputs.drain(..).map(|output| output.segment).collect(), self.now_ms);
        self.phase = Phase::Swap;
        Ok(())
    }

    fn open_source(&mut self, slot: usize) -> Result<Arc<dyn DiskFile>, CleanError> {
        if let Some((_, file)) = self.source.as_ref().filter(|(open, _)| *open == slot) {
            return Ok(Arc::clone(file));
        }
        let path = self.location.file(self.segments[slot].base, Suffix::Log);
        let file = self.location.disk.open(&path, Access::Read).map_err(StorageError::io("open", &path))?;
        self.source = Some((slot, Arc::clone(&file)));
        Ok(file)
    }
}

fn damaged(path: &std::path::Path, scanned: &ScannedBatch, error: &BatchError) -> CleanError {
    let offset = scanned.base_offset;
    let position = scanned.position;
    StorageError::corrupt(path, format!("batch at offset {offset}, position {position}: {error}")).into()
}
