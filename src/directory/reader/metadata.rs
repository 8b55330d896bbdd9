//! Loads the metadata image from a directory's metadata log.

use std::path::Path;

use anyhow::Context as _;
use klamm_log_reader::LogReader;
use klamm_metadata::snapshot::{SnapshotId, SnapshotName};
use klamm_metadata::{Image, Replay};
use klamm_record::Batch;
use klamm_storage::Disk;
use klamm_storage::disk::read_small;
use klamm_types::Offset;

const METADATA_READ_BYTES: usize = 1 << 20;

/// Replays the latest snapshot and the log after it. Retries, because a running broker may replace the snapshot that
/// was just listed.
pub fn read_image(disk: &dyn Disk, log: &LogReader) -> anyhow::Result<Image> {
    const ATTEMPTS: usize = 3;
    let mut attempt = 1;
    loop {
        let read = read_replay(disk, log);
        match read {
            Err(_) if attempt < ATTEMPTS => attempt += 1,
            read => return Ok(read?.finish()),
        }
    }
}

fn read_replay(disk: &dyn Disk, log: &LogReader) -> anyhow::Result<Replay> {
    let partition_dir = log.dir().display().to_string();
    let mut replay = Replay::default();
    if let Some(id) = latest_snapshot(disk, log.dir())? {
        let path = log.dir().join(id.file_name());
        let named = || path.display().to_string();
        let bytes = read_small(disk, &path).with_context(named)?.with_context(named)?;
        replay.load_snapshot(id, bytes.into()).with_context(named)?;
    }
    let mut cursor = log.cursor(replay.end_offset());
    while let Some(mut bytes) = cursor.read(METADATA_READ_BYTES, Offset(i64::MAX))? {
        while !bytes.is_empty() {
            let batch = Batch::first(&bytes).with_context(|| partition_dir.clone())?;
            bytes = bytes.slice(batch.bytes.len()..);
            replay.take(&batch).with_context(|| partition_dir.clone())?;
        }
    }
    Ok(replay)
}

fn latest_snapshot(disk: &dyn Disk, partition_dir: &Path) -> anyhow::Result<Option<SnapshotId>> {
    let entries = disk.list(partition_dir).with_context(|| partition_dir.display().to_string())?;
    let whole = entries.iter().filter_map(|entry| match SnapshotName::parse(&entry.name)? {
        SnapshotName::Whole(id) => Some(id),
        SnapshotName::Part(_) | SnapshotName::Deleted(_) => None,
    });
    Ok(whole.max())
}
