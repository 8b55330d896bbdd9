//! Loads what a search by time will read into the page cache, without the log's lock.

use std::io;
use std::sync::Arc;

use klamm_types::Offset;

use super::Segment;
use crate::disk::{Access, DiskFile};
use crate::log_files::{LogLocation, Suffix};
use crate::offset_index::OffsetIndex;
use crate::scan::{LOOKUP_WINDOW, ScanError, Scanner};
use crate::time_index::TimeIndex;

/// A batch is read in pieces of this size.
const WARMING_BYTES: usize = 64 << 10;

/// The segments of a log at one moment. It does not borrow the log.
#[derive(Debug)]
pub struct ColdSearch {
    location: LogLocation,
    /// `None` in a search for the largest timestamp.
    timestamp_ms: Option<i64>,
    segments: Vec<Candidate>,
}

#[derive(Debug)]
struct Candidate {
    base: Offset,
    size: u64,
    /// `None` if it has not been read yet.
    largest_ms: Option<i64>,
    /// Where the search starts, if the indexes in memory tell.
    position: Option<u64>,
}

impl ColdSearch {
    pub(crate) fn new(location: &LogLocation, segments: &[Segment], timestamp_ms: Option<i64>) -> Self {
        let segments = segments.iter().filter(|segment| segment.size > 0).map(|segment| Candidate {
            base: segment.base,
            size: segment.size,
            largest_ms: segment.largest.get().map(|entry| entry.timestamp_ms),
            position: segment.position_in_memory(timestamp_ms.unwrap_or(i64::MAX)),
        });
        Self { location: location.clone(), timestamp_ms, segments: segments.collect() }
    }

    pub fn warm(&self) {
        let mut segments =
            self.segments.iter().filter_map(|segment| Some((segment, self.largest_ms(segment)?)));
        let found = match self.timestamp_ms {
            Some(timestamp_ms) => segments.find(|(_, largest_ms)| *largest_ms >= timestamp_ms),
            None => segments.max_by_key(|(_, largest_ms)| *largest_ms),
        };
        if let Some((segment, largest_ms)) = found {
            // The segment may have been truncated or deleted by now. The search under the lock reports real errors.
            let _ = self.search(segment, self.timestamp_ms.unwrap_or(largest_ms));
        }
    }

    fn open(&self, segment: &Candidate, suffix: Suffix) -> io::Result<Arc<dyn DiskFile>> {
        self.location.disk.open(&self.location.file(segment.base, suffix), Access::Read)
    }

    fn largest_ms(&self, segment: &Candidate) -> Option<i64> {
        segment.largest_ms.or_else(|| {
            let file = self.open(segment, Suffix::TimeIndex).ok()?;
            Some(TimeIndex::last_in(segment.base, &*file).ok()??.timestamp_ms)
        })
    }

    fn position(&self, segment: &Candidate, timestamp_ms: i64) -> io::Result<u64> {
        if let Some(position) = segment.position {
            return Ok(position);
        }
        // The rest of an active index is preallocated space.
        let entries_max = segment.size / self.location.index_interval_bytes.max(1) + 1;
        let relative =
            TimeIndex::lookup_in(&*self.open(segment, Suffix::TimeIndex)?, entries_max, timestamp_ms)?;
        OffsetIndex::lookup_in(&*self.open(segment, Suffix::OffsetIndex)?, entries_max, relative)
    }

    fn search(&self, segment: &Candidate, timestamp_ms: i64) -> Result<(), ScanError> {
        let position = self.position(segment, timestamp_ms)?;
        let file = self.open(segment, Suffix::Log)?;
        let mut scanner = Scanner::reading(&*file, position.min(segment.size), segment.size, LOOKUP_WINDOW);
        while let Some(batch) = scanner.next()? {
            if batch.max_timestamp_ms >= timestamp_ms {
                let mut piece = vec![0; WARMING_BYTES.min(batch.size as usize)];
                for position in (batch.position..batch.position + batch.size).step_by(WARMING_BYTES) {
                    file.read_at(&mut piece, position)?;
                }
                break;
            }
        }
        Ok(())
    }
}

impl Segment {
    fn position_in_memory(&self, timestamp_ms: i64) -> Option<u64> {
        let times = self.time_index.get().filter(|index| index.is_in_memory(timestamp_ms))?;
        let offset = times.lookup(timestamp_ms).ok()?;
        self.offset_index.get().filter(|index| index.is_in_memory(offset))?.lookup(offset).ok()
    }
}
