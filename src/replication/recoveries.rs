//! Summarizes the recovery after an unclean shutdown, in one log line per log directory.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use klamm_storage::Recovered;
use klamm_types::TopicPartition;
use tracing::info;

use crate::absent_logs::log_emptied;
use klamm_types::{ByteSize, plural};

/// The totals of one log directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Recovery {
    logs: u64,
    segments: u64,
    bytes_checked: u64,
    bytes_truncated: u64,
    segments_dropped: u64,
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { logs, segments, bytes_checked, bytes_truncated, segments_dropped } = *self;
        write!(
            f,
            "{} in {} of {} checked",
            ByteSize(bytes_checked),
            plural(segments, "segment"),
            plural(logs, "log")
        )?;
        if bytes_truncated == 0 && segments_dropped == 0 {
            return write!(f, ", nothing truncated");
        }
        if bytes_truncated > 0 {
            write!(f, ", {} truncated", plural(bytes_truncated, "byte"))?;
        }
        if segments_dropped > 0 {
            write!(f, ", {} cut off", plural(segments_dropped, "segment"))?;
        }
        Ok(())
    }
}

#[derive(Debug, Default)]
pub(super) struct Recoveries(BTreeMap<PathBuf, Recovery>);

impl Recoveries {
    pub(super) fn note(&mut self, directory: &Path, recovered: &Recovered) {
        let sum = self.0.entry(directory.to_owned()).or_default();
        sum.logs += 1;
        sum.segments += recovered.segments_checked as u64;
        sum.bytes_checked += recovered.bytes_checked;
        sum.bytes_truncated += recovered.bytes_truncated;
        sum.segments_dropped += recovered.segments_dropped as u64;
    }

    pub(super) fn by_directory(self) -> impl Iterator<Item = (PathBuf, Recovery)> {
        self.0.into_iter()
    }
}

/// Reports what opening a log has changed.
pub(crate) fn log_recovery(id: &TopicPartition, recovered: &Recovered) {
    if recovered.had_no_segment {
        log_emptied(id);
    }
    if let Some(error) = &recovered.error {
        info!(partition = %id, bytes = recovered.bytes_truncated, segments = recovered.segments_dropped, "recovered; truncated after the last valid batch: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_reports_checked_and_truncated_bytes() {
        let mut all = Recoveries::default();
        let one = Recovered { segments_checked: 1, bytes_checked: 2 << 20, ..Recovered::default() };
        all.note(Path::new("/a"), &one);
        all.note(Path::new("/b"), &one);
        all.note(
            Path::new("/b"),
            &Recovered { segments_checked: 1, bytes_truncated: 1, ..Recovered::default() },
        );
        let lines: Vec<String> = all.by_directory().map(|(_, sum)| sum.to_string()).collect();
        assert_eq!(
            lines,
            [
                "2MiB in 1 segment of 1 log checked, nothing truncated",
                "2MiB in 2 segments of 2 logs checked, 1 byte truncated"
            ]
        );
    }
}
