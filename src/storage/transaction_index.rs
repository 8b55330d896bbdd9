//! The transaction index (`.txnindex`): the aborted transactions whose markers are in a segment. The file exists only
//! if there are any.
//!
//! ```text
//! entry: | version i16 = 0 | producer id i64 | first offset i64 | last offset i64 | last stable offset i64 |
//! ```
//! `last offset` is the marker's offset, and increases. The entries are loaded once and cached, because every
//! read_committed fetch needs them.

use std::io;
use std::io::IoSlice;

use klamm_types::{Offset, ProducerId};

use super::disk::{Access, read_small};
use super::log_files::{LogLocation, Suffix};

pub(super) const ENTRY_SIZE: usize = 34;
const VERSION: i16 = 0;

/// An aborted transaction, as listed in a Fetch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    /// Its first record in this partition.
    pub first_offset: Offset,
    pub last_offset: Offset,
    /// The last stable offset once the marker was written, as stored. See [`Self::stable_below`].
    pub last_stable_offset: Offset,
}

impl AbortedTransaction {
    /// Every transaction that starts below this offset had ended at the marker.
    ///
    /// A Kafka follower computes the last stable offset after it has read all batches of a fetch, and skips the entry's
    /// own producer. So it may store the start of a later transaction, even with one of this producer in between.
    pub fn stable_below(&self) -> Offset {
        self.last_stable_offset.min(self.last_offset.next())
    }

    pub fn to_bytes(&self) -> [u8; ENTRY_SIZE] {
        let mut out = [0; ENTRY_SIZE];
        out[..2].copy_from_slice(&VERSION.to_be_bytes());
        let fields = [self.producer_id.0, self.first_offset.0, self.last_offset.0, self.last_stable_offset.0];
        for (index, field) in fields.iter().enumerate() {
            out[2 + index * 8..10 + index * 8].copy_from_slice(&field.to_be_bytes());
        }
        out
    }

    /// Returns `None` for an unknown version.
    pub fn from_bytes(entry: &[u8; ENTRY_SIZE]) -> Option<Self> {
        let field = |index: usize| {
            let mut bytes = [0; 8];
            bytes.copy_from_slice(&entry[2 + index * 8..10 + index * 8]);
            i64::from_be_bytes(bytes)
        };
        (entry[..2] == VERSION.to_be_bytes()).then(|| Self {
            producer_id: ProducerId(field(0)),
            first_offset: Offset(field(1)),
            last_offset: Offset(field(2)),
            last_stable_offset: Offset(field(3)),
        })
    }
}

/// Parses a whole `.txnindex`. Returns `None` for a torn or unknown entry, or for markers that are out of order or
/// before `base`.
pub fn parse(bytes: &[u8], base: Offset) -> Option<Vec<AbortedTransaction>> {
    let (entries, rest) = bytes.as_chunks::<ENTRY_SIZE>();
    let mut parsed: Vec<AbortedTransaction> = Vec::with_capacity(entries.len());
    for entry in entries {
        let aborted = AbortedTransaction::from_bytes(entry)?;
        let floor = parsed.last().map_or(base, |last| last.last_offset.next());
        if aborted.last_offset < floor {
            return None;
        }
        parsed.push(aborted);
    }
    rest.is_empty().then_some(parsed)
}

/// The entries of one segment, all in memory.
#[derive(Debug, Default)]
pub(super) struct TransactionIndex {
    entries: Vec<AbortedTransaction>,
}

impl TransactionIndex {
    /// Returns `None` if the file is corrupt. A missing file is an empty index.
    pub(super) fn load(location: &LogLocation, base: Offset) -> io::Result<Option<Self>> {
        let bytes =
            read_small(&*location.disk, &location.file(base, Suffix::TransactionIndex))?.unwrap_or_default();
        Ok(parse(&bytes, base).map(|entries| Self { entries }))
    }

    /// Replaces the file, or removes it if there are no entries.
    pub(super) fn replace(
        location: &LogLocation,
        base: Offset,
        entries: Vec<AbortedTransaction>,
    ) -> io::Result<Self> {
        debug_assert!(entries.is_sorted_by(|a, b| a.last_offset < b.last_offset), "unordered: {entries:?}");
        let path = location.file(base, Suffix::TransactionIndex);
        location.disk.remove_file(&path)?;
        if !entries.is_empty() {
            let bytes: Vec<u8> = entries.iter().flat_map(AbortedTransaction::to_bytes).collect();
            location.disk.open(&path, Access::Create)?.write_at(&mut [IoSlice::new(&bytes)], 0)?;
        }
        Ok(Self { entries })
    }

    pub(super) fn entries(&self) -> &[AbortedTransaction] {
        &self.entries
    }

    pub(super) fn push(
        &mut self,
        location: &LogLocation,
        base: Offset,
        aborted: AbortedTransaction,
    ) -> io::Result<()> {
        let last = self.entries.last().map(|last| last.last_offset);
        assert!(last.is_none_or(|last| last < aborted.last_offset), "markers are appended in order");
        let file = location.disk.open(&location.file(base, Suffix::TransactionIndex), Access::Create)?;
        let position = self.entries.len() * ENTRY_SIZE;
        file.write_at(&mut [IoSlice::new(&aborted.to_bytes())], position as u64)?;
        self.entries.push(aborted);
        Ok(())
    }

    /// Removes the transactions whose marker is at or after `offset`.
    pub(super) fn truncate_to(
        &mut self,
        location: &LogLocation,
        base: Offset,
        offset: Offset,
    ) -> io::Result<()> {
        let keep = self.entries.partition_point(|entry| entry.last_offset < offset);
        if keep == self.entries.len() {
            return Ok(());
        }
        self.entries.truncate(keep);
        let path = location.file(base, Suffix::TransactionIndex);
        if keep == 0 {
            return location.disk.remove_file(&path);
        }
        location.disk.open(&path, Access::Write)?.set_len((keep * ENTRY_SIZE) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::LogOptions;

    fn aborted(first: i64, last: i64) -> AbortedTransaction {
        AbortedTransaction {
            producer_id: ProducerId(7),
            first_offset: Offset(first),
            last_offset: Offset(last),
            last_stable_offset: Offset(last + 1),
        }
    }

    #[test]
    fn entries_have_kafkas_layout_and_survive_a_reload() {
        let dir = tempfile::tempdir().unwrap();
        let location = LogLocation::new(crate::disk::RealDisk::new(), dir.path(), &LogOptions::default());
        let mut index = TransactionIndex::load(&location, Offset(0)).unwrap().unwrap();
        index.push(&location, Offset(0), aborted(1, 5)).unwrap();
        index.push(&location, Offset(0), aborted(3, 9)).unwrap();
        let bytes = std::fs::read(dir.path().join("00000000000000000000.txnindex")).unwrap();
        assert_eq!(bytes.len(), 68);
        assert_eq!(bytes[..18], [0, 0, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 1]);
        let mut reloaded = TransactionIndex::load(&location, Offset(0)).unwrap().unwrap();
        assert_eq!(reloaded.entries(), [aborted(1, 5), aborted(3, 9)]);
        reloaded.truncate_to(&location, Offset(0), Offset(9)).unwrap();
        assert_eq!(TransactionIndex::load(&location, Offset(0)).unwrap().unwrap().entries(), [aborted(1, 5)]);
    }

    #[test]
    fn a_torn_or_unordered_file_is_rejected() {
        assert!(parse(&[0; 33], Offset(0)).is_none());
        assert!(parse(&[1; 34], Offset(0)).is_none());
        assert!(parse(&aborted(1, 5).to_bytes(), Offset(6)).is_none());
        let twice = [aborted(1, 5).to_bytes(), aborted(1, 5).to_bytes()].concat();
        assert!(parse(&twice, Offset(0)).is_none());
    }
}
