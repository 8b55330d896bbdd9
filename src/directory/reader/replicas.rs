//! What one replica's files cannot tell: where the committed records of its partition end.

use std::ops::Range;

use klamm_log_reader::LogReader;
use klamm_storage::checkpoint::HIGH_WATERMARK_FILE;
use klamm_types::{Offset, TopicPartition, suggest};

use super::Directory;
use crate::findings::{Finding, Severity};

impl Directory {
    /// The offsets of a replica that are not known to be committed, if it has any.
    pub(crate) fn uncommitted(&self, partition: &TopicPartition, log: &LogReader) -> Option<Range<Offset>> {
        if !self.ends_at_high_watermark(partition) {
            return None;
        }
        Some(self.end_offset(partition, log).ok()?..log.log_end_offset().ok()?).filter(|it| !it.is_empty())
    }

    /// Reports the replicas whose partitions may have committed records after their ends here.
    pub fn report_unknown_ends(&self, partitions: &[TopicPartition]) {
        for partition in partitions {
            if let Ok(Some(log)) = self.log(partition)
                && let Some(finding) = self.unknown_end(partition, &log)
            {
                self.report(finding);
            }
        }
    }

    /// A broker checkpoints its high watermarks every few seconds, so the last records of a replica may well be committed.
    pub(super) fn unknown_end(&self, partition: &TopicPartition, log: &LogReader) -> Option<Finding> {
        // A copy reports what it leaves out.
        if self.copy.is_some() || self.findings.is_following() {
            return None;
        }
        if let Some(lost) = self.lost_high_watermark(partition, log) {
            return Some(lost);
        }
        let text = if let Some(Range { start, end }) = self.uncommitted(partition, log) {
            format!(
                "{partition}: offsets {start} to {} are beyond the checkpointed high watermark, and are left out; a \
                 broker, with -b, knows whether they are committed",
                end.previous()
            )
        } else if self.is_falling_behind(partition) {
            format!(
                "this replica of {partition} is not in sync, and may lack records; read from a broker with -b"
            )
        } else {
            return None;
        };
        Some(Finding::new(Severity::Failure, text))
    }

    /// Whether a running node's replica is out of sync. A stopped node has left every ISR, and shows the time of its stop.
    pub(crate) fn is_falling_behind(&self, partition: &TopicPartition) -> bool {
        self.is_out_of_sync(partition) && self.reader.is_in_use().unwrap_or(true)
    }

    /// A clean stop checkpoints every high watermark. Without one, no record of a replica is known to be committed.
    pub(super) fn lost_high_watermark(&self, partition: &TopicPartition, log: &LogReader) -> Option<Finding> {
        if self.high_watermarks.contains_key(partition) {
            return None;
        }
        let Range { start, end } = self.uncommitted(partition, log)?;
        if !self.reader.is_clean().ok()? {
            return None;
        }
        let text = format!(
            "{}: no high watermark for {partition}, so offsets {start} to {} are not known to be committed \
             and are skipped. Read from a broker with -b, or read the files with {}",
            self.reader_of(partition).path().join(HIGH_WATERMARK_FILE).display(),
            end.previous(),
            suggest!("dump-segment {}", self.path_of(partition).display()).without_target()
        );
        Some(Finding::new(Severity::Damage, text))
    }
}
