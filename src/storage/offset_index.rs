//! The offset index (`.index`): maps an offset to a position in the log at or before its batch.
//!
//! ```text
//! entry: | relative offset i32 | position i32 |   relative to the segment's base offset; both increase
//! ```
//! An entry has the **last** offset of a batch and the position where that batch starts.

use std::io;
use std::sync::Arc;

use klamm_types::Offset;

use super::disk::DiskFile;
use super::index_file::{IndexFile, last_entry_in};

pub(super) const ENTRY_SIZE: usize = 8;

#[derive(Debug)]
pub(super) struct OffsetIndex {
    base: Offset,
    pub(super) file: IndexFile<ENTRY_SIZE>,
}

/// An entry with an absolute offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OffsetEntry {
    pub(super) offset: Offset,
    pub(super) position: u64,
}

impl OffsetEntry {
    pub(super) fn to_bytes(self, base: Offset) -> io::Result<[u8; ENTRY_SIZE]> {
        let relative = u32::try_from(self.offset - base).map_err(io::Error::other)?;
        let position = u32::try_from(self.position).map_err(io::Error::other)?;
        let mut entry = [0; ENTRY_SIZE];
        entry[..4].copy_from_slice(&relative.to_be_bytes());
        entry[4..].copy_from_slice(&position.to_be_bytes());
        Ok(entry)
    }
}

impl OffsetIndex {
    pub(super) fn empty(base: Offset, file: Arc<dyn DiskFile>) -> io::Result<Self> {
        Ok(Self { base, file: IndexFile::empty(file)? })
    }

    pub(super) fn whole(base: Offset, file: Arc<dyn DiskFile>) -> io::Result<Self> {
        Ok(Self { base, file: IndexFile::whole(file)? })
    }

    /// Returns `None` if the file cannot be the index of a log of `log_size` bytes.
    pub(super) fn load(
        base: Offset,
        file: Arc<dyn DiskFile>,
        sealed: bool,
        log_size: u64,
    ) -> io::Result<Option<Self>> {
        let Some(file) = IndexFile::load(file, sealed)? else { return Ok(None) };
        let index = Self { base, file };
        let fits = match index.last()? {
            None => true,
            Some(last) => last.offset >= base && last.position < log_size,
        };
        Ok(fits.then_some(index))
    }

    fn parse(&self, entry: &[u8; ENTRY_SIZE]) -> OffsetEntry {
        let (relative, position) = split(entry);
        OffsetEntry { offset: self.base + i64::from(relative), position: position.into() }
    }

    pub(super) fn is_full(&self, index_bytes: u64) -> bool {
        u64::from(self.file.entries()) >= index_bytes / ENTRY_SIZE as u64
    }

    pub(super) fn last(&self) -> io::Result<Option<OffsetEntry>> {
        Ok(self.file.last()?.map(|entry| self.parse(&entry)))
    }

    /// The position of the last entry at or below `target`, or 0.
    pub(super) fn lookup(&self, target: Offset) -> io::Result<u64> {
        let Ok(relative) = u32::try_from(target - self.base) else {
            let behind_all = target > self.base;
            return Ok(if behind_all { self.last()?.map_or(0, |last| last.position) } else { 0 });
        };
        let slot = self.file.last_slot_where(|entry| split(entry).0 <= relative)?;
        slot.map_or(Ok(0), |slot| Ok(split(&self.file.get(slot)?).1.into()))
    }

    /// Like [`Self::lookup`], for a relative offset in a file that is not loaded.
    pub(super) fn lookup_in(file: &dyn DiskFile, entries_max: u64, relative: u32) -> io::Result<u64> {
        Ok(last_entry_in(file, entries_max, |entry| split(entry).0 <= relative)?
            .map_or(0, |entry| split(&entry).1.into()))
    }

    /// Whether [`Self::lookup`] needs no I/O for `target`.
    pub(super) fn is_in_memory(&self, target: Offset) -> bool {
        self.file.is_in_tail(|entry| self.parse(entry).offset <= target)
    }

    /// The last entry before `position`, and the first at or after it.
    pub(super) fn around(&self, position: u64) -> io::Result<[Option<OffsetEntry>; 2]> {
        let before = self.file.last_slot_where(|entry| u64::from(split(entry).1) < position)?;
        let after = Some(before.map_or(0, |slot| slot + 1)).filter(|slot| *slot < self.file.entries());
        let entry = |slot| self.file.get(slot).map(|entry| self.parse(&entry));
        Ok([before.map(entry).transpose()?, after.map(entry).transpose()?])
    }

    /// Adds the batch that begins at `position` and ends with `last_offset`.
    pub(super) fn push(&mut self, last_offset: Offset, position: u64, index_bytes: u64) -> io::Result<()> {
        let entry = OffsetEntry { offset: last_offset, position }.to_bytes(self.base)?;
        self.file.push(&entry, index_bytes / ENTRY_SIZE as u64 * ENTRY_SIZE as u64)
    }

    /// Removes the entries at or after `offset`.
    pub(super) fn truncate_to(&mut self, offset: Offset) -> io::Result<()> {
        let relative = offset - self.base;
        let last = self.file.last_slot_where(|entry| i64::from(split(entry).0) < relative)?;
        self.file.truncate(last.map_or(0, |slot| slot + 1))
    }
}

fn split(entry: &[u8; ENTRY_SIZE]) -> (u32, u32) {
    let [a, b, c, d, e, f, g, h] = *entry;
    (u32::from_be_bytes([a, b, c, d]), u32::from_be_bytes([e, f, g, h]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Access, Disk, RealDisk};

    #[test]
    fn a_lookup_never_lands_after_its_target() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::new();
        let file = disk.open(&dir.path().join("100.index"), Access::Create).unwrap();
        let mut index = OffsetIndex::empty(Offset(100), file).unwrap();
        assert_eq!(index.lookup(Offset(100)).unwrap(), 0);
        for (offset, position) in [(109, 500), (119, 1_000), (i64::from(i32::MAX) + 100, 1_500)] {
            index.push(Offset(offset), position, 800).unwrap();
        }
        for (target, position) in
            [(0, 0), (108, 0), (109, 500), (118, 500), (119, 1_000), (120, 1_000), (i64::MAX, 1_500)]
        {
            assert_eq!(index.lookup(Offset(target)).unwrap(), position, "{target}");
        }
        let around = |position| index.around(position).unwrap().map(|entry| entry.map(|it| it.position));
        assert_eq!(around(501), [Some(500), Some(1_000)]);
        assert_eq!(around(1_501), [Some(1_500), None]);
        index.truncate_to(Offset(119)).unwrap();
        assert_eq!(index.last().unwrap(), Some(OffsetEntry { offset: Offset(109), position: 500 }));
        assert!(!index.is_full(16) && index.is_full(8));
    }
}
