//! Tells the lines that a log has lost to damage from those that were deleted on purpose, which must not be sent again.

use std::ops::Range;

use klamm_record::{BatchHeader, batches};
use klamm_storage::gaps::is_filler;
use klamm_types::TopicPartition;

use crate::read::gaps::is_loss;
use crate::read::source::Source;

/// Why a log has no batch with records at an offset between its start and its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Gap {
    /// Recovery, a repair or a restore has left an empty batch there, or right after it.
    Lost,
    /// Compaction may have caused it too, perhaps under an earlier cleanup policy.
    Unexplained,
}

/// `None` if the record's batch is there, or if retention, trimming or compaction explains its absence. The log ends at `end`.
pub(super) async fn at(
    source: &Source,
    partition: &TopicPartition,
    offset: i64,
    end: i64,
) -> anyhow::Result<Option<Gap>> {
    let headers = first_headers(source, partition, offset..end).await?;
    let Some(next) = headers.first() else { return Ok(None) };
    if next.base_offset.0 <= offset && !is_filler(next) {
        return Ok(None);
    }
    // Compaction removes a line only for a later record.
    let is_last = headers.iter().all(|header| header.is_control() || is_filler(header))
        && headers.last().is_some_and(|last| last.next_offset().0 >= end);
    if is_last && is_filler(next) {
        return Ok(Some(Gap::Lost));
    }
    let is_compacted = !is_loss(source, partition, &(offset..offset + 1), true).await;
    Ok(match (is_filler(next), is_compacted) {
        (true, false) => Some(Gap::Lost),
        (true, true) | (false, false) => Some(Gap::Unexplained),
        (false, true) => None,
    })
}

/// Whether records at `offsets` were erased or trimmed, or cannot be read. The log ends at `end`.
pub(super) async fn has_deleted(
    source: &Source,
    partition: &TopicPartition,
    offsets: Range<i64>,
    end: i64,
) -> anyhow::Result<bool> {
    let mut next = offsets.start;
    while next < offsets.end.min(end) {
        let headers = first_headers(source, partition, next..end).await?;
        let Some(last) = headers.last() else { return Ok(true) };
        if headers.iter().any(|header| header.is_erased() && header.base_offset.0 < offsets.end) {
            return Ok(true);
        }
        next = last.next_offset().0;
    }
    Ok(false)
}

async fn first_headers(
    source: &Source,
    partition: &TopicPartition,
    offsets: Range<i64>,
) -> anyhow::Result<Vec<BatchHeader>> {
    if offsets.is_empty() {
        return Ok(Vec::new());
    }
    let bytes = source.first_batches_in(partition, offsets.clone()).await?.unwrap_or_default();
    let headers = batches(&bytes).map_while(Result::ok).map(|batch| batch.header);
    Ok(headers.filter(|header| header.next_offset().0 > offsets.start).collect())
}
