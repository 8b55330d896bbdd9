//! Finds a key's newest record.
//!
//! Within a partition that is the last one, and between partitions the time decides. All partitions are read backward
//! together. Once one has the key, the others are read only back to their first record that is as new.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_cli_base::render::LogRecord;

use crate::read::backward::Backward;
use crate::read::held::{Held, Order, PartitionId, id_of};
use crate::read::overtaking;
use crate::read::reader::Reader;
use crate::read::source::Span;

/// The number of offsets in the first round of reading backward.
const FIRST_OFFSETS: i64 = 64;

/// The key's last record in each partition that has one.
type LastRecords = BTreeMap<PartitionId, Held>;

/// Prints the newest record. If that is a tombstone, returns its location instead.
pub(super) fn print(spans: &[Span], reader: &mut Reader<'_>) -> anyhow::Result<Option<String>> {
    reader.source.skip_corrupt();
    let mut last = LastRecords::new();
    find_last(spans, reader, &mut last)?;
    let mut without_key = spans.to_vec();
    without_key.retain(|span| last.get(&id_of(&span.partition)).is_none_or(|held| held.oldest().is_none()));
    overtaking::read_on(reader, &without_key, |reader, later| find_last(later, reader, &mut last))?;
    // A newer record may be in what could not be read.
    if reader.notices.has_unread {
        return Ok(None);
    }
    let Some((_, held)) = newest(&mut last)? else { return Ok(None) };
    let tombstone = held.with_oldest(|LogRecord { topic, partition, record, .. }| {
        record.value.is_none().then(|| format!("at offset {} of {topic}-{partition}", record.offset))
    })?;
    if let Some(Some(location)) = tombstone {
        return Ok(Some(location));
    }
    reader.print_held(held, |_| true)?;
    Ok(None)
}

/// The record with the highest timestamp, and of equal ones that in the highest partition.
fn newest(last: &mut LastRecords) -> anyhow::Result<Option<(i64, &mut Held)>> {
    let mut candidates = Vec::new();
    for held in last.values_mut() {
        if let Some(timestamp_ms) = held.with_oldest(|found| found.record.timestamp_ms)? {
            candidates.push((timestamp_ms, held));
        }
    }
    Ok(candidates.into_iter().max_by_key(|(timestamp_ms, _)| *timestamp_ms))
}

/// Adds the key's last record in each span to `last`, unless it is older than one that is there.
fn find_last(spans: &[Span], reader: &mut Reader<'_>, last: &mut LastRecords) -> anyhow::Result<()> {
    let mut backward = Backward::for_last(spans, FIRST_OFFSETS);
    // A negative time would be one of the special values of a lookup.
    let mut since_ms = -1;
    while backward.read(reader, |reader, fetched| {
        let held = last.entry((Arc::clone(&fetched.topic), fetched.partition));
        reader.hold(fetched, held.or_insert_with(|| Held::new(Order::Merged, 1)))
    })? {
        backward.keep(|window| window.selected == 0 && !reader.notices.has_unread);
        if let Some((newest_ms, _)) = newest(last)?
            && newest_ms > since_ms
        {
            since_ms = newest_ms;
            // Without the lookup, the search only takes longer.
            if let Ok(floors) =
                reader.runtime.block_on(reader.source.offsets(&backward.partitions(), since_ms))
            {
                backward.stop_at(&floors);
            }
        }
        backward.step(|_, _| true);
    }
    Ok(())
}
