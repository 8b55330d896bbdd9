//! The note about a record with a time in the future, at which retention will stop.

use std::sync::Arc;

use klamm_log_reader::{CleanupPolicy, LogReader};
use klamm_storage::Disk;
use klamm_types::{Clock as _, FutureRecord, SystemClock, TargetFlags};
use klamm_verify::{Finding, KnownMetadata, LogOutcome, Remedy, Severity};

/// `None` unless records with earlier times follow it, in a topic that can be trimmed.
pub(super) fn note(disk: &Arc<dyn Disk>, log: &LogOutcome, known: Option<&KnownMetadata>) -> Option<Finding> {
    let limit_ms = FutureRecord::limit_ms(SystemClock::new().now_ms());
    let partition = log.partition.as_ref()?;
    if log.counts.max_timestamp_ms <= limit_ms || log.situation.policy() != CleanupPolicy::Delete {
        return None;
    }
    let reader = LogReader::in_dir(Arc::clone(disk), &log.dir).starting_at(log.start);
    // Damage has its own findings.
    let first = reader.offset_for_timestamp(limit_ms + 1).ok()??;
    let next = reader.first_record_until(limit_ms, first.offset).ok()??;
    let record =
        FutureRecord { offset: first.offset, timestamp_ms: first.timestamp_ms, end_offset: next.offset };
    let target = if known?.brokers.len() > 1 {
        TargetFlags::default().with("-b", "HOST:9092")
    } else {
        TargetFlags::default().with("-d", log.dir.parent()?)
    };
    let what = format!("deletion by age stops at {record}. {}", record.way_out(partition, &target));
    Some(Finding::damage(&*log.dir, what, Remedy::Nothing).with_severity(Severity::Note))
}
