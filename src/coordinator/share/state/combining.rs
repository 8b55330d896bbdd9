//! Merges state batches. The result is sorted, has no overlaps, and joins adjacent equal batches. It does not depend on
//! the order of arrival, so a write can be retried.

use crate::share::{DeliveryState, Progress, StateBatch};

/// Of two batches for one offset the greater wins: by delivery count, then by state, as in Kafka. A finished or
/// archiving state ranks above both, because a leader may count from a lower delivery count than a delayed write has.
fn rank(batch: &StateBatch) -> (bool, bool, i16, DeliveryState) {
    (batch.state.is_finished(), batch.state == DeliveryState::Archiving, batch.delivery_count, batch.state)
}

/// Merges `changed` into `progress`, and drops the batches that its start offset and delay mark make redundant.
pub(super) fn combine(progress: &mut Progress, changed: &[StateBatch]) {
    let start = progress.start_offset;
    for batch in changed.iter().filter(|batch| batch.last >= start) {
        insert(&mut progress.batches, *batch);
    }
    let finished_from = progress.delay.map_or(start, |mark| mark.scanned_to.max(start));
    progress.batches.retain_mut(|batch| {
        batch.first = batch.first.max(if batch.state.is_finished() { finished_from } else { start });
        batch.first <= batch.last
    });
}

fn insert(batches: &mut Vec<StateBatch>, new: StateBatch) {
    // Includes adjacent batches, which may merge with the new one.
    let from = batches.partition_point(|old| old.last < new.first - 1);
    let to = batches.partition_point(|old| old.first <= new.last + 1);
    let mut pieces: Vec<StateBatch> = Vec::new();
    let mut add = |like: &StateBatch, first: i64, last: i64| match pieces.last_mut() {
        _ if first > last => {}
        Some(before) if rank(before) == rank(like) => before.last = last,
        _ => pieces.push(StateBatch { first, last, ..*like }),
    };
    let mut next = new.first;
    for old in &batches[from..to] {
        let greater = if rank(old) > rank(&new) { old } else { &new };
        add(old, old.first, new.first - 1);
        add(&new, next, old.first - 1);
        add(greater, old.first.max(new.first), old.last.min(new.last));
        add(old, new.last + 1, old.last);
        next = old.last + 1;
    }
    add(&new, next, new.last);
    batches.splice(from..to, pieces);
}
