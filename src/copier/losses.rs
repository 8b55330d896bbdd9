//! Finds the records that a backup has lost to damage. `verify --repair` leaves empty batches in their place, so the log
//! looks intact afterward.

use std::collections::BTreeSet;
use std::ops::Range;

use klamm_log_reader::LogReader;
use klamm_log_reader::backup::Topic;
use klamm_record::{BATCH_HEADER_SIZE, batches};
use klamm_storage::gaps::is_filler;
use klamm_storage::{DamageKind, Disk, StorageError};
use klamm_types::{Collect as _, Offset, Order as _, TopicPartition};

use crate::{Context as _, CopyError};

const READ_BYTES: usize = 1 << 20;
/// A segment that a repair has added has one empty batch for each leader epoch, and nothing else.
const FILLED_SEGMENT_BYTES_MAX: u64 = 64 * BATCH_HEADER_SIZE as u64;

/// The lost parts of `offsets`, in order. The gaps of `topic` and the source's own empty batches are no losses.
pub fn find(
    disk: &dyn Disk,
    reader: &LogReader,
    offsets: &Range<Offset>,
    topic: &Topic,
    partition: i32,
) -> Result<Vec<Range<i64>>, CopyError> {
    let mut lost = repaired(disk, reader, offsets, topic)?;
    // A repair covers adjacent damaged batches with one empty batch.
    for gap in topic.gaps.iter().chain(&topic.empty_at_source).filter(|gap| gap.partition == partition) {
        let around = |it: &Range<i64>| [it.start..it.end.min(gap.start), it.start.max(gap.end)..it.end];
        lost = lost.iter().flat_map(around).filter(|it| !it.is_empty()).collect();
    }
    let noted = topic
        .losses
        .iter()
        .filter(|gap| gap.partition == partition && gap.start < offsets.end.0 && offsets.start.0 < gap.end);
    lost.extend(noted.map(|gap| gap.start..gap.end));
    lost.order_by_key(|it| it.start);
    lost.dedup();
    Ok(lost)
}

/// The empty batches in the segments that a repair may have touched: those beside a `.kept` file, and tiny ones.
fn repaired(
    disk: &dyn Disk,
    reader: &LogReader,
    offsets: &Range<Offset>,
    topic: &Topic,
) -> Result<Vec<Range<i64>>, CopyError> {
    let entries = disk.list(reader.dir()).cannot("read", reader.dir())?;
    let kept = entries.iter().filter(|entry| entry.name.rsplit('.').next() == Some("kept"));
    let kept: BTreeSet<i64> =
        kept.filter_map(|entry| entry.name.split('.').next()?.parse().ok()).collect_set();
    // The copier also covers the end of a compacted log with an empty batch.
    let is_compacted = topic.has_unread_settings || topic.is_compacted() || topic.was_compacted;
    if is_compacted && kept.is_empty() {
        return Ok(Vec::new());
    }
    let segments = reader.segments()?;
    let mut lost = Vec::new();
    for (at, segment) in segments.iter().enumerate() {
        let is_tiny = segment.bytes <= FILLED_SEGMENT_BYTES_MAX;
        let is_filled = is_tiny && segment.bytes.is_multiple_of(BATCH_HEADER_SIZE as u64);
        if is_filled || kept.contains(&segment.base.0) {
            let end = segments.get(at + 1).map_or(offsets.end, |next| next.base.min(offsets.end));
            lost.extend(fillers(reader, segment.base.max(offsets.start)..end)?);
        }
    }
    Ok(lost)
}

/// Damage that is not repaired yet ends the search. It is reported by whatever reads the records.
fn fillers(reader: &LogReader, offsets: Range<Offset>) -> Result<Vec<Range<i64>>, StorageError> {
    let mut cursor = reader.cursor(offsets.start);
    let mut found = Vec::new();
    while cursor.next_offset() < offsets.end {
        match cursor.read(READ_BYTES, offsets.end) {
            Ok(Some(bytes)) => {
                let headers = batches(&bytes).map_while(Result::ok).map(|batch| batch.header);
                found.extend(headers.filter(is_filler).map(|it| it.base_offset.0..it.next_offset().0));
            }
            Err(StorageError::Damaged(damage)) if damage.kind == DamageKind::Possible => {}
            Ok(None) | Err(StorageError::Damaged(_)) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

pub fn describe(partition: &TopicPartition, lost: &Range<i64>) -> String {
    format!(
        "offsets {} to {} of {partition} were lost to damage, and a repair has left them empty",
        lost.start,
        lost.end - 1
    )
}
