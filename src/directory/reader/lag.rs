//! Computes a group's time lag from the files of a log directory.

use std::sync::Arc;

use klamm_client::{Assignment, ConsumerEvent, Position, Unread};
use klamm_types::{Offset, TopicPartition, Uuid};

use super::{Directory, PartitionReader};
use crate::findings::in_one_line;

const READ_ONE_BYTES: usize = 4 << 10;

/// The first unread record at `position`, by the rules of [`klamm_client::Cluster::unread`].
pub fn unread(directory: &Arc<Directory>, position: &Position) -> Unread {
    let first = || first_unread(directory, &position.partition, position.offset(), position.end);
    position.unread().unwrap_or_else(|| first().unwrap_or_else(|error| Unread::Unknown(in_one_line(&error))))
}

fn first_unread(
    directory: &Arc<Directory>,
    partition: &TopicPartition,
    start: i64,
    end: i64,
) -> anyhow::Result<Unread> {
    if let Some(remote) = directory.log(partition)?.map(|log| log.remote_offsets()).transpose()?
        && let Some(finding) = directory.unreachable(&remote).filter(|_| remote.contains(&Offset(start)))
    {
        return Ok(Unread::Unknown(finding.to_string()));
    }
    let assignment = Assignment {
        partition: partition.clone(),
        topic_id: Uuid::ZERO,
        start,
        start_epoch: None,
        end: Some(end),
    };
    let mut reader = PartitionReader::open(directory, assignment, READ_ONE_BYTES)?;
    // Records of open transactions are part of the lag too.
    for is_committed_only in [true, false] {
        while let Some(event) = reader.read(is_committed_only)? {
            let ConsumerEvent::Data(fetched) = event else { continue };
            if let Some(written_ms) = fetched.first_timestamp().map_err(|(_, error)| error)? {
                return Ok(Unread::since(written_ms));
            }
        }
    }
    Ok(Unread::Nothing)
}
