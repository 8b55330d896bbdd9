//! Decides which records of one log go, and rewrites the segments that have them.

use std::collections::HashMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::ensure;
use klamm_bucket::Location;
use klamm_log_reader::{DirectoryReader, LogReader, Situation, TransactionOutcome};
use klamm_record::{BatchHeader, DecompressionLimits, RecordRef, Scratch};
use klamm_storage::erasure::{StoredBatch, StoredSegment, empty_discarded_segment, is_discarded_segment};
use klamm_storage::scan::{SCAN_WINDOW, ScannedBatch};
use klamm_storage::{Disk, StorageError};
use klamm_types::{Offset, TopicPartition};

const END: Offset = Offset(i64::MAX);

/// Why a record is listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    Selected,
    /// It is below the log start offset.
    Trimmed,
    /// It would become the value of its key, in a compacted topic, in place of a selected record.
    Earlier,
    /// The selection cannot tell. It stays.
    Unreadable,
    /// It would go, but its transaction is open. Nothing can be erased then.
    InOpenTransaction,
}

/// The user's side of an erasure.
pub trait Selector {
    /// `None` if the record cannot be read. The answer must be the same each time.
    fn is_selected(&mut self, batch: &BatchHeader, record: &RecordRef<'_>) -> anyhow::Result<Option<bool>>;
    /// Called by [`LogErasure::plan`], in the order of the offsets.
    fn list(&mut self, reason: Reason, batch: &BatchHeader, record: &RecordRef<'_>) -> anyhow::Result<()>;
    /// This many more bytes have been read.
    fn advance(&mut self, _bytes: u64) {}
}

#[derive(Debug)]
pub struct LogErasure {
    disk: Arc<dyn Disk>,
    log: LogReader,
    /// Unfinished copies of the log in the node's other directories. They have no records of their own.
    futures: Vec<LogReader>,
    is_compacted: bool,
    is_in_use: bool,
    start: Offset,
    /// No record outside is selected.
    offsets: Range<Offset>,
    /// In a compacted log, the last committed record of each key that is selected.
    keys: HashMap<Vec<u8>, Offset>,
    keys_end: Offset,
    /// In the order in which they are rewritten.
    concerned: Vec<StoredSegment>,
    has_open_transaction: bool,
}

impl LogErasure {
    pub fn new(
        disk: Arc<dyn Disk>,
        log: LogReader,
        futures: Vec<LogReader>,
        is_compacted: bool,
    ) -> Result<Self, StorageError> {
        let start = log.log_start_offset()?;
        Ok(Self {
            is_in_use: log.is_in_use()?,
            disk,
            log,
            futures,
            is_compacted,
            start,
            offsets: start..END,
            keys: HashMap::new(),
            keys_end: Offset::ZERO,
            concerned: Vec::new(),
            has_open_transaction: false,
        })
    }

    /// The log start offset and the log end offset.
    pub fn bounds(&self) -> Result<Range<Offset>, StorageError> {
        Ok(self.start..self.log.log_end_offset()?)
    }

    /// Asks the selector only about these offsets.
    pub fn restrict(&mut self, offsets: Range<Offset>) {
        self.offsets = offsets.start.max(self.start)..offsets.end;
    }

    /// About how many bytes [`Self::plan`] reads.
    pub fn bytes_to_plan(&self) -> Result<u64, StorageError> {
        let segments = self.segments(&self.log)?;
        let bytes = segments.iter().filter(|it| self.must_read(it)).map(|it| it.bytes).sum::<u64>();
        Ok(if self.is_compacted { 2 * bytes } else { bytes })
    }

    pub fn bytes_to_rewrite(&self) -> u64 {
        self.concerned.iter().map(|segment| segment.bytes).sum()
    }

    /// Visits the selected records, whatever their transactions' outcomes.
    pub fn find_selected(
        &self,
        selector: &mut dyn Selector,
        found: &mut dyn FnMut(&BatchHeader, &RecordRef<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        for segment in self.segments(&self.log)? {
            self.read(&segment, selector, &mut |_, reason, batch, record| match reason {
                Reason::Selected => found(batch, record),
                _ => Ok(()),
            })?;
        }
        Ok(())
    }

    /// Lists the records, and finds the segments to rewrite. It writes nothing.
    pub fn plan(&mut self, selector: &mut dyn Selector) -> anyhow::Result<()> {
        if self.is_compacted {
            self.find_keys(selector)?;
        }
        let mut concerned = Vec::new();
        let mut has_open_transaction = false;
        let mut transactions = self.log.transactions();
        // The log's own selected records go last: after an interruption, they still lead to everything else.
        for (log, is_own) in self.futures.iter().map(|it| (it, false)).chain([(&self.log, true)]) {
            for segment in self.segments(log)? {
                let mut has_records = false;
                self.read(&segment, selector, &mut |selector, reason, batch, record| {
                    has_records |= reason != Reason::Unreadable;
                    if !is_own {
                        return Ok(());
                    }
                    let is_open = matches!(reason, Reason::Selected | Reason::Earlier)
                        && batch.is_transactional()
                        && transactions.outcome(batch.producer_id, batch.base_offset, END)?
                            == TransactionOutcome::Open;
                    has_open_transaction |= is_open;
                    selector.list(if is_open { Reason::InOpenTransaction } else { reason }, batch, record)
                })?;
                if has_records || segment.has_draft_index()? {
                    concerned.push(segment);
                }
            }
        }
        (self.concerned, self.has_open_transaction) = (concerned, has_open_transaction);
        Ok(())
    }

    /// An aborted record has replaced nothing, so the records before it stay.
    fn find_keys(&mut self, selector: &mut dyn Selector) -> anyhow::Result<()> {
        let mut keys = HashMap::new();
        let mut transactions = self.log.transactions();
        self.find_selected(selector, &mut |batch, record| {
            let is_committed = !batch.is_transactional()
                || transactions.outcome(batch.producer_id, batch.base_offset, END)?
                    == TransactionOutcome::Committed;
            keys.extend(record.key.filter(|_| is_committed).map(|key| (key.to_vec(), record.offset)));
            Ok(())
        })?;
        self.keys_end = keys.values().copied().max().unwrap_or_default();
        self.keys = keys;
        Ok(())
    }

    /// The deleted segments and unfinished drafts that still have bytes. [`Self::execute`] empties them.
    pub fn discarded_files(&self) -> Result<Vec<PathBuf>, StorageError> {
        let mut found = Vec::new();
        for dir in self.futures.iter().chain([&self.log]).map(LogReader::dir) {
            let entries = self.disk.list(dir).map_err(StorageError::io("list", dir))?;
            for entry in entries.iter().filter(|entry| is_discarded_segment(&entry.name)) {
                let path = dir.join(&entry.name);
                let stat = self.disk.stat(&path).map_err(StorageError::io("stat", &path))?;
                found.extend(stat.filter(|it| it.len > 0).map(|_| path));
            }
        }
        Ok(found)
    }

    /// Carries out the plan, durably. The caller has held the directory's lock since before [`Self::new`].
    pub fn execute(&self, selector: &mut dyn Selector) -> anyhow::Result<()> {
        ensure!(!self.has_open_transaction, "{}: a transaction is open", self.log.dir().display());
        for path in self.discarded_files()? {
            empty_discarded_segment(&*self.disk, &path)?;
        }
        // A killed process may have left renames that a power failure would undo.
        for dir in self.futures.iter().chain([&self.log]).map(LogReader::dir) {
            self.disk.sync_dir(dir).map_err(StorageError::io("sync", dir))?;
        }
        let mut scratch = Scratch::new();
        for segment in &self.concerned {
            segment.rewrite(|stored, offsets| {
                self.judge(segment, stored, &mut scratch, selector, &mut |_, reason, _, record| {
                    offsets.extend((reason != Reason::Unreadable).then_some(record.offset));
                    Ok(())
                })
            })?;
        }
        Ok(())
    }

    fn segments(&self, log: &LogReader) -> Result<Vec<StoredSegment>, StorageError> {
        let files = log.segments()?;
        let segments = files.iter().enumerate().map(|(slot, file)| StoredSegment {
            disk: Arc::clone(&self.disk),
            dir: log.dir().to_owned(),
            base: file.base,
            next: files.get(slot + 1).map(|next| next.base),
            bytes: file.bytes,
        });
        Ok(segments.collect())
    }

    fn must_read(&self, segment: &StoredSegment) -> bool {
        self.may_concern(segment.base..segment.next.unwrap_or(END))
    }

    fn may_concern(&self, offsets: Range<Offset>) -> bool {
        offsets.start < self.start.max(self.keys_end)
            || offsets.start.max(self.offsets.start) < offsets.end.min(self.offsets.end)
    }

    fn read(
        &self,
        segment: &StoredSegment,
        selector: &mut dyn Selector,
        each: Each<'_>,
    ) -> anyhow::Result<()> {
        if !self.must_read(segment) {
            return Ok(());
        }
        let mut scratch = Scratch::new();
        segment.read(self.is_in_use, |stored| self.judge(segment, stored, &mut scratch, selector, each))
    }

    /// Calls `each` with the records of a batch that have a reason. Markers never do.
    fn judge(
        &self,
        segment: &StoredSegment,
        stored: &StoredBatch<'_>,
        scratch: &mut Scratch,
        selector: &mut dyn Selector,
        each: Each<'_>,
    ) -> anyhow::Result<()> {
        let header = &stored.batch.header;
        selector.advance(stored.scanned.size);
        if header.is_control() || !self.may_concern(header.base_offset..header.next_offset()) {
            return Ok(());
        }
        let unreadable = |error| segment.unreadable(&stored.scanned, &error);
        let mut records =
            stored.batch.records(&DecompressionLimits::default(), scratch).map_err(unreadable)?;
        while let Some(record) = records.next() {
            let record = record.map_err(unreadable)?;
            if let Some(reason) = self.reason(selector, header, &record)? {
                each(selector, reason, header, &record)?;
            }
        }
        Ok(())
    }

    fn reason(
        &self,
        selector: &mut dyn Selector,
        batch: &BatchHeader,
        record: &RecordRef<'_>,
    ) -> anyhow::Result<Option<Reason>> {
        if record.offset < self.start {
            return Ok(Some(Reason::Trimmed));
        }
        let is_selected = if self.offsets.contains(&record.offset) {
            selector.is_selected(batch, record)?
        } else {
            Some(false)
        };
        let is_earlier =
            || record.key.and_then(|key| self.keys.get(key)).is_some_and(|last| record.offset < *last);
        Ok(match is_selected {
            Some(true) => Some(Reason::Selected),
            _ if is_earlier() => Some(Reason::Earlier),
            Some(false) => None,
            None => Some(Reason::Unreadable),
        })
    }
}

/// Whether a file of the partition in the log directory `dir` has records below the log start offset.
pub fn has_trimmed_records(dir: &Path, partition: &TopicPartition) -> anyhow::Result<bool> {
    let disk = Location::local(dir).disk();
    let Some(log) = DirectoryReader::open(Arc::clone(&disk), dir)?.log(partition, Situation::UNKNOWN)? else {
        return Ok(true);
    };
    let start = log.log_start_offset()?;
    let mut cursor = log.cursor(log.segments()?.first().map_or(start, |first| first.base));
    while let Some(bytes) = cursor.read(SCAN_WINDOW, start)? {
        let is_trimmed = |it: BatchHeader| !it.is_control() && it.record_count > 0;
        if ScannedBatch::all_in(&bytes).any(|(batch, _)| batch.header.is_none_or(is_trimmed)) {
            return Ok(true);
        }
    }
    Ok(!LogErasure::new(disk, log, Vec::new(), false)?.discarded_files()?.is_empty())
}

type Each<'a> =
    &'a mut dyn FnMut(&mut dyn Selector, Reason, &BatchHeader, &RecordRef<'_>) -> anyhow::Result<()>;
