//! The names of a partition's files, and [`LogLocation`]: its disk, directory and index settings.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_types::Offset;

use super::disk::Disk;
use super::options::LogOptions;

/// Marks a file that will be removed after `file.delete.delay.ms`.
pub const DELETED_SUFFIX: &str = ".deleted";
/// Marks a segment that the cleaner was writing.
pub const CLEANED_SUFFIX: &str = ".cleaned";
/// Marks a complete cleaned segment, which replaces the segments that it covers.
pub const SWAP_SUFFIX: &str = ".swap";
/// An empty file in a partition directory. A repair has put batches into the log, and has yet to rebuild its other files.
pub const UNFINISHED_REPAIR_FILE: &str = "unfinished-repair";
/// Where the recovery of a log begins. Programs that do not know the file remove it, because of its ending.
pub const RECOVERY_SNAPSHOT_FILE: &str = "recovery-snapshot.deleted";
/// An empty file with the same ending: the markers of the log's transactions were synced before those ended.
pub const SYNCED_MARKERS_FILE: &str = "synced-markers.deleted";
/// Follows the offset of a replica's gap checkpoint, which has that ending for the same reason.
const GAP_CHECKPOINT_SUFFIX: &str = ".gaps.deleted";

/// What follows the 20 digits of a file name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Suffix {
    Log,
    OffsetIndex,
    TimeIndex,
    TransactionIndex,
    /// `.timerange`, which Kafka does not have: see [`crate::time_ranges`].
    TimeRanges,
    /// `.snapshot`: the producer state before that offset.
    Snapshot,
}

impl Suffix {
    pub const ALL: [Self; 6] = [
        Self::Log,
        Self::OffsetIndex,
        Self::TimeIndex,
        Self::TransactionIndex,
        Self::TimeRanges,
        Self::Snapshot,
    ];

    /// Includes the dot.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Log => ".log",
            Self::OffsetIndex => ".index",
            Self::TimeIndex => ".timeindex",
            Self::TransactionIndex => ".txnindex",
            Self::TimeRanges => ".timerange",
            Self::Snapshot => ".snapshot",
        }
    }
}

/// The name of a partition's file: 20 digits and a suffix.
pub fn file_name(offset: Offset, suffix: Suffix) -> String {
    format!("{:020}{}", offset.0, suffix.as_str())
}

/// The name of a cleaned file before it is renamed to [`file_name`].
pub fn swap_name(offset: Offset, suffix: Suffix) -> String {
    file_name(offset, suffix) + SWAP_SUFFIX
}

/// The inverse of [`file_name`]; `None` for any other name.
pub fn parse_file_name(name: &str) -> Option<(Offset, Suffix)> {
    let (digits, _) = name.split_at_checked(20)?;
    let suffix = Suffix::ALL.into_iter().find(|suffix| name[20..] == *suffix.as_str())?;
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some((Offset(digits.parse().ok()?), suffix))
}

/// The inverse of [`swap_name`].
pub(crate) fn parse_swap_name(name: &str) -> Option<(Offset, Suffix)> {
    name.strip_suffix(SWAP_SUFFIX).and_then(parse_file_name)
}

pub(crate) fn gap_checkpoint_name(offset: Offset) -> String {
    format!("{:020}{GAP_CHECKPOINT_SUFFIX}", offset.0)
}

/// The offset of a replica's gap checkpoint, if `name` is one.
pub fn parse_gap_checkpoint(name: &str) -> Option<Offset> {
    let offset = Offset(name.strip_suffix(GAP_CHECKPOINT_SUFFIX)?.parse().ok()?);
    (gap_checkpoint_name(offset) == name).then_some(offset)
}

#[derive(Clone)]
pub(super) struct LogLocation {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    /// Appended to every file name: empty, or the suffix of files that do not replace the originals yet.
    ending: &'static str,
    pub(super) index_interval_bytes: u64,
    pub(super) segment_index_bytes: u64,
}

const OVERLAY_INDEX_INTERVAL_BYTES: u64 = 1 << 20;

impl LogLocation {
    pub(super) fn new(disk: Arc<dyn Disk>, dir: &Path, options: &LogOptions) -> Self {
        // An overlay has to keep every index that recovery rebuilds.
        let interval_bytes_min = if disk.is_overlay() { OVERLAY_INDEX_INTERVAL_BYTES } else { 0 };
        Self {
            disk,
            dir: dir.to_owned(),
            ending: "",
            index_interval_bytes: options.index_interval_bytes.max(interval_bytes_min),
            segment_index_bytes: options.segment_index_bytes,
        }
    }

    pub(super) fn file(&self, offset: Offset, suffix: Suffix) -> PathBuf {
        let mut name = file_name(offset, suffix);
        name.push_str(self.ending);
        self.dir.join(name)
    }

    /// The location of the `.cleaned` files.
    pub(super) fn cleaned(&self) -> Self {
        Self { ending: CLEANED_SUFFIX, ..self.clone() }
    }

    /// The location of the `.swap` files.
    pub(super) fn swap(&self) -> Self {
        Self { ending: SWAP_SUFFIX, ..self.clone() }
    }

    /// The location of the `.tmp` files of an index rebuild.
    pub(super) fn unfinished(&self) -> Self {
        Self { ending: ".tmp", ..self.clone() }
    }

    pub(super) fn named(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }
}

impl fmt::Debug for LogLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.dir.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_twenty_digits() {
        assert_eq!(file_name(Offset(42), Suffix::TimeIndex), "00000000000000000042.timeindex");
        for suffix in Suffix::ALL {
            assert_eq!(
                parse_file_name(&file_name(Offset(i64::MAX), suffix)),
                Some((Offset(i64::MAX), suffix))
            );
        }
        for other in [
            "42.log",
            "00000000000000000042.log.deleted",
            "partition.metadata",
            "0000000000000000004x.log",
            "",
        ] {
            assert_eq!(parse_file_name(other), None, "{other}");
        }
        assert_eq!(parse_file_name("99999999999999999999.log"), None);
    }
}
