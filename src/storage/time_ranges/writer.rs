//! Writes time range indexes: for the batches that a leader appends, or for a whole segment.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use crc32c::{crc32c, crc32c_append};
use klamm_record::{BatchRef, DecompressionLimits, Scratch, check_records};
use klamm_types::Offset;

use super::{LogId, TimeRange, TimeRangeIndex, size_with};
use crate::disk::{Access, Disk, DiskFile, ReadFile};
use crate::log_files::{LogLocation, Suffix};
use crate::options::LogOptions;
use crate::scan::{SCAN_WINDOW, Scanner};
use crate::segment::Segment;

/// The most bytes that an entry of several batches covers, with the default `index.interval.bytes`.
const RANGE_BYTES: u64 = 256 << 10;
const INTERVALS_PER_RANGE: u64 = 64;
/// A smaller segment is read about as fast as an index.
pub const INDEXED_BYTES_MIN: u64 = RANGE_BYTES / 16;
/// The most that a writer reads, under the log's lock, to index what earlier writers have left.
const CATCH_UP_BYTES_MAX: u64 = 4 << 20;
/// A shorter pause between two batches is no reason for a new entry.
const JUMP_MS_MIN: u64 = 60_000;

/// The entries of one segment that are not in its index yet.
#[derive(Debug)]
pub(crate) struct PendingRanges {
    id: LogId,
    range_bytes: u64,
    entries: Vec<TimeRange>,
    /// Known after the first write.
    end: Option<FileEnd>,
}

#[derive(Debug, Clone, Copy, Default)]
struct FileEnd {
    size: u64,
    checksum: u32,
    /// The position in the segment after the last entry.
    covered: u64,
}

impl PendingRanges {
    pub(crate) fn new(id: LogId, location: &LogLocation) -> Self {
        let range_bytes = location.index_interval_bytes.saturating_mul(INTERVALS_PER_RANGE);
        Self { id, range_bytes: range_bytes.clamp(1 << 10, RANGE_BYTES), entries: Vec::new(), end: None }
    }

    pub(crate) fn add(&mut self, next: TimeRange) {
        match self.entries.last_mut() {
            Some(last) if continues(last, &next, self.range_bytes) => extend(last, next),
            _ => self.entries.push(next),
        }
    }

    /// Whether the entries are worth a write. A kill leaves no more than that without an index.
    pub(crate) fn is_due(&self, segment: &Segment) -> bool {
        self.entries.first().is_some_and(|first| segment.size - first.bytes.start >= 4 * self.range_bytes)
    }

    /// Indexes the segment up to its end. Unless it `is_complete`, a few bytes are left to the next writer, so that
    /// short commands do not add an entry each.
    pub(crate) fn write(
        &mut self,
        location: &LogLocation,
        segment: &Segment,
        is_complete: bool,
    ) -> io::Result<()> {
        let own = std::mem::take(&mut self.entries);
        if segment.size < self.range_bytes / 16 {
            return Ok(());
        }
        let log = segment.log_file(location).map_err(io::Error::other)?;
        let file = open_existing(location, segment.base)?;
        let end = match (&file, self.end.take()) {
            (None, _) if own.is_empty() => return Ok(()),
            (None, _) => FileEnd::default(),
            (Some(file), Some(end)) if file.len()? == end.size => end,
            (Some(file), _) => truncate_to_confirmed(&**file, &**log, segment.base, Some(self.id))?,
        };
        if !is_complete && segment.size.saturating_sub(end.covered) < self.range_bytes / 4 {
            return Ok(());
        }
        let mut covered = end.covered;
        for entry in own.into_iter().filter(|entry| entry.bytes.start >= end.covered) {
            self.catch_up(&**log, covered..entry.bytes.start);
            covered = entry.bytes.end;
            self.add(entry);
        }
        self.catch_up(&**log, covered..segment.size);
        self.append(location, segment.base, file, end)
    }

    fn catch_up(&mut self, log: &dyn ReadFile, bytes: Range<u64>) {
        if !bytes.is_empty() && bytes.end - bytes.start <= CATCH_UP_BYTES_MAX {
            self.add_stored(log, bytes);
        }
    }

    /// Damaged batches and the formats before Kafka 0.11 get no entry, so that every search reads them.
    fn add_stored(&mut self, log: &dyn ReadFile, bytes: Range<u64>) {
        let mut scanner = Scanner::reading(log, bytes.start, bytes.end, SCAN_WINDOW);
        let mut scratch = Scratch::new();
        while let Ok(Some(scanned)) = scanner.next() {
            if let Some(header) = scanned.header
                && scanner.check_crc(&scanned).is_ok()
                && let Ok(bytes) = scanner.bytes(&scanned)
                && let Ok(times_ms) =
                    check_records(&BatchRef { header, bytes }, &DecompressionLimits::default(), &mut scratch)
            {
                self.add(TimeRange::of_batch(scanned.position, &header, times_ms));
            }
        }
    }

    fn append(
        &mut self,
        location: &LogLocation,
        base: Offset,
        file: Option<Arc<dyn DiskFile>>,
        end: FileEnd,
    ) -> io::Result<()> {
        let entries = std::mem::take(&mut self.entries);
        let Some(last) = entries.last() else { return Ok(()) };
        let mut bytes = if end.size == 0 { self.id.header() } else { Vec::new() };
        let mut checksum = if end.size == 0 { crc32c(&bytes) } else { end.checksum };
        for entry in &entries {
            let start = bytes.len();
            entry.encode(base, &mut bytes)?;
            checksum = crc32c_append(checksum, &bytes[start..]);
            bytes.put_u32(checksum);
        }
        let file = match file {
            Some(file) => file,
            // A failed write would take the log directory offline.
            None if !location.disk.has_space(bytes.len() as u64, None) => {
                return Err(io::ErrorKind::StorageFull.into());
            }
            None => location.disk.open(&location.file(base, Suffix::TimeRanges), Access::Replace)?,
        };
        file.write_at(&mut [IoSlice::new(&bytes)], end.size)?;
        self.end = Some(FileEnd { size: end.size + bytes.len() as u64, checksum, covered: last.bytes.end });
        Ok(())
    }
}

/// Whether `next` belongs in the entry `last`. An entry across a jump in time, as between two imported files, would be read by
/// every search for the time between.
fn continues(last: &TimeRange, next: &TimeRange, range_bytes: u64) -> bool {
    if last.bytes.end != next.bytes.start || last.offsets.end > next.offsets.start {
        return false;
    }
    let size = next.bytes.end - last.bytes.start;
    let jumps = last.timestamps_ms.as_ref().zip(next.timestamps_ms.as_ref()).is_some_and(|(one, other)| {
        let apart_ms = one.start().abs_diff(*one.end()).saturating_add(other.start().abs_diff(*other.end()));
        let together_ms = one.start().min(other.start()).abs_diff(*one.end().max(other.end()));
        together_ms > apart_ms.saturating_mul(2).max(JUMP_MS_MIN)
    });
    size <= if jumps { range_bytes / 8 } else { range_bytes }
}

fn extend(last: &mut TimeRange, next: TimeRange) {
    let timestamps_ms = match (last.timestamps_ms.take(), next.timestamps_ms) {
        (Some(one), Some(other)) => Some(*one.start().min(other.start())..=*one.end().max(other.end())),
        (one, other) => one.or(other),
    };
    *last = TimeRange {
        offsets: last.offsets.start..next.offsets.end,
        bytes: last.bytes.start..next.bytes.end,
        timestamps_ms,
        ..next
    };
}

fn open_existing(location: &LogLocation, base: Offset) -> io::Result<Option<Arc<dyn DiskFile>>> {
    match location.disk.open(&location.file(base, Suffix::TimeRanges), Access::Write) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// A new entry would confirm the stale ones before it.
fn truncate_to_confirmed(
    file: &dyn DiskFile,
    log: &dyn ReadFile,
    base: Offset,
    id: Option<LogId>,
) -> io::Result<FileEnd> {
    let index = TimeRangeIndex::read(file, base)?.confirmed_by(log, id);
    let size = size_with(index.entries.len());
    if index.has_unused_bytes {
        file.set_len(size as u64)?;
    }
    Ok(index.entries.last().map_or_else(FileEnd::default, |last| FileEnd {
        size: size as u64,
        checksum: (&index.bytes[size - size_of::<u32>()..]).get_u32(),
        covered: last.bytes.end,
    }))
}

/// Removes the entries for the batches that a truncation or a crash has taken from a segment.
pub(crate) fn discard_stale(location: &LogLocation, segment: &Segment) {
    if let Ok(Some(file)) = open_existing(location, segment.base)
        && let Ok(log) = segment.log_file(location)
    {
        // Readers do not use such entries anyway.
        let _ = truncate_to_confirmed(&*file, &**log, segment.base, None);
    }
}

/// Replaces the index of a segment that no broker has open. Returns whether it has any entry.
pub fn rebuild(disk: &Arc<dyn Disk>, dir: &Path, base: Offset, id: LogId) -> io::Result<bool> {
    let location = LogLocation::new(Arc::clone(disk), dir, &LogOptions::default());
    let log = disk.open(&location.file(base, Suffix::Log), Access::Read)?;
    let mut pending = PendingRanges::new(id, &location);
    pending.add_stored(&*log, 0..log.len()?);
    disk.remove_file(&location.file(base, Suffix::TimeRanges))?;
    pending.append(&location, base, None, FileEnd::default())?;
    Ok(pending.end.is_some())
}
