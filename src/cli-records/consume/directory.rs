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

use klamm_cli_base::directory::{Directory, PartitionReader, added_readers, note_whole_topics};
use klamm_client::{Assignment, Consumer, Pulled};
use klamm_types::{Clock, task};
use tokio::sync::mpsc;

const READ_BYTES: usize = 1 << 20;
/// How often a directory is looked at again for what its broker has appended.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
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
    Ok(Consumer::from_channel(pulled, count))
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
                () = clock.wait(POLL_INTERVAL) => {}
                () = tell.closed() => return,
            }
        }
    }
}
