//! Warns of a record with a time in the future that keeps `retention.ms` from deleting expired ones.

use std::time::Duration;

use klamm_replication::Partition;
use klamm_types::FutureRecord;
use tracing::warn;

use crate::core::Core;

/// Between two warnings about one partition.
const WARNING_INTERVAL: Duration = Duration::from_secs(3_600);

/// `find` may read a segment, so it runs only if a warning is due.
pub(super) fn report(core: &Core, partition: &Partition, find: impl FnOnce() -> Option<FutureRecord>) {
    let key = (partition.topic_id(), partition.id().partition);
    let now = core.clock.elapsed();
    if !partition.is_leader() || core.retention_warnings.lock().get(&key).is_some_and(|due| now < *due) {
        return;
    }
    let Some(record) = find() else { return };
    let id = partition.id();
    warn!(
        "{id}: retention stops at {record}, so expired records stay. {}",
        record.way_out(id, &core.target_flags())
    );
    let mut warnings = core.retention_warnings.lock();
    warnings.retain(|_, due| now < *due);
    warnings.insert(key, now + WARNING_INTERVAL);
}
