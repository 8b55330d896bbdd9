//! Builds the two indexes of a segment in memory, from its batches in order.

use klamm_record::NO_TIMESTAMP;
use klamm_types::Offset;

use super::offset_index::OffsetEntry;
use super::scan::ScannedBatch;
use super::time_index::TimeEntry;

#[derive(Debug)]
pub struct IndexBuilder {
    base: Offset,
    interval_bytes: u64,
    bytes: u64,
    last_entry_position: u64,
    largest: TimeEntry,
    last_entry_ms: i64,
    offsets: Vec<u8>,
    times: Vec<u8>,
}

impl IndexBuilder {
    pub fn new(base: Offset, interval_bytes: u64) -> Self {
        Self {
            base,
            interval_bytes,
            bytes: 0,
            last_entry_position: 0,
            largest: TimeEntry { timestamp_ms: NO_TIMESTAMP, offset: base },
            last_entry_ms: NO_TIMESTAMP,
            offsets: Vec::new(),
            times: Vec::new(),
        }
    }

    /// Fails if the batch is too far from the base offset, or the segment is too large.
    pub fn add(&mut self, batch: &ScannedBatch) -> std::io::Result<()> {
        if batch.max_timestamp_ms > self.largest.timestamp_ms {
            self.largest = TimeEntry { timestamp_ms: batch.max_timestamp_ms, offset: batch.last_offset };
        }
        if self.bytes - self.last_entry_position > self.interval_bytes {
            self.offsets
                .extend(OffsetEntry { offset: batch.last_offset, position: self.bytes }.to_bytes(self.base)?);
            self.add_time_entry()?;
            self.last_entry_position = self.bytes;
        }
        self.bytes += batch.size;
        Ok(())
    }

    fn add_time_entry(&mut self) -> std::io::Result<()> {
        if self.largest.timestamp_ms > self.last_entry_ms {
            self.times.extend(self.largest.to_bytes(self.base)?);
            self.last_entry_ms = self.largest.timestamp_ms;
        }
        Ok(())
    }

    pub fn max_timestamp_ms(&self) -> i64 {
        self.largest.timestamp_ms
    }

    /// The offset index and the time index of the sealed segment.
    pub fn finish(mut self) -> std::io::Result<[Vec<u8>; 2]> {
        self.add_time_entry()?;
        Ok([self.offsets, self.times])
    }
}
