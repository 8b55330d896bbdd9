//! Serves the copier's reads from stored logs.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use klamm_record::BatchError;
use klamm_types::{Boxed, Offset, TargetFlags, TopicPartition};
use parking_lot::Mutex;

use super::log::{Batches, StoredLog};
use super::{READ_BYTES, StoredTopic, merged_groups};
use crate::{
    Bounds, CopyError, Cursor, Description, PartitionError, Read, ReadError, ReadLimits, Source,
    old_format_remedy,
};

/// Each has a file open. Without one, a read lists the partition's segments again.
const READERS_MAX: usize = 128;

pub struct DirectorySource {
    description: Description,
    logs: Arc<Logs>,
}

struct Logs {
    all: HashMap<TopicPartition, StoredLog>,
    readers: Mutex<HashMap<TopicPartition, Batches>>,
    is_damaged: AtomicBool,
}

impl DirectorySource {
    /// `topics` are sorted by name.
    pub fn new(cluster_id: Option<String>, time_ms: i64, topics: &[&StoredTopic]) -> Self {
        let description = Description {
            cluster_id,
            time_ms,
            topics: topics.iter().map(|stored| stored.topic.clone()).collect(),
            groups: merged_groups(topics.iter().flat_map(|stored| stored.groups.iter().cloned())),
            ..Description::default()
        };
        let all = topics.iter().flat_map(|stored| stored.partitions()).map(|(it, log)| (it, log.clone()));
        let logs = Logs { all: all.collect(), readers: Mutex::default(), is_damaged: AtomicBool::new(false) };
        Self { description, logs: Arc::new(logs) }
    }

    /// Whether a read has failed because of damage.
    pub fn is_damaged(&self) -> bool {
        self.logs.is_damaged.load(Ordering::Relaxed)
    }
}

impl Source for DirectorySource {
    fn describe(&self) -> Boxed<'_, Result<Description, CopyError>> {
        Box::pin(std::future::ready(Ok(self.description.clone())))
    }

    /// Its description cannot grow, so the caller asks [`StoredLog::is_overtaken`].
    fn cleanable_ends<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
    ) -> Boxed<'a, Vec<Result<i64, PartitionError>>> {
        Box::pin(std::future::ready(vec![Ok(0); partitions.len()]))
    }

    fn read<'a>(
        &'a self,
        _: i32,
        cursors: &'a [Cursor],
        limits: ReadLimits,
    ) -> Boxed<'a, Vec<Result<Read, PartitionError>>> {
        let logs = Arc::clone(&self.logs);
        let owned = cursors.to_vec();
        Box::pin(async move {
            let reads = tokio::task::spawn_blocking(move || logs.read_all(&owned, limits.bytes_max)).await;
            reads.unwrap_or_else(|error| {
                vec![Err(PartitionError::Permanent(error.to_string())); cursors.len()]
            })
        })
    }
}

impl Logs {
    fn read_all(&self, cursors: &[Cursor], bytes_max: usize) -> Vec<Result<Read, PartitionError>> {
        // Several partitions get a share, so that several of the target's leaders work at a time.
        let share = READ_BYTES.max(bytes_max / cursors.len().max(1));
        let mut room = bytes_max.max(1);
        let read = |cursor: &Cursor| {
            let log = self.all.get(&cursor.partition);
            let log =
                log.ok_or_else(|| PartitionError::Permanent("it is not in the directory".to_owned()))?;
            let read = self.read(cursor, log, share.min(room)).map_err(|error| {
                self.is_damaged.fetch_or(error.is_damage(), Ordering::Relaxed);
                let why = match error {
                    ReadError::Batch { source: BatchError::OldMagic { .. }, .. } => {
                        let dir = log.parts().find_map(|(reader, _)| reader.dir().parent());
                        let source = TargetFlags::default().with("-d", dir.unwrap_or(Path::new(".")));
                        format!(
                            "{error}; {}",
                            old_format_remedy(&cursor.partition.topic, &source, &TargetFlags::of_process())
                        )
                    }
                    _ => error.to_string(),
                };
                PartitionError::stop(why, error.is_damage())
            })?;
            if let Read::Batches { bytes, .. } = &read {
                room = room.saturating_sub(bytes.len());
            }
            Ok(read)
        };
        cursors.iter().map(read).collect()
    }

    fn read(&self, cursor: &Cursor, log: &StoredLog, bytes_max: usize) -> Result<Read, ReadError> {
        let bounds = Bounds { start: log.offsets.start.0, end: log.offsets.end.0 };
        if cursor.offset < bounds.start {
            return Ok(Read::Deleted { next: bounds.start });
        }
        if bytes_max == 0 || cursor.offset >= bounds.end {
            return Ok(Read::Batches { bytes: Bytes::new(), bounds });
        }
        let offset = Offset(cursor.offset);
        let kept = self.readers.lock().remove(&cursor.partition);
        let mut reader =
            kept.filter(|it| it.next_offset() == offset).unwrap_or_else(|| log.read_from(offset));
        let Some(bytes) = reader.next_chunk(bytes_max)? else {
            return Ok(Read::Hole { next: bounds.end, bounds });
        };
        let mut readers = self.readers.lock();
        if reader.next_offset() < log.offsets.end && readers.len() < READERS_MAX {
            readers.insert(cursor.partition.clone(), reader);
        }
        Ok(Read::Batches { bytes, bounds })
    }
}
