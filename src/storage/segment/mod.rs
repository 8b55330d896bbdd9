//! A log segment (Kafka's `LogSegment`): a `.log` file, its two indexes and, if it has aborted transactions, a
//! `.txnindex`.
//!
//! Only the last segment of a log is active; the others are sealed. Files are opened on first use, so an idle segment
//! costs a few hundred bytes and no descriptor. A missing or corrupt index is rebuilt from the log on first use.
//!
//! `size` counts complete batches. Any bytes after it in the file are preallocated zeros.

mod cold_search;
mod large_batch;
mod lookup;
mod rebuild;
mod recent;
mod recover;
mod resume;
mod seek;

use std::cell::{Cell, OnceCell};
use std::io::IoSlice;
use std::path::Path;
use std::sync::Arc;

pub use cold_search::ColdSearch;
use klamm_record::NO_TIMESTAMP;
use klamm_types::{LeaderEpoch, Offset};
pub use lookup::{newest_before, record_in};
use recent::RecentBatches;
pub(crate) use recover::{RecoveryRules, Replay};
pub use seek::ColdSeek;

use super::disk::{Access, DiskFile, Region, SyncSet};
use super::error::StorageError;
use super::log_files::{LogLocation, Suffix};
use super::offset_index::OffsetIndex;
use super::scan::{LOOKUP_WINDOW, SCAN_WINDOW, ScanError, ScannedBatch, Scanner};
use super::time_index::{TimeEntry, TimeIndex};
use super::transaction_index::{AbortedTransaction, TransactionIndex};

/// What the indexes need to know about an appended batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct BatchIndexInfo {
    pub(super) size: u64,
    pub(super) last_offset: Offset,
    pub(super) max_timestamp_ms: i64,
}

/// The inputs to [`Segment::should_roll`].
#[derive(Debug, Clone, Copy)]
pub(super) struct RollParams {
    pub(super) segment_bytes: u64,
    pub(super) segment_ms: i64,
    /// The size of all batches.
    pub(super) batch_bytes: u64,
    pub(super) max_timestamp_ms: i64,
    pub(super) last_offset: Offset,
    pub(super) now_ms: i64,
}

/// A record found by its timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampOffset {
    pub timestamp_ms: i64,
    pub offset: Offset,
    /// The epoch of the leader that appended it, or -1.
    pub leader_epoch: LeaderEpoch,
}

#[derive(Debug)]
pub(super) struct Segment {
    pub(super) base: Offset,
    pub(super) size: u64,
    sealed: bool,
    /// See [`Segment::pin`].
    is_pinned: bool,
    /// Its `.log` was used since the last [`Segment::close_if_unused`].
    is_used: Cell<bool>,
    created_ms: i64,
    modified_ms: i64,
    jitter_ms: i64,
    log: OnceCell<Arc<dyn DiskFile>>,
    offset_index: OnceCell<OffsetIndex>,
    time_index: OnceCell<TimeIndex>,
    transactions: OnceCell<TransactionIndex>,
    /// The max timestamp so far, loaded lazily from the time index.
    largest: Cell<Option<TimeEntry>>,
    /// Loaded lazily from the first batch.
    first_timestamp_ms: Cell<Option<i64>>,
    /// A reader has loaded the offset index into the page cache.
    is_index_warm: Cell<bool>,
    /// A gap in or before this segment has been logged.
    pub(super) has_logged_gap: Cell<bool>,
    pub(super) recent: RecentBatches,
}

impl Segment {
    /// Creates an empty segment with preallocated indexes, replacing any files of the same names.
    pub(super) fn create(
        location: &LogLocation,
        base: Offset,
        jitter_ms: i64,
        preallocated_len: Option<u64>,
        now_ms: i64,
    ) -> Result<Self, StorageError> {
        let make = |suffix, len| {
            let path = location.file(base, suffix);
            let made = location.disk.open(&path, Access::Replace).and_then(|file| match len {
                0 => Ok(()),
                len => file.set_len(len),
            });
            made.map_err(StorageError::io("create", &path))
        };
        let whole = |entry_size: usize| location.segment_index_bytes / entry_size as u64 * entry_size as u64;
        make(Suffix::OffsetIndex, whole(super::offset_index::ENTRY_SIZE))?;
        make(Suffix::TimeIndex, whole(super::time_index::ENTRY_SIZE))?;
        make(Suffix::Log, preallocated_len.unwrap_or(0))?;
        let mut segment = Self::existing(base, 0, false, now_ms);
        segment.jitter_ms = jitter_ms;
        segment.largest.set(Some(TimeEntry { timestamp_ms: NO_TIMESTAMP, offset: base }));
        // A new segment has no `.txnindex` to load.
        segment.transactions = OnceCell::from(TransactionIndex::default());
        Ok(segment)
    }

    pub(super) fn existing(base: Offset, size: u64, sealed: bool, modified_ms: i64) -> Self {
        Self {
            base,
            size,
            sealed,
            is_pinned: false,
            is_used: Cell::new(false),
            created_ms: modified_ms,
            modified_ms,
            jitter_ms: 0,
            log: OnceCell::new(),
            offset_index: OnceCell::new(),
            time_index: OnceCell::new(),
            transactions: OnceCell::new(),
            largest: Cell::new(None),
            first_timestamp_ms: Cell::new(None),
            is_index_warm: Cell::new(false),
            has_logged_gap: Cell::new(false),
            recent: RecentBatches::default(),
        }
    }

    /// Records that there is no `.txnindex`, which saves an attempt to open it.
    pub(super) fn without_transactions(mut self) -> Self {
        self.transactions = OnceCell::from(TransactionIndex::default());
        self
    }

    pub(super) fn set_jitter_ms(&mut self, jitter_ms: i64) {
        self.jitter_ms = jitter_ms;
    }

    fn access(&self) -> Access {
        if self.sealed { Access::Read } else { Access::Write }
    }

    pub(crate) fn log_file(&self, location: &LogLocation) -> Result<&Arc<dyn DiskFile>, StorageError> {
        self.is_used.set(true);
        if let Some(file) = self.log.get() {
            return Ok(file);
        }
        let path = location.file(self.base, Suffix::Log);
        let file = location.disk.open(&path, self.access()).map_err(StorageError::io("open", &path))?;
        Ok(self.log.get_or_init(|| file))
    }

    pub(super) fn offset_index(&self, location: &LogLocation) -> Result<&OffsetIndex, StorageError> {
        if self.offset_index.get().is_none() {
            let path = location.file(self.base, Suffix::OffsetIndex);
            let loaded = match location.disk.open(&path, self.access()) {
                Ok(file) => OffsetIndex::load(self.base, file, self.sealed, self.size)
                    .map(|index| index.filter(|index| !self.lacks_entries(location, index.file.entries()))),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error),
            };
            match loaded.map_err(StorageError::io("open", &path))? {
                Some(index) => drop(self.offset_index.set(index)),
                None => self.rebuild_indexes(location)?,
            }
        }
        let path = || location.file(self.base, Suffix::OffsetIndex);
        self.offset_index.get().ok_or_else(|| StorageError::corrupt(&path(), "cannot rebuild the index"))
    }

    /// Whether an empty offset index leaves out a batch. A single large batch needs no entry.
    fn lacks_entries(&self, location: &LogLocation, entries: u32) -> bool {
        let unindexed_bytes_max = location.index_interval_bytes.saturating_mul(2);
        if entries > 0 || self.size <= unindexed_bytes_max {
            return false;
        }
        let mut window = [0; LOOKUP_WINDOW];
        let Ok(mut scanner) = self.scan(location, 0, &mut window) else { return true };
        while scanner.position() <= unindexed_bytes_max && matches!(scanner.next(), Ok(Some(_))) {}
        scanner.position() < self.size
    }

    /// A segment with records needs an entry for its largest timestamp, unless that is still in memory.
    fn fits_time_entries(&self, entries: u32) -> bool {
        if self.size == 0 { entries == 0 } else { entries > 0 || self.largest.get().is_some() }
    }

    pub(super) fn time_index(&self, location: &LogLocation) -> Result<&TimeIndex, StorageError> {
        if self.time_index.get().is_none() {
            let path = location.file(self.base, Suffix::TimeIndex);
            let loaded = match location.disk.open(&path, self.access()) {
                Ok(file) => TimeIndex::load(self.base, file, self.sealed)
                    .map(|index| index.filter(|index| self.fits_time_entries(index.file.entries()))),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error),
            };
            match loaded.map_err(StorageError::io("open", &path))? {
                Some(index) => drop(self.time_index.set(index)),
                None => self.rebuild_indexes(location)?,
            }
        }
        let path = || location.file(self.base, Suffix::TimeIndex);
        self.time_index.get().ok_or_else(|| StorageError::corrupt(&path(), "cannot rebuild the index"))
    }

    pub(super) fn transactions(&self, location: &LogLocation) -> Result<&TransactionIndex, StorageError> {
        if let Some(index) = self.transactions.get() {
            return Ok(index);
        }
        let path = location.file(self.base, Suffix::TransactionIndex);
        let index = TransactionIndex::load(location, self.base)
            .map_err(StorageError::io("read", &path))?
            .ok_or_else(|| StorageError::corrupt(&path, "not a transaction index"))?;
        Ok(self.transactions.get_or_init(|| index))
    }

    /// The largest timestamp, and the last offset of its batch. Retention calls this periodically for every log, so it
    /// does not leave the time index open.
    pub(super) fn largest(&self, location: &LogLocation) -> Result<TimeEntry, StorageError> {
        if let Some(largest) = self.largest.get() {
            return Ok(largest);
        }
        let path = location.file(self.base, Suffix::TimeIndex);
        let peeked = match self.time_index.get() {
            Some(_) => None,
            None => self.peek_largest(location, &path)?,
        };
        let largest = match peeked {
            Some(largest) => largest,
            None => self.time_index(location)?.last().map_err(StorageError::io("read", &path))?,
        };
        self.largest.set(Some(largest));
        Ok(largest)
    }

    fn peek_largest(&self, location: &LogLocation, path: &Path) -> Result<Option<TimeEntry>, StorageError> {
        match location.disk.open(path, Access::Read) {
            Ok(file) => TimeIndex::last_in(self.base, &*file).map_err(StorageError::io("read", path)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StorageError::io("open", path)(error)),
        }
    }

    /// The largest timestamp, or the file's modification time if no batch has one.
    pub(super) fn largest_or_modified_ms(&self, location: &LogLocation) -> Result<i64, StorageError> {
        let largest = self.largest(location)?.timestamp_ms;
        Ok(if largest >= 0 { largest } else { self.modified_ms })
    }

    pub(super) fn modified_ms(&self) -> i64 {
        self.modified_ms
    }

    /// Runs `read` without leaving the files of a sealed segment open, for a caller that goes through all segments.
    pub(super) fn peek<T>(&self, read: impl FnOnce(&Self) -> T) -> T {
        let is_closed =
            self.log.get().is_none() && self.offset_index.get().is_none() && self.time_index.get().is_none();
        if self.sealed && is_closed {
            read(&Self::existing(self.base, self.size, true, self.modified_ms))
        } else {
            read(self)
        }
    }

    /// The max timestamp of the first batch, or what [`Segment::age_from_ms`] has found in its place.
    pub(super) fn first_timestamp_ms(&self, location: &LogLocation) -> Result<i64, StorageError> {
        if let Some(first) = self.first_timestamp_ms.get() {
            return Ok(first);
        }
        let mut window = [0; LOOKUP_WINDOW];
        let first = self
            .peek(|it| it.scan(location, 0, &mut window).map(|mut batches| batches.next().ok().flatten()))?;
        let first = first.map_or(NO_TIMESTAMP, |scanned| scanned.max_timestamp_ms);
        self.first_timestamp_ms.set(Some(first));
        Ok(first)
    }

    /// Whether the offset fits this segment's indexes as a 32-bit relative offset.
    pub(super) fn can_hold(&self, offset: Offset) -> bool {
        (0..=i64::from(i32::MAX)).contains(&(offset - self.base))
    }

    /// Whether the batches need a new segment: by size, by age, or because an index is full or cannot store their
    /// offsets.
    pub(super) fn should_roll(
        &self,
        location: &LogLocation,
        params: &RollParams,
    ) -> Result<bool, StorageError> {
        if self.size == 0 {
            return Ok(!self.can_hold(params.last_offset));
        }
        if self.size + params.batch_bytes > params.segment_bytes || !self.can_hold(params.last_offset) {
            return Ok(true);
        }
        let is_full = self.offset_index(location)?.is_full(location.segment_index_bytes)
            || self.time_index(location)?.is_full(location.segment_index_bytes);
        if is_full {
            return Ok(true);
        }
        let first = self.age_from_ms(location, params)?;
        let waited = if first >= 0 {
            params.max_timestamp_ms.saturating_sub(first)
        } else {
            params.now_ms.saturating_sub(self.created_ms)
        };
        Ok(waited > params.segment_ms.saturating_sub(self.jitter_ms))
    }

    /// Appends batches with one write, and updates the indexes.
    pub(super) fn append(
        &mut self,
        location: &LogLocation,
        pieces: &mut [IoSlice<'_>],
        marks: &[BatchIndexInfo],
        now_ms: i64,
    ) -> Result<(), StorageError> {
        assert!(!self.sealed, "cannot append to a sealed segment");
        // Open everything first, so that a failure leaves nothing written.
        let path = || location.file(self.base, Suffix::Log);
        // Kafka counts from the opening of the segment, which would leave many short runs without any entry.
        let last_entry = self.offset_index(location)?.last();
        let last_entry = last_entry.map_err(|error| StorageError::io("read index of", &path())(error))?;
        let mut indexed = last_entry.map_or(0, |entry| entry.position);
        self.time_index(location)?;
        let mut largest = self.largest(location)?;
        let file = self.log_file(location)?;
        file.write_at(pieces, self.size).map_err(|error| StorageError::io("write", &path())(error))?;
        let (Some(offsets), Some(times)) = (self.offset_index.get_mut(), self.time_index.get_mut()) else {
            unreachable!("both were loaded above");
        };
        if self.size == 0 {
            self.first_timestamp_ms.set(marks.first().map(|mark| mark.max_timestamp_ms));
        }
        for mark in marks {
            if mark.max_timestamp_ms > largest.timestamp_ms {
                largest = TimeEntry { timestamp_ms: mark.max_timestamp_ms, offset: mark.last_offset };
            }
            if self.size - indexed > location.index_interval_bytes {
                let bytes = location.segment_index_bytes;
                offsets
                    .push(mark.last_offset, self.size, bytes)
                    .and_then(|()| times.push_if_newer(largest, bytes))
                    .map_err(|error| {
                        StorageError::io("write index of", &location.file(self.base, Suffix::Log))(error)
                    })?;
                indexed = self.size;
            }
            self.size += mark.size;
        }
        self.largest.set(Some(largest));
        self.modified_ms = now_ms;
        Ok(())
    }

    pub(super) fn append_aborted_transaction(
        &mut self,
        location: &LogLocation,
        aborted: AbortedTransaction,
    ) -> Result<(), StorageError> {
        self.transactions(location)?;
        let path = location.file(self.base, Suffix::TransactionIndex);
        match self.transactions.get_mut() {
            Some(index) => index.push(location, self.base, aborted).map_err(StorageError::io("write", &path)),
            None => unreachable!("it was loaded above"),
        }
    }

    pub(super) fn scan<'a>(
        &'a self,
        location: &LogLocation,
        position: u64,
        window: &'a mut [u8],
    ) -> Result<Scanner<'a>, StorageError> {
        Ok(Scanner::new(&**self.log_file(location)?, position, self.size, window))
    }

    pub(super) fn region(
        &self,
        location: &LogLocation,
        position: u64,
        len: usize,
    ) -> Result<Region, StorageError> {
        let path = || location.file(self.base, Suffix::Log);
        let region = self.log_file(location)?.region(position, len);
        region.map_err(|error| StorageError::io("read", &path())(error))
    }

    /// The offset after [`Self::last_batch`], or else the base offset.
    pub(super) fn end_offset(&self, location: &LogLocation) -> Result<Offset, StorageError> {
        Ok(self.last_batch(location)?.map_or(self.base, |last| last.last_offset.next()))
    }

    /// Scans from the last index entry to the last batch. Returns `None` if the file ends with an incomplete or
    /// out-of-order batch.
    pub(super) fn last_batch(&self, location: &LogLocation) -> Result<Option<ScannedBatch>, StorageError> {
        let position = self.confirmed_position(location, Offset(i64::MAX))?;
        let mut window = [0; LOOKUP_WINDOW];
        let mut scanner = self.scan(location, position, &mut window)?;
        let mut last: Option<ScannedBatch> = None;
        loop {
            let floor = last.map_or(self.base, |last| last.last_offset.next());
            match scanner.next() {
                Ok(None) => return Ok(last),
                Ok(Some(scanned)) if scanned.base_offset >= floor => last = Some(scanned),
                Err(ScanError::Io(error)) => return Err(self.read_error(location, error)),
                Ok(Some(_)) | Err(ScanError::Broken { .. }) => return Ok(None),
            }
        }
    }

    /// Whether a batch's CRC matches.
    pub(super) fn is_intact(
        &self,
        location: &LogLocation,
        batch: &ScannedBatch,
    ) -> Result<bool, StorageError> {
        let mut bytes = vec![0; batch.size as usize];
        self.log_file(location)?
            .read_at(&mut bytes, batch.position)
            .map_err(|error| self.read_error(location, error))?;
        Ok(batch.check_crc(&bytes).is_ok())
    }

    /// The scanner's next batch. Skips invalid bytes up to the next intact batch with an offset of at least `floor`.
    pub(super) fn next_valid(
        &self,
        location: &LogLocation,
        scanner: &mut Scanner<'_>,
        floor: Offset,
    ) -> Result<Option<ScannedBatch>, StorageError> {
        loop {
            match scanner.next() {
                Ok(scanned) => return Ok(scanned),
                Err(ScanError::Io(error)) => return Err(self.read_error(location, error)),
                Err(ScanError::Broken { position, .. }) => {
                    match self.next_intact_batch(location, position, floor)? {
                        Some((position, _)) => scanner.jump(position),
                        None => return Ok(None),
                    }
                }
            }
        }
    }

    /// The position and base offset of the first intact batch after the invalid bytes at `bad`.
    fn next_intact_batch(
        &self,
        location: &LogLocation,
        bad: u64,
        floor: Offset,
    ) -> Result<Option<(u64, Offset)>, StorageError> {
        let mut scanner = Scanner::reading(&**self.log_file(location)?, bad, self.size, SCAN_WINDOW);
        let intact = scanner.find_intact(bad, Some(floor), None);
        let intact = intact.map_err(|error| self.read_error(location, error))?;
        Ok(intact.map(|batch| (batch.position, batch.base_offset)))
    }

    fn read_error(&self, location: &LogLocation, error: std::io::Error) -> StorageError {
        StorageError::io("read", &location.file(self.base, Suffix::Log))(error)
    }

    /// Removes the batch that contains `offset` and all later ones, and makes the segment active again.
    pub(super) fn truncate_to(
        &mut self,
        location: &LogLocation,
        offset: Offset,
        now_ms: i64,
    ) -> Result<u64, StorageError> {
        let cut = self.find(location, offset)?.map_or(self.size, |scanned| scanned.position);
        self.transactions(location)?;
        self.unseal();
        self.offset_index(location)?;
        self.time_index(location)?;
        let path = location.file(self.base, Suffix::Log);
        let (Some(offsets), Some(times), Some(transactions)) =
            (self.offset_index.get_mut(), self.time_index.get_mut(), self.transactions.get_mut())
        else {
            unreachable!("all three were loaded above");
        };
        offsets
            .truncate_to(offset)
            .and_then(|()| times.truncate_to(offset))
            .and_then(|()| transactions.truncate_to(location, self.base, offset))
            .map_err(StorageError::io("truncate index of", &path))?;
        self.log_file(location)?.set_len(cut).map_err(StorageError::io("truncate", &path))?;
        let removed = self.size - cut;
        self.size = cut;
        self.recent = RecentBatches::default();
        self.modified_ms = now_ms;
        if cut == 0 {
            self.created_ms = now_ms;
            self.first_timestamp_ms.set(None);
        }
        self.largest.set(None);
        let largest = self.largest_after(location, self.largest(location)?)?;
        self.largest.set(Some(largest));
        Ok(removed)
    }

    /// Drops the read-only handles. The files are reopened for writing on demand.
    pub(super) fn unseal(&mut self) {
        if self.sealed {
            self.sealed = false;
            self.close_files();
        }
    }

    /// Keeps the open and synced files of a cleaned segment open, so that it can be read under any name.
    pub(super) fn pin(&mut self, location: &LogLocation, modified_ms: i64) -> Result<(), StorageError> {
        self.transactions = OnceCell::new();
        self.transactions(location)?;
        self.modified_ms = modified_ms;
        self.is_pinned = true;
        Ok(())
    }

    pub(super) fn unpin(&mut self) {
        self.is_pinned = false;
        self.close_files();
    }

    pub(super) fn close_if_unused(&mut self) {
        if !self.is_used.take() {
            self.close_files();
        }
    }

    /// The files are reopened on demand.
    pub(super) fn close_files(&mut self) {
        if self.is_pinned {
            return;
        }
        self.log = OnceCell::new();
        // A failed write takes the directory offline, which the next caller sees. Recovery rebuilds the indexes.
        let _ = self.offset_index.take().map(|mut index| index.file.write_out());
        let _ = self.time_index.take().map(|mut index| index.file.write_out());
    }

    /// The larger of `indexed` and the max timestamps of the batches after it.
    fn largest_after(&self, location: &LogLocation, indexed: TimeEntry) -> Result<TimeEntry, StorageError> {
        let path = location.file(self.base, Suffix::Log);
        let position =
            self.offset_index(location)?.lookup(indexed.offset).map_err(StorageError::io("read", &path))?;
        let mut window = vec![0; LOOKUP_WINDOW];
        let mut scanner = self.scan(location, position, &mut window)?;
        let mut largest = indexed;
        while let Some(scanned) = scanner.next().map_err(|error| error.at(&path))? {
            if scanned.max_timestamp_ms > largest.timestamp_ms {
                largest = TimeEntry { timestamp_ms: scanned.max_timestamp_ms, offset: scanned.last_offset };
            }
        }
        Ok(largest)
    }

    /// Adds the final time index entry and trims all files. Called on roll and on clean shutdown.
    pub(super) fn finish(&mut self, location: &LogLocation) -> Result<(), StorageError> {
        let path = location.file(self.base, Suffix::Log);
        // The truncation comes first: if another writer has extended the segment, it fails before any index is changed.
        let file = self.log_file(location)?;
        let len = match file.presence().map_err(StorageError::io("stat", &path))? {
            Some(found) => found.len,
            None => file.len().map_err(StorageError::io("stat", &path))?,
        };
        if len > self.size {
            file.set_len(self.size).map_err(StorageError::io("truncate", &path))?;
        }
        let largest = self.largest(location)?;
        self.offset_index(location)?;
        self.time_index(location)?;
        let (Some(offsets), Some(times)) = (self.offset_index.get_mut(), self.time_index.get_mut()) else {
            unreachable!("both were loaded above");
        };
        times
            .push_if_newer(largest, location.segment_index_bytes)
            .and_then(|()| times.file.trim_to_valid_size())
            .and_then(|()| offsets.file.trim_to_valid_size())
            .map_err(StorageError::io("finish index of", &path))
    }

    /// Finishes the segment and makes it read-only.
    pub(super) fn seal(&mut self, location: &LogLocation) -> Result<(), StorageError> {
        self.finish(location)?;
        let path = location.file(self.base, Suffix::Log);
        if let (Some(offsets), Some(times)) = (self.offset_index.get_mut(), self.time_index.get_mut()) {
            offsets
                .file
                .seal()
                .and_then(|()| times.file.seal())
                .map_err(StorageError::io("seal index of", &path))?;
        }
        self.sealed = true;
        self.recent = RecentBatches::default();
        Ok(())
    }

    /// The `.log` file and the indexes.
    pub(super) fn files_to_sync(
        &self,
        location: &LogLocation,
    ) -> Result<Vec<Arc<dyn DiskFile>>, StorageError> {
        let Some(log) = self.log_to_sync(location)? else { return Ok(Vec::new()) };
        let mut files = vec![log];
        self.indexes_to_sync(location, &mut files)?;
        Ok(files)
    }

    pub(super) fn log_to_sync(
        &self,
        location: &LogLocation,
    ) -> Result<Option<Arc<dyn DiskFile>>, StorageError> {
        if self.is_pinned {
            return Ok(None);
        }
        Ok(Some(Arc::clone(self.log_file(location)?)))
    }

    pub(super) fn indexes_to_sync(
        &self,
        location: &LogLocation,
        out: &mut Vec<Arc<dyn DiskFile>>,
    ) -> Result<(), StorageError> {
        out.push(Arc::clone(self.offset_index(location)?.file.handle()));
        out.push(Arc::clone(self.time_index(location)?.file.handle()));
        if !self.transactions(location)?.entries().is_empty() {
            let path = location.file(self.base, Suffix::TransactionIndex);
            out.push(location.disk.open(&path, Access::Read).map_err(StorageError::io("open", &path))?);
        }
        Ok(())
    }

    /// Syncs the log and its indexes.
    pub(super) fn sync(&self, location: &LogLocation) -> Result<(), StorageError> {
        let set = SyncSet::on(&*location.disk).with_files(self.files_to_sync(location)?);
        set.sync().map_err(StorageError::io("sync a file of", &location.dir))
    }
}
