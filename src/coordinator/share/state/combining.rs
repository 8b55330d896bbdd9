//! Combines state batches. The result is sorted, has each offset once, and has no two neighbours that could be one. It
//! does not depend on the order in which batches arrive, so that a write may be repeated.

use crate::share::{DeliveryState, Progress, StateBatch};

/// Of two batches for one offset, the greater counts: as in Kafka by delivery count, then by state. Before both stands
/// that no record comes back from its end, since a leader may count from less than a late write says.
fn rank(batch: &StateBatch) -> (bool, bool, i16, DeliveryState) {
    (batch.state.is_finished(), batch.state == DeliveryState::Archiving, batch.delivery_count, batch.state)
}

/// Adds `changed` to the batches of `progress`, and drops what its start offset and its delay mark make needless.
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
    // With the neighbours that only touch it: they may become one with it.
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
