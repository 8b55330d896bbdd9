//! `.klamm_cleanshutdown`: what the broker of a command leaves beside `.kafka_cleanshutdown`, so that the next command can
//! continue where it stopped, and open only the logs that it uses.
//!
//! ```text
//! VERSION BROKER_EPOCH NEXT_PRODUCER_ID PRODUCER_IDS_END IDLE_UNTIL_MS FILES_CHECKSUM
//! TOPIC PARTITION DUE_MS SETTINGS_CHECKSUM FILES_CHECKSUM PRODUCER_ID IS_NEEDED_AT_START
//! …
//! CRC
//! ```
//!
//! The file is never synced, because without it a command only starts as `serve` does. Every release ignores the forms of the
//! others. Its removal is synced before anything else is written, which marks the remaining producer ids as used. Other programs
//! leave it in place, but register the broker with a new epoch.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::str::FromStr;

use crc32c::{crc32c, crc32c_append};
use klamm_config::TopicConfig;
use klamm_types::{METADATA_TOPIC, Order as _, TopicName, TopicPartition};

use crate::checkpoint::{
    CLEAN_SHUTDOWN_FILE, META_PROPERTIES_FILE, RECOVERY_POINT_FILE, TOPIC_DEFAULTS_FILE, parse_clean_shutdown,
};
use crate::disk::{Access, Disk, read_small};
use crate::error::StorageError;
use crate::log::Log;
use crate::log_files::{Suffix, parse_file_name};
use crate::offset_checkpoints::Checkpoint;
use crate::options::CompactionRules;
use crate::partition_dir::PartitionDir;

pub const LAST_COMMAND_FILE: &str = ".klamm_cleanshutdown";
const VERSION: u32 = 1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastCommand {
    pub broker_epoch: i64,
    /// What is left of its block. No id from its start on has been given out.
    pub producer_ids: Range<i64>,
    /// Before this time, no retention or compaction is due, and no transaction is open. 0 promises nothing.
    pub idle_until_ms: i64,
    /// The logs that were closed in order. Empty if the directory has changed since.
    pub logs: BTreeMap<TopicPartition, LogSummary>,
}

/// What a command must know of a log that it does not open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogSummary {
    /// Before this time, neither retention nor compaction has work in it.
    pub due_ms: i64,
    /// Of the settings for which that holds.
    settings_checksum: u32,
    /// Of its closed files; `None` until the summary is stored.
    files_checksum: Option<u32>,
    /// The lowest of its producer ids that the node may yet give out. A copy of another cluster's log has such ids.
    pub producer_id: Option<i64>,
    /// It has an open transaction, or records that a coordinator replays.
    is_needed_at_start: bool,
}

impl LogSummary {
    /// `next_producer_id` is the lowest id that has not been given out.
    pub fn of(
        log: &Log,
        settings: &TopicConfig,
        next_producer_id: i64,
        now_ms: i64,
    ) -> Result<Self, StorageError> {
        let has_open_transaction = log.last_stable_offset() < log.log_end_offset();
        let is_replayed =
            log.partition().topic.is_internal() && log.log_start_offset() < log.log_end_offset();
        let mut due_ms = if has_open_transaction { 0 } else { log.retention_due_ms(now_ms)? };
        if settings.cleanup_policy.compact {
            due_ms = due_ms.min(log.compaction_due_ms(&CompactionRules::from(settings), now_ms)?);
        }
        let producer_ids = log.active_producers().map(|producer| producer.producer_id.0);
        Ok(Self {
            due_ms,
            settings_checksum: settings_checksum(settings),
            files_checksum: None,
            producer_id: producer_ids.filter(|id| *id >= next_producer_id).min(),
            is_needed_at_start: has_open_transaction || is_replayed,
        })
    }

    /// Whether retention or compaction may have work in the log, under these settings.
    pub fn is_due(&self, settings: &TopicConfig, now_ms: i64) -> bool {
        now_ms >= self.due_ms || settings_checksum(settings) != self.settings_checksum
    }
}

impl LastCommand {
    /// `None` unless the last process that held `dir` was a command, and stopped cleanly.
    pub fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Self>> {
        let Some(bytes) = read_small(disk, &dir.join(LAST_COMMAND_FILE))? else { return Ok(None) };
        let Some((mut last, checksum)) = Self::parse(&bytes) else { return Ok(None) };
        let mark = read_small(disk, &dir.join(CLEAN_SHUTDOWN_FILE))?;
        if mark.map(|mark| parse_clean_shutdown(&mark)) != Some(last.broker_epoch) {
            return Ok(None);
        }
        if directory_checksum(disk, dir).ok() != Some(checksum) {
            last.idle_until_ms = 0;
            last.logs.clear();
        }
        Ok(Some(last))
    }

    /// Makes the next command open every log. For a program that holds the lock, and changes a log without a broker.
    pub(crate) fn withdraw(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let path = dir.join(LAST_COMMAND_FILE);
        if disk.stat(&path)?.is_none() {
            return Ok(());
        }
        disk.remove_file(&path)?;
        disk.sync_dir(dir)
    }

    /// The summary of a log that a start need neither check nor open.
    pub fn deferrable(&self, partition: &TopicPartition) -> Option<&LogSummary> {
        self.logs.get(partition).filter(|log| !log.is_needed_at_start)
    }

    /// Whether a broker that started on `dir` now for a user of `topics` would have nothing to do or to report.
    pub fn is_idle(&self, disk: &dyn Disk, dir: &Path, topics: &[&str], now_ms: i64) -> bool {
        let is_unchanged = |(id, log): (&TopicPartition, &LogSummary)| {
            let is_opened = log.is_needed_at_start || topics.contains(&id.topic.as_str());
            !is_opened || folder_checksum(disk, &dir.join(id.to_string())).ok() == log.files_checksum
        };
        now_ms < self.idle_until_ms && self.logs.iter().all(is_unchanged)
    }

    /// The logs must be closed, and the checkpoints in place.
    pub(crate) fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        // What cannot be read is reported by the next start, which then opens every log.
        let Ok((last, checksum)) = self.with_checksums(disk, dir) else { return Ok(()) };
        let file = disk.open(&dir.join(LAST_COMMAND_FILE), Access::Replace)?;
        file.write_at(&mut [IoSlice::new(last.render(checksum).as_bytes())], 0)
    }

    fn with_checksums(&self, disk: &dyn Disk, dir: &Path) -> io::Result<(Self, u32)> {
        let mut last = self.clone();
        for (id, log) in last.logs.iter_mut().filter(|(_, log)| log.files_checksum.is_none()) {
            log.files_checksum = Some(folder_checksum(disk, &dir.join(id.to_string()))?);
        }
        Ok((last, directory_checksum(disk, dir)?))
    }

    /// Also returns the [`directory_checksum`] for which the file holds.
    fn parse(bytes: &[u8]) -> Option<(Self, u32)> {
        let (text, crc) = str::from_utf8(bytes).ok()?.strip_suffix('\n')?.rsplit_once('\n')?;
        if crc != crc32c(text.as_bytes()).to_string() {
            return None;
        }
        let mut lines = text.lines().map(|line| line.split(' '));
        let first = &mut lines.next()?;
        if field::<u32>(first)? != VERSION {
            return None;
        }
        let broker_epoch = field(first)?;
        let producer_ids = field(first)?..field(first)?;
        let idle_until_ms = field(first)?;
        let logs = lines.map(|mut fields| parse_log(&mut fields)).collect::<Option<_>>()?;
        Some((Self { broker_epoch, producer_ids, idle_until_ms, logs }, field(first)?))
    }

    fn render(&self, checksum: u32) -> String {
        let Self { broker_epoch, producer_ids: Range { start, end }, idle_until_ms, logs } = self;
        let mut text = format!("{VERSION} {broker_epoch} {start} {end} {idle_until_ms} {checksum}");
        for (id, log) in logs {
            let _ = write!(
                text,
                "\n{} {} {} {} {} {} {}",
                id.topic,
                id.partition,
                log.due_ms,
                log.settings_checksum,
                log.files_checksum.unwrap_or_default(),
                log.producer_id.unwrap_or(-1),
                log.is_needed_at_start
            );
        }
        format!("{text}\n{}\n", crc32c(text.as_bytes()))
    }
}

fn parse_log<'a>(fields: &mut impl Iterator<Item = &'a str>) -> Option<(TopicPartition, LogSummary)> {
    let id = TopicPartition::new(TopicName::new(fields.next()?).ok()?, field(fields)?);
    let log = LogSummary {
        due_ms: field(fields)?,
        settings_checksum: field(fields)?,
        files_checksum: Some(field(fields)?),
        producer_id: Some(field::<i64>(fields)?).filter(|id| *id >= 0),
        is_needed_at_start: field(fields)?,
    };
    Some((id, log))
}

fn field<T: FromStr>(fields: &mut dyn Iterator<Item = &str>) -> Option<T> {
    fields.next()?.parse().ok()
}

/// Covers every setting that decides when retention or compaction is due.
fn settings_checksum(settings: &TopicConfig) -> u32 {
    let values = [
        u64::from(settings.cleanup_policy.delete),
        u64::from(settings.cleanup_policy.compact),
        settings.tier.tiering as u64,
        settings.retention_ms.unwrap_or(-1).cast_unsigned(),
        settings.retention_bytes.unwrap_or(u64::MAX),
        settings.min_compaction_lag_ms.cast_unsigned(),
        settings.max_compaction_lag_ms.cast_unsigned(),
        settings.min_cleanable_dirty_ratio.to_bits(),
    ];
    crc32c(values.map(u64::to_be_bytes).as_flattened())
}

/// Changes if a file that a start of `dir` looks at is added or removed, or if a segment or the directory's settings are modified.
/// Without a word from the last command, that is the files of every log.
pub fn files_checksum(disk: &dyn Disk, dir: &Path) -> io::Result<u32> {
    let mut checksum = directory_checksum(disk, dir)?;
    let last = LastCommand::read(disk, dir)?;
    for name in folder_names(disk, dir)? {
        let folder = dir.join(name);
        let summary = PartitionDir::parse(&folder).and_then(|it| last.as_ref()?.deferrable(&it.partition));
        if summary.is_none() {
            checksum = crc32c_append(checksum, &folder_checksum(disk, &folder)?.to_be_bytes());
        }
    }
    Ok(checksum)
}

/// Covers the directory's settings, its checkpoints, the metadata log, and the names of the other folders.
fn directory_checksum(disk: &dyn Disk, dir: &Path) -> io::Result<u32> {
    let mut checksum = folder_checksum(disk, &dir.join(format!("{METADATA_TOPIC}-0")))?;
    for name in Checkpoint::ALL.map(Checkpoint::file_name) {
        checksum = append_state(checksum, disk, &dir.join(name))?;
    }
    for name in [META_PROPERTIES_FILE, TOPIC_DEFAULTS_FILE] {
        checksum = append_state(checksum, disk, &dir.join(name))?;
    }
    // On some file systems, the times of two commands are the same.
    let log_ends = read_small(disk, &dir.join(RECOVERY_POINT_FILE))?.unwrap_or_default();
    checksum = crc32c_append(checksum, &log_ends);
    Ok(crc32c_append(checksum, folder_names(disk, dir)?.join("/").as_bytes()))
}

/// Those that are named like a partition, in order.
fn folder_names(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    let mut entries = disk.list(dir)?;
    entries.retain(|it| it.is_dir && PartitionDir::parse(Path::new(&it.name)).is_some());
    let mut names = Vec::from_iter(entries.into_iter().map(|it| it.name));
    names.order();
    Ok(names)
}

/// Covers the names of a log's files, and the size and time of its segments.
fn folder_checksum(disk: &dyn Disk, folder: &Path) -> io::Result<u32> {
    let mut names = Vec::from_iter(disk.list(folder)?.into_iter().map(|it| it.name));
    names.order();
    let mut checksum = crc32c(names.join("/").as_bytes());
    for name in names.iter().filter(|name| matches!(parse_file_name(name), Some((_, Suffix::Log)))) {
        checksum = append_state(checksum, disk, &folder.join(name))?;
    }
    Ok(checksum)
}

fn append_state(checksum: u32, disk: &dyn Disk, file: &Path) -> io::Result<u32> {
    let (len, modified_ms) = disk.stat(file)?.map_or((0, 0), |it| (it.len, it.modified_ms));
    Ok(crc32c_append(checksum, [len.to_be_bytes(), modified_ms.to_be_bytes()].as_flattened()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_or_changed_file_is_ignored() {
        let log = LogSummary {
            due_ms: i64::MAX,
            settings_checksum: 3,
            files_checksum: Some(4),
            producer_id: None,
            is_needed_at_start: false,
        };
        let other = LogSummary { due_ms: 0, producer_id: Some(2_500), is_needed_at_start: true, ..log };
        let ids = ["a-0", "b-1-2"].map(|name| TopicPartition::from_dir_name(name).unwrap());
        let logs = ids.into_iter().zip([log, other]).collect();
        let last = LastCommand { broker_epoch: 27, producer_ids: 2_001..3_000, idle_until_ms: 5, logs };
        let bytes = last.render(7).into_bytes();
        assert_eq!(LastCommand::parse(&bytes), Some((last, 7)));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!([&bytes[..at], &changed].map(LastCommand::parse), [None, None], "{at}");
        }
    }
}
