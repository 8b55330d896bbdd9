//! `consume -d`: a log directory as the source of records, read without a lock beside its broker.
//!
//! Reads what a consumer would see: up to the end that the directory vouches for, and, where committed
//! transactions alone are wanted, not beyond the first one that is open. What became of a transaction is found
//! by looking ahead for its marker.
//!
//! Records that are missing are named where they would have come, and reading goes on; a corrupt batch ends its
//! partition. A reader that follows stays with the topic's name, as `tail -F` does with a file's.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{Assignment, Consumer, Position, Pulled, Unread};
use klamm_types::{Clock, TopicPartition, Uuid, task};
use tokio::sync::mpsc;

use crate::directory::{Directory, PartitionReader, added_readers, note_whole_topics};

/// So much is read at once, and so much where one record is wanted.
const READ_BYTES: usize = 1 << 20;
const READ_ONE_BYTES: usize = 4 << 10;
/// How often a directory is looked at again for what its broker has appended.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// So much may wait for the printer.
const WAITING_MAX: usize = 4;

/// Starts reading on the current runtime.
pub(super) fn start(
    directory: Arc<Directory>,
    assignments: Vec<Assignment>,
    is_committed_only: bool,
    clock: Arc<dyn Clock>,
) -> anyhow::Result<Consumer> {
    let open = move |assignment| PartitionReader::open(&directory, assignment, READ_BYTES);
    let mut readers = assignments.into_iter().map(open).collect::<anyhow::Result<Vec<_>>>()?;
    note_whole_topics(&mut readers);
    let (tell, pulled) = mpsc::channel(WAITING_MAX);
    let count = readers.len();
    task::spawn(run(readers, is_committed_only, clock, tell));
    Ok(Consumer::of(pulled, count))
}

/// What somebody at `position` has still to read, by the rules of [`klamm_client::Cluster::unread`].
pub(crate) fn unread(directory: &Arc<Directory>, position: &Position) -> Unread {
    let first = || first_unread(directory, &position.partition, (position.offset(), position.end));
    position.unread().unwrap_or_else(|| first().unwrap_or_else(|error| Unread::Unknown(format!("{error:#}"))))
}

fn first_unread(
    directory: &Arc<Directory>,
    partition: &TopicPartition,
    (start, end): (i64, i64),
) -> anyhow::Result<Unread> {
    let assignment = Assignment {
        partition: partition.clone(),
        topic_id: Uuid::ZERO,
        start,
        start_epoch: None,
        end: Some(end),
    };
    let mut reader = PartitionReader::open(directory, assignment, READ_ONE_BYTES)?;
    // What open transactions wrote waits too.
    for is_committed_only in [true, false] {
        while let Some(pulled) = reader.read(is_committed_only)? {
            let Pulled::Data(fetched) = pulled else { continue };
            if let Some(written_ms) = fetched.first_timestamp().map_err(|(_, error)| error)? {
                return Ok(Unread::since(written_ms));
            }
        }
    }
    Ok(Unread::Nothing)
}

async fn run(
    mut readers: Vec<PartitionReader>,
    is_committed_only: bool,
    clock: Arc<dyn Clock>,
    tell: mpsc::Sender<Pulled>,
) {
    while !readers.is_empty() {
        let mut has_read = false;
        let mut still = Vec::with_capacity(readers.len());
        let mut recreated = BTreeSet::new();
        for mut reader in readers {
            let Some(pulled) = reader.next(is_committed_only) else {
                still.push(reader);
                continue;
            };
            has_read = true;
            if let Pulled::MadeAgain { partition, .. } = &pulled {
                recreated.insert(partition.topic.clone());
            }
            if !matches!(pulled, Pulled::Ended(_) | Pulled::Failed(..)) {
                still.push(reader);
            }
            if tell.send(pulled).await.is_err() {
                return;
            }
        }
        readers = still;
        for topic in recreated {
            let added = added_readers(&topic, &readers);
            readers.extend(added);
        }
        if !has_read {
            tokio::select! {
                () = clock.wait(LOOK_AGAIN) => {}
                () = tell.closed() => return,
            }
        }
    }
}
