//! Classifies the files of a log directory by name.

use klamm_storage::checkpoint::{
    CLEAN_SHUTDOWN_FILE, CLEANER_OFFSET_FILE, HIGH_WATERMARK_FILE, JOURNAL_FILES, LEADER_EPOCH_FILE,
    LOCK_FILE, LOG_START_OFFSET_FILE, META_PROPERTIES_FILE, PARTITION_METADATA_FILE, RECOVERY_POINT_FILE,
    SOCKET_FILE,
};
use klamm_storage::kept::KEPT_SUFFIX;
use klamm_storage::last_command::LAST_COMMAND_FILE;
use klamm_storage::log_files::{
    CLEANED_SUFFIX, DELETED_SUFFIX, RECOVERY_SNAPSHOT_FILE, SYNCED_MARKERS_FILE, parse_gap_checkpoint,
};
use klamm_types::Offset;

/// The digits before a suffix.
const OFFSET_DIGITS: usize = 20;
/// The digits of the epoch in a metadata snapshot's name.
const EPOCH_DIGITS: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    /// `.log` with this base offset.
    Log(Offset),
    OffsetIndex(Offset),
    TimeIndex(Offset),
    TransactionIndex(Offset),
    TimeRanges(Offset),
    /// `.snapshot`: the producer state before this offset.
    ProducerSnapshot(Offset),
    /// `.checkpoint`: a metadata snapshot with this end offset and epoch.
    MetadataSnapshot(Offset, i32),
    /// `bootstrap.checkpoint`: the initial records of the metadata log.
    Bootstrap,
    LeaderEpochs,
    /// One of the four offset checkpoints of a log directory.
    Offsets,
    PartitionMetadata,
    MetaProperties,
    QuorumState,
    CleanShutdown,
    /// One of the two files of a log directory's journal.
    Journal,
    /// `.lock`: always empty.
    Lock,
}

impl Content {
    /// `None` if no broker writes a file of this name.
    pub fn of(name: &str) -> Option<Self> {
        Some(match name {
            "bootstrap.checkpoint" => Self::Bootstrap,
            "quorum-state" => Self::QuorumState,
            LEADER_EPOCH_FILE => Self::LeaderEpochs,
            RECOVERY_POINT_FILE | HIGH_WATERMARK_FILE | LOG_START_OFFSET_FILE | CLEANER_OFFSET_FILE => {
                Self::Offsets
            }
            PARTITION_METADATA_FILE => Self::PartitionMetadata,
            META_PROPERTIES_FILE => Self::MetaProperties,
            CLEAN_SHUTDOWN_FILE => Self::CleanShutdown,
            LOCK_FILE => Self::Lock,
            _ if JOURNAL_FILES.contains(&name) => Self::Journal,
            _ => return Self::of_numbered(name),
        })
    }

    /// Like [`Content::of`], for a name with an added prefix or suffixes: `old-….log`, `….log.bak`, `….index.2.kept`.
    pub fn of_renamed(name: &str) -> Option<Self> {
        let mut digits = name.as_bytes().windows(OFFSET_DIGITS);
        let name = &name[digits.position(|run| run.iter().all(u8::is_ascii_digit)).unwrap_or(0)..];
        let ends = name.rmatch_indices(['.', '~']).map(|(at, _)| at);
        std::iter::once(name.len()).chain(ends).find_map(|end| Self::of(&name[..end]))
    }

    /// Whether a broker or a repair renamed the file to exclude it from the log.
    pub fn is_set_aside(name: &str) -> bool {
        [DELETED_SUFFIX, CLEANED_SUFFIX, KEPT_SUFFIX].iter().any(|suffix| name.ends_with(suffix))
    }

    /// Whether this is the socket that a running klamm creates in its log directory, and a killed one leaves behind.
    pub fn is_socket(name: &str) -> bool {
        name.starts_with(SOCKET_FILE)
    }

    /// Whether this is a file that klamm keeps in a log directory for its next start, and that has no records.
    pub fn is_for_next_start(name: &str) -> bool {
        [
            klamm_storage::checkpoint::TOPIC_DEFAULTS_FILE,
            klamm_storage::checkpoint::SECURED_BY_FILE,
            LAST_COMMAND_FILE,
            RECOVERY_SNAPSHOT_FILE,
            SYNCED_MARKERS_FILE,
        ]
        .contains(&name)
            || parse_gap_checkpoint(name).is_some()
    }

    fn of_numbered(name: &str) -> Option<Self> {
        let (stem, suffix) = name.split_once('.')?;
        if let Some((offset, epoch)) = stem.split_once('-') {
            let epoch = number(epoch, EPOCH_DIGITS)?;
            return (suffix == "checkpoint").then_some(Self::MetadataSnapshot(
                Offset(number(offset, OFFSET_DIGITS)?),
                epoch.try_into().ok()?,
            ));
        }
        let offset = Offset(number(stem, OFFSET_DIGITS)?);
        Some(match suffix {
            "log" => Self::Log(offset),
            "index" => Self::OffsetIndex(offset),
            "timeindex" => Self::TimeIndex(offset),
            "txnindex" => Self::TransactionIndex(offset),
            "timerange" => Self::TimeRanges(offset),
            "snapshot" => Self::ProducerSnapshot(offset),
            _ => return None,
        })
    }

    /// Orders a partition's files segment by segment, then the rest.
    pub fn sort_key(self) -> (bool, Offset, Self) {
        match self {
            Self::Log(offset)
            | Self::OffsetIndex(offset)
            | Self::TimeIndex(offset)
            | Self::TransactionIndex(offset)
            | Self::TimeRanges(offset)
            | Self::ProducerSnapshot(offset) => (false, offset, self),
            _ => (true, Offset::ZERO, self),
        }
    }

    pub fn holds_batches(self) -> bool {
        matches!(self, Self::Log(_) | Self::MetadataSnapshot(..) | Self::Bootstrap)
    }
}

/// Parses a zero-padded number of at least `digits` digits.
fn number(text: &str, digits: usize) -> Option<i64> {
    let is_number = text.len() >= digits && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_classified_by_name() {
        let cases = [
            ("00000000000000000042.log", Some(Content::Log(Offset(42)))),
            ("00000000000000000042.timeindex", Some(Content::TimeIndex(Offset(42)))),
            ("00000000000000000089-0000000001.checkpoint", Some(Content::MetadataSnapshot(Offset(89), 1))),
            ("bootstrap.checkpoint", Some(Content::Bootstrap)),
            ("replication-offset-checkpoint", Some(Content::Offsets)),
            (".lock", Some(Content::Lock)),
            ("00000000000000000042.log.deleted", None),
            ("42.log", None),
            ("00000000000000000042", None),
            ("99999999999999999999.log", None),
            ("00000000000000000089-1.checkpoint", None),
            ("notes.txt", None),
        ];
        for (name, expected) in cases {
            assert_eq!(Content::of(name), expected, "{name}");
        }
    }

    #[test]
    fn files_sort_segment_by_segment() {
        let mut names = ["leader-epoch-checkpoint", "00000000000000000010.log", "00000000000000000010.index"]
            .map(|name| Content::of(name).unwrap());
        names.sort_by_key(|content| content.sort_key());
        assert_eq!(
            names,
            [Content::Log(Offset(10)), Content::OffsetIndex(Offset(10)), Content::LeaderEpochs]
        );
    }
}
