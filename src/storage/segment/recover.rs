//! Recovers a segment after an unclean shutdown: validates every batch, rebuilds the indexes, and truncates torn
//! writes.

use std::cell::{Cell, OnceCell};
use std::io::IoSlice;
use std::ops::Range;

use klamm_record::BatchRef;
use klamm_types::Offset;

use super::Segment;
use super::rebuild::IndexMarks;
use crate::damage::{Damage, DamageKind};
use crate::error::StorageError;
use crate::kept::save_range;
use crate::log_files::{LogLocation, Suffix};
use crate::offset_index::OffsetIndex;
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
    /// No other broker has the records that are truncated here.
    pub(crate) is_only_copy: bool,
    /// The log may continue after damage above `synced_to`.
    pub(crate) tolerates_gaps: bool,
}

impl RecoveryRules {
    /// Whether the log continues at `offset` despite damage before it.
    pub(crate) fn continues_at(&self, offset: Offset) -> bool {
        self.is_only_copy && offset <= self.synced_to
    }
}

#[derive(Debug)]
pub(crate) struct RecoveredSegment {
    pub(crate) next_offset: Offset,
    pub(crate) bytes_truncated: u64,
    pub(crate) fault: Option<String>,
}

/// The state that recovery builds while it scans a segment.
struct Rebuilt {
    offsets: OffsetIndex,
    times: TimeIndex,
    aborted: TransactionIndex,
    marks: IndexMarks,
    /// The position and the lowest allowed offset of the next batch.
    position: u64,
    next_offset: Offset,
}

/// Called for each valid batch. Rejects it, or returns the transaction that it aborts.
type Accept<'a> = dyn FnMut(&BatchRef<'_>) -> Result<Option<AbortedTransaction>, String> + 'a;

/// Corrects a corrupt base offset, which the CRC does not cover. If the next batch (`after`) starts exactly where this
/// one would end at `expected`, no other offset fits, and compaction never leaves such a batch. For the last batch only
/// a clean shutdown provides `after`, because compaction may have left a gap before it.
fn with_expected_base_offset(found: ScannedBatch, expected: Offset, after: Option<Offset>) -> ScannedBatch {
    let corrected = found.at(expected);
    if found.header.is_some() && after == Some(corrected.last_offset.next()) { corrected } else { found }
}

impl Segment {
    /// Validates every batch, rebuilds the indexes, and truncates the file at the first invalid bytes that `rules` do
    /// not tolerate. `accept` is called for each valid batch; it rejects the batch, or returns the transaction that it
    /// aborts.
    pub(crate) fn recover(
        &mut self,
        location: &LogLocation,
        rules: &RecoveryRules,
        mut accept: impl FnMut(&BatchRef<'_>) -> Result<Option<AbortedTransaction>, String>,
    ) -> Result<RecoveredSegment, StorageError> {
        let transactions = location.file(self.base, Suffix::TransactionIndex);
        self.unseal();
        self.first_timestamp_ms = Cell::new(None);
        let marks = IndexMarks::new(self.base);
        if self.size == 0 && self.has_empty_indexes(location)? {
            // Fast path: there may be thousands of empty partitions.
            self.largest = Cell::new(Some(marks.largest));
            return Ok(RecoveredSegment { next_offset: self.base, bytes_truncated: 0, fault: None });
        }
        location.disk.remove_file(&transactions).map_err(StorageError::io("remove", &transactions))?;
        let (offsets, times) = self.empty_indexes(location)?;
        let aborted = TransactionIndex::default();
        let mut rebuilt = Rebuilt { offsets, times, aborted, marks, position: 0, next_offset: self.base };
        let fault = self.check_all(location, rules, &mut rebuilt, &mut accept)?;
        let Rebuilt { mut offsets, mut times, aborted, marks, position, next_offset } = rebuilt;
        marks.close(location, &mut offsets, &mut times)?;
        let bytes_truncated = self.size - position;
        if bytes_truncated > 0 {
            self.size = position;
            let path = location.file(self.base, Suffix::Log);
            self.log_file(location)?.set_len(position).map_err(StorageError::io("truncate", &path))?;
        }
        self.largest = Cell::new(Some(marks.largest));
        (self.offset_index, self.time_index) = (OnceCell::from(offsets), OnceCell::from(times));
        self.transactions = OnceCell::from(aborted);
        Ok(RecoveredSegment { next_offset, bytes_truncated, fault })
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
        accept: &mut Accept<'_>,
    ) -> Result<Option<String>, StorageError> {
        while let Some(why) = self.check_batches(location, rules, rebuilt, accept)? {
            if !rules.is_only_copy {
                return Ok(Some(why));
            }
            let (bad, expected) = (rebuilt.position, rebuilt.next_offset);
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
                if intact.is_some() || expected < rules.synced_to {
                    self.save_tail(location, bad)?;
                }
                return Ok(Some(why));
            };
            let damage = Damage::new(DamageKind::Corrupt, &location.dir, expected..offset, why);
            tracing::error!("{}", damage.in_file(location.file(self.base, Suffix::Log)).at(bad));
            (rebuilt.position, rebuilt.next_offset) = (position, offset.max(expected));
        }
        Ok(None)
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

    /// Saves the bytes that are about to be truncated in a `.kept` file, if the disk has space.
    fn save_tail(&self, location: &LogLocation, position: u64) -> Result<(), StorageError> {
        let path = location.file(self.base, Suffix::Log);
        let cut = format!(
            "{}: the {} bytes from position {position} on are truncated",
            path.display(),
            self.size - position
        );
        if !location.disk.has_space(self.size - position) {
            tracing::error!("{cut}, and the disk has no space for a copy of them");
            return Ok(());
        }
        let kept = save_range(&*location.disk, &**self.log_file(location)?, &path, position..self.size);
        let kept = kept.map_err(StorageError::io("copy the end of", &path))?;
        tracing::error!("{cut}. They are saved in {}, which 'klamm dump-segment' reads", kept.display());
        Ok(())
    }

    /// Indexes batches up to the first invalid one, and returns its error.
    fn check_batches(
        &self,
        location: &LogLocation,
        rules: &RecoveryRules,
        rebuilt: &mut Rebuilt,
        accept: &mut Accept<'_>,
    ) -> Result<Option<String>, StorageError> {
        let read = |error| self.read_error(location, error);
        // Most logs are small, and zeroing a large buffer would cost more than reading them.
        let window = usize::try_from(self.size).unwrap_or(SCAN_WINDOW).clamp(LOOKUP_WINDOW, SCAN_WINDOW);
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
            let bytes = scanner.bytes(&scanned).map_err(read)?;
            let accepted = scanned.check_crc(bytes).and_then(|()| match scanned.header {
                Some(header) => accept(&BatchRef { header, bytes }),
                None => Ok(None),
            });
            match accepted {
                Ok(aborted) => self.index_batch(location, rebuilt, (&scanned, found.base_offset), aborted)?,
                Err(why) => return Ok(Some(why)),
            }
        }
    }

    /// Indexes a valid batch, and rewrites its base offset on disk if it was corrected.
    fn index_batch(
        &self,
        location: &LogLocation,
        rebuilt: &mut Rebuilt,
        (batch, written): (&ScannedBatch, Offset),
        aborted: Option<AbortedTransaction>,
    ) -> Result<(), StorageError> {
        let path = || location.file(self.base, Suffix::Log);
        if let Some(aborted) = aborted {
            let pushed = rebuilt.aborted.push(location, self.base, aborted);
            pushed.map_err(StorageError::io("write transaction index of", &path()))?;
        }
        if batch.base_offset != written {
            let (is, due) = (written, batch.base_offset);
            tracing::warn!(file = %path().display(), position = batch.position, %is, %due, "the base offset is corrected");
            let result =
                self.log_file(location)?.write_at(&mut [IoSlice::new(&due.0.to_be_bytes())], batch.position);
            result.map_err(StorageError::io("write", &path()))?;
        }
        rebuilt.marks.add(location, batch, &mut rebuilt.offsets, &mut rebuilt.times)?;
        (rebuilt.position, rebuilt.next_offset) = (batch.end(), batch.last_offset.next());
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
