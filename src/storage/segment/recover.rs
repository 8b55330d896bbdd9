//! Recovers a segment after an unclean shutdown: validates every batch, rebuilds the indexes, and truncates torn
//! writes.

use std::cell::{Cell, OnceCell};
use std::io::IoSlice;
use std::ops::Range;

use klamm_record::{BATCH_HEADER_SIZE, BatchRef, claimed_offsets};
use klamm_types::{Offset, suggest};

use super::Segment;
use super::large_batch::LargeBatchPermit;
use super::rebuild::IndexMarks;
use crate::damage::{Damage, DamageKind};
use crate::disk::Rewriter;
use crate::error::StorageError;
use crate::fillers::MARKER_BYTES;
use crate::kept::save_range;
use crate::log_files::{LogLocation, Suffix};
use crate::offset_index::OffsetIndex;
use crate::outcomes::restore_marker;
use crate::recovery_snapshot::RecoverySnapshot;
use crate::scan::{LOOKUP_WINDOW, SCAN_WINDOW, ScanError, ScannedBatch, Scanner};
use crate::time_index::TimeIndex;
use crate::transaction_index::{AbortedTransaction, TransactionIndex};

/// The unit of atomic disk writes.
const SECTOR_BYTES: u64 = 512;
/// Longer runs of invalid bytes are not examined.
const EXAMINED_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, Clone, Copy)]
pub(crate) struct RecoveryRules {
    /// Everything below this offset was durable.
    pub(crate) synced_to: Offset,
    /// The base offset of the next segment.
    pub(crate) end: Option<Offset>,
    /// The log end offset at the clean shutdown, if there was one.
    pub(crate) clean_end: Option<Offset>,
    /// The records that are truncated here are fetched again.
    pub(crate) is_replicated: bool,
    /// A replica saves the intact batches that it truncates, because the other replicas may have lost them.
    pub(crate) saves_intact_batches: bool,
    /// False in a preview for readers.
    pub(crate) saves_cut_bytes: bool,
    /// The log may continue after damage above `synced_to`.
    pub(crate) tolerates_gaps: bool,
    /// The batches from this offset on are written again.
    pub(crate) unsynced_from: Offset,
}

impl RecoveryRules {
    /// Whether the log continues at `offset` despite damage before it.
    pub(crate) fn continues_at(&self, offset: Offset) -> bool {
        !self.is_replicated && offset <= self.synced_to
    }
}

#[derive(Debug)]
pub(crate) struct RecoveredSegment {
    pub(crate) next_offset: Offset,
    pub(crate) bytes_truncated: u64,
    /// The offset after the first truncated batch, if its header tells.
    pub(crate) torn_end: Option<Offset>,
    pub(crate) error: Option<String>,
    /// The entries of the old transaction index whose markers would follow the last batch.
    pub(crate) lost_aborts: Vec<AbortedTransaction>,
}

/// The state that recovery builds while it scans a segment.
struct Rebuilt {
    offsets: OffsetIndex,
    times: TimeIndex,
    aborted: Vec<AbortedTransaction>,
    /// The entries of the old transaction index. They outlast their markers.
    old_aborted: Vec<AbortedTransaction>,
    unsynced: Rewrite,
    marks: IndexMarks,
    /// The position and the lowest allowed offset of the next batch.
    position: u64,
    next_offset: Offset,
}

/// Validated batches that are to be written again. They are not read a second time, because the page cache may have
/// dropped them by then.
struct Rewrite {
    writer: Rewriter,
    position: u64,
    bytes: Vec<u8>,
}

/// Follows the recovery of a segment.
pub(crate) trait Replay {
    /// Rejects a valid batch, or returns the transaction that it aborts.
    fn accept(&mut self, batch: &BatchRef<'_>) -> Result<Option<AbortedTransaction>, String>;
    /// The log continues after these unreadable offsets.
    fn skip(&mut self, lost: Range<Offset>) -> Result<(), StorageError>;
    /// The end of the segment, or of its transaction index, is about to be removed.
    fn before_discarding(&mut self) -> Result<(), StorageError>;
}

/// Corrects a corrupt base offset, which the CRC does not cover. If the next batch (`after`) starts exactly where this
/// one would end at `expected`, no other offset fits, and compaction never leaves such a batch. For the last batch only
/// a clean shutdown provides `after`, because compaction may have left a gap before it.
fn with_expected_base_offset(found: ScannedBatch, expected: Offset, after: Option<Offset>) -> ScannedBatch {
    let corrected = found.at(expected);
    if found.header.is_some() && after == Some(corrected.last_offset.next()) { corrected } else { found }
}

impl Segment {
    /// Validates every batch, or those after `snapshot`, rebuilds the indexes, and truncates the file at the first invalid bytes
    /// that `rules` do not tolerate.
    pub(crate) fn recover(
        &mut self,
        location: &LogLocation,
        rules: &RecoveryRules,
        snapshot: Option<&RecoverySnapshot>,
        replay: &mut dyn Replay,
    ) -> Result<RecoveredSegment, StorageError> {
        self.unseal();
        self.first_timestamp_ms = Cell::new(None);
        if self.size == 0 && self.has_empty_indexes(location)? {
            // Fast path: there may be thousands of empty partitions.
            self.largest = Cell::new(Some(IndexMarks::new(self.base).largest));
            let lost_aborts = Vec::new();
            return Ok(RecoveredSegment {
                next_offset: self.base,
                bytes_truncated: 0,
                torn_end: None,
                error: None,
                lost_aborts,
            });
        }
        let mut rebuilt = self.begin_rebuilding(location, snapshot)?;
        let error = self.check_all(location, rules, &mut rebuilt, replay)?;
        self.write_again(location, &mut rebuilt.unsynced)?;
        let Rebuilt {
            mut offsets, mut times, aborted, mut old_aborted, marks, position, next_offset, ..
        } = rebuilt;
        old_aborted.retain(|entry| entry.last_offset >= next_offset);
        if error.is_some() || !old_aborted.is_empty() {
            replay.before_discarding()?;
        }
        marks.close(location, &mut offsets, &mut times)?;
        debug_assert!(
            offsets
                .last()
                .ok()
                .flatten()
                .is_none_or(|last| last.position < position && last.offset < next_offset),
            "the rebuilt index points beyond the last batch"
        );
        self.transactions = OnceCell::from(self.replace_transaction_index(location, aborted)?);
        let bytes_truncated = self.size - position;
        let mut torn_end = None;
        if bytes_truncated > 0 {
            torn_end = self.claimed_end(location, position, next_offset)?;
            self.cut_at(location, position, rules)?;
        }
        self.largest = Cell::new(Some(marks.largest));
        self.offset_index = OnceCell::from(offsets);
        self.time_index = OnceCell::from(times);
        Ok(RecoveredSegment { next_offset, bytes_truncated, torn_end, error, lost_aborts: old_aborted })
    }

    fn begin_rebuilding(
        &self,
        location: &LogLocation,
        snapshot: Option<&RecoverySnapshot>,
    ) -> Result<Rebuilt, StorageError> {
        let (offsets, times) = match snapshot {
            Some(snapshot) => self.indexes_at(location, snapshot)?,
            None => self.empty_indexes(location)?,
        };
        let mut rebuilt = Rebuilt {
            offsets,
            times,
            aborted: Vec::new(),
            old_aborted: self
                .transactions(location)
                .map(|index| index.entries().to_vec())
                .unwrap_or_default(),
            unsynced: Rewrite { writer: Rewriter::on(&*location.disk), position: 0, bytes: Vec::new() },
            marks: IndexMarks::new(self.base),
            position: 0,
            next_offset: self.base,
        };
        if let Some(snapshot) = snapshot {
            let last = rebuilt.offsets.last().map_err(|error| self.read_error(location, error))?;
            let last_entry_position = last.map_or(0, |entry| entry.position);
            rebuilt.marks = IndexMarks { largest: snapshot.largest, last_entry_position };
            let is_before = |entry: &&AbortedTransaction| entry.last_offset < snapshot.next_offset;
            rebuilt.aborted.extend(rebuilt.old_aborted.iter().filter(is_before));
            rebuilt.position = snapshot.lengths.log;
            rebuilt.next_offset = snapshot.next_offset;
        }
        Ok(rebuilt)
    }

    fn cut_at(
        &mut self,
        location: &LogLocation,
        position: u64,
        rules: &RecoveryRules,
    ) -> Result<(), StorageError> {
        self.size = position;
        let path = location.file(self.base, Suffix::Log);
        let file = self.log_file(location)?;
        file.set_len(position).map_err(StorageError::io("truncate", &path))?;
        if rules.is_replicated {
            // Otherwise another power failure could bring removed batches back, among those that are fetched next.
            file.sync().map_err(StorageError::io("sync", &path))?;
        }
        Ok(())
    }

    /// Where the invalid batch at `position` would end, if it begins with the offset `expected`.
    fn claimed_end(
        &self,
        location: &LogLocation,
        position: u64,
        expected: Offset,
    ) -> Result<Option<Offset>, StorageError> {
        let mut start = [0; BATCH_HEADER_SIZE];
        let read = self.log_file(location)?.read_at(&mut start, position);
        let filled = read.map_err(|error| self.read_error(location, error))?;
        Ok(claimed_offsets(&start[..filled]).filter(|offsets| offsets.start == expected).map(|it| it.end))
    }

    fn replace_transaction_index(
        &self,
        location: &LogLocation,
        entries: Vec<AbortedTransaction>,
    ) -> Result<TransactionIndex, StorageError> {
        let path = location.file(self.base, Suffix::TransactionIndex);
        TransactionIndex::replace(location, self.base, entries).map_err(StorageError::io("write", &path))
    }

    /// Writes the collected batches, so that the next sync writes them.
    fn write_again(&self, location: &LogLocation, unsynced: &mut Rewrite) -> Result<(), StorageError> {
        if unsynced.bytes.is_empty() {
            return Ok(());
        }
        let file = self.log_file(location)?;
        let path = location.file(self.base, Suffix::Log);
        let written = unsynced.writer.write(&**file, &unsynced.bytes, unsynced.position);
        written.map_err(StorageError::io("write", &path))?;
        unsynced.bytes.clear();
        // Only retention of batches without timestamps depends on it, and only the file's owner may set it.
        drop(file.set_modified_ms(self.modified_ms));
        Ok(())
    }

    /// Adds a validated batch to those that are written again.
    fn collect_unsynced(
        &self,
        location: &LogLocation,
        unsynced: &mut Rewrite,
        batch: &ScannedBatch,
        bytes: &[u8],
    ) -> Result<(), StorageError> {
        if unsynced.bytes.len() >= SCAN_WINDOW
            || unsynced.position + unsynced.bytes.len() as u64 != batch.position
        {
            self.write_again(location, unsynced)?;
            unsynced.position = batch.position;
        }
        // The base offset may have been corrected.
        let base_offset = batch.base_offset.0.to_be_bytes();
        unsynced.bytes.extend_from_slice(&base_offset);
        unsynced.bytes.extend_from_slice(&bytes[base_offset.len()..]);
        Ok(())
    }

    /// Restores the batch at `position`, if it is a damaged marker with the offset `expected` that its CRC identifies.
    fn restore_marker_at(
        &self,
        location: &LogLocation,
        position: u64,
        expected: Offset,
    ) -> Result<bool, StorageError> {
        let file = self.log_file(location)?;
        let path = location.file(self.base, Suffix::Log);
        let mut found = [0; MARKER_BYTES];
        let filled = file.read_at(&mut found, position).map_err(|error| self.read_error(location, error))?;
        let is_candidate = filled == MARKER_BYTES && found.starts_with(&expected.0.to_be_bytes());
        let restored = is_candidate.then(|| restore_marker(&found)).flatten();
        let Some(marker) = restored.filter(|marker| *marker != found) else { return Ok(false) };
        file.write_at(&mut [IoSlice::new(&marker)], position).map_err(StorageError::io("write", &path))?;
        tracing::warn!(file = %path.display(), position, "a damaged transaction marker is restored from its CRC");
        Ok(true)
    }

    /// Whether all index files are empty. A killed broker leaves preallocated space, and a truncated log leaves stale
    /// entries.
    fn has_empty_indexes(&self, location: &LogLocation) -> Result<bool, StorageError> {
        for suffix in [Suffix::OffsetIndex, Suffix::TimeIndex] {
            let path = location.file(self.base, suffix);
            let stat = location.disk.stat(&path).map_err(StorageError::io("stat", &path))?;
            if stat.is_some_and(|stat| stat.len > 0) {
                return Ok(false);
            }
        }
        Ok(self.transactions.get().is_some_and(|index| index.entries().is_empty()))
    }

    /// Indexes batches up to the truncation point, and returns the reason for truncating.
    fn check_all(
        &self,
        location: &LogLocation,
        rules: &RecoveryRules,
        rebuilt: &mut Rebuilt,
        replay: &mut dyn Replay,
    ) -> Result<Option<String>, StorageError> {
        while let Some(why) = self.check_batches(location, rules, rebuilt, replay)? {
            let bad = rebuilt.position;
            let expected = rebuilt.next_offset;
            // A segment that was sealed at the recovery point may have its preallocated space again.
            let is_complete = rules.end == Some(expected) && expected == rules.synced_to;
            if is_complete && self.has_only_zeros_from(location, bad)? {
                return Ok(None);
            }
            if rules.is_replicated {
                if rules.saves_intact_batches && self.next_intact_batch(location, bad, expected)?.is_some() {
                    self.save_tail(location, bad, expected)?;
                }
                return Ok(Some(why));
            }
            if self.restore_marker_at(location, bad, expected)? {
                continue;
            }
            let intact = self.next_intact_batch(location, bad, expected)?;
            let resume = intact.or(rules.end.map(|end| (self.size, end)));
            let is_tolerated = match resume {
                Some((_, offset)) if rules.continues_at(offset) => true,
                Some((end, _)) if rules.tolerates_gaps && rules.end.is_some() => {
                    self.was_changed_after_write(location, bad..end)?
                }
                _ => false,
            };
            let Some((position, offset)) = resume.filter(|_| is_tolerated) else {
                if rules.saves_cut_bytes && (intact.is_some() || expected < rules.synced_to) {
                    self.save_tail(location, bad, expected)?;
                }
                return Ok(Some(why));
            };
            let damage = Damage::new(DamageKind::Corrupt, &location.dir, expected..offset, why);
            tracing::error!("{}", damage.in_file(location.file(self.base, Suffix::Log)).at(bad));
            replay.skip(expected..offset)?;
            let lost =
                rebuilt.old_aborted.iter().filter(|entry| (expected..offset).contains(&entry.last_offset));
            rebuilt.aborted.extend(lost);
            rebuilt.position = position;
            rebuilt.next_offset = offset.max(expected);
        }
        Ok(None)
    }

    fn has_only_zeros_from(&self, location: &LogLocation, position: u64) -> Result<bool, StorageError> {
        let mut scanner = Scanner::reading(&**self.log_file(location)?, position, self.size, SCAN_WINDOW);
        scanner.has_only_zeros_from(position).map_err(|error| self.read_error(location, error))
    }

    /// Whether invalid bytes were written completely and corrupted later. A power failure instead leaves a short file,
    /// zeroed sectors, or intact batches from before a truncation.
    fn was_changed_after_write(&self, location: &LogLocation, bad: Range<u64>) -> Result<bool, StorageError> {
        if bad.end - bad.start > EXAMINED_BYTES_MAX {
            return Ok(false);
        }
        let mut bytes = vec![0; (bad.end - bad.start) as usize];
        self.log_file(location)?
            .read_at(&mut bytes, bad.start)
            .map_err(|error| self.read_error(location, error))?;
        let first = ScannedBatch::all_in(&bytes).next();
        let is_intact = first.is_some_and(|(batch, bytes)| batch.check_crc(bytes).is_ok());
        let is_short = first.is_none() && bad.end == self.size;
        let in_first_sector = (SECTOR_BYTES - bad.start % SECTOR_BYTES) as usize;
        let (head, rest) = bytes.split_at(in_first_sector.min(bytes.len()));
        let mut sectors = [head].into_iter().chain(rest.chunks(SECTOR_BYTES as usize));
        // A batch whose last record has no headers ends with one zero.
        let has_zeros =
            sectors.any(|sector| sector.iter().all(|byte| *byte == 0)) || bytes.ends_with(&[0, 0]);
        Ok(!is_intact && !is_short && !has_zeros)
    }

    /// Saves the bytes that are about to be truncated in a `.kept` file. Without space for that, recovery fails.
    fn save_tail(&self, location: &LogLocation, position: u64, offset: Offset) -> Result<(), StorageError> {
        let path = location.file(self.base, Suffix::Log);
        let cut = format!(
            "{}: the {} bytes from position {position} on are truncated, with the records from offset {offset} on",
            path.display(),
            self.size - position
        );
        let kept = save_range(&*location.disk, &**self.log_file(location)?, &path, position..self.size);
        let kept = kept.map_err(StorageError::io("recovery cannot save the damaged end of", &path))?;
        let read = suggest!("consume {} --skip-damaged", kept.display()).without_target();
        tracing::error!("{cut}. They are saved in {}, which {read} reads", kept.display());
        Ok(())
    }

    /// Indexes batches up to the first invalid one, and returns its error.
    fn check_batches(
        &self,
        location: &LogLocation,
        rules: &RecoveryRules,
        rebuilt: &mut Rebuilt,
        replay: &mut dyn Replay,
    ) -> Result<Option<String>, StorageError> {
        let read = |error| self.read_error(location, error);
        // Most logs are small, and zeroing a large buffer would cost more than reading them.
        let window = usize::try_from(self.size).unwrap_or(SCAN_WINDOW).clamp(LOOKUP_WINDOW, SCAN_WINDOW);
        let mut permit = LargeBatchPermit::default();
        let mut window = vec![0; window];
        let mut scanner = self.scan(location, rebuilt.position, &mut window)?;
        loop {
            let found = match scanner.next() {
                Ok(Some(found)) => found,
                Ok(None) => return Ok(None),
                Err(ScanError::Io(error)) => return Err(read(error)),
                Err(ScanError::Broken { why, .. }) => return Ok(Some(why)),
            };
            let expected = rebuilt.next_offset;
            let scanned = corrected(&mut scanner, found, expected, rules).map_err(read)?;
            if scanned.base_offset < expected || !self.can_hold(scanned.last_offset) {
                return Ok(Some(format!("offset {} is below {expected}", scanned.base_offset)));
            }
            permit.acquire_for(&scanned);
            let bytes = scanner.bytes(&scanned).map_err(read)?;
            let accepted = scanned.check_crc(bytes).and_then(|()| match scanned.header {
                Some(header) => replay.accept(&BatchRef { header, bytes }),
                None => Ok(None),
            });
            match accepted {
                Ok(aborted) => rebuilt.aborted.extend(aborted),
                Err(why) => return Ok(Some(why)),
            }
            if scanned.last_offset >= rules.unsynced_from {
                self.collect_unsynced(location, &mut rebuilt.unsynced, &scanned, bytes)?;
            }
            self.index_batch(location, rebuilt, &scanned, found.base_offset)?;
        }
    }

    /// Indexes a valid batch, and rewrites its base offset on disk if it was corrected.
    fn index_batch(
        &self,
        location: &LogLocation,
        rebuilt: &mut Rebuilt,
        batch: &ScannedBatch,
        written: Offset,
    ) -> Result<(), StorageError> {
        let path = || location.file(self.base, Suffix::Log);
        if batch.base_offset != written {
            let is = written;
            let due = batch.base_offset;
            tracing::warn!(file = %path().display(), position = batch.position, %is, %due, "the base offset is corrected");
            let result =
                self.log_file(location)?.write_at(&mut [IoSlice::new(&due.0.to_be_bytes())], batch.position);
            result.map_err(StorageError::io("write", &path()))?;
        }
        rebuilt.marks.add(location, batch, &mut rebuilt.offsets, &mut rebuilt.times)?;
        rebuilt.position = batch.end();
        rebuilt.next_offset = batch.last_offset.next();
        Ok(())
    }
}

/// The batch that the scanner just returned, with its base offset corrected if needed.
fn corrected(
    scanner: &mut Scanner<'_>,
    found: ScannedBatch,
    expected: Offset,
    rules: &RecoveryRules,
) -> std::io::Result<ScannedBatch> {
    if found.base_offset == expected {
        return Ok(found);
    }
    Ok(with_expected_base_offset(found, expected, scanner.next_base_offset()?.or(rules.clean_end)))
}
