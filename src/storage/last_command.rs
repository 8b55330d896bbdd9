//! `.klamm_cleanshutdown`: what the broker of a command leaves beside `.kafka_cleanshutdown`, so that the next command can
//! continue where it stopped.
//!
//! The file is never synced, because without it a command only starts as `serve` does. Its removal is synced before anything
//! else is written, which marks the remaining producer ids as used. Other programs leave it in place, but register the broker
//! with a new epoch.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;

use klamm_types::Order as _;
use serde_json::{Value, json};

use crate::checkpoint::{
    CLEAN_SHUTDOWN_FILE, META_PROPERTIES_FILE, TOPIC_DEFAULTS_FILE, parse_clean_shutdown,
};
use crate::disk::{Access, Disk, read_small};
use crate::log_files::{Suffix, parse_file_name};
use crate::partition_dir::PartitionDir;

pub const LAST_COMMAND_FILE: &str = ".klamm_cleanshutdown";
const VERSION: i64 = 0;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastCommand {
    pub broker_epoch: i64,
    /// What is left of its block.
    pub producer_ids: Range<i64>,
    /// Before this time, no retention or compaction is due, and no transaction is open. 0 promises nothing.
    pub idle_until_ms: i64,
    /// The [`files_checksum`] for which that holds.
    pub files_checksum: u32,
}

/// Changes if a file that a start looks at is added or removed, or if a segment or the directory's settings are modified.
pub fn files_checksum(disk: &dyn Disk, dir: &Path) -> io::Result<u32> {
    let mut files = [META_PROPERTIES_FILE, TOPIC_DEFAULTS_FILE].map(|name| (name.to_owned(), true)).to_vec();
    for log in
        disk.list(dir)?.iter().filter(|it| it.is_dir && PartitionDir::parse(Path::new(&it.name)).is_some())
    {
        for entry in disk.list(&dir.join(&log.name))? {
            let is_segment = matches!(parse_file_name(&entry.name), Some((_, Suffix::Log)));
            files.push((format!("{}/{}", log.name, entry.name), is_segment));
        }
    }
    files.order();
    files.iter().try_fold(0, |checksum, (name, with_state)| {
        let stat = if *with_state { disk.stat(&dir.join(name))? } else { None };
        let (len, modified_ms) = stat.map_or((0, 0), |it| (it.len, it.modified_ms));
        Ok(crc32c::crc32c_append(checksum, format!("{name} {len} {modified_ms}\n").as_bytes()))
    })
}

impl LastCommand {
    /// `None` unless the last process that held `dir` was a command, and stopped cleanly.
    pub fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Self>> {
        let Some(bytes) = read_small(disk, &dir.join(LAST_COMMAND_FILE))? else { return Ok(None) };
        let mark = read_small(disk, &dir.join(CLEAN_SHUTDOWN_FILE))?;
        let clean_epoch = mark.map(|mark| parse_clean_shutdown(&mark));
        Ok(Self::parse(&bytes).filter(|last| Some(last.broker_epoch) == clean_epoch))
    }

    /// Whether a broker that started on `dir` now would have nothing to do or to report.
    pub fn is_idle(&self, disk: &dyn Disk, dir: &Path, now_ms: i64) -> bool {
        now_ms < self.idle_until_ms && files_checksum(disk, dir).is_ok_and(|it| it == self.files_checksum)
    }

    pub(crate) fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let file = disk.open(&dir.join(LAST_COMMAND_FILE), Access::Replace)?;
        file.write_at(&mut [IoSlice::new(self.render().as_bytes())], 0)
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let json: Value = serde_json::from_slice(bytes).ok()?;
        let number = |name| json.get(name)?.as_i64();
        let last = Self {
            broker_epoch: number("brokerEpoch")?,
            producer_ids: number("nextProducerId")?..number("producerIdsEnd")?,
            idle_until_ms: number("idleUntilMs")?,
            files_checksum: number("filesChecksum")?.try_into().ok()?,
        };
        (last.render().as_bytes() == bytes).then_some(last)
    }

    fn render(&self) -> String {
        let mut json = json!({
            "version": VERSION,
            "brokerEpoch": self.broker_epoch,
            "nextProducerId": self.producer_ids.start,
            "producerIdsEnd": self.producer_ids.end,
            "idleUntilMs": self.idle_until_ms,
            "filesChecksum": self.files_checksum,
        });
        json["crc"] = crc32c::crc32c(json.to_string().as_bytes()).into();
        json.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_or_changed_file_is_ignored() {
        let last =
            LastCommand { broker_epoch: 27, producer_ids: 2_001..3_000, idle_until_ms: 5, files_checksum: 7 };
        let bytes = last.render().into_bytes();
        assert_eq!(LastCommand::parse(&bytes), Some(last));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!([&bytes[..at], &changed].map(LastCommand::parse), [None, None], "{at}");
        }
    }
}
