//! Reads the batches of a partition in order, from its leader or from its files.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use klamm_cli_base::exit::in_one_line;
use klamm_client::{ClientError, Cluster, EmptyFetch, EmptyFetches, up_convert};
use klamm_directory::Directory;
use klamm_log_reader::{LogCursor, LogReader};
use klamm_protocol::ErrorCode;
use klamm_record::{Batch, BatchError};
use klamm_storage::StorageError;
use klamm_types::Offset;

use crate::verify::against::side::Store;
use crate::verify::comparison::PartitionRef;
use crate::verify::comparison::read::Checked;

/// A broker returns the first batch whole even if it is larger.
const READ_BYTES: i32 = 1 << 20;
/// The pause before an empty response is asked for again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) const DELETED_MEANWHILE: &str = "the offset was deleted during the comparison; run it again";

/// Why a partition cannot be read further.
#[derive(Debug)]
pub(super) enum Unread {
    /// The stored bytes are corrupt, or offsets are missing between them.
    Damaged(String),
    Failed(String),
}

pub(super) struct Reader {
    source: Source,
    /// The offset after the last batch that was returned.
    pub(super) position: i64,
}

enum Source {
    Leader(Cluster, PartitionRef),
    Files(Box<LogCursor>),
}

impl Reader {
    pub(super) fn open(store: &Store, partition: &PartitionRef, position: i64) -> Result<Self, Unread> {
        let source = match store {
            Store::Cluster(cluster) => Source::Leader(cluster.clone(), partition.clone()),
            Store::Directory(directory) => {
                Source::Files(Box::new(Self::files(directory, partition)?.cursor(Offset(position))))
            }
        };
        Ok(Self { source, position })
    }

    pub(super) fn files(directory: &Directory, partition: &PartitionRef) -> Result<LogReader, Unread> {
        let log = directory.log(&partition.partition).map_err(|error| Unread::Failed(in_one_line(&error)))?;
        log.ok_or_else(|| Unread::Failed(directory.absence(&partition.partition).to_string()))
    }

    /// The next batches that begin before `end`. Empty if there are no more.
    pub(super) async fn next(&mut self, end: i64) -> Result<VecDeque<Checked>, Unread> {
        let mut batches = VecDeque::new();
        if self.position >= end {
            return Ok(batches);
        }
        let stored = match &mut self.source {
            Source::Leader(cluster, partition) => from_leader(cluster, partition, self.position, end).await?,
            Source::Files(cursor) => from_files(cursor, self.position, end)?,
        };
        let damaged = |error: BatchError| Unread::Damaged(error.to_string());
        let mut rest = up_convert(&stored).map_err(damaged)?;
        while !rest.is_empty() {
            let checked = match Batch::first(&rest) {
                // A cursor has checked the CRC.
                Ok(batch) if matches!(self.source, Source::Files(_)) => Checked { batch, error: None },
                Ok(batch) => Checked::new(batch),
                // The next read starts at this batch, and reports it unless the response merely ended inside it.
                Err(_) if !batches.is_empty() => break,
                Err(error) => return Err(damaged(error)),
            };
            rest = rest.slice(checked.batch.bytes.len()..);
            if checked.base() >= end {
                return Ok(batches);
            }
            if checked.next() > self.position {
                self.position = checked.next();
                batches.push_back(checked);
            }
        }
        if batches.is_empty() && !stored.is_empty() {
            return Err(Unread::Damaged("the batch at this position ends before it".to_owned()));
        }
        Ok(batches)
    }
}

fn from_files(cursor: &mut LogCursor, position: i64, end: i64) -> Result<Bytes, Unread> {
    if cursor.next_offset() != Offset(position) {
        cursor.seek(Offset(position));
    }
    match cursor.read(READ_BYTES as usize, Offset(end)) {
        Ok(bytes) => Ok(bytes.unwrap_or_default()),
        Err(StorageError::Damaged(damage)) => Err(Unread::Damaged(damage.to_string())),
        Err(error) => Err(Unread::Failed(error.to_string())),
    }
}

/// Empty if the leader has no batch between `position` and `end`, which compaction can cause.
async fn from_leader(
    cluster: &Cluster,
    partition: &PartitionRef,
    position: i64,
    end: i64,
) -> Result<Bytes, Unread> {
    let attempt = |cluster: Cluster| async move {
        let (leader, _) = cluster.leader_now(&partition.partition).await?;
        let fetched = cluster.fetch_partition(leader, partition.at(position, READ_BYTES)).await;
        fetched.inspect_err(|_| cluster.forget_topic(partition.partition.topic.as_str()))
    };
    let mut deadline = cluster.clock().elapsed() + cluster.options().api_timeout;
    let mut empty_fetches = EmptyFetches::default();
    while cluster.clock().elapsed() < deadline {
        match cluster.retrying(attempt).await.map_err(|error| unread(&error))? {
            Some(fetched) if !fetched.bytes.is_empty() => return Ok(fetched.bytes),
            Some(fetched) if fetched.high_watermark >= end => {
                let judged = cluster.judge_empty_fetch(
                    &mut empty_fetches,
                    &partition.partition,
                    position..end,
                    fetched.is_gap,
                );
                if let EmptyFetch::Gap(_) = judged.await.map_err(|error| unread(&error))? {
                    return Ok(Bytes::new());
                }
                // That call has its own deadline.
                deadline = cluster.clock().elapsed() + cluster.options().api_timeout;
            }
            // A new leader's high watermark may still be rising, or the broker throttles the client.
            _ => cluster.clock().wait(POLL_INTERVAL).await,
        }
    }
    Err(Unread::Failed("the leader returns no records in time; '--timeout' waits longer".to_owned()))
}

fn unread(error: &ClientError) -> Unread {
    match error.code() {
        Some(ErrorCode::OffsetOutOfRange) => Unread::Failed(DELETED_MEANWHILE.to_owned()),
        Some(ErrorCode::CorruptMessage) => Unread::Damaged("the broker reports it as corrupt".to_owned()),
        _ => Unread::Failed(error.to_string()),
    }
}
