//! The common part of the offset index and the time index: an append-only file of fixed-size entries.
//!
//! ```text
//! active: | entry | entry | … | entry | 0 0 0 … preallocated to segment.index.bytes … 0 |
//!                      ^ the newest entries are cached in memory, older ones are read a block at a time
//! sealed: | entry | entry | … | entry |      trimmed to its entries, and mapped at the first lookup
//! ```
//! A long index writes its newest entries in groups, because one write per entry would double the system calls of an
//! append. Another process that reads the file in between starts its scan a few batches earlier. Recovery rebuilds
//! indexes after an unclean shutdown, so only sealed files must be durable; a flush syncs them.

use std::cell::RefCell;
use std::io;
use std::io::IoSlice;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use super::disk::{DiskFile, Mapped};

/// The most entries that an active index caches; the older half is evicted at this limit.
const TAIL_ENTRIES_MAX: u32 = 1_024;

/// Entries per read of an active index.
const BLOCK_ENTRIES: u32 = 512;

/// At most 1/16 of the entries, and at most 32, are unwritten. All of them are in the tail.
const UNWRITTEN_PART: u32 = 16;
const UNWRITTEN_MAX: u32 = 32;

const TRUNCATED: &str = "another program has truncated the index; remove it and restart, and it is rebuilt";

/// A file of entries of `N` bytes.
#[derive(Debug)]
pub(super) struct IndexFile<const N: usize> {
    file: Arc<dyn DiskFile>,
    entries: u32,
    /// How many of the newest entries are not in the file yet.
    unwritten: u32,
    /// The length of the file, including preallocated space.
    file_len: u64,
    /// Entries from `entries - tail.len() / N` on.
    tail: Vec<u8>,
    /// The first entry of each block, loaded at the first lookup before the tail. A lagging consumer's lookup then
    /// takes one read.
    marks: OnceLock<Vec<[u8; N]>>,
    /// The first slot and the entries of the last block read. A lagging consumer stays within it for megabytes.
    block: RefCell<(u32, Vec<[u8; N]>)>,
    /// `None` if the file cannot be mapped, as on FUSE without the page cache.
    map: OnceLock<Option<Mapped>>,
    sealed: bool,
}

impl<const N: usize> IndexFile<N> {
    /// Truncates `file` and starts an empty index.
    pub(super) fn empty(file: Arc<dyn DiskFile>) -> io::Result<Self> {
        file.set_len(0)?;
        Ok(Self::over(file, 0, 0, false))
    }

    /// Continues an active index whose file has nothing but valid entries.
    pub(super) fn whole(file: Arc<dyn DiskFile>) -> io::Result<Self> {
        let file_len = file.len()?;
        let entries = u32::try_from(file_len / N as u64).map_err(io::Error::other)?;
        let mut index = Self::over(file, entries, file_len, false);
        index.fill_tail()?;
        Ok(index)
    }

    /// Loads an existing index; `None` if its length is not a multiple of the entry size.
    ///
    /// Trailing zeros are preallocated space that was not trimmed, and are ignored.
    pub(super) fn load(file: Arc<dyn DiskFile>, sealed: bool) -> io::Result<Option<Self>> {
        let file_len = file.len()?;
        let Ok(slots) = u32::try_from(file_len / N as u64) else { return Ok(None) };
        if !file_len.is_multiple_of(N as u64) {
            return Ok(None);
        }
        let mut index = Self::over(file, slots, file_len, sealed);
        if slots > 0 && index.get(slots - 1)? == [0; N] {
            index.entries = index.first_zero()?;
            index.sealed = false;
        }
        if !index.sealed {
            index.fill_tail()?;
        }
        Ok(Some(index))
    }

    fn over(file: Arc<dyn DiskFile>, entries: u32, file_len: u64, sealed: bool) -> Self {
        let marks = OnceLock::new();
        let map = OnceLock::new();
        Self {
            file,
            entries,
            unwritten: 0,
            file_len,
            tail: Vec::new(),
            marks,
            block: RefCell::default(),
            map,
            sealed,
        }
    }

    /// The number of entries before the zeros. Entries increase, so zeros occur only at the end.
    fn first_zero(&self) -> io::Result<u32> {
        // Usually the file was just created.
        if self.get(0)? == [0; N] {
            return Ok(0);
        }
        let mut low = 1;
        let mut high = self.entries;
        while low < high {
            let middle = low + (high - low) / 2;
            if self.get(middle)? == [0; N] {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(low)
    }

    fn fill_tail(&mut self) -> io::Result<()> {
        let count = self.entries.min(TAIL_ENTRIES_MAX / 2);
        let mut tail = vec![0; count as usize * N];
        self.read_from(self.entries - count, &mut tail)?;
        self.tail = tail;
        Ok(())
    }

    pub(super) fn entries(&self) -> u32 {
        self.entries
    }

    pub(super) fn handle(&self) -> &Arc<dyn DiskFile> {
        &self.file
    }

    fn tail_start(&self) -> u32 {
        self.entries - (self.tail.len() / N) as u32
    }

    /// `slot` must be below [`Self::entries`].
    pub(super) fn get(&self, slot: u32) -> io::Result<[u8; N]> {
        assert!(slot < self.entries, "slot {slot} of {}", self.entries);
        let mut entry = [0; N];
        let from_tail = slot.checked_sub(self.tail_start()).filter(|_| !self.tail.is_empty());
        if let Some(index) = from_tail {
            let at = index as usize * N;
            entry.copy_from_slice(&self.tail[at..at + N]);
        } else if let Some([mapped]) = self.in_map(slot..slot + 1) {
            entry = *mapped;
        } else if let Some(kept) = self.in_block(slot) {
            entry = kept;
        } else {
            self.read_from(slot, &mut entry)?;
        }
        Ok(entry)
    }

    fn read_from(&self, slot: u32, bytes: &mut [u8]) -> io::Result<()> {
        if self.file.read_at(bytes, u64::from(slot) * N as u64)? < bytes.len() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, TRUNCATED));
        }
        Ok(())
    }

    /// `None` for an active index, and for entries that only a read can get, or explain.
    fn in_map(&self, slots: Range<u32>) -> Option<&[[u8; N]]> {
        if !self.sealed {
            return None;
        }
        let map = self.map.get_or_init(|| self.file.map(self.entries as usize * N).ok());
        let bytes = map.as_ref()?.get(slots.start as usize * N..slots.end as usize * N)?;
        Some(bytes.as_chunks().0)
    }

    fn in_block(&self, slot: u32) -> Option<[u8; N]> {
        let (first, entries) = &*self.block.borrow();
        entries.get(slot.checked_sub(*first)? as usize).copied()
    }

    /// Whether [`Self::last_slot_where`] needs only the cached tail.
    pub(super) fn is_in_tail(&self, fits: impl Fn(&[u8; N]) -> bool) -> bool {
        self.tail_start() == 0 || self.tail.first_chunk().is_some_and(fits)
    }

    pub(super) fn last(&self) -> io::Result<Option<[u8; N]>> {
        self.entries.checked_sub(1).map(|slot| self.get(slot)).transpose()
    }

    /// Binary search for the last entry that satisfies `fits`, which must be true for a prefix of the entries.
    pub(super) fn last_slot_where(&self, fits: impl Fn(&[u8; N]) -> bool) -> io::Result<Option<u32>> {
        let mut low = 0;
        let mut high = self.entries;
        // Most lookups are near the end, and need nothing before the tail.
        let tail_start = self.tail_start();
        if tail_start > 0 && tail_start < self.entries {
            if fits(&self.get(tail_start)?) {
                low = tail_start + 1;
            } else {
                high = tail_start;
            }
        }
        if !self.sealed && high <= tail_start && low < high {
            return self.last_slot_in_file(high, fits);
        }
        while low < high {
            // Each access to the map costs a system call, so the last steps share one.
            if high - low <= BLOCK_ENTRIES
                && let Some(entries) = self.in_map(low..high)
            {
                return Ok((low + entries.partition_point(fits) as u32).checked_sub(1));
            }
            let middle = low + (high - low) / 2;
            if fits(&self.get(middle)?) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low.checked_sub(1))
    }

    /// The search of an active index among the slots below `end`, which all precede the tail.
    fn last_slot_in_file(&self, end: u32, fits: impl Fn(&[u8; N]) -> bool) -> io::Result<Option<u32>> {
        let marks = self.marks()?;
        let Some(block) = marks.partition_point(&fits).checked_sub(1) else { return Ok(None) };
        let first = block as u32 * BLOCK_ENTRIES;
        // Saturating, because a reader without the log's lock may see the file change.
        let count = end.saturating_sub(first).min(BLOCK_ENTRIES) as usize;
        let mut block = self.block.borrow_mut();
        if (block.0, block.1.len()) != (first, count) {
            let mut entries = vec![[0; N]; count];
            self.read_from(first, entries.as_flattened_mut())?;
            *block = (first, entries);
        }
        Ok((first + block.1.partition_point(fits) as u32).checked_sub(1))
    }

    fn marks(&self) -> io::Result<&Vec<[u8; N]>> {
        if let Some(marks) = self.marks.get() {
            return Ok(marks);
        }
        let marks = (0..self.entries).step_by(BLOCK_ENTRIES as usize).map(|slot| self.get(slot));
        let marks = marks.collect::<io::Result<_>>()?;
        Ok(self.marks.get_or_init(|| marks))
    }

    /// Appends an entry, after extending the file to `preallocated_len` if it is shorter.
    pub(super) fn push(&mut self, entry: &[u8; N], preallocated_len: u64) -> io::Result<()> {
        assert!(!self.sealed, "cannot append to a sealed index");
        if self.file_len < preallocated_len {
            self.file.set_len(preallocated_len)?;
            self.file_len = preallocated_len;
        }
        if let Some(marks) = self.marks.get_mut().filter(|_| self.entries.is_multiple_of(BLOCK_ENTRIES)) {
            marks.push(*entry);
        }
        self.entries += 1;
        self.tail.extend_from_slice(entry);
        if self.tail.len() / N > TAIL_ENTRIES_MAX as usize {
            self.tail.drain(..self.tail.len() / N / 2 * N);
        }
        self.unwritten += 1;
        if self.unwritten > (self.entries / UNWRITTEN_PART).min(UNWRITTEN_MAX) {
            self.write_out()?;
        }
        Ok(())
    }

    /// Writes the buffered entries.
    pub(super) fn write_out(&mut self) -> io::Result<()> {
        // A failed write is not retried: its directory is offline.
        let count = std::mem::take(&mut self.unwritten);
        if count > 0 {
            let bytes = &self.tail[self.tail.len() - count as usize * N..];
            self.file.write_at(&mut [IoSlice::new(bytes)], u64::from(self.entries - count) * N as u64)?;
            self.file_len = self.file_len.max(u64::from(self.entries) * N as u64);
        }
        Ok(())
    }

    /// Retains the first `entries` entries, and makes the index active again.
    pub(super) fn truncate(&mut self, entries: u32) -> io::Result<()> {
        assert!(entries <= self.entries, "truncation cannot grow an index");
        self.write_out()?;
        self.sealed = false;
        self.marks.take();
        self.block.take();
        self.map.take();
        self.entries = entries;
        self.trim_to_valid_size()?;
        self.fill_tail()
    }

    /// Writes the buffered entries and removes the preallocated space.
    pub(super) fn trim_to_valid_size(&mut self) -> io::Result<()> {
        self.write_out()?;
        let len = u64::from(self.entries) * N as u64;
        if self.file_len != len {
            self.file.set_len(len)?;
            self.file_len = len;
        }
        Ok(())
    }

    /// Trims the file and makes the index read-only.
    pub(super) fn seal(&mut self) -> io::Result<()> {
        self.trim_to_valid_size()?;
        self.sealed = true;
        self.tail = Vec::new();
        self.marks.take();
        self.block.take();
        Ok(())
    }
}

/// Like [`IndexFile::last_slot_where`], but returns the entry, and maps nothing: the file may be truncated meanwhile.
pub(super) fn last_entry_in<const N: usize>(
    file: &dyn DiskFile,
    entries_max: u64,
    fits: impl Fn(&[u8; N]) -> bool,
) -> io::Result<Option<[u8; N]>> {
    let mut found = None;
    let mut slots = 0..entries_max.min(file.len()? / N as u64);
    while !slots.is_empty() {
        let middle = slots.start.midpoint(slots.end);
        let mut entry = [0; N];
        file.read_at(&mut entry, middle * N as u64)?;
        if entry != [0; N] && fits(&entry) {
            found = Some(entry);
            slots.start = middle + 1;
        } else {
            slots.end = middle;
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Access, Disk, RealDisk};

    fn number(entry: &[u8; 8]) -> u64 {
        u64::from_be_bytes(*entry)
    }

    #[test]
    fn entries_are_found_in_the_tail_in_the_file_and_in_the_map() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::new();
        let path = dir.path().join("0.index");
        let mut index = IndexFile::<8>::empty(disk.open(&path, Access::Create).unwrap()).unwrap();
        for n in 1..=5_000u64 {
            index.push(&(n * 10).to_be_bytes(), 1 << 20).unwrap();
        }
        assert_eq!(disk.stat(&path).unwrap().unwrap().len, 1 << 20);
        let check = |index: &IndexFile<8>| {
            for (target, slot) in
                [(9, None), (10, Some(0)), (19, Some(0)), (25_000, Some(2_499)), (1 << 40, Some(4_999))]
            {
                assert_eq!(index.last_slot_where(|entry| number(entry) <= target).unwrap(), slot, "{target}");
            }
            assert_eq!(number(&index.last().unwrap().unwrap()), 50_000);
        };
        check(&index);
        index.write_out().unwrap();
        // Left preallocated, as a killed process leaves it: the zeros are ignored.
        let reopened = IndexFile::<8>::load(disk.open(&path, Access::Write).unwrap(), true).unwrap().unwrap();
        assert_eq!(reopened.entries(), 5_000);
        check(&reopened);
        index.seal().unwrap();
        assert_eq!(disk.stat(&path).unwrap().unwrap().len, 40_000);
        check(&index);
        let sealed = IndexFile::<8>::load(disk.open(&path, Access::Read).unwrap(), true).unwrap().unwrap();
        check(&sealed);
        index.truncate(3).unwrap();
        assert_eq!(number(&index.last().unwrap().unwrap()), 30);
        index.push(&35u64.to_be_bytes(), 0).unwrap();
        assert_eq!(index.last_slot_where(|entry| number(entry) <= 35).unwrap(), Some(3));
    }

    #[test]
    fn every_entry_of_a_growing_index_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::new().open(&dir.path().join("0.index"), Access::Create).unwrap();
        let mut index = IndexFile::<8>::empty(file).unwrap();
        for n in 1..=4 * u64::from(BLOCK_ENTRIES) {
            index.push(&(n * 2).to_be_bytes(), 1 << 20).unwrap();
            // Marks are loaded at the first lookup before the tail, and maintained from then on.
            if n.is_multiple_of(97) {
                for slot in 0..n as u32 {
                    let target = u64::from(slot + 1) * 2;
                    let find = |target| index.last_slot_where(|entry| number(entry) <= target).unwrap();
                    assert_eq!((find(target), find(target + 1)), (Some(slot), Some(slot)), "{n}");
                }
                assert_eq!(index.last_slot_where(|entry| number(entry) < 2).unwrap(), None);
            }
        }
        index.truncate(BLOCK_ENTRIES + 1).unwrap();
        assert_eq!(index.last_slot_where(|entry| number(entry) <= 9).unwrap(), Some(3));
    }

    #[test]
    fn a_mapped_index_whose_pages_are_gone_is_an_error_and_no_signal() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::new().open(&dir.path().join("0.index"), Access::Create).unwrap();
        let mut index = IndexFile::<8>::empty(Arc::clone(&file)).unwrap();
        (1..=3_000_u64).for_each(|n| index.push(&n.to_be_bytes(), 0).unwrap());
        index.seal().unwrap();
        let find = |target| index.last_slot_where(|entry| number(entry) <= target);
        assert!((0..=3_000).all(|target| find(target).unwrap() == (target as u32).checked_sub(1)));
        file.set_len(0).unwrap();
        assert_eq!(find(7).unwrap_err().to_string(), TRUNCATED);
    }

    #[test]
    fn an_index_that_cannot_be_mapped_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk::new().open(&dir.path().join("0.index"), Access::Create).unwrap();
        let mut index = IndexFile::<8>::empty(Arc::clone(&file)).unwrap();
        (1..=3_000_u64).for_each(|n| index.push(&n.to_be_bytes(), 0).unwrap());
        index.seal().unwrap();
        // A map of all entries fails, and a search in the first half reads no later one.
        file.set_len(8 * 2_999).unwrap();
        for target in 0..1_500 {
            let found = index.last_slot_where(|entry| number(entry) <= target).unwrap();
            assert_eq!(found, (target as u32).checked_sub(1));
        }
        assert!(matches!(index.map.get(), Some(None)));
    }

    #[test]
    fn a_file_with_a_partial_entry_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::new();
        let file = disk.open(&dir.path().join("0.index"), Access::Create).unwrap();
        file.set_len(15).unwrap();
        assert!(IndexFile::<8>::load(file, false).unwrap().is_none());
    }
}
