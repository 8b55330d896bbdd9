//! Finds the start and end positions of a read. A read of old records waits for the disk without the log's lock
//! ([`ColdSeek`]).

use std::io;

use klamm_record::BATCH_HEADER_SIZE;
use klamm_types::Offset;

use super::Segment;
use crate::damage::{Damage, DamageKind};
use crate::disk::Access;
use crate::error::StorageError;
use crate::log_files::{LogLocation, Suffix};
use crate::offset_index::{OffsetEntry, OffsetIndex};
use crate::scan::{LOOKUP_WINDOW, ScanError, ScannedBatch, Scanner};

/// A smaller segment has less than a page of index, which is not worth a handoff to another thread.
const COLD_INDEX_FROM_BYTES: u64 = 1 << 20;

/// An offset lookup that would block on the disk. It does not borrow the log.
#[derive(Debug)]
pub struct ColdSeek {
    location: LogLocation,
    base: Offset,
    size: u64,
    offset: Offset,
    /// The position from the index, if the lookup got that far.
    position: Option<u64>,
}

impl ColdSeek {
    /// Loads what the lookup reads into the page cache.
    pub fn warm(&self) {
        // The segment may have been truncated or deleted by now. The read under the lock reports real errors.
        let _ = self.search();
    }

    fn search(&self) -> Result<Option<ScannedBatch>, ScanError> {
        let open = |suffix| self.location.disk.open(&self.location.file(self.base, suffix), Access::Read);
        let position = match self.position {
            Some(position) => position,
            // Load it as active, which avoids mmap: a concurrent truncation of a mapped file would kill the process.
            None => match OffsetIndex::load(self.base, open(Suffix::OffsetIndex)?, false, u64::MAX)? {
                Some(index) => index.lookup(self.offset)?,
                None => return Ok(None),
            },
        };
        Scanner::new(&*open(Suffix::Log)?, position, self.size, &mut [0; LOOKUP_WINDOW]).seek(self.offset)
    }
}

/// Seeks from `position`, the index entry for `offset`. An entry that points too far is an error, because it would hide
/// records.
fn seek_from_entry(
    scanner: &mut Scanner<'_>,
    position: u64,
    offset: Offset,
) -> Result<Option<ScannedBatch>, ScanError> {
    match scanner.next()? {
        first if position > 0 && first.is_none_or(|first| first.base_offset > offset) => {
            Err(ScanError::invalid(position, "the index points past the offset"))
        }
        Some(first) if first.last_offset < offset => scanner.seek(offset),
        first => Ok(first),
    }
}

impl Segment {
    /// The first batch that ends at or after `offset`.
    pub(crate) fn find(
        &self,
        location: &LogLocation,
        offset: Offset,
    ) -> Result<Option<ScannedBatch>, StorageError> {
        if self.size == 0 {
            return Ok(None);
        }
        let position = self.with_offset_index(location, |index| index.lookup(offset))?;
        match seek_from_entry(&mut self.scan(location, position, &mut [0; LOOKUP_WINDOW])?, position, offset)
        {
            Ok(found) => Ok(found),
            Err(ScanError::Io(error)) => Err(self.read_error(location, error)),
            Err(ScanError::Broken { .. }) => self.find_skipping_damage(location, offset),
        }
    }

    /// [`Segment::find`] for a corrupt index or log. Fails only if the invalid bytes contain `offset`.
    fn find_skipping_damage(
        &self,
        location: &LogLocation,
        offset: Offset,
    ) -> Result<Option<ScannedBatch>, StorageError> {
        let mut window = [0; LOOKUP_WINDOW];
        let mut scanner = self.scan(location, self.confirmed_position(location, offset)?, &mut window)?;
        loop {
            let (position, why) = match scanner.seek(offset) {
                Ok(found) => return Ok(found),
                Err(ScanError::Io(error)) => return Err(self.read_error(location, error)),
                Err(ScanError::Broken { position, why, .. }) => (position, why),
            };
            match self.next_intact_batch(location, position, self.base)? {
                Some((intact, base_offset)) if base_offset <= offset => scanner.jump(intact),
                intact => {
                    let lost = offset..intact.map_or(offset, |(_, base_offset)| base_offset);
                    let damage = Damage::new(DamageKind::Corrupt, &location.dir, lost, why);
                    return Err(damage.in_file(location.file(self.base, Suffix::Log)).at(position).into());
                }
            }
        }
    }

    /// Checks a batch that starts after the requested offset `from` against what follows it, because no checksum covers a
    /// base offset. If that is corrupt, fails, or returns the right batch if `from` is certainly past the corrupt one.
    pub(crate) fn confirm_gap(
        &self,
        location: &LogLocation,
        from: Offset,
        found: ScannedBatch,
        segment_end: Offset,
        is_compacted: bool,
    ) -> Result<Option<ScannedBatch>, StorageError> {
        let mut window = [0; LOOKUP_WINDOW];
        let mut scanner = self.scan(location, found.end(), &mut window)?;
        let next = if found.end() < self.size {
            scanner.next_base_offset().map_err(|error| self.read_error(location, error))?
        } else {
            Some(segment_end)
        };
        let Some(next) = next.filter(|next| *next <= found.last_offset) else { return Ok(Some(found)) };
        // After a gap that compaction has left, the next batch may be the corrupt one.
        let is_past = next == from || (!is_compacted && self.base < next && next < from);
        if is_past && let Ok(later) = scanner.seek(from) {
            return Ok(later);
        }
        let why = format!("the batch's base offset {} is out of order", found.base_offset);
        let damage = Damage::new(DamageKind::Corrupt, &location.dir, from..next.max(from), why);
        Err(damage.in_file(location.file(self.base, Suffix::Log)).at(found.position).into())
    }

    /// The last indexed position of a complete batch that starts at or before `offset`, or 0.
    pub(crate) fn confirmed_position(
        &self,
        location: &LogLocation,
        offset: Offset,
    ) -> Result<u64, StorageError> {
        let mut position = self.with_offset_index(location, |index| index.lookup(offset))?;
        while position > 0 {
            match self.scan(location, position, &mut [0; BATCH_HEADER_SIZE])?.next() {
                Ok(Some(batch)) if batch.base_offset <= offset && self.can_hold(batch.base_offset) => break,
                Err(ScanError::Io(error)) => return Err(self.read_error(location, error)),
                _ => {}
            }
            let [before, _] = self.with_offset_index(location, |index| index.around(position))?;
            position = before.map(|entry| entry.position).filter(|before| *before < position).unwrap_or(0);
        }
        Ok(position)
    }

    /// Like [`Segment::find`], but returns a [`ColdSeek`] instead of blocking on the disk.
    pub(crate) fn find_cached(
        &self,
        location: &LogLocation,
        offset: Offset,
    ) -> Result<Result<Option<ScannedBatch>, ColdSeek>, StorageError> {
        if self.size == 0 {
            return Ok(Ok(None));
        }
        let cold = |position| ColdSeek {
            location: location.clone(),
            base: self.base,
            size: self.size,
            offset,
            position,
        };
        let is_in_memory = self.offset_index.get().is_some_and(|index| index.is_in_memory(offset));
        if self.size >= COLD_INDEX_FROM_BYTES && !is_in_memory && !self.is_index_warm.replace(true) {
            return Ok(Err(cold(None)));
        }
        let position = self.with_offset_index(location, |index| index.lookup(offset))?;
        let mut window = [0; LOOKUP_WINDOW];
        match seek_from_entry(
            &mut self.scan(location, position, &mut window)?.cached_only(),
            position,
            offset,
        ) {
            Ok(found) => Ok(Ok(found)),
            Err(ScanError::Io(error)) if error.kind() == io::ErrorKind::WouldBlock => {
                Ok(Err(cold(Some(position))))
            }
            Err(ScanError::Io(error)) => Err(self.read_error(location, error)),
            Err(ScanError::Broken { .. }) => self.find_skipping_damage(location, offset).map(Ok),
        }
    }

    /// The end position of a read from `first` that may extend to `end`, and an upper bound for its offsets from the
    /// index. The read stops before a large batch that `end` would split, because the client would discard that part.
    pub(crate) fn end_of_read(
        &self,
        location: &LogLocation,
        first: &ScannedBatch,
        end: u64,
    ) -> Result<(u64, Option<Offset>), StorageError> {
        let [before, after] = self.with_offset_index(location, |index| index.around(end))?;
        // Every batch starts within one index interval of an entry, so at most that much of complete batches is
        // omitted.
        let is_cut = |entry: &OffsetEntry| {
            end.saturating_sub(entry.position) > location.index_interval_bytes.saturating_mul(2)
                && after.is_none_or(|after| after.position > end)
        };
        let end =
            before.filter(is_cut).map(|entry| entry.position).filter(|at| *at >= first.end()).unwrap_or(end);
        Ok((end, after.map(|entry| entry.offset.next())))
    }

    /// An upper bound, from the index, for the offsets of the batches that start before `position`.
    pub(crate) fn upper_bound(
        &self,
        location: &LogLocation,
        position: u64,
    ) -> Result<Option<Offset>, StorageError> {
        let [_, after] = self.with_offset_index(location, |index| index.around(position))?;
        Ok(after.map(|entry| entry.offset))
    }

    fn with_offset_index<T>(
        &self,
        location: &LogLocation,
        query: impl FnOnce(&OffsetIndex) -> io::Result<T>,
    ) -> Result<T, StorageError> {
        query(self.offset_index(location)?)
            .map_err(|error| StorageError::io("read", &location.file(self.base, Suffix::OffsetIndex))(error))
    }
}
