//! Reads a segment's three index files for inspection.
//!
//! An active index is preallocated with up to 10 MiB of zeros, so files are read in chunks and only up to the zeros.

use std::io;

use klamm_storage::disk::ReadFile;
use klamm_storage::transaction_index::{self, AbortedTransaction};
use klamm_types::Offset;

pub const OFFSET_ENTRY_SIZE: usize = 8;
pub const TIME_ENTRY_SIZE: usize = 12;
/// A multiple of both entry sizes.
const PIECE_SIZE: usize = 48 * 1024;
/// Far more than a real `.txnindex`, which has one entry per aborted transaction.
const TRANSACTION_INDEX_SIZE_MAX: u64 = 1 << 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetEntry {
    /// The last offset of the batch.
    pub offset: Offset,
    /// Where the batch begins in the log.
    pub position: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeEntry {
    /// The largest timestamp so far.
    pub timestamp_ms: i64,
    /// The last offset of the batch that has it.
    pub offset: Offset,
}

#[derive(Debug)]
pub struct OffsetIndexFile {
    /// The base offset in the file name.
    pub base: Offset,
    pub size_bytes: u64,
    /// The entries before the zero tail.
    pub entries: Vec<OffsetEntry>,
    last: Option<OffsetEntry>,
}

#[derive(Debug)]
pub struct TimeIndexFile {
    /// The base offset in the file name.
    pub base: Offset,
    pub size_bytes: u64,
    /// The entries before the zero tail.
    pub entries: Vec<TimeEntry>,
    last: Option<TimeEntry>,
}

#[derive(Debug)]
pub struct TransactionIndexFile {
    /// The entries up to the first unreadable one.
    pub entries: Vec<AbortedTransaction>,
    /// Whether it has an unreadable entry, or entries out of order.
    pub is_damaged: bool,
}

impl OffsetIndexFile {
    pub fn read(file: &dyn ReadFile, base: Offset) -> io::Result<Self> {
        let parse = |bytes: &[u8; OFFSET_ENTRY_SIZE]| {
            let [a, b, c, d, position @ ..] = *bytes;
            let offset = base + i64::from(i32::from_be_bytes([a, b, c, d]));
            OffsetEntry { offset, position: i32::from_be_bytes(position) }
        };
        let read = read_entries(file, parse, |entry| entry.offset == base)?;
        Ok(Self { base, size_bytes: read.size_bytes, entries: read.entries, last: read.last })
    }

    /// Whether the file is shorter than one entry, zeros included.
    pub fn is_empty(&self) -> bool {
        self.last.is_none()
    }

    /// The error that Kafka's sanity check at startup would find, which makes it rebuild the index.
    pub fn sanity_error(&self) -> Option<String> {
        let last = self.last?;
        if last.offset < self.base {
            let last = last.offset;
            let base = self.base;
            return Some(format!("its last offset is {last}, before the segment's base {base}"));
        }
        odd_size(self.size_bytes, OFFSET_ENTRY_SIZE)
    }

    /// The position of the last entry at or before `offset`, or 0.
    pub fn position_before(&self, offset: Offset) -> u64 {
        let count = self.entries.partition_point(|entry| entry.offset <= offset);
        let entry = count.checked_sub(1).map(|index| self.entries[index]);
        entry.map_or(0, |entry| u64::try_from(entry.position).unwrap_or(0))
    }
}

impl TimeIndexFile {
    pub fn read(file: &dyn ReadFile, base: Offset) -> io::Result<Self> {
        let parse = |bytes: &[u8; TIME_ENTRY_SIZE]| {
            let [a, b, c, d, e, f, g, h, relative @ ..] = *bytes;
            TimeEntry {
                timestamp_ms: i64::from_be_bytes([a, b, c, d, e, f, g, h]),
                offset: base + i64::from(i32::from_be_bytes(relative)),
            }
        };
        let read = read_entries(file, parse, |entry| entry.offset == base)?;
        Ok(Self { base, size_bytes: read.size_bytes, entries: read.entries, last: read.last })
    }

    /// The error that Kafka's sanity check at startup would find, which makes it rebuild the index.
    pub fn sanity_error(&self) -> Option<String> {
        let last = self.last?;
        let first = self.entries.first()?;
        if last.timestamp_ms < first.timestamp_ms {
            let last = last.timestamp_ms;
            let first = first.timestamp_ms;
            return Some(format!("its last timestamp is {last}, before its first, {first}"));
        }
        if last.offset < self.base {
            let last = last.offset;
            let base = self.base;
            return Some(format!("its last offset is {last}, before the segment's base {base}"));
        }
        odd_size(self.size_bytes, TIME_ENTRY_SIZE)
    }
}

impl TransactionIndexFile {
    /// Fails if the file is implausibly large.
    pub fn read(file: &dyn ReadFile, base: Offset) -> io::Result<Self> {
        let size = file.len()?;
        if size > TRANSACTION_INDEX_SIZE_MAX {
            return Err(io::Error::other(format!("{size} bytes are too many for a transaction index")));
        }
        let mut bytes = vec![0; size as usize];
        let filled = file.read_at(&mut bytes, 0)?;
        bytes.truncate(filled);
        let (chunks, _) = bytes.as_chunks();
        let entries: Vec<_> = chunks.iter().map_while(AbortedTransaction::from_bytes).collect();
        Ok(Self { entries, is_damaged: transaction_index::parse(&bytes, base).is_none() })
    }
}

fn odd_size(size_bytes: u64, entry_size: usize) -> Option<String> {
    let is_odd = !size_bytes.is_multiple_of(entry_size as u64);
    is_odd.then(|| format!("its size of {size_bytes} bytes is not a multiple of {entry_size}"))
}

struct Entries<T> {
    size_bytes: u64,
    entries: Vec<T>,
    /// The last entry of the file, even if it is in the zero tail.
    last: Option<T>,
}

/// Reads entries of `N` bytes up to the zero tail, which starts at any entry but the first that points at the base
/// offset.
fn read_entries<T: Copy, const N: usize>(
    file: &dyn ReadFile,
    parse: impl Fn(&[u8; N]) -> T,
    points_at_base: impl Fn(&T) -> bool,
) -> io::Result<Entries<T>> {
    let size_bytes = file.len()?;
    let mut entries: Vec<T> = Vec::new();
    let mut piece = vec![0; PIECE_SIZE.min(usize::try_from(size_bytes).unwrap_or(PIECE_SIZE))];
    let mut position = 0;
    'file: while size_bytes - position >= N as u64 {
        let filled = file.read_at(&mut piece, position)?;
        let (chunks, _) = piece[..filled].as_chunks::<N>();
        if chunks.is_empty() {
            break;
        }
        for chunk in chunks {
            let entry = parse(chunk);
            if !entries.is_empty() && points_at_base(&entry) {
                break 'file;
            }
            entries.push(entry);
        }
        position += (chunks.len() * N) as u64;
    }
    let last = last_entry(file, size_bytes)?.map(|bytes| parse(&bytes));
    Ok(Entries { size_bytes, entries, last })
}

fn last_entry<const N: usize>(file: &dyn ReadFile, size_bytes: u64) -> io::Result<Option<[u8; N]>> {
    let count = size_bytes / N as u64;
    let Some(last) = count.checked_sub(1) else { return Ok(None) };
    let mut bytes = [0; N];
    let filled = file.read_at(&mut bytes, last * N as u64)?;
    Ok((filled == N).then_some(bytes))
}

#[cfg(test)]
mod tests {
    use klamm_storage::source::InMemory;

    use super::*;

    fn written(bytes: &[u8], check: impl FnOnce(&dyn ReadFile)) {
        check(&InMemory(bytes.to_vec().into()));
    }

    #[test]
    fn a_zero_tail_is_not_read_as_entries() {
        let mut bytes: Vec<u8> =
            [[5i32, 100], [9, 200]].iter().flatten().flat_map(|n| n.to_be_bytes()).collect();
        bytes.resize(10 << 20, 0);
        written(&bytes, |file| {
            let index = OffsetIndexFile::read(file, Offset(1_000)).unwrap();
            let entries: Vec<_> =
                index.entries.iter().map(|entry| (entry.offset.0, entry.position)).collect();
            assert_eq!(entries, [(1_005, 100), (1_009, 200)]);
            assert_eq!(index.sanity_error(), None);
            let positions =
                [1_000, 1_005, 1_008, 1_009, 5_000].map(|offset| index.position_before(Offset(offset)));
            assert_eq!(positions, [0, 100, 100, 200, 200]);
        });
    }

    #[test]
    fn sanity_check_failures_are_reported() {
        written(&[0xff; 12], |file| {
            let offsets = OffsetIndexFile::read(file, Offset(7)).unwrap();
            assert!(offsets.sanity_error().unwrap().contains("before the segment's base"));
            let times = TimeIndexFile::read(file, Offset(7)).unwrap();
            assert!(times.sanity_error().unwrap().contains("before the segment's base"));
        });
        written(&[0, 0, 0, 1, 0, 0, 0, 0, 0], |file| {
            let index = OffsetIndexFile::read(file, Offset(7)).unwrap();
            assert!(index.sanity_error().unwrap().contains("not a multiple of 8"));
        });
        written(&[], |file| {
            assert!(OffsetIndexFile::read(file, Offset(7)).unwrap().is_empty());
            assert_eq!(TimeIndexFile::read(file, Offset(7)).unwrap().sanity_error(), None);
        });
    }
}
