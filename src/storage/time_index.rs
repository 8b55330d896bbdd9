//! The time index (`.timeindex`): maps a timestamp to an offset before which all records are older.
//!
//! ```text
//! entry: | timestamp i64 | relative offset i32 |   both increase
//! ```
//! An entry has the largest timestamp so far, and the last offset of the batch with that timestamp. One is added with
//! each offset index entry if the timestamp has increased, and a final one when the segment is rolled or closed. The
//! last slot is reserved for that.

use std::io;
use std::sync::Arc;

use klamm_record::NO_TIMESTAMP;
use klamm_types::Offset;

use super::disk::DiskFile;
use super::index_file::{IndexFile, last_entry_in};

pub(super) const ENTRY_SIZE: usize = 12;

/// A timestamp, and the last offset of its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeEntry {
    pub timestamp_ms: i64,
    pub offset: Offset,
}

impl TimeEntry {
    pub(super) fn to_bytes(self, base: Offset) -> io::Result<[u8; ENTRY_SIZE]> {
        let relative = u32::try_from(self.offset - base).map_err(io::Error::other)?;
        let mut entry = [0; ENTRY_SIZE];
        entry[..8].copy_from_slice(&self.timestamp_ms.to_be_bytes());
        entry[8..].copy_from_slice(&relative.to_be_bytes());
        Ok(entry)
    }
}

#[derive(Debug)]
pub(super) struct TimeIndex {
    base: Offset,
    pub(super) file: IndexFile<ENTRY_SIZE>,
}

impl TimeIndex {
    pub(super) fn empty(base: Offset, file: Arc<dyn DiskFile>) -> io::Result<Self> {
        Ok(Self { base, file: IndexFile::empty(file)? })
    }

    pub(super) fn whole(base: Offset, file: Arc<dyn DiskFile>) -> io::Result<Self> {
        Ok(Self { base, file: IndexFile::whole(file)? })
    }

    /// Returns `None` if the file cannot be the time index of a segment with this base offset.
    pub(super) fn load(base: Offset, file: Arc<dyn DiskFile>, sealed: bool) -> io::Result<Option<Self>> {
        let Some(file) = IndexFile::load(file, sealed)? else { return Ok(None) };
        let index = Self { base, file };
        let Some(slot) = index.file.entries().checked_sub(1) else { return Ok(Some(index)) };
        let first = index.entry(0)?;
        let last = index.entry(slot)?;
        let fits = last.offset >= base && first.timestamp_ms <= last.timestamp_ms && first.timestamp_ms >= 0;
        Ok(fits.then_some(index))
    }

    /// Reads only the last entry. Returns `None` if the file is corrupt or not trimmed, in which case [`Self::load`] is
    /// needed.
    pub(super) fn last_in(base: Offset, file: &dyn DiskFile) -> io::Result<Option<TimeEntry>> {
        let len = file.len()?;
        let mut entry = [0; ENTRY_SIZE];
        let Some(position) =
            len.checked_sub(ENTRY_SIZE as u64).filter(|_| len.is_multiple_of(ENTRY_SIZE as u64))
        else {
            return Ok(None);
        };
        let filled = file.read_at(&mut entry, position)?;
        let (timestamp_ms, relative) = split(&entry);
        let is_entry = filled == ENTRY_SIZE && entry != [0; ENTRY_SIZE] && timestamp_ms >= 0;
        Ok(is_entry.then(|| TimeEntry { timestamp_ms, offset: base + i64::from(relative) }))
    }

    fn entry(&self, slot: u32) -> io::Result<TimeEntry> {
        let (timestamp_ms, relative) = split(&self.file.get(slot)?);
        Ok(TimeEntry { timestamp_ms, offset: self.base + i64::from(relative) })
    }

    /// The last slot is reserved for the final entry.
    pub(super) fn is_full(&self, index_bytes: u64) -> bool {
        u64::from(self.file.entries()) + 1 >= index_bytes / ENTRY_SIZE as u64
    }

    /// The last entry, or `NO_TIMESTAMP` at the base offset if the index is empty.
    pub(super) fn last(&self) -> io::Result<TimeEntry> {
        match self.file.entries().checked_sub(1) {
            Some(slot) => self.entry(slot),
            None => Ok(TimeEntry { timestamp_ms: NO_TIMESTAMP, offset: self.base }),
        }
    }

    /// The offset at which to start the search for `timestamp_ms`.
    pub(super) fn lookup(&self, timestamp_ms: i64) -> io::Result<Offset> {
        match self.file.last_slot_where(|entry| split(entry).0 <= timestamp_ms)? {
            Some(slot) => Ok(self.entry(slot)?.offset),
            None => Ok(self.base),
        }
    }

    /// Whether [`Self::lookup`] needs no I/O for `timestamp_ms`.
    pub(super) fn is_in_memory(&self, timestamp_ms: i64) -> bool {
        self.file.is_in_tail(|entry| split(entry).0 <= timestamp_ms)
    }

    /// Like [`Self::lookup`], in a file that is not loaded. The result is a relative offset.
    pub(super) fn lookup_in(file: &dyn DiskFile, entries_max: u64, timestamp_ms: i64) -> io::Result<u32> {
        Ok(last_entry_in(file, entries_max, |entry| split(entry).0 <= timestamp_ms)?
            .map_or(0, |entry| split(&entry).1))
    }

    /// Appends `largest` if its timestamp is above that of the last entry.
    pub(super) fn push_if_newer(&mut self, largest: TimeEntry, index_bytes: u64) -> io::Result<()> {
        let last = self.last()?;
        if largest.timestamp_ms <= last.timestamp_ms {
            return Ok(());
        }
        let entry = largest.to_bytes(self.base)?;
        self.file.push(&entry, index_bytes / ENTRY_SIZE as u64 * ENTRY_SIZE as u64)
    }

    /// Removes the entries at or after `offset`.
    pub(super) fn truncate_to(&mut self, offset: Offset) -> io::Result<()> {
        let relative = offset - self.base;
        let last = self.file.last_slot_where(|entry| i64::from(split(entry).1) < relative)?;
        self.file.truncate(last.map_or(0, |slot| slot + 1))
    }
}

fn split(entry: &[u8; ENTRY_SIZE]) -> (i64, u32) {
    let [t0, t1, t2, t3, t4, t5, t6, t7, a, b, c, d] = *entry;
    (i64::from_be_bytes([t0, t1, t2, t3, t4, t5, t6, t7]), u32::from_be_bytes([a, b, c, d]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Access, Disk, RealDisk};

    #[test]
    fn only_newer_timestamps_are_added_and_lookups_stay_before_their_target() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::new();
        let file = disk.open(&dir.path().join("10.timeindex"), Access::Create).unwrap();
        let mut index = TimeIndex::empty(Offset(10), file).unwrap();
        assert_eq!(index.lookup(5).unwrap(), Offset(10));
        for (timestamp_ms, offset) in [(100, 19), (100, 29), (90, 39), (200, 49), (-1, 59)] {
            index.push_if_newer(TimeEntry { timestamp_ms, offset: Offset(offset) }, 1_200).unwrap();
        }
        assert_eq!(index.file.entries(), 2);
        for (timestamp_ms, offset) in [(99, 10), (100, 19), (199, 19), (200, 49), (i64::MAX, 49)] {
            assert_eq!(index.lookup(timestamp_ms).unwrap(), Offset(offset), "{timestamp_ms}");
        }
        assert!(index.is_full(36) && !index.is_full(48));
        index.truncate_to(Offset(49)).unwrap();
        assert_eq!(index.last().unwrap(), TimeEntry { timestamp_ms: 100, offset: Offset(19) });
    }
}
