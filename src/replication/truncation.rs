//! Removes the records of a follower that its leader lacks, and first saves those that may have been committed.
//!
//! The follower's high watermark does not show all of those: it lags behind the leader's, and after a crash it comes from an old
//! checkpoint. So records are removed unsaved only if every election since they were written is known to have been clean.

use klamm_metadata::{ElectionHistory, ElectionSafety};
use klamm_storage::{Log, StorageError, describe_offsets};
use klamm_types::Offset;
use tracing::{error, warn};

/// Truncates a log that diverges from the leader's at `offset`.
pub fn truncate_to(
    log: &mut Log,
    offset: Offset,
    elections: ElectionHistory,
    now_ms: i64,
) -> Result<(), StorageError> {
    let from = log.truncation_offset(offset)?.max(log.local_log_start_offset());
    match elections_since_last_batch(log, elections) {
        _ if from < log.high_watermark() => save(log, from, Loss::Committed)?,
        ElectionSafety::Unclean => save(log, from, Loss::UncleanElection)?,
        ElectionSafety::Unknown => save(log, from, Loss::Possible)?,
        ElectionSafety::Clean => {}
    }
    log.truncate_to(offset, now_ms).map(drop)
}

/// Restarts a log that ends before the leader's `start`. The leader can no longer tell whether the two had diverged.
pub fn restart_at(
    log: &mut Log,
    start: Offset,
    elections: ElectionHistory,
    now_ms: i64,
) -> Result<(), StorageError> {
    match elections_since_last_batch(log, elections) {
        ElectionSafety::Unclean => save(log, log.local_log_start_offset(), Loss::UncleanElection)?,
        // This is usual after a long absence, and must not keep a whole log beyond its retention.
        ElectionSafety::Unknown => save(log, log.high_watermark(), Loss::Possible)?,
        ElectionSafety::Clean => {}
    }
    log.truncate_fully_and_start_at(start, now_ms)
}

/// Saves the records from `offset` on, before an unclean leader gives them up for the other ones in its tier.
pub fn save_replaced(log: &Log, offset: Offset) -> Result<(), StorageError> {
    save(log, offset.max(log.local_log_start_offset()), Loss::UncleanElection)
}

/// Earlier elections do not matter, because the log agreed with the leader that wrote this batch.
fn elections_since_last_batch(log: &Log, elections: ElectionHistory) -> ElectionSafety {
    elections.since(log.last_batch_epoch())
}

/// Why records are saved.
#[derive(Clone, Copy)]
enum Loss {
    Committed,
    UncleanElection,
    Possible,
}

fn save(log: &Log, from: Offset, loss: Loss) -> Result<(), StorageError> {
    let offsets = from..log.log_end_offset();
    if offsets.is_empty() {
        return Ok(());
    }
    log.save_from(from)?;
    let dir = log.dir().display();
    let offsets = describe_offsets(&offsets);
    let saved = format!(
        "{offsets} removed from the log, and saved in its .kept files, which 'klamm dump-segment' reads"
    );
    match loss {
        Loss::Committed => error!("{dir}: the leader lacks committed records: {saved}"),
        Loss::UncleanElection => error!("{dir}: the leader lacks records after an unclean election: {saved}"),
        Loss::Possible => warn!("{dir}: the leader lacks records that may have been committed: {saved}"),
    }
    Ok(())
}
