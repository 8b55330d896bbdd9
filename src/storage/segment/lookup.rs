//! Finds a record in a segment by timestamp.

use klamm_record::{BatchRef, DecompressionLimits, LegacyMessage, Scratch};
use klamm_types::{FutureRecord, LeaderEpoch, Offset};

use super::large_batch::{LargeBatchPermit, lock_for_decompression};
use super::{RollParams, Segment, TimestampOffset};
use crate::error::StorageError;
use crate::log_files::{LogLocation, Suffix};
use crate::scan::{LOOKUP_WINDOW, ScannedBatch};

impl Segment {
    /// The first record at or after `from` with a timestamp of at least `timestamp_ms`.
    pub(crate) fn find_timestamp(
        &self,
        location: &LogLocation,
        timestamp_ms: i64,
        from: Offset,
    ) -> Result<Option<TimestampOffset>, StorageError> {
        let time_path = location.file(self.base, Suffix::TimeIndex);
        let hint =
            self.time_index(location)?.lookup(timestamp_ms).map_err(StorageError::io("read", &time_path))?;
        let found = |record: &TimestampOffset| record.timestamp_ms >= timestamp_ms && record.offset >= from;
        self.find_record(location, hint.max(from), |batch| batch.max_timestamp_ms >= timestamp_ms, found)
    }

    /// The first record with the segment's largest timestamp.
    pub(crate) fn find_largest(
        &self,
        location: &LogLocation,
    ) -> Result<Option<TimestampOffset>, StorageError> {
        let largest = self.largest(location)?;
        let is_largest = |record: &TimestampOffset| record.timestamp_ms == largest.timestamp_ms;
        self.find_record(
            location,
            largest.offset,
            |batch| batch.max_timestamp_ms == largest.timestamp_ms,
            is_largest,
        )
    }

    /// The first record at or after `from` with a timestamp of at most `limit_ms`. A later batch that begins with a newer
    /// record is not decompressed.
    pub(crate) fn find_until(
        &self,
        location: &LogLocation,
        limit_ms: i64,
        from: Offset,
    ) -> Result<Option<TimestampOffset>, StorageError> {
        let may_hold = |batch: &ScannedBatch| {
            batch.base_offset <= from
                || batch.max_timestamp_ms <= limit_ms
                || batch.header.is_some_and(|header| header.base_timestamp_ms <= limit_ms)
        };
        let found = |record: &TimestampOffset| record.timestamp_ms <= limit_ms && record.offset >= from;
        self.find_record(location, from.max(self.base), may_hold, found)
    }

    /// The time from which `segment.ms` counts: that of the first batch. If that is in the future, the first time that is not
    /// takes its place, or the segment would never roll by age.
    pub(super) fn age_from_ms(
        &self,
        location: &LogLocation,
        params: &RollParams,
    ) -> Result<i64, StorageError> {
        let first_ms = self.first_timestamp_ms(location)?;
        let limit_ms = FutureRecord::limit_ms(params.now_ms);
        if first_ms <= limit_ms || params.max_timestamp_ms > limit_ms {
            return Ok(first_ms);
        }
        // Damage to earlier batches must not fail an append.
        let found = self.find_until(location, limit_ms, self.base).ok().flatten();
        let from_ms = found.map_or(params.max_timestamp_ms, |record| record.timestamp_ms);
        self.first_timestamp_ms.set(Some(from_ms));
        Ok(from_ms)
    }

    /// Searches the batches that satisfy `may_hold`, starting with the one that contains `from`.
    fn find_record(
        &self,
        location: &LogLocation,
        from: Offset,
        may_hold: impl Fn(&ScannedBatch) -> bool,
        matches: impl Fn(&TimestampOffset) -> bool,
    ) -> Result<Option<TimestampOffset>, StorageError> {
        if self.size == 0 {
            return Ok(None);
        }
        let path = location.file(self.base, Suffix::Log);
        let position = self.confirmed_position(location, from)?;
        let mut permit = LargeBatchPermit::default();
        let mut window = vec![0; LOOKUP_WINDOW];
        let mut scanner = self.scan(location, position, &mut window)?;
        while let Some(scanned) = scanner.next().map_err(|error| error.at(&path))? {
            if scanned.last_offset < from || !may_hold(&scanned) {
                continue;
            }
            permit.acquire_for(&scanned);
            let bytes = scanner.bytes(&scanned).map_err(StorageError::io("read", &path))?;
            let _decompressing = lock_for_decompression(&scanned);
            if let Some(found) = record_in(bytes, &scanned, &matches) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}

/// The first record with the largest timestamp, in a log whose batches still name `gone_ms`, the timestamp of an erased, trimmed
/// or compacted record. `first_at` finds the first record at or after a time.
pub fn newest_before(
    gone_ms: i64,
    first_at: impl Fn(i64) -> Result<Option<TimestampOffset>, StorageError>,
) -> Result<Option<TimestampOffset>, StorageError> {
    let mut newest = None;
    let (mut low_ms, mut high_ms) = (0, gone_ms);
    while low_ms <= high_ms && newest.is_none_or(|it: TimestampOffset| it.timestamp_ms < high_ms) {
        let middle_ms = low_ms.midpoint(high_ms);
        match first_at(middle_ms)? {
            Some(found) => (newest, low_ms) = (Some(found), found.timestamp_ms.saturating_add(1)),
            None => high_ms = middle_ms - 1,
        }
    }
    Ok(newest)
}

/// The first record of a batch that satisfies `matches`.
pub fn record_in(
    bytes: &[u8],
    scanned: &ScannedBatch,
    matches: &impl Fn(&TimestampOffset) -> bool,
) -> Option<TimestampOffset> {
    let Some(header) = scanned.header else {
        return message_in(bytes, matches);
    };
    let mut scratch = Scratch::new();
    let batch = BatchRef { header, bytes };
    let mut records = batch.records(&DecompressionLimits::default(), &mut scratch).ok()?;
    while let Some(Ok(record)) = records.next() {
        let found = TimestampOffset {
            timestamp_ms: record.timestamp_ms,
            offset: record.offset,
            leader_epoch: header.leader_epoch,
        };
        if matches(&found) {
            return Some(found);
        }
    }
    None
}

/// Like [`record_in`], for message formats 0 and 1.
fn message_in(bytes: &[u8], matches: &impl Fn(&TimestampOffset) -> bool) -> Option<TimestampOffset> {
    let mut found = None;
    let visit = |message: &LegacyMessage<'_>| {
        let candidate = TimestampOffset {
            timestamp_ms: message.timestamp_ms,
            offset: message.offset,
            leader_epoch: LeaderEpoch::UNKNOWN,
        };
        if found.is_none() && matches(&candidate) {
            found = Some(candidate);
        }
    };
    LegacyMessage::first(bytes)
        .ok()?
        .for_each(&DecompressionLimits::default(), &mut Scratch::new(), visit)
        .ok()?;
    found
}
