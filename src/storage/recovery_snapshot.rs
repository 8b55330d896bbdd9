//! The recovery snapshot of a log: a synced position in a segment, and the state that recovery would have built on reaching it.
//!
//! ```text
//! | crc u32: CRC-32C of what follows | version i16 = 1 | base offset i64 | next offset i64
//! | latest leader epoch i32 | largest timestamp i64 | its offset i64 | 4 × ( length u64 | crc u32 ) | producers |
//! ```
//! The four pairs describe the `.log`, `.index`, `.timeindex` and `.txnindex` up to that position. The CRC of the `.log` covers
//! only its last 4 KiB. `producers` has the format of a producer snapshot, with an entry for each recent batch.
//!
//! The file is overwritten in place and never synced: every version of it stays true until the log is truncated, and a torn one is
//! ignored. Apache Kafka and klamm 0.5.0 remove it when they open the log, like every `.deleted` file.

use std::io::{self, IoSlice};
use std::ops::Range;

use bytes::{Buf as _, BufMut as _};
use klamm_types::{LeaderEpoch, Offset};

use crate::disk::{Access, read_small};
use crate::error::StorageError;
use crate::log_files::{LogLocation, RECOVERY_SNAPSHOT_FILE, Suffix};
use crate::time_index::TimeEntry;

const VERSION: i16 = 1;
const CRC_SIZE: usize = 4;
const LOG_TAIL_BYTES: u64 = 4 << 10;
const READ_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug)]
pub(crate) struct RecoverySnapshot {
    pub(crate) base: Offset,
    pub(crate) next_offset: Offset,
    /// The leader epoch checkpoint must still reach this one, because no batch before the snapshot can mend it.
    pub(crate) latest_epoch: LeaderEpoch,
    pub(crate) largest: TimeEntry,
    pub(crate) lengths: Lengths,
    pub(crate) producers: Vec<u8>,
}

/// The bytes of a segment's files.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Lengths {
    pub(crate) log: u64,
    pub(crate) offset_index: u64,
    pub(crate) time_index: u64,
    pub(crate) transaction_index: u64,
}

impl Lengths {
    /// The parts of the files that have a CRC.
    fn checked_ranges(&self) -> [(Suffix, Range<u64>); 4] {
        [
            (Suffix::Log, self.log.saturating_sub(LOG_TAIL_BYTES)..self.log),
            (Suffix::OffsetIndex, 0..self.offset_index),
            (Suffix::TimeIndex, 0..self.time_index),
            (Suffix::TransactionIndex, 0..self.transaction_index),
        ]
    }
}

impl RecoverySnapshot {
    /// The content of the file. Reads the segment's files.
    pub(crate) fn render(&self, location: &LogLocation) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; CRC_SIZE];
        bytes.put_i16(VERSION);
        bytes.put_i64(self.base.0);
        bytes.put_i64(self.next_offset.0);
        bytes.put_i32(self.latest_epoch.0);
        bytes.put_i64(self.largest.timestamp_ms);
        bytes.put_i64(self.largest.offset.0);
        for (suffix, range) in self.lengths.checked_ranges() {
            bytes.put_u64(range.end);
            bytes.put_u32(self.crc_of(location, suffix, range)?);
        }
        bytes.put_slice(&self.producers);
        let crc = crc32c::crc32c(&bytes[CRC_SIZE..]);
        bytes[..CRC_SIZE].copy_from_slice(&crc.to_be_bytes());
        Ok(bytes)
    }

    pub(crate) fn write(location: &LogLocation, rendered: &[u8]) -> io::Result<()> {
        let file = location.disk.open(&location.named(RECOVERY_SNAPSHOT_FILE), Access::Create)?;
        file.write_at(&mut [IoSlice::new(rendered)], 0)?;
        if file.len()? > rendered.len() as u64 {
            file.set_len(rendered.len() as u64)?;
        }
        Ok(())
    }

    /// Durably removes the file.
    pub(crate) fn remove(location: &LogLocation) -> Result<(), StorageError> {
        let path = location.named(RECOVERY_SNAPSHOT_FILE);
        location.disk.remove_file(&path).map_err(StorageError::io("remove", &path))?;
        location.disk.sync_dir(&location.dir).map_err(StorageError::io("sync", &location.dir))
    }

    fn crc_of(&self, location: &LogLocation, suffix: Suffix, range: Range<u64>) -> io::Result<u32> {
        let mut crc = 0;
        if range.is_empty() {
            return Ok(crc);
        }
        let file = location.disk.open(&location.file(self.base, suffix), Access::Read)?;
        let mut buffer = Vec::new();
        for position in range.clone().step_by(READ_BYTES_MAX as usize) {
            buffer.resize((range.end - position).min(READ_BYTES_MAX) as usize, 0);
            if file.read_at(&mut buffer, position)? < buffer.len() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            crc = crc32c::crc32c_append(crc, &buffer);
        }
        Ok(crc)
    }
}

/// An intact file, which has not been compared with its segment yet.
pub(crate) struct StoredSnapshot {
    snapshot: RecoverySnapshot,
    crcs: [u32; 4],
}

impl StoredSnapshot {
    /// `None` if the file is unreadable, torn or of another version.
    pub(crate) fn read(location: &LogLocation) -> Option<Self> {
        let bytes = read_small(&*location.disk, &location.named(RECOVERY_SNAPSHOT_FILE)).ok()??;
        let mut rest = &bytes[..];
        if rest.try_get_u32().ok()? != crc32c::crc32c(rest) || rest.try_get_i16().ok()? != VERSION {
            return None;
        }
        let base = Offset(rest.try_get_i64().ok()?);
        let next_offset = Offset(rest.try_get_i64().ok()?);
        let latest_epoch = LeaderEpoch(rest.try_get_i32().ok()?);
        let timestamp_ms = rest.try_get_i64().ok()?;
        let largest = TimeEntry { timestamp_ms, offset: Offset(rest.try_get_i64().ok()?) };
        let mut ends = [0; 4];
        let mut crcs = [0; 4];
        for (end, crc) in ends.iter_mut().zip(&mut crcs) {
            *end = rest.try_get_u64().ok()?;
            *crc = rest.try_get_u32().ok()?;
        }
        let [log, offset_index, time_index, transaction_index] = ends;
        let lengths = Lengths { log, offset_index, time_index, transaction_index };
        let snapshot =
            RecoverySnapshot { base, next_offset, latest_epoch, largest, lengths, producers: rest.to_vec() };
        Some(Self { snapshot, crcs })
    }

    pub(crate) fn snapshot(&self) -> &RecoverySnapshot {
        &self.snapshot
    }

    /// The snapshot, if the files of its segment still begin as it says.
    pub(crate) fn confirm(self, location: &LogLocation) -> Option<RecoverySnapshot> {
        for ((suffix, range), crc) in self.snapshot.lengths.checked_ranges().into_iter().zip(self.crcs) {
            if self.snapshot.crc_of(location, suffix, range).ok()? != crc {
                return None;
            }
        }
        Some(self.snapshot)
    }
}
